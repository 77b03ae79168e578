//! Whether an object store is the one of this node's database.
//!
//! A store names the logs that may use it: the first one in `quire/log`, restored ones in `quire/timelines`. A new group claims `quire/log`
//! before it forms, and takes the log's name from that claim. Every node looks for its log's name at each start and before it joins a
//! group, and writes or deletes nothing in the store until it has found the name.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quire_kit::{random, task};
use quire_objects::{ObjectError, Objects, WriteLock};
use quire_types::View;

use super::ArchiveError;
use super::names::ArchiveKeys;
use super::restore::key_of;
use super::timelines::{self, Timeline, Timelines};
use crate::replica::PublishedState;
use crate::store::{Family, OrderedStore, StoreFailure, Write};

/// The `meta` key that stores the log's name, a space, and the URL of the object store that passed the last identity check.
const LAST_CHECK: &[u8] = b"store";

/// Checks that the object store belongs to this node's log, and blocks writes until then.
pub(crate) struct Identity {
    /// The object store handle that bypasses the write lock, because a new log must write its name to the store before the ownership check
    /// can pass.
    objects: Objects,
    store: Arc<dyn OrderedStore>,
    published: Arc<PublishedState>,
    write_lock: WriteLock,
    /// The name of the log that the object store is known to belong to.
    checked: Mutex<Option<String>>,
    is_forgotten: AtomicBool,
}

/// The reason that the object store could not be confirmed to belong to this node's log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    /// The object store belongs to another database, so the node must not run. The message says what to do.
    #[error("{0}")]
    WrongStore(String),
    /// The object store at this URL had the log's name and now has none, most likely because a file system is not mounted.
    #[error("the object store has lost quire/log")]
    Emptied,
    /// The log comes from a version that did not record the log's name in the object store, and the leader has not recorded it yet.
    #[error("the leader has not claimed the object store yet")]
    Unclaimed,
    /// The object store did not answer. The caller may retry.
    #[error(transparent)]
    Unanswered(#[from] ArchiveError),
}

impl From<ObjectError> for CheckError {
    fn from(error: ObjectError) -> CheckError {
        CheckError::Unanswered(error.into())
    }
}

impl From<StoreFailure> for CheckError {
    fn from(error: StoreFailure) -> CheckError {
        CheckError::Unanswered(error.into())
    }
}

/// This node's role in the Raft group when it checks its object store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role<'a> {
    /// This node is the leader, and so may record the log's name in an object store that belongs to no log yet.
    Leader,
    /// This node is not the leader.
    Follower,
    /// This node is about to join a storage group, another node of which has found the log's name in the object store at the URL
    /// `others_use`.
    Joining { others_use: &'a str },
}

impl Identity {
    pub(crate) fn new(objects: Objects, store: Arc<dyn OrderedStore>, published: Arc<PublishedState>) -> Identity {
        let write_lock = WriteLock::closed(unchecked(&objects));
        Identity { objects, store, published, write_lock, checked: Mutex::default(), is_forgotten: AtomicBool::new(false) }
    }

    /// Returns the object store handle for the rest of the node, on which puts and deletes fail until the store is confirmed to belong to
    /// this node's log.
    pub(crate) fn guarded_objects(&self) -> Objects {
        self.objects.behind(self.write_lock.clone())
    }

    /// Returns the name of the log that the object store is known to belong to.
    pub(crate) fn checked_log(&self) -> Option<String> {
        self.checked.lock().clone()
    }

