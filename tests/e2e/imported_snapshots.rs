//! Transactions that import a snapshot: their writes and privileges, and the ranges of `ctid` in which they copy a table.

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Quire, lines, sqlstate};
use tokio_postgres::Client;

/// Returns the SQLSTATE with which statements fail, and ends their transaction.
async fn code(client: &Client, sql: &str) -> Result<String> {
    let code = sqlstate(client, sql).await?;
    client.batch_execute("ROLLBACK").await?;
    Ok(code)
}

/// Begins a transaction that exports its snapshot. Returns the statements by which another one begins on that snapshot.
async fn export(exporter: &Client) -> Result<String> {
    exporter.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let name = lines(exporter, "SELECT pg_export_snapshot()").await?.remove(0);
    Ok(format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{name}'"))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_importer_writes_with_the_conflicts_of_its_snapshot() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let exporter = cluster.connect(0).await?;
    let other = cluster.connect(0).await?;
    let importer = cluster.connect(1).await?;
    let tables = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, 1 FROM generate_series(1, 5) i;
        CREATE TABLE altered (n int); CREATE TABLE child (id int REFERENCES t)";
    other.batch_execute(tables).await?;
    let import = export(&exporter).await?;
    let later = "UPDATE t SET n = 10 WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (6, 10);
        ALTER TABLE altered ALTER n TYPE text; CREATE TABLE taken (n int)";
    other.batch_execute(later).await?;

    let writes = "CREATE TABLE saved AS SELECT * FROM t; CREATE TEMP TABLE own AS SELECT * FROM saved;
        SAVEPOINT s; DELETE FROM saved; ROLLBACK TO s;
        UPDATE t SET n = n + 1 WHERE id = 3; DELETE FROM t WHERE id = 4; INSERT INTO t VALUES (7, 7)";
    importer.batch_execute(&format!("{import}; {writes}")).await?;
    ensure!(lines(&importer, "SHOW transaction_read_only").await? == ["off"]);
    ensure!(lines(&importer, "SELECT id * 100 + n FROM t ORDER BY id").await? == ["101", "201", "302", "501", "707"]);
    ensure!(code(&other, "SELECT FROM t WHERE id = 3 FOR UPDATE NOWAIT").await? == "55P03", "the importer holds its locks");
    importer.batch_execute("COMMIT").await?;
    ensure!(lines(&other, "SELECT id * 100 + n FROM t ORDER BY id").await? == ["110", "302", "501", "610", "707"]);
    ensure!(lines(&other, "SELECT sum(id * 100 + n) FROM saved").await? == ["1505"]);
    ensure!(lines(&importer, "SELECT count(*) FROM own").await? == ["5"]);

    for (statement, expected) in [
        ("UPDATE t SET n = n + 1 WHERE id = 1", "40001"),
        ("DELETE FROM t WHERE id = 2", "40001"),
        ("SELECT FROM t WHERE id = 1 FOR UPDATE", "40001"),
        ("INSERT INTO t VALUES (6, 0)", "23505"),
        ("INSERT INTO child VALUES (2)", "40001"),
        ("INSERT INTO altered VALUES (1)", "40001"),
        ("CREATE TABLE taken (n int)", "40001"),
        ("SET TRANSACTION READ ONLY; INSERT INTO t VALUES (8, 0)", "25006"),
        ("SET LOCAL quire.as_of = ''", "25001"),
    ] {
        let found = code(&importer, &format!("{import}; {statement}; COMMIT")).await?;
        ensure!(found == expected, "{statement}: {found}");
    }

    let outdated = "INSERT INTO t SELECT 9, sum(n) FROM t; COMMIT";
    ensure!(code(&importer, &format!("{}; {outdated}", import.replace("REPEATABLE READ", "SERIALIZABLE"))).await? == "40001");
    importer.batch_execute(&format!("{import}; {outdated}")).await?;
    ensure!(lines(&other, "SELECT n FROM t WHERE id = 9").await? == ["5"]);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_importer_has_the_current_privileges_and_no_write_rests_on_history() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let exporter = quire.connect().await?;
    let clerk = quire.connect().await?;
    let objects = "CREATE ROLE clerk; GRANT CREATE ON SCHEMA public TO clerk;
        CREATE TABLE t AS SELECT 1 AS n; CREATE TABLE revoked (n int); CREATE TABLE gone AS TABLE t;
        CREATE VIEW v AS SELECT n FROM t; GRANT ALL ON t, revoked, gone, v TO clerk";
    admin.batch_execute(objects).await?;
    clerk.batch_execute("SET SESSION AUTHORIZATION clerk").await?;
    let import = export(&exporter).await?;
    let then = lines(&admin, "SELECT clock_timestamp()").await?.remove(0);
    admin.batch_execute("SELECT pg_sleep(0.01)").await?;
    admin.batch_execute("REVOKE INSERT ON revoked FROM clerk; DROP TABLE gone; CREATE OR REPLACE VIEW v AS SELECT 0 AS n").await?;

    let own_objects = "CREATE TABLE saved AS TABLE t; CREATE VIEW of_saved AS TABLE saved;
        CREATE FUNCTION plus_one(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN $1 + 1; END';
        INSERT INTO saved SELECT plus_one(n) FROM of_saved; INSERT INTO t VALUES (5); COMMIT";
    clerk.batch_execute(&format!("{import}; {own_objects}")).await?;
    ensure!(lines(&clerk, "SELECT n FROM saved ORDER BY n").await? == ["1", "2"]);
    for statement in ["INSERT INTO revoked VALUES (1)", "CREATE TABLE c AS TABLE gone", "CREATE TABLE c AS TABLE v"] {
        ensure!(code(&clerk, &format!("{import}; {statement}")).await? == "42501", "{statement}");
    }

    // A reader of history cannot write at a point of its choice, neither by naming that point nor by exporting it.
    exporter.batch_execute(&format!("COMMIT; SET quire.as_of = '{then}'")).await?;
    admin.batch_execute("CREATE ROLE quire_read_history ROLE clerk").await?;
    let of_history = export(&exporter).await?;
    let is_read_only = async {
        // The storage leader hears a moment later that the first export has ended.
        while clerk.batch_execute(&format!("{of_history}; INSERT INTO t VALUES (6); ROLLBACK")).await.is_ok() {}
        clerk.batch_execute("ROLLBACK").await
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), is_read_only).await.context("history can be written on")??;
    ensure!(code(&clerk, &format!("{of_history}; INSERT INTO t VALUES (6)")).await? == "25006");
    exporter.batch_execute("COMMIT").await?;
    ensure!(code(&clerk, &format!("{of_history}; INSERT INTO t VALUES (6)")).await? == "25006");
    ensure!(code(&exporter, &format!("{of_history}; INSERT INTO t VALUES (6)")).await? == "25006", "a superuser under quire.as_of");
    quire.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_of_ctid_reads_only_its_row_groups() -> Result<()> {
    const ROW_GROUP: usize = 131_072;
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&format!("CREATE TABLE t AS SELECT n FROM generate_series(1, 4 * {ROW_GROUP}) n")).await?;
    client.batch_execute("PREPARE part(tid, text) AS SELECT n FROM t WHERE ctid >= $1 AND ctid < $2::tid").await?;
    let of = |condition: &str| format!("SELECT n FROM t WHERE {condition}");
    let mut cases = vec![
        (of("ctid >= '(200,0)' AND ctid < '(202,0)'::tid"), 2048, 1),
        (of("ctid BETWEEN format('(%s,0)', 200)::tid AND '(200,5)'"), 5, 1),
        (of("ctid >= (SELECT '(200,0)'::tid) AND ctid < (SELECT '(201,0)'::tid)"), 1024, 1),
        (of("ctid NOT BETWEEN '(1,0)' AND '(511,0)'"), 2048, 2),
    ];
    // The later ones run a cached plan.
    cases.extend([10, 140, 270, 400].map(|block| (format!("EXECUTE part('({block},0)', '({},0)')", block + 1), 1024, 1)));
    for (query, rows, row_groups) in cases {
        ensure!(lines(&client, &query).await?.len() == rows, "{query}");
        let plan = lines(&client, &format!("EXPLAIN ANALYZE {query}")).await?.join("\n");
        ensure!(plan.contains("Tid Range Scan on t") && plan.contains("TID Cond: ((ctid "), "{query}: {plan}");
        ensure!(plan.contains(&format!("rows_scanned={},", row_groups * ROW_GROUP)), "{query}: {plan}");
    }
    let plan = lines(&client, "EXPLAIN (COSTS OFF) SELECT n FROM t WHERE ctid = '(3,1)' AND n > 0").await?;
    ensure!(plan[..3] == ["Tid Scan on t", "  TID Cond: (ctid = '(3,1)'::tid)", "  Filter: (n > 0)"], "{plan:?}");
    quire.stop().await
}
