//! Finds the foreign keys that reference a table.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::{Catalog, ConstraintDef, ConstraintKind, TableDef, TableId};

use crate::SqlError;
use crate::names::inherited::columns_in;
use crate::transaction::state::Transaction;

/// Returns the table that a constraint references, if it is a foreign key.
fn foreign_key_target(constraint: &ConstraintDef) -> Option<TableId> {
    match &constraint.kind {
        ConstraintKind::ForeignKey { references, .. } => Some(*references),
        _ => None,
    }
}

/// A cache of which tables reference which by foreign keys, for the most recently used catalog. Every statement that changes rows needs
/// this, and most have the same catalog.
#[derive(Default)]
pub(crate) struct References(Mutex<Option<(Arc<Catalog>, Arc<ReferencingTables>)>>);

/// Maps each referenced table to the tables whose foreign keys reference it.
type ReferencingTables = HashMap<TableId, Vec<TableId>>;

impl References {
    /// Returns the enforced foreign keys that reference a table, each with its referencing table.
    pub(crate) fn to(&self, table: TableId, catalog: &Arc<Catalog>) -> Vec<(Arc<TableDef>, ConstraintDef)> {
        let mut found = self.to_itself(table, catalog);
        // A foreign key that references a partitioned table references rows of its partitions.
        if let Some(def) = catalog.tables.get(&table).filter(|def| def.is_partition()) {
            for above in catalog.ancestors(def) {
                found.extend(self.to_itself(above.id, catalog).into_iter().filter_map(|(child, constraint)| {
                    let ConstraintKind::ForeignKey { columns, references, referenced, on_delete, on_update, full } = constraint.kind else {
                        return None;
                    };
                    let referenced = columns_in(&referenced, &above, def)?;
                    let kind = ConstraintKind::ForeignKey { columns, references, referenced, on_delete, on_update, full };
                    Some((child, ConstraintDef { kind, ..constraint }))
                }));
            }
        }
        found
    }

    fn to_itself(&self, table: TableId, catalog: &Arc<Catalog>) -> Vec<(Arc<TableDef>, ConstraintDef)> {
        let pointing = self.of(catalog);
        let children = pointing.get(&table).into_iter().flatten().filter_map(|id| catalog.tables.get(id));
        // The rows of a partitioned table are its partitions', which have its foreign keys.
        let children = children.filter(|child| !child.is_partitioned());
        let of = |child: &Arc<TableDef>| {
            let constraints =
                child.constraints.iter().filter(|constraint| !constraint.not_enforced && foreign_key_target(constraint) == Some(table));
            constraints.map(|constraint| (child.clone(), constraint.clone())).collect::<Vec<_>>()
        };
        children.flat_map(of).collect()
    }

    fn of(&self, catalog: &Arc<Catalog>) -> Arc<ReferencingTables> {
        let mut known = self.0.lock();
        if let Some((_, pointing)) = known.as_ref().filter(|(of, _)| Arc::ptr_eq(of, catalog)) {
            return pointing.clone();
        }
        let mut pointing = ReferencingTables::new();
        for child in catalog.tables.values() {
            for table in child.constraints.iter().filter_map(foreign_key_target) {
                let children = pointing.entry(table).or_default();
                if children.last() != Some(&child.id) {
                    children.push(child.id);
                }
            }
        }
        let pointing = Arc::new(pointing);
        *known = Some((catalog.clone(), pointing.clone()));
        pointing
    }
}

impl Transaction {
    /// Returns the table `other` at the far end of a foreign key of `own`, or its partitions if it is partitioned. `own` is left out.
    fn other_ends(&self, own: TableId, other: TableId) -> Vec<Arc<TableDef>> {
        let Some(other) = self.catalog().tables.get(&other) else { return vec![] };
        let tables = if other.is_partitioned() { self.catalog().descendants(other) } else { vec![other.clone()] };
        tables.into_iter().filter(|table| table.id != own).collect()
    }

    /// Increments the version of the tables that new foreign keys reference. A statement that changes their rows, and was planned without
    /// those foreign keys, must be planned again.
    pub(crate) fn touch_referenced(&mut self, what: &str, def: &TableDef, new: &[&ConstraintDef]) -> Result<(), SqlError> {
        let referenced = new.iter().filter_map(|constraint| foreign_key_target(constraint)).flat_map(|id| self.other_ends(def.id, id));
        referenced.map(|table| table.id).collect::<BTreeSet<_>>().into_iter().try_for_each(|id| self.touch(what, id))
    }

    /// Makes the commit fail if the table `other` is written after a foreign key between it and `own` was validated.
    pub(crate) fn certify_other_end(&mut self, own: TableId, other: TableId) -> Result<(), SqlError> {
        for table in self.other_ends(own, other) {
            self.write("ALTER TABLE", table.id, table.version)?.unwritten = true;
        }
        Ok(())
    }
}
