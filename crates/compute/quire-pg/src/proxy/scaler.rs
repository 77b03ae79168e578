//! Scales an idle compute group to zero nodes, and wakes it for a statement or a job.
//! Idleness comes from the nodes' reports, so all proxies agree.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_client::Peer;
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use quire_sql::{DEFAULT_GROUP, Engine, JobWatch};

/// The interval after which the proxy asks again to start a compute group that still has no node. Another proxy may have stopped the group
/// at the same moment.
const WAKE_AGAIN: Duration = Duration::from_secs(10);
/// The interval before a failed attempt to start a stopped compute group is retried.
const WAKE_AGAIN_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// The interval after which the proxy asks for more nodes than it has just asked for.
const WAKE_MORE: Duration = Duration::from_millis(500);
/// The interval after which nodes that should have stopped, and still run, are stopped again.
const SLEEP_AGAIN: Duration = Duration::from_secs(60);
/// How often the proxy reads the jobs while a group sleeps.
const READ_JOBS_EVERY: Duration = Duration::from_secs(1);
/// How long before a job is due its group is woken: the time between two reads, and a second for the node to start.
const WAKE_AHEAD: Duration = Duration::from_secs(2);
/// A group whose next job is due within this time is not stopped, since it would be woken while its nodes still leave.
const STAY_FOR_JOB: Duration = Duration::from_secs(5);

/// A scaling action on a compute group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// Starts nodes for the compute group, unless it has this many.
    Wake(usize),
    /// Stops all nodes of the compute group.
    Sleep,
}

/// The configuration for stopping idle compute groups and starting them again.
#[derive(Clone)]
pub struct ScalingConfig {
    /// The compute groups that may be stopped and started.
    pub groups: Vec<String>,
    /// The idle time after which a compute group is stopped, or `None` for never.
    pub sleep_after: Option<Duration>,
    /// The callback that starts or stops the named compute group, or returns the reason for its failure.
    pub scale: Arc<dyn Fn(String, Scale) -> BoxFuture<'static, Result<(), String>> + Send + Sync>,
}

pub(super) struct Scaler {
    scaling: ScalingConfig,
    groups: Mutex<HashMap<String, Group>>,
}

#[derive(Default)]
struct Group {
    woken: Option<Instant>,
    /// The number of nodes that the last wake has asked for.
    wanted: usize,
    failure: Option<String>,
    /// When the compute group was last stopped, and the ids of its nodes at that time.
    stopped: Option<(Instant, Vec<u64>)>,
    /// A lock held while the compute group is being stopped. A concurrent start might otherwise find the old node and do nothing.
    stopping: Arc<tokio::sync::Mutex<()>>,
}

impl Scaler {
    pub(super) fn new(scaling: ScalingConfig) -> Scaler {
        Scaler { groups: Mutex::new(scaling.groups.iter().map(|name| (name.clone(), Group::default())).collect()), scaling }
    }

    /// Stops each compute group whose nodes are all idle and have no sessions that cannot leave them.
    pub(super) fn look(&self, peers: &[Peer]) {
        for (name, group) in self.groups.lock().iter_mut() {
            let nodes: Vec<&Peer> = peers.iter().filter(|peer| peer.group == *name && !peer.is_draining).collect();
            let ids: Vec<u64> = nodes.iter().map(|node| node.id).collect();
            if nodes.is_empty() {
                continue;
            }
            let was_stopped = group
                .stopped
                .as_ref()
                .is_some_and(|(at, stopped)| clock::since(*at) < SLEEP_AGAIN && ids.iter().all(|id| stopped.contains(id)));
            if !was_stopped && nodes.len() >= group.wanted {
                (group.woken, group.failure) = (None, None);
            }
            let is_idle = |after| nodes.iter().all(|node| node.load.pinned == 0 && Duration::from_millis(node.load.idle_ms) >= after);
            let soon_us = (clock::wall() + STAY_FOR_JOB).as_micros() as u64;
            let expects_job = nodes.iter().any(|node| (1..soon_us).contains(&node.load.next_job_us));
            if was_stopped || expects_job || !self.scaling.sleep_after.is_some_and(is_idle) {
                continue;
            }
            (group.stopped, group.woken) = (Some((clock::now(), ids)), None);
            tracing::info!(group = name, "the group is idle: its nodes are stopped");
            let (stopping, sleep, name) = (group.stopping.clone(), (self.scaling.scale)(name.clone(), Scale::Sleep), name.clone());
            task::spawn("stop a group", async move {
                let _stopping = stopping.lock().await;
                if let Err(error) = clock::timeout(SLEEP_AGAIN, sleep).await.unwrap_or_else(|_| Err("it takes too long".into())) {
                    tracing::warn!(group = name, error, "an idle group could not be stopped");
                }
            });
        }
    }

