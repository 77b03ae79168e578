//! Manifests: what is written of them, and how compute nodes learn what their segments are like.

use std::sync::Arc;

use quire_objects::Objects;
use quire_proto::encode_entry;
use quire_types::{Change, LogEntry, LogTime, RowId, RowIds, SegmentId, SegmentMeta, Term, View};

use super::archive::{History, rows};
use super::levels::{Machine, raise};
use super::*;
use crate::archive::checkpoint;
use crate::archive::names::ArchiveKeys;
use crate::archive::replay::{NoObserver, Replay};
use crate::archive::segment_descriptions::SegmentDescriptions;
use crate::raft::{Horizon, Proposal};
use crate::store::{Family, RocksStore};

fn segment(id: u64) -> SegmentMeta {
    SegmentMeta {
        id: SegmentId(id),
        table: TABLE,
        term: Term(1),
        rows: 10,
        bytes: 100,
        row_ids: RowIds::Base(RowId(0)),
        row_id_min: RowId(0),
        row_id_max: RowId(0),
        footer: Bytes::from_static(b"footer"),
        columns: vec![],
        row_groups: vec![quire_types::RowGroupMeta { rows: 10, pages: vec![] }],
    }
}

/// Builds a test's Raft proposal that commits one table write. `txn` is the transaction id, and also the LSN that the commit is to get.
fn write(txn: u128, write: TableWrite) -> Proposal {
    let commit = Commit { catalog: vec![], writes: vec![TableWrite { table: TABLE, version: 1, ..write }], ..create(txn) };
    Proposal::Timed {
        at: LogTime(txn as u64),
        entries: vec![encode_entry(&LogEntry::Commit(Commit { snapshot: Lsn(txn as u64 - 1), ..commit }))],
    }
}

fn load(txn: u128, segments: &[u64]) -> Proposal {
    write(txn, TableWrite { segments: segments.iter().map(|id| segment(*id)).collect(), ..TableWrite::default() })
}

/// Counts the stored records of manifest positions, segment metadata and retired segments.
fn records(machine: &Machine) -> [usize; 3] {
    let of = |letter: u8| machine.store.scan(Family::State, &[letter], Some([letter + 1].as_slice()), usize::MAX).unwrap().len();
    b"eSR".map(of)
}

