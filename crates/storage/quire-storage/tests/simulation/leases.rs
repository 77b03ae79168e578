//! A snapshot with a lease is the latest for as long as that says, whatever becomes of the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quire_client::StorageClient;
use quire_kit::{clock, random, task};

use super::compute;
use super::group::Group;
use super::ledger::Ledger;
use super::network::{Name, Network};

const BYTES_PER_SECOND: u64 = 1200 << 20;
const WRITER: Name = 100;
const READER: Name = 101;
const ROUNDS: usize = 24;
/// A pause in the simulation that is long enough for the leader to grant read leases again.
const BETWEEN: Duration = Duration::from_millis(1600);

/// Simulates read leases: one client reads without a pause, and another commits now and then, often just when the leader goes away.
pub(super) async fn tell() {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let writer = compute::start(&network, WRITER);
    let ledger = Ledger::begin(&writer).await;
    let (reader, leases) = (compute::start(&network, READER), Arc::new(AtomicUsize::new(0)));
    let reading = task::spawn("reader", read(reader.clone(), ledger.clone(), leases.clone()));
    let mut rounds_with_leases = 0;
    for round in 0..ROUNDS {
        clock::sleep(BETWEEN).await;
        let leader = group.leader().expect("somebody leads");
        let trouble = async {
            match round % 4 {
                0 => {}
                1 => group.stop(leader).await,
                2 => group.kill(leader, None),
                _ => network.isolate(leader, &group.names()),
            }
        };
        let commit = async {
            clock::sleep(Duration::from_micros(random::below(3000))).await;
            ledger.transact(&writer).await;
            let (known, leased) = (ledger.known(), reader.leased_view().map(|view| view.lsn));
            assert!(leased.is_none_or(|lsn| lsn >= known), "round {round}: {known} is acknowledged in spite of a lease on {leased:?}");
            leases.swap(0, Ordering::Relaxed) > 0
        };
        rounds_with_leases += usize::from(tokio::join!(biased; trouble, commit).1);
        group.heal().await;
        group.gather().await;
    }
    assert!(!reading.is_finished(), "{:?}", reading.await);
    reading.abort();
    assert!(rounds_with_leases >= ROUNDS / 2, "leases in {rounds_with_leases} rounds");
}

/// Takes snapshots without a pause, and counts those that came with a lease.
async fn read(client: StorageClient, ledger: Ledger, leases: Arc<AtomicUsize>) {
    loop {
        let known = ledger.known();
        if let Ok(view) = client.ask_leader().await {
            assert!(view.lsn >= known, "a snapshot of {} lacks {known}", view.lsn);
            leases.fetch_add(usize::from(client.leased_view().is_some()), Ordering::Relaxed);
        }
        clock::sleep(Duration::from_millis(1)).await;
    }
}
