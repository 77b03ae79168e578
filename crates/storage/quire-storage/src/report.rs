//! A storage node's metrics: log positions, disk space, and the sizes that sealing, compaction and garbage collection keep bounded.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::{Shutdown, clock};

use crate::archive::upload::ArchiveStatus;
use crate::readers;
use crate::replica::Replica;
use crate::retired::RetiredSegments;
use crate::rpc::holds::Holds;
use crate::slots;
use crate::space::DiskMonitor;

/// The interval between updates of the storage metrics. Prometheus scrapes about every 15 s.
const EVERY: Duration = Duration::from_secs(2);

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
    let sizes = replica.sizes();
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
