//! The archive, and databases that are made of nothing else.

use std::sync::Arc;

use arrow::array::{Int64Array, RecordBatch};
use quire_types::RowId;

use super::*;
use crate::archive::names::ArchiveKeys;
use crate::persist::delta_key;
use crate::raft::state_machine::StateMachine;
use crate::readers::Readers;
use crate::replica::PublishedState;
use crate::retired::RetiredSegments;
use crate::store::{Family, OrderedStore, RocksStore};
use crate::{RestoreError, RestoreOptions, RestoreSummary, RestoreTarget, VerifyOptions, VerifyReport, restore, verify};

/// A single-node group, with its log id and its snapshot at each LSN.
pub(super) struct History {
    pub(super) members: Vec<Member>,
    log: String,
    txn: u128,
    pub(super) lsn: u64,
    states: BTreeMap<u64, Vec<v1::Change>>,
}

impl History {
    pub(super) async fn begin(dir: &Path) -> History {
        let members = group(dir, 1).await;
        let log = snapshot(&members, "", 0).await[0].log_id.clone();
        let mut history = History { members, log, txn: 0, lsn: 0, states: BTreeMap::new() };
        history.write(Commit { txn_id: TxnId(0), ..create(0) }).await;
        history
    }

    pub(super) fn node(&self) -> &StorageNode {
        self.members[0].node.as_ref().unwrap()
    }

    async fn write(&mut self, commit: Commit) {
        self.txn += 1;
        let commit = Commit { txn_id: TxnId(self.txn), snapshot: Lsn(self.lsn), ..commit };
        let outcome = super::commit(&self.members, &self.log, commit).await;
        assert_eq!(outcome, Outcome::Committed(Lsn(self.lsn + 1)));
        self.remember().await;
    }

    pub(super) async fn change(&mut self, write: TableWrite) {
        self.write(Commit { catalog: vec![], writes: vec![write], ..create(0) }).await;
    }

    /// Records the database's current full snapshot under its LSN, for a test to compare with later.
    pub(super) async fn remember(&mut self) {
        let parts = snapshot(&self.members, "", 0).await;
        self.lsn = parts[0].lsn;
        self.states.insert(self.lsn, parts.into_iter().flat_map(|part| part.changes).collect());
    }

    async fn archived(&self) {
        let archived = async {
            while status(&self.members[0]).await.archived_lsn < self.lsn {
                clock::sleep(Duration::from_millis(20)).await;
            }
        };
        clock::timeout(WAIT, archived).await.unwrap();
    }

    /// Returns the full snapshot as of an earlier LSN, or the reason that it cannot be read.
    async fn past(&self, lsn: u64) -> Result<Vec<v1::Change>, String> {
        let parts = ask(&self.members, |mut client| async move {
            let (log_id, reader) = (self.log.clone(), Bytes::from_static(&[1; 16]));
            let request = v1::PastRequest { log_id, reader, point: Some(v1::past_request::Point::Lsn(lsn)), known_lsns: vec![] };
            let mut stream = client.past(request).await?.into_inner();
            let mut parts = vec![];
            while let Some(part) = stream.message().await? {
                parts.push(part.answer.unwrap());
            }
            Ok(parts)
        });
        let mut changes = vec![];
        for answer in parts.await {
            match answer {
                v1::past_reply::Answer::Part(part) => {
                    assert_eq!((part.lsn, part.full), (lsn, true));
                    changes.extend(part.changes);
                }
                v1::past_reply::Answer::Unreadable(reason) => return Err(reason),
            }
        }
        Ok(changes)
    }

