//! Pushdown: for a scan that is too large for this node's caches, storage sends only the rows that the scan needs.
//!
//! Storage either evaluates the conditions that it supports, or is given the positions of the rows that passed here. The scan evaluates all
//! predicates itself in any case. A smaller scan reads whole pages, so that its next run finds them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::Int64Type;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quire_segment::is_selectable;
use quire_types::{CONDITIONS_MAX, Condition, PageId, RowFilter, SegmentId, SegmentMeta, Selection, TopRows};

use super::{Reader, Scan};
use crate::conditions::condition_of;
use crate::mask::Survivors;
use crate::morsel::{Morsel, may_have_deletes};
use crate::{FilterResponse, Pushdown, ScanCounters, ScanError, ScanSpec};

/// Storage filters a row group for a scan only while at most one in this many rows matches. A row that is sent by itself takes several
/// times the bytes that it has in a page.
const ROWS_PER_FOUND: usize = 16;
/// The fewest bytes of uncached pages for which pushdown is worth a separate request.
const PAGE_BYTES_MIN: u64 = 128 << 10;

/// The rows that storage returned: their positions in the row group, and their columns by position in the table.
pub(super) type StorageRows = (UInt32Array, HashMap<usize, ArrayRef>);
type Answer = Shared<BoxFuture<'static, Option<StorageRows>>>;

/// The conditions that a scan pushes down to storage, and the state of its requests.
pub(super) struct PushdownState {
    /// The conditions for storage to evaluate. Their columns, like that of `top`, are positions in the table.
    conditions: Vec<Condition>,
    top: Option<TopRows>,
    /// Whether the scan has stopped pushing its filter down to storage nodes, because too many rows of one row group matched and the others
    /// are probably alike.
    is_given_up: AtomicBool,
    /// The storage node's pending reply for each row group for which filter pushdown has been decided. `None` if its pages are read
    /// instead, or once the reply is taken.
    answers: Mutex<HashMap<(SegmentId, usize), Option<Answer>>>,
    /// For each row group, the columns to fetch only for surviving rows. They are decided once, so that prefetching and reading
    /// agree on them.
    late: Mutex<HashMap<(SegmentId, usize), Vec<usize>>>,
}

impl PushdownState {
    /// Prepares the pushdown of a scan's filters to storage nodes. Returns `None` if the scan must fetch whole pages and filter them
    /// itself.
    pub(super) fn of(spec: &ScanSpec) -> Option<PushdownState> {
        if spec.pushdown == Pushdown::Off || spec.ordered.is_some() || !spec.parts.is_empty() {
            return None;
        }
        let required = spec.predicates.iter().filter(|predicate| !predicate.is_optional());
        let conditions: Vec<Condition> = required.clone().filter_map(condition_of).take(CONDITIONS_MAX).collect();
        let is_stored = |column: usize| column < spec.table.columns.len();
        // The top rows can be chosen only after all conditions are applied.
        let are_all = conditions.len() == required.count() && conditions.iter().all(|condition| is_stored(condition.column));
        let top = spec.top.filter(|top| are_all && is_stored(top.column) && is_selectable(spec.schema.field(top.column).data_type()));
        let conditions = conditions.into_iter().filter(|condition| is_stored(condition.column)).collect();
        Some(PushdownState { conditions, top, is_given_up: AtomicBool::new(false), answers: Mutex::default(), late: Mutex::default() })
    }
}

impl Scan {
    fn pushing(&self) -> Option<&PushdownState> {
        self.pushed.as_ref().filter(|pushed| !pushed.is_given_up.load(Ordering::Relaxed))
    }

    fn rows_max(&self, segment: &SegmentMeta, row_group: usize) -> usize {
        let rows = segment.row_groups[row_group].rows as usize;
        if self.spec.pushdown == Pushdown::Always { rows } else { rows / ROWS_PER_FOUND }
    }

    /// Returns those of `columns` for which storage should send only the needed rows instead of whole pages. The result is empty if reading
    /// the pages is better.
    fn columns_to_push(&self, segment: &SegmentMeta, row_group: usize, columns: &[usize]) -> Vec<usize> {
        let read = |index: &usize| segment.page_read(row_group, self.column(*index).id);
        let stored = columns.iter().copied().filter(|index| read(index).is_some());
        if self.spec.pushdown == Pushdown::Always {
            return stored.collect();
        }
        let page = |index: &usize| PageId { segment: segment.id, row_group: row_group as u32, column: self.column(*index).id };
        let absent: Vec<usize> = stored.filter(|index| !self.source.is_cached(page(index))).collect();
        let bytes: u64 = absent.iter().filter_map(read).map(|read| u64::from(read.length)).sum();
        if bytes >= PAGE_BYTES_MIN && !self.source.can_keep(self.whole_bytes()) { absent } else { vec![] }
    }

