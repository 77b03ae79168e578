//! Reads a table's rows one at a time: by a range of an index's keys, by the terms of a GIN index, or all of them.
//!
//! A seek opens a [`Walk`] in each batch and each span that may contain matching rows. The cursor takes their live entries in chunks,
//! merged by key if an order is wanted, and reads the columns directly from the pages. A step never waits: [`Step::Load`] means that the
//! cursor has recorded all data that the chunk lacks, which is then fetched at once.

mod chunks;
pub mod read_ahead;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::SqlError;
use quire_scan::{MemoryRows, OWN_BATCH_ROWS, ScanCounters};
use quire_types::RowId;
use quire_values::RowValue;
use quire_values::terms::RequiredTerms;

use crate::access::{AccessPath, OpenTable};
use crate::indexes::batch_index::{BatchIndex, DeadRanks};
pub use crate::indexes::key_range::KeyRange;
use crate::indexes::run_form::FAILED_KEY;
use crate::indexes::spans::SegmentIndex;
use crate::indexes::walk::{Head, Lookup, Rows, Walk};
use crate::row_reader::{RowReader, Window};
pub use crate::usage::CursorCounts;
use chunks::{Chunk, Hit};

/// The order in which a cursor returns rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
    /// The index cursor may return rows in any order. Small results come in scan order.
    Unordered,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Row,
    End,
    /// The index cursor lacks data: [`Cursor::load`] has to be awaited before the cursor can advance.
    Load,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A seek has set the cursor's key range, and the batches and segments to search are not listed yet.
    Sought,
    /// The cursor waits for index data or pages of some batches or segments that it searches.
    Opening,
    Filling,
    Giving,
    /// The search is for the same unique key as the one before, whose row is still the current row.
    Repeating,
    /// A search for a single row has ended at the current row.
    Found,
    Ended,
}

pub struct Cursor(Box<State>);

struct State {
    table: Arc<OpenTable>,
    path: Option<Arc<AccessPath>>,
    /// The table positions of the columns that the cursor reads.
    columns: Arc<[usize]>,
    lookup: Lookup,
    /// The index of each segment that the cursor reads: first the committed segments, then the transaction's own.
    segments: Option<Arc<[Arc<SegmentIndex>]>>,
    phase: Phase,
    /// Whether the cursor's current search ends at the first live row.
    wants_one: bool,
    /// A buffer for the key of the search before.
    last_key: Vec<u8>,
    /// A cursor's iterators over the index entries of each batch and segment part that may match, in scan order once they are listed.
    walks: Vec<Walk>,
    candidates: u64,
    chunk: Chunk,
    current: Hit,
    /// For each column, the page from which the last segment row was read.
    windows: Vec<Option<Window>>,
}

impl Cursor {
    /// Creates a cursor, which has no rows before its first seek. Without an access path it finds all rows.
    pub fn new(table: Arc<OpenTable>, path: Option<Arc<AccessPath>>, columns: Arc<[usize]>) -> Cursor {
        let index = path.as_ref().map_or(&table.committed.all_rows, |path| &path.index).clone();
        let own_rows: u64 = table.own.iter().flat_map(|own| &own.segments).map(|segment| segment.rows).sum();
        let lookup = Lookup::new(index, RowReader::new(table.source.clone(), table.committed.segment_rows + own_rows));
        Cursor(Box::new(State {
            table,
            path,
            columns,
            lookup,
            segments: None,
            phase: Phase::Ended,
            wants_one: false,
            last_key: vec![],
            walks: vec![],
            candidates: 0,
            chunk: Chunk::default(),
            current: Hit::default(),
            windows: vec![],
        }))
    }

    /// Positions the cursor to read the rows in a range of its index's keys. `rows_wanted` estimates how many rows the caller will read.
    pub fn seek(&mut self, range: &KeyRange<'_>, direction: Direction, rows_wanted: usize) -> Result<(), SqlError> {
        let state = &mut *self.0;
        let parts = state.lookup.index.parts();
        let (probe, has_found) = (&mut state.lookup.probe, std::mem::replace(&mut state.phase, Phase::Ended) == Phase::Found);
        let may_repeat = has_found && probe.uncut.is_none();
        if may_repeat {
            std::mem::swap(&mut probe.low, &mut state.last_key);
        }
        probe.set(parts, range)?;
        let is_whole_key = range.equal.len() == parts.len();
        let is_one = |path: &Arc<AccessPath>| path.is_unique || path.checked.is_some() && rows_wanted == 1;
        let wants_one = is_whole_key && state.path.as_ref().is_some_and(is_one) && !range.equal.iter().any(RowValue::is_null);
        // The outer rows of a join often come in runs with one key.
        if may_repeat && wants_one && probe.uncut.is_none() && !probe.is_empty() && probe.low == state.last_key {
            state.phase = Phase::Repeating;
            state.lookup.reader.counts.seeks += 1;
            return Ok(());
        }
        state.begin(if is_whole_key { Direction::Unordered } else { direction }, rows_wanted, wants_one);
        Ok(())
    }

