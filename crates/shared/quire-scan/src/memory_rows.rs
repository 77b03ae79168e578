//! Batches of rows outside segments, with the indexes that lookups have built on them.
//!
//! Applications write a row or two at a time. Small batches are merged as in a log-structured merge tree (O'Neil et al., 1996), so that
//! there are O(log n) batches and each row is copied O(log n) times.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::BooleanArray;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_types::{RowId, bytes_of_rows, compact};

use crate::{OWN_BATCH_ROWS, OwnRows};

/// The number of small batches that are merged at once. With more, rows are copied less often, and a lookup searches more batches.
const JOINED_BATCHES: usize = 6;
/// The most rows in a batch that is merged from smaller in-memory batches. A load with more rows than this is written as a segment.
const JOINED_ROWS_MAX: usize = 16_384;
/// The most bytes of small in-memory batches that are concatenated into one; larger ones stay separate. Concatenating copies a long
/// constant once for each row.
const JOINED_BYTES_MAX: usize = 4 << 20;

/// An immutable batch of rows in memory, with the indexes that were built on it.
pub struct MemoryRows {
    pub rows: RecordBatch,
    indexes: OnceLock<Box<KeptIndex>>,
}

/// A node in an append-only list of cached indexes, which can be read without a lock.
struct KeptIndex {
    id: u64,
    index: Box<dyn Any + Send + Sync>,
    next: OnceLock<Box<KeptIndex>>,
}

impl MemoryRows {
    /// Wraps a batch that has no indexes yet.
    pub fn new(rows: RecordBatch) -> MemoryRows {
        MemoryRows { rows, indexes: OnceLock::new() }
    }

    /// Returns the index cached under `id`, if there is one of type `T`.
    #[inline]
    pub fn index<T: Any>(&self, id: u64) -> Option<&T> {
        std::iter::successors(self.indexes.get(), |kept| kept.next.get()).find(|kept| kept.id == id)?.index.downcast_ref()
    }

    /// Caches an index under `id`, unless another thread already has.
    pub fn keep_index(&self, id: u64, index: Box<dyn Any + Send + Sync>) {
        let (mut slot, mut new) = (&self.indexes, Box::new(KeptIndex { id, index, next: OnceLock::new() }));
        while let Err(refused) = slot.set(new) {
            let Some(kept) = slot.get().filter(|kept| kept.id != id) else { return };
            (slot, new) = (&kept.next, refused);
        }
    }

    /// Merges the newest batches of a list into one if a merge is due, and returns how many were merged. `newest_first` walks the list
    /// backward.
    pub fn joined<'a>(newest_first: impl Iterator<Item = &'a RecordBatch> + Clone) -> Result<Option<(usize, MemoryRows)>, ArrowError> {
        let Some(oldest) = newest_first.clone().nth(JOINED_BATCHES - 1) else { return Ok(None) };
        let last = || newest_first.clone().take(JOINED_BATCHES);
        let rows: usize = last().map(RecordBatch::num_rows).sum();
        let is_due = 2 * oldest.num_rows() <= rows
            && rows <= JOINED_ROWS_MAX
            && last().all(|batch| batch.schema_ref() == oldest.schema_ref())
            && last().map(bytes_of_rows).sum::<usize>() <= JOINED_BYTES_MAX;
        if !is_due {
            return Ok(None);
        }
        let batches: Vec<&RecordBatch> = last().collect();
        let joined = compact(&concat_batches(oldest.schema_ref(), batches.into_iter().rev())?)?;
        Ok(Some((JOINED_BATCHES, MemoryRows::new(joined))))
    }
}

impl fmt::Debug for MemoryRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows.fmt(f)
    }
}

/// The batches that a transaction has written to a table, oldest first. A clone shares them and their indexes.
#[derive(Clone, Debug, Default)]
pub struct OwnBatches {
    batches: Option<Arc<Vec<Arc<MemoryRows>>>>,
    rows: usize,
}

