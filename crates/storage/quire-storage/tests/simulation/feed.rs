//! Followers of the log get every entry once, across faults and from the archive. A slot keeps its history until it is too old.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quire_client::{FollowError, FollowedEntry, PastPoint, StorageClient};
use quire_kit::{clock, random, task};
use quire_storage::simulation::{self, State};
use quire_storage::{RestoreOptions, RestoreTarget};
use quire_types::{CatalogChange, Change, Commit, FIRST_DATABASE, Lsn, SlotChange, StreamRequest, TableWrite, TxnId, View};

use super::compute;
use super::group::{Group, RETENTION, SLOT_AGE};
use super::ledger::{self, History, Ledger};
use super::network::{Name, Network};
use super::story::{check, happen, pause};
use crate::two_columns::{self, Rows, T, table};

const BYTES_PER_SECOND: u64 = 120 << 20;
const WRITER: Name = 100;
const FOLLOWER: Name = 101;
const FAULTS: usize = 12;
const PAUSE: Duration = Duration::from_secs(3);
/// The time after which nothing but a slot keeps a dropped segment: the retention, a reader's lease, and some rounds of the collector.
const RELEASED_WITHIN: Duration = Duration::from_secs(RETENTION.as_secs() + 80);
/// The slot that confirms nothing, and the one that ends with its session.
const IDLE: &str = "idle";
const TEMPORARY: &str = "temporary";

pub(super) async fn tell() -> Vec<String> {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let (writer, reader) = (compute::start(&network, WRITER), compute::start(&network, FOLLOWER));
    let ledger = Ledger::begin(&writer).await;
    create_slot(&writer, TEMPORARY).await;
    let start = create_slot(&writer, IDLE).await;
    let (is_over, end) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(u64::MAX)));
    let live = task::spawn("follower", follow(reader.clone(), start, end.clone()));
    let writing = task::spawn("client", write(writer.clone(), ledger.clone(), is_over.clone()));
    for _ in 0..FAULTS {
        pause(PAUSE).await;
        happen(&mut group).await;
    }
    group.heal().await;
    group.gather().await;
    is_over.store(true, Ordering::Relaxed);
    writing.await.unwrap();

    // Every row goes into a segment, and every segment leaves the manifest.
    ledger.transact_small(&writer).await;
    let sealed = async {
        while !writer.snapshot().await.unwrap().tables[&T].delta.is_empty() {
            clock::sleep(PAUSE).await;
        }
    };
    clock::timeout(RELEASED_WITHIN, sealed).await.expect("the rows stay in the delta");
    let history = ledger.history(&writer).await;
    let view = writer.snapshot().await.unwrap();
    let (last, restart) = (view.lsn, view.stream.oldest_needed().expect("the slots are behind"));
    assert!(restart >= start);
    let truncate = ledger::commit(TxnId(random::u128()), last, TableWrite { truncate: true, ..TableWrite::default() });
    writer.commit(truncate).await.unwrap().committed().unwrap();
    end.store(last.0, Ordering::Relaxed);
    let followed = clock::timeout(RELEASED_WITHIN, live).await.expect("the follower stays behind").unwrap();
    replay(&followed, &history);

    clock::sleep(RELEASED_WITHIN).await;
    let node = group.node(group.names()[0]);
    assert!(node.horizon() <= restart, "the horizon {} has passed the slot at {restart}", node.horizon());
    assert!(node.archived() > last, "the queue no longer has the entries");
    let archived = clock::timeout(RELEASED_WITHIN, follow(reader.clone(), restart, end)).await.expect("the archive has the entries");
    assert!(followed.ends_with(&archived), "the archive has other entries than the live follower has seen");
    assert_eq!(reader.past(PastPoint::Lsn(restart)).await.unwrap().stream.slots[IDLE].id, view.stream.slots[IDLE].id);
    assert_eq!(reader.timeline(), 1);
    restore(&group, ledger.log(), last, &history).await;

    let released = async {
        while node.horizon() <= last {
            clock::sleep(PAUSE).await;
        }
    };
    clock::timeout(SLOT_AGE + RELEASED_WITHIN, released).await.expect("the slots hold the history beyond their limit");
    let loss = writer.snapshot().await.unwrap().stream.slots[IDLE].loss.clone().expect("the horizon has passed a valid slot");
    assert!(loss.is_removed && loss.detail.contains("--slot-age"), "{loss:?}");
    network.trace()
}

