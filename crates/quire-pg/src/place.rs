//! On which threads a piece of a session's work runs.

use quire_kit::threads;
use quire_sql::TakesLong;

pub(crate) enum Place {
    /// With the connection: it is over in no time.
    Here,
    /// Likewise, unless the session says otherwise.
    HereUntil(TakesLong),
    /// Where statements run.
    Apart,
}

impl Place {
    pub(crate) fn of(is_brief: bool) -> Place {
        if is_brief { Place::Here } else { Place::Apart }
    }

    pub(crate) async fn run<T: Send + 'static>(self, work: impl Future<Output = T> + Send + 'static) -> T {
        let mut work = Box::pin(work);
        match self {
            Place::Here => return work.await,
            Place::HereUntil(takes_long) => tokio::select! {
                biased;
                _ = takes_long => {}
                done = &mut work => return done,
            },
            Place::Apart => {}
        }
        threads::apart("statement", work).await
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::task;

    use super::Place;

    #[tokio::test]
    async fn work_goes_to_a_task_of_its_own_when_it_says_so() {
        let (takes_long, told) = oneshot::channel();
        let work = async {
            task::yield_now().await;
            let before = task::try_id();
            takes_long.send(()).unwrap();
            task::yield_now().await;
            (before, task::try_id())
        };
        let (before, after) = Place::HereUntil(told).run(work).await;
        assert_eq!(before, task::try_id());
        assert_ne!(before, after);
    }
}
