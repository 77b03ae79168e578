//! Memory that is counted but never denied.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines, program};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const CACHED: &str = "quire_sql_cached_bytes";
const HELD: &str = "quire_sql_held_bytes";

async fn start() -> Result<Quire> {
    Quire::builder().flag("--memory-limit", "64MiB").start().await
}

/// Waits until a gauge is in a range, since a session may answer before it has dropped everything.
pub(crate) async fn until_gauge(quire: &mut Quire, gauge: &str, expected: Range<u64>) -> Result<()> {
    let patience = Instant::now() + Duration::from_secs(30);
    loop {
        let bytes = program::metric(&quire.process().metrics().await?, gauge, &[]);
        if expected.contains(&bytes) {
            return Ok(());
        }
        ensure!(Instant::now() < patience, "{gauge} is {bytes}, not in {expected:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn the_rows_of_a_transaction_count_until_it_ends() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (a int, b text)").await?;
    let insert = "INSERT INTO t SELECT g, repeat('x', 1000) || g FROM generate_series(1, 1500) g";
    for end in ["COMMIT", "ROLLBACK"] {
        client.batch_execute(&format!("BEGIN; {insert}; SAVEPOINT s; {insert}")).await?;
        until_gauge(&mut quire, HELD, 2 * MIB..4 * MIB).await?;
        client.batch_execute("ROLLBACK TO s").await?;
        until_gauge(&mut quire, HELD, MIB..2 * MIB).await?;
        client.batch_execute(end).await?;
        until_gauge(&mut quire, HELD, 0..1).await.context(end)?;
    }
    ensure!(client.batch_execute(&format!("BEGIN; {insert}; INSERT INTO t SELECT 1 / (a - a) FROM t")).await.is_err());
    until_gauge(&mut quire, HELD, 0..1).await.context("an error")?;
    client.batch_execute("ROLLBACK").await?;
    client.batch_execute(&format!("BEGIN; {insert}")).await?;
    until_gauge(&mut quire, HELD, MIB..2 * MIB).await?;
    drop(client);
    until_gauge(&mut quire, HELD, 0..1).await.context("a disconnect")?;
    quire.stop().await
}

/// Runs a statement until it holds at least `bytes_min`, and cancels it. The statement must sleep once it has that much.
async fn holds_until_cancelled(quire: &mut Quire, client: &Client, statement: &str, bytes_min: u64) -> Result<()> {
    let cancel = async {
        until_gauge(quire, HELD, bytes_min..u64::MAX).await?;
        anyhow::Ok(client.cancel_token().cancel_query(NoTls).await?)
    };
    let (ran, cancelled) = tokio::join!(client.batch_execute(statement), cancel);
    cancelled?;
    ensure!(ran.as_ref().is_err_and(|error| error.code() == Some(&SqlState::QUERY_CANCELED)), "{statement}: {ran:?}");
    until_gauge(quire, HELD, 0..1).await
}

/// A thousand keys are a megabyte.
#[tokio::test]
async fn keys_count_until_their_transaction_ends() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    let tables = "SET quire.batch_rows = 1024; CREATE TABLE parent (k text PRIMARY KEY);
        CREATE TABLE child (k text REFERENCES parent DEFERRABLE);
        INSERT INTO parent SELECT repeat('x', 1000) || g FROM generate_series(0, 1) g";
    client.batch_execute(tables).await?;
    let insert = |rows: u32| format!("INSERT INTO child SELECT repeat('x', 1000) || g % 2 FROM generate_series(1, {rows}) g");
    let deferred = format!("BEGIN; SET CONSTRAINTS ALL DEFERRED; {}", insert(40_000));
    client.batch_execute(&deferred).await?;
    until_gauge(&mut quire, HELD, 36 * MIB..48 * MIB).await?;
    client.batch_execute("ROLLBACK").await?;
    until_gauge(&mut quire, HELD, 0..1).await?;

    // Keys that are more than the limit are not refused.
    client.batch_execute(&format!("{deferred}; {}; COMMIT", insert(40_000))).await?;
    until_gauge(&mut quire, HELD, 0..1).await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM child").await?, ["80000"]);
    quire.stop().await
}

