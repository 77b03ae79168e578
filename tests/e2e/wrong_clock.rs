//! Earlier points by their time: one that the archive does not reach, and those around a storage node's clock that was ahead.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran};
use quire_tests::{Cluster, ClusterBuilder, ShiftedClock};
use tokio_postgres::Client;

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const AHEAD: Duration = Duration::from_secs(2 * 3600);

fn single() -> ClusterBuilder {
    Cluster::builder().storage_nodes(1).compute_nodes(1).allow_log("\"level\":\"WARN\"")
}

/// Starts the stopped storage node, with its clock ahead or right.
async fn start_again(cluster: &mut Cluster, is_ahead: bool) -> Result<()> {
    let clock = ShiftedClock::wall(cluster.object_dir().parent().context("the object store has no parent directory")?)?;
    clock.set_ahead(AHEAD)?;
    cluster.storage(0).set_env("LD_PRELOAD", if is_ahead { clock.library() } else { "" });
    cluster.restart_all().await
}

/// The compute node's time, as `--to-time` and `quire.as_of` take it.
async fn now(client: &Client) -> Result<String> {
    let text: String = client.query_one("SELECT (clock_timestamp() AT TIME ZONE 'UTC')::text", &[]).await?.get(0);
    Ok(format!("{}Z", text.replace(' ', "T")))
}

async fn insert(client: &Client, rows: i32) -> Result<()> {
    Ok(client.batch_execute(&format!("INSERT INTO t SELECT generate_series(1, {rows})")).await?)
}

async fn restore(cluster: &Cluster, name: &str, time: &str) -> Result<Ran> {
    let objects = cluster.object_dir();
    let (from, into) = (format!("file://{}", objects.display()), objects.with_file_name(name).display().to_string());
    let log = std::fs::read_to_string(objects.join("quire/log"))?;
    program::run(&["restore", "--from", &from, "--log-name", &log, "--data-dir", &into, "--to-time", time]).await
}

async fn rows_as_of(cluster: &Cluster, time: &str) -> Result<i64> {
    let client = cluster.connect(0).await?;
    client.batch_execute(&format!("SET quire.as_of = '{time}'")).await?;
    Ok(client.query_one("SELECT count(*) FROM t", &[]).await?.get(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_that_the_archive_does_not_reach_is_refused() -> Result<()> {
    let mut cluster = single().start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (i int)").await?;
    insert(&client, 10).await?;
    cluster.archived().await?;
    let idle = restore(&cluster, "idle", &now(&client).await?).await?.ok()?;
    ensure!(idle.out.contains("with 10 rows"), "nothing was committed since, and the store knows it: {idle:?}");

    // The store is away for the last commit, and then the database is lost.
    let (objects, away) = (cluster.object_dir(), cluster.object_dir().with_extension("away"));
    cluster.storage(0).stop().await?;
    std::fs::rename(&objects, &away)?;
    std::fs::write(&objects, "no directory")?;
    cluster.restart_all().await?;
    insert(&client, 90).await?;
    let time = now(&client).await?;
    cluster.kill9_all()?;
    std::fs::remove_file(&objects)?;
    std::fs::rename(&away, &objects)?;
    let refused = restore(&cluster, "lost", &time).await?;
    ensure!(refused.code == Some(1) && refused.err.contains("later commits may be missing"), "{refused:?}");
    ensure!(!objects.with_file_name("lost").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_a_time_that_restores_the_lsn_that_it_names() -> Result<()> {
    let mut cluster = single().start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (i int)").await?;
    cluster.archived().await?;
    // The restore waits for a heartbeat, so the archive's last commit follows one.
    restore(&cluster, "idle", &now(&client).await?).await?.ok()?;
    insert(&client, 10).await?;
    cluster.archived().await?;
    let soon = "SELECT replace(((clock_timestamp() + interval '3 s') AT TIME ZONE 'UTC')::text, ' ', 'T') || 'Z'";
    let after_loss: String = client.query_one(soon, &[]).await?.get(0);
    cluster.kill9_all()?;
    // A time in the future is refused for that reason.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let refused = restore(&cluster, "lost", &after_loss).await?;
    let end = refused.err.split_once("it ends at ").and_then(|(_, rest)| rest.split_once(',')?.0.split_once(" with LSN "));
    let (time, lsn) = end.with_context(|| format!("{refused:?}"))?;
    let restored = restore(&cluster, "end", time).await?.ok()?;
    ensure!(restored.out.contains(&format!("with 10 rows as of LSN {lsn} ")), "{refused:?}, then {restored:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_was_ahead_spoils_no_later_point() -> Result<()> {
    let mut cluster = single().start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (i int)").await?;
    insert(&client, 9).await?;
    let before = now(&client).await?;
    insert(&client, 1).await?;
    cluster.storage(0).stop().await?;
    start_again(&mut cluster, true).await?;
    insert(&client, 1).await?;
    let during = now(&client).await?;
    cluster.storage(0).stop().await?;
    start_again(&mut cluster, false).await?;
    cluster.storage(0).logs_after(0, "the log's time is set back").await?;
    insert(&client, 89).await?;
    let after = now(&client).await?;
    insert(&client, 1).await?;
    for (time, rows) in [(&before, 9), (&after, 100)] {
        let read = rows_as_of(&cluster, time).await?;
        ensure!(read == rows, "{read} rows as of {time}");
        cluster.archived().await?;
        let restored = restore(&cluster, &format!("restored-{rows}"), time).await?.ok()?;
        ensure!(restored.out.contains(&format!("with {rows} rows")), "{restored:?}");
    }
    let refused = rows_as_of(&cluster, &during).await.err().context("a time under the wrong clock is read")?;
    ensure!(format!("{refused:?}").contains("clock was wrong"), "{refused:?}");
    let refused = restore(&cluster, "during", &during).await?;
    ensure!(refused.code == Some(1) && refused.err.contains("clock was wrong"), "{refused:?}");
    cluster.stop().await
}

fn orphan(path: &Path, age: Duration) -> Result<()> {
    Ok(std::fs::File::create(path)?.set_modified(SystemTime::now() - age)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_ahead_takes_no_fresh_upload_for_an_orphan() -> Result<()> {
    let mut cluster = single()
        .compute_nodes(0)
        .storage_flag("--history", "0s")
        .storage_flag("--retention", "1s")
        .storage_flag("--orphan-age", "1h")
        .start()
        .await?;
    let table = cluster.object_dir().join("segments/1");
    std::fs::create_dir_all(&table)?;
    // A sweep goes by name: the fresh upload comes first.
    let (fresh, old) = (table.join("0000000000000001-1.parquet"), table.join("0000000000000002-1.parquet"));
    cluster.storage(0).stop().await?;
    orphan(&fresh, Duration::ZERO)?;
    orphan(&old, Duration::from_secs(86_400))?;
    start_again(&mut cluster, true).await?;
    let swept = async {
        while old.exists() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(PATIENCE, swept).await.context("no sweep")?;
    ensure!(fresh.exists(), "an upload of a moment ago is removed");
    cluster.storage(0).logs_after(0, "clock differs from the object store's").await?;
    cluster.stop().await
}
