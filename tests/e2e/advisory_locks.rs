//! Advisory locks between sessions of two compute nodes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, blocked, lines};
use tokio_postgres::{Client, Config, NoTls};

/// A time long enough for a free lock to be granted. A request that takes longer is waiting.
const SOON: Duration = Duration::from_millis(300);
/// The timeout of each wait in these tests.
const PATIENCE: Duration = Duration::from_secs(20);
/// The log text of warnings, which are allowed while a node is down.
const WARN: &str = "\"level\":\"WARN\"";

async fn truth(client: &Client, call: &str) -> Result<bool> {
    Ok(client.query_one(&format!("SELECT {call}"), &[]).await.with_context(|| call.to_string())?.get(0))
}

/// The SQLSTATE of a statement that fails.
async fn code(client: &Client, sql: &str) -> Result<String> {
    let failed = tokio::time::timeout(PATIENCE, client.batch_execute(sql)).await.with_context(|| format!("{sql} does not end"))?;
    let error = failed.err().with_context(|| format!("{sql} succeeds"))?;
    Ok(error.code().with_context(|| format!("{error:?}"))?.code().to_string())
}

#[tokio::test]
async fn the_second_waits_until_the_first_gives_the_lock_back_or_is_killed() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).allow_log(WARN).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("SELECT pg_advisory_lock(7)").await?;
    ensure!(!truth(&two, "pg_try_advisory_lock(7)").await?, "two sessions have one lock");
    {
        let waiting = two.batch_execute("SELECT pg_advisory_lock(7)");
        tokio::pin!(waiting);
        ensure!(tokio::time::timeout(SOON, &mut waiting).await.is_err(), "the second does not wait");
        ensure!(truth(&one, "pg_advisory_unlock(7)").await?);
        tokio::time::timeout(PATIENCE, waiting).await.context("the second waits for nobody")??;
    }
    ensure!(truth(&two, "pg_advisory_unlock(7)").await?);
    ensure!(!truth(&two, "pg_advisory_unlock(7)").await?, "what is not held cannot be given back");

    one.batch_execute("SELECT pg_advisory_lock(7)").await?;
    let waiting = two.batch_execute("SELECT pg_advisory_lock(7)");
    tokio::pin!(waiting);
    ensure!(tokio::time::timeout(SOON, &mut waiting).await.is_err(), "the second does not wait");
    cluster.compute(0).kill9()?;
    tokio::time::timeout(PATIENCE, waiting).await.context("the lock of a killed node is still there")??;
    cluster.stop().await
}

