//! Maps a time to an LSN when the log's time was set back.
//!
//! The log's time normally only increases, so one commit under a clock that is ahead would give its time to all later commits. A leader
//! therefore sets the log's time back when both its own clock and the object store's are earlier, and records the step in an empty object
//! `quire/<log>/clock/<LSN>-<time before>-<time after>`. Around a step the times in the archive are out of order, and a replay cannot stop
//! at the first commit that is too late.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_types::{LogTime, Lsn};

use super::names::{ArchiveKeys, Listing};
use super::replay::{RestoreTarget, shown};
use super::restore::RestoreError;
use super::{ArchiveError, checkpoint, encoding};
use crate::store::{Family, OrderedStore, StoreFailure};

/// The tolerated skew between the log's clock and the object store's: S3 gives times in whole seconds, and a put takes time.
const SKEW_MAX: Duration = Duration::from_secs(5);
/// The number of archive objects read concurrently. Each may have 8 MiB.
const READS_AT_ONCE: usize = 16;

/// A record that the log's time was set back from `from` to `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The last LSN that had been committed by the time to which the log's clock was set back.
    pub(crate) lsn: Lsn,
    pub(crate) from: LogTime,
    pub(crate) to: LogTime,
}

impl Step {
    fn of_key(key: &str) -> Option<Step> {
        let mut numbers = key.rsplit_once('/')?.1.split('-').map(|hex| u64::from_str_radix(hex, 16).ok());
        Some(Step { lsn: Lsn(numbers.next()??), from: LogTime(numbers.next()??), to: LogTime(numbers.next()??) })
    }

    /// Returns the backward clock correction that no leader has recorded yet, if the log's time `at` is ahead of a clock reading taken
    /// after `lsn` was committed.
    pub(crate) fn missing(lsn: Lsn, at: LogTime, clock: Duration) -> Option<Step> {
        is_ahead(at, clock).then(|| Step { lsn, from: at, to: LogTime((clock + SKEW_MAX).as_micros() as u64) })
    }

    pub(crate) async fn record(self, objects: &Objects, log: &str) -> Result<(), ObjectError> {
        let key = format!("{}/{:016x}-{:016x}-{:016x}", folder(log), self.lsn.0, self.from.0, self.to.0);
        objects.put_if_absent(&key, Bytes::new()).await.map(|_| ())
    }
}

fn folder(log: &str) -> String {
    format!("quire/{log}/clock")
}

/// Whether a log time is later than a clock reading by more than the tolerated skew.
pub(crate) fn is_ahead(at: LogTime, clock: Duration) -> bool {
    Duration::from_micros(at.0) > clock + SKEW_MAX
}

/// The LSNs and times of the commits that wait in a node's queue for the archive.
pub(crate) fn queued_times(store: &dyn OrderedStore) -> Result<Vec<(Lsn, LogTime)>, StoreFailure> {
    let mut times = vec![];
    // A record that cannot be read is reported by the replay.
    store.dump(&[Family::Archive], &mut |_, _, value| times.extend(v1::Decided::decode(value).ok().as_ref().map(time_of)))?;
    Ok(times)
}

fn time_of(decided: &v1::Decided) -> (Lsn, LogTime) {
    (Lsn(decided.lsn), LogTime(decided.at_us))
}

/// Returns the backward corrections of the log's clock whose old time is later than `to`, in log order: the recorded ones and the
/// [missing](Step::missing) one.
pub(crate) async fn steps_after(objects: &Objects, log: &str, to: LogTime, missing: Option<Step>) -> Result<Vec<Step>, ObjectError> {
    let recorded = objects.list(&folder(log)).await?;
    Ok(recorded.iter().filter_map(|object| Step::of_key(&object.key)).chain(missing).filter(|step| to < step.from).collect())
}

/// Resolves a time to a restore target, given the clock corrections after that time ([`steps_after`]) and the times of commits that are not
/// archived yet.
pub(crate) async fn resolve(
    objects: &Objects,
    log: &str,
    to: LogTime,
    steps: &[Step],
    queued: Vec<(Lsn, LogTime)>,
) -> Result<RestoreTarget, RestoreError> {
    if steps.is_empty() {
        return Ok(RestoreTarget::Time(to));
    }
    let listing = ArchiveKeys::of(log).list(objects).await?;
    let oldest = listing.first_change().into_iter().chain(queued.first().map(|(lsn, _)| *lsn)).min().unwrap_or(Lsn(0));
    let steps: Vec<Step> = steps.iter().filter(|step| step.lsn >= oldest).copied().collect();
    let (Some(first), Some(last)) = (steps.first(), steps.last()) else { return Ok(RestoreTarget::Time(to)) };
    let mut times = archived_times(objects, &listing, to, first.lsn, last.lsn).await?;
    times.extend(queued);
    times.sort_by_key(|(lsn, _)| *lsn);
    times.dedup_by_key(|(lsn, _)| *lsn);
    // The sort is stable: a step follows the commit of its LSN.
    times.extend(steps.iter().map(|step| (step.lsn, step.to)));
    times.sort_by_key(|(lsn, _)| *lsn);
    last_committed_by(&times, to).map_err(|first| {
        RestoreError::Unreachable(format!(
            "a storage node's clock was wrong around LSN {first}, so it is unknown what was committed by {}. Name an LSN, or another time",
            shown(to)
        ))
    })
}

