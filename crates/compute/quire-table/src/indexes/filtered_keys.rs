//! Narrows many unique keys to the few that a segment may have, by the segment's Bloom filter. A load then checks its keys without reading
//! those of the table.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use foldhash::HashMap;
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_kit::task;
use quire_scan::ScanCounters;
use quire_segment::KeyHash;
use quire_types::SegmentMeta;

use crate::indexes::key_range::Probe;
use crate::indexes::seeks::{self, WantedSearch};
use crate::indexes::spans::Index;
use crate::indexes::unique_key::UniqueKey;
use crate::page_reader::PageColumns;
use crate::row_reader::run_error;

/// A filter helps if it passes at most one in this many keys, and [`PASSED_MIN`] more. Otherwise the segment really has many of the keys,
/// and scanning it is faster than searching for each.
const KEYS_PER_PASSED: usize = 512;
const PASSED_MIN: usize = 64;

/// The hash of each key. A key that is too long for an index has none.
type Hashes = Arc<[Option<KeyHash>]>;

/// Some unique keys that are checked against the segments of a table.
pub(crate) struct FilteredKeys<'a> {
    key: &'a UniqueKey,
    keys: &'a RecordBatch,
    index: &'a Index,
    source: &'a PageColumns,
    /// The hashes of the keys' leading parts, by the number of parts.
    hashes: Mutex<HashMap<usize, Hashes>>,
}

impl<'a> FilteredKeys<'a> {
    pub(crate) fn new(key: &'a UniqueKey, keys: &'a RecordBatch, index: &'a Index, source: &'a PageColumns) -> FilteredKeys<'a> {
        FilteredKeys { key, keys, index, source, hashes: Mutex::default() }
    }

    /// Returns the positions of the keys that a segment may have, if a Bloom filter leaves few.
    pub(crate) async fn few_in(&self, segment: &Arc<SegmentMeta>) -> Result<Option<Vec<usize>>, SqlError> {
        let in_segment = self.index.in_segment(segment);
        let spans = in_segment.spans(self.index, self.source)?;
        let equalities = if self.key.has_own_parts() { self.keys.num_columns() } else { self.index.parts().len() };
        let filter = spans.first().and_then(|span| span.filter.as_ref());
        let Some((filter, parts)) = filter.and_then(|filter| Some((filter, filter.hashed_parts(equalities)?))) else { return Ok(None) };
        let filter = match self.source.cache().filter(&filter.slot).await {
            Ok(filter) => filter,
            Err(error) => {
                tracing::warn!(%error, "cannot read a Bloom filter, reading the keys of its segment");
                return Ok(None);
            }
        };
        let hashes = self.hashes(parts)?;
        let passed = task::blocking(move || filter.passed(&hashes)).await;
        if passed.len() > PASSED_MIN + self.keys.num_rows() / KEYS_PER_PASSED {
            return Ok(None);
        }
        // Most of these keys have passed by chance, which one request shows for all.
        let (mut few, mut asked, mut wanted, mut probe) = (vec![], vec![], vec![], Probe::default());
        for at in passed {
            probe.set_key(self.index.parts(), self.key, self.keys, at)?;
            for span in spans.iter().filter(|span| !probe.is_empty() && span.bounds.admit(&probe)) {
                let Some(prefix) = probe.prefix() else {
                    few.push(at);
                    break;
                };
                asked.push(at);
                wanted.push(WantedSearch { span: span.clone(), prefix: Bytes::copy_from_slice(prefix), filter: None });
            }
        }
        let results = Box::pin(seeks::ask(self.source, self.index, (&wanted, &[]), &ScanCounters::default())).await;
        let searches = asked.into_iter().zip(results.searches);
        few.extend(searches.filter(|(_, (_, found))| found.as_ref().is_none_or(|found| !found.ranks.is_empty())).map(|(at, _)| at));
        Ok(Some(few))
    }

    fn hashes(&self, count: usize) -> Result<Hashes, SqlError> {
        if let Some(hashes) = self.hashes.lock().get(&count) {
            return Ok(hashes.clone());
        }
        let (parts, mut probe) = (self.index.parts(), Probe::default());
        let columns = || parts.iter().zip(self.keys.columns()).take(count);
        let are_plain =
            self.key.has_own_parts() && columns().all(|(part, column)| part.is_direct() && *column.data_type() == part.ty.arrow());
        let hashes: Arc<[_]> = if are_plain {
            let columns: Vec<_> = columns().map(|(part, column)| (column.clone(), part.order)).collect();
            KeyHash::of_rows(&columns).map_err(run_error)?.into_iter().map(Some).collect()
        } else {
            let hash = |at: usize| probe.set_key(parts, self.key, self.keys, at).map(|()| probe.hash_of(count));
            (0..self.keys.num_rows()).map(hash).collect::<Result<_, _>>()?
        };
        Ok(self.hashes.lock().entry(count).or_insert(hashes).clone())
    }
}
