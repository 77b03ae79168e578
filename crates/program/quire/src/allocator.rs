//! Configures the memory allocator: its options, the memory that is touched at startup, and when freed memory returns to the kernel.
//!
//! mimalloc acts on its options before `main` begins, so they come from the environment.

use std::convert::Infallible;
use std::hint::black_box;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use bytesize::ByteSize;
use quire_kit::Shutdown;

/// The environment variables that configure mimalloc.
///
/// Freed memory stays in the process for 10 s, and ten times as long in whole arenas. Loads and scans allocate the same amounts again at
/// once. If the memory returned to the kernel in between, zeroing its pages took a fifth of a load's time. Large blocks stay too, such as
/// the hash tables of joins.
///
/// Huge pages are off, as in other databases. With them, new memory came in pieces of 2 MiB that were zeroed whole, and that virtual
/// machines first fetched from the host. That took two thirds of a compute node's processor time in queries with empty caches.
const OPTIONS: [(&str, &str); 4] = [
    ("MIMALLOC_PURGE_DELAY", "10000"),
    ("MIMALLOC_ARENA_PURGE_MULT", "10"),
    ("MIMALLOC_ARENA_PURGE_IMMEDIATE_SIZE", "1024GiB"),
    ("MIMALLOC_ALLOW_THP", "0"),
];

/// Executes the program again in the same process, with the allocator options that the environment lacks. Continues without them if `exec`
/// fails.
pub(crate) fn restart_with_options() {
    let missing: Vec<_> = OPTIONS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()).collect();
    if missing.is_empty() {
        return;
    }
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_else(|| "quire".into());
    if let Ok(program) = std::env::current_exe() {
        let error = Command::new(program).arg0(name).args(arguments).envs(missing).exec();
        quire_kit::note!("quire: the allocator's options are not set: {error}");
    }
}

/// The interval at which a short-lived thread makes mimalloc purge expired memory. mimalloc purges only when a thread ends or needs more
/// memory, so an idle node would keep all of it.
const PURGE_INTERVAL: Duration = Duration::from_secs(10);

/// Starts threads that return freed memory to the kernel: after its purge delay even in an idle process, and at once while the process is
/// larger than `bound`.
///
/// Freed memory does not fit every later allocation: statements of different kinds left seven times what any one of them used.
pub(crate) fn start_purging(bound: ByteSize) {
    let keeps_bound = move || {
        let Err(error) = purge_above(bound.as_u64());
        tracing::warn!(%error, "the memory of the process is not known: what was freed goes back to the system only after some time");
    };
    let looks = || {
        loop {
            thread::sleep(PURGE_INTERVAL);
            // The thread must allocate, or the allocator would not know of it.
            let ended = thread::Builder::new().name("give memory back".into()).spawn(|| drop(black_box(vec![0u8])));
            if ended.is_ok_and(|thread| thread.join().is_err()) {
                break;
            }
        }
    };
    let named = |name: &str| thread::Builder::new().name(name.into());
    if let Err(error) = named("give memory back").spawn(looks).and(named("bound memory").spawn(keeps_bound)) {
        tracing::warn!(%error, "memory that was freed may go back to the system only as other memory is asked for");
    }
}

/// Starts purging for a compute node, whose process has buffers and plans beside the pages and rows that `limit` counts. With a full page
/// cache, a bound of `limit` itself would purge all the time, and each freed page would be zeroed again.
pub(crate) fn start_purging_above_limit(limit: ByteSize) {
    start_purging(ByteSize(limit.as_u64() + limit.as_u64() / 16 + UNCOUNTED_BYTES));
}

/// The memory that a compute node's process needs beside its limit.
const UNCOUNTED_BYTES: u64 = 128 << 20;
/// The receiver of the resident bytes that no purge returns.
static ON_USED: OnceLock<Box<dyn Fn(u64) + Send + Sync>> = OnceLock::new();

/// Tells `make_up_for` from now on by how much the process's one page cache should shrink, so that the process stays near `limit`.
///
/// Gaps between allocations add about a quarter to the size of cached pages. The cache gives up twice the excess, because the excess
/// itself falls as the cache shrinks.
pub(crate) fn report_overhead(limit: ByteSize, make_up_for: impl Fn(usize) + Send + Sync + 'static) {
    let step = (limit.as_u64() / 32).max(1);
    let report = move |used: u64| make_up_for((2 * used.saturating_sub(limit.as_u64() + UNCOUNTED_BYTES) / step * step) as usize);
    let is_first = ON_USED.set(Box::new(report)).is_ok();
    assert!(is_first, "a process has one node whose cache follows its size");
}

