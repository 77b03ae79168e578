//! Clients of the simulated group, as compute nodes are: they ask until there is an answer, and with the same id.

use std::time::Duration;

use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_proto::v1;
use quire_proto::v1::admin_client::AdminClient;
use quire_proto::v1::lock_answer::Status as LockStatus;
use quire_proto::v1::lock_event::Event;
use quire_proto::v1::lock_operation::Operation;
use quire_proto::v1::locks_client::LocksClient;
use quire_proto::v1::storage_client::StorageClient;
use quire_storage::simulation::{MESSAGE_BYTES_MAX, PeerChannel};
use quire_types::{Commit, LockMode, LockName, Lsn, Outcome, TxnId};
use tonic::{Code, Status, Streaming};

use super::network::{Name, Network};

/// The timeout after which a request is retried on another node.
const ANSWER_MAX: Duration = Duration::from_secs(8);
/// The time after which a client gives up, leaving a commit's outcome unknown.
const GIVE_UP: Duration = Duration::from_secs(30);
/// The longest pause before a simulated client retries a request.
const PAUSE: Duration = Duration::from_millis(20);

/// The lock owner of a simulated client, whose lock connection has only one transaction.
const OWNER: v1::LockOwner = v1::LockOwner { number: 1, session: 0, pid: 0 };

/// A lock that the leader has granted. It ends with its commit, or when this value is dropped.
pub(super) struct HeldLock {
    connection: u64,
    _events: Streaming<v1::LockEvent>,
    /// The LSN of a snapshot taken after the lock was granted.
    pub(super) lsn: Lsn,
}

impl HeldLock {
    pub(super) fn for_commit(&self, are_needed: bool) -> v1::CommitLocks {
        v1::CommitLocks { connection: self.connection, owner: Some(OWNER), are_needed, locks_keys: false }
    }
}

/// A simulated client of the storage group.
pub(super) struct Client {
    network: Network,
    name: Name,
    /// The presumed leader, which is asked first.
    leader: Name,
}

impl Client {
    pub(super) fn new(network: Network, name: Name) -> Client {
        Client::at(network, name, 1)
    }

    /// Creates a client that takes the given node for the leader.
    pub(super) fn at(network: Network, name: Name, leader: Name) -> Client {
        Client { network, name, leader }
    }

