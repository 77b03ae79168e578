//! Writes that exceed a log entry or the memory limit, and the columns that a large DELETE reads.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{SinkExt, pin_mut};
use quire_tests::{Quire, lines, sqlstate};
use tokio_postgres::Client;

/// Creates `parts` with hash partitions `part0`, `part1` and so on.
async fn create_partitions(client: &Client, count: usize) -> Result<()> {
    let part = |i| format!("CREATE TABLE part{i} PARTITION OF parts FOR VALUES WITH (MODULUS {count}, REMAINDER {i});");
    let parts: String = (0..count).map(part).collect();
    Ok(client.batch_execute(&format!("CREATE TABLE parts (id int PRIMARY KEY, v text) PARTITION BY HASH (id); {parts}")).await?)
}

/// A query of rows of about 1,000 bytes.
fn wide_rows(rows: u32) -> String {
    format!("SELECT g AS id, repeat('x', 1000) AS v FROM generate_series(1, {rows}) g")
}

async fn segment_count(client: &Client, table: &str) -> Result<usize> {
    let plan = lines(client, &format!("SET quire.explain_operators = on; EXPLAIN SELECT * FROM {table}")).await?.concat();
    let (_, rest) = plan.split_once("segments=").context("a scan")?;
    Ok(rest.split(',').next().context("a number")?.parse()?)
}

/// Each statement writes 60 MB, and less into each partition than the log takes of one table.
#[tokio::test]
async fn a_statement_over_many_partitions_commits() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    create_partitions(&client, 100).await?;
    let insert = format!("INSERT INTO parts {}", wide_rows(60_000));
    for statement in [
        insert.as_str(),
        "UPDATE parts SET v = repeat('y', 1000)",
        &format!("TRUNCATE parts; WITH i AS ({insert} RETURNING id) SELECT count(*) FROM i"),
        "TRUNCATE parts; DO $$ BEGIN FOR i IN 1..6000 LOOP INSERT INTO parts VALUES (i, repeat('x', 10000)); END LOOP; END $$",
    ] {
        client.batch_execute(statement).await.with_context(|| statement.to_string())?;
        assert_eq!(lines(&client, "SELECT sum(length(v)) FROM parts").await?, ["60000000"], "{statement}");
    }
    quire.stop().await
}

#[tokio::test]
async fn a_transaction_over_many_tables_commits_with_savepoints() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    client.batch_execute("BEGIN").await?;
    for i in 0..30 {
        let fill = format!("CREATE TABLE t{i} (id int PRIMARY KEY, v text); INSERT INTO t{i} {}", wide_rows(2000));
        let undone = format!("SAVEPOINT s; DELETE FROM t0; INSERT INTO t{i} VALUES (0, 'undone'); ROLLBACK TO s");
        client.batch_execute(&format!("{fill}; {undone}")).await?;
    }
    client.batch_execute("SAVEPOINT s").await?;
    assert_eq!(sqlstate(&client, "INSERT INTO t0 VALUES (1, 'again')").await?, "23505");
    client.batch_execute("ROLLBACK TO s; COMMIT").await?;
    for i in 0..30 {
        assert_eq!(lines(&client, &format!("SELECT count(*), min(id) FROM t{i}")).await?, ["2000|1"]);
    }
    quire.stop().await
}

/// Each partition has few enough keys to list them in the commit, and all together have more than a log entry takes.
#[tokio::test]
async fn the_keys_of_many_partitions_do_not_fill_the_commit() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    create_partitions(&client, 72).await?;
    client.batch_execute("INSERT INTO parts SELECT g FROM generate_series(1, 4400000) g").await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM parts").await?, ["4400000"]);
    quire.stop().await
}

/// The partitions' rows are flushed several times, and the keys of all their segments are checked.
#[tokio::test]
async fn partitions_are_loaded_with_little_memory() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "32MiB").start().await?;
    let client = quire.connect().await?;
    create_partitions(&client, 50).await?;
    let text = "x".repeat(1000);
    for is_repeated in [true, false] {
        let sink = client.copy_in::<_, Bytes>("COPY parts FROM STDIN").await?;
        pin_mut!(sink);
        for id in (1..=60_000).chain(is_repeated.then_some(1)) {
            sink.feed(Bytes::from(format!("{id}\t{text}\n"))).await?;
        }
        let copied = sink.finish().await.map_err(|error| error.code().map(|code| code.code().to_string()));
        assert_eq!(copied, if is_repeated { Err(Some("23505".to_string())) } else { Ok(60_000) });
    }
    assert_eq!(lines(&client, "SELECT count(*), sum(id) FROM parts").await?, ["60000|1800030000"]);
    quire.stop().await
}

