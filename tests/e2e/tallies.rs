//! Memory that is counted but never denied.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, program};

pub(crate) const MIB: u64 = 1 << 20;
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
