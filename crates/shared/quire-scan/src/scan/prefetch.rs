//! Prefetching: a scan requests pages before it reads them, which hides storage's latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quire_types::{ColumnDef, Datum, PageId, ROW_GROUP_ROWS};

use super::Scan;
use crate::morsel::Morsel;
use crate::seek::Seek;
use crate::spec::is_dynamic;
use crate::{ScanError, Tier};

/// The number of row groups prefetched ahead of the current one. Two partitions times eight columns times four row groups of 0.3 MB is 20
/// MB in flight: the bandwidth-delay product of a 10 Gbit/s link at 16 ms.
const PREFETCH_ROW_GROUPS: usize = 4;
/// The number of row groups prefetched once pages come from storage, which may wait for an object store: 20 ms for a request, against 2 ms
/// of work for a row group. More are prefetched if pages are small, since they cost little to request and as long to wait for.
/// `PREFETCH_FAR_BYTES` is what two processors decode, at 300 MB/s, in the 25 ms that a page takes to arrive.
const PREFETCH_FAR_ROW_GROUPS: usize = 16;
const PREFETCH_FAR_BYTES: usize = 8 << 20;
/// The largest factor by which small pages extend the prefetch distance. A page that arrives long before it is read may be evicted by then.
const PREFETCH_SMALL_TIMES: usize = 4;
/// The most bytes prefetched before any rows are requested. A runtime filter that arrives later may make them needless.
const BEGIN_BYTES: usize = 1 << 20;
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
    /// One past the index of the last morsel that was started. It is 0 before the first, while prefetching must not go beyond the initial
    /// pages.
    reached: AtomicUsize,
    /// The index of the morsel up to which predicate columns have been requested. `payload` is the same for the other columns.
    filters: AtomicUsize,
    payload: AtomicUsize,
    /// The bytes of pages that were requested and have not arrived.
    in_flight: AtomicUsize,
}

impl PrefetchProgress {
    /// Whether the scan has begun to read rows, which it does once its runtime filters have arrived.
    pub(super) fn is_reading(&self) -> bool {
        self.reached.load(Ordering::Relaxed) > 0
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
        let (row_groups, bytes, small) = match is_far {
            true => (PREFETCH_FAR_ROW_GROUPS, PREFETCH_FAR_BYTES, SMALL_FAR_PAGE_BYTES),
            false => (PREFETCH_ROW_GROUPS, BEGIN_BYTES, SMALL_PAGE_BYTES),
        };
        let ahead = self.morsels_of(row_groups);
        if self.filter_columns.is_empty() {
            return self.advance(&self.ahead.payload, 0, ahead, bytes, &self.payload_columns);
        }
        self.advance(&self.ahead.filters, 0, ahead, bytes, &self.filter_columns)?;
        for morsel in self.morsels.iter().take(ahead) {
            if self.ahead.in_flight.load(Ordering::Relaxed) >= PREFETCH_FAR_BYTES {
                break;
            }
            self.request(morsel, &self.payload_columns, small)?;
        }
        Ok(())
    }

    /// Prefetches the pages of morsel `at`, which is being read, and of the next morsels.
    pub(super) fn look_ahead(self: &Arc<Self>, at: usize) -> Result<(), ScanError> {
        self.ahead.reached.fetch_max(at + 1, Ordering::Relaxed);
        let is_far = self.is_far(at);
        let (row_groups, bytes) = if is_far { (PREFETCH_FAR_ROW_GROUPS, PREFETCH_FAR_BYTES) } else { (PREFETCH_ROW_GROUPS, 0) };
        let ahead = self.morsels_of(row_groups);
        // If pages are local, the current morsel's are read as soon as they would be requested.
        let from = if is_far { at } else { at + 1 };
        self.advance(&self.ahead.filters, from, ahead, bytes, &self.filter_columns)?;
        let (read, survived) = (self.read_row_groups.load(Ordering::Relaxed), self.survived_row_groups.load(Ordering::Relaxed));
        let is_wanted = if read > 0 { survived as f64 >= read as f64 * PREFETCH_PAYLOAD_ABOVE } else { is_far && self.will_want_most()? };
        if is_wanted || self.filter_columns.is_empty() {
            self.advance(&self.ahead.payload, from, ahead, bytes, &self.payload_columns)?;
        }
        Ok(())
    }

