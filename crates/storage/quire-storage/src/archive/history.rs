//! Finds which commits changed which tables, by reading the queue and the archive backwards within an interactive time budget.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quire_kit::task;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{Change, Event, LogTime, Lsn, TableId};

use super::names::ArchiveKeys;
use super::queue;
use super::replay::ReadAhead;
use super::restore::RestoreError;
use crate::store::OrderedStore;

/// The maximum number of history events in one reply: about a megabyte.
pub(crate) const EVENTS_MAX: usize = 20_000;
/// The maximum number of archive objects read for one history request. This limit and the byte limit each allow about a second.
const OBJECTS_MAX: usize = 2048;
const BYTES_MAX: u64 = 64 << 20;
/// The number of checkpoints that a history search goes back: more than a day of a quiet log, and ten list requests for a busy one.
const CHECKPOINTS_MAX: usize = 32;

/// A search for the history events of some tables, from newer commits to older ones.
pub(crate) struct HistorySearch {
    pub(crate) tables: BTreeSet<TableId>,
    /// The LSN above which a backward search of table history ends.
    pub(crate) horizon: Lsn,
    /// The LSN of the newest commit that the history search has not examined yet.
    pub(crate) next: Lsn,
    pub(crate) events: Vec<Event>,
}

impl HistorySearch {
    /// Searches the log backwards for table history events until the oldest readable LSN, a limit, or a hole in the archive. In the result,
    /// `next` is 0 if nothing is left to search.
    pub(crate) async fn run(mut self, store: Arc<dyn OrderedStore>, objects: &Objects, log: &str) -> Result<HistorySearch, RestoreError> {
        // Read the queue first: anything that has left it by then appears in the listing.
        let first = Lsn(self.next.0.saturating_sub(EVENTS_MAX as u64));
        self = task::blocking(move || {
            let queued = queue::between(store.as_ref(), first, self.next)?;
            self.take(queued)
        })
        .await?;
        let names = ArchiveKeys::of(log);
        let listing = names.checkpoints(objects).await?;
        let from = listing.checkpoints.iter().map(|checkpoint| checkpoint.lsn).filter(|lsn| *lsn < self.next).nth_back(CHECKPOINTS_MAX);
        let listing = names.with_changes(objects, listing, from.unwrap_or(Lsn(0))).await?;
        let (mut unread, mut bytes) = (VecDeque::new(), 0);
        for changes in listing.changes.iter().rev().filter(|changes| changes.first <= self.next && changes.last > self.horizon) {
            if unread.len() < OBJECTS_MAX && bytes < BYTES_MAX {
                bytes += changes.bytes;
                unread.push_back((changes.key.clone(), changes.bytes));
            }
        }
        let mut parts = ReadAhead::new(objects, log, unread);
        while self.events.len() < EVENTS_MAX
            && let Some(decided) = parts.read_next().await?
        {
            self = task::blocking(move || self.take(decided)).await?;
        }
        if self.next <= self.horizon || from.is_none() && listing.first_change().is_some_and(|first| self.next < first) {
            self.next = Lsn(0);
        }
        Ok(self)
    }

    fn take(mut self, decided: Vec<v1::Decided>) -> Result<HistorySearch, RestoreError> {
        for v1::Decided { lsn, at_us, changes, .. } in decided.into_iter().rev() {
            if lsn != self.next.0 || self.next <= self.horizon || self.events.len() >= EVENTS_MAX {
                continue;
            }
            let changes = changes.into_iter().map(Change::try_from).collect::<Result<Vec<_>, _>>();
            let changes = changes.map_err(|error| RestoreError::Archive(format!("what was decided at LSN {lsn} is damaged: {error}")))?;
            self.events
                .extend(Event::all(self.next, LogTime(at_us), &changes).into_iter().filter(|event| self.tables.contains(&event.table)));
            self.next.0 -= 1;
        }
        Ok(self)
    }
}