#[tokio::test]
async fn references_to_few_keys_take_little_memory() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    let tables = "CREATE TABLE parent (k bigint PRIMARY KEY); CREATE TABLE child (k bigint REFERENCES parent DEFERRABLE);
        INSERT INTO parent SELECT generate_series(0, 9)";
    client.batch_execute(tables).await?;
    let insert = |key: &str| format!("INSERT INTO child SELECT {key} FROM generate_series(1, 2000000) g");
    client.batch_execute(&format!("BEGIN; SET CONSTRAINTS ALL DEFERRED; {}", insert("g % 10"))).await?;
    // All references would be 16 MB.
    until_gauge(&mut quire, HELD, 0..8 * MIB).await?;
    client.batch_execute("COMMIT").await?;

    let refused = client.batch_execute(&insert("CASE g WHEN 5 THEN 77 ELSE g % 10 END")).await.err().context("the key 77 is accepted")?;
    let detail = refused.as_db_error().and_then(|error| error.detail());
    assert_eq!(detail, Some("Key (k)=(77) is not present in table \"parent\"."));
    quire.stop().await
}

#[tokio::test]
async fn rows_that_move_to_other_partitions_count() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    let tables = "SET quire.batch_rows = 1024; CREATE TABLE t (a int, part int, b text) PARTITION BY LIST (part);
        CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0); CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1);
        CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2);
        INSERT INTO t SELECT g, g % 2, 'x' FROM generate_series(1, 80000) g";
    client.batch_execute(tables).await?;
    // The new partition's check runs while at least the rows of one old partition wait. With a row trigger, each row would move at once.
    let sleeper = "CREATE FUNCTION sleep(n int) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(60); RETURN true; END $$;
        ALTER TABLE t2 ADD CONSTRAINT sleep CHECK (sleep(a))";
    client.batch_execute(sleeper).await?;
    let update = "UPDATE t SET part = 2, b = repeat(b, 1000) || a WHERE a <= 20000";
    holds_until_cancelled(&mut quire, &client, update, 8 * MIB).await?;
    client.batch_execute(&format!("ALTER TABLE t2 DROP CONSTRAINT sleep; {update}")).await?;
    until_gauge(&mut quire, HELD, 0..1).await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM t2").await?, ["20000"]);
    quire.stop().await
}

/// Each answer is a megabyte.
#[tokio::test]
async fn the_answers_of_a_subquery_count() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    let tables = "SET quire.row_programs = off; SET quire.target_partitions = 1;
        CREATE TABLE t AS SELECT g AS a FROM generate_series(1, 80) g; CREATE TABLE one AS SELECT 1 AS n";
    client.batch_execute(tables).await?;
    // A volatile subquery runs for one row at a time, so its function's results fit.
    let answer = "SELECT repeat('x', (1000000 + sum(n + t.a) OVER ())::int) FROM one
        WHERE random() < 2 AND pg_sleep(CASE WHEN t.a > 20 THEN 60 ELSE 0 END) IS NOT NULL";
    let query = format!("SELECT count(v) FROM (SELECT ({answer}) AS v FROM t) q");
    holds_until_cancelled(&mut quire, &client, &query, 10 * MIB).await?;
    assert_eq!(lines(&client, &query.replace("FROM t)", "FROM t WHERE a <= 10)")).await?, ["10"]);
    until_gauge(&mut quire, HELD, 0..1).await?;
    quire.stop().await
}

#[tokio::test]
async fn the_cache_of_unsealed_rows_counts() -> Result<()> {
    let mut quire = Quire::builder().seal_age(Duration::from_secs(3600)).start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (b text)").await?;
    client.batch_execute("INSERT INTO t SELECT repeat('x', 1000) || g FROM generate_series(1, 3000) g").await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM t WHERE b LIKE 'x%'").await?, ["3000"]);
    until_gauge(&mut quire, CACHED, 2 * MIB..8 * MIB).await?;
    quire.stop().await
}
