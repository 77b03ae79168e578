//! A commit whose answer is lost must not run again when it is retried after the log has forgotten its outcome.

use std::time::Duration;

use quire_client::{ClientError, StorageClient};
use quire_kit::{clock, random, task};
use quire_storage::simulation::Safeguard;
use quire_types::{Commit, Lsn, Outcome, TableWrite, TxnId};

use super::compute;
use super::group::Group;
use super::ledger::{self, Ledger};
use super::network::{Name, Network};
use crate::two_columns::T;

const BYTES_PER_SECOND: u64 = 1200 << 20;
const OTHERS: Name = 100;
const WRITERS: [Name; 2] = [101, 102];
/// Enough commits for the log to forget the outcomes before them: so many clients commit so many times each.
const FLOOD: (usize, usize) = (512, 1470);
/// The time in which a commit takes effect.
const APPLIED_WITHIN: Duration = Duration::from_millis(100);

/// Two clients insert a row each and get no answer. Others then commit 750,000 times within the clients' 30 s of retries. The first retry
/// meets the safeguard. The second meets nodes without it, which shows the fault. One story serves both, since the commits take long.
pub(super) async fn tell() {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    let nodes = group.names();
    for name in &nodes {
        group.start(*name).await;
    }
    let others = compute::start(&network, OTHERS);
    Ledger::begin(&others).await;
    let rows = async || others.ask_leader().await.unwrap().tables[&T].next_row_id.0;
    let mut inserts = vec![];
    for name in WRITERS {
        let writer = compute::start(&network, name);
        writer.commit(empty()).await.unwrap();
        nodes.iter().for_each(|node| network.cut(*node, name));
        inserts.push(task::spawn("writer", async move { writer.commit(ledger::one_row()).await }));
        clock::sleep(APPLIED_WITHIN).await;
        network.isolate(name, &nodes);
    }
    assert_eq!(rows().await, 2, "both commits have taken effect");
    flood(&others).await;

    network.mend();
    network.isolate(WRITERS[1], &nodes);
    let refused = inserts.remove(0).await.unwrap();
    assert!(matches!(refused, Err(ClientError::Unknown(_))) && !inserts[0].is_finished(), "{refused:?}");
    assert_eq!(rows().await, 2, "a commit has run twice");

    group.without = Some(Safeguard::RefusedLateRetry);
    for name in nodes {
        group.stop(name).await;
        group.start(name).await;
    }
    network.mend();
    assert!(matches!(inserts.remove(0).await.unwrap(), Ok(Outcome::Committed(_))));
    assert_eq!(rows().await, 3, "without the safeguard, the commit runs twice");
}

fn empty() -> Commit {
    Commit { writes: vec![], ..ledger::commit(TxnId(random::u128()), Lsn(1), TableWrite::default()) }
}

async fn flood(client: &StorageClient) {
    let commit_often = |client: StorageClient| async move {
        for _ in 0..FLOOD.1 {
            assert!(client.commit(empty()).await.unwrap().committed().is_some());
        }
    };
    for client in (0..FLOOD.0).map(|_| task::spawn("client", commit_often(client.clone()))).collect::<Vec<_>>() {
        client.await.unwrap();
    }
}
