//! PostgreSQL's storage parameters of tables, columns and indexes: their names and the values that they take. Only those of a `bm25` index
//! have an effect in Quire.

use quire_error::{SqlError, sqlstate};
use quire_types::{IndexMethod, TEXT_CONFIG};

use crate::option_values::parse_boolean;

/// The kind of object that storage parameters are set on.
#[derive(Clone, Copy, Debug)]
pub enum Owner {
    /// A table or a materialized view.
    Table,
    Column,
    Index(IndexMethod),
}

/// The type and range of the values that a storage parameter accepts.
#[derive(Clone, Copy)]
enum Values {
    Bool,
    Integer(i32, i32),
    Real(f64, f64),
    /// A storage parameter that accepts a Boolean value or `auto`.
    Switch,
    /// A name, which the statement looks up later.
    Text,
}

/// Quire's own option of materialized views, which [`check`] does not accept.
pub const REFRESH_EVERY: &str = "refresh_every";

const FILLFACTOR: Values = Values::Integer(10, 100);

/// Checks storage parameters. Fails with 22023 for a parameter that is unknown, is given twice or has an invalid value. A name includes its
/// namespace, as in `toast.vacuum_truncate`.
pub fn check(owner: Owner, given: &[(String, String)]) -> Result<(), SqlError> {
    for (at, (qualified, value)) in given.iter().enumerate() {
        let (name, values) = match (owner, qualified.split_once('.')) {
            (Owner::Table, Some(("toast", name))) => (name, of_vacuum(name)),
            (_, Some((namespace, _))) => return Err(invalid(format!("unrecognized parameter namespace \"{namespace}\""))),
            (Owner::Table, None) => (qualified.as_str(), of_table(qualified)),
            (Owner::Column, None) => (qualified.as_str(), of_column(qualified)),
            (Owner::Index(method), None) => (qualified.as_str(), of_index(method, qualified)),
        };
        check_value(name, value, values.ok_or_else(|| invalid(format!("unrecognized parameter \"{name}\"")))?)?;
        if name == "oids" && parse_boolean(value) == Some(true) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "tables declared WITH OIDS are not supported"));
        }
        // The list is short: every name before this one is known, and differs from the others.
        if given[..at].iter().any(|(earlier, _)| earlier == qualified) {
            return Err(given_twice(name));
        }
    }
    Ok(())
}

/// Returns the error 22023 for a storage parameter that a statement names twice.
pub fn given_twice(name: &str) -> SqlError {
    invalid(format!("parameter \"{name}\" specified more than once"))
}

fn of_table(name: &str) -> Option<Values> {
    Some(match name {
        "fillfactor" => FILLFACTOR,
        "toast_tuple_target" => Values::Integer(128, 8160),
        "parallel_workers" => Values::Integer(0, 1024),
        "autovacuum_analyze_threshold" => Values::Integer(0, i32::MAX),
        "autovacuum_analyze_scale_factor" => Values::Real(0.0, 100.0),
        "user_catalog_table" | "oids" => Values::Bool,
        _ => return of_vacuum(name),
    })
}

/// Returns the allowed values of a vacuum parameter, which a table shares with its TOAST table.
fn of_vacuum(name: &str) -> Option<Values> {
    Some(match name {
        "autovacuum_enabled" | "vacuum_truncate" => Values::Bool,
        "vacuum_index_cleanup" => Values::Switch,
        "autovacuum_vacuum_threshold" => Values::Integer(0, i32::MAX),
        "autovacuum_vacuum_insert_threshold" | "log_autovacuum_min_duration" => Values::Integer(-1, i32::MAX),
        "autovacuum_vacuum_scale_factor" | "autovacuum_vacuum_insert_scale_factor" | "autovacuum_vacuum_cost_delay" => {
            Values::Real(0.0, 100.0)
        }
        "autovacuum_vacuum_cost_limit" => Values::Integer(1, 10_000),
        "autovacuum_freeze_min_age" | "autovacuum_multixact_freeze_min_age" => Values::Integer(0, 1_000_000_000),
        "autovacuum_freeze_max_age" => Values::Integer(100_000, 2_000_000_000),
        "autovacuum_multixact_freeze_max_age" => Values::Integer(10_000, 2_000_000_000),
        "autovacuum_freeze_table_age" | "autovacuum_multixact_freeze_table_age" => Values::Integer(0, 2_000_000_000),
        // Dumps of PostgreSQL 18 may have these two.
        "autovacuum_vacuum_max_threshold" => Values::Integer(-1, i32::MAX),
        "vacuum_max_eager_freeze_failure_rate" => Values::Real(0.0, 1.0),
        _ => return None,
    })
}