    /// Positions an index cursor to read all its rows, in no particular order.
    pub(crate) fn seek_all(&mut self) {
        self.0.lookup.probe.set(&[], &KeyRange::ALL).expect("no value is written");
        self.0.begin(Direction::Unordered, usize::MAX, false);
    }

    /// Starts reading the rows that may contain the wanted terms of a GIN index.
    pub fn seek_terms(&mut self, wanted: RequiredTerms) {
        self.0.lookup.terms = Some(wanted);
        self.seek_all();
    }

    /// Starts reading the rows on which evaluating the index's key expressions or predicate raises an error. No other seek finds those
    /// rows.
    pub fn seek_failed(&mut self) {
        if self.0.lookup.index.parts().is_empty() {
            return self.seek_terms(RequiredTerms::Term(FAILED_KEY.to_vec()));
        }
        self.0.lookup.probe.set_failed();
        self.0.begin(Direction::Unordered, 1, false);
    }

    /// Starts reading the rows whose unique key equals row `row` of `keys`. A key with a null finds no rows. Requires the access path of
    /// that unique key.
    pub fn seek_key(&mut self, keys: &RecordBatch, row: usize) -> Result<(), SqlError> {
        let state = &mut *self.0;
        let key = state.path.as_ref().and_then(|path| path.checked.as_ref()).expect("the path is that of a key");
        let Lookup { index, probe, .. } = &mut state.lookup;
        probe.set_key(index.parts(), key, keys, row)?;
        state.begin(Direction::Unordered, usize::MAX, false);
        Ok(())
    }

    /// Makes the cursor's current search end at the first live row. The newest rows are tried first.
    pub(crate) fn want_one(&mut self) {
        self.0.wants_one = true;
    }

    /// Advances to the next row, or returns [`Step::Load`] if data must be fetched first.
    pub fn step(&mut self) -> Result<Step, SqlError> {
        let state = &mut *self.0;
        loop {
            let phase = state.phase;
            match phase {
                Phase::Sought => state.list_walks()?,
                Phase::Opening if !state.open_walks()? => return Ok(Step::Load),
                Phase::Opening => state.phase = Phase::Filling,
                Phase::Filling if !state.chunk.fill(&mut state.walks, &mut state.lookup, &state.table)? => return Ok(Step::Load),
                Phase::Filling => state.phase = Phase::Giving,
                Phase::Giving => match state.give()? {
                    Step::End if state.chunk.renew() => (state.phase, state.lookup.reader.misses) = (Phase::Filling, None),
                    Step::End => state.phase = Phase::Ended,
                    step => return Ok(step),
                },
                Phase::Repeating => {
                    state.phase = Phase::Found;
                    state.lookup.reader.counts.rows += 1;
                    return Ok(Step::Row);
                }
                Phase::Found | Phase::Ended => return Ok(Step::End),
            }
        }
    }

