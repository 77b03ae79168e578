//! Large queries queue. `make elastic` tries many of them against a memory limit.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use quire_tests::{Quire, blocked, lines, program, sqlstate, until_lines};

use crate::peers::pid_of;

const LARGE: &str = "SELECT count(DISTINCT b) FROM t";
/// A query that computes until it is cancelled.
const ENDLESS: &str = "SELECT count(*) FROM t x, t y, t z WHERE x.a + y.a + z.a < 0";
const QUEUE: &str = "SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'IPC' AND wait_event = 'Admission' ORDER BY query_start";

async fn with_one_place() -> Result<Quire> {
    let quire = Quire::builder().flag("--max-large-queries", "1").start().await?;
    let table = "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t SELECT i, i % 1000 FROM generate_series(1, 200000) i";
    quire.connect().await?.batch_execute(table).await?;
    Ok(quire)
}

#[tokio::test]
async fn large_queries_wait_and_can_be_cancelled_while_small_ones_pass() -> Result<()> {
    let mut quire = with_one_place().await?;
    let (holder, cancelled, patient, other) =
        (quire.connect().await?, quire.connect().await?, quire.connect().await?, quire.connect().await?);
    let (holder_pid, cancelled_pid, patient_pid) = (pid_of(&holder).await?, pid_of(&cancelled).await?, pid_of(&patient).await?);
    let watch = async {
        until_lines(&other, QUEUE, &[&cancelled_pid, &patient_pid]).await?;
        ensure!(program::metric(&quire.process().metrics().await?, "quire_sql_queries_queued", &[]) == 2);
        other.batch_execute("UPDATE t SET b = 7 WHERE a = 5").await?;
        ensure!(lines(&other, "SELECT b FROM t WHERE a = 5").await? == ["7"]);
        ensure!(sqlstate(&other, &format!("SET statement_timeout = 300; {LARGE}")).await? == "57014");
        other.batch_execute(&format!("SELECT pg_cancel_backend({cancelled_pid})")).await?;
        until_lines(&other, QUEUE, &[&patient_pid]).await?;
        Ok(other.batch_execute(&format!("SELECT pg_cancel_backend({holder_pid})")).await?)
    };
    let first = async {
        until_lines(&cancelled, "SELECT running FROM quire_nodes", &["1"]).await?;
        sqlstate(&cancelled, LARGE).await
    };
    let second = async {
        until_lines(&patient, QUEUE, &[&cancelled_pid]).await?;
        lines(&patient, LARGE).await
    };
    let (held, first, second, ()) = tokio::try_join!(sqlstate(&holder, ENDLESS), first, second, watch)?;
    ensure!(held == "57014" && first == "57014" && second == ["1000"], "{held} {first} {second:?}");
    quire.stop().await
}

#[tokio::test]
async fn a_query_that_waits_for_a_lock_or_its_client_leaves_its_place() -> Result<()> {
    let mut quire = with_one_place().await?;
    let (holder, waiter) = (quire.connect().await?, quire.connect().await?);
    holder.batch_execute("BEGIN; UPDATE t SET b = 0 WHERE a = 1").await?;
    let waiting = blocked(&waiter, "SELECT count(*) FROM (SELECT a FROM t WHERE b < 2 FOR UPDATE) s", &holder).await?;
    ensure!(lines(&holder, LARGE).await? == ["1000"]);
    holder.batch_execute("COMMIT").await?;
    ensure!(waiting.rows().await? == ["400"]);
    holder.batch_execute("BEGIN; DECLARE resting CURSOR FOR SELECT * FROM t ORDER BY b, a; FETCH 1 FROM resting").await?;
    ensure!(lines(&waiter, LARGE).await? == ["1000"]);
    ensure!(lines(&holder, "FETCH 1 FROM resting").await? == ["1000|0"]);
    holder.batch_execute("COMMIT").await?;
    quire.stop().await
}

#[tokio::test]
async fn a_query_waits_for_two_of_another_database_s_fifty() -> Result<()> {
    let quire = with_one_place().await?;
    let watcher = quire.connect().await?;
    watcher.batch_execute("CREATE DATABASE branch TEMPLATE quire").await?;
    let branch = quire.connect_in(0, "branch").await?;
    let mut crowd = vec![];
    for _ in 0..51 {
        crowd.push(quire.connect().await?);
    }
    let endless = format!("FROM pg_stat_activity WHERE query = '{ENDLESS}' AND state = 'active'");
    let queued_of_all = format!("SELECT count(*) FILTER (WHERE wait_event = 'Admission'), count(*) {endless}");
    let cancel_running = format!("SELECT pg_cancel_backend(pid) {endless} AND wait_event IS DISTINCT FROM 'Admission'");
    let cancel_two = async {
        until_lines(&watcher, "SELECT wait_event FROM pg_stat_activity WHERE datname = 'branch'", &["Admission"]).await?;
        for counts in ["50|51", "49|50"] {
            until_lines(&watcher, &queued_of_all, &[counts]).await?;
            ensure!(lines(&watcher, &cancel_running).await? == ["t"]);
        }
        anyhow::Ok(())
    };
    let overtake = Box::pin(async {
        until_lines(&watcher, &queued_of_all, &["50|51"]).await?;
        let (rows, ()) = tokio::try_join!(lines(&branch, LARGE), cancel_two)?;
        ensure!(rows == ["1000"], "{rows:?}");
        until_lines(&watcher, &queued_of_all, &["48|49"]).await
    });
    tokio::select! {
        ends = join_all(crowd.iter().map(|client| sqlstate(client, ENDLESS))) => bail!("the endless queries have ended: {ends:?}"),
        passed = tokio::time::timeout(Duration::from_secs(90), overtake) => passed.context("the branch's query still waits")??,
    }
    Ok(())
}
