//! NOT NULL, domains, CHECK and partition bounds: the constraints that look at one row alone.

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use quire_binder::Clause;
use quire_error::sqlstate;
use quire_types::{ColumnDef, ConstraintKind, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::batches::partition_rows::PartitionConstraint;
use crate::lower::definitions::{BoundRow, bind_over};
use crate::transaction::scope::ScopeCell;

/// A kind of constraint on the values of one row.
#[derive(Clone, Copy)]
pub(crate) enum ValueConstraint {
    NotNull,
    Domain,
    Check,
}

/// The order in which a row is checked, which decides the error of a row that violates several constraints. Within a kind, columns and
/// constraints follow the table's order.
pub(crate) const CHECK_ORDER: [ValueConstraint; 3] = [ValueConstraint::NotNull, ValueConstraint::Domain, ValueConstraint::Check];

/// Binds the table's enforced CHECK constraints, in the order in which they are evaluated. Each comes with its ordinal.
pub(crate) fn bound_checks<'a>(cell: &'a ScopeCell, table: &'a TableDef) -> impl Iterator<Item = Result<(usize, BoundRow), SqlError>> {
    table.constraints.iter().enumerate().filter(|(_, constraint)| !constraint.not_enforced).filter_map(move |(ordinal, constraint)| {
        let ConstraintKind::Check(sql) = &constraint.kind else { return None };
        Some(bind_over(cell, table, &[(sql, Clause::Check)]).map(|bound| (ordinal, bound)))
    })
}

/// Whether the value of a CHECK constraint's condition refuses the row. Null passes.
#[inline]
pub(crate) fn violates_check(condition: Option<bool>) -> bool {
    condition == Some(false)
}

/// Fails with 23514 for a row outside the bounds of its partition.
pub(crate) fn check_partition_constraints(
    table: &TableDef,
    places: &[PartitionConstraint],
    rows: &RecordBatch,
    time_context: &dyn Fn() -> TimeContext<'static>,
) -> Result<(), SqlError> {
    for place in places {
        if let Some(row) = place.fits(rows)?.iter().position(|fits| fits != Some(true)) {
            return Err(SqlError::new(
                sqlstate::CHECK_VIOLATION,
                format!("new row for relation \"{}\" violates partition constraint", table.name),
            )
            .with_failing_row(table.id, failing_row(table, rows, row, &time_context()))
            .on_table(table));
        }
    }
    Ok(())
}

/// Returns 23502 for a null in a NOT NULL column. `row` comes from [`failing_row`].
pub(crate) fn null_violated(table: &TableDef, column: &ColumnDef, row: Vec<String>) -> SqlError {
    let message = format!("null value in column \"{}\" of relation \"{}\" violates not-null constraint", column.name, table.name);
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, message).with_failing_row(table.id, row).on_table(table).on_column(&column.name)
}

/// Returns 23514 for a row that a CHECK constraint refuses. `row` comes from [`failing_row`].
pub(crate) fn check_violated(table: &TableDef, check: &str, row: Vec<String>) -> SqlError {
    let message = format!("new row for relation \"{}\" violates check constraint \"{check}\"", table.name);
    SqlError::new(sqlstate::CHECK_VIOLATION, message).with_failing_row(table.id, row).on_table(table).on_constraint(check)
}

/// Formats each value of a row as text, for the detail of a constraint error.
pub(crate) fn failing_row(table: &TableDef, rows: &RecordBatch, row: usize, time_context: &TimeContext<'_>) -> Vec<String> {
    let shown =
        |array: &ArrayRef, ty| if array.is_null(row) { "null".to_string() } else { quire_values::shown_text(array, row, ty, time_context) };
    table.columns.iter().zip(rows.columns()).map(|(column, array)| shown(array, column.ty)).collect()
}
