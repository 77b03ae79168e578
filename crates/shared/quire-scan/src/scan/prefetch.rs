//! Prefetching: a scan requests pages before it reads them, which hides storage's latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_types::{ColumnDef, Datum, PageId, ROW_GROUP_ROWS};

use super::Scan;
use super::extent::decoded_bytes;
use super::lead::Lead;
use crate::morsel::Morsel;
use crate::seek::Seek;
use crate::spec::is_dynamic;
use crate::{ScanError, Tier, WantedPage};

/// The number of row groups that are prefetched ahead of the current one, however near their pages are and however little memory is left.
const PREFETCH_ROW_GROUPS: usize = 4;
/// The most row groups that are prefetched once pages come from storage. The [`Lead`] usually ends sooner.
const PREFETCH_FAR_ROW_GROUPS: usize = 256;
/// The most row groups that storage is asked to filter ahead, since it declines requests beyond a number.
const PUSHED_ROW_GROUPS: usize = 16;
/// Before its runtime filters have arrived, a scan takes its lead divided by this number, because they may make the pages needless.
const LEAD_PER_GUESS: usize = 4;
/// The fraction of row groups that must have rows passing the filter before a scan also prefetches the columns that the filter does not
/// read.
const PREFETCH_PAYLOAD_ABOVE: f64 = 0.5;
/// The largest page that is prefetched with the predicate columns whether or not it will be needed. That takes less time than a second
/// request.
const SMALL_PAGE_BYTES: u32 = 128 << 10;
const SMALL_FAR_PAGE_BYTES: u32 = 512 << 10;
/// The average share of a column's whole range that its row groups' bounds must cover for it to count as unclustered, so that a set of
/// values prunes few row groups.
const SPREAD_ABOVE: f64 = 0.5;

/// The progress of a scan's prefetching.
#[derive(Default)]
pub(super) struct PrefetchProgress {
    /// Whether the first pages have been requested.
    begun: AtomicBool,
    is_reading: AtomicBool,
    requested: Mutex<Requested>,
}

#[derive(Default)]
struct Requested {
    /// The index of the morsel up to which predicate columns have been requested. `payload` is the same for the other columns.
    filters: usize,
    payload: usize,
    lead: Lead,
}

/// How far one round of prefetching goes.
#[derive(Clone, Copy)]
struct Reach {
    /// The number by which the scan's lead is divided; `None` if pages are near, and need no lead.
    lead_divisor: Option<usize>,
    /// The largest page of a column that no predicate reads.
    payload_page_bytes: u32,
}

/// The pages that one round of prefetching has chosen, each with the number under which its column is counted.
#[derive(Default)]
struct Round {
    pages: Vec<WantedPage>,
    counted_as: Vec<usize>,
}

impl PrefetchProgress {
    /// Whether the scan has begun to read rows, which it does once its runtime filters have arrived.
    pub(super) fn is_reading(&self) -> bool {
        self.is_reading.load(Ordering::Relaxed)
    }

    /// Leaves the scan's share of the node's window to other scans.
    pub(super) fn release(&self) {
        self.requested.lock().lead.release_before(usize::MAX);
    }
}

impl Scan {
    /// Prefetches the scan's first pages before any rows are requested. A join reads one side after the other, and would otherwise wait for
    /// storage on each. Cached pages are only checked for.
    pub fn begin(self: &Arc<Self>) -> Result<(), ScanError> {
        if self.ahead.begun.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let is_far = self.is_far(0) && self.will_want_most()?;
        if is_far && self.will_read_all() {
            return self.look_ahead(0);
        }
        let small = if is_far { SMALL_FAR_PAGE_BYTES } else { SMALL_PAGE_BYTES };
        let payload_page_bytes = if self.filter_columns.is_empty() { u32::MAX } else { small };
        self.advance(0, Reach { lead_divisor: is_far.then_some(LEAD_PER_GUESS), payload_page_bytes })
    }

    /// Prefetches the pages of morsel `at`, which is being read, and of the next morsels.
    pub(super) fn look_ahead(self: &Arc<Self>, at: usize) -> Result<(), ScanError> {
        self.ahead.is_reading.store(true, Ordering::Relaxed);
        let is_far = self.is_far(at);
        let (read, survived) = (self.read_row_groups.load(Ordering::Relaxed), self.survived_row_groups.load(Ordering::Relaxed));
        let is_wanted = if read > 0 { survived as f64 >= read as f64 * PREFETCH_PAYLOAD_ABOVE } else { is_far && self.will_want_most()? };
        let payload_page_bytes = if is_wanted || self.filter_columns.is_empty() { u32::MAX } else { 0 };
        // A scan with a limit and predicates may end with any row group.
        let divisor = if self.spec.limit.is_some() || self.spec.first.is_some() { usize::MAX } else { 1 };
        // If pages are local, the current morsel's are read as soon as they would be requested.
        self.advance(if is_far { at } else { at + 1 }, Reach { lead_divisor: is_far.then_some(divisor), payload_page_bytes })
    }

