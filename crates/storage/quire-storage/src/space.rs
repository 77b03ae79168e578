//! Disk space checks: new commits are rejected while there is still enough room for everything already accepted.

use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// How long the result of a disk space check is cached. Writing a hundred megabytes a second takes longer than this to fill the space that
/// is kept free.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(200);
/// The disk space kept free, unless the disk is small, for the log's files, a flush of each column family and a state machine snapshot.
const RESERVE_BYTES_MAX: u64 = 512 << 20;
/// On a small disk, the space that is kept free is the disk's size divided by this number.
const RESERVE_SHARE: u64 = 32;

/// A disk's free and total bytes; `None` if they cannot be determined.
type DiskUsage = Option<(u64, u64)>;

/// A monitor of one disk's free space.
pub(crate) struct DiskMonitor {
    dir: PathBuf,
    measure: Box<dyn Fn() -> DiskUsage + Send + Sync>,
    last: Mutex<Option<(Instant, Result<(), String>)>>,
}

impl DiskMonitor {
    /// Creates a monitor for the disk that contains this directory.
    pub(crate) fn of_disk(dir: PathBuf) -> DiskMonitor {
        let seen = dir.clone();
        DiskMonitor::by(dir, move || match rustix::fs::statvfs(&seen) {
            Ok(disk) => Some((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize))),
            Err(error) => {
                // A real problem will show when a write fails.
                tracing::debug!(%error, dir = %seen.display(), "cannot look at the disk");
                None
            }
        })
    }

    /// Creates a disk monitor with a custom measuring function, such as a simulation's.
    pub(crate) fn by(dir: PathBuf, measure: impl Fn() -> DiskUsage + Send + Sync + 'static) -> DiskMonitor {
        DiskMonitor { dir, measure: Box::new(measure), last: Mutex::new(None) }
    }

    /// The directory whose disk is watched.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Fails with a message unless the disk's free space exceeds the reserve kept for work that was already accepted.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut last = self.last.lock();
        if let Some((_, answer)) = last.as_ref().filter(|(at, _)| clock::since(*at) < ANSWER_AGE_MAX) {
            return answer.clone();
        }
        let answer = self.look();
        *last = Some((clock::now(), answer.clone()));
        answer
    }

    /// Returns the disk's free and total bytes; `None` if they cannot be determined.
    pub(crate) fn measure(&self) -> DiskUsage {
        (self.measure)()
    }

    fn look(&self) -> Result<(), String> {
        let Some((free, total)) = self.measure() else { return Ok(()) };
        let reserve = RESERVE_BYTES_MAX.min(total / RESERVE_SHARE);
        if free >= reserve {
            return Ok(());
        }
        Err(format!("the disk of {} is full: {free} bytes are free, {reserve} are kept for what was accepted", self.dir.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::DiskMonitor;

    #[test]
    fn a_directory_that_is_not_there_stops_nobody() {
        assert_eq!(DiskMonitor::of_disk("/no/such/directory".into()).check(), Ok(()));
    }
}
