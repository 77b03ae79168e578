//! Keeps a task known to its worker until the query ends.
//!
//! The library forgets a task that no call has named for ten minutes, and has no setting for that time. A task can wait longer for the
//! first call for its rows: behind the other side of a join, an earlier part of a union, or a slow client.

use std::time::Duration;

use datafusion_distributed::{MaybeEncoded, SetPlanRequest, TaskKey, Worker};
use futures::{StreamExt, stream};
use http::HeaderMap;
use quire_kit::{clock, threads};
use url::Url;

use crate::work::Work;

/// The interval at which a distributed query's waiting task is renewed: a tenth of the ten minutes after which `datafusion-distributed`
/// forgets it, which leaves room for a busy node.
const RENEW_EVERY: Duration = Duration::from_secs(60);

/// Renews a newly accepted task periodically until its query is over, so that `datafusion-distributed` does not let the task expire.
pub(crate) fn keep(work: &Work, task: TaskKey) {
    let (worker, over) = (work.worker.clone(), work.over.clone());
    threads::serve("renew a task", async move {
        while clock::timeout(RENEW_EVERY, over.triggered()).await.is_err() {
            Box::pin(renew(&worker, task)).await;
        }
    });
}

/// Keeps a distributed query's task from expiring by offering the worker a second plan for it. The worker looks the task up, which restarts
/// its ten-minute expiry, and keeps the first plan. A call for rows would not do, because the first such call decides how the task's rows
/// are partitioned.
async fn renew(worker: &Worker, task: TaskKey) {
    let request = SetPlanRequest {
        task_key: task,
        task_count: 1,
        plan: MaybeEncoded::Encoded(vec![]),
        work_unit_feed_declarations: vec![],
        target_worker_url: Url::parse("quire:").expect("a scheme alone is a URL"),
        query_start_time_ns: 0,
    };
    let answer = worker.coordinator_channel(HeaderMap::new(), request, stream::empty().boxed()).await;
    assert!(answer.is_err(), "a worker refuses an empty plan");
}
