//! Narrows a statement that gives the key of a partitioned table to the partition with that key.
//!
//! The narrowed statement is one on a plain table, so nothing that follows does work for the other partitions. It keeps the privileges,
//! policies and expressions with which it was bound.

use std::sync::Arc;

use quire_binder::tree::walk::{Node, NodeMut};
use quire_binder::tree::{Action, Change, DefinitionRef, Expr, Id, KeyValues, KeyedRelation, Source, Statement, Volatility};
use quire_types::{Catalog, ColumnDef, SqlType, TableDef, TableId, TriggerDef, TriggerTiming};
use smallvec::SmallVec;

use crate::base::row_value::RowValue;
use crate::dml::batches::change_start::sets_own_key;
use crate::dml::batches::part_changes::partition_arbiter;
use crate::dml::change_kinds::operations_of;
use crate::planner::locks::table_locks::PartitionPath;
use crate::program::expr::{Frame, RowExpr};
use crate::transaction::scope::ScopeCell;

/// For each of a statement's [`Routes`], the table that it reaches: a partition at any level, or else the named table.
pub(crate) type Reached = SmallVec<TableId, 2>;

/// The partitioned tables whose keys a statement gives, as constants or parameters.
pub(crate) struct Routes(Vec<Route>);

struct Route {
    relation: Id,
    table: Arc<TableDef>,
    /// The values that the statement gives for columns, by their names.
    values: Vec<(String, RowExpr)>,
    /// Whether any partition will do for a key that has none, since the statement finds no row there either.
    takes_any: bool,
}

impl Routes {
    pub(crate) fn of(cell: &ScopeCell, statement: &Statement) -> Option<Routes> {
        let routes: Vec<Route> = statement.keyed_relations().into_iter().filter_map(|keyed| Route::new(cell, statement, keyed)).collect();
        (!routes.is_empty()).then_some(Routes(routes))
    }

    /// Searches the bounds for the partitions that a run with these parameters needs.
    pub(crate) fn reached(&self, cell: &ScopeCell, parameters: &[RowValue]) -> Reached {
        let catalog = cell.catalog();
        let frame = Frame::new(cell, &[], parameters);
        let reach = |route: &Route| {
            let mut table = &route.table;
            while let Some(child) = route.child(table, &frame).and_then(|child| catalog.tables.get(&child)) {
                table = child;
            }
            table.id
        };
        self.0.iter().map(reach).collect()
    }

    /// Replaces each reached partition on which the statement would do something else by the table that the statement names.
    pub(crate) fn usable(&self, statement: &Statement, reached: &[TableId], catalog: &Catalog) -> Reached {
        let usable = |route: &Route, id: &TableId| {
            let part = catalog.tables.get(id).filter(|part| route.may_narrow(statement, part, catalog));
            part.map_or(route.table.id, |part| part.id)
        };
        self.0.iter().zip(reached).map(|(route, id)| usable(route, id)).collect()
    }

    /// Puts [usable](Routes::usable) partitions in the place of their tables. Returns the way to each.
    pub(crate) fn narrow(&self, statement: &mut Statement, usable: &[TableId], catalog: &Catalog) -> Vec<PartitionPath> {
        let mut paths = vec![];
        for (route, id) in self.0.iter().zip(usable).filter(|(route, id)| route.table.id != **id) {
            let Some(part) = catalog.tables.get(id) else { continue };
            if let Statement::Change(change) = statement
                && change.target.id == route.relation
                && let Action::Insert(_, Some(conflict)) = &mut change.action
            {
                conflict.arbiter = partition_arbiter(conflict, &route.table, part, catalog).expect("a usable partition has the arbiter");
                conflict.partition_arbiters.clear();
            }
            statement.walk_mut(&mut |node| {
                if let NodeMut::Relation(relation) = node
                    && let Source::Table(table) = &mut relation.source
                    && table.def.id == route.table.id
                {
                    table.def = DefinitionRef(part.clone());
                }
                true
            });
            let mut above: Vec<TableId> =
                catalog.ancestors(part).iter().map(|above| above.id).take_while(|id| *id != route.table.id).collect();
            above.push(route.table.id);
            above.reverse();
            paths.push(PartitionPath { above, partition: part.id });
        }
        paths
    }
}

