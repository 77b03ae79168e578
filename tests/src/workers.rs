//! `QUIRE_TEST_WORKERS=2` runs SQL tests on several compute nodes. Each `quire dev` gets that many additional compute processes and splits
//! its rows into a segment for each node, and its sessions distribute queries and push down filters wherever they can.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::ports::Ports;
use crate::{Process, connect, until_lines};

/// The time after which committed rows are in segments, unless the machine is busy. It affects only how many queries are distributed, not
/// their results.
const SEALED_AFTER: Duration = Duration::from_millis(30);

/// The flags of `quire dev` when `QUIRE_TEST_WORKERS` is set. They write committed rows at once as several segments.
pub(crate) const FLAGS: [(&str, &str); 3] = [("--seal-rows", "1"), ("--seal-age", "3ms"), ("--seal-parts", "3")];
/// The startup options of a session when `QUIRE_TEST_WORKERS` is set. They force distributed execution and pushdown.
pub(crate) const OPTIONS: &str = "options\0-c quire.distribute=always -c quire.pushdown=always\0";

/// Returns the number of additional compute processes that `QUIRE_TEST_WORKERS` asks for; 0 by default.
pub fn count() -> u16 {
    std::env::var("QUIRE_TEST_WORKERS").map_or(0, |count| count.parse().expect("QUIRE_TEST_WORKERS is a number"))
}

/// Starts the additional compute processes that `QUIRE_TEST_WORKERS` asks for, and waits until the compute node at `first` lists them
/// beside the `present` nodes.
pub(crate) async fn start(
    storage: SocketAddr,
    first: SocketAddr,
    present: u16,
    dir: &Path,
    allowed: &[String],
) -> Result<(Vec<Process>, Ports)> {
    let (mut workers, mut ports) = (vec![], Ports::claim()?);
    for number in 1..=count() {
        let (listen, http) = (ports.take(1)?, ports.take(1)?);
        let command = format!("compute --storage {storage} --listen {listen} --http {http} --touch-memory 0 --memory-limit 1GiB");
        let mut worker = Process::new(&format!("worker-{number}"), command.split(' ').map(Into::into).collect(), &[], http, dir);
        allowed.iter().for_each(|text| worker.allow_log(text));
        worker.restart().await?;
        workers.push(worker);
    }
    until_lines(&connect(&first.to_string()).await?, "SELECT count(*) FROM quire_nodes", &[&(present + count()).to_string()]).await?;
    Ok((workers, ports))
}

/// Returns how many queries a compute node has distributed, and how many of those fell back to running on that node alone.
pub async fn distributed(node: &Process) -> Result<(u64, u64)> {
    let metrics = node.metrics().await?;
    let total = |name: &str| {
        metrics.lines().filter(|line| line.starts_with(name)).filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
    };
    Ok((total("quire_distributed_queries_total"), total("quire_distributed_fallbacks_total")))
}

/// Sleeps until recently committed rows should be in segments, so that the following queries can be distributed.
pub async fn wait_for_seals() {
    tokio::time::sleep(SEALED_AFTER).await;
}
