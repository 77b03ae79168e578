//! A transaction of many small statements uploads its rows together, not a segment for each statement.

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines};
use tokio_postgres::Client;

use super::compaction::objects;

/// An INSERT of as many rows as a commit carries in the log. With one more row, the table's rows are written as a segment.
const FILL: &str = "INSERT INTO t SELECT g, 0 FROM generate_series(16384, 1, -1) g";
const STATEMENTS: i32 = 40;

async fn start() -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL)").await?;
    Ok((quire, client))
}

fn segments(quire: &Quire) -> Result<usize> {
    Ok(objects(&quire.data_dir().join("objects"))?.len())
}

/// The number of rows, and the sum of `n`.
async fn totals(client: &Client) -> Result<String> {
    Ok(lines(client, "SELECT count(*) || ' ' || sum(n) FROM t").await?.concat())
}

/// Runs the SQL `step` many times after [`FILL`] in one transaction, and checks the committed totals. `{i}` in the step counts from 1.
async fn check(step: &str, expected: &str) -> Result<()> {
    let (mut quire, client) = start().await?;
    client.batch_execute(&format!("BEGIN; {FILL}")).await?;
    for i in 1..=STATEMENTS {
        client.batch_execute(&step.replace("{i}", &i.to_string())).await?;
    }
    ensure!(totals(&client).await? == expected, "before the commit: {}", totals(&client).await?);
    client.batch_execute("COMMIT").await?;
    ensure!(segments(&quire)? == 1, "{} segments", segments(&quire)?);
    ensure!(totals(&client).await? == expected, "after the commit: {}", totals(&client).await?);
    quire.stop().await
}

#[tokio::test]
async fn inserts() -> Result<()> {
    check("INSERT INTO t VALUES (20000 + {i}, 1)", "16424 40").await
}

#[tokio::test]
async fn inserts_of_which_savepoints_take_some_back() -> Result<()> {
    let step = "SAVEPOINT s; INSERT INTO t VALUES (-{i}, 100); INSERT INTO t VALUES (30000 + {i}, 100); ROLLBACK TO s;
        INSERT INTO t VALUES (20000 + {i}, 1); RELEASE s";
    check(step, "16424 40").await
}

#[tokio::test]
async fn updates_and_deletes_of_the_rows_that_it_wrote() -> Result<()> {
    let step =
        "SAVEPOINT s; INSERT INTO t VALUES (20000 + {i}, 1), (30000 + {i}, 1); UPDATE t SET n = n + 1 WHERE id IN ({i}, 20000 + {i});
        DELETE FROM t WHERE id = 1000 + {i}";
    check(step, "16424 160").await
}

#[tokio::test]
async fn inserts_of_a_function() -> Result<()> {
    let (mut quire, client) = start().await?;
    let add =
        "CREATE FUNCTION add(id int) RETURNS void LANGUAGE plpgsql AS 'BEGIN INSERT INTO t VALUES (id, 1); EXCEPTION WHEN others THEN END'";
    client.batch_execute(add).await?;
    client.batch_execute(&format!("{FILL}; SELECT add(16380 + i) FROM generate_series(1, {STATEMENTS}) i")).await?;
    ensure!(segments(&quire)? == 1, "{} segments", segments(&quire)?);
    ensure!(totals(&client).await? == "16420 36");
    quire.stop().await
}

/// A transaction inserts 100,000 rows, 2,500 at a time. They are written as a segment before a statement whenever more than 32,768 are
/// buffered.
#[tokio::test]
async fn keys_stay_unique_among_rows_that_were_written_out() -> Result<()> {
    let (mut quire, client) = start().await?;
    client.batch_execute("BEGIN").await?;
    for i in 0..STATEMENTS {
        client.batch_execute(&format!("INSERT INTO t SELECT g * {STATEMENTS} + {i}, 1 FROM generate_series(1, 2500) g")).await?;
    }
    ensure!(segments(&quire)? == 2, "{} segments", segments(&quire)?);
    client.batch_execute("ALTER TABLE t ADD COLUMN note text DEFAULT 'new'; SAVEPOINT s").await?;
    for id in [40, 79] {
        let error = client.batch_execute(&format!("INSERT INTO t VALUES ({id}, 1)")).await.err().context("a key is there twice")?;
        ensure!(error.code().is_some_and(|code| code.code() == "23505"), "{error:?}");
        client.batch_execute("ROLLBACK TO s").await?;
    }
    client.batch_execute("COMMIT").await?;
    ensure!(lines(&client, "SELECT count(DISTINCT id) FROM t WHERE note = 'new'").await? == ["100000"]);
    quire.stop().await
}
