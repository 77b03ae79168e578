//! Under steady commits the archive makes an object a second, gets a checkpoint by their number, and is read many objects at a time.

use std::time::Duration;

use quire_client::StorageClient;
use quire_kit::clock;
use quire_storage::simulation::Archive;

use super::compute;
use super::group::Group;
use super::ledger::Ledger;
use super::network::{Name, Network};

const BYTES_PER_SECOND: u64 = 1200 << 20;
const WRITER: Name = 100;
/// The time between a test's commits: shorter than many puts, so that the archive queue often has more when a put ends.
const BETWEEN_COMMITS: Duration = Duration::from_millis(50);
/// The length of the test's first phase of commits: long enough to write 100 archive objects. Counting the slow uploads, it is long enough
/// for 300.
const FIRST_SECONDS: u64 = 120;
const ALL_SECONDS: u64 = 360;

pub(super) async fn tell() {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let writer = compute::start(&network, WRITER);
    let ledger = Ledger::begin(&writer).await;

    commit_for(FIRST_SECONDS, &writer, &ledger).await;
    let early = Archive::list(group.bucket.objects(), ledger.log()).await.unwrap();
    let count = early.changes().len() as u64;
    assert!((100..=FIRST_SECONDS + 2).contains(&count), "{count} objects in {FIRST_SECONDS} s");
    let requests_began = clock::now();
    let replayed = early.replay().await.unwrap();
    assert_eq!(Some(&replayed), early.changes().last());
    // In the simulation's time. Two rounds, each of which may have a slow request of 2 s; one after the other they take 7 s on average.
    assert!(clock::since(requests_began) < Duration::from_millis(4500), "{:?}", clock::since(requests_began));

    commit_for(ALL_SECONDS - FIRST_SECONDS, &writer, &ledger).await;
    let late = Archive::list(group.bucket.objects(), ledger.log()).await.unwrap();
    let newest = *late.checkpoints().last().unwrap();
    let behind = late.changes().iter().filter(|last| **last > newest).count();
    assert!(newest > replayed && behind < 100, "{behind} objects after the checkpoint of LSN {newest}");
}

async fn commit_for(seconds: u64, writer: &StorageClient, ledger: &Ledger) {
    let began = clock::now();
    while clock::since(began).as_secs() < seconds {
        ledger.insert_row(writer).await;
        clock::sleep(BETWEEN_COMMITS).await;
    }
}
