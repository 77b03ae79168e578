//! SQL behaviour. The files beside this one hold statements and the answers that PostgreSQL gives to them.
//!
//! Each file runs twice, each time on a fresh server: through the simple protocol, with rows that stay in the log, and through
//! the extended protocol, on a server that seals rows into segments as soon as it can. The answers are PostgreSQL 15's:
//! `against_postgres.py` checks that, and writes them for new statements. Where Quire differs on purpose, a record says
//! `onlyif quire` or `skipif quire`, and a comment says why; where it is only not there yet, `known_gaps.txt` says so (see `gaps`). A file goes on after a difference, so that one run shows them all.
//!
//! A row is one line, its values between ` | `. NULL is `NULL`, the empty string `(empty)`, a line break `\n`, and a value that
//! begins or ends with a blank is in double quotes. The letters after `query` are the columns' classes as the wire gives them: I
//! for integers, R for other numbers, B for boolean, T for everything else. Three commands show what rows do not:
//!
//! - `\gdesc SELECT …`: names and types of the result's columns
//! - `\notices CREATE …`: severity, SQLSTATE and text of the notices
//! - `\tag INSERT …`: the command tag
//!
//! Labels beside `quire` and `postgres`: `simple` and `extended`.

mod driver;
mod gaps;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use driver::{Class, Driver};

use quire_tests::Quire;
use quire_tests::pg::{PgError, Protocol, Session};
use sqllogictest::{QueryExpect, Record, Runner, StatementExpect, TestErrorKind, strict_column_validator};

/// So soon are rows sealed in the runs through the extended protocol: while the file goes on.
const SEAL_AGE: Duration = Duration::from_millis(50);

/// The list of files: a test each for each protocol.
macro_rules! files {
    ($($name:ident),* $(,)?) => {
        const FILES: &[&str] = &[$(stringify!($name)),*];

        mod simple {
            $(#[tokio::test]
            async fn $name() -> anyhow::Result<()> {
                super::run(stringify!($name), super::Protocol::Simple).await
            })*
        }

        mod extended {
            $(#[tokio::test]
            async fn $name() -> anyhow::Result<()> {
                super::run(stringify!($name), super::Protocol::Extended).await
            })*
        }
    };
}

files! {
    alter_table,
    alter_table_further,
    alter_values,
    array_bounds,
    calls_in_turn,
    catalog_case_subqueries,
    catalog_tools,
    catalog_usage,
    clients,
    comments,
    computed_constants,
    constraints,
    constraints_exclusion,
    constraints_not_valid,
    constraints_reach,
    create_aggregate,
    create_table,
    cursors,
    databases,
    datetime_input,
    deferrable,
    definition_forms,
    definitions_as_written,
    definitions_read_again,
    document_members,
    document_parts,
    errors,
    extensions,
    extensions_in_schemas,
    extensions_indexes,
    foreign_keys,
    functions_arrays,
    functions_datetime,
    functions_formats,
    functions_in_plpgsql,
    functions_in_sql,
    functions_math,
    functions_numbers,
    functions_of_numbers,
    functions_parameter_names,
    functions_quoted_arguments,
    functions_regexp,
    functions_strings,
    functions_text,
    functions_users_in_expressions,
    generated_columns,
    index_scan,
    indexes,
    indexes_expressions,
    indexes_gin,
    indexes_order,
    indexes_partial,
    indexes_unique_values,
    information_schema,
    inheritance,
    insert,
    insert_conflict,
    insert_conflict_keys,
    insert_mixed_rows,
    insert_parts,
    literals_beside_limits,
    locking,
    long_values,
    maintenance,
    materialized_views,
    merge,
    named_columns,
    notifications,
    numerics_of_any_length,
    object_names,
    partitions,
    partitions_catalogs,
    partitions_keys,
    planner_corrections,
    plpgsql,
    plpgsql_calls,
    plpgsql_sql,
    point_statements,
    privileges,
    privileges_other_names,
    procedures,
    psql_commands,
    renamed_columns,
    result_names,
    returning,
    returning_and_catalogs,
    roles,
    row_security,
    row_security_leaks,
    rows_of_functions_and_queries,
    savepoints,
    schema_functions,
    schemas,
    select_aggregates,
    select_ambiguous_names,
    select_awkward_values,
    select_basics,
    select_bracketed_namesakes,
    select_chosen_rows,
    select_common_types,
    select_computed_counts,
    select_computed_keys,
    select_constant_arrays,
    select_distinct_aggregates,
    select_distinct_limits,
    select_equal_constants,
    select_far_frames,
    select_float_keys,
    select_for_each_row,
    select_forms,
    select_frame_distances,
    select_grouping_sets,
    select_guarded,
    select_held_back,
    select_in_and_exists,
    select_joins,
    select_kept_order,
    select_keys_and_conditions,
    select_keys_within,
    select_listed_rows,
    select_lists_and_laterals,
    select_long_lists,
    select_many_arrays,
    select_moving_frames,
    select_name_scopes,
    select_namesakes,
    select_nothing_found,
    select_orders,
    select_orders_of_ties,
    select_outer_relations,
    select_outer_values,
    select_parenthesized,
    select_products_and_rows,
    select_recursive,
    select_result_keys,
    select_searching_joins,
    select_simplified,
    select_sorting_joins,
    select_spared_rows,
    select_statistics,
    select_subqueries,
    select_subqueries_further_out,
    select_subqueries_in_groups,
    select_subqueries_in_joins,
    select_subquery_namesakes,
    select_unknown,
    select_using,
    select_varying_values,
    select_windows,
    select_windows_in_order,
    select_windows_reading_on,
    self_joins,
    sequences,
    series,
    session_control,
    session_views,
    settings,
    settings_effects,
    shared_subplans,
    shown_digits,
    subqueries_at_once,
    subqueries_nested,
    subqueries_one_by_one,
    subqueries_typed_and_deep,
    sums_at_limits,
    temp_tables,
    temporary_views,
    time_zones,
    transaction_settings,
    transaction_time,
    transactions,
    triggers_fired,
    type_names_quoted,
    types_array_columns,
    types_array_dimensions,
    types_bits,
    types_boolean,
    types_bytea,
    types_casts,
    types_citext,
    types_composite,
    types_datetime,
    types_domain,
    types_enum,
    types_float,
    types_geometry,
    types_hstore,
    types_infinite_dates,
    types_integer,
    types_interval,
    types_jsonb,
    types_jsonb_functions,
    types_jsonb_path,
    types_macaddr8,
    types_met,
    types_money,
    types_network,
    types_numeric,
    types_numeric_digits,
    types_numeric_functions,
    types_object_ids,
    types_of_catalogs,
    types_of_items,
    types_range,
    types_range_defined,
    types_seconds,
    types_text,
    types_text_search,
    types_timetz,
    types_uuid_json,
    unnested_rows,
    untyped_parameters,
    update_delete,
    update_rows,
    value_styles,
    values_computed_once,
    values_volatile_operands,
    variadic,
    views,
    views_changes,
    views_options,
    views_rights,
    whole_rows,
    with_changes,
}

