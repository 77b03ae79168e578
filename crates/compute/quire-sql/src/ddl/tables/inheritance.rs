//! Finds the descendants of a table, and checks which tables may be parent and child.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::names::inherited::constraint_above;
use crate::transaction::state::Transaction;

/// Returns the tables together with all their partitions, without duplicates.
pub(crate) fn with_partitions(tables: &[Arc<TableDef>], transaction: &Transaction) -> Vec<Arc<TableDef>> {
    let mut all: Vec<Arc<TableDef>> = vec![];
    for table in tables.iter().flat_map(|table| match table.is_partitioned() {
        true => transaction.catalog().descendants(table),
        false => vec![table.clone()],
    }) {
        if !all.iter().any(|other| other.id == table.id) {
            all.push(table);
        }
    }
    all
}

/// Returns the descendants of `tables` that are not in `tables` themselves, each with its parent.
pub(crate) fn inheriting_tables(tables: &[Arc<TableDef>], transaction: &Transaction) -> Vec<(Arc<TableDef>, TableId)> {
    let mut found: Vec<(Arc<TableDef>, TableId)> = vec![];
    for table in tables {
        for below in transaction.catalog().descendants(table) {
            if !tables.iter().any(|other| other.id == below.id) && !found.iter().any(|(other, _)| other.id == below.id) {
                let parent = below.inheritance.parents.first().copied().unwrap_or(table.id);
                found.push((below, parent));
            }
        }
    }
    found
}

/// Fails with 42809 if a table cannot be inherited from, because it is partitioned or a partition.
pub(crate) fn check_parent(parent: &TableDef) -> Result<(), SqlError> {
    let what = match (parent.is_partitioned(), parent.is_partition()) {
        (true, _) => "partitioned table",
        (_, true) => "partition",
        _ => return Ok(()),
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot inherit from {what} \"{}\"", parent.name)))
}

/// Fails with 42809 for a permanent child of a temporary table, or a temporary partition of a permanent table. Other sessions cannot see
/// temporary tables.
pub(crate) fn check_permanence(parent: &TableDef, child: &TableDef) -> Result<(), SqlError> {
    match (parent.schema == TEMP_SCHEMA, child.schema == TEMP_SCHEMA) {
        (true, false) => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot inherit from temporary relation \"{}\"", parent.name)))
        }
        (false, true) if child.is_partition() || parent.is_partitioned() => {
            let message = format!("cannot create a temporary relation as partition of permanent relation \"{}\"", parent.name);
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
        _ => Ok(()),
    }
}

/// Fails with 2BP01 if an index cannot be dropped because it belongs to an index of a parent table.
pub(crate) fn check_not_inherited(transaction: &Transaction, table: &TableDef, ordinal: usize) -> Result<(), SqlError> {
    let Some((parent, above)) = constraint_above(transaction.catalog(), table, ordinal) else { return Ok(()) };
    let (name, other) = (&table.constraints[ordinal].name, &parent.constraints[above].name);
    Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, format!("cannot drop index {name} because index {other} requires it"))
        .with_hint(format!("You can drop index {other} instead.")))
}
