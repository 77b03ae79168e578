//! Checks before the demo starts that the machine has enough memory and disk space.

use std::path::Path;

use anyhow::{Context, ensure};
use bytesize::ByteSize;

use crate::cli::MEMORY_LIMIT_DEFAULT;
use crate::container;

/// The least memory for the demo. At scale 1 with a limit of 512 MiB, the cluster needs 650 MB while the generator of the rows needs 360 MB.
const MEMORY_MIN: ByteSize = ByteSize::gb(1);
/// The disk space that the demo needs at any TPC-H scale: 210 MB for the logs of three storage nodes, and the 512 MiB that storage nodes
/// keep free.
const DISK_BYTES_BASE: f64 = 750e6;
/// The disk space that the demo needs for each unit of TPC-H scale, for segments and page caches. Scale 1 was measured at 750 MB.
const DISK_BYTES_PER_SCALE: f64 = 800e6;

/// Returns the `--memory-limit` that fits this machine, or `None` if the user has set one or the available memory is unknown.
/// Fails if there is too little memory for the demo.
pub(super) fn memory_limit() -> anyhow::Result<Option<ByteSize>> {
    if std::env::var_os("QUIRE_MEMORY_LIMIT").is_some() {
        return Ok(None);
    }
    let available = available_memory().into_iter().chain(container::memory_limit()).min();
    available.map(|bytes| limit_for(ByteSize::b(bytes))).transpose()
}

/// Returns the demo's memory limit: half of the available memory, at most the usual limit. The cluster takes up to a third more than its
/// limit, and the data generator runs beside it.
fn limit_for(available: ByteSize) -> anyhow::Result<ByteSize> {
    ensure!(
        available >= MEMORY_MIN,
        "the demo needs {} of memory, and {} are available: close other programs, or give the container or virtual machine more",
        MEMORY_MIN.display().si(),
        available.display().si()
    );
    Ok(ByteSize::b(available.as_u64() / 2).min(MEMORY_LIMIT_DEFAULT))
}

/// The bytes that Linux can give to new processes without swapping. `None` on other systems.
fn available_memory() -> Option<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = info.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.strip_suffix("kB")?.trim().parse::<u64>().ok())?;
    Some(kib << 10)
}

/// Fails if the disk of `data_dir` has too little free space for TPC-H at this scale.
pub(super) fn check_disk(data_dir: &Path, scale: f64) -> anyhow::Result<()> {
    let disk = rustix::fs::statvfs(data_dir).with_context(|| format!("cannot tell the free space of {}", data_dir.display()))?;
    let free = ByteSize::b(disk.f_bavail.saturating_mul(disk.f_frsize));
    let needed = ByteSize::b((DISK_BYTES_BASE + scale * DISK_BYTES_PER_SCALE) as u64);
    ensure!(
        free >= needed,
        "scale {scale} needs about {} of disk space, and {} has {} free: give a smaller --scale, or another disk with --temp-dir",
        needed.display().si(),
        data_dir.parent().unwrap_or(data_dir).display(),
        free.display().si()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_follows_the_available_memory() {
        let limit = |available| limit_for(available).map_err(|error| error.to_string());
        assert_eq!(limit(ByteSize::gib(4)), Ok(ByteSize::gib(2)));
        assert_eq!(limit(ByteSize::gib(64)), Ok(MEMORY_LIMIT_DEFAULT));
        let error = limit(ByteSize::mb(600)).expect_err("that is too little");
        assert!(error.starts_with("the demo needs 1.0 GB of memory, and 600.0 MB are available"), "{error}");
    }
}
