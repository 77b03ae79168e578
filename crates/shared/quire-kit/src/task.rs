//! Named tasks.

use std::any::Any;
use std::future::Future;

use futures::FutureExt;
use futures::future::BoxFuture;
pub use tokio::task::JoinHandle;
use tracing::Instrument;
use tracing::instrument::Instrumented;

use crate::simulation;

/// Starts a task on the current runtime. The name appears in traces.
pub fn spawn<F>(name: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let future = named(name, future.boxed());
    match simulation::process() {
        Some(process) => process.spawn(future),
        None => tokio::spawn(future),
    }
}

/// Attaches a task's span to its future. The future is boxed, so that tokio's code for a task is compiled once for each result type, and
/// not several times for each future.
pub(crate) fn named<T>(name: &'static str, future: BoxFuture<'static, T>) -> Instrumented<BoxFuture<'static, T>> {
    future.instrument(tracing::debug_span!("task", name))
}

/// Runs CPU-heavy or blocking work off the runtime's threads.
///
/// Resumes the closure's panic in the caller.
pub async fn blocking<F, T>(work: F) -> T
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    let value = run_blocking(Box::new(move || -> AnyValue { Box::new(work()) })).await;
    *value.downcast::<T>().expect("the work returns a value of this type")
}

type AnyValue = Box<dyn Any + Send>;

/// Runs the work of [`blocking`]. The work and its result are boxed, so that tokio's code for a task is not compiled for each caller.
async fn run_blocking(work: Box<dyn FnOnce() -> AnyValue + Send>) -> AnyValue {
    if simulation::is_on() {
        simulation::work().await;
        return work();
    }
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // Only a runtime that shuts down cancels the work. The caller ends too, and no panic is reported for that.
            Err(cancelled) => std::panic::resume_unwind(Box::new(cancelled)),
        },
    }
}

/// Blocks on a future from synchronous code, such as a library's callback on a runtime thread.
///
/// The thread's other tasks move to other threads meanwhile, so the runtime must be multi-threaded.
pub fn wait<F: Future>(future: F) -> F::Output {
    block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}

/// Runs long or blocking work on a runtime's thread, which hands its other tasks to another thread and may not get them back.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    crate::processors::sleep();
    tokio::task::block_in_place(work)
}