    /// Whether an operator has declared this node's log permanently gone.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.is_forgotten.load(Ordering::Relaxed)
    }

    /// Records whether an operator has declared this node's log permanently gone. Returns the previous value.
    pub(crate) fn set_forgotten(&self, is_forgotten: bool) -> bool {
        self.is_forgotten.swap(is_forgotten, Ordering::Relaxed)
    }

    /// Records a new log as the owner of the object store, and returns the log's name. A second call, also after a restart, returns the
    /// same name.
    pub(crate) async fn claim(&self) -> Result<String, CheckError> {
        if let Some(log) = self.checked_log() {
            return Ok(log);
        }
        let log = last_check(self.store.as_ref())?.map_or_else(|| format!("{:032x}", random::u128()), |(log, _)| log);
        let mut owner = timelines::first(&self.objects).await?;
        if owner.is_none() {
            // The first released version wrote segments and no name.
            if !self.objects.list("segments").await?.is_empty() || !ArchiveKeys::logs(&self.objects).await?.is_empty() {
                return Err(self.taken("another database"));
            }
            // Durable first: after a crash the node must recognize its own claim.
            self.record(&log, "").await?;
            owner = timelines::claim(&self.objects, &log).await?;
        }
        match owner {
            Some(owner) if owner == log => {
                self.pass(&log).await?;
                tracing::info!(log, objects = self.objects.url(), "a new, empty database begins in the object store");
                Ok(log)
            }
            Some(owner) => Err(self.taken(&format!("the database with the log {owner}"))),
            None => Err(CheckError::Unclaimed),
        }
    }

    /// Checks that the object store belongs to the log. From then on the node may write there.
    pub(crate) async fn check(&self, log: &str, role: Role<'_>) -> Result<(), CheckError> {
        if self.checked_log().as_deref() == Some(log) {
            return Ok(());
        }
        if self.checked.lock().take().is_some() {
            self.write_lock.close(unchecked(&self.objects));
        }
        let result = self.check_owner(log, role).await;
        if let Err(error) = &result {
            // Writers get the store's own error, since it may point to wrong credentials.
            self.write_lock.close(match error {
                CheckError::Unanswered(ArchiveError::Objects(error)) => error.clone(),
                _ => unchecked(&self.objects),
            });
            // Another check may have passed meanwhile.
            if self.checked_log().as_deref() == Some(log) {
                self.write_lock.open();
            }
        }
        result
    }

    async fn check_owner(&self, log: &str, role: Role<'_>) -> Result<(), CheckError> {
        // Take the view before reading the store, so that everything the view references is already stored.
        let (view, terms) = (self.published.view(), self.published.agreed().terms());
        let first = timelines::first(&self.objects).await?;
        if first.as_deref() == Some(log) || self.names_as_restored(log).await? {
            return self.pass(log).await;
        }
        let last_url = last_check(self.store.as_ref())?.filter(|(checked, _)| checked == log).map(|(_, url)| url);
        if self.has_data_of(log, &view).await? {
            return self.adopt(log).await;
        }
        if let Some(owner) = first {
            return Err(self.mismatch(log, &format!("belongs to the database with the log {owner}"), last_url, role));
        }
        if last_url.as_deref() == Some(self.objects.url()) {
            return Err(CheckError::Emptied);
        }
        let has_segments = view.tables.values().any(|rows| !rows.segments.is_empty());
        let has_stored = has_segments || terms.archived > terms.gap || Timeline::of(terms.term) != Timeline::default();
        match role {
            Role::Leader if !has_stored && last_url.is_none() => self.adopt(log).await,
            Role::Follower if !has_stored && last_url.is_none() => Err(CheckError::Unclaimed),
            Role::Leader | Role::Follower | Role::Joining { .. } => Err(self.mismatch(log, "holds no database", last_url, role)),
        }
    }

    async fn names_as_restored(&self, log: &str) -> Result<bool, ArchiveError> {
        let mut timelines = Timelines::default();
        timelines.read(&self.objects).await?;
        Ok(timelines.is_restored(log))
    }

    /// Whether the store contains this log's archive or segments. That identifies the store of a released version that did not record the
    /// log's name.
    async fn has_data_of(&self, log: &str, view: &View) -> Result<bool, ObjectError> {
        let listing = ArchiveKeys::of(log).list(&self.objects).await?;
        if !listing.changes.is_empty() || !listing.checkpoints.is_empty() {
            return Ok(true);
        }
        let named: HashSet<String> = view.segments().map(|segment| key_of(segment)).collect();
        Ok(!named.is_empty() && self.objects.list("segments").await?.iter().any(|object| named.contains(&object.key)))
    }

    /// Records a log as the owner of the object store, for a log from a released version that did not do so.
    async fn adopt(&self, log: &str) -> Result<(), CheckError> {
        if let Some(other) = timelines::claim(&self.objects, log).await?.filter(|first| first != log) {
            tracing::warn!(other, objects = self.objects.url(), "two databases share one object store: neither removes orphans there");
        }
        self.pass(log).await
    }

    async fn pass(&self, log: &str) -> Result<(), CheckError> {
        self.record(log, self.objects.url()).await?;
        *self.checked.lock() = Some(log.to_string());
        self.write_lock.open();
        Ok(())
    }

    async fn record(&self, log: &str, url: &str) -> Result<(), StoreFailure> {
        if last_check(self.store.as_ref())?.is_some_and(|last| last.0 == log && last.1 == url) {
            return Ok(());
        }
        let (store, write) = (self.store.clone(), Write::Put(Family::Meta, LAST_CHECK.into(), format!("{log} {url}").into_bytes().into()));
        task::blocking(move || store.write(vec![write]).and_then(|()| store.sync())).await
    }

    fn taken(&self, owner: &str) -> CheckError {
        CheckError::WrongStore(format!(
            "{} belongs to {owner}, and the data directories are empty. If that database has lost its disks, bring it back with `quire restore` \
             (docs/operating/backup.md). A new database needs a prefix of its own (docs/operating/wrong-store.md)",
            self.objects.url()
        ))
    }

    fn mismatch(&self, log: &str, found: &str, last_url: Option<String>, role: Role<'_>) -> CheckError {
        let hint = match (role, last_url.filter(|url| !url.is_empty())) {
            (Role::Joining { others_use }, _) => format!(" Another node of the group uses {others_use}."),
            (_, Some(url)) => format!(" This node last used {url}."),
            (_, None) => String::new(),
        };
        CheckError::WrongStore(format!(
            "{} {found}, and this node is of the database with the log {log}.{hint} Correct --object-store, or the store's endpoint \
             (docs/operating/wrong-store.md)",
            self.objects.url()
        ))
    }
}

