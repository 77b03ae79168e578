//! Announces a page server to each member of the storage group, and learns the group's log and term from the answers.
//!
//! A member lists the server only once the server names the group's log, which it does after it has found that name in its object store.
//! While the store is down, a server that has found the name there before its restart names the log too. It then serves reads only.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_log::Level;
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_types::Term;
use tonic::Status;

use super::jobs::{JobCounts, VERSION};
use super::verified_log::VerifiedLog;
use crate::archive::ArchiveError;
use crate::archive::identity::names_log;
use crate::raft::peer_connections::{Connector, PeerChannel};
use crate::{PageServerOptions, StorageError};

/// The interval between announcements. With their timeout it stays well below the silence after which members forget a server.
const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(1);
/// The time without a listing after which the server warns. Storage nodes may start later than the server, or restart.
const WARNING_AFTER: Duration = Duration::from_secs(30);

pub(crate) struct Announcer {
    server: v1::PageServer,
    configured: Vec<String>,
    connector: Connector,
    objects: Objects,
    pub(crate) jobs: Arc<JobCounts>,
    /// The log whose name the object store has, and the highest term that a member has reported.
    log: Mutex<Option<(String, Term)>>,
    note: VerifiedLog,
    /// The log that the server had found in the object store before it started.
    remembered: Option<String>,
    /// Whether the server announces the remembered log, because the object store is down.
    serves_from_cache: AtomicBool,
    /// Why no member lists the server, if none does, and when to log that next.
    trouble: Mutex<Option<(String, Instant)>>,
}

/// The channels to the storage nodes, by address.
type Channels = BTreeMap<String, PeerChannel>;

impl Announcer {
    pub(crate) fn new(options: &PageServerOptions, listen: SocketAddr, connector: Connector, objects: Objects) -> Announcer {
        let (server, configured) = (description(options, listen), options.storage.clone());
        let trouble = Mutex::new(Some(("no storage node has answered yet".into(), clock::now() + WARNING_AFTER)));
        let note = VerifiedLog::new(options.cache_dir.as_deref(), objects.url());
        let remembered = note.read();
        Announcer {
            server,
            configured,
            connector,
            objects,
            jobs: Arc::default(),
            log: Mutex::default(),
            note,
            remembered,
            serves_from_cache: AtomicBool::new(false),
            trouble,
        }
    }

    /// Returns the log for which the server may write to its object store, with the log's term.
    pub(crate) fn log(&self) -> Option<(String, Term)> {
        self.log.lock().clone()
    }