fn of_column(name: &str) -> Option<Values> {
    matches!(name, "n_distinct" | "n_distinct_inherited").then_some(Values::Real(-1.0, f64::MAX))
}

fn of_index(method: IndexMethod, name: &str) -> Option<Values> {
    let is_column =
        || name.strip_prefix("col").and_then(|number| number.parse::<u8>().ok()).is_some_and(|number| (1..=32).contains(&number));
    Some(match (method, name) {
        (IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Gist | IndexMethod::Spgist, "fillfactor") => FILLFACTOR,
        (IndexMethod::Btree, "deduplicate_items") | (IndexMethod::Gin, "fastupdate") | (IndexMethod::Brin, "autosummarize") => Values::Bool,
        (IndexMethod::Btree, "vacuum_cleanup_index_scale_factor") => Values::Real(0.0, 1e10),
        (IndexMethod::Gist, "buffering") => Values::Switch,
        (IndexMethod::Gin, "gin_pending_list_limit") => Values::Integer(64, i32::MAX),
        (IndexMethod::Brin, "pages_per_range") => Values::Integer(1, 131_072),
        (IndexMethod::Bloom, "length") => Values::Integer(1, 4096),
        (IndexMethod::Bloom, _) if is_column() => Values::Integer(1, 4095),
        (IndexMethod::Hnsw, "m") => Values::Integer(2, 100),
        (IndexMethod::Hnsw, "ef_construction") => Values::Integer(4, 1000),
        (IndexMethod::Ivfflat, "lists") => Values::Integer(1, 32_768),
        (IndexMethod::Bm25, TEXT_CONFIG) => Values::Text,
        (IndexMethod::Bm25, "k1") => Values::Real(0.1, 10.0),
        (IndexMethod::Bm25, "b") => Values::Real(0.0, 1.0),
        _ => return None,
    })
}

fn check_value(name: &str, value: &str, values: Values) -> Result<(), SqlError> {
    let wrong = |what: &str| invalid(format!("invalid value for {what} option \"{name}\": {value}"));
    let outside = |min: String, max: String| {
        invalid(format!("value {value} out of bounds for option \"{name}\""))
            .with_detail(format!("Valid values are between \"{min}\" and \"{max}\"."))
    };
    let number = value.trim().parse::<f64>().ok().filter(|number| number.is_finite());
    match values {
        Values::Text => Ok(()),
        Values::Bool => parse_boolean(value).map(drop).ok_or_else(|| wrong("boolean")),
        Values::Switch if value.eq_ignore_ascii_case("auto") || parse_boolean(value).is_some() => Ok(()),
        Values::Switch => Err(wrong("enum").with_detail("Valid values are \"on\", \"off\", and \"auto\".")),
        // PostgreSQL rounds a fraction.
        Values::Integer(min, max) => match number.ok_or_else(|| wrong("integer"))?.round_ties_even() {
            number if (f64::from(min)..=f64::from(max)).contains(&number) => Ok(()),
            _ => Err(outside(min.to_string(), max.to_string())),
        },
        Values::Real(min, max) => match number.ok_or_else(|| wrong("floating point"))? {
            number if (min..=max).contains(&number) => Ok(()),
            _ => Err(outside(format!("{min:.6}"), format!("{max:.6}"))),
        },
    }
}

fn invalid(message: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}
