//! The columns that a foreign key's ON DELETE sets, and the foreign keys that DISABLE TRIGGER ALL switches off.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::marks::referenced_and_set;
use quire_types::{ColumnId, ConstraintKind, TableDef};
use sqlparser::ast::{ForeignKeyConstraint, Ident};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Returns the positions, within a foreign key's columns, of the columns that its ON DELETE SET lists.
pub(super) fn set_on_delete(table: &TableDef, columns: &[ColumnId], key: &ForeignKeyConstraint) -> Result<Vec<u32>, SqlError> {
    let mut places = vec![];
    for name in referenced_and_set(key).1.iter().map(fold) {
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" referenced in foreign key constraint does not exist"));
        let outside = || {
            SqlError::new(
                sqlstate::INVALID_COLUMN_REFERENCE,
                format!("column \"{name}\" referenced in ON DELETE SET action must be part of foreign key"),
            )
        };
        let id = table.columns[table.column_index(&name).ok_or_else(missing)?].id;
        let place = columns.iter().position(|column| *column == id).ok_or_else(outside)? as u32;
        if !places.contains(&place) {
            places.push(place);
        }
    }
    Ok(places)
}

/// Whether ENABLE or DISABLE TRIGGER says ALL, which includes PostgreSQL's internal triggers.
pub(crate) fn is_all(trigger: &Ident) -> bool {
    trigger.quote_style.is_none() && trigger.value.eq_ignore_ascii_case("all")
}

/// Disables or enables the table's end of each foreign key, if the trigger name is ALL. Fails with 42501 unless the current role is a
/// superuser.
pub(super) fn switch_foreign_keys(
    cx: &StatementContext,
    table: &mut TableDef,
    trigger: &Ident,
    disables: bool,
    transaction: &Transaction,
) -> Result<(), SqlError> {
    if !is_all(trigger) {
        return Ok(());
    }
    let referencing = cx.engine.references.to(table.id, transaction.catalog());
    let referenced: Vec<u32> = referencing
        .iter()
        .filter_map(|(_, key)| match &key.kind {
            ConstraintKind::ForeignKey { referenced, .. } => table.key_over(referenced).map(|(ordinal, _)| ordinal),
            _ => None,
        })
        .collect();
    for (ordinal, constraint) in (0..).zip(&mut table.constraints) {
        let is_disabled = disables && (matches!(constraint.kind, ConstraintKind::ForeignKey { .. }) || referenced.contains(&ordinal));
        if is_disabled != constraint.has_disabled_triggers && !transaction.catalog().access.is_superuser(cx.cell.identity()?.current) {
            let error =
                SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied: \"{}\" is a system trigger", constraint.name));
            return Err(error.with_hint("Only a superuser may switch foreign keys off and on. Use TRIGGER USER for the other triggers."));
        }
        constraint.has_disabled_triggers = is_disabled;
    }
    Ok(())
}
