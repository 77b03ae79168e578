//! Replays the archive: builds the view from a checkpoint and the changes after it.
//!
//! Nothing is certified again, so every version gets the same database from the same archive.

use std::collections::VecDeque;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use quire_kit::task;
use quire_log::Level;
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, View};

use super::names::{ArchiveKeys, ChangesName, CheckpointName, Listing};
use super::restore::RestoreError;
use super::segment_descriptions::Descriptions;
use super::{checkpoint, encoding, names, queue};

/// The number of archive objects fetched concurrently. A store answers that many about as fast as one.
const READ_AT_ONCE: usize = 64;
/// The byte limit on the archive objects that are fetched concurrently during replay. Once it is reached, further objects wait for the next
/// round.
const READ_AT_ONCE_BYTES: u64 = 32 << 20;
/// The number of checkpoints whose times are read concurrently. A day of history has hundreds.
const TIMES_READ_AT_ONCE: usize = 16;

/// The point up to which a database is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreTarget {
    /// Restore everything that was archived.
    Newest,
    /// Restore up to and including this LSN.
    Lsn(Lsn),
    /// Restore everything committed at or before this time.
    Time(LogTime),
}

impl RestoreTarget {
    pub(crate) fn includes(self, lsn: u64, at_us: u64) -> bool {
        match self {
            RestoreTarget::Newest => true,
            RestoreTarget::Lsn(to) => lsn <= to.0,
            RestoreTarget::Time(to) => at_us <= to.0,
        }
    }
}

/// An observer of an archive replay, called for each LSN with the changes and the resulting view.
pub(crate) trait ReplayObserver: Send + 'static {
    fn follow(&mut self, view: &View, changes: &[Change], rows: Vec<v1::DecidedRows>, bytes: usize) -> Result<(), RestoreError>;
}

/// A replay observer that does nothing, for callers that need only the final view.
pub(crate) struct NoObserver;

impl ReplayObserver for NoObserver {
    fn follow(&mut self, _: &View, _: &[Change], _: Vec<v1::DecidedRows>, _: usize) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// An archive replay in progress: the current view and time, and the observer.
pub(crate) struct Replay<F> {
    pub(crate) view: View,
    pub(crate) at: LogTime,
    pub(crate) follower: F,
}

impl<F: ReplayObserver> Replay<F> {
    /// Creates a replay that starts from an empty database.
    pub(crate) fn new(follower: F) -> Replay<F> {
        Replay { view: View::default(), at: LogTime(0), follower }
    }

    /// Starts a replay of the archive by loading the checkpoint `from`. Without a checkpoint the replay starts from an empty database.
    pub(crate) async fn begin(mut self, objects: &Objects, log: &str, from: Option<&CheckpointName>) -> Result<Replay<F>, RestoreError> {
        let Some(from) = from else { return Ok(self) };
        let done = checkpoint::read_done(objects, from).await?;
        check_level(&from.prefix, done.level, Level::NEWEST)?;
        let lengths = ArchiveKeys::of(log).checkpoint_lengths(objects).await?;
        let keys = (0..done.parts as usize).map(|number| names::part(&from.prefix, number)).chain(done.described_in.iter().cloned());
        let listed = keys.map(|key| match lengths.get(&key) {
            Some(length) => Ok((key, *length)),
            None => Err(ObjectError::NotFound { key }),
        });
        let mut parts = ReadAhead::new(objects, log, listed.collect::<Result<_, _>>()?);
        for _ in 0..done.parts {
            self = self.take_all(parts.read_next().await?.unwrap_or_default()).await?;
        }
        if !done.segments.is_empty() {
            let mut descriptions = Descriptions::default();
            while let Some(part) = parts.read_next().await? {
                descriptions.add(part);
            }
            let missing = || RestoreError::Archive(format!("{} names segments that are described nowhere", from.prefix));
            let changes = descriptions.take(&done).ok_or_else(missing)?;
            self = self.take_all(vec![v1::Decided { lsn: done.lsn, at_us: done.at_us, changes, ..Default::default() }]).await?;
        }
        // A database without anything in it has no parts.
        (self.view.lsn, self.at) = (from.lsn, LogTime(done.at_us));
        Ok(self)
    }

    /// Replays the archived changes after the current view, up to the target. Fails at a hole in the archive.
    pub(crate) async fn advance(
        mut self,
        objects: &Objects,
        log: &str,
        listing: &Listing,
        target: RestoreTarget,
    ) -> Result<Replay<F>, RestoreError> {
        let (run, after_hole) = unbroken_run(&listing.changes, self.view.lsn, target);
        let mut run = ReadAhead::new(objects, log, run.iter().map(|changes| (changes.key.clone(), changes.bytes)).collect());
        while let Some(new) = run.read_next().await? {
            let is_over;
            (self, is_over) = self.take_up_to(new, target).await?;
            if is_over {
                return Ok(self);
            }
        }
        match after_hole {
            Some(next) => Err(RestoreError::Hole { after: self.view.lsn, at: shown(self.at), next }),
            None => Ok(self),
        }
    }

