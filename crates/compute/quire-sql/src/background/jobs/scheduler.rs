//! The scheduler of one database on one compute node.
//!
//! A run starts only after the commit of its claim, and only in the scheduler whose key the claim has. That scheduler holds an advisory
//! lock on the key. If the lock is free, the scheduler is gone. Each commit of a run names that lock, so the run can then commit nothing
//! more, and it has failed unless its last transaction has committed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quire_client::{AdvisoryLock, Peer};
use quire_error::sqlstate;
use quire_kit::threads::{self, WorkerTask};
use quire_kit::{Shutdown, clock, random};
use quire_settings::options::DEFAULT_GROUP;
use quire_types::{DatabaseId, RowId};
use tokio::sync::Semaphore;

use crate::SqlError;
use crate::background::jobs::job_tables::{Claim, Installation, JobTables, NextRun, RunEnd};
use crate::background::jobs::run::{Run, RunClaim};
use crate::background::sessions::new_pid;
use crate::base::errors::client_error;
use crate::planner::engine::Engine;
use crate::session::transactions::closing_ids::ClosingIds;
use crate::transaction::locks::advisory_counts::Level;
use crate::transaction::locks::advisory_locks::Grant;

/// The most jobs that run on a node at once, which is pg_cron's default.
pub(super) const RUNS_MAX: usize = 32;
/// How long a due run is left to the node whose share it is. Nodes that all ask at once would wait for each other's row locks.
const TAKE_OVER_SECONDS: i64 = 2;
/// How long the end of a run waits for those of others, to share their commit.
const GATHER: Duration = Duration::from_millis(10);
/// The number of runs after which a scheduler trims the details, which takes a scan of them.
const TRIM_EVERY_RUNS: usize = 1000;
/// How long a scheduler without runs still waits for storage when its node stops: its claim may be under way.
const STOP_PATIENCE: Duration = Duration::from_secs(2);
/// The pause before a scheduler that has failed starts again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// The database of the schedulers' locks. No database has this id, so no role can take or wait for one of these locks.
const LOCKS_DATABASE: DatabaseId = DatabaseId(u32::MAX);

/// What the schedulers of a node share.
#[derive(Clone)]
pub(super) struct JobNode {
    pub(super) engine: Arc<Engine>,
    /// A permit for each job that may run.
    pub(super) places: Arc<Semaphore>,
    /// Triggered when the node must start no more runs.
    pub(super) stop: Shutdown,
}

/// The next row id and the row count of the tables of jobs and claims. Each change of a table changes one of them.
type TableMarks = [Option<(RowId, u64)>; 2];

struct Scheduler {
    node: JobNode,
    installation: Installation,
    tables: JobTables,
    read_at: Option<TableMarks>,
    /// The key of this scheduler's lock.
    key: i64,
    /// The jobs for which this scheduler has sent a claim and started no run, with the process id for the run.
    asked: HashMap<i64, i32>,
    /// The runs that have started and whose end is not recorded yet, with the signals that cancel them.
    started: HashMap<i64, Shutdown>,
    running: FuturesUnordered<WorkerTask<RunEnd>>,
    ended: Vec<RunEnd>,
    /// The second in which the other schedulers' locks were last tested.
    tested_at: i64,
    runs_until_trim: usize,
}

/// Runs the jobs of a database until the node stops and its runs have ended. Dropping the future cancels the runs.
pub(super) async fn schedule(node: JobNode, installation: Installation) {
    while !node.stop.is_triggered() {
        let serving = async {
            let opened = tokio::select! {
                biased;
                () = node.stop.triggered() => return Ok(()),
                opened = Box::pin(Scheduler::open(node.clone(), installation)) => opened,
            };
            opened?.serve().await
        };
        let ended = AssertUnwindSafe(Box::pin(serving)).catch_unwind().await;
        if let Err(error) = ended.unwrap_or_else(|_| Err(SqlError::internal("the scheduler has panicked"))) {
            note_failure(&error);
            clock::sleep(RESTART_PAUSE).await;
        }
    }
}

fn note_failure(error: &SqlError) {
    // The database has been demoted, and the supervisor is about to end the scheduler.
    if error.code == sqlstate::READ_ONLY_SQL_TRANSACTION {
        return;
    }
    tracing::info!(%error, "the scheduler of jobs has failed, trying again");
    metrics::counter!("quire_sql_job_scheduler_errors_total").increment(1);
}

/// Returns the current time in whole seconds since 1970.
pub(super) fn now() -> i64 {
    clock::wall().as_secs() as i64
}

/// Sleeps until the next whole second, at which jobs become due.
pub(super) async fn next_second() {
    clock::sleep(Duration::from_millis(u64::from(1001 - clock::wall().subsec_millis()))).await;
}

fn lock(key: i64, is_shared: bool) -> AdvisoryLock {
    AdvisoryLock { key, is_pair: false, is_shared, database: LOCKS_DATABASE }
}

