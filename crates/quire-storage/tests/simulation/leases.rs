//! A snapshot with a lease is the latest for as long as that says, whatever becomes of the leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{random, task};
use quire_types::Lsn;

use super::client::Client;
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
    let mut writer = Client::new(network.clone(), WRITER);
    let ledger = Ledger::begin(&mut writer).await;
    let leases: Arc<Mutex<Vec<(Lsn, Instant)>>> = Arc::default();
    let reading = task::spawn("reader", read(Client::new(network.clone(), READER), ledger.clone(), leases.clone()));
    let mut rounds_with_leases = 0;
    for round in 0..ROUNDS {
        clock::sleep(BETWEEN).await;
        let leader = group.leader().expect("somebody leads");
        let trouble = async {
            match round % 4 {
                0 => {}
                1 => group.stop(leader).await,
                2 => group.kill(leader, None),
                _ => {
                    for other in group.names() {
                        network.cut(leader, other);
                        network.cut(other, leader);
                    }
                }
            }
        };
        let commit = async {
            clock::sleep(Duration::from_micros(random::below(3000))).await;
            ledger.transact(&mut Client::at(network.clone(), WRITER, network.after(leader))).await;
            let (known, now) = (ledger.known(), clock::now());
            let leases = std::mem::take(&mut *leases.lock());
            let broken = leases.iter().find(|(lsn, until)| *lsn < known && now < *until);
            assert!(broken.is_none(), "round {round}: {known} is acknowledged at {now:?}, in spite of {broken:?}");
            !leases.is_empty()
        };
        rounds_with_leases += usize::from(tokio::join!(biased; trouble, commit).1);
        group.heal().await;
        group.gather().await;
    }
    assert!(!reading.is_finished(), "{:?}", reading.await);
    reading.abort();
    assert!(rounds_with_leases >= ROUNDS / 2, "leases in {rounds_with_leases} rounds");
}

async fn read(mut client: Client, ledger: Ledger, leases: Arc<Mutex<Vec<(Lsn, Instant)>>>) {
    loop {
        let known = ledger.known();
        if let Some((lsn, until)) = client.leased_snapshot(&ledger.log(), known).await {
            assert!(lsn >= known, "a snapshot of {lsn} lacks {known}");
            leases.lock().extend(until.map(|until| (lsn, until)));
        }
        clock::sleep(Duration::from_millis(1)).await;
    }
}
