//! One session sees what the others of its node do, and stops them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines, until_lines};
use tokio_postgres::Client;

use crate::raw::{Raw, field, message, query, values};

/// The timeout of each wait in these tests.
const PATIENCE: Duration = Duration::from_secs(20);

/// Returns a session's state, wait event and query text from `pg_stat_activity`.
async fn seen(watcher: &Client, pid: i32) -> Result<Option<(String, Option<String>, String)>> {
    let row = watcher.query_opt("SELECT state, wait_event, query FROM pg_stat_activity WHERE pid = $1", &[&pid]).await?;
    Ok(row.map(|row| (row.get(0), row.get(1), row.get(2))))
}

/// Waits until `pg_stat_activity` shows this state and query text for a session.
async fn comes_to(watcher: &Client, pid: i32, state: &str, text: &str) -> Result<()> {
    let mut last = None;
    let found = tokio::time::timeout(PATIENCE, async {
        loop {
            last = seen(watcher, pid).await?;
            if last.as_ref().is_some_and(|(is, event, said)| {
                let sleeps = text.contains("pg_sleep").then_some("PgSleep");
                is == state && said == text && event.as_deref() == if state == "active" { sleeps } else { Some("ClientRead") }
            }) {
                return anyhow::Ok(());
            }
        }
    });
    found.await.with_context(|| format!("{text} does not come to be {state}: {last:?}"))?
}

async fn open(quire: &Quire) -> Result<(Raw, i32)> {
    let mut client = Raw::open(quire).await?;
    client.write(&query("SELECT pg_backend_pid()")).await?;
    let answer = client.until(b'Z').await?;
    let row = answer.iter().find(|message| message.0 == b'D').context("no row")?;
    Ok((client, values(&row.1)?[0].parse()?))
}

/// Returns the severity and SQLSTATE of the error with which the server closes a connection.
async fn last_words(client: &mut Raw) -> Result<String> {
    let ended = tokio::time::timeout(PATIENCE, async {
        let messages = client.until(b'E').await?;
        ensure!(client.rest().await?.is_empty(), "something came after the error");
        let error = &messages.last().context("no error")?.1;
        Ok(format!("{} {}", field(error, b'S'), field(error, b'C')))
    });
    ended.await.context("the connection does not end")?
}

async fn told(watcher: &Client, call: &str, pid: i32) -> Result<bool> {
    Ok(watcher.query_one(&format!("SELECT {call}"), &[&pid]).await?.get(0))
}

#[tokio::test]
async fn a_running_statement_is_seen_and_cancelled() -> Result<()> {
    let quire = Quire::dev().await?;
    let watcher = quire.connect().await?;
    watcher.batch_execute("CREATE TABLE t (a int)").await?;
    let (mut client, pid) = open(&quire).await?;
    // Awaited; on a thread; waiting for data.
    for sql in ["SELECT pg_sleep(1000)", "SELECT a, pg_sleep(1000) FROM generate_series(1, 3) AS s (a)", "COPY t FROM STDIN"] {
        client.write(&query(sql)).await?;
        if sql.starts_with("COPY") {
            client.until(b'G').await?;
        }
        comes_to(&watcher, pid, "active", sql).await?;
        ensure!(told(&watcher, "pg_cancel_backend($1)", pid).await?, "{sql}: there is a session");
        let answer = tokio::time::timeout(PATIENCE, client.until(b'Z')).await.context(sql)??;
        let error = answer.iter().find(|message| message.0 == b'E').context(sql)?;
        ensure!(field(&error.1, b'C') == "57014", "{sql}: {}", field(&error.1, b'M'));
        comes_to(&watcher, pid, "idle", sql).await?;
    }
    // Nothing runs: nothing happens.
    ensure!(told(&watcher, "pg_cancel_backend($1)", pid).await?);
    ensure!(client.ask(&query("SELECT 1")).await?.0 == "TDCZ");
    ensure!(!told(&watcher, "pg_cancel_backend($1)", i32::MAX).await?, "nobody has that number");
    Ok(())
}

#[tokio::test]
async fn a_session_is_ended_whatever_it_does() -> Result<()> {
    let quire = Quire::dev().await?;
    let watcher = quire.connect().await?;
    for (before, last, state) in [
        ("", "SELECT 1", "idle"),
        ("BEGIN", "SELECT 2", "idle in transaction"),
        ("BEGIN", "SELECT 1/0", "idle in transaction (aborted)"),
        ("", "SELECT pg_sleep(1000)", "active"),
        ("BEGIN", "SELECT a, pg_sleep(1000) FROM generate_series(1, 3) AS s (a)", "active"),
    ] {
        let (mut client, pid) = open(&quire).await?;
        if !before.is_empty() {
            client.ask(&query(before)).await?;
        }
        if state == "active" {
            client.write(&query(last)).await?;
        } else {
            client.ask(&query(last)).await?;
        }
        comes_to(&watcher, pid, state, last).await?;
        ensure!(told(&watcher, "pg_terminate_backend($1, 20000)", pid).await?, "{last}: it is gone in time");
        ensure!(last_words(&mut client).await? == "FATAL 57P01", "{last}");
        ensure!(seen(&watcher, pid).await?.is_none(), "{last}: it is gone");
    }
    ensure!(!told(&watcher, "pg_terminate_backend($1)", i32::MAX).await?, "nobody has that number");
    Ok(())
}

