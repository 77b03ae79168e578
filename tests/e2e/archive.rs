//! The object store has everything that a database needs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Quire, program};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_postgres::types::ToSql;

use crate::transaction_ids::EarlierIds;

const WRITERS: i64 = 4;
/// The longest time for which commits may be missing from the archive. The log is archived every second; the rest allows for the upload.
const LAG_MAX: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// Waits until all commits are archived in the object store.
pub(super) async fn archived(storage: &[String]) -> Result<()> {
    let archived = async {
        loop {
            let status = program::run(&["admin", "status", "--format", "json", "--storage", &storage.join(",")]).await?;
            let status: serde_json::Value = serde_json::from_str(&status.out)?;
            let number = |node: &serde_json::Value, name: &str| node["status"][name].as_u64().unwrap_or(0);
            let nodes = status["nodes"].as_array().context("no nodes")?;
            if nodes.iter().any(|n| n["role"] == "leader" && number(n, "archived_lsn") == number(n, "applied_lsn")) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), archived).await.context("the archive does not go on")?
}

/// Returns a future that inserts 1, 2, 3, … until the cluster is gone, and yields the time at which each row was acknowledged.
async fn write(cluster: &Cluster, writer: i64, mut stop: watch::Receiver<bool>) -> Result<impl Future<Output = Vec<Instant>> + use<>> {
    let client = cluster.connect(0).await?;
    Ok(async move {
        let mut acknowledged = vec![];
        loop {
            let next = acknowledged.len() as i64 + 1;
            let values: [&(dyn ToSql + Sync); 2] = [&writer, &next];
            tokio::select! {
                inserted = client.execute("INSERT INTO kept VALUES ($1, $2)", &values) => match inserted {
                    Ok(_) => acknowledged.push(Instant::now()),
                    Err(_) => return acknowledged,
                },
                _ = stop.changed() => return acknowledged,
            }
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_comes_back_when_only_the_object_store_is_left() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).storage_flag("--seal-age", "1s").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE kept (writer bigint, n bigint, PRIMARY KEY (writer, n))").await?;
    client.batch_execute("CREATE TABLE loaded AS SELECT i AS id, 'name ' || i AS name FROM generate_series(1, 50000) g(i)").await?;
    let (stop, stopped) = watch::channel(false);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let written = write(&cluster, writer, stopped.clone()).await?;
        writers.spawn(async move { (writer, written.await) });
    }
    // The load lasts longer than the archive may lag, so that an archive that stands still loses too much.
    tokio::time::sleep(2 * LAG_MAX).await;
    let destroyed = Instant::now();
    cluster.kill9_all()?;
    stop.send(true)?;
    let mut acknowledged = vec![];
    while let Some(written) = writers.join_next().await {
        acknowledged.push(written?);
    }
    for node in 0..3 {
        std::fs::remove_dir_all(cluster.data_dir(node))?;
    }
    std::fs::remove_dir_all(cluster.cache_dir(0))?;

    let (from, second) = (format!("file://{}", cluster.object_dir().display()), cluster.data_dir(1));
    let began = Instant::now();
    let into = second.to_str().context("a path in UTF-8")?;
    let ran = program::run(&["restore", "--from", &from, "--data-dir", into, "--old-is-gone"]).await?.ok()?;
    println!("{}{:?}", ran.out, began.elapsed());
    ensure!(ran.out.contains("restored 2 tables"), "{}", ran.out);
    cluster.restart_all().await?;

    let client = cluster.connect(0).await?;
    for (writer, acknowledged) in &acknowledged {
        let row = client.query_one("SELECT count(*), coalesce(max(n), 0) FROM kept WHERE writer = $1", &[writer]).await?;
        let (count, last): (i64, i64) = (row.get(0), row.get(1));
        ensure!(count == last, "writer {writer}: {count} rows up to {last}");
        let lost = acknowledged.get(count as usize).map(|at| destroyed.saturating_duration_since(*at)).unwrap_or_default();
        println!("writer {writer}: {count} of {} rows, the first one lost was acknowledged {lost:?} before", acknowledged.len());
        ensure!(count > 0 && lost < LAG_MAX, "writer {writer} lost {lost:?}");
    }
    let loaded = client.query_one("SELECT count(*), min(name), max(name) FROM loaded", &[]).await?;
    ensure!((loaded.get::<_, i64>(0), loaded.get(1), loaded.get(2)) == (50_000, "name 1", "name 9999"), "{loaded:?}");

    // It is a database like any other, whose archive goes on.
    client.batch_execute("INSERT INTO kept VALUES (99, 1); DELETE FROM loaded WHERE id > 100").await?;
    archived(&cluster.storage_addresses()).await?;
    let verified = program::run(&["admin", "verify", "--from", &from, "--read-pages"]).await?.ok()?;
    ensure!(verified.out.contains("2 tables with") && !verified.out.contains("problem"), "{}", verified.out);
    cluster.stop().await
}

/// A new data directory must recover definitions such as roles and identity columns from the object store, not only rows.
#[tokio::test(flavor = "multi_thread")]
async fn quire_dev_goes_on_where_the_lost_database_was() -> Result<()> {
    let objects = tempfile::tempdir()?;
    let url = format!("file://{}", objects.path().display());
    let mut quire = Quire::builder().storage_nodes(3).flag("--object-store", &url).start().await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "CREATE ROLE clerk; CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, item text NOT NULL DEFAULT 'tea');
             GRANT SELECT ON orders TO clerk; CREATE VIEW items AS SELECT DISTINCT item FROM orders; COMMENT ON TABLE orders IS 'kept';
             CREATE SEQUENCE numbers START 7; SELECT nextval('numbers'); INSERT INTO orders DEFAULT VALUES",
        )
        .await?;
    let holder = quire.connect().await?;
    let ids = EarlierIds::take(&client, &holder).await?;
    archived(quire.storage_addresses()).await?;
    quire.kill9()?;
    let data_dir = quire.data_dir();
    std::fs::remove_dir_all(&data_dir)?;
    let into = data_dir.to_str().context("a path in UTF-8")?;
    program::run(&["restore", "--from", &url, "--data-dir", into]).await?.ok()?;
    quire.restart().await?;

    let client = quire.connect().await?;
    ids.check_in_successor(&client).await?;
    client.batch_execute("INSERT INTO orders DEFAULT VALUES; INSERT INTO orders (item) VALUES ('milk')").await?;
    let row = client
        .query_one(
            "SELECT (SELECT count(DISTINCT id) FROM orders), (SELECT count(*) FROM items), has_table_privilege('clerk', 'orders', 'SELECT'),
                    has_table_privilege('clerk', 'orders', 'INSERT'), obj_description('orders'::regclass, 'pg_class'), nextval('numbers') > 7",
            &[],
        )
        .await?;
    let found: (i64, i64, bool, bool, &str, bool) = (row.get(0), row.get(1), row.get(2), row.get(3), row.get(4), row.get(5));
    ensure!(found == (3, 2, true, false, "kept", true), "{found:?}");

    let again = program::run(&["restore", "--from", &url, "--data-dir", into]).await?;
    ensure!(again.code == Some(1) && again.err.contains("is not empty"), "{again:?}");
    let several = program::run(&["admin", "verify", "--from", &url]).await?;
    ensure!(several.code == Some(1) && several.err.contains("--log-name"), "the old one may live: {several:?}");
    quire.stop().await
}
