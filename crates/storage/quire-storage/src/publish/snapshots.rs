//! The snapshots of one table whose files exist, and the metadata that lists them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quire_iceberg::{Snapshot, table_metadata};
use quire_kit::clock::Instant;
use quire_types::{LogTime, Lsn};

/// The maximum number of earlier snapshots in a metadata file, which each change of the table writes again. The catalog lists all.
const EARLIER_IN_FILE_MAX: usize = 16;

/// The LSN at which a database's tables were published, and the time of that round.
pub(super) type Commit = (Lsn, LogTime);

/// A table's snapshots, oldest first. The last is the current one.
#[derive(Clone, Default)]
pub(super) struct Snapshots(VecDeque<Kept>);

#[derive(Clone)]
struct Kept {
    snapshot: Arc<Snapshot>,
    /// The newest LSN at which the snapshot was known to match the table.
    right_at: Lsn,
    /// When the round began that published the next snapshot.
    replaced: Option<Instant>,
}

impl Snapshots {
    /// Makes `snapshot` the current one.
    pub(super) fn push(&mut self, snapshot: Snapshot, now: Instant) {
        if let Some(last) = self.0.back_mut() {
            last.replaced = Some(now);
        }
        self.0.push_back(Kept { right_at: snapshot.lsn, snapshot: Arc::new(snapshot), replaced: None });
    }

    /// Notes that the current snapshot still matches the table at `lsn`.
    pub(super) fn confirm(&mut self, lsn: Lsn) {
        if let Some(last) = self.0.back_mut() {
            last.right_at = lsn;
        }
    }

    /// Returns the LSN from which on the segments that leave the table must stay, because a snapshot has them.
    pub(super) fn needed_from(&self) -> Option<Lsn> {
        self.0.front().map(|kept| kept.right_at)
    }

    /// Returns the snapshots that remain without those replaced at least `keep` ago; `None` if all remain.
    pub(super) fn without_expired(&self, now: Instant, keep: Duration) -> Option<Snapshots> {
        let expired = self.0.iter().take_while(|kept| kept.replaced.is_some_and(|replaced| now - replaced >= keep)).count();
        (expired > 0).then(|| Snapshots(self.0.iter().skip(expired).cloned().collect()))
    }

    /// Returns the number of snapshots that a metadata file lists.
    pub(super) fn count_in_file(&self) -> usize {
        self.0.len().min(EARLIER_IN_FILE_MAX + 1)
    }

    /// Builds the metadata file of the table below `location`; `None` if it has no snapshot.
    pub(super) fn file(&self, location: &str) -> Option<String> {
        let newest = self.0.iter().skip(self.0.len() - self.count_in_file());
        metadata(location, newest.map(|kept| Snapshot::clone(&kept.snapshot)).collect())
    }

    /// Builds the metadata that the catalog serves. It repeats each snapshot under the ids of the ascending `commits` that left the table
    /// unchanged, so that a reader can ask all tables for one id.
    pub(super) fn for_catalog(&self, location: &str, commits: &[Commit]) -> Option<String> {
        let mut all = vec![];
        for Kept { snapshot, right_at, .. } in &self.0 {
            let later = &commits[commits.partition_point(|(lsn, _)| *lsn <= snapshot.lsn)..];
            all.push(Snapshot::clone(snapshot));
            all.extend(later.iter().take_while(|(lsn, _)| lsn <= right_at).map(|(lsn, at)| snapshot.repeated(*lsn, *at)));
        }
        metadata(location, all)
    }
}

fn metadata(location: &str, snapshots: Vec<Snapshot>) -> Option<String> {
    snapshots.split_last().map(|(current, earlier)| table_metadata(location, earlier, current))
}

#[cfg(test)]
mod tests {
    use quire_kit::clock;
    use serde_json::{Value, json};

    use super::*;

    const KEEP: Duration = Duration::from_secs(100);

    fn snapshot(lsn: u64) -> Snapshot {
        Snapshot::new(Lsn(lsn), LogTime(lsn), format!("list {lsn}"), Arc::new(json!({ "schema-id": 1 })), &[])
    }

    fn listed(metadata: Option<String>) -> Vec<Value> {
        let metadata: Value = serde_json::from_str(&metadata.expect("there is a snapshot")).expect("metadata is JSON");
        let snapshots = metadata["snapshots"].as_array().expect("metadata has snapshots");
        snapshots.iter().map(|snapshot| json!([snapshot["snapshot-id"], snapshot["manifest-list"]])).collect()
    }

    #[test]
    fn the_catalog_has_each_commit_at_which_the_table_was_not_late() {
        let (mut snapshots, commits) = (Snapshots::default(), [1, 2, 3, 5, 7, 9].map(|lsn| (Lsn(lsn), LogTime(lsn))));
        snapshots.push(snapshot(2), clock::now());
        snapshots.confirm(Lsn(4));
        snapshots.push(snapshot(7), clock::now());
        snapshots.confirm(Lsn(9));
        let expected = [json!([2, "list 2"]), json!([3, "list 2"]), json!([7, "list 7"]), json!([9, "list 7"])];
        assert_eq!(listed(snapshots.for_catalog("t", &commits)), expected);
        assert_eq!(listed(snapshots.file("t")), [json!([2, "list 2"]), json!([7, "list 7"])]);
        assert_eq!(snapshots.needed_from(), Some(Lsn(4)));
    }

    #[test]
    fn a_snapshot_expires_by_the_time_since_it_was_replaced() {
        let (mut snapshots, began) = (Snapshots::default(), clock::now());
        for second in 1..=40 {
            snapshots.push(snapshot(second), began + Duration::from_secs(second));
        }
        assert_eq!((listed(snapshots.for_catalog("t", &[])).len(), listed(snapshots.file("t")).len()), (40, 17));
        let oldest_after = |seconds| snapshots.without_expired(began + Duration::from_secs(seconds), KEEP)?.needed_from();
        assert_eq!([101, 102, 9999].map(oldest_after), [None, Some(Lsn(2)), Some(Lsn(40))]);
    }
}
