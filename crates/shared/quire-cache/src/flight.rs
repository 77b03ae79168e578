//! Single flight: concurrent requests for the same page share one piece of work.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use quire_kit::task;
use quire_types::PageId;

/// The fetches or decodes in flight, by page, which concurrent callers share.
pub(crate) struct Flights<T: Clone> {
    under_way: Arc<Mutex<HashMap<PageId, Shared<BoxFuture<'static, Option<T>>>>>>,
}

impl<T: Clone + Send + Sync + 'static> Flights<T> {
    pub(crate) fn new() -> Flights<T> {
        Flights { under_way: Arc::default() }
    }

    /// Joins the work in flight for this page, or starts it. Returns `None` if the work panicked. The work runs in its own task, and
    /// finishes even if callers stop waiting.
    pub(crate) async fn join<F>(&self, page: PageId, work: impl FnOnce() -> F) -> Option<T>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let flight = {
            let mut under_way = self.under_way.lock();
            match under_way.get(&page) {
                Some(flight) => flight.clone(),
                None => {
                    let landed = FlightGuard { page, under_way: self.under_way.clone() };
                    let work = work();
                    let task = task::spawn("page", async move {
                        let _landed = landed;
                        work.await
                    });
                    let flight = async move { task.await.ok() }.boxed().shared();
                    under_way.insert(page, flight.clone());
                    flight
                }
            }
        };
        flight.await
    }
}

/// A guard that removes a page from the in-flight map when its work ends in any way.
struct FlightGuard<T: Clone> {
    page: PageId,
    under_way: Arc<Mutex<HashMap<PageId, Shared<BoxFuture<'static, Option<T>>>>>>,
}

impl<T: Clone> Drop for FlightGuard<T> {
    fn drop(&mut self) {
        self.under_way.lock().remove(&self.page);
    }
}
