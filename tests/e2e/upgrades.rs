//! Every process is replaced, one after the other, while clients write.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, NodeStatus, program};
use tokio::sync::watch;
use tokio::task::JoinSet;

const WRITERS: i64 = 4;
/// The longest pause that a writer may see. An election takes up to two seconds, and a stopping leader transfers its leadership first.
const GAP_MAX: Duration = Duration::from_secs(3);
const PATIENCE: Duration = Duration::from_secs(30);

/// Inserts 1, 2, 3, … through whichever compute node answers. Returns the number of acknowledged rows, and the longest time between two of
/// them.
async fn write(addresses: Vec<String>, writer: i64, stop: watch::Receiver<bool>) -> Result<(i64, Duration)> {
    let (mut next, mut longest, mut last) = (1, Duration::ZERO, Instant::now());
    for node in addresses.iter().cycle().skip(writer as usize) {
        let Ok(client) = quire_tests::connect(node).await else { continue };
        while let Ok(_) | Err("23505") = inserted(&client, writer, next).await {
            next += 1;
            longest = longest.max(last.elapsed());
            last = Instant::now();
            if *stop.borrow() {
                return Ok((next - 1, longest));
            }
        }
        ensure!(last.elapsed() < PATIENCE, "writer {writer} does not come further than {next}");
    }
    Ok((next - 1, longest))
}

/// Inserts one row. A unique violation means that an earlier attempt committed without being acknowledged.
async fn inserted(client: &tokio_postgres::Client, writer: i64, n: i64) -> Result<(), &'static str> {
    match client.execute("INSERT INTO kept VALUES ($1, $2)", &[&writer, &n]).await {
        Ok(_) => Ok(()),
        Err(error) if error.code().is_some_and(|code| code.code() == "23505") => Err("23505"),
        Err(_) => Err("lost"),
    }
}

/// Waits until all storage nodes have sealed more of the writers' rows.
async fn until_more_is_sealed(cluster: &Cluster) -> Result<()> {
    let before = cluster.status().await?;
    // Compaction changes the number of segments too, but only after a seal.
    let has_changed = |nodes: &[NodeStatus]| nodes.iter().zip(&before).all(|(now, before)| now.segments != before.segments);
    cluster.status_until("sealing", has_changed).await.map(drop)
}

/// Only a compute node is upgraded; storage stays at the feature level of the binary in `QUIRE_BEFORE`.
#[tokio::test(flavor = "multi_thread")]
async fn collations_and_locales_are_accepted_before_storage_is_upgraded() -> Result<()> {
    let mut cluster = Cluster::builder().program(std::env::var_os("QUIRE_BEFORE").map(PathBuf::from)).start().await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).set_program(None);
    cluster.compute(0).restart().await?;
    let client = cluster.connect(0).await?;
    for sql in [
        r#"CREATE DOMAIN code AS text COLLATE "C""#,
        r#"CREATE TABLE t (a text COLLATE "C", b text COLLATE "de-x-icu" UNIQUE, c code)"#,
        r#"ALTER TABLE t ADD d text COLLATE "en_US", ALTER a TYPE text COLLATE "POSIX""#,
        r#"CREATE TABLE copied AS SELECT a COLLATE "C" FROM t"#,
        "CREATE DATABASE german LOCALE 'de_DE.UTF-8' TEMPLATE template0",
    ] {
        quire_tests::lines(&client, sql).await?;
    }
    drop(client);
    cluster.stop().await
}

/// Storage of the binary in `QUIRE_BEFORE` may be below the feature level 11, and would not enforce a limit then.
#[tokio::test]
async fn limits_and_expiry_are_refused_below_their_feature_level() -> Result<()> {
    let before = std::env::var_os("QUIRE_BEFORE").map(PathBuf::from);
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).program(before).start().await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).set_program(None);
    cluster.compute(0).restart().await?;
    let status = program::run(&["admin", "status", "--format", "json", "--storage", &cluster.storage_addresses()[0]]).await?.ok()?;
    let status: serde_json::Value = serde_json::from_str(&status.out)?;
    let level = status["nodes"][0]["status"]["level"].as_u64().with_context(|| format!("no level in {status}"))?;
    let client = cluster.connect(0).await?;
    for setting in ["size_limit = '5GB'", "memory_limit = '64MB'", "time_limit = '1min'", "expires_at = '+1 day'"] {
        let sql = format!("ALTER DATABASE quire SET quire.{setting}");
        if level < 11 {
            assert_eq!(quire_tests::sqlstate(&client, &sql).await?, "55000", "{sql}");
        } else {
            client.batch_execute(&sql).await?;
        }
    }
    Ok(())
}

/// Upgrades from the binary in `QUIRE_BEFORE`, which `make upgrade` sets, or else from the binary under test to itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_upgrade_loses_nothing_and_is_hardly_noticed() -> Result<()> {
    let before = std::env::var_os("QUIRE_BEFORE").map(PathBuf::from);
    let mut cluster = Cluster::builder().program(before).storage_flag("--seal-age", "1s").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE kept (writer bigint, n bigint, PRIMARY KEY (writer, n))").await?;
    drop(client);
    let (stop, stopped) = watch::channel(false);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let (addresses, stopped) = (cluster.addresses(), stopped.clone());
        writers.spawn(async move { (writer, write(addresses, writer, stopped).await) });
    }
    for node in 0..3 {
        until_more_is_sealed(&cluster).await?;
        cluster.storage(node).stop().await?;
        cluster.storage(node).set_program(None);
        cluster.storage(node).restart().await?;
    }
    let storage = cluster.storage_addresses().join(",");
    let risen = async {
        loop {
            let status = program::run(&["admin", "status", "--format", "json", "--storage", &storage]).await?.ok()?;
            let status: serde_json::Value = serde_json::from_str(&status.out)?;
            let levels: BTreeSet<String> =
                status["nodes"].as_array().into_iter().flatten().map(|n| n["status"]["level"].to_string()).collect();
            let newest = status["nodes"][0]["status"]["newest_level"].to_string();
            if levels == BTreeSet::from([newest]) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(PATIENCE, risen).await??;
    for node in 0..2 {
        cluster.compute(node).stop().await?;
        cluster.compute(node).set_program(None);
        cluster.compute(node).restart().await?;
        until_more_is_sealed(&cluster).await?;
    }
    stop.send(true)?;
    let client = cluster.connect(0).await?;
    while let Some(written) = writers.join_next().await {
        let (writer, written) = written?;
        let (acknowledged, longest) = written?;
        let row = client.query_one("SELECT count(*), max(n) FROM kept WHERE writer = $1", &[&writer]).await?;
        println!("writer {writer}: {acknowledged} rows, the longest wait was {longest:?}");
        ensure!((row.get::<_, i64>(0), row.get::<_, i64>(1)) == (acknowledged, acknowledged), "writer {writer}: {row:?} of {acknowledged}");
        ensure!(longest < GAP_MAX, "writer {writer} waited {longest:?}");
    }
    cluster.stop().await
}
