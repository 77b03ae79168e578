//! Collects a cursor's next rows into a chunk: from one walk after the other, or merged by key.

use arrow::array::{Array, ArrayRef};
use quire_error::SqlError;
use quire_segment::KEY_BYTES_MAX;
use smallvec::SmallVec;

use super::Direction;
use crate::access::OpenTable;
use crate::indexes::key_range::BEYOND_ALL;
use crate::indexes::spans::SpanOrder;
use crate::indexes::walk::{Head, Lookup, Rows, Walk};

/// The most rows that an index cursor collects at a time. Storage returns their values in one request.
const ROWS_MAX: usize = 1024;
const _: () = assert!(ROWS_MAX <= quire_client::PICKED_ROWS_MAX, "one request has the rows of a chunk");
/// The number of rows that an index cursor first collects in an ordered read without a limit. It is small because such callers often stop
/// early.
const FIRST_MERGED_ROWS: usize = 32;
/// The factor by which each chunk of rows that an index cursor collects is larger than the previous chunk.
const GROWTH: usize = 4;
/// In an unordered read, up to this many matching index entries of one batch or segment part are taken at once, so that their rows come in
/// scan order.
const WHOLE_WALK_MAX: usize = 32;

/// A row that an index cursor has found in a batch or segment.
#[derive(Clone, Copy, Default)]
pub(super) struct Hit {
    pub(super) walk: u32,
    pub(super) position: u32,
    /// The row id, or `None` until it has been fetched. Until then the row may turn out to be deleted.
    pub(super) id: Option<u64>,
}

#[derive(Default)]
pub(super) struct Chunk {
    pub(super) hits: SmallVec<Hit, 2>,
    pub(super) given: usize,
    is_merged: bool,
    backward: bool,
    rows_wanted: usize,
    /// A cursor's index iterators that have entries left, the next one last. In an ordered merge, an iterator also has its first row, once
    /// its key is that row's key and not just a bound.
    queue: Vec<(u32, Option<Hit>)>,
    /// The last key among a cursor's buffered rows that the index may have stored truncated; empty if there is none. All rows that share
    /// this key must be buffered together.
    cut_key: Vec<u8>,
}

impl Chunk {
    pub(super) fn begin(&mut self, direction: Direction, rows_wanted: usize) {
        self.queue.clear();
        self.renew();
        (self.is_merged, self.backward) = (direction != Direction::Unordered, direction == Direction::Backward);
        self.rows_wanted = if self.is_merged && rows_wanted == usize::MAX { FIRST_MERGED_ROWS } else { rows_wanted.clamp(1, ROWS_MAX) };
    }

    /// Clears a cursor's chunk for the next rows. Returns false if no index entries are left.
    pub(super) fn renew(&mut self) -> bool {
        self.hits.clear();
        self.cut_key.clear();
        (self.given, self.rows_wanted) = (0, ROWS_MAX.min(self.rows_wanted * GROWTH));
        !self.queue.is_empty()
    }

    /// Queues a cursor's open index iterators. In an ordered merge, a segment part is not read until the merge reaches its bounds.
    pub(super) fn queue_walks(&mut self, walks: &mut [Walk]) {
        self.queue.extend((0..walks.len() as u32).rev().map(|walk| (walk, None)));
        if !self.is_merged {
            return;
        }
        for walk in walks.iter_mut() {
            let bound: &[u8] = match (&walk.rows, self.backward) {
                (Rows::Span(span), false) => &span.bounds.least,
                (Rows::Span(span), true) => &span.bounds.beyond,
                (Rows::Batch { .. }, false) => &[],
                (Rows::Batch { .. }, true) => BEYOND_ALL,
            };
            walk.key.clear();
            walk.key.extend_from_slice(&bound[..bound.len().min(KEY_BYTES_MAX)]);
        }
        let backward = self.backward;
        self.queue.sort_unstable_by(|(one, _), (other, _)| turn(walks, *other, *one, backward));
    }

    /// Collects matching rows from a cursor's index iterators until its chunk is full. Returns false if data must be fetched first.
    pub(super) fn fill(&mut self, walks: &mut [Walk], lookup: &mut Lookup, table: &OpenTable) -> Result<bool, SqlError> {
        let is_full = if self.is_merged { self.merge(walks, lookup, table)? } else { self.take(walks, lookup, table)? };
        if !is_full {
            // The other stored runs will want their leaves, too.
            for (number, _) in self.queue.iter().rev().skip(1) {
                let walk = &mut walks[*number as usize];
                if !walk.is_over() && matches!(&walk.rows, Rows::Span(span) if matches!(span.order, SpanOrder::Stored(..))) {
                    walk.position(lookup, walk.rank(self.backward))?;
                }
            }
            return Ok(false);
        }
        Ok(self.cut_key.is_empty() && lookup.probe.uncut.is_none() || self.recheck(walks, lookup)?)
    }

