//! SQL functions that read the system catalogs.
//!
//! The definition of an object kind that Quire lacks, such as a statistics object, is NULL, as in PostgreSQL for an unknown oid.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, Int64Array, StringArray, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Int32Type, Int64Type};
use datafusion::prelude::SessionContext;
use quire_error::quoted;
use quire_types::{SqlType, TableId, TextObjectKind};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;

use crate::names::materialized_views::{query_of, relation_of};

use crate::lower::shown_expressions;
use crate::pg_catalog::definitions;
use crate::pg_catalog::functions::udf::{
    Body, argument, flags, oids, ordinals, read_as, register_all, repeat, text_of, truths, wrong_argument,
};
use crate::pg_catalog::functions::{prewarm, sizes, text_weights, updatable};
use crate::pg_catalog::objects::{comments, constraints, indexes, partitions, policies, procs, routines, text_objects, triggers, types};
use crate::pg_catalog::row_cache::{RelationRef, system_relation};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::builtin_types;
use crate::postgres::oids::{rule_oid, schema_name};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let numbers = DataType::List(Arc::new(Field::new_list_field(DataType::Int32, true)));
    let mut functions: Vec<(&'static str, DataType, Body)> = vec![
        ("format_type", DataType::Utf8, format_type),
        ("pg_get_constraintdef", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, asked| constraints::constraint_definition(seen, oid, asked.pretty))
        }),
        ("pg_get_indexdef", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, asked| indexes::index_definition(seen, oid, asked.number.unwrap_or(0), asked.pretty))
        }),
        ("pg_get_partkeydef", DataType::Utf8, |cell, args, _| described(cell, args, |seen, oid, _| partitions::key_definition(seen, oid))),
        ("pg_get_partition_constraintdef", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, _| partitions::constraint_definition(seen, oid))
        }),
        ("pg_partition_root", DataType::Int64, partitions::root),
        ("quire_partition_ancestors", partitions::of_ids(&DataType::Int64), partitions::ancestors),
        ("quire_partition_tables", partitions::of_ids(&DataType::Int64), partitions::tree_tables),
        ("quire_partition_parents", partitions::of_ids(&DataType::Int64), partitions::tree_parents),
        ("quire_partition_leaves", partitions::of_ids(&DataType::Boolean), partitions::tree_leaves),
        ("quire_partition_levels", partitions::of_ids(&DataType::Int32), partitions::tree_levels),
        ("pg_get_viewdef", DataType::Utf8, |cell, args, _| described(cell, args, view_definition)),
        ("pg_get_ruledef", DataType::Utf8, |cell, args, _| described(cell, args, rule_definition)),
        ("pg_get_function_result", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, _| procs::result(seen.catalog, oid).or_else(|| routines::result(seen, oid)))
        }),
        ("pg_get_function_arguments", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, _| procs::arguments(seen.catalog, oid).or_else(|| routines::arguments(seen, oid)))
        }),
        ("pg_get_function_identity_arguments", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, _| procs::identity(seen.catalog, oid).or_else(|| routines::identity(seen, oid)))
        }),
        ("pg_get_triggerdef", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, asked| triggers::definition(seen, oid, asked.pretty))
        }),
        ("pg_get_functiondef", DataType::Utf8, |cell, args, _| described(cell, args, |seen, oid, _| routines::definition(seen, oid))),
        ("pg_get_function_sqlbody", DataType::Utf8, |cell, args, _| described(cell, args, |seen, oid, _| routines::body(seen, oid))),
        ("pg_get_function_arg_default", DataType::Utf8, |cell, args, _| {
            described(cell, args, |seen, oid, asked| routines::argument_default(seen, oid, asked.number.unwrap_or_default()))
        }),
        ("pg_function_is_visible", DataType::Boolean, function_is_visible),
        ("pg_get_expr", DataType::Utf8, expression),
        ("obj_description", DataType::Utf8, comments::of_object),
        ("shobj_description", DataType::Utf8, comments::of_shared_object),
        ("col_description", DataType::Utf8, comments::of_column),
        ("pg_encoding_to_char", DataType::Utf8, |cell, args, _| {
            described(cell, args, |_, n, _| Some(if n == 6 { "UTF8" } else { "" }.to_string()))
        }),
        ("getdatabaseencoding", DataType::Utf8, |_, _, n| Ok(repeat(Some("UTF8"), n))),
        ("pg_char_to_encoding", DataType::Int32, encoding),
        ("pg_tablespace_location", DataType::Utf8, |_, _, n| Ok(repeat(Some(""), n))),
        ("pg_table_is_visible", DataType::Boolean, table_is_visible),
        ("pg_collation_is_visible", DataType::Boolean, |cell, args, _| text_objects::is_visible(TextObjectKind::Collation, cell, args)),
        ("pg_ts_config_is_visible", DataType::Boolean, |cell, args, _| text_objects::is_visible(TextObjectKind::Configuration, cell, args)),
        ("pg_ts_dict_is_visible", DataType::Boolean, |cell, args, _| text_objects::is_visible(TextObjectKind::Dictionary, cell, args)),
        ("pg_type_is_visible", DataType::Boolean, types::is_visible),
        ("pg_relation_is_updatable", DataType::Int32, relation_is_updatable),
        ("pg_column_is_updatable", DataType::Boolean, column_is_updatable),
        ("pg_database_size", DataType::Int64, sizes::database_sizes),
        ("pg_relation_is_publishable", DataType::Boolean, relation_is_publishable),
        ("pg_total_relation_size", DataType::Int64, |cell, args, _| measured(cell, args, sizes::total_bytes)),
        ("pg_indexes_size", DataType::Int64, |cell, args, _| measured(cell, args, sizes::indexes_bytes)),
        ("pg_table_size", DataType::Int64, |cell, args, _| measured(cell, args, sizes::relation_bytes)),
        ("pg_relation_size", DataType::Int64, |cell, args, _| measured(cell, args, sizes::relation_bytes)),
        ("pg_prewarm", DataType::Int64, prewarm::pg_prewarm),
        ("quire_unindexed_rows", DataType::Int64, |cell, args, _| measured(cell, args, sizes::unindexed_rows)),
        ("pg_my_temp_schema", DataType::Int64, |cell, _, n| {
            let schema = cell.get().catalog.schemas.get(&TEMP_SCHEMA).map_or(0, |schema| i64::from(schema.id.0));
            Ok(Arc::new(Int64Array::from(vec![schema; n])))
        }),
        ("pg_is_other_temp_schema", DataType::Boolean, |_, args, _| {
            // The temporary schemas of other sessions are not visible.
            let schemas = argument(args, 0)?;
            let nulls = schemas.logical_nulls();
            let known = |row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            Ok(Arc::new((0..schemas.len()).map(|row| known(row).then_some(false)).collect::<BooleanArray>()))
        }),
        ("row_security_active", DataType::Boolean, policies::is_active),
        ("quire_ordinals", numbers, |_, args, _| ordinals(argument(args, 0)?)),
    ];
    for name in NOTHING {
        functions.push((name, DataType::Utf8, |_, _, n| Ok(repeat(None, n))));
    }
    for name in ALWAYS {
        functions.push((name, DataType::Boolean, |_, _, n| Ok(truths(vec![true; n]))));
    }
    register_all(context, cell, functions);
    text_weights::register(context, cell);
}