    /// Checks that every recorded LSN still reads as it did, with its rows.
    async fn check_past(&self) {
        for (lsn, state) in &self.states {
            let read = self.past(*lsn).await.unwrap();
            assert_eq!(read, *state, "at LSN {lsn}");
            for (table, first) in read.iter().filter_map(crate::archive::queue::added) {
                let request = v1::ReadDeltasRequest { table: table.0, first: vec![first.0], lsn: *lsn };
                let reply = ask(&self.members, |mut client| {
                    let request = request.clone();
                    async move { client.read_deltas(request).await?.into_inner().message().await }
                });
                assert!(!reply.await.unwrap().rows.is_empty(), "rows of {first} at LSN {lsn}");
            }
        }
    }

    async fn restore(&self, dir: &Path, target: RestoreTarget) -> Result<RestoreSummary, RestoreError> {
        let object_store = self.members[0].options.object_store.clone();
        restore(RestoreOptions {
            object_store,
            data_dir: dir.to_path_buf(),
            log: Some(self.log.clone()),
            target,
            old_is_gone: false,
            log_store: None,
        })
        .await
    }

    async fn verify(&self) -> VerifyReport {
        let object_store = self.members[0].options.object_store.clone();
        verify(VerifyOptions { object_store, log: Some(self.log.clone()), reads_pages: true, log_store: None }).await.unwrap()
    }
}

pub(super) fn rows(values: &[i64]) -> TableWrite {
    let CatalogChange::CreateTable(table) = create(0).catalog.remove(0) else { panic!("it creates a table") };
    let batch = RecordBatch::try_new(table.arrow_schema(), vec![Arc::new(Int64Array::from(values.to_vec()))]).unwrap();
    let rows = quire_segment::encode_rows(&batch).unwrap();
    TableWrite { table: TABLE, version: 1, rows, row_count: values.len() as u64, ..TableWrite::default() }
}

fn deletes(ids: &[u64]) -> TableWrite {
    TableWrite { table: TABLE, version: 1, deletes: ids.iter().copied().map(RowId).collect(), ..TableWrite::default() }
}