    /// Sends a call to one simulated storage node after another until one answers. Returns `None` if none answers in time.
    async fn ask<T, F, Fut>(&mut self, call: F) -> Option<T>
    where
        F: Fn(PeerChannel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let began = clock::now();
        while clock::since(began) < GIVE_UP {
            match clock::timeout(ANSWER_MAX, call(self.network.line(self.name, self.leader))).await {
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(status)) => self.leader = self.next(&status),
                Err(_) => self.leader = self.network.after(self.leader),
            }
            clock::sleep(Duration::from_micros(random::below(PAUSE.as_micros() as u64))).await;
        }
        None
    }

    /// Returns the node to ask after a failure.
    fn next(&self, status: &Status) -> Name {
        // The last one while the log's level is not raised yet.
        let may_be = [
            Code::Unavailable,
            Code::FailedPrecondition,
            Code::ResourceExhausted,
            Code::Cancelled,
            Code::DeadlineExceeded,
            Code::Unimplemented,
        ];
        assert!(may_be.contains(&status.code()), "{status:?}");
        let leader = status.metadata().get("quire-leader").and_then(|leader| leader.to_str().ok()?.split('=').next()?.parse().ok());
        leader.unwrap_or_else(|| self.network.after(self.leader))
    }

    /// Commits, and returns the outcome if any node reports it.
    pub(super) async fn commit(&mut self, log: &str, commit: &Commit) -> Option<Outcome> {
        self.commit_holding(log, commit, vec![]).await
    }

    /// Sends a commit together with the locks that its transaction holds, if any, and returns the outcome.
    pub(super) async fn commit_holding(&mut self, log: &str, commit: &Commit, locks: Vec<v1::CommitLocks>) -> Option<Outcome> {
        let request = v1::CommitRequest { log_id: log.to_string(), commits: vec![commit.into()], locks, ..Default::default() };
        let reply = self.ask(|line| {
            let request = request.clone();
            async move { Ok(storage(line).commit(request).await?.into_inner()) }
        });
        reply.await.map(|mut reply| reply.outcomes.remove(0).try_into().unwrap())
    }

    /// Opens a connection for locks, and waits for one lock. `None` when the connection is lost or the wait is too long.
    pub(super) async fn lock(&mut self, log: &str, known: Lsn, name: LockName) -> Option<HeldLock> {
        let opened = self.ask(|line| async move { Ok(LocksClient::new(line).attach(v1::AttachRequest {}).await?.into_inner()) });
        let mut events = opened.await?;
        // Number 0 says that the log's level is not raised yet.
        let Event::Connected(connection @ 1..) = next_event(&mut events).await? else { return None };
        let owner = Some(v1::LockOwner { session: connection, ..OWNER });
        let take = v1::TakeLocks { request: 1, owner, locks: vec![(name, LockMode::Update).into()], ..Default::default() };
        let operations = vec![v1::LockOperation { operation: Some(Operation::Take(take)) }];
        let locks = Some(v1::LockOperations { connection, sequence: 1, operations });
        let request = v1::SnapshotRequest { log_id: log.to_string(), known_lsn: known.0, locks, ..Default::default() };
        let last_part = self.ask(|line| {
            let request = request.clone();
            async move {
                let mut parts = storage(line).snapshot(request).await?.into_inner();
                let mut last = None;
                while let Some(part) = parts.message().await? {
                    last = Some(part);
                }
                Ok(last)
            }
        });
        let last_part = last_part.await??;
        let mut lsn = Lsn(last_part.lsn);
        let status = last_part.locks?.answers[0].status();
        if status != LockStatus::Done {
            assert_eq!(status, LockStatus::Queued);
            let event = next_event(&mut events).await?;
            assert!(matches!(&event, Event::Answer(answer) if answer.status() == LockStatus::Done), "{event:?}");
            lsn = self.snapshot(log, lsn).await?.1;
        }
        Some(HeldLock { connection, _events: events, lsn })
    }

    /// Returns the log's id and current LSN, for a caller that knows the log up to `known`.
    pub(super) async fn snapshot(&mut self, log: &str, known: Lsn) -> Option<(String, Lsn)> {
        self.first_part(log, known).await.map(|(_, part)| (part.log_id, Lsn(part.lsn)))
    }

    /// Returns the log's current LSN, and the end of the read lease if there is one.
    pub(super) async fn leased_snapshot(&mut self, log: &str, known: Lsn) -> Option<(Lsn, Option<Instant>)> {
        let (asked, part) = self.first_part(log, known).await?;
        Some((Lsn(part.lsn), (part.lease_us > 0).then(|| asked + Duration::from_micros(part.lease_us.into()))))
    }

    /// Requests a snapshot, and returns the time of the request and the first part.
    async fn first_part(&mut self, log: &str, known: Lsn) -> Option<(Instant, v1::SnapshotReply)> {
        let request = v1::SnapshotRequest { log_id: log.to_string(), known_lsn: known.0, ..Default::default() };
        let answer = self.ask(|line| {
            let request = request.clone();
            async move { Ok((clock::now(), storage(line).snapshot(request).await?.into_inner().message().await?)) }
        });
        let (asked, part) = answer.await?;
        Some((asked, part?))
    }

    /// Looks up a transaction's outcome.
    pub(super) async fn outcome(&mut self, log: &str, id: TxnId) -> Option<Outcome> {
        let request = v1::TransactionOutcomeRequest { log_id: log.to_string(), txn_id: id.0.to_be_bytes().to_vec().into() };
        let reply = self.ask(|line| {
            let request = request.clone();
            async move { Ok(storage(line).transaction_outcome(request).await?.into_inner()) }
        });
        reply.await.expect("the group is whole again").outcome.map(|outcome| outcome.try_into().unwrap())
    }

    /// Repeats a membership change until it is complete.
    pub(super) async fn change_members(&mut self, wish: v1::ChangeMembersRequest) {
        loop {
            let reply = self.ask(|line| {
                let wish = wish.clone();
                async move { Ok(AdminClient::new(line).change_members(wish).await?.into_inner()) }
            });
            if reply.await.is_some_and(|reply| reply.done) {
                return;
            }
            clock::sleep(PAUSE).await;
        }
    }
}

async fn next_event(events: &mut Streaming<v1::LockEvent>) -> Option<Event> {
    clock::timeout(ANSWER_MAX, events.message()).await.ok()?.ok()??.event
}

fn storage(line: PeerChannel) -> StorageClient<PeerChannel> {
    StorageClient::new(line).max_encoding_message_size(MESSAGE_BYTES_MAX).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
