//! Under steady commits the archive makes an object a second, gets a checkpoint by their number, and is read many objects at a time.

use std::time::Duration;

use quire_kit::{clock, random};
use quire_types::{Commit, Lsn, TableWrite, TxnId};

use super::client::Client;
use super::group::Group;
use super::network::{Name, Network};
use crate::RestoreTarget;
use crate::archive::names::Names;
use crate::archive::replay::{Nobody, Replay};
use crate::tests::archive::rows;
use crate::tests::create;

const BYTES_PER_SECOND: u64 = 1200 << 20;
const WRITER: Name = 100;
/// Shorter than many a put, so that the queue often has more when a put ends.
const BETWEEN_COMMITS: Duration = Duration::from_millis(50);
/// Long enough for 100 objects, and for 300 with the puts that are slow.
const FIRST_SECONDS: u64 = 120;
const ALL_SECONDS: u64 = 360;

pub(super) async fn tell() {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut group = Group::new(network.clone());
    for name in group.names() {
        group.start(name).await;
    }
    let mut writer = Client::new(network, WRITER);
    let (log, _) = writer.snapshot("", Lsn(0)).await.unwrap();
    writer.commit(&log, &create(1)).await.unwrap().committed().unwrap();
    let (objects, names) = (group.bucket.objects(), Names::of(&log));

    commit_for(FIRST_SECONDS, &mut writer, &log).await;
    let early = names.list(&objects).await.unwrap();
    let count = early.changes.len() as u64;
    assert!((100..=FIRST_SECONDS + 2).contains(&count), "{count} objects in {FIRST_SECONDS} s");
    let requests_began = clock::now();
    let replay = Box::pin(Replay::new(Nobody).go_on(&objects, &log, &early, RestoreTarget::Newest)).await.unwrap();
    assert_eq!(replay.view.lsn, early.changes.last().unwrap().last);
    // In the simulation's time. Two rounds, each of which may have a slow request of 2 s; one after the other they take 7 s on average.
    assert!(clock::since(requests_began) < Duration::from_millis(4500), "{:?}", clock::since(requests_began));

    commit_for(ALL_SECONDS - FIRST_SECONDS, &mut writer, &log).await;
    let late = names.list(&objects).await.unwrap();
    let newest = late.checkpoints.last().unwrap().lsn;
    let behind = late.changes.iter().filter(|changes| changes.last > newest).count();
    assert!(newest > replay.view.lsn && behind < 100, "{behind} objects after the checkpoint of LSN {newest}");
}

async fn commit_for(seconds: u64, writer: &mut Client, log: &str) {
    let began = clock::now();
    while clock::since(began).as_secs() < seconds {
        let writes: Vec<TableWrite> = vec![rows(&[1])];
        let commit = Commit { txn_id: TxnId(random::u128()), snapshot: Lsn(1), catalog: vec![], writes, ..create(0) };
        writer.commit(log, &commit).await.unwrap().committed().unwrap();
        clock::sleep(BETWEEN_COMMITS).await;
    }
}
