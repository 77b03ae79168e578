//! Clients that change the same rows at once: outside of blocks none of them hears of the others, as in PostgreSQL.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use quire_tests::{Quire, lines, program};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

const CLIENTS: usize = 8;
const ROUNDS: usize = 12;

/// Runs `statements` in turn on each of the clients at once.
async fn at_once(quire: &Quire, statements: &[&str]) -> Result<()> {
    let clients = try_join_all((0..CLIENTS).map(|_| quire.connect())).await?;
    let run = |client: Client| async move {
        for round in 0..ROUNDS {
            let sql = statements[round % statements.len()];
            client.batch_execute(sql).await.with_context(|| format!("round {round}: {sql}"))?;
        }
        anyhow::Ok(())
    };
    try_join_all(clients.into_iter().map(run)).await.map(drop)
}

async fn sum(client: &Client) -> Result<i64> {
    Ok(client.query_one("SELECT sum(n)::bigint FROM t", &[]).await?.get(0))
}

#[tokio::test]
async fn upserts_of_the_same_rows_all_count() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int)").await?;
    let upsert = "INSERT INTO t VALUES (1, 1), (2, 1), (3, 1) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n";
    at_once(&quire, &[upsert]).await?;
    let found = sum(&client).await?;
    ensure!(found == 3 * (CLIENTS * ROUNDS) as i64, "{found}");
    Ok(())
}

/// Concurrent updates must all take effect, also when their rows cannot be known before they run.
#[tokio::test]
async fn changes_of_unnamed_rows_all_count() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, 0 FROM generate_series(1, 10) i").await?;
    let one = "UPDATE t SET n = n + 1 WHERE id = 3";
    let upsert = "INSERT INTO t SELECT i, 1 FROM generate_series(2, 5) i ON CONFLICT (id) DO UPDATE SET n = t.n + 1";
    at_once(&quire, &["UPDATE t SET n = n + 1", one, upsert]).await?;
    let found = sum(&client).await?;
    let expected = (10 + 1 + 4) * (CLIENTS * ROUNDS / 3) as i64;
    ensure!(found == expected, "{found} and not {expected}");
    Ok(())
}

/// Runs a statement with RETURNING `rounds` times on each client, and returns all values in ascending order. Only errors with these
/// SQLSTATEs are tolerated.
async fn returned(clients: &[Client], sql: &str, rounds: usize, codes: &[SqlState]) -> Result<Vec<i32>> {
    let run = |client| async move {
        let mut given = vec![];
        for _ in 0..rounds {
            match Client::query_one(client, sql, &[]).await {
                Ok(row) => given.push(row.get::<_, i32>(0)),
                Err(error) if error.code().is_some_and(|code| codes.contains(code)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(given)
    };
    let mut given = try_join_all(clients.iter().map(run)).await?.concat();
    given.sort_unstable();
    Ok(given)
}

const COUNTER: &str = "CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n >= 0)); INSERT INTO t VALUES (1, 0)";
const COUNTS: &str = "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n";

#[tokio::test]
async fn those_that_wait_share_a_commit_and_each_has_its_own_answer() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let clients = try_join_all((0..CLIENTS).map(|_| quire.connect())).await?;
    clients[0].batch_execute(COUNTER).await?;
    let all = (CLIENTS * ROUNDS) as i32;
    let given = returned(&clients, COUNTS, ROUNDS, &[]).await?;
    ensure!(given.iter().copied().eq(1..=all), "{given:?}");
    ensure!(program::metric(&quire.process().metrics().await?, "quire_sql_joint_statements_total", &[]) > 0);
    // Who asks for more than is left fails, and takes nobody along.
    let takes = |count| format!("UPDATE t SET n = n - {count} WHERE id = 1 RETURNING n");
    let (one, too_many, refused) = (takes(1), takes(all + 1), [SqlState::CHECK_VIOLATION]);
    let (modest, greedy) = clients.split_at(CLIENTS / 2);
    let (given, none) = tokio::try_join!(returned(modest, &one, 3 * ROUNDS, &refused), returned(greedy, &too_many, 3 * ROUNDS, &refused))?;
    ensure!(given.iter().copied().eq(0..all) && none.is_empty(), "{given:?}, {none:?}");
    Ok(())
}

/// A cancelled update must have no effect, and an update that waits for another node must take effect exactly once.
#[tokio::test]
async fn cancels_and_other_nodes_lose_no_count() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let clients = try_join_all((0..CLIENTS).map(|client| quire.connect_to(usize::from(client == 0)))).await?;
    clients[0].batch_execute(COUNTER).await?;
    let cancels = async {
        for client in clients.iter().cycle().take(10 * CLIENTS) {
            client.cancel_token().cancel_query(NoTls).await?;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        anyhow::Ok(())
    };
    let sql = "UPDATE t SET n = n + 1 WHERE id = 1";
    let run = |client| async move {
        let (mut done, mut unknown) = (0, 0);
        for _ in 0..4 * ROUNDS {
            match Client::batch_execute(client, sql).await {
                Ok(()) => done += 1,
                Err(error) if error.code() == Some(&SqlState::TRANSACTION_RESOLUTION_UNKNOWN) => unknown += 1,
                Err(error) => ensure!(error.code().is_some_and(|code| *code == SqlState::QUERY_CANCELED), error),
            }
        }
        Ok((done, unknown))
    };
    let (counts, ()) = tokio::try_join!(try_join_all(clients.iter().map(run)), cancels)?;
    let (done, unknown) = counts.into_iter().fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    let found = sum(&quire.connect().await?).await?;
    ensure!(done > 0 && (done..=done + unknown).contains(&found), "{found} after {done}, and {unknown} that may have been");
    Ok(())
}

#[tokio::test]
async fn sessions_that_share_a_commit_keep_their_roles_and_temporary_tables() -> Result<()> {
    let quire = Quire::dev().await?;
    let clients = try_join_all((0..CLIENTS).map(|_| quire.connect())).await?;
    let tables = "CREATE FUNCTION marks() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
            IF current_setting('application_name') = 'marks' THEN CREATE TEMP TABLE IF NOT EXISTS mark (); END IF; RETURN 0; END $$;
        CREATE TABLE t (id int PRIMARY KEY, n int, mark int DEFAULT marks()); INSERT INTO t VALUES (1, 0);
        CREATE ROLE blind; GRANT ALL ON t TO blind; ALTER TABLE t ENABLE ROW LEVEL SECURITY";
    clients[0].batch_execute(tables).await?;
    clients[1].batch_execute("SET ROLE blind").await?;
    clients[2].batch_execute("SET application_name = marks").await?;
    let sql = "INSERT INTO t (id, n) VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = t.n + 1 RETURNING n";
    let given = returned(&clients, sql, ROUNDS, &[SqlState::INSUFFICIENT_PRIVILEGE]).await?;
    ensure!(given.iter().copied().eq(1..=((CLIENTS - 1) * ROUNDS) as i32), "{given:?}");
    for (number, client) in clients.iter().enumerate() {
        let has_mark = lines(client, "SELECT (to_regclass('mark') IS NOT NULL)::text").await?;
        ensure!(has_mark == [(number == 2).to_string()], "client {number}");
    }
    Ok(())
}