    /// Fails with the reason if no storage node lists the server.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.trouble.lock().clone().map_or(Ok(()), |(reason, _)| Err(reason))
    }

    /// Announces the server until `shutdown`, and then says that it leaves. Fails if the object store is of another database.
    pub(crate) async fn run(&self, shutdown: &Shutdown) -> Result<(), StorageError> {
        let mut channels = self.connect(Channels::new(), &[]);
        if let Some(address) = self.configured.iter().find(|address| !channels.contains_key(*address)) {
            return Err(StorageError::Options(format!("{address:?} is no address")));
        }
        loop {
            let round = async {
                if self.round(&mut channels).await? {
                    clock::sleep(INTERVAL).await;
                }
                Ok::<(), StorageError>(())
            };
            tokio::select! {
                biased;
                () = shutdown.triggered() => break,
                result = Box::pin(round) => result?,
            }
        }
        self.set_trouble(Some("this page server is stopping".into()));
        self.announce(&channels, true).await;
        Ok(())
    }

    /// Announces the server once. Returns false if the server has just begun to name the group's log, and should say so at once.
    async fn round(&self, channels: &mut Channels) -> Result<bool, StorageError> {
        let (replies, failures): (Vec<_>, Vec<_>) = self.announce(channels, false).await.into_iter().partition(Result::is_ok);
        let replies: Vec<_> = replies.into_iter().flatten().filter_map(|reply| Some((reply.group?, Term(reply.term)))).collect();
        // A restored log has higher terms than the log that it replaces.
        let Some((group, term)) = replies.iter().max_by_key(|(group, term)| (*term, group.as_of)) else {
            self.set_trouble(failures.into_iter().find_map(Result::err));
            return Ok(true);
        };
        *channels = self.connect(std::mem::take(channels), &group.members);
        if let Some((_, known)) = self.log.lock().as_mut().filter(|(log, _)| *log == group.log) {
            *known = (*known).max(*term);
            self.set_trouble(None);
            return Ok(true);
        }
        let is_remembered = self.log().is_none() && self.remembered.as_ref() == Some(&group.log);
        let found = tokio::select! {
            biased;
            // A request that hangs must not hold up the announcements.
            outage = self.objects.down(), if is_remembered => Err(ArchiveError::from(ObjectError::Unavailable { reason: outage.reason })),
            found = Box::pin(names_log(&self.objects, &group.log)) => found,
        };
        match found {
            Ok(true) => {
                *self.log.lock() = Some((group.log.clone(), *term));
                self.note.write(&group.log).await;
            }
            Ok(false) => {
                return Err(StorageError::ObjectStore(format!(
                    "{} does not hold the database of the storage group, whose log is {}: give --object-store the URL that the storage nodes have",
                    self.objects.url(),
                    group.log
                )));
            }
            Err(ArchiveError::Objects(ObjectError::Unavailable { reason })) if is_remembered => {
                if self.serves_from_cache.swap(true, Ordering::Relaxed) {
                    self.set_trouble(None);
                    return Ok(true);
                }
                tracing::info!(reason, "the object store is unavailable: this page server serves its cached pages, and stores nothing yet");
                return Ok(false);
            }
            Err(error) => self.set_trouble(Some(format!("cannot read the object store: {error}"))),
        }
        Ok(self.log().is_none_or(|(log, _)| log != group.log))
    }

    fn set_trouble(&self, reason: Option<String>) {
        let (mut trouble, now) = (self.trouble.lock(), clock::now());
        *trouble = match (trouble.take(), reason) {
            (Some((_, warning)), Some(reason)) if now < warning => Some((reason, warning)),
            (Some(_), Some(reason)) => {
                tracing::warn!(reason, "no storage node lists this page server");
                Some((reason, now + WARNING_AFTER))
            }
            (Some(_), None) => {
                tracing::info!(name = self.server.name, "the storage group lists this page server");
                None
            }
            (None, reason) => reason.map(|reason| (reason, now + WARNING_AFTER)),
        };
    }

    /// Returns channels to the configured nodes and the group's members, and keeps those of `known` that are among them.
    fn connect(&self, mut known: Channels, members: &[v1::MemberAddress]) -> Channels {
        let mut channels = Channels::new();
        for address in self.configured.iter().chain(members.iter().map(|member| &member.address)) {
            if !channels.contains_key(address) {
                channels
                    .extend(known.remove(address).or_else(|| self.connector.connect(address)).map(|channel| (address.clone(), channel)));
            }
        }
        channels
    }

    /// Returns each node's answer to an announcement, or the reason that there is none.
    async fn announce(&self, channels: &Channels, is_leaving: bool) -> Vec<Result<v1::AnnounceReply, String>> {
        let (running, finished_jobs) = (self.jobs.running.load(Ordering::Relaxed), self.jobs.finished.load(Ordering::Relaxed));
        let server = v1::PageServer { running_jobs: running as u32, finished_jobs, ..self.server.clone() };
        let log = match self.log() {
            Some((log, _)) => log,
            None if self.serves_from_cache.load(Ordering::Relaxed) => self.remembered.clone().unwrap_or_default(),
            None => String::new(),
        };
        let request = v1::AnnounceRequest { server: Some(server), log, is_leaving };
        let tell = |(address, channel): (&String, &PeerChannel)| {
            let (address, mut client, request) =
                (address.clone(), v1::members_client::MembersClient::new(channel.clone()), request.clone());
            async move {
                let reply = clock::timeout(TIMEOUT, client.announce(request))
                    .await
                    .unwrap_or_else(|late| Err(Status::unavailable(late.to_string())));
                reply.map(tonic::Response::into_inner).map_err(|status| format!("{address}: {}", status.message()))
            }
        };
        join_all(channels.iter().map(tell).collect::<Vec<_>>()).await
    }
}

fn description(options: &PageServerOptions, listen: SocketAddr) -> v1::PageServer {
    let own_address = || if listen.ip().is_unspecified() { format!(":{}", listen.port()) } else { listen.to_string() };
    v1::PageServer {
        name: options.name.clone().unwrap_or_else(|| format!("{}:{}", options.host, listen.port())),
        address: options.advertise.clone().unwrap_or_else(own_address),
        version: VERSION.into(),
        level: Level::NEWEST.0,
        started_us: clock::wall().as_micros() as u64,
        job_memory_bytes: options.job_memory_bytes,
        job_slots: options.job_slots,
        ..Default::default()
    }
}
