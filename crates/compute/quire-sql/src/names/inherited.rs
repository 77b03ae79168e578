//! Matches the columns, constraints and indexes that tables share with their parents. A partition's are matched by content: no stored link
//! ties them together, so none can become stale.

use std::sync::Arc;

use quire_types::{Catalog, ColumnId, ConstraintDef, ConstraintKind, IndexForm, TableDef, TableId};

/// Maps columns of the table `from` to the columns with the same names in the table `to`.
pub(crate) fn columns_in(columns: &[ColumnId], from: &TableDef, to: &TableDef) -> Option<Vec<ColumnId>> {
    columns.iter().map(|id| Some(to.columns[to.column_index(&from.column(*id)?.name)?].id)).collect()
}

/// Translates a constraint of the table `from` to the columns with the same names in the table `to`.
pub(crate) fn kind_in(kind: &ConstraintKind, from: &TableDef, to: &TableDef) -> Option<ConstraintKind> {
    let mapped = |columns: &[ColumnId]| columns_in(columns, from, to);
    Some(match kind {
        ConstraintKind::PrimaryKey(columns) => ConstraintKind::PrimaryKey(mapped(columns)?),
        ConstraintKind::Unique(columns) => ConstraintKind::Unique(mapped(columns)?),
        ConstraintKind::Check(sql) => ConstraintKind::Check(sql.clone()),
        ConstraintKind::ForeignKey { columns, references, referenced, on_delete, on_update, full } => ConstraintKind::ForeignKey {
            columns: mapped(columns)?,
            references: *references,
            referenced: referenced.clone(),
            on_delete: *on_delete,
            on_update: *on_update,
            full: *full,
        },
        ConstraintKind::Index { columns, unique, form } => {
            let mut form = form.as_deref().cloned().unwrap_or_else(|| IndexForm::over(columns));
            for id in form.columns_mut() {
                *id = *mapped(&[*id])?.first()?;
            }
            ConstraintKind::index(*unique, form)
        }
    })
}

/// Returns, for each constraint and index of a table, the ordinal of the matching one in a child.
pub(crate) fn constraints_below(table: &TableDef, child: &TableDef) -> Vec<Option<usize>> {
    let mut taken = vec![false; child.constraints.len()];
    let mut find = |constraint: &ConstraintDef| {
        let kind = kind_in(&constraint.kind, table, child)?;
        let is_it = |(place, other): &(usize, &ConstraintDef)| {
            !taken[*place]
                && other.kind == kind
                && !constraint.no_inherit
                && !other.no_inherit
                && other.deferrable == constraint.deferrable
                && (constraint.not_enforced || !other.not_enforced)
                && (!matches!(kind, ConstraintKind::Check(_)) || other.name == constraint.name)
        };
        let found = child.constraints.iter().enumerate().find(is_it)?.0;
        taken[found] = true;
        Some(found)
    };
    table.constraints.iter().map(&mut find).collect()
}

/// Returns the ordinal of the constraint or index in a descendant partition that matches a table's constraint `ordinal`.
pub(crate) fn constraint_below(catalog: &Catalog, table: &TableDef, ordinal: usize, below: &Arc<TableDef>) -> Option<usize> {
    if table.id == below.id {
        return Some(ordinal);
    }
    let parent = catalog.parents(below).next().filter(|_| below.is_partition())?;
    let own = constraint_below(catalog, table, ordinal, parent)?;
    constraints_below(parent, below).get(own).copied().flatten()
}

/// Returns a partition's parent, and the ordinal of the parent's constraint or index that matches the partition's `ordinal`.
pub(crate) fn constraint_above<'a>(catalog: &'a Catalog, table: &'a TableDef, ordinal: usize) -> Option<(&'a Arc<TableDef>, usize)> {
    let parent = catalog.parents(table).next().filter(|_| table.is_partition())?;
    let above = constraints_below(parent, table).iter().position(|below| *below == Some(ordinal))?;
    Some((parent, above))
}

/// Returns the tables that store a table's rows, itself or its partitions, each with its ids for the given columns.
pub(crate) fn holders(catalog: &Catalog, table: &Arc<TableDef>, columns: &[ColumnId]) -> Vec<(Arc<TableDef>, Vec<ColumnId>)> {
    if !table.is_partitioned() {
        return vec![(table.clone(), columns.to_vec())];
    }
    let of = |part: Arc<TableDef>| columns_in(columns, table, &part).map(|columns| (part, columns));
    catalog.with_rows(table).into_iter().filter_map(of).collect()
}

/// Returns the tables through which foreign keys can reference this table's rows: itself and, for a partition, its ancestors.
pub(crate) fn referenced_with(catalog: &Catalog, table: &TableDef) -> Vec<TableId> {
    let above = catalog.ancestors(table).into_iter().filter(|_| table.is_partition());
    above.map(|above| above.id).chain([table.id]).collect()
}
