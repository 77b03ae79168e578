//! A compute node that reads without a pause asks for few snapshots, and still sees every commit of another as soon as that is acknowledged.

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Cluster, program};

/// The pause between writes, long enough for a compute node to get a new read lease.
const BETWEEN: Duration = Duration::from_millis(350);
const WAITS: u64 = 8;
const WRITES_MAX: i32 = 200;

async fn waits(cluster: &mut Cluster) -> Result<u64> {
    let mut waits = 0;
    for node in 0..3 {
        waits += program::metric(&cluster.storage(node).metrics().await?, "quire_storage_lease_waits_total", &[]);
    }
    Ok(waits)
}

#[tokio::test]
async fn a_reader_with_a_lease_misses_no_commit() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(2).start().await?;
    let (writer, reader) = (cluster.connect(0).await?, cluster.connect(1).await?);
    writer.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await?;
    let select = reader.prepare("SELECT n FROM t WHERE id = 1").await?;
    let acknowledged = AtomicI32::new(0);
    let reading = async {
        loop {
            let least = acknowledged.load(Ordering::SeqCst);
            let read: i32 = reader.query_one(&select, &[]).await?.get(0);
            ensure!(read >= least, "{read} is read after {least} was acknowledged");
        }
    };
    let writing = async {
        for n in 1..=WRITES_MAX {
            tokio::time::sleep(BETWEEN).await;
            writer.execute("UPDATE t SET n = $1 WHERE id = 1", &[&n]).await?;
            acknowledged.store(n, Ordering::SeqCst);
            let read: i32 = reader.query_one(&select, &[]).await?.get(0);
            ensure!(read == n, "{read} is read after {n} was acknowledged");
            if waits(&mut cluster).await? >= WAITS {
                return Ok(());
            }
        }
        anyhow::bail!("hardly any write has met a lease")
    };
    tokio::select! {
        ended = reading => return ended,
        ended = writing => ended?,
    }
    ensure!(program::metric(&cluster.compute(1).metrics().await?, "quire_client_leased_snapshots_total", &[]) > 0);
    Ok(())
}
