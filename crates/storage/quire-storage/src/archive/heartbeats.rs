//! Heartbeats in the object store: empty objects `quire/alive/<log>/<time>-<LSN>`, of which the leader keeps the latest.
//!
//! An idle database adds nothing to its archive. Heartbeats distinguish it from a lost database, and tell a restore that nothing was
//! committed between the archive's last commit and the heartbeat's time.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quire_kit::clock;
use quire_objects::{ObjectError, ObjectInfo, Objects};
use quire_types::{LogTime, Lsn};

use super::clock_steps::Step;
use super::names::ArchiveKeys;

const ALIVE: &str = "quire/alive";
/// The interval between heartbeats in the object store. On S3 they cost a fifth of a put per second.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// The longest time that a running database goes without a heartbeat, even if a put fails or a leader is elected.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(12);
/// The interval at which the object store is listed while waiting for a leader's heartbeat object.
pub(crate) const POLL: Duration = Duration::from_millis(500);

/// A record in the object store that the database was running at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The heartbeat's time by the leader's clock.
    pub at: LogTime,
    /// The last LSN committed at the time of the heartbeat.
    pub lsn: Lsn,
    /// When the heartbeat was written, by the store's clock.
    pub stored_at: LogTime,
}

impl Heartbeat {
    fn of(object: &ObjectInfo) -> Option<Heartbeat> {
        let (at, lsn) = object.key.rsplit_once('/')?.1.split_once('-')?;
        let (at, lsn) = (LogTime(u64::from_str_radix(at, 16).ok()?), Lsn(u64::from_str_radix(lsn, 16).ok()?));
        Some(Heartbeat { at, lsn, stored_at: LogTime(object.modified.as_micros() as u64) })
    }

    /// Returns the backward clock correction that is not recorded yet, if the leader's clock was still ahead at this heartbeat. `archived`
    /// is the archive's last LSN.
    pub(crate) fn missing_step(self, archived: Lsn) -> Option<Step> {
        Step::missing(archived, self.at, Duration::from_micros(self.stored_at.0) + INTERVAL)
    }

    /// Returns the heartbeat's time: by the leader's clock, or by the object store's clock if the leader's was ahead.
    pub(crate) fn trusted_time(self) -> LogTime {
        if self.missing_step(self.lsn).is_some() { self.stored_at } else { self.at }
    }
}

/// Writes a heartbeat, and returns its key.
pub(crate) async fn put(objects: &Objects, log: &str, at: LogTime, lsn: Lsn) -> Result<String, ObjectError> {
    let key = format!("{ALIVE}/{log}/{:016x}-{:016x}", at.0, lsn.0);
    objects.put_if_absent(&key, Bytes::new()).await?;
    Ok(key)
}

/// The keys of a log's heartbeats.
pub(crate) async fn keys(objects: &Objects, log: &str) -> Result<BTreeSet<String>, ObjectError> {
    Ok(objects.list(&format!("{ALIVE}/{log}")).await?.into_iter().map(|object| object.key).collect())
}

/// Returns the most recently written heartbeat of a log.
pub(crate) async fn latest(objects: &Objects, log: &str) -> Result<Option<Heartbeat>, ObjectError> {
    let found = objects.list(&format!("{ALIVE}/{log}")).await?;
    Ok(found.iter().max_by_key(|object| object.modified).and_then(Heartbeat::of))
}

/// The logs that have a heartbeat, however old.
pub(crate) async fn logs(objects: &Objects) -> Result<BTreeSet<String>, ObjectError> {
    Ok(objects.list(ALIVE).await?.iter().filter_map(|object| object.key.split('/').nth(2)).map(str::to_string).collect())
}

/// Whether a log's database is running, found by watching the store for up to [`SILENCE_MAX`]. Compares no times, so a wrong clock does not
/// affect the result.
pub(crate) async fn is_running(objects: &Objects, log: &str) -> Result<bool, ObjectError> {
    let (heartbeats, archive) = (keys(objects, log).await?, ArchiveKeys::of(log).list(objects).await?);
    let began = clock::now();
    while clock::since(began) < SILENCE_MAX {
        clock::sleep(POLL).await;
        if !keys(objects, log).await?.is_subset(&heartbeats) {
            return Ok(true);
        }
    }
    // Released versions write no heartbeats.
    Ok(ArchiveKeys::of(log).list(objects).await?.changes.last() != archive.changes.last())
}
