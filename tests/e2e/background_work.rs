//! Work without a client is a statement: it is shown, logged, cancelled and timed out.

use anyhow::{Result, ensure};
use quire_tests::{Quire, lines, until_lines};
use serde_json::Value;
use tokio_postgres::Client;

/// `work()` is quick, sleeps, or computes without a pause, as the table `mode` says. A slow call holds an advisory lock.
const SETUP: &str = "
    CREATE ROLE ann LOGIN;
    GRANT CREATE ON SCHEMA public TO ann;
    SET ROLE ann;
    CREATE TABLE mode AS SELECT 'quick' AS name;
    CREATE FUNCTION work(n int DEFAULT 1) RETURNS int LANGUAGE plpgsql AS $$
    DECLARE
        wanted text := (SELECT name FROM public.mode);
    BEGIN
        IF wanted <> 'quick' THEN PERFORM pg_advisory_xact_lock_shared(1); END IF;
        IF wanted = 'sleep' THEN PERFORM pg_sleep(600); END IF;
        WHILE wanted = 'compute' LOOP n := -n; END LOOP;
        RETURN n;
    END $$;
    RESET ROLE";

const CANCELLED: &str = "canceling statement due to user request";

/// Returns a query over the active statements of an application.
fn active(columns: &str, application: &str) -> String {
    format!("SELECT {columns} FROM pg_stat_activity WHERE application_name = '{application}' AND state = 'active'")
}

/// Waits until the log has an error of ann's background statement `sql` after its first `from` bytes.
async fn logged(quire: &mut Quire, from: usize, sql: &str, error: &str) -> Result<()> {
    quire.process().logs_after(from, error).await?;
    let log = quire.process().log()?;
    let mut events = log[from..].lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let is_wanted =
        |event: Value| event["sql"] == sql && event["error"] == error && event["user"] == "ann" && event["background"].is_string();
    ensure!(events.any(is_wanted), "{sql} has not ended with {error}");
    Ok(())
}

