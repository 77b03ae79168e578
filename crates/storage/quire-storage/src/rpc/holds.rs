//! Holds: who needs earlier points of the database, and how many bytes of retired segments that retains.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::Lsn;

use crate::archive::ArchiveError;
use crate::archive::timelines;
use crate::archive::upload::ArchiveStatus;
use crate::readers::{PUBLISHER_NAME, Reader};
use crate::replica::Replica;
use crate::retired::RetiredSegments;
use crate::slots;

/// Reports what keeps past states of the database from being deleted: the history setting, readers, slots, the archive and restored databases.
pub(crate) struct Holds {
    pub(crate) replica: Arc<Replica>,
    pub(crate) retired: Arc<RetiredSegments>,
    pub(crate) archived: Arc<ArchiveStatus>,
    pub(crate) objects: Objects,
    /// The configured time for which every past state of the database stays readable.
    pub(crate) window: Duration,
}

impl Holds {
    /// Lists everything known to the leader that keeps past states of the database from being deleted.
    pub(crate) async fn all(&self) -> Result<Vec<v1::Hold>, ArchiveError> {
        let mut holds = self.of_readers();
        holds.insert(0, self.of_settings());
        for slot in slots::holding(&self.replica.view()) {
            holds.push(self.hold("slot", slot.name.clone(), slot.restart, Duration::from_micros(slot.restart_at.0)));
        }
        let progress = self.archived.progress();
        if progress.through < self.replica.view().lsn && !progress.lag.is_zero() {
            let since = clock::wall().saturating_sub(progress.lag);
            holds.push(self.hold("archive", String::new(), progress.through, since));
        }
        let log = self.replica.published().log_name().unwrap_or_default();
        let databases = timelines::others(&self.objects, &log).await?;
        holds.extend(databases.into_iter().map(|other| v1::Hold {
            kind: "database".into(),
            holder: other.log,
            lsn: other.lsn.0,
            since_us: micros(other.since),
            bytes: other.bytes,
        }));
        Ok(holds)
    }

    /// Returns the age of the oldest hold on past database states: the longest-running snapshot reader, or the archive's lag. The
    /// configured history window does not count, and replication slots have a metric of their own.
    pub(crate) fn oldest(&self) -> Duration {
        // The publisher of an idle database stays at the newest LSN, and keeps nothing.
        let is_idle = |reader: &Reader| reader.name == PUBLISHER_NAME && reader.oldest >= self.replica.view().lsn;
        let since = self.retired.readers.all().into_iter().filter(|reader| !is_idle(reader)).map(|reader| reader.since).min();
        since.map_or(Duration::ZERO, |since| clock::wall().saturating_sub(since)).max(self.archived.progress().lag)
    }

    fn of_settings(&self) -> v1::Hold {
        let horizon = self.replica.published().agreed().terms().horizon;
        let bytes = self.retired.bytes_after(horizon.lsn);
        let holder = humantime::format_duration(self.window).to_string();
        v1::Hold { kind: "history".into(), holder, lsn: horizon.lsn.0, since_us: horizon.at.0, bytes }
    }

    fn of_readers(&self) -> Vec<v1::Hold> {
        let readers = self.retired.readers.all().into_iter();
        readers.map(|reader| self.hold("reader", reader.name, reader.oldest, reader.since)).collect()
    }

    fn hold(&self, kind: &str, holder: String, lsn: Lsn, since: Duration) -> v1::Hold {
        v1::Hold { kind: kind.into(), holder, lsn: lsn.0, since_us: micros(since), bytes: self.retired.bytes_after(lsn) }
    }
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}