#[tokio::test]
async fn locks_last_as_long_as_they_were_taken_for() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    let free = async |key: &str| -> Result<bool> {
        Ok(truth(&two, &format!("pg_try_advisory_lock({key})")).await? && truth(&two, &format!("pg_advisory_unlock({key})")).await?)
    };
    for end in ["COMMIT", "ROLLBACK"] {
        one.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1, 2); SELECT pg_advisory_lock(3)").await?;
        ensure!(!free("1, 2").await? && !free("3").await?);
        ensure!(free("4294967298").await?, "two ints are not a bigint");
        one.batch_execute(end).await?;
        ensure!(free("1, 2").await?, "a lock of the transaction outlives its {end}");
        ensure!(!free("3").await?, "a lock of the session ends with {end}");
        one.batch_execute("SELECT pg_advisory_unlock_all()").await?;
        ensure!(free("3").await?);
    }

    one.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1); SAVEPOINT s; SELECT pg_advisory_xact_lock(2); ROLLBACK TO s").await?;
    ensure!(!free("1").await? && free("2").await?, "a savepoint goes back to the locks there were");
    one.batch_execute("COMMIT; SELECT pg_advisory_xact_lock(5)").await?;
    ensure!(free("1").await? && free("5").await?, "a statement of its own is a transaction");

    one.batch_execute("SELECT pg_advisory_lock_shared(length('x'))").await?;
    ensure!(truth(&two, "pg_try_advisory_lock_shared(length('x'))").await?, "what is shared is shared");
    ensure!(!truth(&two, "pg_try_advisory_lock(length('x'))").await?);
    one.batch_execute("DISCARD ALL").await?;
    ensure!(truth(&two, "pg_try_advisory_lock(length('x'))").await?);

    // Parameters, as drivers send them; the columns are told before a lock is taken.
    let statement = one.prepare("SELECT pg_try_advisory_lock($1), pg_try_advisory_lock($2, $3) AS pair").await?;
    let names: Vec<&str> = statement.columns().iter().map(|column| column.name()).collect();
    ensure!(names == ["pg_try_advisory_lock", "pair"], "{names:?}");
    ensure!(free("9").await?);
    let row = one.query_one(&statement, &[&9i64, &9i32, &9i32]).await?;
    ensure!(row.get::<_, bool>(0) && row.get::<_, bool>(1) && !free("9").await? && !free("9, 9").await?);

    one.batch_execute("SELECT pg_advisory_lock(n) FROM generate_series(21, 22) AS g (n)").await?;
    ensure!(!free("21").await? && !free("22").await?, "each row takes its lock");

    one.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(31); SAVEPOINT s; SELECT pg_advisory_xact_lock(32)").await?;
    ensure!(code(&one, "SELECT * FROM absent").await? == "42P01");
    ensure!(!free("31").await? && free("32").await?, "an error releases the locks since the last savepoint");
    one.batch_execute("ROLLBACK; BEGIN; SELECT pg_advisory_xact_lock(33)").await?;
    let waiting = blocked(&two, "SELECT pg_advisory_xact_lock(33)", &one).await?;
    ensure!(code(&one, "SELECT 1 / n FROM generate_series(0, 1) AS g (n)").await? == "22012");
    waiting.rows().await.context("an error among the rows releases the locks")?;
    one.batch_execute("ROLLBACK").await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_wait_that_ends_leaves_nothing() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("SELECT pg_advisory_lock(1)").await?;
    two.batch_execute("SET lock_timeout = '50ms'").await?;
    ensure!(code(&two, "SELECT pg_advisory_lock(1)").await? == "55P03");
    two.batch_execute("SET lock_timeout = 0; SET statement_timeout = '200ms'").await?;
    ensure!(code(&two, "SELECT pg_advisory_lock(1)").await? == "57014");
    two.batch_execute("SET statement_timeout = 0").await?;
    ensure!(truth(&one, "pg_advisory_unlock(1)").await? && truth(&one, "pg_try_advisory_lock(1)").await?, "a wait goes on unseen");

    two.batch_execute("SELECT pg_advisory_lock(2)").await?;
    one.batch_execute("SET deadlock_timeout = '1h'").await?;
    two.batch_execute("SET deadlock_timeout = '10ms'").await?;
    let first = blocked(&one, "SELECT pg_advisory_lock(2)", &two).await?;
    ensure!(code(&two, "SELECT pg_advisory_lock(1)").await? == "40P01", "the first to search for the cycle is its victim");
    ensure!(truth(&two, "pg_advisory_unlock(2)").await?);
    first.rows().await?;

    // PL/pgSQL computes a condition without a query.
    two.batch_execute("SET statement_timeout = '200ms'").await?;
    ensure!(code(&two, "DO $$ BEGIN IF pg_advisory_lock(1) IS NULL THEN RETURN; END IF; END $$").await? == "57014");
    ensure!(lines(&one, "SELECT pid FROM pg_locks WHERE NOT granted").await?.is_empty(), "a wait goes on unseen");
    cluster.stop().await
}

#[tokio::test]
async fn a_session_does_not_outlive_its_locks() -> Result<()> {
    let mut cluster = Cluster::builder().allow_log(WARN).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("SELECT pg_advisory_lock(1)").await?;
    (0..3).try_for_each(|node| cluster.storage(node).kill9())?;
    let closed = async {
        while !one.is_closed() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, closed).await.context("the session goes on")?;
    cluster.restart_all().await?;
    tokio::time::timeout(PATIENCE, two.batch_execute("SELECT pg_advisory_lock(1)")).await.context("the lock was never free")??;
    cluster.stop().await
}