/// Loads the published state and the store from a data directory.
fn load(data_dir: &Path) -> (Arc<PublishedState>, Arc<dyn OrderedStore>) {
    let (store, _) = RocksStore::open(&data_dir.join("log")).unwrap();
    let published = Arc::new(PublishedState::default());
    StateMachine::load(store.clone(), published.clone(), WAIT, Arc::new(RetiredSegments::new(Readers::new(WAIT)))).unwrap();
    (published, store)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_point_of_a_history_comes_back_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    // At once: a young log's archive has nothing yet.
    history.check_past().await;
    history.change(rows(&[3, 1, 2])).await;
    history.change(deletes(&[1])).await;
    history.check_past().await;
    // a checkpoint lies somewhere from here on
    history.archived().await;
    history.change(rows(&[5, 4])).await;
    assert_eq!(history.node().seal_all().await, 1);
    history.remember().await;
    history.change(TableWrite { deletes: vec![RowId(3)], ..rows(&[9]) }).await;
    history.change(TableWrite { truncate: true, ..rows(&[7, 8]) }).await;
    let CatalogChange::CreateTable(table) = create(0).catalog.remove(0) else { panic!("it creates a table") };
    let drop = CatalogChange::DropTable { id: TABLE, version: 2 };
    let other = CatalogChange::CreateTable(TableDef { id: TableId(TABLE.0 + 1), name: "other".into(), ..table });
    history.write(Commit { catalog: vec![other], ..create(0) }).await;
    history.write(Commit { catalog: vec![drop], ..create(0) }).await;
    // Also what is not archived yet; and after a restart, which forgets the rows of old deltas.
    history.check_past().await;
    history.archived().await;
    history.members[0].stop().await;
    history.members[0].start().await;
    history.check_past().await;
    history.members[0].stop().await;
    let (_, original) = load(&history.members[0].options.data_dir);
    assert_eq!(history.states.keys().copied().collect::<Vec<_>>(), (1..=history.lsn).collect::<Vec<_>>());
    for (lsn, state) in &history.states {
        let data_dir = dir.path().join(format!("restored-{lsn}"));
        let restored = history.restore(&data_dir, RestoreTarget::Lsn(Lsn(*lsn))).await.unwrap();
        assert_eq!((restored.lsn, &restored.parent), (Lsn(*lsn), &history.log));
        let (published, store) = load(&data_dir);
        let view = published.view();
        assert_eq!(view.dump().iter().map(v1::Change::from).collect::<Vec<_>>(), *state, "at LSN {lsn}");
        assert_eq!((view.lsn, published.log_name()), (Lsn(*lsn), Some(restored.log)));
        for (table, rows) in &view.tables {
            for delta in rows.delta.iter() {
                let key = delta_key(*table, delta.first);
                assert_eq!(store.get(Family::Delta, &key).unwrap(), original.get(Family::Delta, &key).unwrap());
                assert!(store.get(Family::Delta, &key).unwrap().is_some());
            }
        }
    }
    let beyond = history.restore(&dir.path().join("beyond"), RestoreTarget::Lsn(Lsn(history.lsn + 1))).await.unwrap_err();
    assert!(beyond.to_string().contains(&format!("up to {}", history.lsn)), "{beyond}");
    let taken = history.restore(&dir.path().join("restored-1"), RestoreTarget::Newest).await.unwrap_err();
    assert!(matches!(taken, RestoreError::NotEmpty(_)));
    let verified = history.verify().await;
    assert_eq!((verified.first, verified.last, verified.problems), (Lsn(0), Lsn(history.lsn), vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_leads_to_what_was_committed_by_then() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.change(rows(&[1])).await;
    let between = quire_types::LogTime(clock::wall().as_micros() as u64);
    clock::sleep(Duration::from_millis(5)).await;
    history.change(rows(&[2])).await;
    history.archived().await;
    history.members[0].stop().await;
    let restored = history.restore(&dir.path().join("between"), RestoreTarget::Time(between)).await.unwrap();
    assert!(restored.lsn == Lsn(2) && restored.at <= between, "{restored:?}");
    let before = history.restore(&dir.path().join("before"), RestoreTarget::Time(quire_types::LogTime(1))).await.unwrap_err();
    assert!(matches!(&before, RestoreError::Unreachable(_)), "{before}");
    assert!(!dir.path().join("before").exists(), "nothing is left");
    let tomorrow = quire_types::LogTime((clock::wall() + Duration::from_secs(86_400)).as_micros() as u64);
    let later = history.restore(&dir.path().join("later"), RestoreTarget::Time(tomorrow)).await.unwrap_err();
    assert!(later.to_string().contains("future"), "{later}");
}

/// Checks that a restored database runs in a group of three nodes. The restored data is on a node other than the group's founder, and the
/// others start with empty disks.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_database_goes_on_in_a_group_of_three() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.change(rows(&[1, 2])).await;
    assert_eq!(history.node().seal_all().await, 1);
    history.remember().await;
    history.change(rows(&[3])).await;
    history.archived().await;
    history.members[0].stop().await;
    let restored = history.restore(&dir.path().join("node-2"), RestoreTarget::Newest).await.unwrap();
    std::fs::remove_dir_all(dir.path().join("node-1")).unwrap();
    let mut members = group(dir.path(), 3).await;
    let begun = snapshot(&members, "", 0).await;
    assert_eq!((begun[0].log_id.as_str(), begun[0].lsn), (restored.log.as_str(), history.lsn));
    let next = Commit { txn_id: TxnId(99), snapshot: Lsn(history.lsn), catalog: vec![], writes: vec![rows(&[4])], ..create(0) };
    assert_eq!(commit(&members, &restored.log, next.clone()).await, Outcome::Committed(Lsn(history.lsn + 1)));
    for member in &members {
        let mut client = StorageClient::connect(format!("http://{}", member.address())).await.unwrap();
        let request = v1::ReadDeltasRequest { table: TABLE.0, first: vec![2, 3], lsn: history.lsn + 1 };
        let mut stream = client.read_deltas(request).await.unwrap().into_inner();
        for value in [3, 4] {
            assert_eq!(stream.message().await.unwrap().unwrap().rows, rows(&[value]).rows);
        }
    }
    for member in &mut members {
        member.stop().await;
        member.start().await;
    }
    assert_eq!(commit(&members, &restored.log, next).await, Outcome::Committed(Lsn(history.lsn + 1)), "after a restart too");
    for member in &mut members {
        member.stop().await;
    }
}

/// An unavailable object store delays no commit, and the archive catches up when it is back.
#[tokio::test(flavor = "multi_thread")]
async fn commits_do_not_wait_for_the_archive() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.archived().await;
    let (objects, away) = (dir.path().join("objects"), dir.path().join("away"));
    std::fs::rename(&objects, &away).unwrap();
    std::fs::write(&objects, "no directory").unwrap();
    for value in 0..5 {
        history.change(rows(&[value])).await;
    }
    let behind = async {
        while status(&history.members[0]).await.archive_lag_ms == 0 {
            clock::sleep(Duration::from_millis(20)).await;
        }
    };
    clock::timeout(WAIT, behind).await.unwrap();
    assert!(status(&history.members[0]).await.archived_lsn < history.lsn);
    // what was not archived survives a restart
    history.members[0].stop().await;
    std::fs::remove_file(&objects).unwrap();
    std::fs::rename(&away, &objects).unwrap();
    history.members[0].start().await;
    history.archived().await;
    history.members[0].stop().await;
    let restored = history.restore(&dir.path().join("restored"), RestoreTarget::Newest).await.unwrap();
    assert_eq!((restored.lsn, restored.rows), (Lsn(history.lsn), 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_missing_part_is_said() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.archived().await;
    history.change(rows(&[1])).await;
    history.archived().await;
    history.change(rows(&[2])).await;
    history.archived().await;
    history.members[0].stop().await;
    let objects = quire_objects::Objects::open(&history.members[0].options.object_store).unwrap();
    let listing = ArchiveKeys::of(&history.log).list(&objects).await.unwrap();
    for (_, key) in &listing.parts {
        objects.delete(key).await.unwrap();
    }
    let middle = dir.path().join("objects").join(&listing.changes[1].key);
    let bytes = std::fs::read(&middle).unwrap();
    std::fs::write(&middle, bytes.iter().map(|byte| byte ^ 1).collect::<Vec<_>>()).unwrap();
    let damaged = history.restore(&dir.path().join("damaged"), RestoreTarget::Newest).await.unwrap_err();
    assert!(damaged.to_string().contains("is damaged") || damaged.to_string().contains("later version"), "{damaged}");
    std::fs::remove_file(&middle).unwrap();
    let gap = history.restore(&dir.path().join("gap"), RestoreTarget::Newest).await.unwrap_err();
    assert!(gap.to_string().contains("has a hole"), "{gap}");
    let problems = history.verify().await.problems;
    assert!(problems.len() == 1 && problems[0].contains("has a hole"), "{problems:?}");
    let reached = listing.changes[0].last;
    assert_eq!(history.restore(&dir.path().join("reached"), RestoreTarget::Lsn(reached)).await.unwrap().lsn, reached);
}

/// Checks that a database and its restored copy both keep running in one object store, and that neither deletes what the other needs.
#[tokio::test(flavor = "multi_thread")]
async fn the_old_database_and_the_restored_one_live_side_by_side() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.change(rows(&[1, 2])).await;
    assert_eq!(history.node().seal_all().await, 1);
    history.remember().await;
    history.archived().await;
    history.restore(&dir.path().join("second/node-1"), RestoreTarget::Newest).await.unwrap();
    history.members[0].stop().await;
    let mut elsewhere = members(&dir.path().join("second"), 1).remove(0).options;
    elsewhere.object_store = format!("file://{}", dir.path().join("elsewhere").display());
    let refused = StorageNode::start(elsewhere, Shutdown::new()).await.err().unwrap().to_string();
    assert!(refused.contains("restored from another one"), "{refused}");
    // Everything that nothing names goes at once.
    let keep = KeepOptions { retention: Duration::from_millis(200), orphan_age: Duration::from_millis(400), ..KeepOptions::default() };
    let mut members = members(&dir.path().join("second"), 1);
    members[0].options.object_store = history.members[0].options.object_store.clone();
    members.push(history.members.remove(0));
    for member in &mut members {
        member.options.keep = keep.clone();
        member.start().await;
    }
    let objects = quire_objects::Objects::open(&members[0].options.object_store).unwrap();
    let shared = objects.list("segments").await.unwrap();
    assert_eq!(shared.len(), 1);
    // Each drops what it had, and writes something of its own.
    for (txn, member) in (1000..).zip(&members) {
        let member = std::slice::from_ref(member);
        let begun = snapshot(member, "", 0).await;
        let write = TableWrite { truncate: true, ..rows(&[txn as i64]) };
        let next = Commit { txn_id: TxnId(txn), snapshot: Lsn(begun[0].lsn), catalog: vec![], writes: vec![write], ..create(0) };
        assert_eq!(commit(member, &begun[0].log_id, next).await, Outcome::Committed(Lsn(begun[0].lsn + 1)));
        assert_eq!(member[0].node.as_ref().unwrap().seal_all().await, 1);
    }
    clock::sleep(Duration::from_secs(5)).await;
    let kept = objects.list("segments").await.unwrap();
    assert!(kept.len() == 3 && kept.contains(&shared[0]), "{kept:?}");
    for member in &mut members {
        member.stop().await;
    }
}

#[tokio::test]
async fn a_wrong_object_store_is_said_and_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let empty = dir.path().join("empty");
    std::fs::create_dir(&empty).unwrap();
    let into = dir.path().join("into");
    for (name, expected) in [("none", "no such directory"), ("empty", "has no archive")] {
        let object_store = format!("file://{}", dir.path().join(name).display());
        let options = RestoreOptions {
            object_store,
            data_dir: into.clone(),
            log: None,
            target: RestoreTarget::Newest,
            old_is_gone: false,
            log_store: None,
        };
        let error = restore(options).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(!into.exists() && !dir.path().join("none").exists());
    assert_eq!(std::fs::read_dir(&empty).unwrap().count(), 0);
}

/// Data that only earlier LSNs need is deleted when it expires, also after a restart, and reads of those LSNs then fail.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_before_the_horizon_is_refused_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.change(rows(&[1, 2])).await;
    assert_eq!(history.node().seal_all().await, 1);
    history.remember().await;
    history.change(TableWrite { truncate: true, ..rows(&[3]) }).await;
    let truncated = history.lsn;
    history.archived().await;
    let objects = quire_objects::Objects::open(&history.members[0].options.object_store).unwrap();
    history.members[0].stop().await;
    history.members[0].start().await;
    assert!(history.past(truncated - 1).await.is_ok());
    assert_eq!(objects.list("segments").await.unwrap().len(), 1, "it can be read");
    history.members[0].stop().await;
    // Nobody has said that he reads; a node that starts waits for that.
    history.members[0].options.keep =
        KeepOptions { retention: Duration::from_millis(200), orphan_age: Duration::from_secs(1), ..KeepOptions::default() };
    history.members[0].start().await;
    let removed = async {
        while !objects.list("segments").await.unwrap().is_empty() {
            clock::sleep(Duration::from_millis(20)).await;
        }
    };
    clock::timeout(WAIT, removed).await.unwrap();
    let refused = history.past(truncated - 1).await.unwrap_err();
    assert!(refused.contains(&format!("the oldest point that can be read is LSN {truncated}, of 20")), "{refused}");
    assert_eq!(history.past(truncated).await.unwrap(), history.states[&truncated]);
    history.members[0].stop().await;
}
