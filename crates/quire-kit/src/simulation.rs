//! A world that one seed decides, for tests that run a cluster in it.
//!
//! A simulation has one thread and a clock of its own, on which time passes when everybody waits. While it lasts, this crate gives that thread
//! numbers that follow from the seed, and does on it what would otherwise be done on others, after a time that the seed decides too. So the order of
//! events is the same each time.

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
use rand::{Rng, SeedableRng};
use tokio::task::{AbortHandle, JoinHandle};

use crate::clock::{self, Instant};
use crate::thread_value;

/// Where a simulation's wall clock begins: 2026-01-01.
const BEGINS: Duration = Duration::from_secs(1_767_225_600);
/// Work off the runtime's threads, an fsync for instance, takes up to so long.
const WORK_MAX: Duration = Duration::from_millis(3);
/// One time in so many it takes up to fifty times as long: the disk is busy.
const SLOW_WORK: u64 = 200;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    /// Which the task belongs to that this thread works for at the moment.
    static RUNNING: RefCell<Option<Process>> = const { RefCell::new(None) };
}

struct World {
    random: StdRng,
    /// Only differences to it mean something.
    began: Instant,
    passed: Duration,
    /// Who waits: until when, and by a number for those that wait until the same moment.
    waiting: BTreeMap<(Duration, u64), Waker>,
    last_wait: u64,
    /// Of a task that does nothing. See [`pass`].
    idler: Option<Waker>,
}

/// Runs the future on this thread, in a world that follows from `seed`.
pub fn run<F: Future>(seed: u64, future: F) -> io::Result<F::Output> {
    let random = StdRng::seed_from_u64(seed);
    let world = World { random, began: Instant::now(), passed: Duration::ZERO, waiting: BTreeMap::new(), last_wait: 0, idler: None };
    let before = WORLD.replace(Some(world));
    assert!(before.is_none(), "a thread has one simulation at a time");
    let _ends = Ends;
    // Without timers and sockets of the machine: who uses them is told.
    let runtime = tokio::runtime::Builder::new_current_thread().on_thread_park(pass).build()?;
    runtime.spawn(std::future::poll_fn(|context| {
        drop(with(|world| world.idler.replace(context.waker().clone())));
        Poll::<()>::Pending
    }));
    Ok(runtime.block_on(future))
}

/// The world's end, also after a panic. The runtime and all its tasks are gone by then.
struct Ends;

impl Drop for Ends {
    fn drop(&mut self) {
        drop(WORLD.take());
    }
}

/// Everybody waits: it is the next one's time.
fn pass() {
    let next = with(|world| {
        let ((until, _), waker) = world.waiting.pop_first()?;
        world.passed = world.passed.max(until);
        Some((waker, world.idler.take()))
    });
    // Not within: it may end a task, and with it others' waiting.
    if let Some((waker, idler)) = next.flatten() {
        waker.wake();
        // That may have woken no task, as in a set of futures that nobody asks at the moment. The runtime would then sleep for good.
        idler.into_iter().for_each(Waker::wake);
    }
}

fn with<T>(look: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(look))
}

/// Whether this thread is a simulation's.
pub(crate) fn is_on() -> bool {
    WORLD.with_borrow(Option::is_some)
}

/// Uses the simulation's generator of random numbers, if there is one.
pub(crate) fn random<T>(draw: impl FnOnce(&mut StdRng) -> T) -> Option<T> {
    with(|world| draw(&mut world.random))
}

/// Now, in the simulation.
pub(crate) fn now() -> Option<Instant> {
    with(|world| world.began + world.passed)
}

/// Time since 1970-01-01 in the simulation.
pub(crate) fn wall() -> Option<Duration> {
    with(|world| BEGINS + world.passed)
}

/// Waits in the simulation, if this thread is in one.
pub(crate) fn sleep(duration: Duration) -> Option<Sleep> {
    with(|world| {
        world.last_wait += 1;
        Sleep { until: (world.passed + duration, world.last_wait) }
    })
}

/// See [`sleep`].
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
        // A waker that was there is dropped here, and not within: see [`pass`]. The world ends after all that is in it.
        before.map_or(Poll::Ready(()), |(state, _)| state)
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        drop(with(|world| world.waiting.remove(&self.until)));
    }
}

/// Takes as long as work on another thread would.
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
    running: Vec<AbortHandle>,
    /// Those that have ended are forgotten when there are so many.
    forget_at: usize,
}

impl Process {
    /// Without tasks.
    pub fn new() -> Process {
        Process::default()
    }

    /// Ends all of its tasks where they are, as `kill -9` does. They are gone when the runtime has come to each of them.
    pub fn kill(&self) {
        let mut tasks = self.0.lock();
        tasks.is_killed = true;
        tasks.running.drain(..).for_each(|task| task.abort());
    }

    /// The future, as a part of the process: tasks that it starts are the process', too.
    pub fn during<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        thread_value::during(&RUNNING, self.clone(), future)
    }

    /// Starts a task of the process.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let task = tokio::spawn(self.during(future));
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

/// Which process' task this thread works for.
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