/// The functions that always return NULL, because they describe what Quire does not have: statistics objects, and a file for each relation.
const NOTHING: [&str; 4] =
    ["pg_get_statisticsobjdef", "pg_get_statisticsobjdef_columns", "pg_get_statisticsobjdef_expressions", "pg_relation_filepath"];

/// The functions that always return true: their objects are built in, so they are visible in `pg_catalog` and open to every role.
const ALWAYS: [&str; 12] = [
    "pg_operator_is_visible",
    "pg_opclass_is_visible",
    "pg_opfamily_is_visible",
    "pg_conversion_is_visible",
    "pg_statistics_obj_is_visible",
    "pg_ts_parser_is_visible",
    "pg_ts_template_is_visible",
    "has_foreign_data_wrapper_privilege",
    "has_language_privilege",
    "has_parameter_privilege",
    "has_tablespace_privilege",
    "has_type_privilege",
];

/// The optional arguments of a `pg_get_…` function after the oid: a number, such as a column or a wrap width, and the pretty flag.
#[derive(Clone, Copy, Default)]
struct DefinitionOptions {
    number: Option<i64>,
    pretty: bool,
}

/// Evaluates a function from an oid to text for each row. A relation's name is accepted in place of its oid.
fn described(
    cell: &ScopeCell,
    args: &[ArrayRef],
    of: fn(&VisibleCatalog<'_>, i64, DefinitionOptions) -> Option<String>,
) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let path = cell.settings().lock().search_path();
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let oids = oids(&seen, argument(args, 0)?)?;
    let number = args.get(1).filter(|a| a.data_type().is_numeric()).map(|a| cast(a, &DataType::Int64)).transpose();
    let number = number.map_err(wrong_argument)?;
    let number = number.as_ref().map(|n| n.as_primitive::<Int64Type>());
    let is_pretty = flags(args, args.len().max(2) - 1)?;

    let text: StringArray = oids
        .iter()
        .enumerate()
        .map(|(row, oid)| {
            let number = number.filter(|n| n.is_valid(row)).map(|n| n.value(row));
            of(&seen, oid?, DefinitionOptions { number, pretty: is_pretty(row) })
        })
        .collect();
    Ok(Arc::new(text))
}

