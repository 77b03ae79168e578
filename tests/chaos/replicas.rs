//! Whether all storage nodes have the same.

use anyhow::{Context, Result};
use quire_tests::Cluster;

use crate::client::Transaction;
use crate::oracle;

/// Makes each storage node the leader in turn, and checks its data through compute nodes with empty caches.
pub(crate) async fn check(cluster: &mut Cluster, said: &[Transaction]) -> Result<()> {
    for node in 0..3 {
        while cluster.leader_and_follower().await?.0 != node {
            hand_over(cluster, node).await?;
        }
        for compute in 0..2 {
            cluster.compute(compute).kill9()?;
            std::fs::remove_dir_all(cluster.cache_dir(compute))?;
        }
        cluster.restart_all().await?;
        oracle::check(cluster, said).await.with_context(|| format!("storage node {node} leads"))?;
    }
    Ok(())
}

/// Transfers leadership to the storage node `to`, by stopping the leader while the third node is paused.
async fn hand_over(cluster: &mut Cluster, to: usize) -> Result<()> {
    let (leader, _) = cluster.leader_and_follower().await?;
    let Some(other) = (0..3).find(|node| *node != leader && *node != to).filter(|_| leader != to) else { return Ok(()) };
    cluster.storage(other).pause()?;
    let stopped = cluster.storage(leader).stop().await;
    cluster.storage(other).resume()?;
    stopped?;
    cluster.restart_all().await?;
    cluster.caught_up().await
}
