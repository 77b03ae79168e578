//! The hold of replication slots on the log's history, and its limit.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::random;
use quire_types::{Change, Commit, LogEntry, Lsn, Slot, SlotChange, SlotLoss, StreamRequest, TxnId, View};

use crate::replica::Replica;

/// Returns the latest LSN to which the slots let the horizon move.
pub(crate) fn held_from(view: &View) -> Lsn {
    view.stream.oldest_needed().unwrap_or(Lsn(u64::MAX))
}

/// Returns the slots that keep history readable.
pub(crate) fn holding(view: &View) -> impl Iterator<Item = &Arc<Slot>> {
    view.stream.slots.values().filter(|slot| view.stream.is_behind(slot))
}

/// Returns the age of the point that a slot keeps readable. `now` is the time since 1970-01-01 UTC.
pub(crate) fn age(slot: &Slot, now: Duration) -> Duration {
    now.saturating_sub(Duration::from_micros(slot.restart_at.0))
}

/// Invalidates the slots that are further behind than `age_max`, or that need entries in a gap of the archive. Acts only on the leader.
pub(crate) async fn invalidate_overdue(replica: &Replica, age_max: Duration) {
    if !replica.leads_primary() {
        return;
    }
    let (view, gap) = (replica.view(), replica.published().agreed().terms().gap);
    let holding: Vec<Arc<Slot>> = holding(&view).cloned().collect();
    for slot in holding {
        // The object store's clock must agree, so that a node whose clock is ahead invalidates nothing.
        let (needs, detail) = if slot.restart < gap {
            (gap, "The slot needs changes that were lost in a gap of the archive.".to_string())
        } else if replica.store_clock.now_for_removal().is_some_and(|now| age(&slot, now) > age_max) {
            let limit = humantime::format_duration(age_max);
            (Lsn(slot.restart.0 + 1), format!("The slot was more than {limit} behind, which is the storage nodes' --slot-age."))
        } else {
            continue;
        };
        let loss = SlotLoss { is_removed: true, detail };
        let change = SlotChange::Lose { name: slot.name.clone(), id: slot.id, if_needs: Some(needs), loss: loss.clone() };
        if let Err(error) = replica.propose(entry(view.lsn, change)).await {
            tracing::debug!(%error, "cannot invalidate a replication slot yet");
            return;
        }
        // The consumer may have confirmed more meanwhile.
        if replica.view().stream.slots.get(&slot.name).is_some_and(|now| now.loss.as_ref() == Some(&loss)) {
            tracing::warn!(slot = slot.name, reason = loss.detail, page = "docs/operating/slots.md", "a replication slot is invalidated");
        }
    }
}

fn entry(snapshot: Lsn, change: SlotChange) -> LogEntry {
    let stream = StreamRequest { slots: vec![change], ..StreamRequest::default() };
    LogEntry::Commit(Commit::of_stream(TxnId(random::u128()), snapshot, None, stream))
}

/// Returns the changes that end the slots of a restored database. A consumer may have received commits that the database now lacks.
pub(crate) fn after_restore(view: &View) -> Vec<Change> {
    end_all(view, format!("The database was restored to LSN {}, and the slot's consumer may have received later changes.", view.lsn))
}

/// Returns the changes that end the slots of a promoted standby, which may lack commits and history that their consumers need.
pub(crate) fn after_promotion(view: &View) -> Vec<Change> {
    end_all(view, format!("The database was a standby, and was promoted at LSN {}.", view.lsn))
}

fn end_all(view: &View, detail: String) -> Vec<Change> {
    let loss = SlotLoss { is_removed: true, detail };
    let end = |slot: &Arc<Slot>| match slot.is_temporary {
        true => Change::SlotDropped(slot.name.clone()),
        false => Change::SlotSet(Arc::new(Slot { loss: slot.loss.clone().or_else(|| Some(loss.clone())), ..Slot::clone(slot) })),
    };
    view.stream.slots.values().map(end).collect()
}