fn view_definition(seen: &VisibleCatalog<'_>, oid: i64, asked: DefinitionOptions) -> Option<String> {
    let id = TableId(u32::try_from(oid).ok()?);
    let view = seen.catalog.views.get(&id).or_else(|| query_of(seen.catalog, id))?;
    // A number is the width to wrap at, which asks for the pretty form too.
    Some(definitions::view(seen, view, asked.pretty || asked.number.is_some(), asked.number))
}

/// Implements `pg_get_ruledef`. The only rules are those that define views.
fn rule_definition(seen: &VisibleCatalog<'_>, oid: i64, asked: DefinitionOptions) -> Option<String> {
    let view = seen.catalog.views.values().find(|view| rule_oid(relation_of(view).0) == oid)?;
    let id = i64::from(relation_of(view).0);
    let (schema, name) = seen.known.relation(seen.catalog, id)?.named(seen.catalog)?;
    let name = if asked.pretty { seen.class_name(id) } else { format!("{}.{}", quoted(&schema_name(seen.catalog, schema)), quoted(name)) };
    Some(format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {}", definitions::view(seen, view, asked.pretty, None)))
}

/// Implements `pg_relation_is_publishable`: whether a relation is a user's permanent table.
fn relation_is_publishable(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let seen = VisibleCatalog::of(cell, &scope, &[]);
    let is_publishable = |oid: i64| match seen.known.relation(seen.catalog, oid) {
        Some(RelationRef::Table(id)) => Some(query_of(seen.catalog, id).is_none() && seen.catalog.schema_of(id) != Some(TEMP_SCHEMA)),
        Some(_) => Some(false),
        None => system_relation(oid).map(|_| false),
    };
    Ok(Arc::new(oids(&seen, argument(args, 0)?)?.iter().map(|oid| is_publishable(oid?)).collect::<BooleanArray>()))
}

fn format_type(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, path) = (cell.get().catalog, cell.settings().lock().search_path());
    // A table has many columns, and they are of few types.
    let mut names: HashMap<(i64, Option<i32>), String> = HashMap::new();
    let mut shown = StringBuilder::new();
    let (oids, modifiers) = (read_as(argument(args, 0)?, SqlType::Oid)?, read_as(argument(args, 1)?, SqlType::Int4)?);
    for (oid, modifier) in oids.as_primitive::<Int64Type>().iter().zip(modifiers.as_primitive::<Int32Type>()) {
        match oid {
            Some(oid) => shown
                .append_value(names.entry((oid, modifier)).or_insert_with(|| builtin_types::format_type(&catalog, &path, oid, modifier))),
            None => shown.append_null(),
        }
    }
    Ok(Arc::new(shown.finish()))
}

