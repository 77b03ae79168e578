//! The task of a standby's leader that proposes the primary's archive, and that knows the standby's lag.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, task};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{LogTime, Lsn};
use tokio::sync::{MutexGuard, Notify, RwLock};

use super::copies::{Copier, Translated};
use super::cursor::{self, Cursor, Next, Question};
use super::{FollowError, PAGE, Primary, whole_state};
use crate::archive::heartbeats::{self, Heartbeat};
use crate::archive::names::{ArchiveKeys, CheckpointName};
use crate::archive::replay::RestoreTarget;
use crate::pages::PageStore;
use crate::raft::{Duty, Proposal};
use crate::replica::Replica;

/// The interval between listings of the primary's archive. On S3 that costs $26 a month.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between listings of the primary's heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(2500);
/// The pause after a failure that has come twice.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The interval at which a node looks whether it leads a standby, and updates its metrics.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Follows the primary while its node leads a standby.
pub(crate) struct Follower {
    pub(super) replica: Arc<Replica>,
    /// The primary, if this node's options name one.
    pub(super) primary: Option<Primary>,
    copier: Copier,
    progress: Mutex<Progress>,
    /// Held while the archive is applied.
    turn: tokio::sync::Mutex<()>,
    /// Notified when a promotion wants the turn.
    interrupted: Notify,
}

/// What a standby's leader knows of its primary.
#[derive(Default)]
struct Progress {
    primary_lsn: Lsn,
    /// The primary's time up to which the standby has all commits.
    current_until: LogTime,
    /// The primary's last heartbeat, and when this node first saw it.
    heartbeat: Option<(Heartbeat, Instant)>,
    /// The number of failed rounds in a row.
    failures: u32,
    problem: String,
}

fn wall() -> LogTime {
    LogTime(clock::wall().as_micros() as u64)
}

impl Follower {
    pub(crate) fn new(
        replica: Arc<Replica>,
        primary: Option<Primary>,
        objects: Objects,
        pages: Arc<PageStore>,
        uploads: Arc<RwLock<()>>,
    ) -> Follower {
        let copier = Copier::new(objects, pages, uploads);
        Follower { replica, primary, copier, progress: Mutex::default(), turn: tokio::sync::Mutex::default(), interrupted: Notify::new() }
    }

    /// Makes a new log a standby, if the options say so. Returns whether the log may now be named, and so be used.
    pub(crate) async fn begin(&self, shutdown: &Shutdown) -> bool {
        let terms = self.replica.published().agreed().terms();
        let Some(primary) = self.primary.as_ref().filter(|_| terms.duty == Duty::Primary) else { return true };
        if terms.level < Level::ELEVENTH {
            return false;
        }
        let begun =
            async { self.replica.propose_for_standby(Proposal::Follow(primary.choose_log().await?)).await.map_err(FollowError::from) };
        match begun.await {
            Ok(()) => return true,
            Err(FollowError::Unusable(reason)) => self.end(reason, shutdown),
            Err(error) => drop(self.note_failure(&error)),
        }
        false
    }

    fn end(&self, reason: String, shutdown: &Shutdown) {
        tracing::error!(reason, page = "docs/operating/standby.md", "this node stops: it cannot follow the primary");
        self.replica.published().end(reason);
        shutdown.trigger();
    }

