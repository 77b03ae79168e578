//! LOCK TABLE, and the modes in which definitions lock their tables, between sessions of two compute nodes.

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, blocked, lines};
use tokio_postgres::Client;

const MODES: [&str; 8] = [
    "ACCESS SHARE",
    "ROW SHARE",
    "ROW EXCLUSIVE",
    "SHARE UPDATE EXCLUSIVE",
    "SHARE",
    "SHARE ROW EXCLUSIVE",
    "EXCLUSIVE",
    "ACCESS EXCLUSIVE",
];
/// The conflict matrix of table lock modes, from PostgreSQL's manual. `X` marks a conflict.
const CONFLICTS: [&str; 8] = [".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX", "XXXXXXXX"];

/// Determines the mode in which another session has locked a relation, from the modes in which LOCK … NOWAIT fails.
async fn held_mode(client: &Client, relation: &str) -> Result<&'static str> {
    let mut refused = String::new();
    for mode in MODES {
        let locked = client.batch_execute(&format!("BEGIN; LOCK ONLY {relation} IN {mode} MODE NOWAIT")).await;
        client.batch_execute("ROLLBACK").await?;
        match locked {
            Ok(()) => refused.push('.'),
            Err(error) if error.code().is_some_and(|code| code.code() == "55P03") => refused.push('X'),
            Err(error) => return Err(error.into()),
        }
    }
    let mode = CONFLICTS.iter().position(|conflicts| *conflicts == refused).map(|at| MODES[at]);
    mode.or((refused == "........").then_some("none")).with_context(|| format!("no mode of {relation} excludes {refused}"))
}

#[tokio::test]
async fn lock_table_excludes_what_it_does_in_postgres() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("CREATE TABLE t (a int); CREATE TABLE heir () INHERITS (t); CREATE VIEW v AS SELECT a FROM t").await?;
    for mode in MODES {
        one.batch_execute(&format!("BEGIN READ ONLY; LOCK t IN {mode} MODE")).await?;
        assert_eq!(held_mode(&two, "t").await?, mode);
        one.batch_execute("COMMIT").await?;
    }
    for (locked, of_heir) in [("t", "SHARE"), ("ONLY t", "none"), ("v", "SHARE")] {
        one.batch_execute(&format!("BEGIN; SAVEPOINT s; LOCK {locked} IN SHARE MODE")).await?;
        assert_eq!((held_mode(&two, "t").await?, held_mode(&two, "heir").await?), ("SHARE", of_heir), "{locked}");
        one.batch_execute("ROLLBACK TO s").await?;
        assert_eq!(held_mode(&two, "t").await?, "none");
        one.batch_execute("COMMIT").await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn nextval_and_alter_sequence_wait_for_each_other() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("CREATE SEQUENCE s; CREATE TABLE t (id bigint DEFAULT nextval('s'))").await?;
    one.batch_execute("BEGIN; ALTER SEQUENCE s RESTART WITH 500").await?;
    let insert = blocked(&two, "INSERT INTO t DEFAULT VALUES RETURNING id", &one).await?;
    one.batch_execute("COMMIT").await?;
    assert_eq!(insert.rows().await?, ["500"]);

    two.batch_execute("BEGIN; SELECT nextval('s')").await?;
    let alter = blocked(&one, "ALTER SEQUENCE s RESTART WITH 900", &two).await?;
    assert_eq!(lines(&two, "SELECT nextval('s')").await?, ["502"]);
    two.batch_execute("COMMIT").await?;
    alter.rows().await?;
    assert_eq!(lines(&two, "SELECT nextval('s')").await?, ["900"]);

    one.batch_execute("BEGIN; ALTER SEQUENCE s RESTART WITH 7").await?;
    let query = blocked(&two, "SELECT nextval('s') FROM generate_series(1, 2)", &one).await?;
    one.batch_execute("COMMIT").await?;
    assert_eq!(query.rows().await?, ["7", "8"]);
    cluster.stop().await
}