    /// Fetches the data that the cursor did not find in memory when it last tried to advance.
    pub fn load(&mut self) -> BoxFuture<'_, Result<(), SqlError>> {
        let State { lookup: Lookup { index, reader, .. }, columns, .. } = &mut *self.0;
        async move {
            read_ahead::beside_fetch(reader, index, columns);
            let fetched = ScanCounters::default();
            reader.fetch(index, columns, &fetched).await?;
            reader.counts.add_fetched(&fetched);
            Ok(())
        }
        .boxed()
    }

    /// Advances to the next row, fetching data if needed. Returns false at the end.
    pub async fn next(&mut self) -> Result<bool, SqlError> {
        loop {
            let step = self.step()?;
            if step != Step::Load {
                return Ok(step == Step::Row);
            }
            self.load().await?;
        }
    }

    /// Returns the row id of the current row, as a scan would report it.
    #[inline]
    pub fn id(&self) -> u64 {
        self.0.current.id.expect("the cursor is at a row")
    }

    /// Returns the array and offset of the current row's value in the cursor's column `at`. The array may be packed.
    #[inline]
    pub(crate) fn cell(&self, at: usize) -> (&ArrayRef, usize) {
        let State { walks, current, columns, windows, .. } = &*self.0;
        match &walks[current.walk as usize].rows {
            Rows::Batch { batch, .. } => (batch.rows.column(columns[at]), current.position as usize),
            Rows::Span(_) => windows[at].as_ref().expect("the cursor is at a row").cell(current.position),
        }
    }

    #[inline]
    pub fn value(&self, at: usize) -> RowValue {
        let (values, row) = self.cell(at);
        RowValue::from_array(values, row, self.0.table.def().columns[self.0.columns[at]].ty)
    }

    /// Appends all values of the current row to `out`.
    #[inline]
    pub fn read(&self, out: &mut Vec<RowValue>) {
        out.extend((0..self.0.columns.len()).map(|at| self.value(at)));
    }

    /// Returns the number of index entries that the cursor's search has found, once its first row was read. Some may belong to deleted
    /// rows.
    #[inline]
    pub fn candidates(&self) -> u64 {
        self.0.candidates
    }

    /// Returns the counts of seeks, rows and pages of this cursor so far.
    #[inline]
    pub fn counts(&self) -> CursorCounts {
        self.0.lookup.reader.counts
    }

    /// Adds the cursor's counts to the usage statistics of the table and the index.
    pub fn note_usage(&self) {
        let State { table, path, lookup, .. } = &*self.0;
        table.source.usage.sought(table.def().id, path.as_ref().map(|path| path.name.as_str()), &lookup.reader.counts);
    }
}

impl State {
    fn begin(&mut self, direction: Direction, rows_wanted: usize, wants_one: bool) {
        self.phase = if self.lookup.probe.is_empty() { Phase::Ended } else { Phase::Sought };
        (self.wants_one, self.candidates) = (wants_one, 0);
        self.walks.clear();
        self.chunk.begin(direction, rows_wanted);
        self.lookup.reader.misses = None;
        self.lookup.reader.counts.seeks += 1;
    }

    /// Creates an iterator over the index entries of each batch and segment part that may contain matching rows. The newest rows come
    /// first, since the live version of a key is usually among them.
    fn list_walks(&mut self) -> Result<(), SqlError> {
        let table = self.table.clone();
        self.phase = Phase::Giving;
        if let Some(own) = &table.own {
            let mut base = OWN_BATCH_ROWS + own.used_up + own.batches.rows() as u64;
            for batch in own.batches.as_slice().iter().rev() {
                base -= batch.rows.num_rows() as u64;
                if self.list_batch(batch, base, 0..batch.rows.num_rows() as u32)? {
                    return Ok(());
                }
            }
        }
        for run in table.committed.delta.iter().rev() {
            if self.list_batch(&run.run, run.base, run.positions.clone())? {
                return Ok(());
            }
        }
        if self.lookup.reader.table_rows > 0 && self.list_spans()? {
            return Ok(());
        }
        self.walks.reverse();
        self.phase = if self.walks.is_empty() { Phase::Ended } else { Phase::Opening };
        Ok(())
    }

    /// Adds an iterator over an in-memory batch's index entries to the cursor. Returns true if the cursor wants a single row and has found
    /// it.
    fn list_batch(&mut self, batch: &Arc<MemoryRows>, base: u64, visible: Range<u32>) -> Result<bool, SqlError> {
        let Lookup { index, probe, .. } = &self.lookup;
        let rows = || Rows::Batch { batch: batch.clone(), base, visible: visible.clone() };
        let sorted = if index.parts().is_empty() { None } else { BatchIndex::at_hand(batch, index)? };
        let ranks = sorted.map_or_else(|| visible.clone(), |sorted| sorted.ranks(probe));
        // A savepoint can undo the transaction's deletes, so they are not recorded as dead ranks.
        let is_replaced = || {
            let ids = RowId(base)..=RowId(base + u64::from(visible.end) - 1);
            self.table.own.as_ref().is_some_and(|own| own.deleted.count_in(ids) == u64::from(visible.end))
        };
        if ranks.is_empty() || ranks.len() > DeadRanks::STRETCH as usize && is_replaced() {
            return Ok(false);
        }
        self.list(sorted.map_or_else(|| Walk::new(rows()), |sorted| Walk::sorted(rows(), sorted.clone(), ranks)))
    }

