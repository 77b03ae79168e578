//! The archive read in order: the view that a checkpoint and the changes after it lead to.
//!
//! Nothing is certified again, so every version gets the same database out of the same archive.

use std::time::{Duration, UNIX_EPOCH};

use prost::Message;
use quire_kit::task;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, View};

use super::names::{CheckpointName, Listing};
use super::restore::RestoreError;
use super::segment_descriptions::Descriptions;
use super::{checkpoint, encoding, names, queue};

/// Up to where to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreTarget {
    /// Everything that was archived.
    Newest,
    /// This LSN and no later one.
    Lsn(Lsn),
    /// Everything that was committed by then.
    Time(LogTime),
}

impl RestoreTarget {
    fn includes(self, lsn: u64, at_us: u64) -> bool {
        match self {
            RestoreTarget::Newest => true,
            RestoreTarget::Lsn(to) => lsn <= to.0,
            RestoreTarget::Time(to) => at_us <= to.0,
        }
    }
}

/// Who is told what was decided, by LSN; each time with the view that it led to.
pub(crate) trait Follower: Send + 'static {
    fn follow(&mut self, view: &View, changes: &[Change], rows: Vec<v1::DecidedRows>, bytes: usize) -> Result<(), RestoreError>;
}

/// For who only wants the view.
pub(crate) struct Nobody;

impl Follower for Nobody {
    fn follow(&mut self, _: &View, _: &[Change], _: Vec<v1::DecidedRows>, _: usize) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// A state of the database, and who is told of it.
pub(crate) struct Replay<F> {
    pub(crate) view: View,
    pub(crate) at: LogTime,
    pub(crate) follower: F,
}

impl<F: Follower> Replay<F> {
    /// Before everything.
    pub(crate) fn new(follower: F) -> Replay<F> {
        Replay { view: View::default(), at: LogTime(0), follower }
    }

    /// Takes a checkpoint into an empty database; without one it stays empty.
    pub(crate) async fn begin(mut self, objects: &Objects, log: &str, from: Option<&CheckpointName>) -> Result<Replay<F>, RestoreError> {
        let Some(from) = from else { return Ok(self) };
        let done = checkpoint::read_done(objects, from).await?;
        for number in 0..done.parts as usize {
            self = self.take_all(read(objects, &names::part(&from.prefix, number), log).await?).await?;
        }
        if !done.segments.is_empty() {
            let mut descriptions = Descriptions::default();
            for key in &done.described_in {
                descriptions.add(read(objects, key, log).await?);
            }
            let missing = || RestoreError::Archive(format!("{} names segments that are described nowhere", from.prefix));
            let changes = descriptions.take(&done.segments).ok_or_else(missing)?;
            self = self.take_all(vec![v1::Decided { lsn: done.lsn, at_us: done.at_us, changes, ..Default::default() }]).await?;
        }
        // A database without anything in it has no parts.
        (self.view.lsn, self.at) = (from.lsn, LogTime(done.at_us));
        Ok(self)
    }

    /// Takes the changes after that, up to the target.
    pub(crate) async fn go_on(
        mut self,
        objects: &Objects,
        log: &str,
        listing: &Listing,
        target: RestoreTarget,
    ) -> Result<Replay<F>, RestoreError> {
        for changes in &listing.changes {
            let reached = self.view.lsn;
            if target == RestoreTarget::Lsn(reached) {
                break;
            }
            if changes.last <= reached {
                continue;
            }
            if changes.first.0 > reached.0 + 1 {
                return Err(RestoreError::Hole { after: reached, at: shown(self.at), next: changes.first });
            }
            let new = read(objects, &changes.key, log).await?;
            let is_over;
            (self, is_over) = self.take_up_to(new, target).await?;
            if is_over {
                break;
            }
        }
        Ok(self)
    }

    /// Takes what is new among these, up to the target; whether that was before their end.
    pub(crate) async fn take_up_to(self, mut decided: Vec<v1::Decided>, target: RestoreTarget) -> Result<(Replay<F>, bool), RestoreError> {
        decided.retain(|decided| decided.lsn > self.view.lsn.0);
        let within = decided.iter().take_while(|decided| target.includes(decided.lsn, decided.at_us)).count();
        let is_over = within < decided.len();
        decided.truncate(within);
        Ok((self.take_all(decided).await?, is_over))
    }

    async fn take_all(mut self, decided: Vec<v1::Decided>) -> Result<Replay<F>, RestoreError> {
        task::blocking(move || {
            decided.into_iter().try_for_each(|decided| self.take(decided))?;
            Ok(self)
        })
        .await
    }

    fn take(&mut self, decided: v1::Decided) -> Result<(), RestoreError> {
        let v1::Decided { lsn, at_us, changes, rows, .. } = decided;
        let damaged = |what: &dyn std::fmt::Display| RestoreError::Archive(format!("what was decided at LSN {lsn} is damaged: {what}"));
        if changes.iter().filter_map(queue::added).ne(rows.iter().map(queue::batch)) {
            return Err(damaged(&"it has other rows than it says"));
        }
        let bytes = changes.iter().map(Message::encoded_len).sum::<usize>() + rows.iter().map(|r| r.rows.len()).sum::<usize>();
        let changes = changes.into_iter().map(Change::try_from).collect::<Result<Vec<_>, _>>().map_err(|error| damaged(&error))?;
        self.view.apply(Lsn(lsn), &changes);
        self.at = LogTime(at_us);
        self.follower.follow(&self.view, &changes, rows, bytes)
    }
}

async fn read(objects: &Objects, key: &str, log: &str) -> Result<Vec<v1::Decided>, RestoreError> {
    let part: v1::ArchivePart = encoding::read(objects, key).await?;
    match part.log == log {
        true => Ok(part.decided),
        false => Err(RestoreError::Archive(format!("{key} is of the log {}", part.log))),
    }
}

/// The newest checkpoint that is not past the target; `None` when there is none and the changes, of which `first` is the first, begin with the
/// log.
pub(crate) async fn base(
    objects: &Objects,
    listing: &Listing,
    first: Option<Lsn>,
    target: RestoreTarget,
) -> Result<Option<CheckpointName>, RestoreError> {
    for checkpoint in listing.checkpoints.iter().rev() {
        let at_us = match target {
            RestoreTarget::Time(_) => checkpoint::read_done(objects, checkpoint).await?.at_us,
            RestoreTarget::Newest | RestoreTarget::Lsn(_) => 0,
        };
        if target.includes(checkpoint.lsn.0, at_us) {
            return Ok(Some(checkpoint.clone()));
        }
    }
    if first == Some(Lsn(1)) {
        return Ok(None);
    }
    let begins = match listing.checkpoints.first() {
        Some(first) => format!("it begins at LSN {} ({})", first.lsn, shown(LogTime(checkpoint::read_done(objects, first).await?.at_us))),
        None => "it begins with its first checkpoint, which a storage group writes within seconds".to_string(),
    };
    Err(RestoreError::Unreachable(begins))
}

/// A time as people write it.
pub(crate) fn shown(at: LogTime) -> String {
    humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_micros(at.0)).to_string()
}