impl Scheduler {
    async fn open(node: JobNode, installation: Installation) -> Result<Box<Scheduler>, SqlError> {
        let (tables, key) = (JobTables::open(&node.engine, installation.database).await?, (random::u64() >> 1) as i64);
        if tables.session.advisory_locks.take(lock(key, false), Level::Session, None).await? == Grant::Busy {
            return Err(SqlError::internal("another scheduler has the same key"));
        }
        let (asked, started, running, ended) = Default::default();
        Ok(Box::new(Scheduler {
            node,
            installation,
            tables,
            read_at: None,
            key,
            asked,
            started,
            running,
            ended,
            tested_at: 0,
            runs_until_trim: 0,
        }))
    }

    /// Takes a step each second, and whenever runs end. Fails if the lock is lost, since other nodes may then start the same jobs.
    async fn serve(mut self: Box<Self>) -> Result<(), SqlError> {
        let (stop, mut is_to_end) = (self.node.stop.clone(), self.tables.session.is_to_end());
        while !(stop.is_triggered() && self.started.is_empty()) {
            let is_idle = self.started.is_empty();
            let stepped = tokio::select! {
                biased;
                error = &mut is_to_end => return Err(error),
                stepped = Box::pin(self.step()) => stepped,
                () = stop.triggered().then(|()| clock::sleep(STOP_PATIENCE)), if is_idle => continue,
            };
            if let Err(error) = stepped {
                // A node that stops no longer ends the schedulers of dropped extensions, which can never record their runs.
                if stop.is_triggered() && !Installation::all(&self.node.engine.known_catalog()).contains(&self.installation) {
                    return Ok(());
                }
                // A scheduler without runs loses nothing by starting again, in a new session.
                if self.tables.session.advisory_locks.lost().is_some() || (self.started.is_empty() && self.asked.is_empty()) {
                    return Err(error);
                }
                note_failure(&error);
            }
            tokio::select! {
                biased;
                error = &mut is_to_end => return Err(error),
                Some(end) = self.running.next() => {
                    self.ended.push(end);
                    clock::sleep(GATHER).await;
                }
                () = stop.triggered(), if self.started.is_empty() => {}
                () = next_second() => {}
            }
        }
        Ok(())
    }

    async fn step(&mut self) -> Result<(), SqlError> {
        while let Some(Some(end)) = self.running.next().now_or_never() {
            self.ended.push(end);
        }
        let now = now();
        if std::mem::replace(&mut self.tested_at, now) != now {
            self.fail_orphans().await?;
        }
        self.record().await?;
        self.read().await?;
        if self.tables.follow_changes(now).await? {
            self.read().await?;
        }
        let claims = self.choose(now);
        if !claims.is_empty() {
            self.tables.claim(self.key, &claims).await?;
            self.read().await?;
            // The commit's outcome is known, so the claims that are left have gone to other nodes.
            for claim in &claims {
                self.asked.remove(&claim.jobid);
            }
        }
        Ok(())
    }

    async fn record(&mut self) -> Result<(), SqlError> {
        if self.ended.is_empty() {
            return Ok(());
        }
        for end in self.ended.iter_mut().filter(|end| end.status == "failed") {
            let Some(key) = self.tables.rows.iter().find(|row| row.runid == Some(end.runid)).and_then(|row| row.holder) else { continue };
            if ClosingIds::of_run(key, end.runid).have_committed(&self.node.engine.client).await.map_err(client_error)? {
                *end = RunEnd { status: "succeeded", ..RunEnd::failed(end.runid, "COMMIT") };
            }
        }
        self.tables.record(&self.ended).await?;
        self.runs_until_trim = self.runs_until_trim.saturating_sub(self.ended.len());
        for end in self.ended.drain(..) {
            self.started.remove(&end.runid);
        }
        if self.runs_until_trim == 0 {
            self.runs_until_trim = TRIM_EVERY_RUNS;
            self.tables.trim().await?;
        }
        Ok(())
    }

    /// Ends the runs whose scheduler has lost its lock.
    async fn fail_orphans(&mut self) -> Result<(), SqlError> {
        let others: BTreeSet<i64> = self.tables.rows.iter().filter_map(|row| row.holder).filter(|key| *key != self.key).collect();
        for key in others {
            let locks = self.tables.session.advisory_locks.share();
            if locks.take(lock(key, true), Level::Session, None).await? == Grant::Busy {
                continue;
            }
            locks.unlock(lock(key, true));
            locks.flush().await?;
            let runs = self.tables.rows.iter().filter(|row| row.holder == Some(key)).filter_map(|row| row.runid);
            let known: HashSet<i64> = self.ended.iter().map(|end| end.runid).collect();
            self.ended.extend(runs.filter(|runid| !known.contains(runid)).map(|runid| RunEnd::failed(runid, "server restarted")));
        }
        Ok(())
    }

