//! Finds and drops the foreign keys that depend on a table, a column or a unique key.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{ColumnId, ConstraintKind, TableDef, TableId};

use crate::SqlError;
use crate::names::inherited::referenced_with;
use crate::transaction::state::Transaction;

pub(crate) type ForeignKeyOf = (std::sync::Arc<TableDef>, String);

/// Returns the foreign keys of other tables that reference any of the given columns of a table.
pub(crate) fn foreign_keys_over(transaction: &Transaction, table: &TableDef, columns: &[ColumnId]) -> Vec<ForeignKeyOf> {
    let over = |kind: &ConstraintKind| match kind {
        ConstraintKind::ForeignKey { references, referenced, .. } => {
            *references == table.id && columns.iter().any(|id| referenced.contains(id))
        }
        _ => false,
    };
    foreign_keys(transaction, over).into_iter().filter(|(other, _)| other.id != table.id).collect()
}

/// Returns the foreign keys that reference exactly the columns `key` of a table, including the table's own foreign keys.
pub(crate) fn foreign_keys_onto(transaction: &Transaction, table: &TableDef, key: &[ColumnId]) -> Vec<ForeignKeyOf> {
    let onto = |kind: &ConstraintKind| match kind {
        ConstraintKind::ForeignKey { references, referenced, .. } => {
            *references == table.id && referenced.len() == key.len() && referenced.iter().all(|id| key.contains(id))
        }
        _ => false,
    };
    foreign_keys(transaction, onto)
}

fn foreign_keys(transaction: &Transaction, wanted: impl Fn(&ConstraintKind) -> bool) -> Vec<ForeignKeyOf> {
    let of = |table: &std::sync::Arc<TableDef>| {
        let named: Vec<_> = table.constraints.iter().filter(|c| wanted(&c.kind)).map(|c| (table.clone(), c.name.clone())).collect();
        named
    };
    transaction.catalog().tables.values().flat_map(of).collect()
}

/// Drops foreign keys from their tables, and returns their descriptions for a notice.
pub(crate) fn drop_foreign_keys(keys: &[ForeignKeyOf], transaction: &mut Transaction) -> Result<Vec<String>, SqlError> {
    let mut dropped = vec![];
    for (table, name) in keys {
        remove_constraint(table.id, name, transaction)?;
        dropped.push(format!("constraint {name} on table {}", table.name));
    }
    Ok(dropped)
}

/// Removes the constraint or index with the given name from a table's definition.
pub(crate) fn remove_constraint(table: TableId, name: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(current) = transaction.catalog().tables.get(&table).cloned() else { return Ok(()) };
    let mut def = current.as_ref().clone();
    let ordinals: Vec<Option<u32>> =
        def.constraints.iter().enumerate().filter(|(_, c)| c.name != name).map(|(i, _)| Some(i as u32)).collect();
    def.constraints.retain(|c| c.name != name);
    def.version += 1;
    transaction.redefine("ALTER TABLE", def, &ordinals)
}

/// Drops the foreign keys that reference a table that is being dropped, and returns their descriptions. Without CASCADE, fails if there are
/// any.
pub(super) fn drop_references(
    table: &TableDef,
    also_dropped: &BTreeSet<TableId>,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let referenced = referenced_with(transaction.catalog(), table);
    let points_here =
        |kind: &ConstraintKind| matches!(kind, ConstraintKind::ForeignKey { references, .. } if referenced.contains(references));
    let others: Vec<Arc<TableDef>> = transaction.catalog().tables_using(referenced.iter().copied()).into_iter().cloned().collect();
    let mut dropped = vec![];
    for other in others.iter().filter(|t| !also_dropped.contains(&t.id)) {
        let constraints: Vec<_> = other.constraints.iter().filter(|c| points_here(&c.kind)).collect();
        let Some(first) = constraints.first() else { continue };
        if !cascade {
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop table {} because other objects depend on it", table.name),
            )
            .with_detail(format!("constraint {} on table {} depends on table {}", first.name, other.name, table.name))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        dropped.extend(constraints.iter().map(|c| format!("constraint {} on table {}", c.name, other.name)));
        let keys: Vec<_> = constraints.iter().map(|c| (other.clone(), c.name.clone())).collect();
        drop_foreign_keys(&keys, transaction)?;
    }
    Ok(dropped)
}
