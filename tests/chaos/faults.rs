//! What each fault of the schedule does, and how it is over.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Random, disk, program};
use tokio::task::JoinSet;

use crate::client::Tally;
use crate::schedule::Fault;

/// The bandwidth between storage nodes: 1 Gbit/s.
const LINK_BYTES_PER_SECOND: u64 = 120 << 20;
/// The longest pause or network partition, in milliseconds. It exceeds the time for a leader election and the timeout of any silent
/// connection.
const HANGS_MAX: u64 = 6000;
/// The percentage of lock requests after which the leader forgets the requesting transaction's locks.
const FORGET_LOCKS_PERCENT: &str = "5";
/// The exit code of a storage node that was removed from the Raft group.
const REMOVED: i32 = 4;
/// The ERROR that a storage node logs when it starts with a corrupted log.
const DAMAGED: &str = "this node's log has lost what it had acknowledged";

/// A cluster into which faults are injected.
pub(crate) struct World {
    pub(crate) cluster: Cluster,
}

impl World {
    /// Starts a healthy cluster that writes a table's committed rows as a segment once there are `seal_rows` of them.
    pub(crate) async fn begin(seal_rows: u64) -> Result<World> {
        let cluster = Cluster::builder().spare_nodes(1).linked(LINK_BYTES_PER_SECOND);
        let cluster = cluster.storage_flag("--seal-rows", &seal_rows.to_string()).storage_flag("--seal-age", "1s");
        let cluster = cluster.storage_flag("--forget-locks", FORGET_LOCKS_PERCENT);
        let cluster = cluster.allow_log("\"level\":\"WARN\"").allow_log(DAMAGED).start().await?;
        Ok(World { cluster })
    }

    /// Injects random faults for `duration`, but at least `faults_min` of them, and lets the cluster recover from each before the next.
    pub(crate) async fn disturb(&mut self, mut random: Random, tally: &Tally, duration: Duration, faults_min: usize) -> Result<()> {
        let mut tasks = JoinSet::new();
        let timer = tasks.spawn(tokio::time::sleep(duration));
        let mut faults = 0;
        while !timer.is_finished() || faults < faults_min {
            faults += 1;
            tally.wait_for(random.between(20, 120), Duration::from_secs(2)).await;
            let fault = Fault::any(&mut random);
            println!("{fault:?}");
            let healed = async {
                self.suffer(fault, &mut random, tally).await?;
                // Two faults at once would be a lost majority, which is a fault of its own.
                self.cluster.restart_all().await?;
                self.cluster.caught_up().await
            };
            healed.await.with_context(|| format!("after {fault:?}"))?;
        }
        Ok(())
    }

    async fn suffer(&mut self, fault: Fault, random: &mut Random, tally: &Tally) -> Result<()> {
        let (leader, follower) = self.cluster.leader_and_follower().await?;
        let (node, compute) = (random.between(0, 2) as usize, random.between(0, 1) as usize);
        let hangs = Duration::from_millis(random.between(0, HANGS_MAX));
        let cluster = &mut self.cluster;
        match fault {
            Fault::KillLeader | Fault::KillFollower => {
                let node = if fault == Fault::KillLeader { leader } else { follower };
                cluster.storage(node).kill9()?;
                tally.wait_for(random.between(0, 200), Duration::from_secs(3)).await;
            }
            Fault::KillMajority => {
                (0..3).filter(|other| *other != node).try_for_each(|node| cluster.storage(node).kill9())?;
                tally.wait_for(u64::MAX, hangs / 4).await;
            }
            Fault::RestartNode => cluster.storage(node).stop().await?,
            Fault::KillCompute => {
                cluster.compute(compute).kill9()?;
                if random.between(0, 1) == 0 {
                    std::fs::remove_dir_all(cluster.cache_dir(compute))?;
                }
            }
            Fault::KillEverything => cluster.kill9_all()?,
            Fault::PauseLeader | Fault::PauseCompute => {
                let paused = if fault == Fault::PauseLeader { cluster.storage(leader) } else { cluster.compute(compute) };
                paused.pause()?;
                tally.wait_for(u64::MAX, hangs).await;
                paused.resume()?;
            }
            Fault::IsolateLeader | Fault::IsolateFollower => {
                cluster.isolate(if fault == Fault::IsolateLeader { leader } else { follower })?;
                tally.wait_for(u64::MAX, hangs).await;
                cluster.mend();
            }
            Fault::LoseDisk => {
                cluster.storage(node).kill9()?;
                tally.wait_for(random.between(0, 200), Duration::from_secs(3)).await;
                std::fs::remove_dir_all(cluster.data_dir(node))?;
            }
            Fault::DamageDisk => {
                cluster.storage(node).kill9()?;
                disk::damage(&cluster.data_dir(node))?;
            }
            Fault::ReplaceNode => self.replace(node, None).await?,
            Fault::ReplaceWithoutLeader => self.replace(node, Some(leader)).await?,
            Fault::FailObjects => {
                let (objects, away) = (cluster.object_dir(), cluster.object_dir().with_extension("away"));
                std::fs::rename(&objects, &away)?;
                std::fs::write(&objects, "no directory")?;
                // Nor does a start need it.
                cluster.storage(node).kill9()?;
                cluster.storage(node).start()?;
                cluster.storage(node).ready().await?;
                tally.wait_for(u64::MAX, hangs).await;
                std::fs::remove_file(&objects)?;
                std::fs::rename(&away, &objects)?;
            }
        }
        Ok(())
    }

    /// Replaces a storage node by a new one. If `killed` is set, that node is killed during the membership change, which is then requested
    /// again.
    async fn replace(&mut self, node: usize, killed: Option<usize>) -> Result<()> {
        let new = self.cluster.start_spare().await?;
        let (old, storage) = (self.cluster.member(node), self.cluster.storage_addresses().join(","));
        let old = old.split('=').next().context("a member has a number")?;
        let change: [&str; 7] = ["admin", "members", "replace", old, &new, "--storage", &storage];
        let changing = program::spawn(&change)?;
        if let Some(killed) = killed {
            self.cluster.storage(killed).kill9()?;
            println!("without the leader: {:?}", program::finish(changing).await?);
            self.cluster.storage(killed).start()?;
            self.cluster.leader_and_follower().await?;
            program::run(&change).await?.ok()?;
        } else {
            program::finish(changing).await?.ok()?;
        }
        let ended = self.cluster.storage(node).ended().await?;
        ensure!(ended == Some(REMOVED), "node {old} was removed, and ended with {ended:?}");
        self.cluster.retire(node)
    }
}
