//! What storage nodes keep stays within bounds, whatever the size of commits and however the object store answers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use quire_tests::{Cluster, Random, S3, program};

const WARN: &str = "\"level\":\"WARN\"";
const POLL: Duration = Duration::from_millis(50);
/// The timeout of each wait in these tests, well below the minute after which a request to the object store fails by itself.
const PATIENCE: Duration = Duration::from_secs(40);

/// Bytes that do not compress.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut random = Random::new(seed, 0);
    // Longer than the distance over which LZ4 finds a repetition.
    let block: Vec<u8> = (0..1 << 14).flat_map(|_| random.number().to_le_bytes()).collect();
    block.repeat(length / block.len())
}

/// Waits until a storage node has a metric, and its value is as wanted.
async fn metric_until(cluster: &mut Cluster, node: usize, name: &str, wanted: impl Fn(u64) -> bool) -> Result<()> {
    let mut last = None;
    let polling = async {
        while !last.is_some_and(&wanted) {
            tokio::time::sleep(POLL).await;
            let metrics = cluster.storage(node).metrics().await?;
            last = metrics.contains(name).then(|| program::metric(&metrics, name, &[]));
        }
        anyhow::Ok(())
    };
    let polled = tokio::time::timeout(PATIENCE, polling).await;
    polled.with_context(|| format!("{name} is still {last:?}"))?
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_larger_than_a_message_is_read_after_a_restart() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE large (value bytea)").await?;
    let value = noise(1, 70 << 20);
    let head = [b"PGCOPY\n\xff\r\n\0".as_slice(), &[0; 8], &1u16.to_be_bytes(), &(value.len() as u32).to_be_bytes()].concat();
    let mut copy = std::pin::pin!(client.copy_in("COPY large FROM STDIN (FORMAT binary)").await?);
    copy.send(Bytes::from([head.as_slice(), &value, &[0xff; 2]].concat())).await?;
    ensure!(copy.finish().await? == 1);

    cluster.kill9_all()?;
    std::fs::remove_dir_all(cluster.cache_dir(0))?;
    cluster.restart_all().await?;
    let row = cluster.connect(0).await?.query_one("SELECT value FROM large", &[]).await?;
    ensure!(row.get::<_, &[u8]>(0) == value, "another value came back");
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_purged_by_bytes_and_a_follower_behind_it_gets_a_snapshot() -> Result<()> {
    const COMMITS: i32 = 46;
    const VALUE_BYTES: usize = 3 << 20;
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log(WARN).start().await?;
    let (leader, follower) = cluster.leader_and_follower().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE kept (id int PRIMARY KEY, value bytea)").await?;
    cluster.storage(follower).stop().await?;
    for id in 0..COMMITS {
        client.execute("INSERT INTO kept VALUES ($1, $2)", &[&id, &noise(id as u64, VALUE_BYTES)]).await?;
    }
    metric_until(&mut cluster, leader, "quire_storage_log_purged_index", |index| index > 0).await?;
    // 138 MiB went through the log.
    metric_until(&mut cluster, leader, "quire_storage_log_bytes", |bytes| bytes < 100 << 20).await?;

    cluster.storage(follower).restart().await?;
    cluster.healed().await?;
    metric_until(&mut cluster, follower, "quire_storage_log_bytes", |bytes| bytes < VALUE_BYTES as u64).await?;
    // Without the leader, the group commits only if this follower does.
    cluster.storage(leader).stop().await?;
    client.batch_execute("DELETE FROM kept WHERE id = 0").await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).restart().await?;
    let row = cluster.connect(0).await?.query_one("SELECT value FROM kept WHERE id = $1", &[&(COMMITS - 1)]).await?;
    ensure!(row.get::<_, &[u8]>(0) == noise(COMMITS as u64 - 1, VALUE_BYTES), "another value came back");
    cluster.storage(leader).restart().await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archive_shows_its_lag_while_a_put_hangs_and_gets_past_it() -> Result<()> {
    let mut s3 = S3::start().await?;
    let link = s3.link()?;
    let mut cluster = s3.holds(Cluster::builder().storage_nodes(1).compute_nodes(1)).allow_log(WARN).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE kept (id int)").await?;
    metric_until(&mut cluster, 0, "quire_archive_lsn", |lsn| lsn >= 1).await?;

    link.hold(true);
    client.batch_execute("INSERT INTO kept VALUES (1)").await?;
    metric_until(&mut cluster, 0, "quire_archive_lag_seconds", |lag| lag >= 2).await?;
    let status = program::run(&["admin", "status", "--storage", &cluster.storage_addresses().join(",")]).await?;
    ensure!(status.out.contains("s behind"), "{}", status.out);

    // The requests that hang are never answered. New connections work.
    link.fall_silent();
    link.hold(false);
    let committed = cluster.status().await?[0].applied_lsn;
    metric_until(&mut cluster, 0, "quire_archive_lsn", |lsn| lsn >= committed).await?;
    cluster.stop().await
}