/// Six writers have four times as many rows as there is memory.
#[tokio::test]
async fn writers_with_little_memory_write_smaller_segments() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "64MiB").start().await?;
    let mut clients = vec![];
    for _ in 0..6 {
        clients.push(quire.connect().await?);
    }
    let writes = clients.iter().enumerate().map(|(i, client)| async move {
        client.batch_execute(&format!("SET quire.batch_rows = 1024; CREATE TABLE t{i} AS {}", wide_rows(40_000))).await
    });
    try_join_all(writes).await?;
    let client = &clients[0];
    client.batch_execute(&format!("CREATE TABLE alone AS {}", wide_rows(40_000))).await?;
    ensure!(segment_count(client, "alone").await? > 1, "40 MB and their copies were not counted");
    assert_eq!(client.execute("UPDATE t5 SET id = -id", &[]).await?, 40_000);
    assert_eq!(lines(client, "SELECT count(*), max(id), sum(length(v)) FROM t5").await?, ["40000|-1|40000000"]);
    quire.stop().await
}

/// The UPDATE gives the writer all its rows in one batch.
#[tokio::test]
async fn a_batch_of_long_rows_is_divided_among_segments() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "256MiB").start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE w AS SELECT g AS id, md5(g::text) AS doc FROM generate_series(1, 64) g").await?;
    client.batch_execute("UPDATE w SET doc = repeat(doc, 32768)").await?;
    ensure!(segment_count(&client, "w").await? > 1, "the batch is one segment");
    assert_eq!(lines(&client, "SELECT count(*) FROM w WHERE length(doc) = 1048576 AND right(doc, 32) = md5(id::text)").await?, ["64"]);
    quire.stop().await
}

#[tokio::test]
async fn a_large_delete_reads_only_the_columns_that_it_needs() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    let table = "CREATE TABLE t (note text NOT NULL, id int PRIMARY KEY, n int, code int UNIQUE, tags int[], span int4range);
        INSERT INTO t SELECT 'note ' || g, g, g % 10, -g, ARRAY[g], int4range(g, g + 1) FROM generate_series(1, 200000) g";
    client.batch_execute(table).await?;
    let plan = lines(&client, "SET quire.explain_operators = on; EXPLAIN ANALYZE DELETE FROM t WHERE n = 0").await?.concat();
    ensure!(plan.contains("columns=[id, code, _quire_row_id]"), "{plan}");

    let returning = "WITH d AS (DELETE FROM t WHERE n = 1 RETURNING (SELECT length(note)) AS l, old.tags[1] AS g)";
    assert_eq!(lines(&client, &format!("{returning} SELECT count(*), min(l), max(g) FROM d")).await?, ["20000|6|199991"]);
    let whole_rows = "WITH d AS (DELETE FROM t WHERE n = 2 RETURNING t) SELECT count((t).span) FROM d";
    assert_eq!(lines(&client, whole_rows).await?, ["20000"]);
    // The join finds each row twice.
    assert_eq!(client.execute("DELETE FROM t USING generate_series(1, 2) g WHERE n = 3", &[]).await?, 20_000);

    let child = "CREATE TABLE child (code int REFERENCES t (code) ON DELETE CASCADE); INSERT INTO child VALUES (-4), (-5), (-199994)";
    client.batch_execute(&format!("{child}; DELETE FROM t WHERE n = 4")).await?;
    assert_eq!(lines(&client, "SELECT code FROM child").await?, ["-5"]);

    let trigger = "CREATE TABLE audit (notes bigint);
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO audit SELECT count(note) FROM gone; RETURN NULL; END';
        CREATE TRIGGER audit AFTER DELETE ON t REFERENCING OLD TABLE AS gone FOR EACH STATEMENT EXECUTE FUNCTION audit()";
    client.batch_execute(trigger).await?;
    client.batch_execute("DELETE FROM t WHERE n = 5").await?;
    assert_eq!(lines(&client, "SELECT notes, (SELECT count(*) FROM t) FROM audit").await?, ["20000|80000"]);
    quire.stop().await
}
