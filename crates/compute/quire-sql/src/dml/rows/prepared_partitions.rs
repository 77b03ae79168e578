//! The partitions of a statement's table, prepared for the row writer. [`row_partitions`](super::row_partitions) writes to them.

use std::sync::Arc;

use foldhash::HashMap;
use quire_binder::tree::{Action, Change};
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::dml::batches::change_start::sets_partition_key;
use crate::dml::batches::part_changes::partition_arbiter;
use crate::dml::batches::varying_queries::{count_nodes, varies};
use crate::dml::new_ids::is_positioned;
use crate::dml::rows::prepared_table::{PreparedTable, prepared_table};
use crate::dml::rows::row_change::arbiter_keys;
use crate::dml::write_context::WriteContext;
use crate::transaction::row_keys::IndexedKey;

/// The most partitions that a statement prepares. They fill half of the session's cache of compiled definitions.
const PARTITIONS_MAX: usize = 256;

/// The partitions that store the rows of a statement's table. All have the table's order of columns, so the statement's compiled
/// expressions apply to each.
pub(super) struct PreparedPartitions {
    pub(super) all: Vec<PreparedPartition>,
    /// The position of each partition in `all`.
    places: HashMap<TableId, usize>,
}

pub(super) struct PreparedPartition {
    pub(super) table: Arc<PreparedTable>,
    /// The keys by which ON CONFLICT finds conflicts in the partition.
    pub(super) arbiters: Vec<Arc<IndexedKey>>,
}

impl PreparedPartitions {
    /// Prepares the partitions for a statement that assigns the columns `set`. Returns `None` if the statement needs the batch writer.
    pub(super) fn new(cx: &WriteContext, change: &Change, set: &[usize]) -> Option<PreparedPartitions> {
        let (table, catalog) = (change.table(), cx.cell.catalog());
        let conflict = if let Action::Insert(_, conflict) = &change.action { conflict.as_ref() } else { None };
        if conflict.is_none() {
            let set: Vec<&str> = set.iter().map(|position| table.columns[*position].name.as_str()).collect();
            // Only the batch writer moves rows. It may also take over after the query has run, and then runs the query again.
            if sets_partition_key(&table, &set, &catalog) || is_positioned(change) || count_nodes(&|visit| change.walk(visit), &varies) > 0
            {
                return None;
            }
        }
        let defs = catalog.with_rows(&table);
        if defs.is_empty() || defs.len() > PARTITIONS_MAX || !defs.iter().all(|def| has_same_columns(def, &table)) {
            return None;
        }
        let mut partitions = PreparedPartitions { all: vec![], places: HashMap::default() };
        for def in defs {
            let prepared = prepared_table(cx, &def)?;
            let arbiters = match conflict {
                Some(conflict) => arbiter_keys(&prepared, partition_arbiter(conflict, &table, &def, &catalog).ok()?)?,
                None => vec![],
            };
            partitions.places.insert(def.id, partitions.all.len());
            partitions.all.push(PreparedPartition { table: prepared, arbiters });
        }
        Some(partitions)
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    pub(super) fn place(&self, table: TableId) -> Result<usize, SqlError> {
        self.places.get(&table).copied().ok_or_else(|| SqlError::internal("a row is in a partition that its statement has not prepared"))
    }
}

fn has_same_columns(one: &TableDef, other: &TableDef) -> bool {
    one.columns.len() == other.columns.len() && one.columns.iter().zip(&other.columns).all(|(one, other)| one.name == other.name)
}
