//! A statement that a session sends again is not parsed or bound again, and still follows each change of what its names mean.

use anyhow::{Result, ensure};
use quire_tests::{Cluster, Quire, lines};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT i, 'a' FROM generate_series(1, 9) i";

/// The rows of a query string, or its error's code and position.
async fn outcome(client: &Client, sql: &str) -> Result<String> {
    match lines(client, sql).await {
        Ok(rows) => Ok(rows.join(";")),
        Err(error) => match error.downcast_ref().and_then(tokio_postgres::Error::as_db_error) {
            Some(error) => Ok(format!("{} {:?}", error.code().code(), error.position())),
            None => Err(error),
        },
    }
}

#[tokio::test]
async fn kept_statements_follow_definitions_roles_and_settings() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(2).start().await?;
    let (client, other) = (cluster.connect(0).await?, cluster.connect(1).await?);
    client.batch_execute(TABLE).await?;
    client.batch_execute("PREPARE p(int) AS SELECT v FROM t WHERE id = $1").await?;
    client.batch_execute("CREATE FUNCTION f(n int) RETURNS text LANGUAGE sql AS 'SELECT v FROM t WHERE id = n'").await?;
    let changes = [
        (&other, "CREATE ROLE reader; CREATE SCHEMA s", "a"),
        (&client, "SET search_path = s, public", "a"),
        (&other, "CREATE TABLE s.t AS SELECT id, 'b' AS v FROM t", "b"),
        (&client, "CREATE TEMP TABLE t AS SELECT id, 'c' AS v FROM t", "c"),
        (&client, "BEGIN; DROP TABLE t", "b"),
        (&client, "ROLLBACK", "c"),
        (&client, "DROP TABLE t; RESET search_path", "a"),
        (&client, "SET ROLE reader", "42501 None"),
        (&other, "GRANT SELECT ON t TO reader", "a"),
        (&other, "ALTER TABLE t ENABLE ROW LEVEL SECURITY", ""),
        (&other, "CREATE POLICY everything ON t USING (true)", "a"),
        (&other, "REVOKE SELECT ON t FROM reader", "42501 None"),
    ];
    for (who, change, expected) in changes {
        who.batch_execute(change).await?;
        for sql in ["SELECT v FROM t WHERE id = #", "SELECT v FROM t LIMIT 1", "EXECUTE p(#)", "SELECT coalesce(f(#), '')"] {
            for id in ["1", "2", "3"] {
                let found = outcome(&client, &sql.replace('#', id)).await?;
                ensure!(found == expected, "{sql} after {change}: {found}");
            }
        }
    }
    client.batch_execute("RESET ROLE").await?;
    for columns in 2..6 {
        for _ in 0..3 {
            let rows = client.query_typed("SELECT * FROM t WHERE id = $1", &[(&1, Type::INT4)]).await?;
            ensure!(rows[0].len() == columns, "{rows:?}");
        }
        other.batch_execute(&format!("ALTER TABLE t ADD c{columns} int")).await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn texts_that_differ_in_constants_mean_what_each_would_alone() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    client.batch_execute(TABLE).await?;
    client.batch_execute("CREATE TABLE u (n numeric(4,1), c char(2), d date, s smallint)").await?;
    let constants =
        ["1", "2", "-3", "-2147483648", "3000000000", "1.0", "2.50", "-0.05", "'1'", "'2'", "'x  '", "'it''s'", "'2001-02-03'", "'epoch'"];
    for sql in [
        "SELECT id FROM t WHERE id = #",
        "SELECT id - #, - # FROM t WHERE id = 1",
        "SELECT id FROM t WHERE id IN (#, 4) OR id BETWEEN 8 AND 7 + # ORDER BY 1",
        "SELECT id + # FROM t WHERE id = 1 GROUP BY id + 1",
        "UPDATE t SET v = # WHERE id = 1 RETURNING v",
        "INSERT INTO u (n, s) VALUES (#, #) RETURNING n, s",
        "INSERT INTO u (c) VALUES (#) RETURNING c",
        "INSERT INTO u (d) VALUES (#) RETURNING d",
    ] {
        for sql in constants.map(|constant| sql.replace('#', constant)) {
            // A text with a comment has no template.
            let (found, expected) = (outcome(&client, &sql).await?, outcome(&client, &format!("{sql} -- alone")).await?);
            ensure!(found == expected, "{sql}: {found}, not {expected}");
        }
    }
    quire.stop().await
}

#[tokio::test]
async fn kept_statements_keep_no_time_and_no_deadline() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE SEQUENCE s; SET statement_timeout = '1h'").await?;
    for value in ["100", "200", "300", "400"] {
        ensure!(outcome(&client, "SELECT now() = 'now'").await? == "t");
        client.batch_execute(&format!("SELECT setval('s', {value})")).await?;
        ensure!(outcome(&client, "SELECT last_value FROM s").await? == value);
    }
    client.batch_execute("SET statement_timeout = '100ms'").await?;
    for _ in 0..2 {
        client.batch_execute("SHOW statement_timeout").await?;
        ensure!(outcome(&client, "SELECT pg_sleep(600)").await? == "57014 None");
    }
    quire.stop().await
}