    fn take(&mut self, walks: &mut [Walk], lookup: &mut Lookup, table: &OpenTable) -> Result<bool, SqlError> {
        while let Some(&(number, _)) = self.queue.last() {
            let walk = &mut walks[number as usize];
            let is_begun = self.hits.last().is_some_and(|last| last.walk == number);
            if self.hits.len() >= self.rows_wanted && (!is_begun || walk.ranks.len() > WHOLE_WALK_MAX) {
                break;
            }
            match walk.head(lookup, table, false)? {
                Head::Row { position, id } => {
                    self.hits.push(Hit { walk: number, position, id });
                    walk.advance(false);
                }
                Head::Missing => return Ok(false),
                Head::End => self.queue.truncate(self.queue.len() - 1),
            }
        }
        self.hits.sort_unstable_by_key(|hit| (hit.walk, hit.position));
        Ok(true)
    }

    fn merge(&mut self, walks: &mut [Walk], lookup: &mut Lookup, table: &OpenTable) -> Result<bool, SqlError> {
        let backward = self.backward;
        while let Some((number, head)) = self.queue.last_mut() {
            let (number, walk) = (*number, &mut walks[*number as usize]);
            if self.hits.len() >= self.rows_wanted && (self.cut_key.is_empty() || walk.key != self.cut_key) {
                break;
            }
            // The key of a row that is taken stays as the bound of the next one.
            if let Some(hit) = head.take() {
                self.hits.push(hit);
                walk.advance(backward);
                if walk.key.len() == KEY_BYTES_MAX {
                    self.cut_key.clone_from(&walk.key);
                }
                continue;
            }
            let head = match walk.head(lookup, table, backward)? {
                Head::Row { position, id } if walk.read_key(lookup, walk.rank(backward))? => Some(Hit { walk: number, position, id }),
                Head::Row { .. } | Head::Missing => return Ok(false),
                Head::End => None,
            };
            self.queue.pop();
            if head.is_some() {
                let is_later = |(other, _): &(u32, Option<Hit>)| turn(walks, *other, number, backward).is_gt();
                let at = if self.queue.last().is_none_or(is_later) { self.queue.len() } else { self.queue.partition_point(is_later) };
                self.queue.insert(at, (number, head));
            }
        }
        Ok(true)
    }

    /// Computes the full index keys of the rows that a cursor has collected, to filter and sort the rows that truncated keys could not
    /// decide. Returns false if columns must be fetched first.
    fn recheck(&mut self, walks: &[Walk], lookup: &mut Lookup) -> Result<bool, SqlError> {
        let mut rows = Vec::with_capacity(self.hits.len());
        for hit in &self.hits {
            rows.extend(key_columns(lookup, &walks[hit.walk as usize].rows, hit.position)?);
        }
        if rows.len() < self.hits.len() {
            return Ok(false);
        }
        let (form, mut keyed) = (lookup.index.form.as_ref().expect("only keys are cut"), vec![]);
        for (hit, columns) in self.hits.drain(..).zip(rows) {
            let keys = form.keys(&columns, 1)?;
            keyed.extend((!keys.is_empty()).then(|| (keys.key(0).to_vec(), hit)));
        }
        if let Some([low, high]) = lookup.probe.uncut.as_deref() {
            keyed.retain(|(key, _)| low <= key && key < high);
        }
        if self.is_merged {
            keyed.sort_by(|(one, _), (other, _)| if self.backward { other.cmp(one) } else { one.cmp(other) });
        }
        self.hits.extend(keyed.into_iter().map(|(_, hit)| hit));
        Ok(true)
    }
}

/// Compares two index iterators by which comes first in an ordered merge. Equal keys come in scan order, or in reverse if `backward`.
#[inline]
fn turn(walks: &[Walk], one: u32, other: u32, backward: bool) -> std::cmp::Ordering {
    let order = walks[one as usize].key.cmp(&walks[other as usize].key).then(one.cmp(&other));
    if backward { order.reverse() } else { order }
}

/// Returns one row of the columns that the index reads, or `None` if they must be fetched first.
fn key_columns(lookup: &mut Lookup, rows: &Rows, position: u32) -> Result<Option<Vec<ArrayRef>>, SqlError> {
    let Lookup { index, reader, .. } = lookup;
    let mut columns = vec![];
    for column in &index.reads {
        match rows {
            Rows::Batch { batch, .. } => columns.push(batch.rows.column(*column).slice(position as usize, 1)),
            Rows::Span(span) => {
                let mut window = None;
                reader.reach(&mut window, &span.segment, &index.table.columns[*column], position)?;
                columns.extend(window.as_ref().map(|window| window.cell(position)).map(|(values, row)| values.slice(row, 1)));
            }
        }
    }
    Ok((columns.len() == index.reads.len()).then_some(columns))
}
