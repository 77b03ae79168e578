//! Finds the work that only a segment's footer shows: runs and Bloom filters that the segment lacks, another order than the table's, and
//! keys that overlap those of other segments.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_segment::{CODE_ROWS_MIN, CodeRun, Footer, KeySpan, RUN_ROWS_MIN};
use quire_types::{SegmentId, SegmentMeta, TableDef, TableId, TableView};

use super::choose::{Job, is_small};
use super::runs::{NewRuns, lacks_keys, span_in_order};
use super::{CompactError, Compactor, overlap};

/// How long one builder has the exclusive right to build a segment's index data. A builder that takes longer only risks wasted work.
const CLAIM_DURATION: Duration = Duration::from_secs(30);
/// The maximum number of one table's segment footers parsed at a time, which takes some milliseconds.
const FOOTERS_MAX: usize = 32;
/// The interval at which new runs ask whether another job has finished with their segment.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// What the footers of a table's segments have shown, for one version of the table's definition.
#[derive(Default)]
pub(super) struct SeenFooters {
    version: u64,
    segments: HashMap<SegmentId, Seen>,
    /// The outputs of indexing jobs whose footers have not been seen yet. Codes that such a segment lacks did not fit, so another rewrite
    /// would not add them.
    indexed: HashSet<SegmentId>,
}

enum Seen {
    Incomplete,
    /// The segment has all that storage can give it. A segment of a clustered table has a key span.
    Complete(Option<KeySpan>),
}

impl SeenFooters {
    /// Parses some footers of the table's own segments that are new. Segments shared from another table are skipped, since a rewrite would
    /// copy them; they get their index data when a compute node asks. Returns false if footers may be left.
    pub(super) fn look(&mut self, def: &TableDef, rows: &TableView) -> bool {
        if self.version != def.version {
            *self = SeenFooters { version: def.version, ..SeenFooters::default() };
        } else if self.segments.len() > 2 * rows.segments.len() {
            let live: HashSet<SegmentId> = rows.segments.iter().map(|segment| segment.id).collect();
            self.segments.retain(|id, _| live.contains(id));
        }
        let rows_min = if CodeRun::wanted(def, CODE_ROWS_MIN).is_empty() { RUN_ROWS_MIN } else { CODE_ROWS_MIN };
        let own = rows.segments.iter().filter(|segment| segment.table == def.id && segment.rows >= rows_min);
        let unseen: Vec<_> = own.filter(|segment| !self.segments.contains_key(&segment.id)).take(FOOTERS_MAX).collect();
        let has_seen_all = unseen.len() < FOOTERS_MAX;
        for segment in unseen {
            let is_indexed = self.indexed.remove(&segment.id);
            self.segments.insert(segment.id, Seen::of(def, segment, is_indexed));
        }
        has_seen_all
    }

    /// Notes the segments that an indexing job has written under a definition of the table.
    pub(super) fn note_indexed(&mut self, def: &TableDef, outputs: &[SegmentMeta]) {
        if self.version == def.version {
            self.indexed.extend(outputs.iter().filter(|output| !CodeRun::wanted(def, output.rows).is_empty()).map(|output| output.id));
        }
    }

    /// Returns the segments that a rewrite would complete.
    pub(super) fn incomplete<'a>(&'a self, rows: &'a TableView) -> impl Iterator<Item = &'a Arc<SegmentMeta>> {
        rows.segments.iter().filter(|segment| matches!(self.segments.get(&segment.id), Some(Seen::Incomplete)))
    }

    /// Chooses full segments of a clustered table whose keys overlap.
    pub(super) fn overlapping(&self, def: &TableDef, rows: &TableView, busy: &HashSet<SegmentId>) -> Option<Job> {
        let full = rows.segments.iter().filter(|segment| def.is_clustered() && !is_small(segment) && !busy.contains(&segment.id));
        let with_span = full.filter_map(|segment| match self.segments.get(&segment.id)? {
            Seen::Complete(span) => Some((segment, span.as_ref()?)),
            Seen::Incomplete => None,
        });
        overlap::choose(def, with_span)
    }
}

impl Seen {
    fn of(def: &TableDef, segment: &SegmentMeta, is_indexed: bool) -> Seen {
        let footer = match Footer::parse(segment) {
            Ok(footer) => footer,
            Err(error) => {
                tracing::warn!(segment = %segment.id, %error, "cannot tell which indexes a segment has");
                return Seen::Complete(None);
            }
        };
        let has_vector_runs =
            || CodeRun::lacking_codes(def, segment, &footer).is_empty() && CodeRun::lacking_lists(def, segment, &footer).is_empty();
        match lacks_keys(def, segment, &footer) || !is_indexed && !has_vector_runs() {
            true => Seen::Incomplete,
            false => Seen::Complete(span_in_order(def, segment, &footer).cloned()),
        }
    }
}

impl Compactor {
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
    pub(crate) async fn add_runs(&self, table: TableId, segment: Arc<SegmentMeta>, new: NewRuns) -> Result<(), CompactError> {
        let begin = || {
            let mut tables = self.tables.lock();
            let known = tables.entry(table).or_default();
            (!known.busy.contains(&segment.id)).then(|| self.begin(table, known, Job::Index(segment.clone())))
        };
        loop {
            match begin() {
                Some(begun) => return self.rewrite(&begun, Some(&new)).await.map(drop),
                None => clock::sleep(BUSY_INTERVAL).await,
            }
        }
    }
}
