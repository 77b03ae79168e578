//! Finds what comes next in the primary's archive.
//!
//! The objects of two leaders of the primary may overlap, so the next commit is not always in an object with a later name.

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::Lsn;

use super::FollowError;
use super::copies::adds_segments;
use crate::archive::names::{ArchiveKeys, ChangesName, CheckpointName, Listing};
use crate::archive::replay::{ReadAhead, RestoreTarget, base, unbroken_run};
use crate::archive::restore::RestoreError;

/// The number of applied objects that a poll lists again. A new leader uploads again from some seconds back.
const LISTED_AGAIN: usize = 32;
/// The most objects, and about the most of their bytes, that are read at once.
const READ_OBJECTS_MAX: usize = 32;
const READ_BYTES_MAX: u64 = 8 << 20;
/// The size at which an entry of the standby's log is closed.
pub(super) const ENTRY_BYTES: usize = 4 << 20;
/// How long the primary's heartbeat may name commits that no poll finds, before the archive is listed from a checkpoint on.
const LIST_ALL_AFTER: Duration = Duration::from_secs(2);
/// How long that may last before a later checkpoint counts as the only way on. A checkpoint is often a second ahead of the changes.
const GAP_AFTER: Duration = Duration::from_secs(10);

/// What a standby asks of its primary's archive.
pub(super) struct Question<'a> {
    pub(super) objects: &'a Objects,
    pub(super) log: &'a str,
    /// The level of the standby's log.
    pub(super) level: Level,
    pub(super) applied: Lsn,
    /// The last LSN that the primary is known to have.
    pub(super) known: Lsn,
    /// The last commit that may be applied now.
    pub(super) target: RestoreTarget,
    /// Whether there will be no later question, so that nothing may be left to one.
    pub(super) is_last: bool,
}

/// What a standby does next.
pub(super) enum Next {
    Commits(Vec<v1::Decided>),
    Checkpoint(CheckpointName),
    Nothing,
}

/// What a standby has listed and read of its primary's archive.
#[derive(Default)]
pub(super) struct Cursor {
    /// The first LSN of the objects that a poll lists; `None` before the first listing.
    from: Option<Lsn>,
    /// The listed objects with commits that are not applied.
    listed: Vec<ChangesName>,
    /// The commits that are read and not applied.
    read: VecDeque<v1::Decided>,
    /// Since when the primary is known to have commits that the archive does not show.
    behind_since: Option<Instant>,
}

impl Cursor {
    /// Returns the next commit, if it has been read.
    pub(super) fn waiting(&self) -> Option<&v1::Decided> {
        self.read.front()
    }

    pub(super) fn last_listed(&self) -> Lsn {
        self.listed.iter().map(|changes| changes.last).max().unwrap_or_default()
    }

    pub(super) async fn next(&mut self, question: &Question<'_>) -> Result<Next, FollowError> {
        let applied = question.applied;
        self.read.retain(|decided| decided.lsn > applied.0);
        self.listed.retain(|changes| changes.last > applied);
        if self.waiting().is_some_and(|next| next.lsn != applied.0 + 1) {
            self.read.clear();
        }
        if matches!(question.target, RestoreTarget::Lsn(last) if last <= applied) {
            return Ok(Next::Nothing);
        }
        if self.read.is_empty() {
            if !self.continues(applied)
                && let Some(checkpoint) = self.list(question).await?
            {
                return Ok(Next::Checkpoint(checkpoint));
            }
            self.read_listed(question).await?;
        }
        Ok(self.take_due(question.target))
    }

    fn continues(&self, applied: Lsn) -> bool {
        self.listed.first().is_some_and(|changes| changes.first.0 <= applied.0 + 1)
    }

