//! A database's limits of time and memory bind all that runs in it, and no branch or rewind is without them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use quire_tests::{Quire, connect_with, lines, program, sqlstate, until_lines, workers};
use tokio_postgres::error::SqlState;

use crate::copy::copy_in;
use crate::undo::{each, point};

/// Functions and triggers that sleep for 20 s, and a view whose refresh does once `naps` has a row.
const SLEEPERS: &str = "
    CREATE FUNCTION nap() RETURNS int LANGUAGE plpgsql SET statement_timeout = 0 AS 'BEGIN PERFORM pg_sleep(20); RETURN 1; END';
    CREATE FUNCTION nap_for_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(20); RETURN new; END';
    CREATE TABLE early (n int);
    CREATE TRIGGER naps BEFORE INSERT ON early FOR EACH ROW EXECUTE FUNCTION nap_for_row();
    CREATE TABLE late (n int);
    CREATE CONSTRAINT TRIGGER naps AFTER INSERT ON late DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nap_for_row();
    CREATE TABLE naps (n int);
    CREATE MATERIALIZED VIEW rested WITH (refresh_every = '100 ms') AS SELECT nap() FROM naps";
/// The time within which a limit must end a sleep of 20 s, on a busy machine.
const ENDED_WITHIN: Duration = Duration::from_secs(15);
const TIMED_OUT: &str = "canceling statement due to statement timeout";

/// Statements that sleep where `statement_timeout` is off or might not reach.
const SLEEPS: [&str; 6] = [
    "SET statement_timeout = 0; SELECT pg_sleep(20)",
    "SELECT nap()",
    "DO 'BEGIN PERFORM pg_sleep(20); EXCEPTION WHEN query_canceled THEN PERFORM pg_sleep(20); END'",
    "INSERT INTO late VALUES (1)",
    "INSERT INTO late VALUES (1); SELECT 1",
    "BEGIN; INSERT INTO late VALUES (1); COMMIT",
];

async fn check_times_out(quire: &Quire, sql: &str) -> Result<()> {
    assert_eq!(sqlstate(&quire.connect_in(0, "shop").await?, sql).await?, "57014", "{sql}");
    Ok(())
}

/// Only statements that are to time out run in the limited database, because any other might too on a busy machine.
#[tokio::test]
async fn nothing_in_a_database_outlasts_its_time_limit() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let admin = quire.connect().await?;
    each(&admin, &["CREATE DATABASE shop", "CREATE EXTENSION pg_cron"]).await?;
    let shop = quire.connect_in(0, "shop").await?;
    let elsewhere = quire.connect_in(1, "shop").await?;
    each(&shop, &[SLEEPERS, "INSERT INTO naps VALUES (1); ALTER DATABASE shop SET quire.time_limit = '300ms'"]).await?;
    quire.process().logs_after(0, TIMED_OUT).await?;
    ensure!(quire.process().log()?.lines().any(|line| line.contains("REFRESH MATERIALIZED VIEW") && line.contains(TIMED_OUT)));
    admin.batch_execute("SELECT cron.schedule_in_database('sleeps', '1 seconds', 'SELECT pg_sleep(20)', 'shop')").await?;

    let began = Instant::now();
    assert_eq!(sqlstate(&elsewhere, "SELECT FROM naps; SELECT pg_sleep(20)").await?, "57014");
    try_join_all(SLEEPS.map(|sql| check_times_out(&quire, sql))).await?;
    let copied = copy_in(&shop, "COPY early FROM STDIN", "1\n").await.err().context("COPY succeeds")?;
    assert_eq!(copied.code(), Some(&SqlState::QUERY_CANCELED));
    ensure!(began.elapsed() < ENDED_WITHIN, "the statements took {:?}", began.elapsed());
    let failures = "SELECT DISTINCT return_message FROM cron.job_run_details WHERE status = 'failed'";
    until_lines(&admin, failures, &[&format!("ERROR: {TIMED_OUT}")]).await?;

    let refused = connect_with(quire.address(), "dbname=shop options='-c quire.time_limit=0'").await.err().context("the login succeeds")?;
    let code = refused.downcast_ref::<tokio_postgres::Error>().and_then(tokio_postgres::Error::code);
    assert_eq!(code, Some(&SqlState::CANT_CHANGE_RUNTIME_PARAM));

    each(&admin, &["SELECT pg_sleep(0.4)", "ALTER DATABASE shop RESET quire.time_limit"]).await?;
    let freed = quire.connect_in(0, "shop").await?;
    assert_eq!(lines(&freed, "TABLE early; TABLE late; SELECT 'slept' FROM pg_sleep(0.4)").await?, ["slept"]);
    Ok(())
}

