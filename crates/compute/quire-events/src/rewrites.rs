//! The value of `pg_event_trigger_table_rewrite_reason`.

use quire_types::{Catalog, ColumnDef, ColumnId, SqlType, TableDef};

/// The reason for a new column's value that differs from row to row, or for a new generation expression.
const DEFAULT_VALUE: i32 = 2;
/// The reason for a column's new type.
const COLUMN_REWRITE: i32 = 4;
/// The values of `TimeZone` under which `timestamp` and `timestamptz` hold the same numbers, in lower case.
const UTC: [&str; 5] = ["utc", "etc/utc", "gmt", "etc/gmt", "<+00>-00"];

/// Returns the reasons for which PostgreSQL rewrites a table in this ALTER TABLE, or 0 if it does not. `converted` has the columns whose
/// values are computed again, each with whether it has a USING.
pub fn rewrite_reason(old: &TableDef, new: &TableDef, converted: &[(ColumnId, bool)], catalog: &Catalog, time_zone: &str) -> i32 {
    let is_utc = UTC.contains(&time_zone.to_ascii_lowercase().as_str());
    let is_timestamp = |column: &ColumnDef| matches!(column.ty, SqlType::Timestamp | SqlType::Timestamptz);
    let mut reason = 0;
    for column in new.columns.iter().filter(|column| !column.is_virtual) {
        let conversion = converted.iter().find(|(id, _)| *id == column.id);
        reason |= match (old.column(column.id), conversion) {
            (None, _) if is_computed(column, catalog) => DEFAULT_VALUE,
            (None, _) | (_, None) => 0,
            (Some(was), _) if was.ty == column.ty && was.generated != column.generated => DEFAULT_VALUE,
            (Some(was), Some((_, false))) if is_utc && is_timestamp(was) && is_timestamp(column) && was.digits == column.digits => 0,
            (Some(was), Some((_, false))) if is_wider_numeric(was.ty, column.ty) && column.domain.is_none() => 0,
            _ => COLUMN_REWRITE,
        };
    }
    reason
}

/// Whether a `numeric` only gains precision, which changes no stored value in PostgreSQL.
fn is_wider_numeric(from: SqlType, to: SqlType) -> bool {
    match (from, to) {
        (SqlType::Numeric { precision: had, scale: had_scale }, SqlType::Numeric { precision, scale }) => {
            had <= precision && had_scale == scale
        }
        (SqlType::Numeric { .. } | SqlType::Exact(_), SqlType::NUMERIC) => true,
        _ => false,
    }
}

/// Whether the existing rows cannot share one value of a new column without a look at each.
fn is_computed(column: &ColumnDef, catalog: &Catalog) -> bool {
    let domains = column.domain.map(|id| catalog.types.domains(id)).unwrap_or_default();
    let is_constrained = domains.iter().filter_map(|ty| ty.domain()).any(|domain| domain.not_null || !domain.checks.is_empty());
    is_constrained || column.generated.is_some() || column.default.is_some() && column.missing.is_none()
}
