//! A storage node's metrics: log positions, disk space, and the sizes that sealing, compaction and garbage collection keep bounded.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::{Shutdown, clock};
use quire_types::{SegmentId, TableView, View};

use crate::archive::upload::ArchiveStatus;
use crate::compact::choose::{deleted_at_most, is_small};
use crate::readers;
use crate::replica::Replica;
use crate::retired::RetiredSegments;
use crate::rpc::holds::Holds;
use crate::slots;
use crate::space::DiskMonitor;

/// The interval between updates of the storage metrics. Prometheus scrapes about every 15 s.
const EVERY: Duration = Duration::from_secs(2);

/// Storage size totals over all tables.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sizes {
    /// The total number of rows in all deltas.
    pub(crate) delta_rows: u64,
    /// The total encoded size of all deltas.
    pub(crate) delta_bytes: u64,
    /// The total number of batches in all deltas.
    pub(crate) delta_batches: u64,
    /// The number of rows in the largest delta.
    pub(crate) delta_rows_largest: u64,
    /// The total number of segments.
    pub(crate) segments: u64,
    /// The number of segments that are small enough to be merged further.
    pub(crate) small_segments: u64,
    /// The total size of all segments.
    pub(crate) segment_bytes: u64,
    /// The estimated size of the segments' rows that are not deleted.
    pub(crate) live_bytes: u64,
    /// The number of deleted rows that are still stored.
    pub(crate) deleted_rows: u64,
}

impl Sizes {
    /// Computes the sizes of segments and deltas, summed over all tables of a read view.
    pub(crate) fn of(view: &View) -> Sizes {
        let mut sizes = Sizes::default();
        let mut seen = HashSet::new();
        view.tables.values().for_each(|rows| sizes.add(rows, &mut seen));
        sizes
    }

    /// Adds one table's sizes to the totals. A shared segment is counted only for the first table that has it.
    fn add(&mut self, rows: &TableView, seen: &mut HashSet<SegmentId>) {
        self.delta_rows += rows.delta.rows();
        self.delta_bytes += rows.delta.bytes();
        self.delta_batches += rows.delta.len() as u64;
        self.delta_rows_largest = self.delta_rows_largest.max(rows.delta.rows());

        self.deleted_rows += rows.deleted.len();
        let (mut stored, mut bytes, mut deleted) = (0, 0, 0);
        for segment in rows.segments.iter().filter(|segment| seen.insert(segment.id)) {
            self.segments += 1;
            self.small_segments += u64::from(is_small(segment));
            stored += segment.rows;
            bytes += segment.bytes;
            deleted += deleted_at_most(segment, &rows.deleted);
        }
        // Segments' id ranges may overlap, so cap the estimate at the table's number of deleted rows.
        let live = 1.0 - deleted.min(rows.deleted.len()).min(stored) as f64 / stored.max(1) as f64;
        self.segment_bytes += bytes;
        self.live_bytes += (bytes as f64 * live) as u64;
    }
}

/// Updates the storage metrics until `shutdown`. Each gauge is labelled with the node's id, since `quire dev` runs several nodes in one
/// process.
pub(crate) async fn run_reporter(
    replica: Arc<Replica>,
    retired: Arc<RetiredSegments>,
    space: Arc<DiskMonitor>,
    archived: Arc<ArchiveStatus>,
    holds: Arc<Holds>,
    shutdown: Shutdown,
) {
    loop {
        report(&replica, &retired, &space, &archived, &holds);
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(EVERY) => {}
        }
    }
}

fn report(replica: &Replica, retired: &RetiredSegments, space: &DiskMonitor, archived: &ArchiveStatus, holds: &Holds) {
    let raft = replica.raft().metrics().borrow_watched().clone();
    let node = raft.id.to_string();
    let view = replica.view();
    let set = |name: &'static str, value: f64| metrics::gauge!(name, "node" => node.clone()).set(value);
    let leads = raft.current_leader == Some(raft.id);
    set("quire_storage_leader", f64::from(u8::from(leads)));
    set("quire_storage_leader_known", f64::from(u8::from(raft.current_leader.is_some())));
    set("quire_storage_term", raft.current_term as f64);
    set("quire_storage_applied_lsn", view.lsn.0 as f64);
    let last = raft.last_log_index.unwrap_or(0);
    set("quire_storage_log_index", last as f64);
    set("quire_storage_apply_lag_entries", last.saturating_sub(raft.last_applied.map_or(0, |l| l.index)) as f64);
    // Only the leader knows the lag. A former leader resets its gauges to 0.
    for (member, _) in raft.membership_config.nodes().filter(|(id, _)| **id != raft.id) {
        let matched = raft.replication.as_ref().and_then(|r| r.get(member)?.as_ref().map(|l| l.index));
        let lag = if leads { last.saturating_sub(matched.unwrap_or(0)) } else { 0 };
        metrics::gauge!("quire_storage_follower_lag_entries", "node" => node.clone(), "follower" => member.to_string()).set(lag as f64);
    }
    if let Some((free, total)) = space.measure() {
        if !readers::has_room((free, total)) {
            retired.readers.forget();
        }
        set("quire_storage_disk_free_bytes", free as f64);
        set("quire_storage_disk_total_bytes", total as f64);
    }
    let progress = archived.progress();
    set("quire_archive_lsn", progress.through.0 as f64);
    set("quire_archive_lag_seconds", progress.lag.as_secs_f64());
    set("quire_archive_queued_bytes", progress.queued_bytes as f64);
    let sizes = Sizes::of(&view);
    let (waiting, waiting_bytes) = retired.size();
    set("quire_storage_tables", view.tables.len() as f64);
    set("quire_storage_delta_rows", sizes.delta_rows as f64);
    set("quire_storage_delta_bytes", sizes.delta_bytes as f64);
    set("quire_storage_delta_batches", sizes.delta_batches as f64);
    set("quire_storage_delta_rows_largest", sizes.delta_rows_largest as f64);
    set("quire_storage_segments", sizes.segments as f64);
    set("quire_storage_small_segments", sizes.small_segments as f64);
    set("quire_storage_segment_bytes", sizes.segment_bytes as f64);
    set("quire_storage_live_bytes", sizes.live_bytes as f64);
    set("quire_storage_deleted_rows", sizes.deleted_rows as f64);
    set("quire_storage_retired_segments", waiting as f64);
    set("quire_storage_retired_bytes", waiting_bytes as f64);
    set("quire_storage_oldest_hold_seconds", holds.oldest().as_secs_f64());
    let (behind, lost) = (slots::holding(&view).count(), view.stream.slots.values().filter(|slot| slot.loss.is_some()).count());
    for (state, count) in [("current", view.stream.slots.len() - behind - lost), ("behind", behind), ("lost", lost)] {
        metrics::gauge!("quire_storage_slots", "node" => node.clone(), "state" => state).set(count as f64);
    }
    let oldest = slots::holding(&view).map(|slot| slots::age(slot, clock::wall())).max();
    set("quire_storage_slot_hold_seconds", oldest.unwrap_or_default().as_secs_f64());
    set("quire_storage_slot_held_bytes", retired.bytes_after(slots::held_from(&view)) as f64);
    set("quire_storage_horizon_lsn", replica.published().agreed().terms().horizon.lsn.0 as f64);
}
