//! Versions: entries that only later ones know, groups in which not all nodes are of one, and what each leaves on the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use futures::StreamExt;
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::EntryOf;
use openraft::{Entry, LogId, Vote};
use quire_log::Level;
use quire_proto::encode_entry;
use quire_types::{LogEntry, LogTime};
use tonic::transport::server::TcpIncoming;

use super::*;
use crate::StorageError;
use crate::persist::LoadError;
use crate::raft::codec::{self, RaftEncoding};
use crate::raft::state_machine::StateMachine;
use crate::raft::{Group, Proposal};
use crate::readers::Readers;
use crate::replica::PublishedState;
use crate::retired::RetiredSegments;
use crate::store::{Family, OrderedStore, RocksStore, Write};

/// An encoded `LogEntry` of a kind that this version does not know.
const LATER: Bytes = Bytes::from_static(&[15 << 3 | 2, 0]);

fn entry(term: u64, node_id: u64, index: u64, proposal: Proposal) -> EntryOf<Group> {
    Entry { log_id: LogId { leader_id: LeaderId { term, node_id }, index }, payload: EntryPayload::Normal(proposal) }
}

fn encoded(commit: Commit) -> Bytes {
    encode_entry(&LogEntry::Commit(commit))
}

/// A state machine without Raft.
pub(super) struct Machine {
    pub(super) store: Arc<dyn OrderedStore>,
    pub(super) published: Arc<PublishedState>,
    machine: StateMachine,
    next: u64,
}

impl Machine {
    pub(super) fn open(dir: &Path) -> Machine {
        let (store, _) = RocksStore::open(dir).unwrap();
        let (machine, published) = Machine::load(store.clone()).unwrap();
        Machine { store, published, machine, next: 0 }
    }

    fn load(store: Arc<dyn OrderedStore>) -> Result<(StateMachine, Arc<PublishedState>), LoadError> {
        let published = Arc::new(PublishedState::default());
        let machine = StateMachine::load(store, published.clone(), WAIT, Arc::new(RetiredSegments::new(Readers::new(WAIT))))?;
        Ok((machine, published))
    }

    pub(super) fn restart(&mut self) {
        (self.machine, self.published) = Machine::load(self.store.clone()).unwrap();
    }

    pub(super) async fn apply(&mut self, proposals: Vec<Proposal>) -> std::io::Result<()> {
        let first = self.next;
        let entries: Vec<_> = (first..).zip(proposals).map(|(index, proposal)| Ok((entry(1, 1, index, proposal), None))).collect();
        self.next += entries.len() as u64;
        self.machine.apply(futures::stream::iter(entries)).await
    }
}