async fn create_slot(client: &StorageClient, name: &str) -> Lsn {
    let (id, database, is_temporary) = (random::u64(), FIRST_DATABASE.0, name == TEMPORARY);
    let create = SlotChange::Create {
        name: name.into(),
        id,
        database,
        plugin: Default::default(),
        is_temporary,
        has_failover: false,
        copy_of: None,
    };
    let stream = StreamRequest { slots: vec![create], ..StreamRequest::default() };
    client.commit(Commit { writes: vec![], stream, ..ledger::one_row() }).await.unwrap().committed().unwrap()
}

async fn write(client: StorageClient, ledger: Ledger, is_over: Arc<AtomicBool>) {
    while !is_over.load(Ordering::Relaxed) {
        ledger.transact(&client).await;
        pause(Duration::from_millis(100)).await;
    }
}

/// Returns the entries after one LSN and up to `end`, which may be set meanwhile.
async fn follow(client: StorageClient, after: Lsn, end: Arc<AtomicU64>) -> Vec<FollowedEntry> {
    let (mut follower, mut entries) = (client.follow(after), Vec::<FollowedEntry>::new());
    while entries.last().is_none_or(|last| last.lsn.0 < end.load(Ordering::Relaxed)) {
        // A consumer may stop waiting at any time.
        match clock::timeout(Duration::from_millis(random::below(4000)), follower.next()).await {
            Ok(Ok(next)) => entries.extend(next),
            Ok(Err(FollowError::Gone(why))) => panic!("a slot holds the entries, and {why}"),
            Ok(Err(FollowError::Failed(error))) => assert!(!error.to_string().contains("damaged"), "{error}"),
            Err(_) => {}
        }
    }
    entries.retain(|entry| entry.lsn.0 <= end.load(Ordering::Relaxed));
    entries
}

/// Checks that each entry changes the table as the ledger says, so that the table is the ledger's at each LSN.
fn replay(entries: &[FollowedEntry], history: &History) {
    let mut empty: View = View::default();
    empty.apply(Lsn(1), &[Change::catalog(CatalogChange::CreateTable(table()))]);
    let (mut rows, mut position) = (Rows::new(), empty.stream.position);
    for entry in entries {
        let (mut inserted, mut deleted, before) = (Rows::new(), vec![], position);
        for change in &entry.changes {
            match change {
                Change::DeltaAdded { delta, .. } => {
                    let mut batch = empty.clone();
                    batch.apply(entry.lsn, std::slice::from_ref(change));
                    inserted = two_columns::read(&batch, T, &HashMap::new(), &HashMap::from([(delta.first, entry.rows[0].clone())]));
                }
                Change::RowsDeleted { rows, .. } => deleted.extend(rows.iter().map(|row| row.0)),
                Change::Streamed(commit) => position = commit.position,
                _ => {}
            }
        }
        let changes = (inserted.values().cloned().collect::<Vec<_>>(), deleted);
        assert!(changes == history.changes(entry.lsn), "the entry at {} is not what was committed there", entry.lsn);
        assert_eq!(position > before, !inserted.is_empty() || !changes.1.is_empty(), "the stream's position at {}", entry.lsn);
        for row in &changes.1 {
            assert!(rows.remove(row).is_some(), "the feed deletes row {row} at {}, and has not brought it", entry.lsn);
        }
        rows.extend(inserted);
    }
    check("the feed", &history.rows(Lsn(u64::MAX)), &rows);
}

/// Checks that the slots have kept the segments of an LSN, and that a database which is restored to it has no valid slot.
async fn restore(group: &Group, log: String, lsn: Lsn, history: &History) {
    let (objects, data_dir, target) = (group.bucket.objects(), group.place("restored"), RestoreTarget::Lsn(lsn));
    let log = Some(log);
    let options =
        RestoreOptions { object_store: String::new(), data_dir: data_dir.clone(), log, target, old_is_gone: false, log_store: None };
    simulation::restore(objects.clone(), options).await.unwrap();
    let state = State::open(&data_dir);
    check("what the slots have kept", &history.rows(lsn), &ledger::read(&state, T, &objects).await);
    let slots = &state.view.stream.slots;
    assert!(!slots.contains_key(TEMPORARY));
    assert!(slots[IDLE].loss.as_ref().is_some_and(|loss| loss.is_removed && loss.detail.contains("restored")), "{slots:?}");
}