/// Checks the manifest and the record counts, also after a restart.
fn check(machine: &mut Machine, segments: &[u64], expected: [usize; 3]) {
    let shown = machine.published.view();
    assert!(shown.tables[&TABLE].segments.iter().map(|segment| segment.id.0).eq(segments.iter().copied()));
    assert_eq!(records(machine), expected);
    machine.restart();
    assert_eq!(machine.published.view(), shown);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_description_is_written_once_and_outlives_its_place() {
    let dir = tempfile::tempdir().unwrap();
    let mut machine = Machine::open(dir.path());
    let created = Proposal::Timed { at: LogTime(1), entries: vec![encode_entry(&LogEntry::Commit(create(1)))] };
    machine.apply(vec![raise(4), created, load(2, &[9])]).await.unwrap();
    check(&mut machine, &[9], [1, 0, 0]);
    machine.apply(vec![raise(5), load(3, &[7, 8])]).await.unwrap();
    check(&mut machine, &[9, 7, 8], [3, 2, 0]);
    machine.apply(vec![write(4, TableWrite { truncate: true, ..TableWrite::default() })]).await.unwrap();
    check(&mut machine, &[], [0, 3, 3]);
    for id in [7, 8, 9] {
        let found = crate::persist::manifest::find(machine.store.as_ref(), SegmentId(id)).unwrap().unwrap();
        assert_eq!((found.id, found.footer.as_ref()), (id, b"footer".as_slice()));
    }
    let lsn = machine.published.view().lsn;
    machine.apply(vec![Proposal::Horizon(Horizon { lsn: Lsn(lsn.0 - 1), at: LogTime(3) })]).await.unwrap();
    check(&mut machine, &[], [0, 3, 3]);
    machine.apply(vec![Proposal::Horizon(Horizon { lsn, at: LogTime(4) })]).await.unwrap();
    check(&mut machine, &[], [0, 0, 0]);
}

/// Fetches a full snapshot that lists segments by id only.
async fn named(members: &[Member]) -> Vec<v1::SnapshotReply> {
    ask(members, |mut client| async move {
        let mut stream = client.snapshot(v1::SnapshotRequest { names_only: true, ..Default::default() }).await?.into_inner();
        let mut parts = vec![];
        while let Some(part) = stream.message().await? {
            parts.push(part);
        }
        Ok(parts)
    })
    .await
}

fn added(parts: &[v1::SnapshotReply]) -> Vec<v1::SegmentMeta> {
    let changes = parts.iter().flat_map(|part| &part.changes);
    let segment = |change: &v1::Change| match &change.change {
        Some(v1::change::Change::SegmentAdded(segment)) => Some(segment.clone()),
        _ => None,
    };
    changes.filter_map(segment).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn who_knows_a_name_is_told_what_the_segment_is_like() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::begin(dir.path()).await;
    history.change(rows(&[3, 1, 2])).await;
    assert_eq!(history.node().seal_all().await, 1);
    history.remember().await;
    let whole = added(&snapshot(&history.members, "", 0).await);
    assert_eq!(whole.len(), 1);
    let agreed = async {
        loop {
            let parts = named(&history.members).await;
            if added(&parts).is_empty() {
                return parts;
            }
            clock::sleep(Duration::from_millis(20)).await;
        }
    };
    let parts = clock::timeout(WAIT, agreed).await.expect("the level rises");
    let (id, bytes) = (whole[0].id, whole[0].bytes);
    let segments: Vec<_> = parts.iter().flat_map(|part| part.segments.clone()).collect();
    assert_eq!(segments, [v1::NamedSegments { table: TABLE.0, ids: vec![id], rows: vec![3], bytes: vec![bytes] }]);

    // Also when it has left.
    for write in [rows(&[4]), TableWrite { truncate: true, ..rows(&[5]) }] {
        history.change(write).await;
        let request = v1::DescribeSegmentsRequest { table: TABLE.0, segments: vec![id, id + 1], lsn: history.lsn };
        let reply = ask(&history.members, |mut client| {
            let request = request.clone();
            async move { client.describe_segments(request).await?.into_inner().message().await }
        });
        assert_eq!(reply.await.unwrap().segments, whole);
    }
    assert!(added(&snapshot(&history.members, "", 0).await).is_empty());
    history.members[0].stop().await;
}

/// The number of synthetic segments, whose objects are never written or read.
const MANY: u64 = 100_000;
const AT_ONCE: u64 = 5_000;

#[tokio::test(flavor = "multi_thread")]
async fn many_segments_are_few_bytes_for_a_node_that_starts() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = group(dir.path(), 1).await;
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    let objects = dir.path().join("objects");
    std::fs::create_dir_all(objects.join(format!("segments/{}", TABLE.0))).unwrap();
    for first in (1..=MANY).step_by(AT_ONCE as usize) {
        // Too large for a merge.
        let large = |id| SegmentMeta { bytes: 1 << 30, ..segment(id) };
        let segments: Vec<SegmentMeta> = (first..first + AT_ONCE).map(large).collect();
        for segment in &segments {
            std::fs::write(objects.join(SegmentMeta::object_key(TABLE, segment.id, segment.term)), b"").unwrap();
        }
        let write = TableWrite { table: TABLE, version: 1, segments, ..TableWrite::default() };
        let loaded = Commit { catalog: vec![], writes: vec![write], snapshot: Lsn(1), ..create(u128::from(first) + 1) };
        assert!(commit(&members, &log, loaded).await.committed().is_some());
    }
    let parts = named(&members).await;
    assert!(parts.iter().flat_map(|part| &part.segments).flat_map(|named| &named.ids).copied().eq(1..=MANY));
    let bytes: usize = parts.iter().map(prost::Message::encoded_len).sum();
    assert!(bytes as u64 <= 20 * MANY, "{bytes} bytes");
    members[0].stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_describes_what_is_new() {
    let dir = tempfile::tempdir().unwrap();
    let objects = Objects::open(&format!("file://{}", dir.path().join("objects").display())).unwrap();
    let (store, _) = RocksStore::open(&dir.path().join("log")).unwrap();
    let (mut view, mut described, mut parts) = (View::default(), SegmentDescriptions::default(), vec![]);
    let add = |ids: std::ops::Range<u64>| ids.map(|id| Change::SegmentAdded(Arc::new(segment(id)))).collect::<Vec<_>>();
    let remove =
        |ids: std::ops::Range<u64>| ids.map(|id| Change::SegmentRemoved { table: TABLE, segment: SegmentId(id) }).collect::<Vec<_>>();
    let created: Vec<Change> = create(1).catalog.into_iter().map(Change::catalog).collect();
    // With each step, how many of the parts that describe segments are of earlier checkpoints.
    let steps = [
        ([created, add(0..10)].concat(), 0),
        (add(10..12), 1),
        ([remove(0..5), add(12..13)].concat(), 2),
        (remove(5..6), 2),
        (remove(6..13), 0),
    ];
    for (step, (changes, earlier)) in steps.into_iter().enumerate() {
        view.apply(Lsn(step as u64 + 1), &changes);
        let bytes = checkpoint::write(&objects, store.clone(), "log", &view, LogTime(7), quire_log::Level::NEWEST, Some(&mut described))
            .await
            .unwrap();
        let newest = ArchiveKeys::of("log").list(&objects).await.unwrap().checkpoints.pop().unwrap();
        let done = checkpoint::read_done(&objects, &newest).await.unwrap();
        assert_eq!((done.bytes, done.segments.len()), (bytes, view.tables[&TABLE].segments.len()));
        assert_eq!(done.described_in.iter().filter(|key| parts.contains(*key)).count(), earlier, "step {step}");
        parts.extend(done.described_in);
        let read = Replay::new(NoObserver).begin(&objects, "log", Some(&newest)).await.unwrap();
        assert_eq!((read.view, read.at), (view.clone(), LogTime(7)));
    }
}