    /// Wakes each sleeping group whose job is about to be due, until the future is dropped. The proxy reads the jobs from storage, so it
    /// may start while the group sleeps.
    pub(super) async fn wake_for_jobs(self: &Arc<Self>, engine: &Arc<Engine>) {
        let mut watch = JobWatch::default();
        loop {
            clock::sleep(READ_JOBS_EVERY).await;
            let peers = engine.peers().watch().borrow().clone();
            let awake: Vec<&String> =
                peers.iter().filter(|peer| !peer.is_draining && !peer.group.is_empty()).map(|peer| &peer.group).collect();
            let asleep: Vec<&String> = self.scaling.groups.iter().filter(|group| !awake.contains(group)).collect();
            if asleep.is_empty() {
                // A new watch takes a snapshot at its first look, which shows the jobs that the group has left.
                watch = JobWatch::default();
                continue;
            }
            let next = watch.next_due(engine).await.inspect_err(|error| tracing::info!(%error, "the proxy cannot read the jobs now"));
            let soon = (clock::wall() + WAKE_AHEAD).as_secs() as i64;
            for (chosen, _) in next.into_iter().flatten().filter(|(_, due)| *due <= soon) {
                // A job that has chosen no group runs on any node if the default group has none.
                let named = asleep.iter().find(|group| group.as_str() == chosen.as_deref().unwrap_or(DEFAULT_GROUP));
                let group = if chosen.is_some() { named } else { named.or(asleep.first()).filter(|_| awake.is_empty()) };
                if let Some(Err(reason)) = group.map(|group| self.wake(group, 1)) {
                    tracing::debug!(reason, "a job waits for a group that could not be woken");
                }
            }
        }
    }

    /// Begins to give a compute group `wanted` nodes for waiting statements, unless that was tried recently. Returns the reason if the last
    /// attempt failed.
    pub(super) fn wake(self: &Arc<Self>, name: &str, wanted: usize) -> Result<(), String> {
        let mut groups = self.groups.lock();
        let Some(group) = groups.get_mut(name) else { return Ok(()) };
        let pause = if group.failure.is_some() { WAKE_AGAIN_AFTER_FAILURE } else { WAKE_AGAIN };
        let pause = if wanted > group.wanted { pause.min(WAKE_MORE) } else { pause };
        if group.woken.is_some_and(|at| clock::since(at) < pause) {
            return group.failure.clone().map_or(Ok(()), Err);
        }
        let began = clock::now();
        (group.woken, group.wanted, group.failure) = (Some(began), wanted, None);
        tracing::info!(group = name, nodes = wanted, "a statement waits: the group is woken");
        metrics::counter!("quire_proxy_wakes_total").increment(1);
        let (scaler, stopping, name) = (self.clone(), group.stopping.clone(), name.to_string());
        task::spawn("wake a group", async move {
            drop(stopping.lock().await);
            let Err(error) = (scaler.scaling.scale)(name.clone(), Scale::Wake(wanted)).await else { return };
            // A command that stays in the foreground ends with its node, long after the wake.
            if let Some(group) = scaler.groups.lock().get_mut(&name).filter(|group| group.woken == Some(began)) {
                tracing::warn!(group = name, error, "a group could not be woken");
                (group.woken, group.failure) = (Some(clock::now()), Some(error));
            }
        });
        Ok(())
    }
}