/// Reads commit times from the archive, from a checkpoint before both `to` and the first clock correction up to a commit after both `to`
/// and the last correction.
async fn archived_times(
    objects: &Objects,
    listing: &Listing,
    to: LogTime,
    first_step: Lsn,
    last_step: Lsn,
) -> Result<Vec<(Lsn, LogTime)>, ArchiveError> {
    let mut times = vec![];
    for before in listing.checkpoints.iter().rev().filter(|checkpoint| checkpoint.lsn < first_step) {
        let at = LogTime(checkpoint::read_done(objects, before).await?.at_us);
        if at <= to {
            times.push((before.lsn, at));
            break;
        }
    }
    let from = times.first().map_or(Lsn(0), |(lsn, _)| *lsn);
    let keys: Vec<String> = listing.changes.iter().filter(|changes| changes.last > from).map(|changes| changes.key.clone()).collect();
    let read = |key: String| async move { encoding::read::<v1::ArchivePart>(objects, &key).await };
    let mut parts = std::pin::pin!(futures::stream::iter(keys).map(read).buffered(READS_AT_ONCE));
    while let Some(part) = parts.try_next().await? {
        times.extend(part.decided.iter().map(time_of).filter(|(lsn, _)| *lsn > from));
        if times.last().is_some_and(|(lsn, at)| *lsn > last_step && *at > to) {
            break;
        }
    }
    Ok(times)
}

/// Finds the last commit at or before `to` among commits and clock steps in log order. Fails with the first LSN whose time is ambiguous.
///
/// A commit is no later than any commit after it. So commits that seem too late are included if an early enough time follows them, unless
/// that time also contradicts the commits before them: then either clock may have been wrong.
fn last_committed_by(times: &[(Lsn, LogTime)], to: LogTime) -> Result<RestoreTarget, Lsn> {
    let mut from = 0;
    loop {
        let late = times[from..].iter().position(|(_, at)| *at > to).map_or(times.len(), |late| from + late);
        let before = late.checked_sub(1).map(|before| times[before]);
        let next = times.get(late).copied();
        let earliest = times[late..].iter().map(|(_, at)| *at).min();
        match (next, earliest) {
            (Some((lsn, at)), Some(earliest)) if earliest < at => {
                if earliest > to || before.is_some_and(|(_, at)| at > earliest) {
                    return Err(lsn);
                }
                from = late + times[late..].iter().take_while(|(_, at)| *at > to).count();
            }
            _ => {
                let Some((last, _)) = before.filter(|_| from > 0) else { return Ok(RestoreTarget::Time(to)) };
                let has_hole = next.is_some_and(|(next, _)| next.0 > last.0 + 1);
                return if has_hole { Err(last) } else { Ok(RestoreTarget::Lsn(last)) };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(times: &[(u64, u64)], to: u64) -> Result<RestoreTarget, Lsn> {
        last_committed_by(&times.iter().map(|(lsn, at)| (Lsn(*lsn), LogTime(*at))).collect::<Vec<_>>(), LogTime(to))
    }

    #[test]
    fn a_clock_that_was_ahead_spoils_only_the_time_in_which_it_was() {
        // LSN 3 was committed between 20 and 30; the step follows it.
        let times = [(1, 10), (2, 20), (3, 900), (3, 30), (4, 40), (5, 50)];
        assert_eq!(check(&times, 15), Ok(RestoreTarget::Time(LogTime(15))));
        assert_eq!(check(&times, 25), Err(Lsn(3)));
        for (to, lsn) in [(30, 3), (39, 3), (45, 4), (60, 5)] {
            assert_eq!(check(&times, to), Ok(RestoreTarget::Lsn(Lsn(lsn))), "{to}");
        }
        assert_eq!(check(&[(1, 10), (2, 900), (2, 30), (7, 50)], 40), Err(Lsn(2)), "LSN 3 to 6 are missing");
    }

    #[test]
    fn a_time_that_the_log_had_twice_is_refused() {
        // The clock was behind for LSN 4.
        let times = [(1, 100), (2, 200), (3, 300), (3, 150), (4, 160), (5, 400)];
        assert_eq!(check(&times, 250), Err(Lsn(3)));
        assert_eq!(check(&times, 350), Ok(RestoreTarget::Time(LogTime(350))));
    }
}