impl Route {
    fn new(cell: &ScopeCell, statement: &Statement, KeyedRelation { relation, table, conditions }: KeyedRelation) -> Option<Route> {
        let catalog = cell.catalog();
        // The key is computed before the statement begins, perhaps on a thread that serves clients.
        let compiled = |value: &Expr| {
            let compiled = RowExpr::over(cell, value, &[]).ok()?;
            (value.volatility(&catalog) == Volatility::Immutable && compiled.is_pure() && compiled.is_cheap()).then_some(compiled)
        };
        // The statement's locks on the table stand for all its relations.
        let mut references = 0;
        statement.walk(&mut |node| {
            if let Node::Relation(other) = node {
                references += usize::from(matches!(&other.source, Source::Table(other) if other.def.id == table.id));
            }
            true
        });
        let mut values: Vec<(String, RowExpr)> = vec![];
        for condition in conditions {
            if let KeyValues::Among(among) = &condition.values
                && let [value] = among.as_slice()
            {
                values.extend(compiled(value).map(|value| (condition.column.clone(), value)));
            }
        }
        // A change checks the replica identity of its partition, even if it finds no row.
        let is_search = |change: &Change| !matches!(change.action, Action::Insert(..)) && catalog.publications.is_empty();
        let takes_any = change_of(statement, relation).is_none_or(is_search);
        let has_key = values.iter().any(|(column, _)| sets_own_key(&table, &[column.as_str()]));
        (references == 1 && has_key).then_some(Route { relation, table, values, takes_any })
    }

    /// Returns the direct partition of a table that has the statement's key. An error in a value is left to the statement.
    fn child(&self, table: &Arc<TableDef>, frame: &Frame<'_>) -> Option<TableId> {
        if !table.is_partitioned() {
            return None;
        }
        let partitions = frame.cell.source().partitions.of(table, &frame.cell.catalog()).ok()?;
        let mut key = vec![];
        for (id, ty) in partitions.columns()?.into_iter().zip(partitions.types()) {
            let name = &table.column(id)?.name;
            let mut value = self.values.iter().find(|(column, _)| column == name)?.1.evaluate(frame).ok()?;
            if matches!(ty, SqlType::Char(_) | SqlType::Bpchar) && !value.is_null() {
                value = RowValue::text(value.as_str()?.trim_end_matches(' '));
            }
            key.push(value.to_array(*ty).ok()?);
        }
        let any = if self.takes_any { table.inheritance.children.first().copied() } else { None };
        partitions.find(&key).ok()?.pop().flatten().or(any)
    }

    /// Whether the statement does the same if it names a partition in place of the table.
    fn may_narrow(&self, statement: &Statement, part: &Arc<TableDef>, catalog: &Catalog) -> bool {
        let table = &self.table;
        if part.id == table.id || !part.columns.iter().map(|column| &column.name).eq(table.columns.iter().map(|column| &column.name)) {
            return false;
        }
        let Some(change) = change_of(statement, self.relation) else { return true };
        let above = catalog.ancestors(part);
        let set: Vec<&str> = operations_of(change).1.iter().map(|position| table.columns[*position].name.as_str()).collect();
        // Statement triggers and transition tables belong to the named table, and a BEFORE trigger may move a row out of the partition.
        let stays = |trigger: &Arc<TriggerDef>| {
            let keeps_key = trigger.timing == TriggerTiming::After || change.action == Action::Delete;
            trigger.for_each_row && keeps_key && trigger.old_table.is_none() && trigger.new_table.is_none()
        };
        let are_triggers_alike = catalog.descendants(part).iter().chain(&above).all(|table| catalog.triggers_on(table.id).all(stays));
        if !are_triggers_alike || !change.views.is_empty() || above.iter().any(|table| sets_own_key(table, &set)) {
            return false;
        }
        let Action::Insert(insert, conflict) = &change.action else { return true };
        let is_filled_alike = |one: &ColumnDef, other: &ColumnDef| one.default == other.default && one.generated == other.generated;
        (0..table.columns.len()).all(|at| insert.columns.contains(&at) || is_filled_alike(&table.columns[at], &part.columns[at]))
            && conflict.as_ref().is_none_or(|conflict| partition_arbiter(conflict, table, part, catalog).is_ok())
    }
}

/// Returns the statement if it changes the rows of this relation.
fn change_of(statement: &Statement, relation: Id) -> Option<&Change> {
    match statement {
        Statement::Change(change) if change.target.id == relation => Some(change),
        _ => None,
    }
}
