//! The page servers that have lately announced themselves to this storage node. Each member of the group keeps its own list in memory, so
//! a new leader has the list at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_log::Level;
use quire_proto::v1;

use super::jobs::VERSION;

/// The silence after which a page server is no longer listed.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The silence after which a page server is no longer reported as down. A person who follows an alert still finds the server.
const DOWN_MAX: Duration = Duration::from_secs(600);
/// The maximum number of listed page servers; further ones are rejected. Each compute node gets the list every second.
const SERVERS_MAX: usize = 256;

/// The page servers by name, each with the time of its last announcement.
#[derive(Default)]
pub(crate) struct AnnouncedServers(Mutex<BTreeMap<String, (v1::PageServer, Instant)>>);

/// A page server that may run this node's jobs, with its room for them.
pub(crate) struct Offer {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) started_us: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) slots: u32,
}

impl AnnouncedServers {
    /// Returns the page servers that have this node's version.
    pub(crate) fn workers(&self) -> impl Iterator<Item = Offer> {
        let servers = self.list().into_iter().filter(|server| server.version == VERSION && server.level == Level::NEWEST.0);
        servers.map(|v1::PageServer { name, address, started_us, job_memory_bytes, job_slots, .. }| Offer {
            name,
            address,
            started_us,
            memory_bytes: job_memory_bytes,
            slots: job_slots,
        })
    }

    pub(crate) fn list(&self) -> Vec<v1::PageServer> {
        self.0.lock().values().filter(|(_, heard)| clock::since(*heard) <= SILENCE_MAX).map(|(server, _)| server.clone()).collect()
    }

    /// Returns the page servers that have lately fallen silent without saying that they leave.
    pub(crate) fn down(&self) -> Vec<v1::PageServer> {
        let is_down = |silence: Duration| silence > SILENCE_MAX && silence <= DOWN_MAX;
        self.0.lock().values().filter(|(_, heard)| is_down(clock::since(*heard))).map(|(server, _)| server.clone()).collect()
    }

    /// Lists a page server, or removes one that leaves. A server takes the place of an older one with its name or its address.
    pub(crate) fn note(&self, server: v1::PageServer, is_leaving: bool) -> Result<(), String> {
        let mut servers = self.0.lock();
        // Servers that are down give way when the list is full.
        let silence_max = if servers.len() < SERVERS_MAX { DOWN_MAX } else { SILENCE_MAX };
        servers.retain(|_, (_, heard)| clock::since(*heard) <= silence_max);
        let clashes = |other: &v1::PageServer| other.name == server.name || other.address == server.address;
        let mut listed = servers.values().filter(|(_, heard)| clock::since(*heard) <= SILENCE_MAX);
        if let Some((newer, _)) = listed.find(|(other, _)| clashes(other) && other.started_us > server.started_us) {
            return Err(format!("page server \"{}\" at {} has the same name or address", newer.name, newer.address));
        }
        servers.retain(|_, (other, _)| !clashes(other));
        if servers.len() >= SERVERS_MAX {
            return Err(format!("a cluster has at most {SERVERS_MAX} page servers"));
        }
        if !is_leaving {
            servers.insert(server.name.clone(), (server, clock::now()));
        }
        Ok(())
    }
}
