//! On which threads a piece of a session's work runs.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use quire_kit::{clock, threads};

/// Work that has kept the connection's thread for so long was misjudged: its table has grown, or has got a trigger.
const HERE_MAX: Duration = Duration::from_millis(5);

pub(crate) enum Place {
    /// With the connection: it is over in no time, or else moves when it next waits.
    Here,
    /// Where statements run.
    Apart,
}

impl Place {
    pub(crate) fn of(is_brief: bool) -> Place {
        if is_brief { Place::Here } else { Place::Apart }
    }

    pub(crate) async fn run<T: Send + 'static>(self, work: impl Future<Output = T> + Send + 'static) -> T {
        let (mut work, mut spent) = (Box::pin(work), Duration::ZERO);
        let here = poll_fn(|context| {
            let began = clock::now();
            let polled = work.as_mut().poll(context);
            if polled.is_pending() {
                spent += clock::since(began);
            }
            if spent > HERE_MAX { Poll::Ready(None) } else { polled.map(Some) }
        });
        if matches!(self, Place::Here)
            && let Some(done) = here.await
        {
            return done;
        }
        threads::apart("statement", work).await
    }
}
