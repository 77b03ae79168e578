//! `WriteContext`: a statement's context together with the state that only changes of rows need.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_operators::tally::{Tallies, Tally, bytes_of_batch};
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::table_cache::TableCache;
use crate::dml::triggers::firing::Triggers;
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;

/// The context of statements that may write rows or fire triggers. A session has one. It dereferences to the [`StatementContext`] that the
/// lower layers take.
pub(crate) struct WriteContext {
    statement: StatementContext,
    pub(super) table_cache: Mutex<TableCache>,
    /// The constraint checks and AFTER triggers that the running statement has queued, if it writes in several parts, such as partitions.
    /// The statement owns the queue, so an error drops it.
    pub(super) end_queue: Option<Weak<Mutex<EndQueue>>>,
    pub(crate) rows_changing_partition: RowsChangingPartition,
}

/// Rows that an UPDATE has taken out of a partition because they now belong to another, in the old partition's schema.
#[derive(Default)]
pub(super) struct MovedRows {
    pub(super) batches: Vec<(Arc<TableDef>, RecordBatch)>,
    pub(super) memory: Tally,
}

/// Refers to the moved rows of the running UPDATE or MERGE. The statement owns them, so an error drops them.
#[derive(Default)]
pub(crate) struct RowsChangingPartition(Weak<Mutex<MovedRows>>);

impl RowsChangingPartition {
    /// Starts collecting a statement's moved rows, and returns their owner.
    pub(super) fn begin(&mut self) -> Arc<Mutex<MovedRows>> {
        let moved: Arc<Mutex<MovedRows>> = Arc::default();
        self.0 = Arc::downgrade(&moved);
        moved
    }

    /// Adds rows that leave the partition `part`.
    pub(super) fn push(&self, part: Arc<TableDef>, rows: RecordBatch, tallies: &Tallies) -> Result<(), SqlError> {
        let moved = self.0.upgrade().ok_or_else(|| SqlError::internal("a row moves outside of a statement that collects such rows"))?;
        let mut moved = moved.lock();
        moved.memory.add(bytes_of_batch(&rows), tallies);
        moved.batches.push((part, rows));
        Ok(())
    }
}

/// The keys of new rows that are not checked yet, by the name of the unique key.
pub(crate) type UncheckedKeys = BTreeMap<String, Vec<RecordBatch>>;

/// The constraint checks and AFTER triggers that wait until a statement has written all its partitions and run all its WITH queries.
#[derive(Default)]
pub(super) struct EndQueue {
    pub(super) unique_keys: BTreeMap<TableId, (Arc<TableDef>, UncheckedKeys)>,
    /// Each table's changed foreign keys, with the command's name for errors.
    pub(super) foreign_keys: Vec<(Arc<TableDef>, KeyEffects, String)>,
    pub(super) triggers: Vec<(Triggers, Vec<Operation>)>,
}

impl WriteContext {
    pub(crate) fn new(statement: StatementContext) -> WriteContext {
        WriteContext { statement, table_cache: Mutex::default(), end_queue: None, rows_changing_partition: Default::default() }
    }

    pub(crate) fn into_statement(self) -> StatementContext {
        self.statement
    }
}

impl Deref for WriteContext {
    type Target = StatementContext;

    #[inline]
    fn deref(&self) -> &StatementContext {
        &self.statement
    }
}

impl DerefMut for WriteContext {
    #[inline]
    fn deref_mut(&mut self) -> &mut StatementContext {
        &mut self.statement
    }
}
