//! Memory that is counted but never denied.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines, program};
use tokio_postgres::Client;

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

/// Runs a statement that must fail because what `subject` names would alone be more than the limit.
async fn passes_the_limit(client: &Client, statement: &str, subject: &str) -> Result<()> {
    let error = client.batch_execute(statement).await.err().with_context(|| format!("{statement}: it fits"))?;
    let error = error.as_db_error().context("the server has sent no error")?;
    ensure!(error.code().code() == "53200" && error.detail().is_some_and(|detail| detail.starts_with(subject)), "{statement}: {error:?}");
    Ok(())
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
    passes_the_limit(&client, &insert(80_000), "The keys").await?;
    until_gauge(&mut quire, HELD, 0..1).await?;

    let deferred = format!("BEGIN; SET CONSTRAINTS ALL DEFERRED; {}", insert(40_000));
    client.batch_execute(&deferred).await?;
    until_gauge(&mut quire, HELD, 36 * MIB..48 * MIB).await?;
    passes_the_limit(&client, &insert(40_000), "The keys").await?;
    client.batch_execute("ROLLBACK").await?;
    until_gauge(&mut quire, HELD, 0..1).await?;

    // The copies for the check are more than the limit.
    client.batch_execute(&format!("{deferred}; COMMIT")).await?;
    until_gauge(&mut quire, HELD, 0..1).await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM child").await?, ["40000"]);
    quire.stop().await
}

#[tokio::test]
async fn rows_that_move_to_other_partitions_count() -> Result<()> {
    let mut quire = start().await?;
    let client = quire.connect().await?;
    let tables = "SET quire.batch_rows = 1024; CREATE TABLE t (a int, part int, b text) PARTITION BY LIST (part);
        CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2);
        INSERT INTO t SELECT g, 1, 'x' FROM generate_series(1, 80000) g";
    client.batch_execute(tables).await?;
    let update = "UPDATE t SET part = 2, b = repeat(b, 1000) || a";
    passes_the_limit(&client, update, "The rows that move").await?;
    until_gauge(&mut quire, HELD, 0..1).await?;
    client.batch_execute(&format!("{update} WHERE a <= 20000")).await?;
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
    let answer = "SELECT repeat('x', (1000000 + sum(n + t.a) OVER ())::int) FROM one WHERE random() < 2";
    let query = format!("SELECT count(v) FROM (SELECT ({answer}) AS v FROM t) q");
    passes_the_limit(&client, &query, "The answers").await?;
    until_gauge(&mut quire, HELD, 0..1).await?;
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