#[tokio::test]
async fn every_node_shows_who_has_a_lock_and_who_waits() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two, watcher) = (cluster.connect(0).await?, cluster.connect(1).await?, cluster.connect(1).await?);
    let pid = async |client: &Client| anyhow::Ok(client.query_one("SELECT pg_backend_pid()", &[]).await?.get::<_, i32>(0));
    let (first, second) = (pid(&one).await?, pid(&two).await?);
    one.batch_execute("SELECT pg_advisory_lock(7)").await?;
    let seen = async {
        let locks = "SELECT pid, granted FROM pg_locks WHERE objid = 7 ORDER BY granted";
        while watcher.query(locks, &[]).await?.len() < 2 {}
        let listed: Vec<(i32, bool)> = watcher.query(locks, &[]).await?.iter().map(|row| (row.get(0), row.get(1))).collect();
        ensure!(listed == [(second, false), (first, true)], "{listed:?}");
        let waits = watcher.query_one("SELECT wait_event, pg_blocking_pids(pid) FROM pg_stat_activity WHERE pid = $1", &[&second]).await?;
        ensure!(waits.get::<_, &str>(0) == "advisory" && waits.get::<_, Vec<i32>>(1) == [first], "{waits:?}");
        // Another database has other locks.
        let (other, connection) = format!("postgres://quire@{}/postgres", cluster.addresses()[0]).parse::<Config>()?.connect(NoTls).await?;
        tokio::spawn(connection);
        ensure!(truth(&other, "pg_try_advisory_lock(7)").await?);
        Ok(one.batch_execute("SELECT pg_advisory_unlock(7)").await?)
    };
    let waiting = async { Ok(two.batch_execute("SELECT pg_advisory_lock(7)").await?) };
    tokio::time::timeout(PATIENCE, async { tokio::try_join!(waiting, seen) }).await.context("it hangs")??;
    cluster.stop().await
}

#[tokio::test]
async fn a_function_waits_with_its_sessions_locks_and_then_sees_the_holders_commit() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two, watcher) = (cluster.connect(0).await?, cluster.connect(1).await?, cluster.connect(1).await?);
    one.batch_execute(
        "CREATE TABLE invoices (number int);
         CREATE FUNCTION number_it() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             PERFORM pg_advisory_xact_lock(1);
             NEW.number := (SELECT coalesce(max(number), 0) + 1 FROM invoices);
             RETURN NEW;
         END $$;
         CREATE TRIGGER number_it BEFORE INSERT ON invoices FOR EACH ROW EXECUTE FUNCTION number_it()",
    )
    .await?;
    one.batch_execute("BEGIN; INSERT INTO invoices VALUES (NULL)").await?;
    let second = blocked(&two, "INSERT INTO invoices VALUES (NULL) RETURNING number", &one).await?;
    ensure!(lines(&watcher, "SELECT wait_event FROM pg_stat_activity WHERE wait_event_type = 'Lock'").await? == ["advisory"]);
    one.batch_execute("INSERT INTO invoices VALUES (NULL); COMMIT").await?;
    ensure!(second.rows().await? == ["3"]);
    ensure!(truth(&one, "pg_try_advisory_lock(1)").await?, "the trigger's lock outlives its transaction");
    cluster.stop().await
}

#[tokio::test]
async fn a_statement_that_is_restarted_locks_and_unlocks_once() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10)").await?;
    two.batch_execute("SELECT pg_advisory_lock(1)").await?;
    one.batch_execute("BEGIN; UPDATE t SET v = 20").await?;
    let merge =
        "MERGE INTO t USING (SELECT id FROM t WHERE pg_try_advisory_lock(2) AND pg_try_advisory_lock(v) AND pg_advisory_unlock(1)) s
                 ON t.id = s.id WHEN MATCHED THEN UPDATE SET v = t.v + 1";
    let merge = blocked(&two, merge, &one).await?;
    one.batch_execute("COMMIT").await?;
    merge.rows().await?;
    ensure!(lines(&one, "SELECT v FROM t").await? == ["21"]);
    let held = "SELECT objid FROM pg_locks WHERE locktype = 'advisory' ORDER BY objid";
    ensure!(lines(&one, held).await? == ["2", "20"], "{:?}", lines(&one, held).await?);
    ensure!(truth(&two, "pg_advisory_unlock(2)").await? && !truth(&two, "pg_advisory_unlock(2)").await?);
    cluster.stop().await
}

