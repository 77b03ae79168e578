//! The allocator's options, which it reads before `main` begins, from the environment and nowhere else; the memory it begins with, and
//! when it gives memory back.

use std::convert::Infallible;
use std::hint::black_box;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

use bytesize::ByteSize;
use quire_kit::Shutdown;

/// Memory that was freed stays with the process for so many milliseconds, ten times as long in whole arenas. Loads and scans ask for the
/// same again at once; handed back to the kernel in between (mimalloc does so after 10 ms), it comes back as pages to be zeroed, which was a
/// fifth of a load's time. Huge pages are off, as other databases have them: memory that is new to the process came in pieces of 2 MiB, of
/// which all is zeroed for whatever part is used, and by virtual machines first fetched from the host. That was two thirds of a compute
/// node's processor time in queries that find its caches empty.
const OPTIONS: [(&str, &str); 3] = [("MIMALLOC_PURGE_DELAY", "10000"), ("MIMALLOC_ARENA_PURGE_MULT", "10"), ("MIMALLOC_ALLOW_THP", "0")];

/// Begins the program again, as the same process, with what the environment does not say. Where that cannot be done it goes on as it is.
pub(crate) fn with_options() {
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

/// The allocator looks for memory whose time is over when a thread ends, or needs more: a node that has nothing to do would keep all of it.
const LOOKED_FOR_EVERY: Duration = Duration::from_secs(10);

/// Has memory that was freed go back to the kernel when its time is over, whatever the process does then; and at once while the process
/// has more than `bound`. Freed memory does not fit every later need: statements of different kinds left seven times what any of them used.
pub(crate) fn give_back(bound: ByteSize) {
    let keeps_bound = move || {
        let Err(error) = keep_near(bound.as_u64());
        tracing::warn!(%error, "the memory of the process is not known: what was freed goes back to the system only after some time");
    };
    let looks = || {
        loop {
            thread::sleep(LOOKED_FOR_EVERY);
            // It ends with memory of its own, or the allocator would not know of it.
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

/// In this time a thread touches some 50 MB.
const MEASURED_EVERY: Duration = Duration::from_millis(50);
/// What is in use may be above the bound. Memory is then given back again when the process has grown by this share of the bound,
const GROWTH: u64 = 16;
/// or was measured so many times.
const MEASURES_MAX: u32 = 20;

/// Gives back what is free while the process has more than so many bytes.
fn keep_near(bound: u64) -> io::Result<Infallible> {
    // Of the last time that it gave back: what it had then, and how often it was above the bound since.
    let (mut left, mut measures) = (0, 0);
    loop {
        thread::sleep(MEASURED_EVERY);
        let now = resident_bytes()?;
        if now <= bound {
            continue;
        }
        measures += 1;
        if now > left + bound / GROWTH || measures == MEASURES_MAX {
            give_back_now();
            (left, measures) = (resident_bytes()?, 0);
        }
    }
}

/// Before mimalloc says that it has no memory, it gives back all that is free; it has no other way to that without `unsafe`. So it is asked
/// for more than a process has addresses.
fn give_back_now() {
    let mut too_much = Vec::<u8>::new();
    let _refused = too_much.try_reserve_exact(black_box(1 << 60));
    black_box(too_much);
}

/// The memory that the process has of its own: not the pages of files, which the kernel takes when it needs them.
fn resident_bytes() -> io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB")?.trim().parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or_else(|| io::Error::other("/proc/self/status has no RssAnon"))
}

/// Of so many bytes at once memory is touched: the allocator gives parts of what was freed to whoever asks.
const BLOCK_BYTES: usize = 4 << 20;

/// Has the kernel give the process so much memory, in the background, for what it does first. A page of 4 KiB that is new to it is a fault,
/// and is zeroed; a virtual machine first gets it from the host. That was a quarter of the processor time of queries that find their caches
/// empty, as they do on a new node. What is not used goes back after the times above.
/// The signal says when that is done.
pub(crate) fn touch(memory: ByteSize) -> Shutdown {
    let (blocks, done) = (memory.as_u64() as usize / BLOCK_BYTES, Shutdown::new());
    let signal = done.clone();
    let touched = move || {
        drop((0..blocks).map_while(|_| block()).collect::<Vec<_>>());
        signal.trigger();
    };
    if let Err(error) = thread::Builder::new().name("touch memory".into()).spawn(touched) {
        tracing::warn!(%error, "memory is not touched: first queries will wait for it");
        done.trigger();
    }
    done
}

/// Touched memory, unless there is no more.
fn block() -> Option<Vec<u8>> {
    let mut block = vec![];
    block.try_reserve_exact(BLOCK_BYTES).ok()?;
    block.resize(BLOCK_BYTES, 1u8);
    Some(black_box(block))
}
