//! The database as it was, without a restore.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Quire};
use tokio_postgres::Client;

/// Returns the server's current time, with pauses so that earlier and later commits have different times.
async fn now(client: &Client) -> Result<String> {
    tokio::time::sleep(Duration::from_millis(5)).await;
    let now = client.query_one("SELECT clock_timestamp()::text", &[]).await?.get(0);
    tokio::time::sleep(Duration::from_millis(5)).await;
    Ok(now)
}

async fn code(client: &Client, sql: &str) -> Result<String> {
    let error = client.batch_execute(sql).await.err().with_context(|| format!("{sql} succeeds"))?;
    Ok(error.code().map(|code| code.code().to_string()).unwrap_or_default())
}

async fn sum(client: &Client) -> Result<(i64, Option<i64>)> {
    let row = client.query_one("SELECT count(*), sum(amount)::bigint FROM accounts", &[]).await?;
    Ok((row.get(0), row.get(1)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_reads_the_database_as_it_was() -> Result<()> {
    let mut cluster = Cluster::builder()
        .compute_nodes(1)
        .storage_flag("--seal-rows", "64")
        .storage_flag("--seal-age", "200ms")
        .storage_flag("--history", "1h")
        .start()
        .await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE accounts (id int PRIMARY KEY, amount int); CREATE ROLE clerk; GRANT SELECT ON accounts TO clerk; CREATE SEQUENCE numbers").await?;
    client.batch_execute("CREATE ROLE quire_read_history ROLE clerk").await?;
    client.batch_execute("INSERT INTO accounts SELECT i, i FROM generate_series(1, 1000) g(i)").await?;
    cluster.sealed().await?;
    client.batch_execute("INSERT INTO accounts VALUES (1001, 5)").await?;
    let full = now(&client).await?;
    client.batch_execute("UPDATE accounts SET amount = 0 WHERE id <= 500; DELETE FROM accounts WHERE id > 900").await?;
    let changed = now(&client).await?;
    client.batch_execute("REVOKE SELECT ON accounts FROM clerk; ALTER TABLE accounts ADD COLUMN note text; TRUNCATE accounts").await?;

    for attempt in ["first", "after a restart"] {
        let client = cluster.connect(0).await?;
        client.batch_execute(&format!("SET quire.as_of = '{full}'")).await?;
        ensure!(sum(&client).await? == (1001, Some(500_505)), "{attempt}");
        ensure!(client.query("SELECT * FROM accounts WHERE id = 1001", &[]).await?[0].len() == 2, "it had two columns");
        ensure!(
            code(&client, "INSERT INTO accounts VALUES (1, 1)").await? == "25006" && code(&client, "CREATE TABLE t ()").await? == "25006"
        );
        ensure!(code(&client, "BEGIN READ WRITE").await? == "25006" && code(&client, "SELECT nextval('numbers')").await? == "25006");
        client.batch_execute(&format!("BEGIN; SET LOCAL quire.as_of = '{changed}'")).await?;
        ensure!(sum(&client).await? == (900, Some((501..=900).sum())), "{attempt}");
        ensure!(code(&client, "SET quire.as_of = ''").await? == "25001", "it has read");
        client.batch_execute("ROLLBACK; SET ROLE clerk").await?;
        ensure!(code(&client, "SELECT * FROM accounts").await? == "42501", "the right is gone now");
        client.batch_execute("RESET ROLE; RESET quire.as_of").await?;
        ensure!(sum(&client).await? == (0, None), "{attempt}");
        client.batch_execute("INSERT INTO accounts VALUES (1, 1); DELETE FROM accounts").await?;
        let held =
            client.query_one("SELECT holder, bytes, coalesce(since < now(), true) FROM quire_holds WHERE kind = 'history'", &[]).await?;
        ensure!(held.get::<_, &str>(0) == "1h" && held.get::<_, i64>(1) > 0 && held.get(2), "{held:?}");
        if attempt == "first" {
            cluster.kill9_all()?;
            cluster.restart_all().await?;
        }
    }
    let client = cluster.connect(0).await?;
    ensure!(code(&client, "SET quire.as_of = 'soon'").await? == "22023");
    client.batch_execute("SET quire.as_of = 'lsn 1000000'").await?;
    ensure!(code(&client, "SELECT 1 FROM accounts").await? == "72000", "it is yet to come");
    cluster.stop().await
}

/// The definitions that exist at the earlier point in time. The test later drops or changes some of them.
const THEN: &str = "
    CREATE ROLE clerk; CREATE ROLE quire_read_history;
    CREATE TABLE staff (id int PRIMARY KEY, name text, salary int, phone text);
    INSERT INTO staff VALUES (1, 'ann', 100, '555');
    CREATE TABLE gone AS SELECT 1 AS a;
    CREATE VIEW narrowed AS SELECT name AS shown FROM staff;
    CREATE VIEW unchanged AS SELECT name FROM staff;
    CREATE TABLE teams AS SELECT 'clerk' AS member;
    CREATE TABLE notes AS SELECT 'of the team' AS note;
    ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
    CREATE POLICY members ON notes USING (current_user IN (SELECT member FROM teams));
    CREATE FUNCTION dropped() RETURNS bigint LANGUAGE sql SECURITY DEFINER AS 'SELECT count(*) FROM staff';
    CREATE FUNCTION replaced() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 1';
    CREATE FUNCTION reads_gone() RETURNS int LANGUAGE sql STABLE SECURITY DEFINER AS 'SELECT a FROM gone';
    CREATE FUNCTION kept() RETURNS bigint LANGUAGE sql STABLE SECURITY DEFINER AS 'SELECT count(*) FROM staff'";

const SINCE: &str = "
    DROP FUNCTION dropped; DROP TABLE gone; DELETE FROM teams;
    CREATE OR REPLACE FUNCTION replaced() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 2';
    CREATE OR REPLACE VIEW narrowed AS SELECT 'nobody'::text AS shown;
    ALTER TABLE staff DROP COLUMN salary;
    ALTER TABLE staff ALTER phone TYPE int USING 0;
    GRANT SELECT ON ALL TABLES IN SCHEMA public TO clerk";

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_point_needs_a_right_and_shows_nothing_that_was_withdrawn() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let (admin, clerk) = (quire.connect().await?, quire.connect().await?);
    admin.batch_execute(THEN).await?;
    let point = now(&admin).await?;
    admin.batch_execute(SINCE).await?;
    let look_back = format!("SET quire.as_of = '{point}'");

    clerk.batch_execute("SET SESSION AUTHORIZATION clerk").await?;
    ensure!(code(&clerk, &look_back).await? == "42501");
    ensure!(code(&clerk, &format!("SELECT set_config('quire.as_of', '{point}', false)")).await? == "42501");
    admin.batch_execute("GRANT quire_read_history TO clerk").await?;
    clerk.batch_execute(&look_back).await?;
    admin.batch_execute(&look_back).await?;
    for sql in ["SELECT name FROM staff WHERE id = 1", "SELECT count(*) FROM staff", "TABLE unchanged", "SELECT kept()"] {
        ensure!(clerk.query(sql, &[]).await?.len() == 1, "{sql}");
    }
    for sql in [
        "SELECT dropped()",
        "DO 'BEGIN PERFORM dropped(); END'",
        "SELECT replaced()",
        "SELECT reads_gone()",
        "TABLE gone",
        "TABLE narrowed",
        "TABLE staff",
        "SELECT salary FROM staff WHERE id = 1",
        "SELECT phone FROM staff",
        "TABLE notes",
    ] {
        ensure!(code(&clerk, sql).await? == "42501", "{sql}");
        admin.batch_execute(sql).await.with_context(|| format!("a superuser: {sql}"))?;
    }

    clerk.batch_execute("BEGIN; SELECT name FROM staff").await?;
    admin.batch_execute("RESET quire.as_of").await?;
    admin.batch_execute("REVOKE quire_read_history FROM clerk").await?;
    ensure!(code(&clerk, "SELECT name FROM staff").await? == "42501", "the right ends within a transaction");
    clerk.batch_execute("ROLLBACK").await?;
    ensure!(code(&clerk, "DO 'BEGIN RAISE NOTICE ''%'', kept(); END'").await? == "42501", "and for the next one");
    quire.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_role_imports_a_snapshot_on_any_node_while_its_exporter_is_open() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let (admin, exporter, importer) = (cluster.connect(0).await?, cluster.connect(0).await?, cluster.connect(1).await?);
    admin.batch_execute("CREATE TABLE accounts AS SELECT 5 AS amount; CREATE ROLE clerk; GRANT SELECT ON accounts TO clerk").await?;
    let import = |name: &str| format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{name}'");
    for client in [&exporter, &importer] {
        client.batch_execute("SET SESSION AUTHORIZATION clerk").await?;
    }
    // Outside a block the exporting transaction has ended with its statement.
    let ended: String = exporter.query_one("SELECT pg_export_snapshot()", &[]).await?.get(0);
    admin.batch_execute("UPDATE accounts SET amount = 6").await?;
    exporter.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let open: String = exporter.query_one("SELECT pg_catalog.pg_export_snapshot()", &[]).await?.get(0);
    admin.batch_execute("UPDATE accounts SET amount = 7").await?;
    ensure!(admin.query("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'", &[]).await?.is_empty());

    ensure!(code(&importer, &import(&ended)).await? == "22023");
    importer.batch_execute("ROLLBACK").await?;
    importer.batch_execute(&import(&open)).await?;
    exporter.batch_execute("COMMIT").await?;
    ensure!(sum(&importer).await? == (1, Some(6)), "an import outlasts the exporter");
    importer.batch_execute("COMMIT").await?;

    // The storage leader hears a moment later that the exporter has ended.
    let refused = async {
        while importer.batch_execute(&import(&open)).await.is_ok() {
            importer.batch_execute("ROLLBACK").await?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), refused).await.context("the snapshot can still be imported")??;
    importer.batch_execute("ROLLBACK").await?;
    cluster.stop().await
}
