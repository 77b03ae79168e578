//! An index over a batch of delta rows or of a transaction's own rows, and a record of which index entries belong to deleted rows.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::array::ArrayRef;
use quire_error::SqlError;
use quire_scan::MemoryRows;
use quire_segment::{Keys, Run};
use quire_types::Lsn;
use smallvec::SmallVec;

use crate::indexes::key_range::Probe;
use crate::indexes::spans::Index;
use crate::row_reader::run_error;
use crate::text_search::lengths::Lengths;

/// The most rows that are indexed on the calling thread, which takes under a millisecond: by plain columns, and (below) by computed keys.
const QUICK_ROWS_MAX: usize = 8192;
const QUICK_COMPUTED_ROWS_MAX: usize = 128;

pub(crate) struct BatchIndex {
    keys: Keys,
    /// The first bytes of each key and its position in `keys`, sorted by key and then by position.
    sorted: SmallVec<(Head, u32), 1>,
    /// The inverted index of the batch's terms, if the index is a GIN or BM25 index.
    pub(crate) terms: Option<Run>,
    /// The lengths of the batch's texts, once a search in a BM25 index has derived them from `terms`.
    pub(crate) lengths: OnceLock<Lengths>,
    pub(crate) dead: DeadRanks,
}

/// The first 16 bytes of a key, padded with zeros. They decide most comparisons.
type Head = (u64, u64);

#[inline]
fn head(key: &[u8]) -> Head {
    let mut bytes = [0; 16];
    let length = key.len().min(bytes.len());
    bytes[..length].copy_from_slice(&key[..length]);
    let head = u128::from_be_bytes(bytes);
    ((head >> 64) as u64, head as u64)
}

impl BatchIndex {
    /// Returns a batch's index, building it if that is quick. Returns `None` if it is missing and slow to build.
    #[inline]
    pub(crate) fn at_hand<'a>(batch: &'a MemoryRows, index: &Index) -> Result<Option<&'a Arc<BatchIndex>>, SqlError> {
        if let Some(made) = batch.index(index.id()) {
            return Ok(Some(made));
        }
        if index.form.is_none() || batch.rows.num_rows() <= if index.has_every_row() { QUICK_ROWS_MAX } else { QUICK_COMPUTED_ROWS_MAX } {
            BatchIndex::make(batch, index)?;
        }
        Ok(batch.index(index.id()))
    }

    /// Builds a batch's index and caches it in the batch.
    pub(crate) fn make(batch: &MemoryRows, index: &Index) -> Result<(), SqlError> {
        let rows = batch.rows.num_rows();
        let columns: SmallVec<ArrayRef, 4> = index.reads.iter().map(|at| batch.rows.column(*at).clone()).collect();
        let (keys, terms) = match &index.form {
            None => (Keys::default(), None),
            Some(form) if form.scheme.is_none() => (form.keys(&columns, rows)?, None),
            Some(form) => {
                let mut builder = form.builder();
                form.add(&mut builder, &columns, 0..rows as u32)?;
                (Keys::default(), Some(Run::in_memory(builder.finish(form.id).bytes).map_err(run_error)?))
            }
        };
        let mut sorted: SmallVec<(Head, u32), 1> = (0..keys.len()).map(|at| (head(keys.key(at)), at as u32)).collect();
        let whole = |at: u32| (keys.key(at as usize), at);
        sorted.sort_unstable_by(|one, other| one.0.cmp(&other.0).then_with(|| whole(one.1).cmp(&whole(other.1))));
        let made = BatchIndex { keys, sorted, terms, lengths: OnceLock::new(), dead: DeadRanks::new(rows) };
        batch.keep_index(index.id(), Box::new(Arc::new(made)));
        Ok(())
    }

    /// Returns the positions, in index order, of a batch's keys that lie in the range `probe`.
    pub(crate) fn ranks(&self, probe: &Probe) -> Range<u32> {
        let (low, high) = ((head(&probe.low), probe.low.as_slice()), (head(&probe.high), probe.high.as_slice()));
        let is_below = |entry: &(Head, u32), bound: (Head, &[u8])| {
            entry.0 < bound.0 || entry.0 == bound.0 && self.keys.key(entry.1 as usize) < bound.1
        };
        let start = self.sorted.partition_point(|entry| is_below(entry, low));
        let count = match &self.sorted[start..] {
            rest @ [first, ..] if is_below(first, high) => rest.partition_point(|entry| is_below(entry, high)),
            _ => 0,
        };
        start as u32..(start + count) as u32
    }

    #[inline]
    pub(crate) fn position(&self, rank: u32) -> u32 {
        self.keys.position(self.sorted[rank as usize].1 as usize)
    }

    #[inline]
    pub(crate) fn key(&self, rank: u32) -> &[u8] {
        self.keys.key(self.sorted[rank as usize].1 as usize)
    }
}

/// For each block of consecutive index entries, an LSN at which all their rows were seen to be deleted. Later snapshots skip such blocks:
/// the old versions of a hot row, or the head of a queue.
pub(crate) struct DeadRanks {
    entries: usize,
    since: OnceLock<Box<[AtomicU64]>>,
}

impl DeadRanks {
    /// The number of consecutive index entries that share one mark saying that all their rows are deleted. A cursor checks up to this many
    /// entries one by one at each end of a marked range.
    pub(crate) const STRETCH: u32 = 16;

    pub(crate) fn new(entries: usize) -> DeadRanks {
        DeadRanks { entries, since: OnceLock::new() }
    }

    /// Records that all rows in the block of entries around `rank` are deleted as of `lsn`.
    pub(crate) fn note(&self, rank: u32, lsn: Lsn) {
        let stretches = self.entries.div_ceil(DeadRanks::STRETCH as usize);
        let since = self.since.get_or_init(|| (0..stretches).map(|_| AtomicU64::new(u64::MAX)).collect());
        since[(rank / DeadRanks::STRETCH) as usize].fetch_min(lsn.0, Ordering::Relaxed);
    }

    /// Removes the blocks of index entries whose rows are all deleted at `lsn` from both ends of a range of entries.
    #[inline]
    pub(crate) fn trim(&self, ranks: &mut Range<u32>, lsn: Lsn) {
        let Some(since) = self.since.get() else { return };
        let is_dead = |rank: u32| since[(rank / DeadRanks::STRETCH) as usize].load(Ordering::Relaxed) <= lsn.0;
        while ranks.start < ranks.end && is_dead(ranks.start) {
            ranks.start = (ranks.start + 1).next_multiple_of(DeadRanks::STRETCH);
        }
        while ranks.start < ranks.end && is_dead(ranks.end - 1) {
            ranks.end = (ranks.end - 1) / DeadRanks::STRETCH * DeadRanks::STRETCH;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_stretches_are_passed_only_from_their_lsn_on() {
        let dead = DeadRanks::new(100);
        for (rank, lsn) in [(0, 5), (16, 7), (80, 5)] {
            dead.note(rank, Lsn(lsn));
        }
        let left = |lsn| {
            let mut ranks = 3..90;
            dead.trim(&mut ranks, Lsn(lsn));
            ranks
        };
        assert_eq!([left(4), left(5), left(7)], [3..90, 16..80, 32..80]);
    }
}