    /// Lists the archive. Returns a checkpoint if the standby is to begin from one.
    async fn list(&mut self, question: &Question<'_>) -> Result<Option<CheckpointName>, FollowError> {
        let Question { objects, applied, is_last, .. } = *question;
        let names = ArchiveKeys::of(question.log);
        if question.known <= applied {
            self.behind_since = None;
        }
        let behind =
            if question.known > applied { clock::since(*self.behind_since.get_or_insert_with(clock::now)) } else { Duration::ZERO };
        if let Some(from) = self.from.filter(|_| !is_last && applied > Lsn(0)) {
            self.keep(names.changes_from(objects, from).await?, applied);
            if self.continues(applied) || (self.listed.is_empty() && behind < LIST_ALL_AFTER) {
                return Ok(None);
            }
        }
        let checkpoints = names.checkpoints(objects).await?;
        if applied == Lsn(0)
            && let Some(checkpoint) = newest_due(question, checkpoints.checkpoints.clone()).await?
        {
            return Ok(Some(checkpoint));
        }
        let Listing { checkpoints, changes, .. } = names.with_changes(objects, checkpoints, applied).await?;
        self.keep(changes, applied);
        if self.continues(applied) || (self.listed.is_empty() && behind < GAP_AFTER && !is_last) {
            return Ok(None);
        }
        if let Some(next) = self.listed.first().filter(|_| checkpoints.iter().all(|checkpoint| checkpoint.lsn <= applied)) {
            return Err(FollowError::Unusable(format!("the archive lacks the commits between LSN {applied} and {}", next.key)));
        }
        Ok(newest_due(question, checkpoints).await?.filter(|checkpoint| checkpoint.lsn > applied))
    }

    fn keep(&mut self, mut changes: Vec<ChangesName>, applied: Lsn) {
        let first_needed = changes.iter().position(|changes| changes.last > applied).unwrap_or(changes.len());
        let from = changes.get(first_needed.saturating_sub(LISTED_AGAIN)).map(|changes| changes.first.min(applied));
        self.from = from.or(self.from).or(Some(Lsn(0)));
        changes.retain(|changes| changes.last > applied);
        self.listed = changes;
    }

    /// Reads the first listed objects, as far as they continue the standby's commits.
    async fn read_listed(&mut self, question: &Question<'_>) -> Result<(), FollowError> {
        let (run, _) = unbroken_run(&self.listed, question.applied, RestoreTarget::Newest);
        let mut bytes = 0;
        let fits = |changes: &&ChangesName| {
            let has_room = bytes < READ_BYTES_MAX;
            bytes += changes.bytes;
            has_room
        };
        let keys: VecDeque<_> =
            run.into_iter().take(READ_OBJECTS_MAX).take_while(fits).map(|changes| (changes.key.clone(), changes.bytes)).collect();
        let mut parts = ReadAhead::new(question.objects, question.log, keys).up_to(question.level);
        loop {
            match parts.read_next().await {
                Ok(Some(decided)) => {
                    let last = self.read.back().map_or(question.applied.0, |last| last.lsn);
                    self.read.extend(decided.into_iter().filter(|decided| decided.lsn > last));
                    self.behind_since = None;
                }
                // The commits before a damaged object are applied first.
                Err(error) if self.read.is_empty() => return Err(error.into()),
                Ok(None) | Err(_) => return Ok(()),
            }
        }
    }

    /// Takes the commits for one entry. A commit without segments does not wait for the copies of later ones.
    fn take_due(&mut self, target: RestoreTarget) -> Next {
        let copies = self.waiting().is_some_and(adds_segments);
        let mut bytes = 0;
        let mut taken = vec![];
        while bytes < ENTRY_BYTES
            && let Some(decided) = self.read.pop_front_if(|next| target.includes(next.lsn, next.at_us) && (copies || !adds_segments(next)))
        {
            bytes += decided.encoded_len();
            taken.push(decided);
        }
        if taken.is_empty() { Next::Nothing } else { Next::Commits(taken) }
    }
}

/// Returns the newest of some checkpoints that may be applied now.
pub(super) async fn newest_due(question: &Question<'_>, checkpoints: Vec<CheckpointName>) -> Result<Option<CheckpointName>, FollowError> {
    match base(question.objects, &Listing { checkpoints, ..Listing::default() }, None, question.target).await {
        Err(RestoreError::Unreachable(_)) => Ok(None),
        found => Ok(found?),
    }
}