/// Implements `pg_get_expr`.
fn expression(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let is_pretty = flags(args, 2)?;
    let shown = args[0].as_string_view().iter().enumerate().map(|(row, node)| shown_expressions::expression(cell, node?, is_pretty(row)));
    Ok(Arc::new(shown.collect::<StringArray>()))
}

fn encoding(_: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let names = text_of(argument(args, 0)?)?;
    let is_utf8 = |name: &str| name.eq_ignore_ascii_case("utf8") || name.eq_ignore_ascii_case("utf-8");
    Ok(Arc::new(names.as_string::<i32>().iter().map(|n| n.map(|n| if is_utf8(n) { 6 } else { -1 })).collect::<Int32Array>()))
}

/// Implements `pg_function_is_visible`. Built-in functions are always visible.
fn function_is_visible(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let oids = cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?;
    let is_visible = |oid: Option<i64>| oid.map(|oid| routines::is_visible(&seen, oid).unwrap_or(true));
    Ok(Arc::new(oids.as_primitive::<Int64Type>().iter().map(is_visible).collect::<BooleanArray>()))
}

fn table_is_visible(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let oids = cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?;
    Ok(Arc::new(oids.as_primitive::<Int64Type>().iter().map(|oid| seen.is_visible(oid?)).collect::<BooleanArray>()))
}

fn relation_is_updatable(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let oids = oids(&VisibleCatalog::of(cell, &scope, &[]), argument(args, 0)?)?;
    let with_triggers = flags(args, 1)?;
    let events = |(row, oid): (usize, Option<i64>)| {
        Some(u32::try_from(oid?).map_or(0, |id| updatable::relation_events(TableId(id), with_triggers(row), cell)))
    };
    Ok(Arc::new(oids.iter().enumerate().map(events).collect::<Int32Array>()))
}

fn column_is_updatable(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let oids = oids(&VisibleCatalog::of(cell, &scope, &[]), argument(args, 0)?)?;
    let numbers = cast(argument(args, 1)?, &DataType::Int64).map_err(wrong_argument)?;
    let numbers = numbers.as_primitive::<Int64Type>();
    let with_triggers = flags(args, 2)?;
    let takes = |(row, oid): (usize, Option<i64>)| {
        let (id, number) = (oid?, numbers.is_valid(row).then(|| numbers.value(row))?);
        let Ok(id) = u32::try_from(id).map(TableId) else { return Some(false) };
        // System columns are not updatable.
        let Some(column) = usize::try_from(number - 1).ok() else { return Some(false) };
        let triggers = with_triggers(row);
        Some(match scope.catalog.views.get(&id) {
            Some(view) => updatable::is_updatable_column(view, column, triggers, cell),
            None => updatable::relation_events(id, triggers, cell) != 0,
        })
    };
    Ok(Arc::new(oids.iter().enumerate().map(takes).collect::<BooleanArray>()))
}

type Measure = fn(&VisibleCatalog<'_>, i64) -> Result<Option<i64>, SqlError>;

fn measured(cell: &ScopeCell, args: &[ArrayRef], measure: Measure) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let path = cell.settings().lock().search_path();
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let size = |oid: Option<i64>| oid.map_or(Ok(None), |oid| measure(&seen, oid));
    Ok(Arc::new(oids(&seen, argument(args, 0)?)?.iter().map(size).collect::<Result<Int64Array, _>>()?))
}