#[tokio::test]
async fn hundreds_of_waiters_do_not_starve_the_holder() -> Result<()> {
    // Each keeps two threads, together more than a runtime has by default.
    const WAITERS: usize = 300;
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let holder = cluster.connect(0).await?;
    holder
        .batch_execute("CREATE FUNCTION pass() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); END'")
        .await?;
    holder.batch_execute("SELECT pg_advisory_lock(1)").await?;
    let mut waiters = vec![];
    for _ in 0..WAITERS {
        let waiter = cluster.connect(0).await?;
        waiters.push(tokio::spawn(async move { waiter.batch_execute("SELECT pass()").await }));
    }
    let all = async {
        while lines(&holder, "SELECT count(*) FROM pg_locks WHERE NOT granted").await? != [WAITERS.to_string()] {
            ensure!(!waiters.iter().any(|waiter| waiter.is_finished()), "a waiter has ended");
        }
        ensure!(truth(&holder, "pg_advisory_unlock(1)").await?);
        for waiter in waiters {
            waiter.await??;
        }
        Ok(())
    };
    tokio::time::timeout(6 * PATIENCE, all).await.context("it hangs")??;
    cluster.stop().await
}

#[tokio::test]
async fn the_usual_queries_show_who_waits_for_a_row_or_a_table() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two, watcher) = (cluster.connect(0).await?, cluster.connect(1).await?, cluster.connect(1).await?);
    let (first, second) = (lines(&one, "SELECT pg_backend_pid()").await?.concat(), lines(&two, "SELECT pg_backend_pid()").await?.concat());
    one.batch_execute(
        "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0);
         CREATE FUNCTION bump() RETURNS void LANGUAGE plpgsql AS 'BEGIN UPDATE t SET v = v + 1 WHERE id = 1; END'",
    )
    .await?;
    let waits = format!(
        "SELECT concat_ws(' ', waiting.locktype, waiting.mode, held.mode, wait_event)
         FROM pg_locks waiting JOIN pg_stat_activity USING (pid)
         JOIN pg_locks held ON held.locktype = waiting.locktype AND held.granted AND held.pid = {first}
             AND held.database IS NOT DISTINCT FROM waiting.database AND held.relation IS NOT DISTINCT FROM waiting.relation
             AND held.transactionid IS NOT DISTINCT FROM waiting.transactionid
         WHERE NOT waiting.granted AND waiting.pid = {second} AND waiting.waitstart IS NOT NULL AND held.mode LIKE '%ExclusiveLock'"
    );
    let is_blocked = watcher.prepare(&format!("SELECT pg_catalog.pg_isolation_test_session_is_blocked($1, '{{1,{first}}}')")).await?;
    let is_blocked = async |pid: &str| anyhow::Ok(watcher.query_one(&is_blocked, &[&pid.parse::<i32>()?]).await?.get::<_, bool>(0));

    one.batch_execute("BEGIN; UPDATE t SET v = 1 WHERE id = 1").await?;
    let update = blocked(&two, "SELECT bump()", &one).await?;
    let shown = lines(&watcher, &waits).await?;
    ensure!(shown == ["transactionid ShareLock ExclusiveLock transactionid"], "{shown:?}");
    ensure!(lines(&watcher, "SELECT pid FROM pg_locks WHERE locktype = 'tuple' AND relation = 't'::regclass").await? == [second.as_str()]);
    ensure!(is_blocked(&second).await? && !is_blocked(&first).await?);
    one.batch_execute("COMMIT").await?;
    update.rows().await?;

    one.batch_execute("BEGIN; LOCK TABLE t").await?;
    let query = blocked(&two, "SELECT v FROM t", &one).await?;
    let shown = lines(&watcher, &waits).await?;
    ensure!(shown == ["relation AccessShareLock AccessExclusiveLock relation"], "{shown:?}");
    one.batch_execute("COMMIT").await?;
    ensure!(query.rows().await? == ["2"] && !is_blocked(&second).await?);
    cluster.stop().await
}
