//! Page servers run the leader's merges while they die, stall and report twice, and while storage nodes fail. At every look each segment of
//! the newest manifest has its object.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quire_kit::simulation::Process;
use quire_kit::{Shutdown, clock, random, task};
use quire_objects::simulation::Bucket;
use quire_storage::{PageServer, PageServerOptions, SealOptions, StorageError, simulation};
use quire_types::{Lsn, SegmentMeta};

use super::compute;
use super::group::{Group, RETENTION};
use super::ledger::{self, Ledger};
use super::network::{Name, Network, address};
use super::story::{any, check, happen};
use crate::two_columns::T;

const BYTES_PER_SECOND: u64 = 120 << 20;
const CLIENTS: [Name; 2] = [100, 101];
const PAGE_SERVERS: [Name; 3] = [50, 51, 52];
/// The page server that is given another bucket than the group's.
const STRANGER: Name = 53;
const STEPS: u32 = 50;
const PAUSE: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(50);

struct World {
    group: Group,
    /// The running page servers.
    servers: BTreeMap<Name, Process>,
    /// The highest LSN that any node has shown. A node behind it may still name segments that were collected.
    newest: Lsn,
}

/// Runs the simulation of workers and returns its events.
pub(super) async fn tell() -> Vec<String> {
    let network = Network::new(BYTES_PER_SECOND, None);
    let mut world = World { group: Group::new(network.clone()), servers: BTreeMap::new(), newest: Lsn(0) };
    // Each commit becomes a segment, so that there is much to merge.
    world.group.seal = SealOptions { rows_max: 1, tick: LOOK, ..SealOptions::default() };
    world.group.heal().await;
    let clients = CLIENTS.map(|name| compute::start(&network, name));
    let (ledger, is_over) = (Ledger::begin(&clients[0]).await, Arc::new(AtomicBool::new(false)));
    let refused = world.start(STRANGER, &Bucket::new()).await.stopped().await;
    assert!(matches!(refused, Err(StorageError::ObjectStore(_))), "a page server with another bucket ends with {refused:?}");
    for name in PAGE_SERVERS {
        world.toggle(name).await;
    }
    let writers = clients.clone().map(|client| {
        let (ledger, is_over) = (ledger.clone(), is_over.clone());
        task::spawn("client", async move {
            while !is_over.load(Ordering::Relaxed) {
                ledger.transact_small(&client).await;
                clock::sleep(Duration::from_millis(random::below(300))).await;
            }
        })
    });
    network.trouble_jobs(true);
    for step in 0..STEPS {
        match random::below(10) {
            _ if step % 10 == 9 => world.group.heal().await,
            0 => happen(&mut world.group).await,
            1..5 => world.toggle(any(&PAGE_SERVERS)).await,
            5 => network.isolate(any(&PAGE_SERVERS), &[any(&world.group.names())]),
            _ => {}
        }
        world.watch(Duration::from_millis(random::below(PAUSE.as_millis() as u64))).await;
    }
    network.trouble_jobs(false);
    world.group.heal().await;
    world.group.gather().await;
    is_over.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    world.watch(3 * RETENTION).await;
    world.group.compare().await;
    let (expected, objects) = (ledger.history(&clients[0]).await.rows(Lsn(u64::MAX)), world.group.bucket.objects());
    for name in world.group.names() {
        check(&format!("node {name}"), &expected, &ledger::read(&world.group.node(name).state(), T, &objects).await);
    }
    network.trace()
}

impl World {
    /// Kills a page server that runs, or starts one that does not.
    async fn toggle(&mut self, name: Name) {
        self.group.network.note(format_args!("toggle page server {name}"));
        match self.servers.remove(&name) {
            Some(process) => {
                self.group.network.close(name);
                process.kill();
            }
            None => drop(self.start(name, &self.group.bucket.clone()).await),
        }
    }

    async fn start(&mut self, name: Name, bucket: &Bucket) -> PageServer {
        let (network, process) = (&self.group.network, Process::new());
        let options = PageServerOptions {
            name: None,
            host: name.to_string(),
            listen: address(name),
            advertise: None,
            storage: self.group.names().into_iter().map(|node| address(node).to_string()).collect(),
            trust: None,
            insecure: true,
            object_store: String::new(),
            lake: quire_storage::Locations::default(),
            cache_dir: None,
            cache_disk_bytes: 0,
            job_memory_bytes: 1 << 30,
            job_slots: 2,
        };
        let machine = (network.port(name, process.clone()), network.connector(name), bucket.objects());
        let server = process.spawn(simulation::start_page_server(options, machine, Shutdown::new())).await.unwrap().unwrap();
        self.servers.insert(name, process);
        server
    }

    /// Lets time pass, and checks all the while that the newest manifest has its objects.
    async fn watch(&mut self, time: Duration) {
        let began = clock::now();
        while clock::since(began) < time {
            let running = self.group.names().into_iter().filter(|name| self.group.runs(*name));
            let newest = running.map(|name| self.group.node(name).state().view).max_by_key(|view| view.lsn);
            if let Some(view) = newest.filter(|view| view.lsn >= self.newest) {
                self.newest = view.lsn;
                for segment in view.segments() {
                    let key = SegmentMeta::object_key(segment.table, segment.id, segment.term);
                    assert!(self.group.bucket.has(&key), "the manifest of {} names {key}, which is not in the bucket", view.lsn);
                }
            }
            clock::sleep(LOOK).await;
        }
    }
}
