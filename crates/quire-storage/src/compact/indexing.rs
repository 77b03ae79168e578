//! Writes segments anew that lack the run of an index, because they are older than the index or because the run is computed.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_segment::RUN_ROWS_MIN;
use quire_types::{SegmentId, SegmentMeta, TableDef, TableId};

use super::runs::{NewRuns, lacks_plain_run};
use super::{CompactError, Compactor};

const KIND: &str = "index";
/// For so long a segment is left to whoever has claimed it. One who takes longer may only have worked in vain.
const CLAIM_DURATION: Duration = Duration::from_secs(30);
/// After a segment the compactor rests for as long as it has worked, but no longer than this: merges wait meanwhile.
const REST_MAX: Duration = Duration::from_secs(1);
/// Footers of one table that are parsed in one look, which take some milliseconds.
const FOOTERS_MAX: usize = 32;

/// The segments that have all plain runs of a version of their table.
#[derive(Default)]
pub(super) struct Indexed {
    version: u64,
    segments: HashSet<SegmentId>,
}

impl Compactor {
    /// Writes one segment of the table anew that lacks a plain run. Says whether it has.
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

    /// Claims such a segment. One that a clone shares would be copied, so it waits until a compute node asks for its runs.
    fn unindexed(&self, def: &TableDef) -> Option<Arc<SegmentMeta>> {
        let (view, mut tables) = (self.replica.view(), self.tables.lock());
        let known = tables.get_mut(&def.id).filter(|known| known.retry.as_ref().is_none_or(|(at, _)| *at <= clock::now()))?;
        let (segments, indexed) = (&view.tables.get(&def.id)?.segments, &mut known.indexed);
        if indexed.version != def.version || indexed.segments.len() > 2 * segments.len() {
            *indexed = Indexed { version: def.version, segments: HashSet::new() };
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

    /// Whether the caller is the only one who works on a segment's runs.
    pub(crate) fn claim(&self, table: TableId, segment: SegmentId) -> bool {
        let mut claims = self.claims.lock();
        claims.retain(|_, since| clock::since(*since) < CLAIM_DURATION);
        let is_free = !claims.contains_key(&(table, segment));
        claims.entry((table, segment)).or_insert_with(clock::now);
        is_free
    }

    /// Replaces a segment by one that has all plain runs, and the new computed ones.
    pub(crate) async fn add_runs(&self, table: TableId, segment: Arc<SegmentMeta>, new: Option<NewRuns>) -> Result<(), CompactError> {
        let _turn = self.turn.lock().await;
        let (start, view) = (clock::now(), self.replica.view());
        let rows = view.tables.get(&table).filter(|rows| rows.segments.iter().any(|known| known.id == segment.id));
        let (def, rows) = view.catalog.tables.get(&table).zip(rows).ok_or(CompactError::Gone(table))?;
        let merged = self.merge(def, vec![segment.clone()], rows.deleted.clone(), new).await?;
        self.swap(def, &[segment], merged, KIND, start).await
    }
}
