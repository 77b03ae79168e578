//! A node's life: its threads, its signals, its end.

use std::future::Future;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use quire_kit::{Shutdown, task, telemetry, threads};
use thread_priority::{ThreadPriority, ThreadPriorityValue, set_current_thread_priority};
use tokio::runtime::{Builder, Runtime};

const THREADS_END_IN: Duration = Duration::from_secs(1);
/// Threads for statements beside two for each processor. A statement may keep as many of them as it has partitions, for as long as it computes
/// without a pause; with so many, some are left for the others.
const SPARE_THREADS: usize = 16;
/// Their priority, from 0 to 99: a nice value of 8 on Linux. A lookup by key wakes a thread that serves several times, and at equal
/// priorities that thread waits each time until every busy one has had its slice.
const WORKING_PRIORITY: u8 = 27;

/// A runtime of its own for one side of a process, so that busy queries never hold up the log's heartbeats.
pub(crate) fn runtime(name: &'static str) -> anyhow::Result<Runtime> {
    runtime_with(name, |builder| builder)
}

/// The same where the process has two sides: storage waits more than it works, and fewer threads wake each other less.
pub(crate) fn half_runtime(name: &'static str) -> anyhow::Result<Runtime> {
    runtime_with(name, |builder| builder.worker_threads(processors().div_ceil(2)))
}

/// The threads of compute nodes: see [`threads`].
pub(crate) struct ComputeThreads {
    serving: Runtime,
    working: Runtime,
}

impl ComputeThreads {
    /// Once a process.
    pub(crate) fn start() -> anyhow::Result<ComputeThreads> {
        let serving = runtime_with("compute", |builder| builder.worker_threads(processors().max(2)))?;
        let working =
            runtime_with("statements", |builder| builder.worker_threads(2 * processors() + SPARE_THREADS).on_thread_start(lower_priority))?;
        threads::divide(serving.handle().clone(), working.handle().clone());
        Ok(ComputeThreads { serving, working })
    }

    /// Runs a node to its end, and ends the threads.
    pub(crate) fn run<T>(self, node: impl Future<Output = T>) -> T {
        let result = self.serving.block_on(node);
        // No connection is left to wait for work. What goes on by itself, such as a read of a page, has its timers with the threads that serve.
        end(self.working);
        end(self.serving);
        result
    }
}

fn lower_priority() {
    let priority = ThreadPriorityValue::try_from(WORKING_PRIORITY).expect("it is below 100");
    if let Err(error) = set_current_thread_priority(ThreadPriority::Crossplatform(priority)) {
        tracing::debug!(%error, "a thread for statements keeps its priority");
    }
}

/// A function that waits, for an advisory lock or for another function, keeps a thread. At this limit such waits would stop the runtime, and
/// with it the holder of the lock, so the limit is far above the number of connections. Threads are started only when they are needed.
const WAITING_THREADS_MAX: usize = 1 << 16;

pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, |n| n.get())
}

fn runtime_with(name: &'static str, change: impl Fn(&mut Builder) -> &mut Builder) -> anyhow::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    // Only what is used is memory.
    change(builder.enable_all().thread_name(name).thread_stack_size(quire_sql::STACK_BYTES).max_blocking_threads(WAITING_THREADS_MAX))
        .build()
        .with_context(|| format!("cannot start the {name} threads"))
}

/// Ends a runtime whose work is done. A query in the middle of a computation does not hold the process up for longer than [`THREADS_END_IN`].
///
/// Threads are waited for: glibc's `pthread_detach` reads a thread's memory after it has let the thread go, and a thread that ends just then
/// takes that memory with it.
pub(crate) fn end(runtime: Runtime) {
    runtime.shutdown_timeout(THREADS_END_IN);
}

/// Runs a command that ends by itself.
pub(crate) fn short(work: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    runtime("quire")?.block_on(work)
}

/// What a process has been told.
#[derive(Clone)]
pub(crate) struct Signals {
    /// To stop.
    pub(crate) stop: Shutdown,
    /// By Ctrl-C, where a person waits.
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
