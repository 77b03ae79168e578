//! A scan's lead: the pages that it has requested and not yet read. The lead follows storage's latency, within the node's memory.
//!
//! A scan requests more only as it reads, so a slow consumer holds one window of pages and causes no further requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quire_types::ColumnId;

/// The stored bytes that one processor decodes and scans in a second, at best.
const BYTES_PER_PROCESSOR_SECOND: f64 = 500e6;
/// A lead lasts for this many latencies, since single requests take longer than the mean.
const LATENCIES: f64 = 2.0;
/// The least lead that a scan of remote pages aims at, in stored bytes.
const LEAD_BYTES_MIN: usize = 8 << 20;
/// A scan may take the memory for leads divided by this number even if other scans have taken all, since those may be idle cursors.
const MEMORY_PER_SURE_SHARE: usize = 4;

static PROCESSORS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// How far a node's scans may prefetch.
#[derive(Clone)]
pub struct PrefetchWindow {
    /// The recent time from the request for a page to its arrival.
    pub latency: Duration,
    /// The memory for the leads of all scans.
    pub memory_bytes: usize,
    /// The decoded size of all leads, which the scans keep up to date.
    pub used_bytes: Arc<AtomicUsize>,
}

impl Default for PrefetchWindow {
    fn default() -> PrefetchWindow {
        PrefetchWindow { latency: Duration::ZERO, memory_bytes: usize::MAX, used_bytes: Arc::default() }
    }
}

impl PrefetchWindow {
    /// Returns the stored bytes that keep all processors busy while further pages arrive.
    pub(super) fn lead_bytes(&self) -> usize {
        (LATENCIES * self.latency.as_secs_f64() * BYTES_PER_PROCESSOR_SECOND * *PROCESSORS as f64) as usize
    }
}

/// The requested pages of one morsel.
#[derive(Default)]
struct Requested {
    columns: Vec<ColumnId>,
    stored_bytes: usize,
    decoded_bytes: usize,
}

/// The pages that a scan has requested and not yet read.
#[derive(Default)]
pub(super) struct Lead {
    by_morsel: BTreeMap<usize, Requested>,
    stored_bytes: usize,
    decoded_bytes: usize,
    /// The node's window when the scan last asked for it; `None` while the scan has needed no remote page.
    window: Option<PrefetchWindow>,
}

impl Lead {
    /// Makes the lead count against the node's window from now on.
    pub(super) fn follow(&mut self, window: PrefetchWindow) {
        if let Some(earlier) = &self.window {
            earlier.used_bytes.fetch_sub(self.decoded_bytes, Ordering::Relaxed);
        }
        window.used_bytes.fetch_add(self.decoded_bytes, Ordering::Relaxed);
        self.window = Some(window);
    }

    /// Whether the scan may request more, if it aims at the window's lead divided by `divisor`.
    pub(super) fn has_room(&self, divisor: usize) -> bool {
        self.window.as_ref().is_some_and(|window| {
            let is_sure = self.decoded_bytes < window.memory_bytes / MEMORY_PER_SURE_SHARE;
            let fits = is_sure || window.used_bytes.load(Ordering::Relaxed) < window.memory_bytes;
            fits && self.stored_bytes < LEAD_BYTES_MIN.max(window.lead_bytes() / divisor)
        })
    }

    /// Notes that a morsel's page is requested. Returns `false` if it was before.
    pub(super) fn add(&mut self, morsel: usize, column: ColumnId, stored_bytes: usize, decoded_bytes: usize) -> bool {
        let requested = self.by_morsel.entry(morsel).or_default();
        if requested.columns.contains(&column) {
            return false;
        }
        requested.columns.push(column);
        requested.stored_bytes += stored_bytes;
        requested.decoded_bytes += decoded_bytes;
        self.stored_bytes += stored_bytes;
        self.decoded_bytes += decoded_bytes;
        if let Some(window) = &self.window {
            window.used_bytes.fetch_add(decoded_bytes, Ordering::Relaxed);
        }
        true
    }

    /// Notes that the scan has taken all morsels before this one.
    pub(super) fn release_before(&mut self, morsel: usize) {
        while let Some(first) = self.by_morsel.first_entry().filter(|first| *first.key() < morsel) {
            let Requested { stored_bytes, decoded_bytes, .. } = first.remove();
            self.stored_bytes -= stored_bytes;
            self.decoded_bytes -= decoded_bytes;
            if let Some(window) = &self.window {
                window.used_bytes.fetch_sub(decoded_bytes, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for Lead {
    fn drop(&mut self) {
        self.release_before(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests pages of 1 MiB, twice as large in memory, while the lead has room. Returns their number.
    fn fill(lead: &mut Lead, window: &PrefetchWindow, first: usize) -> usize {
        lead.follow(window.clone());
        (first..).take_while(|morsel| lead.has_room(1) && lead.add(*morsel, ColumnId(1), 1 << 20, 2 << 20)).count()
    }

    #[test]
    fn a_lead_follows_the_latency_and_moves_on_as_pages_are_read() {
        let near = PrefetchWindow::default();
        let mut lead = Lead::default();
        assert_eq!(fill(&mut lead, &near, 0), 8);
        assert!(!lead.add(7, ColumnId(1), 1, 1));
        lead.release_before(3);
        assert_eq!(fill(&mut lead, &near, 8), 3);
        let far = PrefetchWindow { latency: Duration::from_millis(50), ..near };
        assert_eq!(8 + fill(&mut lead, &far, 11), (50_000_000 * *PROCESSORS).div_ceil(1 << 20));
    }

    #[test]
    fn scans_share_the_memory_and_none_is_left_without() {
        let window = PrefetchWindow { latency: Duration::from_secs(1), memory_bytes: 64 << 20, used_bytes: Arc::default() };
        let mut leads = [Lead::default(), Lead::default()];
        assert_eq!(leads.each_mut().map(|lead| fill(lead, &window, 0)), [32, 8]);
        drop(leads);
        assert_eq!(window.used_bytes.load(Ordering::Relaxed), 0);
    }
}
