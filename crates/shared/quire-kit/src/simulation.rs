//! Deterministic simulation, for tests that run a whole cluster from one seed.
//!
//! A simulation has one thread and a virtual clock, which advances when all tasks are waiting. Random numbers follow from the seed. Work
//! that would run on other threads runs on this one, after a delay that also follows from the seed. So the order of events is the same in
//! every run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::{AbortHandle, JoinHandle};

use crate::clock::{self, Instant};
use crate::thread_value;

/// The start of a simulation's wall clock: 2026-01-01.
const BEGINS: Duration = Duration::from_secs(1_767_225_600);
/// The usual maximum simulated duration of blocking work, such as an fsync.
const WORK_MAX: Duration = Duration::from_millis(3);
/// One in this many simulated blocking operations takes up to fifty times as long, to model a busy disk.
const SLOW_WORK: u64 = 200;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    /// The simulated process of the task that this thread is running.
    static RUNNING: RefCell<Option<Process>> = const { RefCell::new(None) };
}

struct World {
    random: StdRng,
    /// The real instant that simulated time is counted from. Only differences from it are meaningful.
    began: Instant,
    passed: Duration,
    /// The wakers of sleeping tasks, keyed by deadline and a sequence number that breaks ties.
    waiting: BTreeMap<(Duration, u64), Waker>,
    last_wait: u64,
    /// The waker of an idle task, which keeps the runtime from parking forever. See [`pass`].
    idler: Option<Waker>,
}

/// Runs a future on this thread in a deterministic simulation seeded with `seed`.
pub fn run<F: Future>(seed: u64, future: F) -> io::Result<F::Output> {
    let random = StdRng::seed_from_u64(seed);
    let world = World { random, began: Instant::now(), passed: Duration::ZERO, waiting: BTreeMap::new(), last_wait: 0, idler: None };
    let before = WORLD.replace(Some(world));
    assert!(before.is_none(), "a thread has one simulation at a time");
    let _ends = Ends;
    // The runtime has no real timers or sockets, so code that uses them panics.
    let runtime = tokio::runtime::Builder::new_current_thread().on_thread_park(pass).build()?;
    runtime.spawn(std::future::poll_fn(|context| {
        drop(with(|world| world.idler.replace(context.waker().clone())));
        Poll::<()>::Pending
    }));
    Ok(runtime.block_on(future))
}

/// A guard that removes the thread's simulation, also after a panic. It is dropped after the runtime and its tasks.
struct Ends;

impl Drop for Ends {
    fn drop(&mut self) {
        drop(WORLD.take());
    }
}

/// Advances simulated time to the next deadline and wakes that sleeper. Called when all tasks are waiting.
fn pass() {
    let next = with(|world| {
        let ((until, _), waker) = world.waiting.pop_first()?;
        world.passed = world.passed.max(until);
        Some((waker, world.idler.take()))
    });
    // Wake outside the borrow: waking may drop a task, and with it other sleeps.
    if let Some((waker, idler)) = next.flatten() {
        waker.wake();
        // That may have woken no task, as in a set of futures that is not being polled. The runtime would then park forever.
        idler.into_iter().for_each(Waker::wake);
    }
}

fn with<T>(look: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(look))
}

/// Whether this thread runs a simulation.
pub fn is_on() -> bool {
    WORLD.with_borrow(Option::is_some)
}

/// Uses the simulation's generator of random numbers, if there is one.
pub(crate) fn random<T>(draw: impl FnOnce(&mut StdRng) -> T) -> Option<T> {
    with(|world| draw(&mut world.random))
}

/// Returns the simulated monotonic time, or `None` outside a simulation.
pub(crate) fn now() -> Option<Instant> {
    with(|world| world.began + world.passed)
}

/// Time since 1970-01-01 in the simulation.
pub(crate) fn wall() -> Option<Duration> {
    with(|world| BEGINS + world.passed)
}

/// Returns a sleep on the simulated clock, or `None` outside a simulation.
pub(crate) fn sleep(duration: Duration) -> Option<Sleep> {
    with(|world| {
        world.last_wait += 1;
        Sleep { until: (world.passed + duration, world.last_wait) }
    })
}

/// A future that completes at a deadline on the simulated clock.
pub(crate) struct Sleep {
    until: (Duration, u64),
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let before = with(|world| match world.passed >= self.until.0 {
            true => (Poll::Ready(()), world.waiting.remove(&self.until)),
            false => (Poll::Pending, world.waiting.insert(self.until, context.waker().clone())),
        });
        // A replaced waker is dropped here, outside the borrow: see [`pass`]. The simulation outlives all its tasks.
        before.map_or(Poll::Ready(()), |(state, _)| state)
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        drop(with(|world| world.waiting.remove(&self.until)));
    }
}

/// Sleeps for a random simulated time that models blocking work on another thread.
pub(crate) async fn work() {
    let usual = WORK_MAX.as_micros() as u64;
    let takes = random(|random| match random.random_range(0..SLOW_WORK) {
        0 => random.random_range(0..50 * usual),
        _ => random.random_range(0..usual),
    });
    clock::sleep(Duration::from_micros(takes.unwrap_or_default())).await;
}

