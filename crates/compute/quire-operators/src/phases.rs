//! Measures the time that a statement spends in each phase, for its log event and its trace, and for its wait event.
//!
//! A connection marks the threads that work for it with its [`Phases`], and code that begins to plan or to wait calls [`enter`]. Work that
//! moves to another task takes the mark along through [`carried`]. A statement that enters no phase reads no clock here.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

thread_local! {
    /// The timers of the connection for which this thread works.
    static CURRENT: RefCell<Option<Phases>> = const { RefCell::new(None) };
}

/// A kind of work or wait whose time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// A large query waits for its admission.
    Queue,
    Planning,
    /// The statement waits for a lock that another session holds.
    Locks,
    /// The statement waits for data that is not in the node's memory.
    PageReads,
    /// A segment with the statement's new rows is on its way to the object store.
    Uploads,
    Commit,
}

impl Phase {
    /// All phases, in the order of their declaration.
    pub const ALL: [Phase; 6] = [Phase::Queue, Phase::Planning, Phase::Locks, Phase::PageReads, Phase::Uploads, Phase::Commit];

    pub fn name(self) -> &'static str {
        match self {
            Phase::Queue => "queue",
            Phase::Planning => "planning",
            Phase::Locks => "locks",
            Phase::PageReads => "page_reads",
            Phase::Uploads => "uploads",
            Phase::Commit => "commit",
        }
    }
}

/// The times that one statement has spent in the phases.
#[derive(Clone, Copy, Debug, Default)]
pub struct PhaseTimes([Option<(Instant, Duration)>; Phase::ALL.len()]);

impl PhaseTimes {
    /// Returns when the statement first entered a phase, and for how long at least one of its tasks was in it.
    pub fn of(&self, phase: Phase) -> Option<(Instant, Duration)> {
        self.0[phase as usize]
    }

    pub fn milliseconds(&self, phase: Phase) -> f64 {
        self.of(phase).map_or(0.0, |(_, total)| total.as_micros() as f64 / 1e3)
    }
}

/// The timers of a connection's current statement. Cheap to clone.
#[derive(Clone, Default)]
pub struct Phases(Arc<SharedTimers>);

#[derive(Default)]
struct SharedTimers {
    /// Whether any phase was entered since the times were last taken.
    is_used: AtomicBool,
    timers: Mutex<Timers>,
}

#[derive(Default)]
struct Timers {
    /// How often the times were taken. A guard from before that counts for nothing.
    generation: u64,
    times: PhaseTimes,
    /// For each phase, the number of tasks that are in it, and since when that number is above 0.
    running: [Option<(usize, Instant)>; Phase::ALL.len()],
    /// For each phase, when a task last left it while other tasks stayed in it.
    last_left: [Option<Instant>; Phase::ALL.len()],
}

impl Timers {
    fn stop(&mut self, at: usize) {
        if let Some((_, since)) = self.running[at].take() {
            self.times.0[at].get_or_insert((since, Duration::ZERO)).1 += clock::since(since);
        }
    }
}

impl Phases {
    /// Runs `work` with its phases counted by these timers.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        with_current(&mut Some(self.clone()), work)
    }

    /// Wraps a future or stream so that its phases are counted by these timers.
    pub fn during<T: Unpin>(&self, inner: T) -> Carried<T> {
        Carried { phases: Some(self.clone()), inner }
    }

    /// Whether a phase was entered since the times were last taken.
    pub fn has_entered(&self, phase: Phase) -> bool {
        let timers = self.0.timers.lock();
        timers.times.of(phase).is_some() || timers.running[phase as usize].is_some()
    }

    /// Returns for how long the statement has been in a phase without any of its tasks leaving it; `None` if no task is in the phase.
    pub fn without_progress(&self, phase: Phase) -> Option<Duration> {
        let timers = self.0.timers.lock();
        let (_, since) = timers.running[phase as usize]?;
        Some(clock::since(timers.last_left[phase as usize].map_or(since, |left| left.max(since))))
    }

    /// Returns the times so far, and starts from zero.
    pub fn take(&self) -> PhaseTimes {
        if !self.0.is_used.load(Ordering::Relaxed) {
            return PhaseTimes::default();
        }
        let mut timers = self.0.timers.lock();
        self.0.is_used.store(false, Ordering::Relaxed);
        timers.generation += 1;
        for phase in Phase::ALL {
            timers.stop(phase as usize);
        }
        std::mem::take(&mut timers.times)
    }
}

