//! How soon the group has a leader, and the next one.

use std::time::Duration;

use quire_kit::{clock, task};

use super::compute;
use super::cures::Cure;
use super::group::Group;
use super::ledger::Ledger;
use super::network::{Name, Network};

const BYTES_PER_SECOND: u64 = 120 << 20;
const CLIENT: Name = 100;
const KILLS: usize = 3;
/// The number of transactions between two kills of the leader.
const TRANSACTIONS: usize = 20;
const PAUSE: Duration = Duration::from_millis(200);
/// The longest gap between commits while a leader hands over, which is less than the silence before an election.
const HANDED_OVER_WITHIN: Duration = Duration::from_millis(300);

/// The leader stops, or else runs out of disk space, while a client commits steadily.
pub(super) async fn hand_over(stops: bool, without: Option<Cure>) {
    let network = Network::new(BYTES_PER_SECOND, without);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let client = compute::start(&network, CLIENT);
    let ledger = Ledger::begin(&client).await;
    let writing = ledger.clone();
    task::spawn("client", async move {
        loop {
            writing.transact_small(&client).await;
            clock::sleep(PAUSE / 10).await;
        }
    });
    clock::sleep(10 * PAUSE).await;
    let leader = group.leader().expect("somebody leads");
    ledger.silence();
    if stops {
        group.stop(leader).await
    } else {
        group.fill(leader, true)
    }
    clock::sleep(10 * PAUSE).await;
    let silence = ledger.silence();
    assert!(group.leader().is_some_and(|next| next != leader) && silence < HANDED_OVER_WITHIN, "nobody commits for {silence:?}");
}

/// One leader after the other is killed, in a group whose messages take `delay` and up to ten times as long. A client's commit goes through
/// within `goes_on_within` each time.
pub(super) async fn tell(delay: Duration, goes_on_within: Duration) {
    let network = Network::new(BYTES_PER_SECOND, None);
    network.delay(delay);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let client = compute::start(&network, CLIENT);
    let ledger = Ledger::begin(&client).await;
    for _ in 0..KILLS {
        for _ in 0..TRANSACTIONS {
            ledger.transact(&client).await;
            clock::sleep(PAUSE).await;
        }
        let leader = group.leader().expect("somebody leads");
        group.kill(leader, None);
        ledger.silence();
        let before = ledger.committed();
        while ledger.committed() == before {
            ledger.transact(&client).await;
        }
        let silence = ledger.silence();
        println!("after {delay:?}: {silence:?}");
        assert!(silence < goes_on_within, "node {leader} is killed, and nobody commits for {silence:?}");
        group.start(leader).await;
    }
}