/// The tasks of one simulated process. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Process(Arc<Mutex<Tasks>>);

#[derive(Debug, Default)]
struct Tasks {
    is_killed: bool,
    /// While the process is paused, the wakers of its tasks that would have run.
    paused: Option<Vec<Waker>>,
    running: Vec<AbortHandle>,
    /// The length of a simulated process's task list at which finished tasks are removed from it.
    forget_at: usize,
}

impl Process {
    /// Creates a simulated process without tasks.
    pub fn new() -> Process {
        Process::default()
    }

    /// Aborts all tasks of the simulated process, like `kill -9`. Each task ends when the runtime next reaches it.
    pub fn kill(&self) {
        let mut tasks = self.0.lock();
        tasks.is_killed = true;
        tasks.running.drain(..).for_each(|task| task.abort());
    }

    /// Keeps the tasks of the simulated process from running, like SIGSTOP.
    pub fn pause(&self) {
        self.0.lock().paused.get_or_insert_default();
    }

    /// Lets the tasks of a paused process go on, like SIGCONT.
    pub fn resume(&self) {
        let paused = self.0.lock().paused.take();
        paused.into_iter().flatten().for_each(Waker::wake);
    }

    /// Wraps a future so that the tasks it spawns belong to this simulated process.
    pub fn during<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        thread_value::during(&RUNNING, self.clone(), future)
    }

    /// Spawns a task in the simulated process.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let process = self.clone();
        let mut future = Box::pin(self.during(future));
        let task = tokio::spawn(std::future::poll_fn(move |context| {
            if let Some(paused) = &mut process.0.lock().paused {
                paused.push(context.waker().clone());
                return Poll::Pending;
            }
            future.as_mut().poll(context)
        }));
        let mut tasks = self.0.lock();
        if tasks.is_killed {
            task.abort();
        } else {
            if tasks.running.len() >= tasks.forget_at {
                tasks.running.retain(|task| !task.is_finished());
                tasks.forget_at = 2 * tasks.running.len() + 64;
            }
            tasks.running.push(task.abort_handle());
        }
        task
    }
}

/// Returns the simulated process of the task that this thread is running.
pub(crate) fn process() -> Option<Process> {
    RUNNING.with_borrow(Clone::clone)
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use futures::stream::FuturesUnordered;

    use super::*;
    use crate::{random, task};

    #[test]
    fn a_seed_decides_everything() {
        let story = async || {
            let began = clock::now();
            let number = task::blocking(random::u64).await;
            clock::sleep(Duration::from_secs(3600)).await;
            (number, clock::since(began), clock::wall())
        };
        let [first, again, other] = [1, 1, 2].map(|seed| run(seed, story()).ok());
        assert_eq!(first, again);
        assert_ne!(first, other);
    }

    #[test]
    fn time_passes_beyond_a_wait_that_wakes_nobody() {
        let passed = run(1, async {
            let began = clock::now();
            let mut waits: FuturesUnordered<_> = [1, 2, 3].map(|seconds| clock::sleep(Duration::from_secs(seconds))).into_iter().collect();
            waits.next().await;
            clock::sleep(Duration::from_secs(9)).await;
            clock::since(began)
        });
        assert_eq!(passed.ok(), Some(Duration::from_secs(10)));
    }

    #[test]
    fn time_passes_in_order() {
        let order = run(1, async {
            let (sender, mut order) = tokio::sync::mpsc::unbounded_channel();
            for milliseconds in [30, 10, 20, 10] {
                let sender = sender.clone();
                task::spawn("waits", async move {
                    clock::sleep(Duration::from_millis(milliseconds)).await;
                    sender.send(milliseconds)
                });
            }
            let late = clock::timeout(Duration::from_millis(15), std::future::pending::<()>()).await;
            assert_eq!(late, Err(clock::TimedOut));
            let mut seen = vec![];
            order.recv_many(&mut seen, 2).await;
            assert_eq!(seen, [10, 10]);
            order.recv_many(&mut seen, 1).await;
            order.recv_many(&mut seen, 1).await;
            seen
        });
        assert_eq!(order.unwrap_or_default(), [10, 10, 20, 30]);
    }

    #[test]
    fn a_process_ends_with_all_that_its_tasks_have_started() {
        let ran = run(1, async {
            let process = Process::new();
            let (alive, watched) = tokio::sync::watch::channel(());
            let started = process.spawn(async move {
                task::spawn("of a task", async move { alive.closed().await });
            });
            assert!(started.await.is_ok());
            assert!(watched.has_changed().is_ok());
            process.kill();
            tokio::task::yield_now().await;
            assert!(watched.has_changed().is_err());
            assert!(process.spawn(async {}).await.is_err_and(|error| error.is_cancelled()), "after its end");
        });
        assert!(ran.is_ok());
    }
}
