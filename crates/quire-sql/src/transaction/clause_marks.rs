//! SELECT … FOR UPDATE and FOR SHARE: the rows that a query gives are asserted by the commit.
//!
//! Nobody waits for a lock here. A locked row is one that must still be there when its transaction commits, and that no other commit has
//! locked against it or changed since the snapshot; who is second gets 40001. NOWAIT and SKIP LOCKED therefore change nothing.
//!
//! The locked tables of a query are read with their row ids as one more column. A statement's own query gives these columns behind its
//! others, and they are taken off on the way to the client; a query within a statement is filtered by a function that takes note of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{Expr, lit, when};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use parking_lot::Mutex;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_types::{RowId, TableId, TableRead};
use roaring::RoaringTreemap;

use crate::SqlError;

/// The column with the row ids of a locked table, before the lock's number.
pub(crate) const COLUMN: &str = "quire:lock:";
/// The function that takes note of row ids.
pub(crate) const FUNCTION: &str = "quire_lock";

/// Where a table shows rows of others, ids say in these bits which one has the row: by its place among [`quire_types::Catalog::with_rows`].
const PLACE_BITS: u32 = 44;

/// The ids of a table's rows among those that are shown with them. The transaction's own keep theirs, which nobody asks for.
pub(crate) fn id_among(id: Expr, place: usize) -> Result<Expr> {
    if place == 0 {
        return Ok(id);
    }
    let moved = id.clone() + lit((place as i64) << PLACE_BITS);
    when(id.clone().lt(lit(OWN_SEGMENT_ROWS as i64)), moved).otherwise(id)
}

/// The rows that one locking clause locked of one table, as far as they have been given out.
#[derive(Debug)]
pub(crate) struct Lock {
    /// The tables that have them, with the versions of their committed definitions: one, but where a table shows rows of others.
    tables: Vec<(TableId, u64)>,
    exclusive: bool,
    rows: Mutex<RoaringTreemap>,
}

impl Lock {
    /// The versions are of the tables' committed definitions.
    pub(crate) fn new(tables: Vec<(TableId, u64)>, exclusive: bool) -> Lock {
        Lock { tables, exclusive, rows: Mutex::default() }
    }

    /// The table, where it has all the rows.
    pub(crate) fn table(&self) -> Option<TableId> {
        match self.tables.as_slice() {
            [(table, _)] => Some(*table),
            _ => None,
        }
    }

    /// The clause's word: FOR UPDATE, FOR SHARE.
    pub(crate) fn strength(&self) -> &'static str {
        if self.exclusive { "UPDATE" } else { "SHARE" }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.lock().is_empty()
    }

    /// Locks rows. The transaction's own are nobody else's to change.
    fn take(&self, ids: &ArrayRef) {
        let Some(ids) = ids.as_primitive_opt::<Int64Type>() else { return };
        self.rows.lock().extend(ids.iter().flatten().map(|id| id as u64).filter(|id| *id < OWN_SEGMENT_ROWS));
    }

    /// Adds the rows to what a commit asserts.
    pub(crate) fn add_to(&self, commit: &mut BTreeMap<TableId, TableRead>) {
        let rows = self.rows.lock();
        for (place, (table, version)) in self.tables.iter().enumerate() {
            let first = (place as u64) << PLACE_BITS;
            let of_table: RoaringTreemap = match self.tables.len() {
                1 => rows.clone(),
                _ => rows.iter().filter(|id| id >> PLACE_BITS == place as u64).map(|id| id - first).collect(),
            };
            if of_table.is_empty() {
                continue;
            }
            let fresh = || TableRead { table: *table, version: *version, ..TableRead::default() };
            let read = commit.entry(*table).or_insert_with(fresh);
            let list = if self.exclusive { &mut read.locked } else { &mut read.shared };
            let mut all: RoaringTreemap = list.iter().map(|row| row.0).collect();
            all |= &of_table;
            *list = all.iter().map(RowId).collect();
        }
    }
}

/// A session's locking clauses, by the numbers in its plans.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    last: u64,
    by_number: BTreeMap<u64, Arc<Lock>>,
}

impl Locks {
    /// The transaction is over.
    pub(crate) fn forget(&mut self) {
        self.by_number.clear();
    }

    pub(crate) fn add(&mut self, lock: Arc<Lock>) -> u64 {
        self.last += 1;
        self.by_number.insert(self.last, lock);
        self.last
    }
}

/// `quire_lock(number, row id)`: true, and the row is locked.
pub(crate) fn take(locks: &Mutex<Locks>, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    if let [numbers, ids] = args
        && rows > 0
    {
        let numbers = arrow::compute::cast(numbers, &DataType::Int64).map_err(|e| SqlError::internal(e.to_string()))?;
        let number = numbers.as_primitive::<Int64Type>().value(0) as u64;
        let lock = locks.lock().by_number.get(&number).cloned();
        // None when its transaction is over, and the rows are still being sent.
        if let Some(lock) = lock {
            lock.take(ids);
        }
    }
    Ok(Arc::new(BooleanArray::from(vec![true; rows])))
}

/// Locks the rows whose ids are in the last columns, as they pass.
pub(crate) fn locking(stream: SendableRecordBatchStream, locks: Vec<Arc<Lock>>) -> SendableRecordBatchStream {
    if locks.is_empty() {
        return stream;
    }
    let schema = stream.schema();
    let tapped = stream.map(move |batch| {
        let batch = batch?;
        let first = batch.num_columns() - locks.len();
        locks.iter().enumerate().for_each(|(i, lock)| lock.take(batch.column(first + i)));
        Ok(batch)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, tapped))
}