#[tokio::test]
async fn lock_table_and_writers_wait_for_each_other() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute("CREATE TABLE t (a int); CREATE TABLE other (a int)").await?;
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        one.batch_execute("TRUNCATE t, other").await?;
        one.batch_execute("BEGIN; INSERT INTO t VALUES (1)").await?;
        let begin = format!("BEGIN ISOLATION LEVEL {level}; LOCK t IN SHARE ROW EXCLUSIVE MODE");
        let waiting = blocked(&two, &begin, &one).await?;
        one.batch_execute("COMMIT").await?;
        waiting.rows().await?;
        // The transaction has no snapshot yet, so it sees this row too.
        one.batch_execute("INSERT INTO other VALUES (1)").await?;
        assert_eq!(lines(&two, "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM other)").await?, ["1|1"], "{level}");
        let waiting = blocked(&one, "INSERT INTO t SELECT max(a) + 1 FROM t RETURNING a", &two).await?;
        two.batch_execute("INSERT INTO t SELECT max(a) + 1 FROM t; COMMIT").await.context(level)?;
        assert_eq!(waiting.rows().await?, ["3"], "{level}");
    }
    cluster.stop().await
}

const SCHEMA: &str = "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY);
    CREATE TABLE t (id int PRIMARY KEY, a int, p int, o int REFERENCES other); CREATE INDEX by_a ON t (a);
    ALTER TABLE t ADD CONSTRAINT positive CHECK (a > 0) NOT VALID, ADD CONSTRAINT to_parent FOREIGN KEY (p) REFERENCES parent NOT VALID;
    CREATE VIEW v AS SELECT id FROM t; CREATE MATERIALIZED VIEW m AS SELECT id FROM t; CREATE UNIQUE INDEX ON m (id);
    CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER known BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f();
    CREATE TABLE parted (a int) PARTITION BY LIST (a); CREATE TABLE first PARTITION OF parted FOR VALUES IN (1);
    CREATE TABLE rest PARTITION OF parted DEFAULT; CREATE TABLE loose (a int)";

/// DDL statements, each with the lock modes that it takes on relations.
const DEFINITIONS: &[(&str, &[(&str, &str)])] = &[
    ("ALTER TABLE t ADD COLUMN b int", &[("t", "ACCESS EXCLUSIVE"), ("parent", "none")]),
    ("ALTER TABLE t ADD CHECK (a < 9) NOT VALID", &[("t", "ACCESS EXCLUSIVE")]),
    ("ALTER TABLE t VALIDATE CONSTRAINT positive", &[("t", "SHARE UPDATE EXCLUSIVE")]),
    ("ALTER TABLE t VALIDATE CONSTRAINT to_parent", &[("t", "SHARE UPDATE EXCLUSIVE"), ("parent", "ROW SHARE")]),
    (
        "ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES parent",
        &[("t", "SHARE ROW EXCLUSIVE"), ("parent", "SHARE ROW EXCLUSIVE"), ("other", "none")],
    ),
    ("ALTER TABLE t SET (fillfactor = 50)", &[("t", "SHARE UPDATE EXCLUSIVE")]),
    ("ALTER TABLE t DISABLE TRIGGER known", &[("t", "SHARE ROW EXCLUSIVE")]),
    ("ALTER TABLE parted ADD COLUMN b int", &[("first", "ACCESS EXCLUSIVE")]),
    ("CREATE TABLE child (p int REFERENCES parent)", &[("parent", "SHARE ROW EXCLUSIVE")]),
    ("CREATE TABLE IF NOT EXISTS t (p int REFERENCES parent)", &[("parent", "none")]),
    ("CREATE INDEX ON t (p)", &[("t", "SHARE ROW EXCLUSIVE")]),
    ("DROP INDEX by_a", &[("t", "ACCESS EXCLUSIVE")]),
    ("REINDEX INDEX by_a", &[("t", "SHARE")]),
    ("ANALYZE t", &[("t", "SHARE UPDATE EXCLUSIVE")]),
    ("CLUSTER t USING t_pkey", &[("t", "ACCESS EXCLUSIVE")]),
    ("TRUNCATE parent CASCADE", &[("parent", "ACCESS EXCLUSIVE"), ("t", "ACCESS EXCLUSIVE")]),
    ("CREATE TRIGGER more AFTER INSERT ON t EXECUTE FUNCTION f()", &[("t", "SHARE ROW EXCLUSIVE")]),
    ("DROP TRIGGER known ON t", &[("t", "ACCESS EXCLUSIVE")]),
    ("CREATE POLICY mine ON t USING (a = 1)", &[("t", "ACCESS EXCLUSIVE")]),
    ("CREATE OR REPLACE VIEW v AS SELECT id FROM parent", &[("v", "ACCESS EXCLUSIVE"), ("parent", "ACCESS SHARE"), ("t", "none")]),
    ("REFRESH MATERIALIZED VIEW CONCURRENTLY m", &[("t", "ACCESS SHARE")]),
    (
        "ALTER TABLE parted ATTACH PARTITION loose FOR VALUES IN (2)",
        &[("parted", "SHARE UPDATE EXCLUSIVE"), ("loose", "ACCESS EXCLUSIVE"), ("rest", "ACCESS EXCLUSIVE"), ("first", "none")],
    ),
    ("ALTER TABLE parted DETACH PARTITION first", &[("parted", "ACCESS EXCLUSIVE"), ("first", "ACCESS EXCLUSIVE")]),
    ("CREATE TABLE second PARTITION OF parted FOR VALUES IN (2)", &[("parted", "ACCESS EXCLUSIVE"), ("rest", "ACCESS EXCLUSIVE")]),
    ("DROP TABLE first", &[("parted", "ACCESS EXCLUSIVE"), ("first", "ACCESS EXCLUSIVE")]),
];