    /// Applies the archived commits that are newer than the replay's state, up to the target. Also returns whether a commit beyond the
    /// target was reached.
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

/// Returns the archive's change objects that continue from `reached` towards the target without a hole, and the first LSN after the hole if
/// there is one.
pub(crate) fn unbroken_run(all: &[ChangesName], mut reached: Lsn, target: RestoreTarget) -> (Vec<&ChangesName>, Option<Lsn>) {
    let mut run = vec![];
    for changes in all {
        if matches!(target, RestoreTarget::Lsn(to) if to <= reached) {
            break;
        }
        if changes.first.0 > reached.0 + 1 {
            return (run, Some(changes.first));
        }
        if changes.last > reached {
            reached = changes.last;
            run.push(changes);
        }
    }
    (run, None)
}

/// Reads archive objects in order, prefetching many at once. A failed fetch is reported only when that object is consumed.
pub(crate) struct ReadAhead<'a> {
    objects: &'a Objects,
    log: &'a str,
    /// The highest level of the objects that are read.
    level: Level,
    /// The keys and lengths of the archive objects that are not fetched yet.
    unread: VecDeque<(String, u64)>,
    fetched: VecDeque<(String, Result<Bytes, ObjectError>)>,
}

impl<'a> ReadAhead<'a> {
    pub(crate) fn new(objects: &'a Objects, log: &'a str, unread: VecDeque<(String, u64)>) -> ReadAhead<'a> {
        ReadAhead { objects, log, level: Level::NEWEST, unread, fetched: VecDeque::new() }
    }

    /// Makes the reader refuse objects of a higher level.
    pub(crate) fn up_to(self, level: Level) -> ReadAhead<'a> {
        ReadAhead { level, ..self }
    }

    /// Returns the records of the next archive object; `None` after the last object.
    pub(crate) async fn read_next(&mut self) -> Result<Option<Vec<v1::Decided>>, RestoreError> {
        let Some((key, bytes)) = self.next_object().await else { return Ok(None) };
        let part: v1::ArchivePart = encoding::open(&key, bytes?).await?;
        self.check_log(&key, &part.log)?;
        check_level(&key, part.level, self.level)?;
        Ok(Some(part.decided))
    }

    /// Returns the records of the next archive object without decoding them; `None` after the last object.
    pub(crate) async fn read_encoded(&mut self) -> Result<Option<Vec<Bytes>>, RestoreError> {
        let Some((key, bytes)) = self.next_object().await else { return Ok(None) };
        let part: v1::EncodedArchivePart = encoding::open(&key, bytes?).await?;
        self.check_log(&key, &part.log)?;
        Ok(Some(part.decided))
    }

    fn check_log(&self, key: &str, log: &str) -> Result<(), RestoreError> {
        if log == self.log { Ok(()) } else { Err(RestoreError::Archive(format!("{key} is of the log {log}"))) }
    }

    async fn next_object(&mut self) -> Option<(String, Result<Bytes, ObjectError>)> {
        if self.fetched.is_empty() {
            self.fetch().await;
        }
        self.fetched.pop_front()
    }

    async fn fetch(&mut self) {
        let (objects, mut reads, mut bytes) = (self.objects, vec![], 0);
        while reads.len() < READ_AT_ONCE
            && bytes < READ_AT_ONCE_BYTES
            && let Some((key, length)) = self.unread.pop_front()
        {
            bytes += length;
            reads.push(async move {
                let read = objects.get_range(&key, 0..length).await;
                (key, read)
            });
        }
        self.fetched = join_all(reads).await.into();
    }
}

/// Refuses an archive object of a later level than `known`, whose new fields would be dropped without a word.
pub(crate) fn check_level(key: &str, level: u32, known: Level) -> Result<(), RestoreError> {
    if Level(level) <= known {
        return Ok(());
    }
    Err(RestoreError::Archive(format!("{key} is of level {level} of the log, and only levels up to {known} are known here: upgrade Quire")))
}

/// Finds the newest checkpoint at or before the target. Returns `None` if there is none but the changes start at the log's beginning;
/// `first` is the first change's LSN.
pub(crate) async fn base(
    objects: &Objects,
    listing: &Listing,
    first: Option<Lsn>,
    target: RestoreTarget,
) -> Result<Option<CheckpointName>, RestoreError> {
    for checkpoints in listing.checkpoints.rchunks(TIMES_READ_AT_ONCE) {
        let times = join_all(checkpoints.iter().map(|checkpoint| time_for(objects, checkpoint, target)).collect::<Vec<_>>()).await;
        for (checkpoint, at_us) in checkpoints.iter().zip(times).rev() {
            if target.includes(checkpoint.lsn.0, at_us?) {
                return Ok(Some(checkpoint.clone()));
            }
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

/// Reads a checkpoint's time from the object store if the restore target is a time. For other targets, returns 0 without a request.
async fn time_for(objects: &Objects, checkpoint: &CheckpointName, target: RestoreTarget) -> Result<u64, RestoreError> {
    match target {
        RestoreTarget::Time(_) => Ok(checkpoint::read_done(objects, checkpoint).await?.at_us),
        RestoreTarget::Newest | RestoreTarget::Lsn(_) => Ok(0),
    }
}

/// Formats a log time as RFC 3339.
pub(crate) fn shown(at: LogTime) -> String {
    humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_micros(at.0)).to_string()
}