    /// Follows the primary until `shutdown`. Runs on every node, acts on the leader of a standby.
    pub(crate) async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let following = async {
            while self.replica.published().log_name().is_none() {
                clock::sleep(LOOK_INTERVAL).await;
            }
            // A node with an empty directory learns only now which group it has joined.
            if let Some(Err(reason)) = self.primary.as_ref().map(|primary| primary.check_log(self.replica.published())) {
                return self.end(reason, &shutdown);
            }
            while self.replica.duty() == Duty::Standby {
                tokio::select! {
                    biased;
                    () = self.report_while_leading() => {}
                    () = Box::pin(self.act_as_leader()) => {}
                }
                *self.progress.lock() = Progress::default();
                self.report();
                clock::sleep(LOOK_INTERVAL).await;
            }
            self.report();
        };
        tokio::select! {
            biased;
            () = shutdown.triggered() => {}
            () = following => {}
        }
    }

    fn leads_standby(&self) -> bool {
        self.replica.duty() == Duty::Standby && self.replica.leadership().is_some()
    }

    async fn report_while_leading(&self) {
        while self.leads_standby() {
            self.report();
            clock::sleep(LOOK_INTERVAL).await;
        }
    }

    fn report(&self) {
        let status = self.status().filter(|_| self.leads_standby()).unwrap_or_default();
        let node = self.replica.raft().node_id().to_string();
        let set = |name: &'static str, value: f64| metrics::gauge!(name, "node" => node.clone()).set(value);
        set("quire_standby_lag_seconds", status.lag_ms as f64 / 1e3);
        set("quire_standby_apply_delay_seconds", status.apply_delay_ms as f64 / 1e3);
        set("quire_standby_stopped", f64::from(u8::from(!status.problem.is_empty())));
    }

    /// Returns how the standby follows its primary; `None` if the log is no standby.
    pub(crate) fn status(&self) -> Option<v1::StandbyStatus> {
        let terms = Some(self.replica.published().agreed().terms()).filter(|terms| terms.duty == Duty::Standby)?;
        let lsn = self.replica.view().lsn;
        let mut progress = self.progress.lock();
        let beat = progress.heartbeat.filter(|(heartbeat, _)| heartbeat.lsn <= lsn).map(|(heartbeat, _)| heartbeat.at);
        progress.current_until = progress.current_until.max(terms.at).max(beat.unwrap_or_default());
        if progress.current_until == LogTime(0) {
            // A standby that has nothing yet lags by the time that it has tried.
            progress.current_until = wall();
        }
        Some(v1::StandbyStatus {
            primary_log: self.replica.published().primary_log(),
            primary_store: self.primary.as_ref().map(|primary| primary.objects.url().to_string()).unwrap_or_default(),
            primary_lsn: progress.primary_lsn.max(lsn).0,
            lag_ms: wall().0.saturating_sub(progress.current_until.0).div_ceil(1000).max(1),
            apply_delay_ms: self.primary.as_ref().map_or(0, |primary| primary.options.apply_delay.as_millis() as u64),
            problem: if self.primary.is_some() { progress.problem.clone() } else { "this node has no --standby-of".to_string() },
        })
    }

    /// Applies the primary's archive and watches its heartbeats. Never returns.
    async fn act_as_leader(&self) {
        let Some(primary) = &self.primary else { return std::future::pending().await };
        futures::future::join(self.apply_archive(primary), self.watch_heartbeats(primary)).await;
    }

    async fn watch_heartbeats(&self, primary: &Primary) {
        loop {
            if let Err(error) = self.read_heartbeat(primary).await {
                tracing::debug!(%error, "cannot read the primary's heartbeat");
            }
            clock::sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Returns the primary's last heartbeat, and when this node first saw it.
    pub(super) async fn read_heartbeat(&self, primary: &Primary) -> Result<Option<(Heartbeat, Instant)>, FollowError> {
        let Some(heartbeat) = heartbeats::latest(&primary.objects, &self.replica.published().primary_log()).await? else { return Ok(None) };
        let mut progress = self.progress.lock();
        progress.primary_lsn = progress.primary_lsn.max(heartbeat.lsn);
        if progress.heartbeat.is_none_or(|(known, _)| known != heartbeat) {
            progress.heartbeat = Some((heartbeat, clock::now()));
        }
        Ok(progress.heartbeat)
    }

    /// Stops the replay, which may hang at a lost object store, for as long as the returned guard lives.
    pub(super) async fn take_turn(&self) -> MutexGuard<'_, ()> {
        // The lock is fair, so the replay gets it again only afterwards.
        futures::future::join(self.turn.lock(), async { self.interrupted.notify_one() }).await.0
    }

    async fn apply_archive(&self, primary: &Primary) {
        let mut cursor = Cursor::default();
        loop {
            let began = clock::now();
            let turn = self.turn.lock().await;
            let delay = primary.options.apply_delay;
            let due = LogTime(clock::wall().saturating_sub(delay).as_micros() as u64);
            let target = if delay.is_zero() { RestoreTarget::Newest } else { RestoreTarget::Time(due) };
            let applied = tokio::select! {
                biased;
                () = self.interrupted.notified() => None,
                applied = Box::pin(self.apply_next(primary, &mut cursor, target, false)) => Some(applied),
            };
            drop(turn);
            let pause = match applied {
                Some(Ok(has_applied)) => {
                    self.note_success();
                    // Listing again at once would find nothing, and cost a request.
                    let has_more = has_applied && (cursor.waiting().is_some() || cursor.last_listed() > self.replica.view().lsn);
                    if has_more { Duration::ZERO } else { POLL_INTERVAL.saturating_sub(clock::since(began)) }
                }
                failed => {
                    cursor = Cursor::default();
                    failed.and_then(Result::err).map_or(Duration::ZERO, |error| self.note_failure(&error))
                }
            };
            clock::sleep(pause).await;
        }
    }

    fn note_success(&self) {
        let mut progress = self.progress.lock();
        progress.failures = 0;
        if !std::mem::take(&mut progress.problem).is_empty() {
            tracing::info!("the standby goes on");
        }
    }

    /// Reports a failure that lasts, and returns the pause before the next round. A single one may come from a listing that was stale.
    fn note_failure(&self, error: &FollowError) -> Duration {
        let mut progress = self.progress.lock();
        progress.failures += 1;
        if progress.failures == 1 || matches!(error, FollowError::Propose(_)) {
            tracing::debug!(%error, "the standby tries again");
            return LOOK_INTERVAL;
        }
        let problem = error.to_string();
        let earlier = std::mem::replace(&mut progress.problem, problem.clone());
        match error {
            FollowError::Unusable(_) | FollowError::Missing(_) if earlier != problem => {
                tracing::error!(error = problem, page = "docs/operating/standby.md", "the standby cannot go on");
            }
            FollowError::Unreachable(_) if earlier.is_empty() => {
                tracing::warn!(%error, page = PAGE, "cannot read the primary's object store")
            }
            FollowError::OwnStore(_) if earlier.is_empty() => tracing::warn!(%error, page = PAGE, "the standby cannot store its copies"),
            _ => {}
        }
        RETRY_INTERVAL
    }

    /// Applies the next commits or a checkpoint. Returns false if the archive has nothing more up to `target`.
    pub(super) async fn apply_next(
        &self,
        primary: &Primary,
        cursor: &mut Cursor,
        target: RestoreTarget,
        is_last: bool,
    ) -> Result<bool, FollowError> {
        let log = self.replica.published().primary_log();
        let known = self.progress.lock().primary_lsn;
        let level = self.replica.published().agreed().level();
        let question = Question { objects: &primary.objects, log: &log, level, applied: self.replica.view().lsn, known, target, is_last };
        let next = cursor.next(&question).await?;
        {
            let first = if let Next::Commits(commits) = &next { commits.first() } else { cursor.waiting() };
            let mut progress = self.progress.lock();
            progress.primary_lsn = progress.primary_lsn.max(cursor.last_listed());
            progress.current_until = first.map_or(progress.current_until, |first| LogTime(first.at_us));
        }
        match next {
            Next::Nothing => return Ok(false),
            Next::Checkpoint(checkpoint) => self.rebase(&question, &checkpoint).await?,
            Next::Commits(commits) => match self.replay(question.objects, commits).await {
                Err(missing @ FollowError::Missing(_)) => {
                    let checkpoints = ArchiveKeys::of(&log).checkpoints(question.objects).await?.checkpoints;
                    self.rebase(&question, &cursor::newest_due(&question, checkpoints).await?.ok_or(missing)?).await?;
                }
                replayed => replayed?,
            },
        }
        Ok(true)
    }

    async fn replay(&self, primary: &Objects, commits: Vec<v1::Decided>) -> Result<(), FollowError> {
        let translated = task::blocking(move || {
            let mut translated = Translated::default();
            commits.into_iter().try_for_each(|decided| translated.add(decided)).map(|()| translated)
        });
        let translated = translated.await?;
        let _kept = self.copier.copy(primary, &translated).await?;
        Ok(self.replica.propose_for_standby(Proposal::Replayed(translated.records)).await?)
    }

    /// Replaces the standby's database by the primary's newest state that is due, which is built from a checkpoint.
    async fn rebase(&self, question: &Question<'_>, checkpoint: &CheckpointName) -> Result<(), FollowError> {
        let (translated, rebase) = Box::pin(whole_state::read(question, checkpoint)).await?;
        if rebase.lsn <= question.applied {
            return Err(FollowError::Unusable(format!("the archive does not lead beyond LSN {}", question.applied)));
        }
        let _kept = self.copier.copy(question.objects, &translated).await?;
        for (first, record) in (0..).zip(translated.records) {
            self.replica.propose_for_standby(Proposal::Staged { first, records: vec![record] }).await?;
        }
        self.replica.propose_for_standby(Proposal::Rebase(rebase)).await?;
        tracing::info!(from = question.applied.0, lsn = rebase.lsn.0, "the standby has begun from a checkpoint of its primary");
        metrics::counter!("quire_standby_checkpoints_total").increment(1);
        Ok(())
    }
}