    /// Whether storage may be asked to filter the scan's row groups.
    pub(super) fn may_push(&self) -> bool {
        self.pushing().is_some() && (self.spec.pushdown == Pushdown::Always || !self.source.can_keep(self.whole_bytes()))
    }

    /// Returns the non-predicate columns whose pages should not be prefetched, because only their few surviving rows will be requested.
    pub(super) fn late_columns(&self, segment: &SegmentMeta, row_group: usize) -> Vec<usize> {
        let Some(pushed) = self.pushing().filter(|_| !self.filter_columns.is_empty()) else { return vec![] };
        let decide = || self.columns_to_push(segment, row_group, &self.payload_columns);
        pushed.late.lock().entry((segment.id, row_group)).or_insert_with(decide).clone()
    }

    /// Whether storage filters the row group. The first call decides, and sends the request.
    pub(super) fn is_pushed(self: &Arc<Self>, morsel: &Morsel) -> bool {
        let (Some(pushed), Morsel::RowGroup { segment, row_group, .. }) = (&self.pushed, morsel) else { return false };
        let mut answers = pushed.answers.lock();
        let answer = answers.entry((segment.id, *row_group)).or_insert_with(|| {
            let (columns, selection) = self.selection(segment, *row_group)?;
            let (scan, morsel, segment, row_group) = (self.clone(), morsel.clone(), segment.clone(), *row_group);
            let asking = quire_kit::task::spawn("pushdown", async move {
                let found = if scan.is_over() { None } else { scan.ask(&segment, row_group, columns, selection).await };
                if found.is_none() {
                    scan.prefetch_instead(&morsel);
                }
                found
            });
            Some(async move { asking.await.ok().flatten() }.boxed().shared())
        });
        answer.is_some()
    }

    /// Waits for the rows that storage returned for a row group. Returns `None` if storage did not filter it.
    pub(super) async fn pushed_rows(self: &Arc<Self>, morsel: &Morsel) -> Option<StorageRows> {
        let Morsel::RowGroup { segment, row_group, .. } = morsel else { return None };
        let pushed = self.pushed.as_ref().filter(|_| self.is_pushed(morsel))?;
        let answer = pushed.answers.lock().insert((segment.id, *row_group), None);
        answer??.await
    }

    /// Returns the columns to request from storage for a row group, and the selection over them. Returns `None` if pushdown is not
    /// worthwhile.
    fn selection(&self, segment: &SegmentMeta, row_group: usize) -> Option<(Vec<usize>, Selection)> {
        let pushed = self.pushing()?;
        let mut columns = self.columns_to_push(segment, row_group, &[self.filter_columns.as_slice(), &self.payload_columns].concat());
        let tested = Selection::Where(pushed.conditions.clone(), pushed.top).columns();
        // If the tested pages are cached, the scan finds the rows itself.
        let is_needed = pushed.top.is_some() || tested.iter().any(|index| columns.contains(index));
        if columns.is_empty() || !is_needed || tested.iter().any(|index| segment.column_ordinal(self.column(*index).id).is_none()) {
            return None;
        }
        columns.retain(|index| !tested.contains(index));
        let place = |column: usize| tested.binary_search(&column).expect("a selection lists the columns that it tests");
        let conditions = pushed.conditions.iter().map(|condition| Condition { column: place(condition.column), ..condition.clone() });
        // Storage does not know which rows are deleted, and all of them may be among the first.
        let deleted = self.deleted.count_in(segment.row_id_min..=segment.row_id_max) as usize;
        let top = pushed.top.map(|top| TopRows { column: place(top.column), rows: top.rows.saturating_add(deleted), ..top });
        let selection = Selection::Where(conditions.collect(), top);
        Some(([tested, columns].concat(), selection))
    }

    fn row_filter(&self, segment: &SegmentMeta, row_group: usize, columns: &[usize], selection: Selection) -> RowFilter {
        RowFilter {
            table: self.spec.table.id,
            segment: segment.id,
            row_group: row_group as u32,
            columns: columns.iter().map(|index| (self.column(*index).id, self.column(*index).ty)).collect(),
            selection,
            rows_max: self.rows_max(segment, row_group) as u32,
        }
    }

    /// Has storage load the pages of a row group's `late` columns if they are far away. [`Scan::late_rows`] would otherwise wait for the
    /// object store, one row group after the other.
    pub(super) fn warm_up(self: &Arc<Self>, morsel: &Morsel, late: &[usize]) {
        let Morsel::RowGroup { segment, row_group, part, .. } = morsel else { return };
        if !part.is_first() || !late.iter().any(|index| self.source.is_far(segment, *row_group, self.column(*index))) {
            return;
        }
        let filter = RowFilter { rows_max: 0, ..self.row_filter(segment, *row_group, late, Selection::Where(vec![], None)) };
        let (scan, segment) = (self.clone(), segment.clone());
        quire_kit::task::spawn("warm up", async move {
            if !scan.is_over() {
                scan.source.warm_up(&segment, &filter).await;
            }
        });
    }

