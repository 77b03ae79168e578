//! `WriteContext`: a statement's context together with the state that only changes of rows need.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_types::{TableDef, TableId};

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
    /// Rows that the running UPDATE has taken out of a partition because they now belong to another, in the old partition's schema.
    pub(crate) rows_changing_partition: Vec<(Arc<TableDef>, RecordBatch)>,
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
        WriteContext { statement, table_cache: Mutex::default(), end_queue: None, rows_changing_partition: vec![] }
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