/// Stops the slow runs of a background statement in each way. The statement must come again after each.
async fn stop_in_each_way(quire: &mut Quire, client: &Client, application: &str, sql: &str) -> Result<()> {
    let slow = format!("{} AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')", active("usename, query", application));
    // A run that has been stopped may still be shown for a moment.
    let mut last_start = "-infinity".to_string();
    let cancel = active("pg_cancel_backend(pid)", application);
    let terminate = active("pg_terminate_backend(pid)", application);
    // A timeout applies from the run after the one that is ended here.
    let ways = [
        ("", &cancel, CANCELLED),
        ("ALTER ROLE ann SET statement_timeout = '200ms'", &terminate, "canceling statement due to statement timeout"),
    ];
    for (setting, signal, error) in ways {
        until_lines(client, &format!("{slow} AND query_start > '{last_start}'"), &[&format!("ann|{sql}")]).await?;
        last_start = lines(client, &active("query_start", application)).await?.concat();
        let from = quire.process().log()?.len();
        client.batch_execute(setting).await?;
        ensure!(lines(client, signal).await? == ["t"]);
        logged(quire, from, sql, error).await?;
    }
    let from = quire.process().log()?.len();
    client.batch_execute("ALTER ROLE ann RESET statement_timeout; ALTER ROLE ann SET transaction_timeout = '200ms'").await?;
    logged(quire, from, sql, "terminating connection due to transaction timeout").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_is_a_statement() -> Result<()> {
    for mode in ["sleep", "compute"] {
        let mut quire = Quire::dev().await?;
        let client = quire.connect().await?;
        client.batch_execute(SETUP).await?;
        client
            .batch_execute("SET ROLE ann; CREATE MATERIALIZED VIEW v WITH (refresh_every = '100 ms') AS SELECT work(); RESET ROLE")
            .await?;
        quire.process().logs_after(0, r#""tag":"REFRESH MATERIALIZED VIEW""#).await?;
        client.batch_execute(&format!("UPDATE mode SET name = '{mode}'")).await?;
        stop_in_each_way(&mut quire, &client, "quire refresh_every", "REFRESH MATERIALIZED VIEW public.v").await?;
        until_lines(&client, "SELECT left(last_error, 5) FROM quire_materialized_views", &["25P04"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_is_a_statement() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(SETUP).await?;
    client.batch_execute("UPDATE mode SET name = 'compute'; CREATE EXTENSION pg_cron").await?;
    client.batch_execute("SELECT cron.schedule_in_database('slow', '1 seconds', 'SELECT work()', 'quire', 'ann')").await?;
    stop_in_each_way(&mut quire, &client, "pg_cron", "SELECT work()").await?;
    client.batch_execute("SELECT cron.alter_job(1, command => 'SELEC 1')").await?;
    quire.process().logs_after(0, r#""sql":"SELEC 1""#).await?;
    ensure!(!quire.process().log()?.contains("job_claim"), "the scheduler's own statements are not logged");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_build_of_an_index_is_a_statement() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(SETUP).await?;
    client.batch_execute("SET ROLE ann; CREATE TABLE t AS SELECT i FROM generate_series(1, 20000) i").await?;
    // Only the build in the background is slow.
    let function = "CREATE FUNCTION slow(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
        BEGIN WHILE n = 7 AND current_setting('application_name') <> 'test' LOOP END LOOP; RETURN n; END $$";
    client.batch_execute(function).await?;
    client.batch_execute("SET application_name = test; CREATE INDEX ON t (slow(i)); RESET ROLE").await?;
    until_lines(&client, &active("usename, query", "quire index"), &["ann|REINDEX TABLE public.t"]).await?;
    client.batch_execute("ALTER ROLE ann SET statement_timeout = '200ms'").await?;
    ensure!(lines(&client, &active("pg_cancel_backend(pid)", "quire index")).await? == ["t"]);
    logged(&mut quire, 0, "REINDEX TABLE public.t", CANCELLED).await?;
    client.batch_execute("SET ROLE ann; CREATE TABLE u AS SELECT i FROM t; CREATE INDEX ON u (slow(i))").await?;
    logged(&mut quire, 0, "REINDEX TABLE public.u", "canceling statement due to statement timeout").await
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_refreshes_hold_up_neither_other_views_nor_definitions() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let client = quire.connect().await?;
    client.batch_execute(SETUP).await?;
    client.batch_execute("CREATE TABLE t AS SELECT 1 AS n; CREATE TABLE source AS SELECT 1 AS n").await?;
    client.batch_execute("CREATE MATERIALIZED VIEW quick WITH (refresh_every = '100 ms') AS SELECT n FROM t").await?;
    for view in 0..10 {
        client
            .batch_execute(&format!("CREATE MATERIALIZED VIEW v{view} WITH (refresh_every = '100 ms') AS SELECT work(n) FROM source"))
            .await?;
    }
    client.batch_execute("UPDATE mode SET name = 'sleep'").await?;
    let sleeping = format!("{} AND wait_event = 'PgSleep'", active("count(*)", "quire refresh_every"));
    until_lines(&client, &sleeping, &["10"]).await?;
    client.batch_execute("UPDATE t SET n = 2").await?;
    until_lines(&client, "SELECT n FROM quick", &["2"]).await?;

    for (node, statement) in [
        (0, "ALTER MATERIALIZED VIEW v0 RESET (refresh_every)"),
        (1, "DROP MATERIALIZED VIEW v1"),
        (1, "ALTER TABLE v2 RESET (refresh_every)"),
        (0, "DROP TABLE source CASCADE"),
    ] {
        let client = quire.connect_to(node).await?;
        client.batch_execute("SET lock_timeout = '30s'").await?;
        client.batch_execute(statement).await?;
        if statement.contains("v2") {
            until_lines(&client, &sleeping, &["7"]).await?;
        }
    }
    until_lines(&client, &sleeping, &["0"]).await
}
