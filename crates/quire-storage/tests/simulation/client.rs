//! Clients of the simulated group, as compute nodes are: they ask until there is an answer, and with the same id.

use std::time::Duration;

use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_proto::v1;
use quire_proto::v1::admin_client::AdminClient;
use quire_proto::v1::storage_client::StorageClient;
use quire_storage::simulation::{Line, MESSAGE_BYTES_MAX};
use quire_types::{Commit, Lsn, Outcome, TxnId};
use tonic::{Code, Status};

use super::network::{Name, Network};

/// A request without an answer is made again, of another node.
const ANSWER_MAX: Duration = Duration::from_secs(8);
/// Then nobody knows what became of a commit.
const GIVE_UP: Duration = Duration::from_secs(30);
/// Between two questions, at most.
const PAUSE: Duration = Duration::from_millis(20);

/// One of them.
pub(super) struct Client {
    network: Network,
    name: Name,
    /// Whom it asks first.
    leader: Name,
}

impl Client {
    pub(super) fn new(network: Network, name: Name) -> Client {
        Client::at(network, name, 1)
    }

    /// One that takes this node for the leader.
    pub(super) fn at(network: Network, name: Name, leader: Name) -> Client {
        Client { network, name, leader }
    }

    /// Asks one node after the other; `None` when there was no answer in time.
    async fn ask<T, F, Fut>(&mut self, call: F) -> Option<T>
    where
        F: Fn(Line) -> Fut,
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

    /// Whom to ask next.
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

    /// What became of a commit, if anybody says it.
    pub(super) async fn commit(&mut self, log: &str, commit: &Commit) -> Option<Outcome> {
        let request = v1::CommitRequest { log_id: log.to_string(), commits: vec![commit.into()], ..Default::default() };
        let reply = self.ask(|line| {
            let request = request.clone();
            async move { Ok(storage(line).commit(request).await?.into_inner()) }
        });
        reply.await.map(|mut reply| reply.outcomes.remove(0).try_into().unwrap())
    }

    /// Where the log is now, and its name, for one who knows it up to `known`.
    pub(super) async fn snapshot(&mut self, log: &str, known: Lsn) -> Option<(String, Lsn)> {
        self.first_part(log, known).await.map(|(_, part)| (part.log_id, Lsn(part.lsn)))
    }

    /// Where the log is now, and until when it stays there, if that is promised.
    pub(super) async fn leased_snapshot(&mut self, log: &str, known: Lsn) -> Option<(Lsn, Option<Instant>)> {
        let (asked, part) = self.first_part(log, known).await?;
        Some((Lsn(part.lsn), (part.lease_us > 0).then(|| asked + Duration::from_micros(part.lease_us.into()))))
    }

    /// When a snapshot was asked for, and how it begins.
    async fn first_part(&mut self, log: &str, known: Lsn) -> Option<(Instant, v1::SnapshotReply)> {
        let request = v1::SnapshotRequest { log_id: log.to_string(), known_lsn: known.0, ..Default::default() };
        let answer = self.ask(|line| {
            let request = request.clone();
            async move { Ok((clock::now(), storage(line).snapshot(request).await?.into_inner().message().await?)) }
        });
        let (asked, part) = answer.await?;
        Some((asked, part?))
    }

    /// What the log remembers of a transaction.
    pub(super) async fn outcome(&mut self, log: &str, id: TxnId) -> Option<Outcome> {
        let request = v1::TransactionOutcomeRequest { log_id: log.to_string(), txn_id: id.0.to_be_bytes().to_vec().into() };
        let reply = self.ask(|line| {
            let request = request.clone();
            async move { Ok(storage(line).transaction_outcome(request).await?.into_inner()) }
        });
        reply.await.expect("the group is whole again").outcome.map(|outcome| outcome.try_into().unwrap())
    }

    /// Asks until the members are as wished for.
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

fn storage(line: Line) -> StorageClient<Line> {
    StorageClient::new(line).max_encoding_message_size(MESSAGE_BYTES_MAX).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