pub(super) fn raise(to: u32) -> Proposal {
    Proposal::Raise { to, version: "7.0.0".into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_of_a_later_version_is_never_refused() {
    let unknown = [
        Proposal::Entries(vec![encoded(insert(2)), LATER]),
        Proposal::Entry(LATER),
        Proposal::Timed { at: LogTime(1), entries: vec![LATER] },
        raise(Level::NEWEST.0 + 1),
    ];
    for unknown in unknown {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Machine::open(dir.path());
        node.apply(vec![Proposal::Entries(vec![encoded(create(1))]), unknown.clone()]).await.unwrap_err();
        assert!(node.published.ended().is_some_and(|reason| reason.contains("later version") && reason.contains("docs/operating")));
        let (_, again) = Machine::load(node.store.clone()).unwrap();
        assert_eq!(again.view().lsn, Lsn(1), "what came before it stands, nothing of {unknown:?}");
        assert_eq!(again.view().as_ref(), node.published.view().as_ref());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_never_sets_the_time_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Machine::open(dir.path());
    let ahead = clock::wall().as_micros() as u64 + 3_600_000_000;
    let at = |at, txn| Proposal::Timed { at: LogTime(at), entries: vec![encoded(create(txn))] };
    node.apply(vec![raise(2), at(ahead, 1), at(5, 2)]).await.unwrap();
    assert_eq!(node.published.agreed().terms().at, LogTime(ahead));
    let (_, again) = Machine::load(node.store.clone()).unwrap();
    assert_eq!((again.agreed().terms().at, again.agreed().level()), (LogTime(ahead), Level(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_of_a_later_level_says_what_it_needs() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Machine::open(dir.path());
    node.apply(vec![raise(2)]).await.unwrap();
    let applied = v1::RaftApplied { level: 99, level_version: "7.0.0".into(), ..Default::default() };
    let bytes = [&[1], prost::Message::encode_to_vec(&applied).as_slice()].concat();
    node.store.write(vec![Write::Put(Family::Meta, b"applied".to_vec().into(), bytes.into())]).unwrap();
    let reason = Machine::load(node.store.clone()).err().unwrap().to_string();
    assert!(reason.contains("level 99") && reason.contains("start version 7.0.0"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_brings_level_time_and_name() {
    for level in [1, 2] {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (mut from, mut to) = (Machine::open(from.path()), Machine::open(to.path()));
        let ahead = LogTime(clock::wall().as_micros() as u64 + 3_600_000_000);
        let create = encoded(create(1));
        let first = if level == 1 { Proposal::Entry(create) } else { Proposal::Timed { at: ahead, entries: vec![create] } };
        from.apply(vec![raise(level), Proposal::Name("kept".into()), first]).await.unwrap();
        let snapshot = from.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
        to.machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
        assert_eq!(to.published.view().as_ref(), from.published.view().as_ref());
        assert_eq!((to.published.log_name().as_deref(), to.published.agreed().level()), (Some("kept"), Level(level)));
        assert_eq!(to.published.agreed().terms().at == ahead, level == 2);
    }
}

/// Checks that a partly installed Raft snapshot changes nothing. The receiver has rows and an archive queue of its own, and is killed in
/// the middle of a first attempt.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_was_installed_in_part_leaves_the_state_as_it_was() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut from, mut to) = (Machine::open(from.path()), Machine::open(to.path()));
    let timed = |commit| Proposal::Timed { at: LogTime(1), entries: vec![encoded(commit)] };
    let large = |txn| {
        let write = TableWrite { table: TABLE, version: 1, rows: vec![txn as u8; 3 << 20].into(), row_count: 1, ..TableWrite::default() };
        timed(Commit { snapshot: Lsn(1), catalog: vec![], writes: vec![write], ..create(txn) })
    };
    let entries: Vec<_> = [raise(Level::NEWEST.0), timed(create(1))].into_iter().chain((2..9).map(large)).collect();
    to.apply(entries[..3].to_vec()).await.unwrap();
    from.apply(entries).await.unwrap();
    let pairs = |machine: &Machine| {
        let mut pairs = vec![];
        let mut add = |family, key: &[u8], value: &[u8]| pairs.push((family, key.to_vec(), quire_types::page_checksum(value)));
        machine.store.dump(&[Family::State, Family::Delta, Family::Archive], &mut add).unwrap();
        pairs
    };
    let before = pairs(&to);

    let snapshot = from.machine.get_current_snapshot().await.unwrap().unwrap();
    let broken = snapshot.snapshot.chain(futures::stream::iter([Err(std::io::Error::other("killed"))])).boxed();
    to.machine.install_snapshot(&snapshot.meta, broken).await.unwrap_err();
    assert!(pairs(&to).len() > before.len(), "rows are written as they are read");
    to.restart();
    assert_eq!(pairs(&to), before);

    let (snapshot, sent) = (from.machine.get_current_snapshot().await.unwrap().unwrap(), pairs(&from));
    from.apply(vec![large(9)]).await.unwrap();
    to.machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    assert_eq!((pairs(&to), to.published.view().lsn), (sent, Lsn(8)), "as of when the snapshot was asked for");
}

/// Checks that a node stops at a log entry that it cannot read. The leader runs a later version, and does not know this node's feature
/// level.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_meets_a_later_entry_stops_for_good() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = group(dir.path(), 1).await;
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    let now = status(&members[0]).await;
    let (term, last) = (now.term + 1, now.last_log_index);
    let later = entry(term, 2, last + 1, Proposal::Timed { at: LogTime(1), entries: vec![LATER] });
    let append = AppendEntriesRequest::<Group> {
        vote: Vote { leader_id: LeaderId { term, node_id: 2 }, committed: true },
        prev_log_id: Some(LogId { leader_id: LeaderId { term: now.term, node_id: 1 }, index: last }),
        leader_commit: Some(later.log_id()),
        entries: vec![later],
    };
    let payload = codec::encode(RaftEncoding::Envelope, &append).unwrap();
    let message = v1::RaftMessage { cluster: format!("1={}", members[0].address()), payload, ..Default::default() };
    let mut leader = v1::raft_client::RaftClient::connect(format!("http://{}", members[0].address())).await.unwrap();
    // It may be gone before it has answered.
    let _answer = leader.append(message).await;
    for _ in 0..2 {
        let ended = clock::timeout(WAIT, members[0].node.take().unwrap().stopped()).await.unwrap();
        assert!(matches!(&ended, Err(StorageError::Ended(reason)) if reason.contains("later version")), "{ended:?}");
        members[0].start().await;
    }
    members[0].shutdown.trigger();
    let _ended = members[0].node.take().unwrap().stopped().await;
}

/// A mock member of an earlier version, which answers status requests and accepts no entries.
struct Earlier {
    newest_level: Arc<AtomicU32>,
}

#[tonic::async_trait]
impl v1::admin_server::Admin for Earlier {
    async fn status(&self, _: tonic::Request<v1::StatusRequest>) -> Result<tonic::Response<v1::StatusReply>, tonic::Status> {
        let newest_level = self.newest_level.load(SeqCst);
        Ok(tonic::Response::new(v1::StatusReply { node_id: 3, newest_level, ..Default::default() }))
    }

    async fn holds(&self, _: tonic::Request<v1::HoldsRequest>) -> Result<tonic::Response<v1::HoldsReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("an earlier version"))
    }

    async fn demote(&self, _: tonic::Request<v1::DemoteRequest>) -> Result<tonic::Response<v1::DemoteReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("an earlier version"))
    }

    async fn promote(&self, _: tonic::Request<v1::PromoteRequest>) -> Result<tonic::Response<v1::PromoteReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("an earlier version"))
    }

    async fn change_members(
        &self,
        _: tonic::Request<v1::ChangeMembersRequest>,
    ) -> Result<tonic::Response<v1::ChangeMembersReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("an earlier version"))
    }
}

