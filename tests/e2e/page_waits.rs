//! Statements that wait for the object store: their wait events, their places among the large queries, and what they read ahead.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Link, S3, lines, program, until_lines};
use tokio_postgres::Client;

/// The timeout for background reads to arrive.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const IO_WAITS: &str = "SELECT wait_event FROM pg_stat_activity WHERE wait_event_type = 'IO'";

/// Starts a cluster with one place for large queries, runs `load`, and empties all caches.
async fn cold_cluster(s3: &S3, load: &[String]) -> Result<Cluster> {
    let builder = s3.holds(Cluster::builder()).storage_nodes(1).compute_nodes(1).compute_flag("--max-large-queries", "1");
    // Nodes warn of a store that hangs.
    let mut cluster = builder.allow_log("\"level\":\"").start().await?;
    let client = cluster.connect(0).await?;
    for sql in load {
        client.batch_execute(sql).await?;
    }
    cluster.kill9_all()?;
    std::fs::remove_dir_all(cluster.data_dir(0).join("pages"))?;
    std::fs::remove_dir_all(cluster.cache_dir(0))?;
    cluster.restart_all().await?;
    Ok(cluster)
}

/// Returns a statement that creates a table whose scan is a large query.
fn large_table(name: &str) -> String {
    format!("CREATE TABLE {name} AS SELECT i % 1000 AS n FROM generate_series(1, 200000) g(i)")
}

/// Runs a statement while the store hangs, until the statement shows the wait event. Returns its rows.
async fn held_until(cluster: &Cluster, link: &Link, sql: &str, event: &str) -> Result<Vec<String>> {
    let client = cluster.connect(0).await?;
    let watcher = cluster.connect(0).await?;
    link.hold(true);
    let watch = async {
        until_lines(&watcher, IO_WAITS, &[event]).await?;
        link.hold(false);
        anyhow::Ok(())
    };
    let (rows, ()) = tokio::try_join!(lines(&client, sql), watch)?;
    Ok(rows)
}

async fn remote_pages(cluster: &mut Cluster) -> Result<u64> {
    Ok(program::metric(&cluster.compute(0).metrics().await?, "quire_cache_pages_total", &["cache=\"compute\"", "tier=\"remote\""]))
}

async fn until_remote_pages(cluster: &mut Cluster, least: u64) -> Result<()> {
    let arrived = async {
        while remote_pages(cluster).await? < least {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, arrived).await.with_context(|| format!("the node fetches fewer than {least} pages"))?
}

async fn distinct_values(client: &Client, table: &str) -> Result<()> {
    let found = lines(client, &format!("SELECT count(DISTINCT n) FROM {table}")).await?;
    ensure!(found == ["1000"], "{table}: {found:?}");
    Ok(())
}

#[tokio::test]
async fn a_warm_query_is_admitted_while_cold_ones_wait_for_the_store() -> Result<()> {
    let mut s3 = S3::start().await?;
    let link = s3.link()?;
    let mut cluster = cold_cluster(&s3, &["warm", "cold_1", "cold_2"].map(large_table)).await?;
    let warm = cluster.connect(0).await?;
    let first = cluster.connect(0).await?;
    let second = cluster.connect(0).await?;
    distinct_values(&warm, "warm").await?;

    link.hold(true);
    let watch = async {
        until_lines(&warm, IO_WAITS, &["ObjectStoreRead"; 2]).await?;
        distinct_values(&warm, "warm").await?;
        let waits = lines(&warm, IO_WAITS).await?;
        ensure!(waits.len() == 2, "the warm query has waited for the end of a cold one: {waits:?}");
        link.hold(false);
        anyhow::Ok(())
    };
    tokio::try_join!(distinct_values(&first, "cold_1"), distinct_values(&second, "cold_2"), watch)?;

    held_until(&cluster, &link, &large_table("loaded"), "ObjectStoreWrite").await?;
    distinct_values(&warm, "loaded").await?;
    cluster.kill9_all()
}

#[tokio::test]
async fn cold_lookups_read_ahead_in_other_tables_and_for_other_keys() -> Result<()> {
    let mut s3 = S3::start().await?;
    let link = s3.link()?;
    let mut load = vec![];
    for table in ["orders", "customers", "parts"] {
        load.push(format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)"));
    }
    // Each statement makes one segment, with even keys and two small pages.
    for (table, first) in [("orders", 0), ("customers", 0), ("parts", 0), ("parts", 20_000), ("parts", 40_000)] {
        load.push(format!("INSERT INTO {table} SELECT 2 * i, i % 100 FROM generate_series({first}, {first} + 19999) g(i)"));
    }
    let mut cluster = cold_cluster(&s3, &load).await?;

    // No order has an odd key, so the statement itself needs one page. Its wait also teaches the node that storage is far.
    let join = "SELECT c.n FROM orders o JOIN customers c ON c.id = o.n WHERE o.id = 7";
    let found = held_until(&cluster, &link, join, "ObjectStoreRead").await?;
    ensure!(found.is_empty(), "{found:?}");
    until_remote_pages(&mut cluster, 4).await?;

    // The statement ends at its first key. The other keys are in other segments.
    let before = remote_pages(&mut cluster).await?;
    let client = cluster.connect(0).await?;
    let found = lines(&client, "SELECT n FROM parts WHERE id IN (14, 40014, 80014) LIMIT 1").await?;
    ensure!(found == ["7"], "{found:?}");
    until_remote_pages(&mut cluster, before + 6).await?;
    cluster.kill9_all()
}
