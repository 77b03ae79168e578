//! Keeps the parts of a query from waiting for each other while a processor is idle.
//!
//! Two schedulers cause such waits of several milliseconds. tokio keeps the task that a thread has woken last for that thread. Linux often
//! wakes a worker on the processor of another one, and moves it only at a later tick.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The most processors whose workers are counted, as many as an affinity mask has.
const PROCESSORS_MAX: usize = 1024;
/// The least time between two moves of a worker, which take some tens of microseconds. Other processes may keep the free processor busy,
/// and the kernel may move the worker back.
const MOVE_INTERVAL: Duration = Duration::from_millis(2);
/// The least time between two searches of a worker for a free processor, which take a microsecond or two.
const SEARCH_INTERVAL: Duration = Duration::from_micros(200);

/// For each processor, the number of awake workers that were last seen on it.
static AWAKE: [AtomicU32; PROCESSORS_MAX] = [const { AtomicU32::new(0) }; PROCESSORS_MAX];

thread_local! {
    /// The processor on which this thread is counted, while the thread is an awake worker.
    static COUNTED_ON: Cell<Option<usize>> = const { Cell::new(None) };
    static NEXT_SEARCH: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Lets other threads run the task that the calling worker has woken last. Call it before long work that another task is to share.
pub fn offer_woken_task() {
    if COUNTED_ON.get().is_some() {
        // The new task takes the other one's place, and tokio moves that to a queue from which idle threads steal.
        drop(crate::task::spawn("displace a task", async {}));
    }
}

/// Counts the calling thread as a worker that is awake.
pub fn wake() {
    count_on(system::current());
}

/// Stops counting the calling thread, because it is about to sleep, block or end.
pub fn sleep() {
    count_on(None);
}

/// Moves the calling worker to a processor without a worker, if it shares its own. Call it before a batch of work. It usually takes a few
/// nanoseconds, and does nothing on other threads.
pub fn spread() {
    if COUNTED_ON.get().is_none() {
        return;
    }
    wake();
    let is_shared = COUNTED_ON.get().is_some_and(|own| AWAKE[own].load(Ordering::Relaxed) > 1);
    if !is_shared || NEXT_SEARCH.get().is_some_and(|next| Instant::now() < next) {
        return;
    }
    NEXT_SEARCH.set(Some(Instant::now() + SEARCH_INTERVAL));
    // The count moves first, so that the other worker does not follow.
    let claim = |free: usize| {
        let is_free = AWAKE[free].load(Ordering::Relaxed) == 0;
        if is_free {
            NEXT_SEARCH.set(Some(Instant::now() + MOVE_INTERVAL));
            count_on(Some(free));
        }
        is_free
    };
    if let Err(error) = system::move_to_first(claim) {
        tracing::debug!(%error, "a worker thread is not moved to a free processor");
    }
}

fn count_on(processor: Option<usize>) {
    let before = COUNTED_ON.replace(processor);
    if before == processor {
        return;
    }
    if let Some(before) = before {
        AWAKE[before].fetch_sub(1, Ordering::Relaxed);
    }
    if let Some(processor) = processor {
        AWAKE[processor].fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(target_os = "linux")]
mod system {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

    use super::PROCESSORS_MAX;

    pub(super) fn current() -> Option<usize> {
        Some(sched_getcpu()).filter(|processor| *processor < PROCESSORS_MAX)
    }

    /// Moves this thread to the first allowed processor that `claim` accepts, starting after its own. The thread keeps its affinity.
    pub(super) fn move_to_first(claim: impl Fn(usize) -> bool) -> std::io::Result<()> {
        let allowed = sched_getaffinity(None)?;
        let count = PROCESSORS_MAX.min(CpuSet::MAX_CPU);
        let own = sched_getcpu().min(count);
        let mut candidates = (own..count).chain(0..own).filter(|processor| allowed.is_set(*processor)).take(allowed.count() as usize);
        let Some(free) = candidates.find(|processor| claim(*processor)) else { return Ok(()) };
        let mut only = CpuSet::new();
        only.set(free);
        sched_setaffinity(None, &only)?;
        Ok(sched_setaffinity(None, &allowed)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    pub(super) fn current() -> Option<usize> {
        None
    }

    pub(super) fn move_to_first(_claim: impl Fn(usize) -> bool) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used)]
mod tests {
    use rustix::thread::sched_getaffinity;

    use super::*;

    #[test]
    fn a_worker_leaves_a_shared_processor_and_keeps_its_affinity() {
        let allowed = sched_getaffinity(None).unwrap();
        let counts = || AWAKE.iter().map(|count| count.load(Ordering::Relaxed)).collect::<Vec<_>>();
        spread();
        assert_eq!(counts().iter().sum::<u32>(), 0, "only a worker is counted");
        // Other workers are on all processors but one.
        let free = (0..PROCESSORS_MAX).rfind(|processor| allowed.is_set(*processor)).unwrap();
        AWAKE[..free].iter().for_each(|count| count.store(1, Ordering::Relaxed));
        system::move_to_first(|processor| processor != free).unwrap();
        wake();
        spread();
        assert_eq!(COUNTED_ON.get(), Some(free));
        assert_eq!(counts()[..=free], vec![1; free + 1]);
        assert_eq!(sched_getaffinity(None).unwrap(), allowed);
        sleep();
        assert_eq!(counts()[free], 0);
    }
}