    fn list_spans(&mut self) -> Result<bool, SqlError> {
        let segments = self.segments.take().unwrap_or_else(|| {
            let index = &self.lookup.index;
            let committed = index.in_segments(&self.table.committed.view.segments);
            match self.table.own.as_ref().filter(|own| !own.segments.is_empty()) {
                Some(own) => committed.iter().cloned().chain(own.segments.iter().map(|segment| index.in_segment(segment))).collect(),
                None => committed,
            }
        });
        let mut is_found = false;
        for segment in segments.iter().rev() {
            if !is_found && segment.bounds.admit(&self.lookup.probe) {
                for span in segment.spans(&self.lookup.index, &self.table.source)?.iter().rev() {
                    is_found = is_found || span.bounds.admit(&self.lookup.probe) && self.list(Walk::new(Rows::Span(span.clone())))?;
                }
            }
        }
        self.segments = Some(segments);
        Ok(is_found)
    }

    fn list(&mut self, mut walk: Walk) -> Result<bool, SqlError> {
        if self.wants_one
            && self.lookup.probe.uncut.is_none()
            && walk.open(&mut self.lookup)?
            && let Head::Row { position, id: id @ Some(_) } = walk.head(&mut self.lookup, &self.table, true)?
        {
            self.chunk.hits.push(Hit { walk: self.walks.len() as u32, position, id });
            self.walks.push(walk);
            self.candidates = 1;
            return Ok(true);
        }
        if !walk.is_over() {
            self.walks.push(walk);
        }
        Ok(false)
    }

    /// Looks up the cursor's key range in the index of each in-memory batch and segment part that may match. Returns false if data must be
    /// fetched first.
    fn open_walks(&mut self) -> Result<bool, SqlError> {
        if let Some(misses) = &mut self.lookup.reader.misses {
            misses.wanted_orders.clear();
        }
        let (listed, mut are_open) = (self.walks.len(), true);
        for walk in &mut self.walks {
            are_open &= walk.open(&mut self.lookup)?;
        }
        self.walks.retain(|walk| !walk.is_over());
        if are_open {
            self.candidates = self.walks.iter().map(|walk| walk.ranks.len() as u64).sum();
            self.chunk.queue_walks(&mut self.walks);
        } else if self.walks.len() < listed
            && let Some(misses) = &mut self.lookup.reader.misses
        {
            // The runs of a whole table may not fit in memory. This happens once for each walk at most, so the lookup ends.
            misses.pages.clear();
        }
        Ok(are_open)
    }

    /// Advances a cursor to the next live row of its current chunk of rows. [`Step::End`] means the end of the chunk.
    fn give(&mut self) -> Result<Step, SqlError> {
        while let Some(mut hit) = self.chunk.hits.get(self.chunk.given).copied() {
            let is_checked = hit.id.is_some();
            if !self.reach(&mut hit)? {
                for at in self.chunk.given + 1..self.chunk.hits.len() {
                    let mut later = self.chunk.hits[at];
                    self.reach(&mut later)?;
                }
                return Ok(Step::Load);
            }
            self.chunk.given += 1;
            if is_checked || hit.id.is_some_and(|id| !self.table.is_dead(id) && !self.table.is_deleted_by_transaction(id)) {
                self.current = hit;
                self.lookup.reader.counts.rows += 1;
                if self.wants_one {
                    self.phase = Phase::Found;
                }
                return Ok(Step::Row);
            }
        }
        Ok(Step::End)
    }

    /// Reads the id of a row that a cursor has found, and locates the row's values in each column. Returns false if data must be fetched
    /// first.
    #[inline]
    fn reach(&mut self, hit: &mut Hit) -> Result<bool, SqlError> {
        let Rows::Span(span) = &self.walks[hit.walk as usize].rows else { return Ok(true) };
        let Lookup { reader, ids, .. } = &mut self.lookup;
        hit.id = hit.id.or_else(|| reader.row_id(ids, &span.segment, hit.position));
        self.windows.resize(self.columns.len(), None);
        let (table, mut is_reached) = (self.table.def(), hit.id.is_some());
        for (window, column) in self.windows.iter_mut().zip(self.columns.iter()) {
            is_reached &= reader.reach(window, &span.segment, &table.columns[*column], hit.position)?;
        }
        Ok(is_reached)
    }
}