    /// Converts a number of row groups to a number of morsels. In an ordered scan, most row groups are two or more morsels.
    fn morsels_of(&self, row_groups: usize) -> usize {
        row_groups * self.spec.ordered.as_ref().map_or(1, |ranges| ranges.morsels_of_row_group())
    }

    /// Returns the most units of scan work (row groups or batches) to prefetch: about as many as the LIMIT needs, if the scan has one and
    /// no predicates.
    fn enough(&self) -> usize {
        match self.spec.limit {
            Some(limit) if self.spec.predicates.is_empty() => self.morsels_of((limit / ROW_GROUP_ROWS + 1).max(PREFETCH_ROW_GROUPS)),
            _ => usize::MAX,
        }
    }

    /// Whether the scan reads remote pages: one has already arrived, or the row group at index `at` of its work list needs one.
    fn is_far(&self, at: usize) -> bool {
        if self.counters.bytes_remote.load(Ordering::Relaxed) > 0 {
            return true;
        }
        let Some(Morsel::RowGroup { segment, row_group, .. }) = self.morsels.get(at) else { return false };
        let mut columns = self.filter_columns.iter().chain(&self.payload_columns);
        columns.any(|column| self.source.is_far(segment, *row_group, self.column(*column)))
    }

    /// Guesses, before anything is read, whether most unpruned row groups contain a wanted row. They do unless the scan looks for few
    /// values or few rows.
    fn will_want_most(&self) -> Result<bool, ScanError> {
        let few = !self.finders.is_empty() || self.seeks()?.iter().any(Seek::is_for_values);
        Ok((self.spec.limit.is_none() || self.spec.predicates.is_empty()) && !few)
    }

    /// Whether runtime filters are unlikely to prune any more row groups, because their columns' values are spread over all of them.
    fn will_read_all(&self) -> bool {
        let dynamic = self.spec.predicates.iter().filter(|predicate| is_dynamic(&predicate.expr));
        dynamic.flat_map(|predicate| &predicate.columns).all(|column| self.is_spread(*column))
    }

    /// Whether the row groups' bounds of a column overlap so much that a set of values prunes none of them.
    fn is_spread(&self, column: usize) -> bool {
        // Row ids are clustered: each is within the bounds of few row groups.
        let Some(id) = self.spec.table.columns.get(column).map(|column| column.id) else { return false };
        let (mut row_groups, mut widths, mut lowest, mut highest) = (0, 0., f64::INFINITY, f64::NEG_INFINITY);
        for segment in self.spec.segments() {
            let Some(ordinal) = segment.column_ordinal(id) else { return false };
            for page in segment.row_groups.iter().map(|row_group| &row_group.pages[ordinal]) {
                let (Some(min), Some(max)) = (page.min.as_ref().and_then(number), page.max.as_ref().and_then(number)) else { return false };
                row_groups += 1;
                widths += max - min;
                (lowest, highest) = (lowest.min(min), highest.max(max));
            }
        }
        widths >= (highest - lowest) * f64::from(row_groups) * SPREAD_ABOVE
    }

    /// Prefetches for the next morsels (a scan's units of work, such as row groups), starting at `from`.
    fn advance(self: &Arc<Self>, from: usize, reach: Reach) -> Result<(), ScanError> {
        let mut requested = self.ahead.requested.lock();
        requested.lead.release_before(from);
        let row_groups = match reach.lead_divisor {
            None => PREFETCH_ROW_GROUPS,
            Some(_) => {
                requested.lead.follow(self.source.prefetch_window());
                if self.may_push() { PUSHED_ROW_GROUPS } else { PREFETCH_FAR_ROW_GROUPS }
            }
        };
        let has_all_payload = reach.payload_page_bytes == u32::MAX;
        let first = from.max(if has_all_payload { requested.payload } else { requested.filters });
        let end = self.morsels.len().min(from + self.morsels_of(row_groups).min(self.enough()));
        let mut round = Round::default();
        for next in first..end {
            let is_next = next < from + self.morsels_of(PREFETCH_ROW_GROUPS);
            if !is_next && !reach.lead_divisor.is_some_and(|divisor| requested.lead.has_room(divisor)) {
                break;
            }
            let morsel = &self.morsels[next];
            let mut missing = vec![];
            if next >= requested.filters {
                missing = self.choose_pages(morsel, &self.filter_columns, u32::MAX)?;
                requested.filters = next + 1;
            }
            if reach.payload_page_bytes > 0 && next >= requested.payload {
                missing.extend(self.choose_pages(morsel, &self.payload_columns, reach.payload_page_bytes)?);
            }
            if has_all_payload {
                requested.payload = next + 1;
            }
            for (index, page) in missing {
                let stored = page.segment.page_read(page.row_group, page.column.id).map_or(0, |read| read.length as usize);
                let decoded = decoded_bytes(&page.segment, page.row_group, page.column.id) as usize;
                if requested.lead.add(next, page.column.id, stored, decoded) {
                    round.pages.push(page);
                    round.counted_as.push(index);
                }
            }
        }
        drop(requested);
        self.request(round);
        Ok(())
    }

