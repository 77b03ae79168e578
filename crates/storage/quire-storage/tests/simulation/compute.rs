//! Compute nodes of the simulation: quire-client on the simulated network.

use std::time::Duration;

use quire_client::{ClientError, Dialer, IfLocked, LockWaitOptions, MembershipChange, StorageClient, TransactionLocks};
use quire_kit::{clock, task};
use quire_types::{Commit, Outcome, TxnId};

use super::network::{Name, Network, address};

/// The pause before a call that has no effect yet is repeated.
const PAUSE: Duration = Duration::from_millis(20);

/// The options of a lock request that waits for as long as it takes.
pub(super) fn waiting() -> LockWaitOptions<'static> {
    LockWaitOptions { if_locked: IfLocked::Wait, timeout: None, deadlock_timeout: Duration::from_secs(1), on_wait: &|_| Box::new(()) }
}

/// Starts a compute node's client, which knows the storage nodes that exist by now and follows the group's members.
pub(super) fn start(network: &Network, name: Name) -> StorageClient {
    let client = dialing(network, name, &network.nodes());
    task::spawn("follow the storage group", client.follow_members());
    client
}

/// Creates a client that knows only these storage nodes, and asks them in this order.
pub(super) fn dialing(network: &Network, name: Name, nodes: &[Name]) -> StorageClient {
    let network = network.clone();
    let dialer = Dialer::by(move |to| network.dial(name, to).ok_or_else(|| format!("{to} is no address")));
    StorageClient::dialing(nodes.iter().map(|node| address(*node).to_string()).collect(), dialer)
}

/// Commits, and returns the outcome if the client learns it.
pub(super) async fn commit(client: &StorageClient, commit: Commit, locks: Option<&TransactionLocks>) -> Option<Outcome> {
    match client.commit_holding(commit, locks).await {
        Ok(outcome) => Some(outcome),
        Err(ClientError::Unknown(_) | ClientError::Unavailable { .. } | ClientError::Full { .. } | ClientError::NotYet { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

/// Looks up a transaction's outcome in a group that is whole.
pub(super) async fn outcome(client: &StorageClient, id: TxnId) -> Option<Outcome> {
    client.transaction_outcome(id).await.expect("the group is whole again")
}

/// Repeats a membership change until it is complete.
pub(super) async fn change_members(client: &StorageClient, wish: &MembershipChange) {
    while !client.change_members(wish).await.is_ok_and(|catching_up| catching_up.is_empty()) {
        clock::sleep(PAUSE).await;
    }
}