    /// Continues prefetching after a page has arrived and made room for more.
    fn go_on(self: &Arc<Self>) -> Result<(), ScanError> {
        match self.ahead.reached.load(Ordering::Relaxed).checked_sub(1) {
            Some(at) => self.look_ahead(at),
            None => Ok(()),
        }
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

    /// Prefetches `columns` for the next morsels (a scan's units of work, such as row groups) starting at `from`, and for about `ahead`
    /// morsels while fewer than `bytes` are in flight. `done` tracks how far they have been requested.
    fn advance(self: &Arc<Self>, done: &AtomicUsize, from: usize, ahead: usize, bytes: usize, columns: &[usize]) -> Result<(), ScanError> {
        loop {
            let last = done.load(Ordering::Relaxed);
            let next = last.max(from);
            let in_flight = self.ahead.in_flight.load(Ordering::Relaxed);
            let is_next = next < from + ahead.min(self.morsels_of(PREFETCH_ROW_GROUPS));
            let reach = if in_flight > 0 { PREFETCH_SMALL_TIMES * ahead } else { ahead };
            let is_near = (is_next || in_flight < bytes && next < from + reach) && next < from.saturating_add(self.enough());
            let Some(morsel) = self.morsels.get(next).filter(|_| is_near) else { return Ok(()) };
            if done.compare_exchange(last, next + 1, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
                self.request(morsel, columns, u32::MAX)?;
            }
        }
    }

    /// Prefetches a morsel's uncached pages of at most `bytes_max` bytes, or pushes its filter down to storage.
    fn request(self: &Arc<Self>, morsel: &Morsel, columns: &[usize], bytes_max: u32) -> Result<(), ScanError> {
        let Morsel::RowGroup { segment, row_group, .. } = morsel else { return Ok(()) };
        let is_absent = |index: &usize| self.source.resident(segment, *row_group, self.column(*index)).is_none();
        if self.pushed.is_none() || !columns.iter().any(is_absent) {
            return self.request_pages(morsel, columns, bytes_max);
        }
        if self.is_pruned(segment, *row_group)? || self.expects_few_rows(segment, *row_group)? || self.is_pushed(morsel) {
            return Ok(());
        }
        let late = self.late_columns(segment, *row_group);
        if bytes_max == u32::MAX && columns.iter().any(|index| late.contains(index)) {
            self.warm_up(morsel, &late);
        }
        self.request_pages(morsel, &columns.iter().copied().filter(|index| !late.contains(index)).collect::<Vec<_>>(), bytes_max)
    }

    /// Prefetches the pages of a row group that the storage node declined to filter.
    pub(super) fn prefetch_instead(self: &Arc<Self>, morsel: &Morsel) {
        if let Err(error) = self.request_pages(morsel, &[self.filter_columns.as_slice(), &self.payload_columns].concat(), u32::MAX) {
            tracing::debug!(%error, "prefetch failed");
        }
    }

    fn request_pages(self: &Arc<Self>, morsel: &Morsel, columns: &[usize], bytes_max: u32) -> Result<(), ScanError> {
        let Morsel::RowGroup { segment, row_group, part, .. } = morsel else { return Ok(()) };
        if !part.is_first() {
            return Ok(());
        }
        let bytes_of = |column: &ColumnDef| segment.page_read(*row_group, column.id).map_or(0, |read| read.length);
        let is_resident = |column: &ColumnDef| self.source.resident(segment, *row_group, column).is_some();
        // Each column comes with the number under which its pages are counted.
        let mut missing: Vec<(usize, ColumnDef)> = vec![];
        for &index in columns.iter().filter(|index| !is_resident(self.column(**index))) {
            match self.members_instead(segment, *row_group, index) {
                Some(members) => missing.extend(members.into_iter().filter(|(_, member)| !is_resident(member))),
                None => missing.push((index, self.column(index).clone())),
            }
        }
        missing.retain(|(_, column)| bytes_of(column) <= bytes_max);
        // Pruning is checked last, because usually no page is missing.
        if missing.is_empty() || self.is_pruned(segment, *row_group)? {
            return Ok(());
        }
        if self.expects_few_rows(segment, *row_group)? {
            return Ok(());
        }
        for (index, column) in missing {
            if self.source.read_ahead(PageId { segment: segment.id, row_group: *row_group as u32, column: column.id }) {
                continue;
            }
            let under_way = InFlightBytes::new(self.clone(), bytes_of(&column) as usize);
            let (segment, row_group) = (segment.clone(), *row_group);
            quire_kit::task::spawn("prefetch", async move {
                let scan = &under_way.scan;
                if scan.is_over() {
                    return;
                }
                // The read that follows finds the page in memory, or meets the same error and reports it.
                match scan.page(&segment, row_group, &column).await {
                    Ok((_, Tier::Memory, _)) => return,
                    Ok((page, tier, bytes)) => scan.count((segment.id, row_group, index), tier, bytes, &page),
                    Err(error) => return tracing::debug!(%error, "prefetch failed"),
                }
                let scan = scan.clone();
                drop(under_way);
                if let Err(error) = scan.go_on() {
                    tracing::debug!(%error, "prefetch failed");
                }
            });
        }
        Ok(())
    }
}

/// A guard that counts a prefetched page's bytes as in flight until it is dropped.
struct InFlightBytes {
    scan: Arc<Scan>,
    bytes: usize,
}

impl InFlightBytes {
    fn new(scan: Arc<Scan>, bytes: usize) -> InFlightBytes {
        scan.ahead.in_flight.fetch_add(bytes, Ordering::Relaxed);
        InFlightBytes { scan, bytes }
    }
}

impl Drop for InFlightBytes {
    fn drop(&mut self) {
        self.scan.ahead.in_flight.fetch_sub(self.bytes, Ordering::Relaxed);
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