/// The shortest interval between two measurements of resident memory. A thread touches about 50 MB in this time.
const MEASURE_INTERVAL: Duration = Duration::from_millis(50);
/// Measurements are one interval further apart for each so many bytes by which the process is below its bound, up to ten intervals.
const HEADROOM_BYTES: u64 = 200 << 20;
/// While memory in use stays above the process's memory bound, freed memory is returned to the kernel again once the process has grown by
/// that bound divided by this number.
const GROWTH: u64 = 16;
/// The number of measurements of resident memory above its bound after which freed memory is returned to the kernel, even if the process
/// has hardly grown.
const MEASURES_MAX: u32 = 20;

/// Purges freed memory whenever the process has more than `bound` resident bytes. Returns only if the resident size cannot be read.
fn purge_above(bound: u64) -> io::Result<Infallible> {
    // The resident bytes after the last purge, and the measurements above the bound since then.
    let (mut left, mut measures) = (0, 0);
    let report = |used: u64| ON_USED.get().into_iter().for_each(|receiver| receiver(used));
    loop {
        thread::sleep(MEASURE_INTERVAL);
        let now = resident_bytes()?;
        if now < left {
            left = now;
            report(left);
        }
        if now <= bound {
            thread::sleep(MEASURE_INTERVAL * ((bound - now) / HEADROOM_BYTES).min(9) as u32);
            continue;
        }
        measures += 1;
        if now > left + bound / GROWTH || measures == MEASURES_MAX {
            mimalloc::collect(true);
            (left, measures) = (resident_bytes()?, 0);
            report(left);
        }
    }
}

/// The memory that the readers of the lake may take between two measurements.
const READERS_BURST_BYTES: u64 = 64 << 20;

/// Returns the resident memory of the process, with that of its children that read for the lake.
fn resident_bytes() -> io::Result<u64> {
    // A child may have just ended.
    let readers = quire_sql::reader_process_ids().into_iter().filter_map(|id| resident_bytes_of(&id.to_string()).ok());
    Ok(resident_bytes_of("self")? + readers.reduce(u64::saturating_add).map_or(0, |bytes| bytes + READERS_BURST_BYTES))
}

/// Returns the anonymous resident memory of a process. Pages of files do not count, since the kernel reclaims them when it needs to.
fn resident_bytes_of(process: &str) -> io::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB")?.trim().parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or_else(|| io::Error::other(format!("/proc/{process}/status has no RssAnon")))
}

/// The size of the blocks in which memory is touched at startup. Once a block is freed, the allocator serves any request from its parts.
/// With the allocator's header a block takes 2 MiB, so blocks fill its chunks of 32 MiB and leave no untouched gaps.
const BLOCK_BYTES: usize = (2 << 20) - (64 << 10);

/// Touches this much memory in a background thread, so that the first queries cause no page faults. The returned signal is triggered when
/// the thread is done.
///
/// The kernel zeroes each new page of 4 KiB, and a virtual machine first fetches it from the host. That took a quarter of the processor
/// time of queries with empty caches, as on a new node. Unused memory returns to the kernel after the purge delay.
pub(crate) fn touch(memory: ByteSize) -> Shutdown {
    let (blocks, done) = (memory.as_u64() as usize / BLOCK_BYTES, Shutdown::new());
    let signal = done.clone();
    let touched = move || {
        crate::life::lower_priority();
        drop((0..blocks).map_while(|_| block()).collect::<Vec<_>>());
        signal.trigger();
    };
    if let Err(error) = thread::Builder::new().name("touch memory".into()).spawn(touched) {
        tracing::warn!(%error, "memory is not touched: first queries will wait for it");
        done.trigger();
    }
    done
}

/// Allocates a block and writes to all its pages. Returns `None` if the allocation fails.
fn block() -> Option<Vec<u8>> {
    let mut block = vec![];
    block.try_reserve_exact(BLOCK_BYTES).ok()?;
    block.resize(BLOCK_BYTES, 1u8);
    Some(black_box(block))
}