#[tokio::test]
async fn definitions_hold_their_tables_in_their_modes() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute(SCHEMA).await?;
    for (definition, held) in DEFINITIONS {
        one.batch_execute(&format!("BEGIN; {definition}")).await.context(*definition)?;
        for (relation, mode) in *held {
            assert_eq!(held_mode(&two, relation).await?, *mode, "{relation} after {definition}");
        }
        one.batch_execute("ROLLBACK").await?;
    }

    one.batch_execute("INSERT INTO t VALUES (1)").await?;
    one.batch_execute("BEGIN; REFRESH MATERIALIZED VIEW CONCURRENTLY m").await?;
    assert_eq!(lines(&two, "SELECT count(*) FROM m").await?, ["0"]);
    one.batch_execute("REFRESH MATERIALIZED VIEW m").await?;
    let waiting = blocked(&two, "SELECT count(*) FROM m", &one).await?;
    one.batch_execute("COMMIT").await?;
    assert_eq!(waiting.rows().await?, ["1"]);

    one.batch_execute("BEGIN; SELECT FROM t").await?;
    two.batch_execute("VACUUM t").await?;
    two.batch_execute("VACUUM (FULL, SKIP_LOCKED) t").await?;
    let waiting = blocked(&two, "VACUUM FULL t", &one).await?;
    one.batch_execute("COMMIT").await?;
    waiting.rows().await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_role_without_the_right_does_not_queue_for_a_lock() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);
    one.batch_execute(&format!("{SCHEMA}; CREATE ROLE reader; GRANT SELECT ON t, v, m TO reader")).await?;
    one.batch_execute("BEGIN; LOCK t, v, parted; REFRESH MATERIALIZED VIEW m").await?;
    two.batch_execute("SET ROLE reader; SET lock_timeout = 1").await?;
    let others = ["LOCK t", "ALTER VIEW v RENAME TO w", "DROP TABLE t CASCADE"];
    // ANALYZE passes over the tables of others.
    for statement in DEFINITIONS.iter().map(|(definition, _)| *definition).filter(|sql| *sql != "ANALYZE t").chain(others) {
        let error = two.batch_execute(&format!("BEGIN; {statement}")).await.err().with_context(|| format!("{statement} succeeds"))?;
        ensure!(error.code().is_some_and(|code| code.code() == "42501"), "{statement}: {error:?}");
        two.batch_execute("ROLLBACK").await?;
    }
    two.batch_execute("ANALYZE t").await?;
    one.batch_execute("ROLLBACK").await?;
    cluster.stop().await
}