#[tokio::test]
async fn a_session_ends_itself_and_one_whose_client_does_not_read() -> Result<()> {
    let quire = Quire::dev().await?;
    let watcher = quire.connect().await?;
    // Often: the statement, which is cancelled, and the session end at the same time.
    for _ in 0..200 {
        let (mut client, _) = open(&quire).await?;
        client.write(&query("SELECT pg_terminate_backend(pg_backend_pid())")).await?;
        ensure!(last_words(&mut client).await? == "FATAL 57P01");
    }
    let (mut client, pid) = open(&quire).await?;
    let long = "SELECT repeat('x', 1000) FROM generate_series(1, 1000000)";
    client.write(&query(long)).await?;
    // Its first rows are there: what follows fills the socket.
    client.until(b'D').await?;
    comes_to(&watcher, pid, "active", long).await?;
    ensure!(told(&watcher, "pg_terminate_backend($1, 20000)", pid).await?, "it is gone in time");
    Ok(())
}

#[tokio::test]
async fn others_see_how_far_a_copy_and_an_index_have_come() -> Result<()> {
    let quire = Quire::dev().await?;
    let watcher = quire.connect().await?;
    watcher.batch_execute("CREATE TABLE t (a int)").await?;
    let (mut client, pid) = open(&quire).await?;
    let copies = "SELECT concat_ws(' ', pid, relid::regclass, command, bytes_processed, tuples_processed) FROM pg_stat_progress_copy";
    client.write(&query("COPY t FROM STDIN")).await?;
    client.until(b'G').await?;
    client.write(&message(b'd', &[b"1\n2\n30\n"])).await?;
    until_lines(&watcher, copies, &[&format!("{pid} t COPY FROM 7 3")]).await?;
    client.write(&message(b'c', &[])).await?;
    client.until(b'Z').await?;
    ensure!(lines(&watcher, copies).await?.is_empty());

    // A key that takes its time.
    watcher
        .batch_execute(
            "CREATE FUNCTION slow(a int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1000); RETURN a; END'",
        )
        .await?;
    let indexes = "SELECT concat_ws(' ', relid::regclass, command, tuples_done, tuples_total) FROM pg_stat_progress_create_index";
    client.write(&query("CREATE UNIQUE INDEX ON t (slow(a)) NULLS NOT DISTINCT")).await?;
    until_lines(&watcher, indexes, &["t CREATE INDEX 3 3"]).await?;
    ensure!(told(&watcher, "pg_cancel_backend($1)", pid).await?);
    client.until(b'Z').await?;
    ensure!(lines(&watcher, indexes).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn the_use_of_tables_and_indexes_is_counted() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, k int, n int); CREATE INDEX by_k ON t (k)").await?;
    for sql in [
        "INSERT INTO t SELECT i, -i, 0 FROM generate_series(1, 20000) AS s(i)",
        "SELECT sum(n) FROM t WHERE n + k < 0",
        "SELECT sum(n) FROM t WHERE k BETWEEN -10 AND -6",
        "UPDATE t SET n = 1 WHERE id = 7",
        "DELETE FROM t WHERE id = 8",
    ] {
        client.batch_execute(sql).await?;
    }
    let tables = "SELECT concat_ws(' ', seq_scan, seq_tup_read, idx_scan, idx_tup_fetch, n_tup_ins, n_tup_upd, n_tup_del, n_live_tup, n_dead_tup) FROM pg_stat_user_tables";
    until_lines(&client, tables, &["1 20000 3 7 20000 1 1 19999 2"]).await?;
    let indexes = "SELECT concat_ws(' ', indexrelname, idx_scan, idx_tup_read) FROM pg_stat_user_indexes ORDER BY 1";
    until_lines(&client, indexes, &["by_k 1 5", "t_pkey 2 2"]).await?;
    until_lines(&client, "SELECT heap_blks_read + heap_blks_hit > 0 FROM pg_statio_user_tables", &["t"]).await?;
    client.batch_execute("SELECT pg_stat_reset()").await?;
    until_lines(&client, tables, &["0 0 0 0 0 0 0 19999 2"]).await
}

/// A correlated subquery must scan its table once for all outer rows. If that plan failed, the subquery would run once per row, which the
/// result would not show.
#[tokio::test]
async fn the_runs_of_a_subquery_read_their_table_once() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t AS SELECT i AS id, i % 50 AS k FROM generate_series(1, 1000) AS s(i)").await?;
    let last = "SELECT sum(id) FROM generate_series(0, 49) AS g, LATERAL (SELECT id FROM t WHERE k = g ORDER BY id DESC LIMIT 2) AS l";
    until_lines(&client, last, &["95050"]).await?;
    until_lines(&client, "SELECT seq_scan FROM pg_stat_user_tables", &["1"]).await
}

#[tokio::test]
async fn a_binary_cursor_gives_binary_rows_to_a_simple_query() -> Result<()> {
    let quire = Quire::dev().await?;
    let (mut client, _) = open(&quire).await?;
    client.write(&query("BEGIN; DECLARE c BINARY CURSOR FOR SELECT 1094861636; FETCH c")).await?;
    let answer = client.until(b'Z').await?;
    let of = |kind: u8| answer.iter().find(|message| message.0 == kind).map(|message| &message.1).context("no such message");
    ensure!(of(b'T')?.ends_with(&[0, 1]) && values(of(b'D')?)? == ["ABCD"], "{answer:?}");
    Ok(())
}
