//! The commits in a log store that the archive lacks, for a restore and a verification. The log's owner may be running.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::EntryOf;
use quire_kit::task;
use quire_objects::Objects;
use quire_proto::v1::wal_batch::Kind;
use quire_types::{Lsn, Term, View};

use super::LogStoreError;
use super::chain::{self, Outline};
use super::directory::OpenLog;
use crate::archive::names::ArchiveKeys;
use crate::archive::{identity, timelines, upload};
use crate::raft::Group;
use crate::raft::agreed::SharedLogStatus;
use crate::raft::codec::decode;
use crate::raft::log_store::index_key;
use crate::raft::state_machine::StateMachine;
use crate::readers::Readers;
use crate::replica::PublishedState;
use crate::retired::RetiredSegments;
use crate::store::{Family, OrderedStore};

/// How often the log is read while its owner keeps deleting what is being read.
const ATTEMPTS: usize = 3;
/// The number of Raft entries that are in memory at once.
const ENTRIES_AT_ONCE: usize = 16;

/// A reader of the log store of a database.
pub(crate) struct UnarchivedReader<'a> {
    pub(crate) objects: &'a Objects,
    /// The log store's URL, if it is not the object store.
    pub(crate) log_store: Option<&'a str>,
    /// The name of the wanted log; `None` for any log of the object store.
    pub(crate) log: Option<&'a str>,
    /// A directory that is made and removed.
    pub(crate) scratch: &'a Path,
    /// Whether the commits are added to the archive.
    pub(crate) archives: bool,
}

/// What a log store has beyond the archive.
#[derive(Default)]
pub(crate) struct Unarchived {
    /// The database after the last readable commit, if the archive did not have that commit.
    pub(crate) view: Option<Arc<View>>,
    /// The reason why the log could not be read to its end.
    pub(crate) damage: Option<String>,
}

impl UnarchivedReader<'_> {
    pub(crate) async fn read(&self) -> Result<Unarchived, LogStoreError> {
        let log_store = self.log_store.map_or_else(|| Ok(self.objects.clone()), Objects::open_existing)?;
        let mut outline = Outline::list(&log_store).await?;
        let mut attempts = 1;
        loop {
            let unarchived = match self.wanted_log(&log_store, &outline).await {
                Ok(Some(name)) => Box::pin(self.replay(&log_store, &outline, &name)).await?,
                Ok(None) => return Ok(Unarchived::default()),
                Err(error @ LogStoreError::Damaged { .. }) => Unarchived { view: None, damage: Some(error.to_string()) },
                Err(error) => return Err(error),
            };
            if unarchived.damage.is_none() || attempts == ATTEMPTS {
                return Ok(unarchived);
            }
            let read = std::mem::replace(&mut outline, Outline::list(&log_store).await?);
            if read.state == outline.state {
                return Ok(unarchived);
            }
            attempts += 1;
        }
    }

    /// Returns the name of the log store's log, if that is the wanted one and still kept there.
    async fn wanted_log(&self, log_store: &Objects, outline: &Outline) -> Result<Option<String>, LogStoreError> {
        let refuse_if_named = |reason: &str| match self.log_store {
            Some(_) => Err(LogStoreError::Refused(format!("{} {reason}", log_store.url()))),
            None => Ok(None),
        };
        let last = match (outline.last_batch(log_store).await, outline.batches.first()) {
            // Any batch has the log's name.
            (Err(LogStoreError::Damaged { .. }), Some(first)) => Some(chain::read_batch(log_store, first).await?),
            (last, _) => last?,
        };
        let Some(last) = last else { return refuse_if_named("has no log") };
        if !identity::names_log(self.objects, &last.log).await? {
            return refuse_if_named(&format!("has the log {}, which is not of {}", last.log, self.objects.url()));
        }
        let is_unfinished = last.kind() == Kind::Import
            && outline.state.as_ref().map(|state| state.number) != outline.batches.last().map(|last| last.number);
        let is_wanted = match self.log {
            Some(wanted) => wanted == last.log,
            None => !timelines::is_forgotten(self.objects, &last.log).await?,
        };
        Ok((is_wanted && !is_unfinished).then_some(last.log))
    }

    async fn replay(&self, log_store: &Objects, outline: &Outline, name: &str) -> Result<Unarchived, LogStoreError> {
        std::fs::create_dir_all(self.scratch)?;
        let log = OpenLog::open(self.scratch)?;
        let replayed = async {
            let damage = match outline.read(log_store, Some(&log.store)).await {
                Ok(_) => None,
                Err(error @ LogStoreError::Damaged { .. }) => Some(error.to_string()),
                Err(error) => return Err(error),
            };
            let published = apply_all(&log.store).await?;
            let listing = ArchiveKeys::of(name).list(self.objects).await?;
            let archived = listing.changes.iter().map(|changes| changes.last).fold(published.agreed().terms().archived, Lsn::max);
            let view = Some(published.view()).filter(|view| view.lsn > archived);
            if self.archives && view.is_some() {
                self.archive(&log.store, name, archived, published.agreed()).await?;
            }
            Ok(Unarchived { view, damage })
        };
        let replayed = Box::pin(replayed).await;
        log.close().await;
        std::fs::remove_dir_all(self.scratch)?;
        replayed
    }

    async fn archive(
        &self,
        store: &Arc<dyn OrderedStore>,
        name: &str,
        mut after: Lsn,
        agreed: &SharedLogStatus,
    ) -> Result<(), LogStoreError> {
        loop {
            let store = store.clone();
            let log = name.to_string();
            let agreed = agreed.clone();
            let Some(part) = task::blocking(move || upload::gather(store.as_ref(), log, after, &agreed)).await? else { return Ok(()) };
            // No leader has term 0, so a running owner never meets this key. Another restore puts the same changes.
            self.objects.put_if_absent(&ArchiveKeys::of(name).changes(part.first, part.last, Term(0)), part.bytes).await?;
            after = part.last;
        }
    }
}

/// Applies the entries of a store's log to its state. All of them are committed, since the only voter has flushed them.
async fn apply_all(store: &Arc<dyn OrderedStore>) -> Result<Arc<PublishedState>, LogStoreError> {
    let published = Arc::new(PublishedState::default());
    // Delta rows stay until they are archived, however short the retention is.
    let retired = Arc::new(RetiredSegments::new(Readers::new(Duration::ZERO)));
    let machine = StateMachine::load(store.clone(), published.clone(), Duration::ZERO, retired);
    let mut machine = machine.map_err(|error| LogStoreError::Local(error.to_string()))?;
    loop {
        let next = machine.applied_state().await?.0.map_or(0, |last| last.index + 1);
        let pairs = store.scan(Family::Log, &index_key(next), None, ENTRIES_AT_ONCE)?;
        if pairs.is_empty() {
            return Ok(published);
        }
        let entries: Vec<io::Result<_>> =
            pairs.iter().map(|(_, bytes)| decode::<EntryOf<Group>>(bytes).map(|entry| (entry, None))).collect();
        machine.apply(stream::iter(entries)).await?;
    }
}
