//! Checks foreign keys again after ALTER TABLE has converted the values of their columns, on either side.

use std::sync::Arc;

use quire_types::{ColumnId, ConstraintDef, ConstraintKind, TableDef};

use crate::SqlError;
use crate::ddl::tables::altered_rows::check_constraint;
use crate::ddl::tables::table_builder::check_comparable;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// A foreign key with its referencing and referenced tables.
struct Key {
    constraint: ConstraintDef,
    child: Arc<TableDef>,
    parent: Arc<TableDef>,
}

/// Checks the foreign keys that are new or have a converted column, and makes the commit fail if another transaction writes to the table at
/// the other end. Fails with 23503, or with 42804 if the types are no longer comparable.
pub(crate) async fn check_foreign_keys(
    cx: &mut StatementContext,
    def: &Arc<TableDef>,
    origins: &[Option<u32>],
    converted: &[ColumnId],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for Key { constraint, child, parent } in keys_of(def, origins, converted, transaction) {
        let ConstraintKind::ForeignKey { columns, referenced, .. } = &constraint.kind else { continue };
        check_comparable(&constraint.name, (&child, columns), (&parent, referenced))?;
        check_constraint(cx, &child, &constraint, transaction).await?;
        let other = if child.id == def.id { parent } else { child };
        transaction.certify_other_end(def.id, other.id)?;
    }
    Ok(())
}

fn keys_of(def: &Arc<TableDef>, origins: &[Option<u32>], converted: &[ColumnId], transaction: &Transaction) -> Vec<Key> {
    let is_converted = |columns: &[ColumnId]| columns.iter().any(|id| converted.contains(id));
    let mut keys = vec![];
    for (constraint, origin) in def.constraints.iter().zip(origins) {
        let ConstraintKind::ForeignKey { columns, references, referenced, .. } = &constraint.kind else { continue };
        let is_own = *references == def.id;
        let parent = if is_own { Some(def) } else { transaction.catalog().tables.get(references) };
        if let Some(parent) = parent
            && !constraint.not_valid
            && (origin.is_none() || is_converted(columns) || is_own && is_converted(referenced))
        {
            keys.push(Key { constraint: constraint.clone(), child: def.clone(), parent: parent.clone() });
        }
    }
    for child in transaction.catalog().tables.values().filter(|child| child.id != def.id) {
        for constraint in &child.constraints {
            if let ConstraintKind::ForeignKey { references, referenced, .. } = &constraint.kind
                && *references == def.id
                && !constraint.not_valid
                && is_converted(referenced)
            {
                keys.push(Key { constraint: constraint.clone(), child: child.clone(), parent: def.clone() });
            }
        }
    }
    keys
}