#[test]
fn every_file_is_in_the_list() -> Result<()> {
    let mut found = vec![];
    for entry in std::fs::read_dir(directory())? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "slt") {
            found.push(path.file_stem().context("a file has a name")?.to_string_lossy().into_owned());
        }
    }
    found.sort();
    anyhow::ensure!(found == FILES, "in the directory: {found:?}");
    Ok(())
}

fn directory() -> PathBuf {
    quire_tests::paths::package().join("slt")
}

/// Runs a file to its end and fails with everything that was not as it says.
async fn run(name: &str, protocol: Protocol) -> Result<()> {
    let path = directory().join(format!("{name}.slt"));
    let text = std::fs::read_to_string(&path)?;
    let records = sqllogictest::parse_with_name(&text, path.display().to_string())?;
    let quire = match protocol {
        Protocol::Simple => Quire::dev().await?,
        Protocol::Extended => Quire::builder().seal_rows(1).seal_age(SEAL_AGE).start().await?,
    };
    let address = quire.address().to_string();
    let mut runner = Runner::new(|| {
        let address = address.clone();
        async move {
            let mut session = Session::open(&address).await?;
            if let Ok(settings) = std::env::var("QUIRE_SLT_SET") {
                session.run(Protocol::Simple, &settings).await?;
            }
            Ok::<_, PgError>(Driver { session, protocol })
        }
    });
    runner.add_label(protocol.label());
    // To the letter: no folding of blanks.
    runner.with_normalizer(|line| line.clone());
    runner.with_column_validator(strict_column_validator);

    let mut tried = 0;
    let mut differences = vec![];
    let mut differing: Vec<u32> = vec![];
    for record in records {
        tried += usize::from(matches!(record, Record::Statement { .. } | Record::Query { .. }));
        let mut outcome = Ok(());
        for _ in 0..runs_of(&record) {
            if outcome.is_ok() {
                outcome = runner.run_async(record.clone()).await.map(drop);
            }
        }
        if let Err(error) = outcome {
            let difference = format!("{}\n{}", error.location(), told(&error.kind()));
            differing.push(error.location().line());
            let lost = difference.contains("connection: ");
            differences.push(difference);
            if lost {
                differences.push("the connection is lost, the rest of the file was not run".into());
                break;
            }
        }
    }
    let (differences, healed) = gaps::compare(&directory(), name, protocol.label(), &differing, differences)?;
    if !healed.is_empty() {
        bail!("{name}.slt: these records do not differ any more, take them out of known_gaps.txt: {}", healed.join(", "));
    }
    if !differences.is_empty() {
        // Said before the server is dropped: a bad line in its log panics there, and would be all that one sees.
        eprintln!("{}\n", differences.join("\n\n"));
        bail!("{} of {tried} records of {name}.slt differ", differences.len());
    }
    Ok(())
}

/// A query's plan is kept the second time and used the third, and each of the three answers has to be right.
fn runs_of(record: &Record<Class>) -> usize {
    match record {
        Record::Query { expected: QueryExpect::Error(_), .. } | Record::Statement { expected: StatementExpect::Error(_), .. } => 1,
        Record::Query { sql, .. } | Record::Statement { sql, .. } if reads_only(sql) => 3,
        _ => 1,
    }
}

/// Whether it may be asked again, and is likely to tell the same. One that calls a function that writes says `/* writes */`.
fn reads_only(sql: &str) -> bool {
    const WRITES: [&str; 9] = ["/* writes */", "nextval", "setval", "lastval", "insert ", "update ", "delete ", "merge ", "random"];
    let sql = sql.trim_start().to_lowercase();
    (sql.starts_with("select") || sql.starts_with("with")) && !WRITES.iter().any(|word| sql.contains(word))
}

/// A difference: the statement, what was expected, what came.
fn told(kind: &TestErrorKind) -> String {
    match kind {
        TestErrorKind::QueryResultMismatch { sql, expected, actual } => format!("{sql}\nexpected:\n{expected}\ngot:\n{actual}"),
        TestErrorKind::QueryResultColumnsMismatch { sql, expected, actual } => {
            format!("{sql}\nexpected columns: {expected}\ngot columns: {actual}")
        }
        other => other.display(false).to_string(),
    }
}