/// A guard that counts time for a phase until it is dropped.
pub struct InPhase {
    phases: Phases,
    at: usize,
    generation: u64,
}

/// Begins a phase of the statement for which this thread works. Returns `None` in work that no connection has asked for.
#[must_use = "the phase ends when this is dropped"]
pub fn enter(phase: Phase) -> Option<InPhase> {
    let (phases, at) = (current()?, phase as usize);
    let mut timers = phases.0.timers.lock();
    phases.0.is_used.store(true, Ordering::Relaxed);
    timers.running[at].get_or_insert_with(|| (0, clock::now())).0 += 1;
    let generation = timers.generation;
    drop(timers);
    Some(InPhase { phases, at, generation })
}

impl Drop for InPhase {
    fn drop(&mut self) {
        let mut timers = self.phases.0.timers.lock();
        if timers.generation != self.generation {
            return;
        }
        match timers.running[self.at] {
            Some((tasks @ 2.., since)) => {
                timers.running[self.at] = Some((tasks - 1, since));
                timers.last_left[self.at] = Some(clock::now());
            }
            _ => timers.stop(self.at),
        }
    }
}

fn current() -> Option<Phases> {
    CURRENT.with_borrow(Clone::clone)
}

/// Runs `work` with `phases` as this thread's timers.
fn with_current<T>(phases: &mut Option<Phases>, work: impl FnOnce() -> T) -> T {
    /// A guard that gives the thread its earlier timers back, also after a panic.
    struct Exchanged<'a>(&'a mut Option<Phases>);

    impl Drop for Exchanged<'_> {
        fn drop(&mut self) {
            *self.0 = CURRENT.replace(self.0.take());
        }
    }

    *phases = CURRENT.replace(phases.take());
    let _exchanged = Exchanged(phases);
    work()
}

/// A future or stream whose phases count for one connection, on whichever thread it is polled.
pub struct Carried<T> {
    phases: Option<Phases>,
    inner: T,
}

/// Wraps a future or stream for another task, so that its phases count for the statement for which this thread works.
pub fn carried<T: Unpin>(inner: T) -> Carried<T> {
    Carried { phases: current(), inner }
}

impl<T: Future + Unpin> Future for Carried<T> {
    type Output = T::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T::Output> {
        let Carried { phases, inner } = self.get_mut();
        with_current(phases, || Pin::new(inner).poll(context))
    }
}

impl<T: Stream + Unpin> Stream for Carried<T> {
    type Item = T::Item;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T::Item>> {
        let Carried { phases, inner } = self.get_mut();
        with_current(phases, || Pin::new(inner).poll_next(context))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_at_the_same_time_count_once_and_for_one_statement() {
        let (phases, began) = (Phases::default(), clock::now());
        let [first, second, late] = phases.within(|| [Phase::PageReads, Phase::PageReads, Phase::Locks].map(enter));
        assert!(enter(Phase::Commit).is_none());
        drop(first);
        std::thread::sleep(Duration::from_millis(5));
        drop(second);
        let times = phases.take();
        let (_, reads) = times.of(Phase::PageReads).expect("pages were read");
        assert!(reads >= Duration::from_millis(5) && reads <= clock::since(began));
        assert!(times.of(Phase::Locks).is_some() && times.of(Phase::Commit).is_none());
        drop(late);
        assert!(phases.take().of(Phase::Locks).is_none());
    }

    #[test]
    fn a_task_that_leaves_a_phase_is_progress() {
        let phases = Phases::default();
        let [first, second] = phases.within(|| [Phase::PageReads; 2].map(enter));
        let long = Duration::from_secs(5);
        phases.0.timers.lock().running[Phase::PageReads as usize] = clock::now().checked_sub(long).map(|since| (2, since));
        assert!(phases.without_progress(Phase::PageReads).is_some_and(|waited| waited >= long));
        assert_eq!(phases.without_progress(Phase::Uploads), None);
        let before = clock::now();
        drop(first);
        assert!(phases.without_progress(Phase::PageReads).is_some_and(|waited| waited <= clock::since(before)));
        drop(second);
        assert_eq!(phases.without_progress(Phase::PageReads), None);
    }
}