    /// Chooses a morsel's pages of at most `bytes_max` bytes that are to be prefetched, or pushes its filter down to storage.
    fn choose_pages(self: &Arc<Self>, morsel: &Morsel, columns: &[usize], bytes_max: u32) -> Result<Vec<(usize, WantedPage)>, ScanError> {
        let Morsel::RowGroup { segment, row_group, .. } = morsel else { return Ok(vec![]) };
        let is_absent = |index: &usize| self.source.resident(segment, *row_group, self.column(*index)).is_none();
        if self.pushed.is_none() || !columns.iter().any(is_absent) {
            return self.missing_pages(morsel, columns, bytes_max);
        }
        if self.is_pruned(segment, *row_group)? || self.expects_few_rows(segment, *row_group)? || self.is_pushed(morsel) {
            return Ok(vec![]);
        }
        let late = self.late_columns(segment, *row_group);
        if bytes_max == u32::MAX && columns.iter().any(|index| late.contains(index)) {
            self.warm_up(morsel, &late);
        }
        self.missing_pages(morsel, &columns.iter().copied().filter(|index| !late.contains(index)).collect::<Vec<_>>(), bytes_max)
    }

    /// Prefetches the pages of a row group that the storage node declined to filter.
    pub(super) fn prefetch_instead(self: &Arc<Self>, morsel: &Morsel) {
        match self.missing_pages(morsel, &[self.filter_columns.as_slice(), &self.payload_columns].concat(), u32::MAX) {
            Ok(missing) => {
                let (counted_as, pages) = missing.into_iter().unzip();
                self.request(Round { pages, counted_as });
            }
            Err(error) => tracing::debug!(%error, "prefetch failed"),
        }
    }

    /// Returns the pages of at most `bytes_max` bytes that a morsel needs and that must be decoded, each with the number under which its
    /// column is counted.
    fn missing_pages(&self, morsel: &Morsel, columns: &[usize], bytes_max: u32) -> Result<Vec<(usize, WantedPage)>, ScanError> {
        let Morsel::RowGroup { segment, row_group, part, .. } = morsel else { return Ok(vec![]) };
        if !part.is_first() {
            return Ok(vec![]);
        }
        let is_resident = |column: &ColumnDef| self.source.resident(segment, *row_group, column).is_some();
        let mut missing: Vec<(usize, ColumnDef)> = vec![];
        for &index in columns.iter().filter(|index| !is_resident(self.column(**index))) {
            match self.members_instead(segment, *row_group, index) {
                Some(members) => missing.extend(members.into_iter().filter(|(_, member)| !is_resident(member))),
                None => missing.push((index, self.column(index).clone())),
            }
        }
        missing.retain(|(_, column)| segment.page_read(*row_group, column.id).is_some_and(|read| read.length <= bytes_max));
        // Pruning is checked last, because usually no page is missing.
        if missing.is_empty() || self.is_pruned(segment, *row_group)? || self.expects_few_rows(segment, *row_group)? {
            return Ok(vec![]);
        }
        missing
            .retain(|(_, column)| !self.source.read_ahead(PageId { segment: segment.id, row_group: *row_group as u32, column: column.id }));
        let wanted = |(index, column)| (index, WantedPage { segment: segment.clone(), row_group: *row_group, column });
        Ok(missing.into_iter().map(wanted).collect())
    }

    /// Requests a round's pages together, and counts them as they arrive. The reads that follow find the pages in memory, or meet the same
    /// errors and report them.
    fn request(self: &Arc<Self>, round: Round) {
        if round.pages.is_empty() {
            return;
        }
        let scan = self.clone();
        quire_kit::task::spawn("prefetch", async move {
            if scan.is_over() {
                return;
            }
            let pending = match scan.source.prefetch(&round.pages, scan.extent()) {
                Ok(pending) => pending,
                Err(error) => return tracing::debug!(%error, "prefetch failed"),
            };
            let mut arrivals = FuturesUnordered::new();
            for (at, column) in pending.into_iter().enumerate() {
                arrivals.push(async move { (at, column.await) });
            }
            while let Some((at, column)) = arrivals.next().await {
                let place = (round.pages[at].segment.id, round.pages[at].row_group, round.counted_as[at]);
                match column {
                    Ok((_, Tier::Memory, _)) => {}
                    Ok((page, tier, bytes)) => scan.count(place, tier, bytes, &page),
                    Err(error) => tracing::debug!(%error, "prefetch failed"),
                }
            }
        });
    }
}

/// Converts a numeric page bound to a float. Returns `None` for other types.
fn number(datum: &Datum) -> Option<f64> {
    match datum {
        Datum::Int(value) => Some(*value as f64),
        Datum::Float(value) => Some(*value),
        Datum::Decimal(value) => Some(*value as f64),
        Datum::Bool(_) | Datum::Text(_) | Datum::Bytes(_) => None,
    }
}
