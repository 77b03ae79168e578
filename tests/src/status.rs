//! Reads a test cluster's status from `quire admin status`, and waits for conditions on it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{Cluster, program};

/// The timeout for a cluster to reach a wanted status. It allows for elections and segment writes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// The bounds of the pause between two polls, which is an eighth of the wait so far. Each poll starts a process, so a long wait with short
/// pauses would take a third of a processor.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The status of one storage node, as `quire admin status` reports it.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// The storage node's Raft role, such as "leader" or "follower", or "unreachable".
    pub role: String,
    /// Log entries that the leader has and this node has not applied.
    pub lag: Option<u64>,
    /// The last LSN that the storage node has applied.
    pub applied_lsn: u64,
    /// The LSN up to which the log is archived in the object store. Only the leader's value is exact.
    pub archived_lsn: u64,
    /// The number of segments of all tables.
    pub segments: u64,
    /// The number of committed rows that are not yet in segments.
    pub delta_rows: u64,
}

impl Cluster {
    /// Returns the status of every storage node in order, from `quire admin status --format json`.
    pub async fn status(&self) -> Result<Vec<NodeStatus>> {
        let ran = program::run(&["admin", "status", "--format", "json", "--storage", &self.storage_addresses().join(",")]).await?;
        let status: Value = serde_json::from_str(&ran.out).with_context(|| format!("not JSON: {} {}", ran.out, ran.err))?;
        let nodes = status["nodes"].as_array().context("a status without nodes")?;
        ensure!(nodes.len() == self.storage_addresses().len(), "{status}");
        let node = |(node, address): (&Value, String)| {
            ensure!(node["address"] == *address, "the nodes are not in order: {status}");
            let number = |name: &str| node["status"][name].as_u64().unwrap_or(0);
            Ok(NodeStatus {
                role: node["role"].as_str().context("a node without a role")?.to_string(),
                lag: node["lag"].as_u64(),
                applied_lsn: number("applied_lsn"),
                archived_lsn: number("archived_lsn"),
                segments: number("segments"),
                delta_rows: number("delta_rows"),
            })
        };
        nodes.iter().zip(self.storage_addresses()).map(node).collect()
    }

    /// Polls the storage nodes' status until it satisfies `wanted`. `what` names the condition in the timeout error.
    pub async fn status_until(&self, what: &str, wanted: impl Fn(&[NodeStatus]) -> bool) -> Result<Vec<NodeStatus>> {
        let began = Instant::now();
        let mut last = None;
        let polling = async {
            loop {
                let status = self.status().await?;
                if wanted(&status) {
                    return anyhow::Ok(status);
                }
                last = Some(status);
                tokio::time::sleep((began.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            }
        };
        match tokio::time::timeout(PATIENCE, polling).await {
            Ok(status) => status,
            Err(_) => anyhow::bail!("not {what} in {PATIENCE:?}: {last:?}"),
        }
    }

    /// Waits for a Raft leader, and returns the indexes of the leader and of one follower among the storage nodes.
    pub async fn leader_and_follower(&self) -> Result<(usize, usize)> {
        let status = self.status_until("led", |nodes| nodes.iter().any(|n| n.role == "leader")).await?;
        let leader = status.iter().position(|n| n.role == "leader").context("no leader")?;
        let follower = status.iter().position(|n| n.role == "follower").context("no follower")?;
        Ok((leader, follower))
    }

    /// Waits until every storage node is running and has applied all of the leader's log.
    pub async fn healed(&self) -> Result<Vec<NodeStatus>> {
        let same = |nodes: &[NodeStatus]| nodes.iter().all(|n| n.lag == Some(0) && n.applied_lsn == nodes[0].applied_lsn);
        self.status_until("healed", same).await
    }

    /// Waits until every storage node is running and has applied the leader's log as of this call. Later commits are not awaited.
    pub async fn caught_up(&self) -> Result<()> {
        let led = self.status_until("led", |nodes| nodes.iter().any(|n| n.role == "leader")).await?;
        let goal = led.iter().map(|n| n.applied_lsn).max();
        self.status_until("caught up", |nodes| nodes.iter().all(|n| n.role != "unreachable" && Some(n.applied_lsn) >= goal)).await?;
        Ok(())
    }

    /// Waits until all commits are archived in the object store.
    pub async fn archived(&self) -> Result<Vec<NodeStatus>> {
        self.status_until("archived", |nodes| nodes.iter().any(|n| n.role == "leader" && n.archived_lsn == n.applied_lsn)).await
    }

    /// Waits until all rows are in segments.
    pub async fn sealed(&self) -> Result<Vec<NodeStatus>> {
        self.status_until("sealed", |nodes| nodes.iter().all(|n| n.delta_rows == 0 && n.segments > 0)).await
    }
}