    /// Reads the tables if they have changed, and starts the runs that they give to this scheduler. That includes those of a claim whose
    /// answer was lost.
    async fn read(&mut self) -> Result<(), SqlError> {
        let view = self.node.engine.client.snapshot().await.map_err(client_error)?;
        let tables = [self.installation.jobs, self.installation.claims];
        let marks = Some(tables.map(|table| view.tables.get(&table).map(|rows| (rows.next_row_id, rows.row_count()))));
        if marks == self.read_at {
            return Ok(());
        }
        self.tables.read(self.key).await?;
        self.read_at = marks;
        let lock = self.tables.session.advisory_locks.holder().await;
        for row in self.tables.rows.iter().filter(|row| row.holder == Some(self.key)) {
            let (Some(runid), Some(due)) = (row.runid, row.due) else { continue };
            if let Some(cancel) = self.started.get(&runid) {
                if row.username.is_none() {
                    cancel.trigger();
                }
                continue;
            }
            let cancel = self.started.entry(runid).or_default().clone();
            match (self.asked.remove(&row.jobid), row.username.clone(), row.database.clone(), row.command.clone()) {
                (Some(pid), Some(role), Some(database), Some(command)) => {
                    let claim = RunClaim { lock, ids: ClosingIds::of_run(self.key, runid) };
                    let run = Run { runid, due, pid, role, database, command, cancel, claim };
                    let run = run.run(self.node.engine.clone(), self.node.places.clone());
                    self.running.push(threads::spawn_on_workers("await a job", run.boxed()));
                }
                _ => self.ended.push(RunEnd::failed(runid, "job canceled")),
            }
        }
        Ok(())
    }

    /// Chooses the due runs to claim, the oldest first, and notes the next due time for the node's reports.
    fn choose(&mut self, now: i64) -> Vec<Claim> {
        let engine = &self.node.engine;
        let (own, peers) = (engine.peers.own(), engine.peers.watch().borrow().clone());
        let mut runs: Vec<_> =
            self.tables.next_runs(engine, now).into_iter().filter_map(|run| Some((claim_time(&run, &own, &peers)?, run))).collect();
        let next_us = runs.iter().map(|(_, run)| run.due.unsigned_abs().saturating_mul(1_000_000)).min();
        engine.open_sessions.background.next_jobs_us.lock().insert(self.installation.database, next_us.unwrap_or(u64::MAX));
        runs.retain(|(from, run)| run.is_free && *from <= now && !self.node.stop.is_triggered());
        runs.sort_by_key(|(from, run)| (*from, run.jobid));
        runs.truncate(self.node.places.available_permits().min(RUNS_MAX.saturating_sub(self.running.len())));
        let claim = |(_, run): (i64, NextRun)| Claim {
            jobid: run.jobid,
            due: run.due,
            pid: *self.asked.entry(run.jobid).or_insert_with(|| new_pid(engine)),
        };
        runs.into_iter().map(claim).collect()
    }
}

/// Returns the time from which the node `own` claims a run, or `None` if the run is for another group. A job whose role and database
/// choose no group runs in the default group, or anywhere while that has no node. The nodes share the jobs by their ids.
pub(super) fn claim_time(run: &NextRun, own: &Peer, peers: &[Peer]) -> Option<i64> {
    let others = || peers.iter().filter(|peer| peer.id != own.id && !peer.is_draining && !peer.group.is_empty());
    let has_default = own.group == DEFAULT_GROUP || others().any(|peer| peer.group == DEFAULT_GROUP);
    let group = run.group.as_deref().or(has_default.then_some(DEFAULT_GROUP));
    let may_run = |peer: &&Peer| group.is_none_or(|group| peer.group == group);
    let (before, all) = (others().filter(may_run).filter(|peer| peer.id < own.id).count(), others().filter(may_run).count() + 1);
    let is_own_share = run.jobid.unsigned_abs() % all as u64 == before as u64;
    may_run(&own).then_some(if is_own_share { run.due } else { run.due.saturating_add(TAKE_OVER_SECONDS) })
}

#[cfg(test)]
mod tests {
    use super::{NextRun, Peer, TAKE_OVER_SECONDS, claim_time};

    #[test]
    fn one_node_of_the_group_is_first_and_the_others_take_over() {
        let peers =
            [(1, "default"), (2, "default"), (3, "etl"), (4, "")].map(|(id, group)| Peer { id, group: group.into(), ..Peer::default() });
        let times = |jobid, group: Option<&str>, listed: &[Peer]| {
            let run = NextRun { jobid, due: 0, group: group.map(String::from), is_free: true };
            [0, 1, 2].map(|node| claim_time(&run, &peers[node], listed))
        };
        assert_eq!(times(4, None, &peers), [Some(0), Some(TAKE_OVER_SECONDS), None]);
        assert_eq!(times(5, None, &peers), [Some(TAKE_OVER_SECONDS), Some(0), None]);
        assert_eq!(times(5, Some("etl"), &peers), [None, None, Some(0)]);
        assert_eq!(times(5, None, &peers[2..])[2], Some(0));
    }
}
