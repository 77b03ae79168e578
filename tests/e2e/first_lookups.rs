//! Rows by their keys out of large segments of which a compute node has nothing in memory.

use anyhow::{Result, ensure};
use quire_tests::{Cluster, lines, program};
use tokio_postgres::error::SqlState;

const ROWS: u64 = 150_000;
/// The row numbers to look up: at the borders of row groups and of the blocks of 1,024 and 8,192 rows within them, and in between.
const WANTED: [u64; 9] = [0, 1023, 1024, 8191, 8192, 77_777, 131_071, 131_072, ROWS - 1];

/// Starts a cluster with the test's tables. `by_text` is loaded out of key order, and `sealed` goes through the log, so that its segment
/// has a column of row ids.
async fn loaded() -> Result<Cluster> {
    // Seals by age would make small segments on a busy machine, and lookups read more bytes of those.
    let builder = Cluster::builder().storage_flag("--seal-age", "1h").storage_flag("--seal-rows", &ROWS.to_string());
    let cluster = builder.storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    let series = format!("FROM generate_series(0, {ROWS} - 1) AS s(i)");
    client
        .batch_execute(
            "CREATE TABLE by_number (id bigint PRIMARY KEY, code text UNIQUE, tags text[], kind int);
             CREATE TABLE by_text (code text PRIMARY KEY, id int);
             CREATE TABLE by_both (tenant int, id bigint, code text, PRIMARY KEY (tenant, id));
             CREATE TABLE sealed (id bigint PRIMARY KEY, code text UNIQUE)",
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
            (format!("SELECT id FROM by_number WHERE code = '{code}'"), vec![i.to_string()]),
            (format!("SELECT id + 1 FROM sealed WHERE code IN (md5('{i}'), 'none') LIMIT 21"), vec![(i + 1).to_string()]),
            (format!("SELECT upper(tags[1]) FROM by_number WHERE id = {i} AND kind < 3"), vec![code.to_uppercase()]),
            (format!("SELECT count(*) FROM by_number WHERE id = {i} AND kind > 2"), vec!["0".to_string()]),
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
    // Pages of dense keys are small, so lookups read them whole unless their column would crowd the cache.
    cluster.compute(0).set_flag("--cache-memory", "2MiB")?;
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
async fn a_unique_key_is_looked_for_without_its_column() -> Result<()> {
    /// The most bytes that a lookup may transfer: a third of the column `code`.
    const BYTES_MAX: u64 = ROWS * 32 / 3;
    let mut cluster = loaded().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("DELETE FROM by_number WHERE id = 9; DELETE FROM sealed WHERE id = 9").await?;
    for table in ["by_number", "sealed"] {
        for (sql, expected) in [
            (format!("SELECT id FROM {table} WHERE code = '8f14e45fceea167a5a36dedd4bea2543'"), "7"),
            (format!("SELECT max(id) FROM {table} WHERE code IN (md5('140000'), md5('8'), md5('70007'))"), "140000"),
            (format!("SELECT length(code) FROM {table} WHERE id = 140000 LIMIT 21"), "32"),
            (format!("SELECT count(*) FROM {table} WHERE code = md5('9')"), "0"),
            (format!("INSERT INTO {table} (id, code) VALUES (-1, md5('70000')) ON CONFLICT DO NOTHING RETURNING id"), ""),
            (format!("INSERT INTO {table} (id, code) VALUES (-2, md5('none')) RETURNING id"), "-2"),
            (format!("DELETE FROM {table} WHERE code = md5('66000') AND id > 0 RETURNING id"), "66000"),
        ] {
            // Strips that a busy machine gives late are raced by whole pages: the least of some tries counts.
            let mut bytes = vec![];
            while bytes.len() < 20 && bytes.iter().all(|bytes| *bytes > BYTES_MAX) {
                forget(&mut cluster, true).await?;
                let client = cluster.connect(0).await?;
                client.batch_execute("BEGIN").await?;
                let found = lines(&client, &sql).await?.concat();
                ensure!(found == expected, "{sql}: {found}");
                bytes.push(program::metric(&cluster.compute(0).metrics().await?, "quire_cache_remote_bytes_total", &[]));
            }
            ensure!(bytes.iter().any(|bytes| *bytes <= BYTES_MAX), "{sql}: {bytes:?} bytes");
        }
    }
    forget(&mut cluster, true).await?;
    let explain = "EXPLAIN (ANALYZE, BUFFERS) SELECT id FROM by_number WHERE code = md5('7')";
    let plan = lines(&cluster.connect(0).await?, explain).await?.join("\n");
    ensure!(plan.contains("by_number_code_key") && plan.contains(" read="), "{plan}");
    cluster.stop().await
}

#[tokio::test]
async fn scattered_rows_are_picked_by_storage_once() -> Result<()> {
    let mut cluster = loaded().await?;
    let sql = "SELECT id, tags[1] FROM by_number WHERE code >= 'a' ORDER BY code LIMIT 30";
    let expected = lines(&cluster.connect(0).await?, &sql.replace("code", "code || ''")).await?;
    forget(&mut cluster, true).await?;
    let client = cluster.connect(0).await?;
    let mut picks = vec![];
    for _ in 0..2 {
        ensure!(lines(&client, sql).await? == expected);
        picks.push(program::metric(&cluster.storage(0).metrics().await?, "quire_storage_picks_total", &[]));
    }
    ensure!(picks[0] > 0 && picks[0] == picks[1], "{picks:?}");
    let bytes = program::metric(&cluster.compute(0).metrics().await?, "quire_cache_remote_bytes_total", &[]);
    ensure!(bytes < ROWS * 32 / 3, "{bytes} bytes");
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

#[tokio::test]
async fn a_node_stops_without_a_word_while_pages_are_on_their_way() -> Result<()> {
    let mut cluster = loaded().await?;
    forget(&mut cluster, true).await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT max(kind) FROM by_number; SET statement_timeout = 200").await?;
    cluster.storage(0).pause()?;
    let late = client.batch_execute("SELECT count(DISTINCT code) FROM by_number").await.err();
    ensure!(late.as_ref().and_then(|error| error.code()) == Some(&SqlState::QUERY_CANCELED), "{late:?}");
    cluster.compute(0).stop().await?;
    cluster.storage(0).resume()?;
    cluster.compute(0).check_log()
}
