//! A follower that restarts must not vote while the leader still relies on the promise of its last process.

use std::time::Duration;

use quire_kit::clock;
use quire_storage::simulation::Safeguard;

use super::compute;
use super::group::Group;
use super::ledger::Ledger;
use super::network::{Name, Network};
use super::story::pause;

const BYTES_PER_SECOND: u64 = 1200 << 20;
const WRITER: Name = 100;
const READER: Name = 101;
const ROUNDS: usize = 6;
/// A time after which a follower that does not hear from the leader asks for votes.
const ASKS_AFTER: Duration = Duration::from_millis(600);
/// The timeout for a read from the old leader, which gives no answer once its lease has ended.
const READ_MAX: Duration = Duration::from_millis(200);

/// One follower is cut off from the leader and asks for votes. The other, on which the leader's lease rests, is cut off too and restarts at
/// once. A client commits through the followers, and another then reads from the old leader.
pub(super) async fn tell(without: Option<Safeguard>) {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    group.without = without;
    for name in group.names() {
        group.start(name).await;
    }
    let writer = compute::start(&network, WRITER);
    let ledger = Ledger::begin(&writer).await;
    for _ in 0..ROUNDS {
        group.gather().await;
        clock::sleep(2 * ASKS_AFTER).await;
        let leader = group.leader().expect("somebody leads");
        let followers: Vec<Name> = group.names().into_iter().filter(|name| *name != leader).collect();
        network.isolate(leader, &followers[..1]);
        clock::sleep(ASKS_AFTER).await;
        pause(ASKS_AFTER).await;
        network.isolate(leader, &[followers[1], WRITER]);
        group.kill(followers[1], None);
        group.start(followers[1]).await;
        ledger.insert_row(&writer).await;
        let (known, reader) = (ledger.known(), compute::dialing(&network, READER, &[leader]));
        if let Ok(Ok(view)) = clock::timeout(READ_MAX, reader.snapshot()).await {
            assert!(view.lsn >= known, "a snapshot of {} lacks what was acknowledged before, at {known}", view.lsn);
        }
        group.heal().await;
    }
}
