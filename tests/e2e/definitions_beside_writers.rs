//! Definitions and writers on two compute nodes: they wait for each other or run side by side, and nobody fails.

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use anyhow::{Context, Result};
use quire_tests::{Cluster, blocked, lines};
use tokio_postgres::Client;

async fn start(schema: &str) -> Result<(Cluster, Client, Client)> {
    let cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute(schema).await?;
    Ok((cluster, one, two))
}

#[tokio::test]
async fn a_definition_waits_for_a_writer_and_checks_its_rows() -> Result<()> {
    let (mut cluster, one, two) = start("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE t (a int, b int)").await?;
    for (definition, code) in [
        ("ALTER TABLE t ADD CHECK (a > 1)", "23514"),
        ("ALTER TABLE t ALTER b SET NOT NULL", "23502"),
        ("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES parent", "23503"),
        ("CREATE UNIQUE INDEX ON t (a)", "23505"),
        ("CREATE UNIQUE INDEX CONCURRENTLY ON t (a)", "23505"),
        ("CREATE UNIQUE INDEX CONCURRENTLY ON t ((a + 1)) WHERE b IS NULL", "23505"),
        ("ALTER TABLE t ALTER a TYPE int USING 1 / (a - 1)", "22012"),
    ] {
        one.batch_execute("TRUNCATE t").await?;
        one.batch_execute("BEGIN; INSERT INTO t VALUES (1), (1)").await?;
        let waiting = blocked(&two, definition, &one).await?;
        one.batch_execute("COMMIT").await.context(definition)?;
        assert_eq!(waiting.code().await?, code, "{definition}");
    }
    one.batch_execute("BEGIN; INSERT INTO t VALUES (2)").await?;
    let waiting = blocked(&two, "TRUNCATE t", &one).await?;
    one.batch_execute("COMMIT").await?;
    waiting.rows().await?;
    assert_eq!(lines(&one, "SELECT count(*) FROM t").await?, ["0"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_writer_waits_for_a_definition_and_obeys_it() -> Result<()> {
    let (mut cluster, one, two) = start("CREATE TABLE t (a int)").await?;
    one.batch_execute("BEGIN; ALTER TABLE t ADD COLUMN b int DEFAULT 7").await?;
    two.batch_execute("BEGIN").await?;
    let waiting = blocked(&two, "INSERT INTO t VALUES (1) RETURNING *", &one).await?;
    one.batch_execute("COMMIT").await?;
    assert_eq!(waiting.rows().await?, ["1|7"]);
    two.batch_execute("COMMIT").await?;
    for (definition, code) in
        [("CREATE UNIQUE INDEX ON t (a)", "23505"), ("ALTER TABLE t ADD CHECK (b > 0)", "23514"), ("DROP TABLE t", "42P01")]
    {
        one.batch_execute(&format!("BEGIN; {definition}")).await?;
        let waiting = blocked(&two, "INSERT INTO t VALUES (1, 0)", &one).await?;
        one.batch_execute("COMMIT").await?;
        assert_eq!(waiting.code().await?, code, "{definition}");
    }
    cluster.stop().await
}

#[tokio::test]
async fn validation_and_concurrent_indexes_let_writers_go_on() -> Result<()> {
    let (mut cluster, one, two) = start(
        "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1); CREATE TABLE t (a int, p int); INSERT INTO t VALUES (1, 1);
         ALTER TABLE t ADD CONSTRAINT positive CHECK (a > 0) NOT VALID, ADD CONSTRAINT known FOREIGN KEY (p) REFERENCES parent NOT VALID",
    )
    .await?;
    let three = cluster.connect(1).await?;
    one.batch_execute("BEGIN; INSERT INTO parent VALUES (2); INSERT INTO t VALUES (2, 2)").await?;
    two.batch_execute("CREATE INDEX CONCURRENTLY by_p ON t (p)").await?;
    two.batch_execute("BEGIN; ALTER TABLE t VALIDATE CONSTRAINT positive; ALTER TABLE t VALIDATE CONSTRAINT known").await?;
    three.batch_execute("INSERT INTO parent VALUES (3); INSERT INTO t VALUES (3, 3)").await?;
    two.batch_execute("COMMIT").await?;
    one.batch_execute("UPDATE t SET a = 4 WHERE a = 2; COMMIT").await?;

    // These wait for the open writer, and a later writer does not queue behind them.
    for (a, definition) in [(10, "CREATE UNIQUE INDEX CONCURRENTLY ON t (a)"), (20, "DROP INDEX CONCURRENTLY by_p")] {
        one.batch_execute(&format!("BEGIN; INSERT INTO t VALUES ({a})")).await?;
        let waiting = blocked(&two, definition, &one).await?;
        three.batch_execute(&format!("INSERT INTO t VALUES ({a} + 1)")).await?;
        one.batch_execute("COMMIT").await?;
        waiting.rows().await?;
    }
    // A new row is checked against the rows of the index's snapshot.
    one.batch_execute("BEGIN; INSERT INTO t VALUES (30, 3)").await?;
    let waiting = blocked(&two, "CREATE UNIQUE INDEX CONCURRENTLY ON t (p)", &one).await?;
    one.batch_execute("COMMIT").await?;
    assert_eq!(waiting.code().await?, "23505");
    assert_eq!(lines(&two, "SELECT string_agg(a::text, ' ' ORDER BY a) FROM t").await?, ["1 3 4 10 11 20 21 30"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_new_foreign_key_does_not_deadlock_with_a_writer_that_begins_at_the_parent() -> Result<()> {
    let (mut cluster, one, two) = start("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (p int)").await?;
    one.batch_execute("SET deadlock_timeout = '20s'").await?;
    one.batch_execute("BEGIN; INSERT INTO parent VALUES (1)").await?;
    let waiting = blocked(&two, "ALTER TABLE child ADD FOREIGN KEY (p) REFERENCES parent", &one).await?;
    one.batch_execute("INSERT INTO child VALUES (1); COMMIT").await?;
    waiting.rows().await?;
    cluster.stop().await
}

const MIGRATION: &[&str] = &[
    "ALTER TABLE t ADD COLUMN more int DEFAULT 7",
    "CREATE INDEX by_n ON t (n)",
    "CREATE INDEX CONCURRENTLY by_p ON t (p)",
    "ALTER TABLE t ADD CONSTRAINT positive CHECK (n >= 0) NOT VALID",
    "ALTER TABLE t VALIDATE CONSTRAINT positive",
    "ALTER TABLE t ADD CHECK (u > 0)",
    "CREATE UNIQUE INDEX CONCURRENTLY ON t (u)",
    "ALTER TABLE t ADD FOREIGN KEY (p) REFERENCES parent",
    "ALTER TABLE t ALTER more TYPE text",
    "BEGIN; ALTER TABLE t ADD CHECK (id > 0); ALTER TABLE t ALTER n SET NOT NULL; COMMIT",
    "DROP INDEX CONCURRENTLY by_p",
];

#[tokio::test]
async fn a_migration_under_eight_writers_fails_nobody() -> Result<()> {
    const ROWS: i32 = 2000;
    let (mut cluster, one, _) = start(&format!(
        "CREATE TABLE parent (id int PRIMARY KEY, n int); INSERT INTO parent SELECT g, 0 FROM generate_series(1, 8) g;
         CREATE TABLE t (id int PRIMARY KEY, u int, p int, n int); INSERT INTO t SELECT g, g, 1, 0 FROM generate_series(1, {ROWS}) g"
    ))
    .await?;
    let (is_done, last_id) = (AtomicBool::new(false), AtomicI32::new(ROWS));
    let (commits, mut committed) = tokio::sync::watch::channel(0);
    let write = async |writer: i32| {
        let client = cluster.connect(writer as usize % 2).await?;
        let insert = client.prepare("INSERT INTO t (id, u, p, n) VALUES ($1, $1, $2, 1)").await?;
        while !is_done.load(Ordering::Relaxed) {
            let id = last_id.fetch_add(1, Ordering::Relaxed) + 1;
            client.batch_execute(&format!("BEGIN; UPDATE parent SET n = n + 1 WHERE id = {writer}")).await?;
            client.execute(&insert, &[&id, &writer]).await?;
            client.batch_execute(&format!("UPDATE t SET n = n + 1 WHERE id = {}; COMMIT", id % ROWS + 1)).await?;
            commits.send_modify(|count| *count += 1);
        }
        anyhow::Ok(())
    };
    let migrate = async {
        for definition in MIGRATION {
            let before = *committed.borrow();
            committed.wait_for(|count| *count >= before + 8).await?;
            one.batch_execute(definition).await.context(*definition)?;
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    tokio::try_join!(futures::future::try_join_all((1..=8).map(&write)), migrate)?;
    let count = *committed.borrow();
    let totals = lines(&one, "SELECT count(*), sum(n), (SELECT sum(n) FROM parent) FROM t").await?;
    assert_eq!(totals, [format!("{}|{}|{count}", ROWS + count, 2 * count)]);
    cluster.stop().await
}
