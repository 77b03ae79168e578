//! Passes a table's constraints and indexes on to its partitions and children.

use quire_types::{ConstraintKind, TableDef, TableId};

use crate::SqlError;
use crate::ddl::access::policies::record_table_version;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::expressions::rebind_constraint;
use crate::lower::definitions::if_still_valid;
use crate::names::inherited::{constraints_below, kind_in};
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Gives the constraints of a child and its descendants the stored texts of the parent's equivalent constraints. Inherited constraints are
/// matched by text, and releases spell one definition differently.
pub(super) fn share_spellings(
    cx: &StatementContext,
    parent: &TableDef,
    child: TableId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(child) = transaction.catalog().tables.get(&child).cloned() else { return Ok(()) };
    let (below, mut def) = (constraints_below(parent, &child), child.as_ref().clone());
    let meaning = |kind: &ConstraintKind| if_still_valid(rebind_constraint(&cx.cell, kind, &child, &child));
    for (constraint, _) in parent.constraints.iter().zip(&below).filter(|(_, below)| below.is_none()) {
        let Some(kind) = kind_in(&constraint.kind, parent, &child) else { continue };
        let Some(wanted) = meaning(&kind)? else { continue };
        for (_, own) in def.constraints.iter_mut().enumerate().filter(|(at, _)| !below.contains(&Some(*at))) {
            if meaning(&own.kind)?.as_ref() == Some(&wanted) {
                own.kind = kind.clone();
            }
        }
    }
    if def == *child {
        return Ok(());
    }
    def.inheritance.children.iter().try_for_each(|below| share_spellings(cx, &def, *below, transaction))?;
    record_table_version("ALTER TABLE", def, transaction)
}

/// Adds a table's new constraints and indexes to its children. `old` is the table's definition before they were added.
pub(crate) async fn pass_on_constraints(cx: &mut StatementContext, old: &TableDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(table) = transaction.catalog().tables.get(&old.id).cloned() else { return Ok(()) };
    let is_new = |name: &String| !old.constraints.iter().any(|constraint| constraint.name == *name);
    let is_passed = |kind: &ConstraintKind| table.is_partitioned() || matches!(kind, ConstraintKind::Check(_));
    let added = table.constraints.iter().enumerate().filter(|(_, one)| is_new(&one.name) && !one.no_inherit && is_passed(&one.kind));
    let added: Vec<usize> = added.map(|(ordinal, _)| ordinal).collect();
    if added.is_empty() {
        return Ok(());
    }
    for child in table.inheritance.children.clone() {
        share_spellings(cx, &table, child, transaction)?;
        let Some(before) = transaction.catalog().tables.get(&child).cloned() else { continue };
        let below = constraints_below(&table, &before);
        let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let mut alteration = Alteration::new(before.clone(), &resolver, &cx.cell);
        for ordinal in added.iter().filter(|ordinal| below[**ordinal].is_none()) {
            alteration.builder.inherit_constraint(&table, &table.constraints[*ordinal])?;
        }
        Box::pin(finish_alteration(cx, alteration, transaction)).await?;
        Box::pin(pass_on_constraints(cx, &before, transaction)).await?;
    }
    Ok(())
}
