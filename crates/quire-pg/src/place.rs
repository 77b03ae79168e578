//! On which threads a piece of a session's work runs.

use quire_kit::threads;

pub(crate) enum Place {
    /// With the connection: it is over in no time.
    Here,
    /// Where statements run.
    Apart,
}

impl Place {
    pub(crate) fn of(is_brief: bool) -> Place {
        if is_brief { Place::Here } else { Place::Apart }
    }

    pub(crate) async fn run<T: Send + 'static>(self, work: impl Future<Output = T> + Send + 'static) -> T {
        let work = Box::pin(work);
        match self {
            Place::Here => work.await,
            Place::Apart => threads::apart("statement", work).await,
        }
    }
}
