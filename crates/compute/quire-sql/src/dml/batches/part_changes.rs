//! Rewrites a change of a table with partitions or children into a change of one of them.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Action, Change, Column, DefinitionRef, Id, OnConflict, Relation, Source};
use quire_error::sqlstate;
use quire_types::{Catalog, ColumnDef, TableDef};

use crate::SqlError;
use crate::dml::own_queries::whole_row_expansion;
use crate::names::inherited::constraint_below;

/// Rewrites a statement to change only one partition or child table. The part's columns take the ids of the target's columns with the same
/// names.
pub(super) fn change_for_part(whole: &Change, part: &Arc<TableDef>, catalog: &Catalog) -> Result<Arc<Change>, SqlError> {
    let (table, mut change, mut next_id) = (whole.table(), whole.clone(), whole.next_id);
    let mut values = whole_row_expansion(&whole.target);
    let mut rearrange = |relation: &mut Relation| {
        let column = |own: &ColumnDef| match table.column_index(&own.name) {
            Some(position) => relation.columns[position].clone(),
            None => {
                next_id.0 += 1;
                Column { id: next_id, name: own.name.clone(), ty: Type::of_column(own, catalog), origin: None, collation: None }
            }
        };
        relation.columns = part.columns.iter().map(column).collect();
    };
    rearrange(&mut change.target);
    if let Some(update) = change.conflict_update() {
        values.extend(whole_row_expansion(&update.excluded));
        rearrange(&mut update.excluded);
    }
    change.next_id = Id(next_id.0 + 1);
    change.walk_mut(&mut replacing(|expr| values.get(&expr.as_column()?).cloned()));
    if let Source::Table(target) = &mut change.target.source {
        (target.def, target.only) = (DefinitionRef(part.clone()), true);
    }
    let lacks = || SqlError::internal(format!("table \"{}\" lacks a column of its parent", part.name));
    for position in change.assigned_columns().into_iter().flat_map(|(columns, _)| columns) {
        *position = part.column_index(&table.columns[*position].name).ok_or_else(lacks)?;
    }
    if let Action::Insert(_, Some(conflict)) = &mut change.action {
        conflict.arbiter = partition_arbiter(conflict, &table, part, catalog)?;
    }
    Ok(Arc::new(change))
}

/// Returns the ordinal of the constraint by which ON CONFLICT on `table` finds conflicts in a partition; `None` if all constraints count.
pub(crate) fn partition_arbiter(
    conflict: &OnConflict,
    table: &TableDef,
    part: &Arc<TableDef>,
    catalog: &Catalog,
) -> Result<Option<usize>, SqlError> {
    let own = match conflict.arbiter {
        Some(arbiter) => constraint_below(catalog, table, arbiter, part),
        None if conflict.partition_arbiters.is_empty() => return Ok(None),
        None => conflict.partition_arbiters.iter().find(|(id, _)| *id == part.id).map(|(_, arbiter)| *arbiter),
    };
    let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
    own.map(Some).ok_or_else(|| SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message))
}
