//! Rewrites segments that lack an index's run, because they are older than the index or because the run is computed.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_segment::RUN_ROWS_MIN;
use quire_types::{SegmentId, SegmentMeta, TableDef, TableId};

use super::runs::{NewRuns, lacks_plain_run};
use super::{CompactError, Compactor};

const KIND: &str = "index";
/// How long one builder has the exclusive right to build a segment's index data. A builder that takes longer only risks wasted work.
const CLAIM_DURATION: Duration = Duration::from_secs(30);
/// The maximum pause after indexing a segment. The compactor pauses for as long as it worked, and merges wait meanwhile.
const REST_MAX: Duration = Duration::from_secs(1);
/// The maximum number of one table's segment footers parsed in one pass, which takes some milliseconds.
const FOOTERS_MAX: usize = 32;

/// The segments that are known to have the data of all indexes over plain columns, for one version of a table's definition.
#[derive(Default)]
pub(super) struct IndexedSegments {
    version: u64,
    segments: HashSet<SegmentId>,
}

impl Compactor {
    /// Rewrites one segment of the table that lacks the data of an index over plain columns. Returns whether a segment was rewritten.
    pub(super) async fn index_next(&self, def: &TableDef) -> bool {
        let Some(segment) = self.unindexed(def) else { return false };
        let start = clock::now();
        let added = self.add_runs(def.id, segment, None).await;
        match &added {
            Ok(()) => {
                self.tables.lock().entry(def.id).or_default().retry = None;
                clock::sleep(clock::since(start).min(REST_MAX)).await;
            }
            Err(error) => self.failed(def.id, KIND, error),
        }
        added.is_ok()
    }

    /// Finds and reserves a segment that lacks the data of a column-only index. Skips segments shared from another table, which a rewrite
    /// would copy, until a compute node asks for their index data.
    fn unindexed(&self, def: &TableDef) -> Option<Arc<SegmentMeta>> {
        let (view, mut tables) = (self.replica.view(), self.tables.lock());
        let known = tables.get_mut(&def.id).filter(|known| known.retry.as_ref().is_none_or(|(at, _)| *at <= clock::now()))?;
        let (segments, indexed) = (&view.tables.get(&def.id)?.segments, &mut known.indexed);
        if indexed.version != def.version || indexed.segments.len() > 2 * segments.len() {
            *indexed = IndexedSegments { version: def.version, segments: HashSet::new() };
        }
        let own = segments.iter().filter(|segment| segment.table == def.id && segment.rows >= RUN_ROWS_MIN);
        let unseen: Vec<_> = own.filter(|segment| !indexed.segments.contains(&segment.id)).take(FOOTERS_MAX).collect();
        for segment in unseen {
            match lacks_plain_run(def, segment) {
                Ok(true) if self.claim(def.id, segment.id) => return Some(segment.clone()),
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => tracing::warn!(segment = %segment.id, %error, "cannot tell which indexes a segment has"),
            }
            indexed.segments.insert(segment.id);
        }
        None
    }

    /// Reserves a segment for building its index data. Returns false if another builder has reserved the segment.
    pub(crate) fn claim(&self, table: TableId, segment: SegmentId) -> bool {
        let mut claims = self.claims.lock();
        claims.retain(|_, since| clock::since(*since) < CLAIM_DURATION);
        let is_free = !claims.contains_key(&(table, segment));
        claims.entry((table, segment)).or_insert_with(clock::now);
        is_free
    }

    /// Rewrites a segment with its index runs (each index's sorted keys): those over bare columns, and the given ones that a compute node
    /// has evaluated.
    pub(crate) async fn add_runs(&self, table: TableId, segment: Arc<SegmentMeta>, new: Option<NewRuns>) -> Result<(), CompactError> {
        let _turn = self.turn.lock().await;
        let (start, view) = (clock::now(), self.replica.view());
        let rows = view.tables.get(&table).filter(|rows| rows.segments.iter().any(|known| known.id == segment.id));
        let (def, rows) = view.catalog.tables.get(&table).zip(rows).ok_or(CompactError::Gone(table))?;
        let merged = self.merge(def, vec![segment.clone()], rows.deleted.clone(), new).await?;
        self.swap(def, &[segment], merged, KIND, start).await
    }
}
