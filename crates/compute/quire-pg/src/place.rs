//! Chooses the threads on which a session's work runs.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use quire_kit::{clock, threads};

/// The most time that a statement's work may spend on the connection's thread before it is moved to the statement thread pool. Longer work
/// was misjudged as brief: its table has grown, or has a new trigger.
const INLINE_TIME_MAX: Duration = Duration::from_millis(5);

pub(crate) enum RunOn {
    /// The statement's work runs on the connection's thread. Work that turns out not to be brief moves to the statement thread pool at its
    /// next await.
    ConnectionThread,
    /// The statement's work runs in the thread pool for statements, not on the connection's thread.
    StatementThreads,
}

impl RunOn {
    pub(crate) fn of(is_brief: bool) -> RunOn {
        if is_brief { RunOn::ConnectionThread } else { RunOn::StatementThreads }
    }

    pub(crate) async fn run<T: Send + 'static>(self, work: impl Future<Output = T> + Send + 'static) -> T {
        let (mut work, mut spent) = (Box::pin(work), Duration::ZERO);
        let here = poll_fn(|context| {
            let began = clock::now();
            let polled = work.as_mut().poll(context);
            if polled.is_pending() {
                spent += clock::since(began);
            }
            if spent > INLINE_TIME_MAX { Poll::Ready(None) } else { polled.map(Some) }
        });
        if matches!(self, RunOn::ConnectionThread)
            && let Some(done) = here.await
        {
            return done;
        }
        threads::spawn_on_workers("statement", work).await
    }
}