impl Earlier {
    /// Starts a mock storage node at the member's address. Returns the newest feature level that it reports, for the test to change.
    fn start(member: &Member) -> Arc<AtomicU32> {
        let newest_level = Arc::new(AtomicU32::new(0));
        let service = v1::admin_server::AdminServer::new(Earlier { newest_level: newest_level.clone() });
        let incoming = TcpIncoming::bind(member.address().parse().unwrap()).unwrap();
        quire_kit::task::spawn(
            "an earlier version",
            tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming),
        );
        newest_level
    }
}

/// Returns the encoding of each entry in a stopped member's log, and whether the entry has a time.
fn forms(member: &Member) -> Vec<(RaftEncoding, bool)> {
    let (store, _) = RocksStore::open(&member.options.data_dir.join("log")).unwrap();
    let entries = store.scan(Family::Log, &[], None, usize::MAX).unwrap();
    let read = |bytes: Bytes| {
        let entry: EntryOf<Group> = codec::decode(&bytes).unwrap();
        (RaftEncoding::of(&bytes).unwrap(), matches!(entry.payload, EntryPayload::Normal(Proposal::Timed { .. })))
    };
    entries.into_iter().map(|(_, bytes)| read(bytes)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_stays_at_the_level_that_all_know_and_rises_with_the_last() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = members(dir.path(), 3);
    let known = Earlier::start(&members.pop().unwrap());
    for member in &mut members {
        member.start().await;
    }
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    for member in &mut members {
        assert_eq!(status(member).await.level, 1);
        member.stop().await;
        // An earlier version could go on here.
        assert!(forms(member).iter().all(|form| *form == (RaftEncoding::MessagePack, false)));
    }
    for member in &mut members {
        member.start().await;
    }
    assert_eq!(commit(&members, &log, insert(2)).await, Outcome::Committed(Lsn(2)));
    known.store(Level::NEWEST.0, SeqCst);
    let risen = async {
        for member in &members {
            while status(member).await.level != Level::NEWEST.0 {
                clock::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    clock::timeout(WAIT, risen).await.unwrap();
    assert_eq!(commit(&members, &log, insert(3)).await, Outcome::Committed(Lsn(3)));
    for member in &mut members {
        member.stop().await;
        let forms = forms(member);
        assert!(forms.first() == Some(&(RaftEncoding::MessagePack, false)) && forms.contains(&(RaftEncoding::Envelope, true)), "{forms:?}");
        member.start().await;
    }
    assert_eq!(commit(&members, &log, insert(3)).await, Outcome::Committed(Lsn(3)), "and after a restart");
    for member in &mut members {
        assert_eq!(rows_at(member, 3, 2).await, ["2", "3"]);
        member.stop().await;
    }
}
