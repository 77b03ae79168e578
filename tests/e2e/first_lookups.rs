//! Rows by their keys out of large segments of which a compute node has nothing in memory.

use anyhow::{Result, ensure};
use quire_tests::{Cluster, lines, program};
use tokio_postgres::error::SqlState;

const ROWS: u64 = 150_000;
/// At the ends of row groups, strips and marks, and between.
const WANTED: [u64; 9] = [0, 1023, 1024, 8191, 8192, 77_777, 131_071, 131_072, ROWS - 1];

/// `by_text` is loaded in another order than that of its key, and `sealed` comes from a delta, so that it has a column of row ids.
async fn loaded() -> Result<Cluster> {
    let builder = Cluster::builder().storage_nodes(1).compute_nodes(1).storage_flag("--seal-age", "3s");
    let cluster = builder.start().await?;
    let client = cluster.connect(0).await?;
    let series = format!("FROM generate_series(0, {ROWS} - 1) AS s(i)");
    client
        .batch_execute(
            "CREATE TABLE by_number (id bigint PRIMARY KEY, code text UNIQUE, tags text[], kind int);
             CREATE TABLE by_text (code text PRIMARY KEY, id int);
             CREATE TABLE by_both (tenant int, id bigint, code text, PRIMARY KEY (tenant, id));
             CREATE TABLE sealed (id bigint PRIMARY KEY, code text)",
        )
        .await?;
    for insert in [
        format!("INSERT INTO by_number SELECT i, md5(i::text), ARRAY[md5(i::text), NULL], i % 3 {series}"),
        format!("INSERT INTO by_text SELECT md5(i::text), i {series}"),
        format!("INSERT INTO by_both SELECT i % 2, i, md5(i::text) {series}"),
    ] {
        client.batch_execute(&insert).await?;
    }
    for part in 0..10 {
        client.batch_execute(&format!("INSERT INTO sealed SELECT i, md5(i::text) {series} WHERE i % 10 = {part}")).await?;
    }
    cluster.sealed().await?;
    Ok(cluster)
}

async fn forget(cluster: &mut Cluster, with_disk: bool) -> Result<()> {
    cluster.compute(0).stop().await?;
    if with_disk {
        std::fs::remove_dir_all(cluster.cache_dir(0))?;
    }
    cluster.compute(0).start()?;
    cluster.compute(0).ready().await
}

async fn rows_are_found(cluster: &Cluster) -> Result<()> {
    let client = cluster.connect(0).await?;
    for i in WANTED {
        let code = lines(&client, &format!("SELECT md5('{i}')")).await?.remove(0);
        for (sql, expected) in [
            (format!("SELECT * FROM by_number WHERE id = {i}"), vec![format!("{i}|{code}|{{{code},NULL}}|{}", i % 3)]),
            (format!("SELECT id FROM by_text WHERE code = '{code}'"), vec![i.to_string()]),
            (format!("SELECT id FROM by_text WHERE code = '{code}x'"), vec![]),
            (format!("SELECT code FROM by_both WHERE tenant = {} AND id = {i}", i % 2), vec![code.clone()]),
            (format!("SELECT code FROM by_both WHERE tenant = {} AND id = {i}", 1 - i % 2), vec![]),
            (format!("SELECT code FROM sealed WHERE id = {i}"), vec![code.clone()]),
        ] {
            let found = lines(&client, &sql).await?;
            ensure!(found == expected, "{sql}: {found:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn rows_are_found_in_strips_and_changed() -> Result<()> {
    let mut cluster = loaded().await?;
    forget(&mut cluster, true).await?;
    rows_are_found(&cluster).await?;
    ensure!(program::metric(&cluster.compute(0).metrics().await?, "quire_sql_strips_total", &[]) > 0, "no strip was read");

    for table in ["by_number", "sealed"] {
        forget(&mut cluster, true).await?;
        let client = cluster.connect(0).await?;
        let again = client.batch_execute(&format!("INSERT INTO {table} (id) VALUES (140000)")).await.err();
        ensure!(again.as_ref().and_then(|error| error.code()) == Some(&SqlState::UNIQUE_VIOLATION), "{again:?}");
        client.batch_execute(&format!("DELETE FROM {table} WHERE id = 5000; UPDATE {table} SET code = 'new' WHERE id = 90000")).await?;
        client.batch_execute(&format!("INSERT INTO {table} (id, code) VALUES (5000, 'again')")).await?;
        let changed = lines(&client, &format!("SELECT id, code FROM {table} WHERE code <> md5(id::text) ORDER BY id")).await?;
        ensure!(changed == ["5000|again", "90000|new"], "{changed:?}");
        ensure!(lines(&client, &format!("SELECT count(*) FROM {table}")).await? == [ROWS.to_string()]);
    }
    cluster.stop().await
}

#[tokio::test]
async fn pages_in_caches_serve_lookups_without_the_object_store() -> Result<()> {
    let mut cluster = loaded().await?;
    cluster.allow_log("cannot read strips, reading whole pages");
    let client = cluster.connect(0).await?;
    for table in ["by_number", "by_text", "by_both", "sealed"] {
        client.batch_execute(&format!("SELECT count(DISTINCT t::text), max(t.ctid::text) FROM {table} AS t")).await?;
    }
    cluster.storage(0).stop().await?;
    let segments = cluster.object_dir().join("segments");
    std::fs::rename(&segments, cluster.data_dir(0).with_extension("segments"))?;
    cluster.storage(0).start()?;
    cluster.storage(0).ready().await?;
    // From the compute node's disk, then from the storage node's.
    for with_disk in [false, true] {
        forget(&mut cluster, with_disk).await?;
        rows_are_found(&cluster).await?;
    }
    cluster.stop().await
}
