//! Foreign keys: which rows need a referenced row, which action applies when a referenced key goes, and the errors.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_client::View;
use quire_error::sqlstate;
use quire_types::{ColumnDef, ColumnId, ConstraintDef, ConstraintKind, ReferentialAction, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::transaction::scope::Scope;

/// What a foreign key requires of one referencing row.
pub(crate) enum KeyMatch {
    /// The referenced table must have the row's key.
    Required,
    /// The row references nothing, so the foreign key does not check it.
    Exempt,
    /// The row has nulls in only some columns of a MATCH FULL foreign key, which is an error: see [`mixed_nulls`].
    MixedNulls,
}

impl KeyMatch {
    /// Applies MATCH SIMPLE or MATCH FULL to a row in which `nulls` of the foreign key's `columns` are null.
    #[inline]
    pub(crate) fn of(is_match_full: bool, nulls: usize, columns: usize) -> KeyMatch {
        match nulls {
            0 => KeyMatch::Required,
            _ if is_match_full && nulls < columns => KeyMatch::MixedNulls,
            _ => KeyMatch::Exempt,
        }
    }
}

/// Returns the snapshot in which a new row's referenced key has to exist. As in PostgreSQL, a transaction with one snapshot references only
/// rows that it can see. Other transactions use the snapshot that `newest` returns.
#[inline]
pub(crate) fn referenced_view(scope: &Scope, newest: impl FnOnce() -> Result<Arc<View>, SqlError>) -> Result<Arc<View>, SqlError> {
    if scope.is_repeatable { Ok(scope.view.clone()) } else { newest() }
}

/// What a foreign key does to the referencing rows when referenced keys are deleted or updated.
#[derive(Debug)]
pub(crate) struct KeyAction {
    pub(crate) kind: ReferentialAction,
    /// The referencing columns that a foreign key's action sets, unless it deletes the rows.
    pub(crate) set: Vec<ColumnId>,
}

impl KeyAction {
    /// Returns a foreign key's ON UPDATE or ON DELETE action; `None` for another kind of constraint.
    pub(crate) fn of(constraint: &ConstraintDef, is_update: bool) -> Option<KeyAction> {
        let ConstraintKind::ForeignKey { columns, on_delete, on_update, .. } = &constraint.kind else { return None };
        let set = constraint.columns_set_on_delete().filter(|_| !is_update).unwrap_or_else(|| columns.clone());
        Some(KeyAction { kind: if is_update { *on_update } else { *on_delete }, set })
    }

    /// Whether the referential action waits while its foreign key is deferred. Only NO ACTION does.
    pub(crate) fn can_be_deferred(&self) -> bool {
        self.kind == ReferentialAction::NoAction
    }

    /// Whether the action deletes or updates the referencing rows.
    pub(crate) fn changes_rows(&self) -> bool {
        !matches!(self.kind, ReferentialAction::NoAction | ReferentialAction::Restrict)
    }

    /// Whether rows may still reference a deleted or updated key after this referential action has run. A column's default may be such a
    /// key.
    pub(crate) fn may_leave_references(&self) -> bool {
        matches!(self.kind, ReferentialAction::NoAction | ReferentialAction::SetDefault)
    }
}

/// Returns 23503 for a row that has nulls in some but not all columns of a MATCH FULL foreign key.
pub(crate) fn mixed_nulls(table: &TableDef, constraint: &str) -> SqlError {
    foreign_key_violated(table, constraint).with_detail("MATCH FULL does not allow mixing of null and nonnull key values.")
}

/// Returns 23503 for a deleted or updated key of `table` that a row of `child` still references through a constraint.
pub(crate) fn still_referenced(
    (table, referenced): (&TableDef, &[ColumnId]),
    (child, constraint): (&TableDef, &str),
    key: &RecordBatch,
    time_context: &TimeContext<'_>,
) -> Result<SqlError, SqlError> {
    let detail = format!("{} is still referenced from table \"{}\".", key_text(table, referenced, key, time_context)?, child.name);
    let message = format!(
        "update or delete on table \"{}\" violates foreign key constraint \"{constraint}\" on table \"{}\"",
        table.name, child.name
    );
    Ok(SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message).with_detail(detail).on_table(child).on_constraint(constraint))
}

/// Builds the error 23503 for an inserted or updated row that violates a foreign key, without a detail.
fn foreign_key_violated(table: &TableDef, constraint: &str) -> SqlError {
    let message = format!("insert or update on table \"{}\" violates foreign key constraint \"{constraint}\"", table.name);
    SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message).on_table(table).on_constraint(constraint)
}

/// Builds the error 23503 for a row that references a key which is missing from `parent`.
pub(crate) fn missing_referenced_key(
    (table, columns, constraint): (&TableDef, &[ColumnId], &str),
    parent: &TableDef,
    key: &RecordBatch,
    time_context: &TimeContext<'_>,
) -> Result<SqlError, SqlError> {
    let detail = format!("{} is not present in table \"{}\".", key_text(table, columns, key, time_context)?, parent.name);
    Ok(foreign_key_violated(table, constraint).with_detail(detail))
}

/// Formats a key for an error's detail, as in `Key (a, b)=(1, x)`.
fn key_text(def: &TableDef, columns: &[ColumnId], row: &RecordBatch, time_context: &TimeContext<'_>) -> Result<String, SqlError> {
    let columns: Vec<&ColumnDef> = columns.iter().filter_map(|id| def.column(*id)).collect();
    let mut shown = vec![];
    for (column, array) in columns.iter().zip(row.columns()) {
        let array = arrow::compute::cast(array, &column.ty.arrow()).map_err(|e| SqlError::internal(e.to_string()))?;
        shown.push(quire_values::shown_text(&array, 0, column.ty, time_context));
    }
    let names: Vec<&str> = columns.iter().map(|c| c.name.as_str()).collect();
    Ok(format!("Key ({})=({})", names.join(", "), shown.join(", ")))
}