#[tokio::test]
async fn a_database_spills_or_fails_at_its_memory_limit_and_others_do_not() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let free = quire.connect().await?;
    // The table has 50 MB, and a segment for each node.
    let setup = [
        "CREATE TABLE t (id int, v text)",
        "INSERT INTO t SELECT i, repeat(md5(i::text), 4) FROM generate_series(1, 200000) i",
        "INSERT INTO t SELECT i, repeat(md5(i::text), 4) FROM generate_series(200001, 400000) i",
        "CREATE DATABASE shop TEMPLATE quire",
        "ALTER DATABASE shop SET quire.memory_limit = '32MB'",
    ];
    each(&free, &setup).await?;
    until_lines(&free, "SELECT count(*) >= 2 FROM quire_nodes", &["t"]).await?;
    let sort = "SELECT id FROM t ORDER BY v OFFSET 399999";
    let last = lines(&free, sort).await?;
    // Each query makes a text of 64 MB from a row of one segment. Its filter prunes neither segment.
    let long_texts = [0, 1].map(|rest| format!("SELECT max(length(repeat(v, 500000))) FROM t WHERE id % 400000 = {rest}"));
    assert_eq!(lines(&free, &long_texts[0]).await?, ["64000000"]);

    // A query that exhausts the node's memory beside this cursor would run again alone.
    free.batch_execute("BEGIN; DECLARE beside CURSOR FOR SELECT id FROM t; FETCH 1 FROM beside").await?;
    let shop = quire.connect_in(0, "shop").await?;
    for distribute in ["off", "always"] {
        shop.batch_execute(&format!("SET quire.target_partitions = 2; SET quire.distribute = {distribute}")).await?;
        assert_eq!(lines(&shop, sort).await?, last, "{distribute}");
        assert_eq!(lines(&shop, "SELECT count(*), max(n) FROM (SELECT count(*) AS n FROM t GROUP BY v) q").await?, ["400000|1"]);
        until_lines(&shop, "SELECT temp_files > 0 FROM pg_stat_database WHERE datname = 'shop'", &["t"]).await?;
        for sql in &long_texts {
            assert_eq!(sqlstate(&shop, sql).await?, "53200", "{distribute}: {sql}");
        }
    }
    ensure!(workers::distributed(quire.process()).await?.0 > 0, "no query was distributed");
    assert_eq!(program::metric(&quire.process().metrics().await?, "quire_sql_queries_alone_total", &[]), 0);
    Ok(())
}

#[tokio::test]
async fn a_point_before_the_limits_comes_back_with_them() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    let shop = quire.connect_in(0, "shop").await?;
    shop.batch_execute("CREATE TABLE t AS SELECT 1 AS n").await?;
    let before = point(&shop).await?;
    drop(shop);
    until_lines(&admin, "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop'", &["0"]).await?;
    for limit in ["size_limit = '5GB'", "memory_limit = '64MB'", "time_limit = '1min'"] {
        admin.batch_execute(&format!("ALTER DATABASE shop SET quire.{limit}")).await?;
    }
    let check_limits = async |name: &str, sql: &str| {
        admin.batch_execute(sql).await.with_context(|| sql.to_string())?;
        let limits = format!("SELECT tables, size_limit, memory_limit, time_limit_ms FROM quire_databases WHERE datname = '{name}'");
        assert_eq!(lines(&admin, &limits).await?, ["1|5368709120|67108864|60000"], "{sql}");
        anyhow::Ok(())
    };
    let rewind = before.replace("AS OF", "REWIND DATABASE shop TO");
    check_limits("past", &format!("CREATE DATABASE past TEMPLATE shop {before}")).await?;
    check_limits("shop", &rewind).await?;
    admin.batch_execute("DROP DATABASE shop").await?;
    check_limits("of_dropped", &format!("CREATE DATABASE of_dropped TEMPLATE shop {before}")).await?;
    check_limits("shop", &rewind).await?;
    Ok(())
}