impl OwnBatches {
    /// Returns the batches with their cached indexes.
    #[inline]
    pub fn as_slice(&self) -> &[Arc<MemoryRows>] {
        self.batches.as_ref().map_or(&[], |batches| batches.as_slice())
    }

    /// Iterates over the batches, which include deleted rows.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &RecordBatch> + ExactSizeIterator + Clone {
        self.as_slice().iter().map(|batch| &batch.rows)
    }

    /// Returns the number of rows, including deleted ones.
    #[inline]
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Whether there is no batch.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }

    /// Appends a batch without merging it.
    pub fn push(&mut self, rows: RecordBatch) {
        self.rows += rows.num_rows();
        self.list().push(Arc::new(MemoryRows::new(rows)));
    }

    /// Removes the newest batch.
    pub fn pop(&mut self) -> Option<RecordBatch> {
        let rows = self.list().pop()?.rows.clone();
        self.rows -= rows.num_rows();
        Some(rows)
    }

    /// Appends a batch and merges small batches. Rows keep their positions.
    pub fn append(&mut self, rows: RecordBatch) -> Result<(), ArrowError> {
        self.push(rows);
        let list = self.list();
        while let Some((count, joined)) = MemoryRows::joined(list.iter().rev().map(|batch| &batch.rows))? {
            list.truncate(list.len() - count);
            list.push(Arc::new(joined));
        }
        Ok(())
    }

    fn list(&mut self) -> &mut Vec<Arc<MemoryRows>> {
        Arc::make_mut(self.batches.get_or_insert_default())
    }
}

impl FromIterator<RecordBatch> for OwnBatches {
    fn from_iter<I: IntoIterator<Item = RecordBatch>>(batches: I) -> OwnBatches {
        let mut own = OwnBatches::default();
        batches.into_iter().for_each(|batch| own.push(batch));
        own
    }
}

impl OwnRows {
    /// Iterates over the transaction's own batches, each with the id of its first row. The other rows' ids follow without a gap.
    pub fn numbered_batches(&self) -> impl Iterator<Item = (RowId, &RecordBatch)> {
        self.batches.iter().scan(OWN_BATCH_ROWS + self.used_up, |next, batch| {
            let first = RowId(*next);
            *next += batch.num_rows() as u64;
            Some((first, batch))
        })
    }

    /// Returns the transaction's own batches without their deleted rows, omitting batches that become empty.
    pub fn live_batches(&self) -> Result<Vec<RecordBatch>, ArrowError> {
        let mut batches = vec![];
        for (first, batch) in self.numbered_batches().filter(|(_, batch)| batch.num_rows() > 0) {
            match self.deleted.absent(first, batch.num_rows()) {
                None => batches.push(batch.clone()),
                Some(live) if live.count_set_bits() == 0 => {}
                Some(live) => batches.push(filter_record_batch(batch, &BooleanArray::new(live, None))?),
            }
        }
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, AsArray, Int32Array};
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn appended_rows_keep_their_ids_in_few_batches() -> Result<(), ArrowError> {
        let mut own = OwnRows { used_up: 7, ..OwnRows::default() };
        for number in 0..2000 {
            own.batches.append(RecordBatch::try_from_iter([("a", Arc::new(Int32Array::from(vec![number])) as ArrayRef)])?)?;
            assert!(own.batches.iter().len() <= 16);
        }
        own.deleted.extend((0..2000).filter(|number| number % 500 != 1).map(|number| RowId(OWN_BATCH_ROWS + 7 + number)));
        let live = own.live_batches()?;
        let live: Vec<i32> = live.iter().flat_map(|batch| batch.column(0).as_primitive::<Int32Type>().values().to_vec()).collect();
        assert_eq!((own.batches.rows(), live), (2000, vec![1, 501, 1001, 1501]));
        Ok(())
    }
}
