//! Single flight: concurrent requests for the same page share one piece of work.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use quire_kit::task;
use quire_types::PageId;

/// The fetches or decodes in flight, by page, which concurrent callers share.
pub struct Flights<T: Clone> {
    under_way: Arc<Mutex<HashMap<PageId, Shared<BoxFuture<'static, Option<T>>>>>>,
}

impl<T: Clone> Default for Flights<T> {
    fn default() -> Flights<T> {
        Flights { under_way: Arc::default() }
    }
}

impl<T: Clone + Send + Sync + 'static> Flights<T> {
    pub(crate) fn has(&self, page: &PageId) -> bool {
        self.under_way.lock().contains_key(page)
    }

    /// Joins the work in flight for this page, or starts it at once. The result is `None` if the work panicked. The work runs in its own
    /// task, and finishes even if callers stop waiting.
    pub fn join<F>(&self, page: PageId, work: impl FnOnce() -> F) -> Shared<BoxFuture<'static, Option<T>>>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let start = || {
            let landed = FlightGuard { page, under_way: self.under_way.clone() };
            let work = work();
            let task = task::spawn("page", async move {
                let _landed = landed;
                work.await
            });
            async move { task.await.ok() }.boxed().shared()
        };
        self.under_way.lock().entry(page).or_insert_with(start).clone()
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