/// Whether an object store names a log as one of its own, or has the log's archive. A page server, which has no log, checks this.
pub(crate) async fn names_log(objects: &Objects, log: &str) -> Result<bool, ArchiveError> {
    let mut timelines = Timelines::default();
    timelines.read(objects).await?;
    if timelines::first(objects).await?.as_deref() == Some(log) || timelines.is_restored(log) {
        return Ok(true);
    }
    let listing = ArchiveKeys::of(log).list(objects).await?;
    Ok(!listing.changes.is_empty() || !listing.checkpoints.is_empty())
}

/// Returns the record by which a node knows its log's name before the log does, so that every owner of a log in a bucket makes the same
/// claim.
pub(crate) fn note_name(log: &str) -> Write {
    Write::Put(Family::Meta, LAST_CHECK.into(), format!("{log} ").into_bytes().into())
}

fn unchecked(objects: &Objects) -> ObjectError {
    ObjectError::Unavailable { reason: format!("this node has not found its database in {} yet", objects.url()) }
}

/// Returns the log name and object store URL of the last ownership check that passed. The URL is empty if the attempt to record the log's
/// name in the store has an unknown outcome.
pub(crate) fn last_check(store: &dyn OrderedStore) -> Result<Option<(String, String)>, StoreFailure> {
    let Some(bytes) = store.get(Family::Meta, LAST_CHECK)? else { return Ok(None) };
    Ok(String::from_utf8_lossy(&bytes).split_once(' ').map(|(log, url)| (log.to_string(), url.to_string())))
}
