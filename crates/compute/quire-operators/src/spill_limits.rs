//! Limits on the bytes that spill files hold at once: `--spill-limit` for a node, and `temp_file_limit` for a session.
//!
//! Each limit is a disk manager that counts what is written and leaves the files to another disk manager. So a session's files count for
//! the node too.

use std::io::{self, Write};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::common::Result;
use datafusion::execution::disk_manager::DiskManager;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::spill_file::{SpillFile, SpillWriter, TempFileFactory};
use futures::Stream;
use quire_error::{SqlError, sqlstate};

/// `temp_file_limit`, and the bytes that count against it.
#[derive(Debug)]
pub struct TempFileLimit {
    pub bytes_max: Option<u64>,
    pub used: Arc<AtomicU64>,
}

/// Returns a runtime that enforces the node's `--spill-limit`. The disk manager of `runtime` must have no limit.
pub fn with_node_limit(runtime: &RuntimeEnv, bytes_max: u64) -> RuntimeEnv {
    let exceeded = |bytes_max| {
        SqlError::new(
            sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
            format!("the temporary files of this node's queries exceed --spill-limit ({}kB)", bytes_max / 1024),
        )
        .with_hint("Raise --spill-limit or --memory-limit, or run fewer large queries at once.")
    };
    limited(runtime, Quota { bytes_max, used: Arc::default(), exceeded }, u64::MAX)
}

/// Returns a runtime that enforces a session's `temp_file_limit`. Its disk manager reports the limit, which a distributed query sends to
/// the other nodes.
pub fn with_session_limit(runtime: &RuntimeEnv, bytes_max: u64, used: Arc<AtomicU64>) -> RuntimeEnv {
    let exceeded = |bytes_max| {
        SqlError::new(
            sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
            format!("temporary file size exceeds temp_file_limit ({}kB)", bytes_max / 1024),
        )
    };
    limited(runtime, Quota { bytes_max, used, exceeded }, bytes_max)
}

/// Returns the runtime for a session: with its `temp_file_limit` if one is set, otherwise unchanged.
pub(super) fn of_session(runtime: &Arc<RuntimeEnv>, limit: Option<&TempFileLimit>) -> Arc<RuntimeEnv> {
    match limit {
        Some(TempFileLimit { bytes_max: Some(bytes_max), used }) => Arc::new(with_session_limit(runtime, *bytes_max, used.clone())),
        _ => runtime.clone(),
    }
}

fn limited(runtime: &RuntimeEnv, quota: Quota, reported_bytes_max: u64) -> RuntimeEnv {
    let manager = DiskManager::builder()
        .with_max_spill_merge_fan_in(runtime.disk_manager.max_spill_merge_fan_in())
        .with_max_temp_directory_size(reported_bytes_max)
        .with_temp_file_factory(Arc::new(Factory { inner: runtime.disk_manager.clone(), quota }));
    RuntimeEnv { disk_manager: Arc::new(manager.build().expect("a disk manager with a factory makes no directory")), ..runtime.clone() }
}

#[derive(Clone)]
struct Quota {
    bytes_max: u64,
    used: Arc<AtomicU64>,
    exceeded: fn(u64) -> SqlError,
}

/// One spill file's part of a quota. It is released when the file and its writers are dropped.
struct Charge {
    quota: Quota,
    bytes: AtomicU64,
}

impl Charge {
    fn add(&self, bytes: u64) -> io::Result<()> {
        let Quota { bytes_max, used, exceeded } = &self.quota;
        let within = |used: u64| used.checked_add(bytes).filter(|sum| sum <= bytes_max);
        used.try_update(Ordering::Relaxed, Ordering::Relaxed, within).map_err(|_| io::Error::other(exceeded(*bytes_max)))?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

struct Factory {
    inner: Arc<DiskManager>,
    quota: Quota,
}

impl TempFileFactory for Factory {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        let charge = Arc::new(Charge { quota: self.quota.clone(), bytes: AtomicU64::new(0) });
        Ok(Arc::new(CountedFile { inner: self.inner.create_tmp_file(description)?, charge }))
    }
}

struct CountedFile {
    inner: Arc<dyn SpillFile>,
    charge: Arc<Charge>,
}

impl SpillFile for CountedFile {
    fn path(&self) -> Option<&Path> {
        self.inner.path()
    }

    fn size(&self) -> Option<u64> {
        self.inner.size()
    }

    fn read_stream(&self) -> Result<Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>> {
        self.inner.read_stream()
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(CountedWriter { inner: self.inner.open_writer()?, charge: self.charge.clone() }))
    }
}

struct CountedWriter {
    inner: Box<dyn SpillWriter>,
    charge: Arc<Charge>,
}

impl Write for CountedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.charge.add(bytes.len() as u64)?;
        self.inner.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl SpillWriter for CountedWriter {
    fn finish(&mut self) -> Result<()> {
        self.inner.finish()
    }
}
