//! The lifecycle of a process: its Tokio runtimes, its signal handlers and its shutdown.

use std::future::Future;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use quire_kit::{Shutdown, processors, task, telemetry, threads};
use thread_priority::{ThreadPriority, ThreadPriorityValue, set_current_thread_priority};
use tokio::runtime::{Builder, Runtime};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The threads that run statements, in addition to two for each processor. A statement can occupy one thread for each of its partitions
/// while it computes without yielding; the spare threads serve other statements.
const SPARE_THREADS: usize = 16;
/// The priority of the threads that run statements, from 0 to 99: a nice value of 8 on Linux. A lookup by key wakes a serving thread
/// several times, and at equal priority that thread would wait each time for the time slices of all busy threads.
const WORKING_PRIORITY: u8 = 27;

/// Builds a multi-threaded Tokio runtime. Storage and compute have separate runtimes, so that busy queries never delay Raft's heartbeats.
pub(crate) fn runtime(name: &'static str) -> anyhow::Result<Runtime> {
    runtime_with(name, |builder| builder)
}

/// Builds a Tokio runtime with one thread for every two processors, for storage nodes that share a process with compute nodes. Storage
/// mostly waits, and fewer threads wake each other less.
pub(crate) fn half_runtime(name: &'static str) -> anyhow::Result<Runtime> {
    runtime_with(name, |builder| builder.worker_threads(processors().div_ceil(2)))
}

/// The two Tokio runtimes of compute nodes: one serves connections, the other runs statements. See [`threads`].
pub(crate) struct ComputeThreads {
    serving: Runtime,
    working: Runtime,
}

impl ComputeThreads {
    /// Starts the runtimes for connections and for statements. Call it once in a process.
    pub(crate) fn start() -> anyhow::Result<ComputeThreads> {
        let serving = runtime_with("compute", |builder| builder.worker_threads(processors().max(2)))?;
        let working = runtime_with("statements", |builder| {
            builder.worker_threads(2 * processors() + SPARE_THREADS).on_thread_start(lower_priority);
            builder.on_thread_unpark(processors::wake).on_thread_park(processors::sleep).on_thread_stop(processors::sleep)
        })?;
        threads::divide(serving.handle().clone(), working.handle().clone());
        Ok(ComputeThreads { serving, working })
    }

    /// Runs a node's future to completion, then shuts both runtimes down.
    pub(crate) fn run<T>(self, node: impl Future<Output = T>) -> T {
        let result = self.serving.block_on(node);
        // No connection waits for a statement any more. Background work, such as a read of a page, has its timers on the serving runtime.
        end(self.working);
        end(self.serving);
        result
    }
}

/// Gives the calling thread the priority of the threads that run statements.
pub(crate) fn lower_priority() {
    let priority = ThreadPriorityValue::try_from(WORKING_PRIORITY).expect("it is below 100");
    if let Err(error) = set_current_thread_priority(ThreadPriority::Crossplatform(priority)) {
        tracing::debug!(%error, "a thread for statements keeps its priority");
    }
}

/// The most blocking threads of a runtime. A function that waits for an advisory lock or for another function occupies a thread. At the
/// limit such waits would stall the runtime, including the lock's holder, so the limit is far above the number of connections. Threads
/// start only when needed.
const WAITING_THREADS_MAX: usize = 1 << 16;

pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, |n| n.get())
}

fn runtime_with(name: &'static str, change: impl Fn(&mut Builder) -> &mut Builder) -> anyhow::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    // A large stack costs memory only as far as it is used.
    change(builder.enable_all().thread_name(name).thread_stack_size(quire_sql::STACK_BYTES).max_blocking_threads(WAITING_THREADS_MAX))
        .build()
        .with_context(|| format!("cannot start the {name} threads"))
}

/// Shuts a runtime down and waits for its threads, at most for [`SHUTDOWN_TIMEOUT`] if a query is still computing.
///
/// The wait matters: glibc's `pthread_detach` reads a thread's memory after it has released the thread, and a thread that ends at that
/// moment frees the memory.
pub(crate) fn end(runtime: Runtime) {
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
}

/// Starts logging and a runtime, and runs a command that ends by itself, such as `quire load`.
pub(crate) fn run_command(work: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    runtime("quire")?.block_on(work)
}

/// The stop signals that the process has received.
#[derive(Clone)]
pub(crate) struct Signals {
    /// Triggered by SIGINT or SIGTERM.
    pub(crate) stop: Shutdown,
    /// Triggered only by SIGINT (Ctrl-C), after which a node drains for a shorter time.
    pub(crate) interrupt: Shutdown,
}

/// Triggers `shutdown` at SIGINT or SIGTERM; a second signal ends the process at once.
pub(crate) fn stop_at_signal(shutdown: &Shutdown) -> anyhow::Result<Signals> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let signals = Signals { stop: shutdown.clone(), interrupt: Shutdown::new() };
    let Signals { stop: shutdown, interrupt: interrupted } = signals.clone();
    task::spawn("signals", async move {
        loop {
            let signal = tokio::select! {
                _ = interrupt.recv() => "SIGINT",
                _ = terminate.recv() => "SIGTERM",
            };
            if shutdown.is_triggered() {
                tracing::warn!(signal, "stopping at once");
                std::process::exit(130);
            }
            tracing::info!(signal, "stopping");
            if signal == "SIGINT" {
                interrupted.trigger();
            }
            shutdown.trigger();
        }
    });
    Ok(signals)
}