    async fn ask(&self, segment: &SegmentMeta, row_group: usize, columns: Vec<usize>, selection: Selection) -> Option<StorageRows> {
        let filter = self.row_filter(segment, row_group, &columns, selection);
        match self.source.filtered(segment, &filter).await {
            FilterResponse::Rows { positions, columns: values, moved_bytes } => {
                ScanCounters::add(&self.counters.row_groups_pushed, 1);
                ScanCounters::add(&self.counters.bytes_remote, moved_bytes as usize);
                Some((positions, columns.into_iter().zip(values).collect()))
            }
            FilterResponse::TooMany => {
                self.give_up_pushdown();
                None
            }
            FilterResponse::Declined => None,
        }
    }

    fn give_up_pushdown(&self) {
        self.pushed.iter().for_each(|pushed| pushed.is_given_up.store(true, Ordering::Relaxed));
    }

    /// Fetches the non-predicate columns of the surviving rows from storage. Returns `None` if storage does not send them.
    pub(super) async fn late_rows(&self, segment: &SegmentMeta, row_group: usize, survivors: &mut Survivors) -> Option<StorageRows> {
        let columns = Some(self.late_columns(segment, row_group)).filter(|columns| !columns.is_empty())?;
        if survivors.count() > self.rows_max(segment, row_group) {
            self.give_up_pushdown();
            return None;
        }
        let Range { start, end } = survivors.range;
        let positions = match survivors.positions() {
            Some(positions) => positions.values().iter().map(|row| start as u32 + row).collect(),
            None => (start as u32..end as u32).collect(),
        };
        self.ask(segment, row_group, columns, Selection::At(positions)).await
    }

    /// Adds the missing `wanted` columns and the row ids to the rows that storage returned. `pages` holds the pages read so far.
    async fn complete(
        &self,
        (segment, row_group, first_row): (&Arc<SegmentMeta>, usize, u64),
        (positions, columns): &mut StorageRows,
        wanted: &[usize],
        pages: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        let is_lacking = |index: &usize| *index < self.spec.table.columns.len() && !columns.contains_key(index);
        let others: Vec<usize> = wanted.iter().copied().filter(is_lacking).collect();
        self.read_columns(segment, row_group, &others, pages).await?;
        for index in others {
            columns.insert(index, take(&pages[&index], &*positions, None)?);
        }
        if self.row_ids || self.row_ids_filter || may_have_deletes(&self.deleted, segment) {
            columns.insert(self.spec.table.columns.len(), self.ids_at(segment, row_group, first_row, positions).await?);
        }
        Ok(())
    }
}

impl Reader {
    /// Outputs those rows returned by storage that are not deleted and satisfy all predicates.
    pub(super) async fn emit_pushed(&mut self, place: (&Arc<SegmentMeta>, usize, u64), mut found: StorageRows) -> Result<(), ScanError> {
        let (scan, mut survivors) = (self.scan.clone(), Survivors::default());
        if !found.0.is_empty() {
            let wanted = [scan.filter_columns.as_slice(), &scan.payload_columns].concat();
            scan.complete(place, &mut found, &wanted, &mut HashMap::new()).await?;
            let ids = found.1.get(&scan.spec.table.columns.len());
            let undeleted = ids.map(|ids| scan.deleted.absent_of(ids.as_primitive::<Int64Type>().values()).collect());
            survivors = self.select(0..found.0.len(), undeleted, &found.1)?;
        }
        let (rows, left) = (place.0.row_groups[place.1].rows as usize, survivors.count());
        ScanCounters::add(&scan.counters.rows_scanned, rows);
        ScanCounters::add(&scan.counters.rows_filtered, rows.saturating_sub(left));
        ScanCounters::add(&scan.counters.row_groups_filtered, usize::from(left == 0));
        self.give(survivors, found.1);
        Ok(())
    }

    /// Adds the missing columns to the filtered rows that [`Scan::late_rows`] fetched from storage, and outputs the rows.
    pub(super) async fn emit_late(
        &mut self,
        place: (&Arc<SegmentMeta>, usize, u64),
        mut found: StorageRows,
        pages: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        self.scan.complete(place, &mut found, &self.scan.spec.projection, pages).await?;
        self.give(Survivors::all(0..found.0.len()), found.1);
        Ok(())
    }
}
