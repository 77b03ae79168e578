//! Keeps a scheduler for each database that has pg_cron, and tells a proxy when jobs or expiries are due.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use quire_kit::Shutdown;
use quire_kit::threads::{self, WorkerTask};
use tokio::sync::Semaphore;

use crate::SqlError;
use crate::background::jobs::expiry::{drop_expired, due_second, expiries};
use crate::background::jobs::job_tables::{Installation, JobTables};
use crate::background::jobs::scheduler::{JobNode, RUNS_MAX, next_second, now, schedule};
use crate::base::errors::client_error;
use crate::planner::engine::Engine;

/// Finds the databases that have pg_cron, without asking storage again and again while none has it.
#[derive(Default)]
pub struct JobWatch {
    /// The nodes that were listed at the last look; `None` before the first.
    nodes: Option<Vec<u64>>,
}

impl JobWatch {
    /// Lists the installations. Takes a snapshot if there is one or an expiry, if another node reports either, or if a node has left, which
    /// may have created one that it has not reported yet. A standby lists none, and takes a snapshot to learn of its promotion.
    async fn installations(&mut self, engine: &Engine) -> Result<Vec<Installation>, SqlError> {
        let peers = engine.peers.watch().borrow().clone();
        let nodes: Vec<u64> = peers.iter().map(|peer| peer.id).collect();
        let has_left = self.nodes.as_ref().is_none_or(|before| before.iter().any(|id| !nodes.contains(id)));
        let may_exist = has_left
            || peers.iter().any(|peer| peer.load.next_job_us != 0)
            || !Installation::all(&engine.known_catalog()).is_empty()
            || !expiries(engine).is_empty();
        let mut found = vec![];
        if may_exist || engine.client.standby_at().is_some() {
            let view = engine.client.snapshot().await.map_err(client_error)?;
            if view.standby_at.is_none() {
                found = Installation::all(&view.catalog);
            }
        }
        self.nodes = Some(nodes);
        Ok(found)
    }

    /// Returns the next due time of a job, in seconds since 1970, for each group that jobs have chosen, and for `None` of the other jobs
    /// and of expiries.
    pub fn next_due<'a>(&'a mut self, engine: &'a Arc<Engine>) -> BoxFuture<'a, Result<BTreeMap<Option<String>, i64>, SqlError>> {
        async move {
            let mut next = BTreeMap::new();
            for installation in self.installations(engine).await? {
                let engine = engine.clone();
                let reading = async move {
                    let mut tables = JobTables::open(&engine, installation.database).await?;
                    tables.read(0).await?;
                    Ok::<_, SqlError>(tables.next_runs(&engine, now()))
                };
                let runs = threads::spawn_on_workers("read jobs", reading.boxed()).await.unwrap_or_else(|error| {
                    tracing::info!(database = installation.database.0, %error, "the proxy cannot read the jobs of a database now");
                    vec![]
                });
                for run in runs {
                    let due = next.entry(run.group).or_insert(run.due);
                    *due = run.due.min(*due);
                }
            }
            if let Some(first) = expiries(engine).into_iter().map(|(_, at)| due_second(at)).min() {
                let due = next.entry(None).or_insert(first);
                *due = first.min(*due);
            }
            Ok(next)
        }
        .boxed()
    }
}

/// Runs a compute node's share of the jobs and expiries. After `stop`, it starts no more runs, and completes when they have ended.
/// Dropping the future cancels them.
pub fn run_jobs(engine: Arc<Engine>, stop: Shutdown) -> BoxFuture<'static, ()> {
    async move {
        let node = JobNode { engine, places: Arc::new(Semaphore::new(RUNS_MAX)), stop };
        let (mut watch, mut schedulers) = (JobWatch::default(), HashMap::new());
        let supervise = async {
            loop {
                match watch.installations(&node.engine).await {
                    Ok(installations) => follow(&node, &installations, &mut schedulers),
                    Err(error) => tracing::debug!(%error, "storage has not said which databases have jobs"),
                }
                next_second().await;
            }
        };
        tokio::select! {
            biased;
            () = node.stop.triggered() => {}
            () = supervise => {}
            () = drop_expired(&node.engine) => {}
        }
        join_all(schedulers.into_values()).await;
    }
    .boxed()
}

/// Starts the schedulers that are missing, and ends those whose installation is gone.
fn follow(node: &JobNode, installations: &[Installation], schedulers: &mut HashMap<Installation, WorkerTask<()>>) {
    schedulers.retain(|installation, _| installations.contains(installation));
    let mut next_jobs_us = node.engine.open_sessions.background.next_jobs_us.lock();
    next_jobs_us.retain(|database, _| installations.iter().any(|installation| installation.database == *database));
    for installation in installations {
        // Until its scheduler has read the jobs, one may be due at once.
        next_jobs_us.entry(installation.database).or_insert(1);
        let start = || threads::spawn_on_workers("schedule jobs", schedule(node.clone(), *installation).boxed());
        schedulers.entry(*installation).or_insert_with(start);
    }
}
