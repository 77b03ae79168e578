//! Roles and rights, on each way by which a statement reads or writes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use quire_tests::pg::Protocol;
use tokio_postgres::{Client, Config, NoTls};

const PASSWORD: &str = "correct horse battery staple";
/// How many times a privilege is granted and revoked.
const ROUNDS: usize = if cfg!(debug_assertions) { 100 } else { 1000 };
const PATIENCE: Duration = Duration::from_secs(300);

/// Connects as the given role with a password.
async fn enter(address: &str, user: &str, password: &str) -> Result<Client> {
    let (host, port) = address.rsplit_once(':').context("an address is host:port")?;
    let mut config = Config::new();
    config.host(host).port(port.parse()?).user(user).password(password).dbname("quire");
    let (client, connection) = config.connect(NoTls).await.map_err(|error| anyhow::anyhow!("{error:?}"))?;
    tokio::spawn(connection);
    Ok(client)
}

/// Runs a statement, and returns its SQLSTATE if it fails, or "ok".
async fn code(client: &Client, sql: &str) -> Result<String> {
    match client.batch_execute(sql).await {
        Ok(()) => Ok("ok".into()),
        Err(error) => Ok(error.code().with_context(|| format!("{sql}: {error:?}"))?.code().to_string()),
    }
}

/// Statements that access a table's rows, its definition or related objects in every possible way.
const WAYS: &[&str] = &[
    "SELECT * FROM t",
    "SELECT a FROM t WHERE id = 1",
    "SELECT count(*) FROM t",
    "SELECT 1 FROM other WHERE id IN (SELECT id FROM t)",
    "SELECT (SELECT max(a) FROM t)",
    "WITH w AS (SELECT * FROM t) SELECT 1",
    "SELECT * FROM other JOIN t USING (id)",
    "SELECT * FROM other, LATERAL (SELECT a FROM t WHERE t.id = other.id) AS l",
    "TABLE t",
    "SELECT id FROM t WHERE id = 1 FOR UPDATE",
    "SELECT * FROM v",
    "SELECT last_value FROM s",
    "SELECT nextval('s')",
    "SELECT setval('s', 9)",
    "SELECT currval('s')",
    "INSERT INTO t VALUES (7, 7)",
    "INSERT INTO t (id) SELECT id FROM other",
    "INSERT INTO other SELECT id FROM t",
    "INSERT INTO other VALUES (1) ON CONFLICT (id) DO UPDATE SET id = (SELECT max(id) FROM t)",
    "UPDATE t SET a = 7 WHERE id = 1",
    "UPDATE t SET a = 7",
    "UPDATE other SET id = t.id FROM t WHERE t.id = other.id",
    "DELETE FROM t WHERE id = 1",
    "DELETE FROM t",
    "DELETE FROM other USING t WHERE t.id = other.id",
    "MERGE INTO t USING other ON t.id = other.id WHEN MATCHED THEN UPDATE SET a = 1",
    "MERGE INTO other USING t ON t.id = other.id WHEN MATCHED THEN DELETE",
    "WITH gone AS (DELETE FROM t RETURNING id) SELECT count(*) FROM gone",
    "TRUNCATE t",
    "TRUNCATE parent CASCADE",
    "COPY t TO STDOUT",
    "COPY (SELECT * FROM t) TO STDOUT",
    "COPY t FROM STDIN",
    "EXPLAIN SELECT * FROM t",
    "EXPLAIN ANALYZE DELETE FROM t",
    "PREPARE p AS SELECT * FROM t",
    "BEGIN; DECLARE c CURSOR FOR SELECT * FROM t",
    "DECLARE c CURSOR WITH HOLD FOR SELECT * FROM t",
    "BEGIN; LOCK TABLE t IN ACCESS SHARE MODE",
    "CREATE TEMP TABLE copied AS SELECT * FROM t",
    "CREATE TEMP TABLE child (id int REFERENCES parent)",
    "CREATE TABLE mine (a int)",
    "CREATE VIEW mine AS SELECT 1",
    "CREATE SEQUENCE mine",
    "CREATE SCHEMA mine",
    "CREATE INDEX ON t (a)",
    "ALTER TABLE t ADD COLUMN b int",
    "ALTER TABLE t RENAME TO u",
    "ALTER TABLE t ADD CHECK (a < 0)",
    "ALTER INDEX t_pkey RENAME TO u",
    "ALTER TABLE v RENAME TO w",
    "ALTER SEQUENCE s RESTART",
    "ALTER TABLE t OWNER TO app",
    "ALTER SCHEMA public OWNER TO app",
    "ALTER DATABASE quire OWNER TO app",
    "COMMENT ON COLUMN t.a IS 'x'",
    "COMMENT ON SEQUENCE s IS 'x'",
    "DROP TABLE t",
    "DROP VIEW v",
    "DROP SEQUENCE s",
    "DROP INDEX by_a",
    "DROP SCHEMA public CASCADE",
    "GRANT SELECT ON t TO app",
    "CREATE ROLE mine",
    "ALTER ROLE quire PASSWORD 'x'",
    "DROP ROLE other_role",
    "GRANT other_role TO app",
    "SET ROLE quire",
    "SET SESSION AUTHORIZATION quire",
    "REASSIGN OWNED BY quire TO app",
    "ALTER DEFAULT PRIVILEGES FOR ROLE quire GRANT SELECT ON TABLES TO app",
    "SELECT * FROM pg_authid",
    "SELECT passwd FROM pg_shadow",
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'quire'",
];

const SETUP: &str = "
    CREATE TABLE parent (id int PRIMARY KEY);
    CREATE TABLE t (id int PRIMARY KEY REFERENCES parent, a int);
    CREATE INDEX by_a ON t (a);
    CREATE TABLE other (id int PRIMARY KEY);
    CREATE VIEW v AS SELECT * FROM t;
    CREATE SEQUENCE s;
    INSERT INTO parent VALUES (1), (2), (7);
    INSERT INTO t VALUES (1, 1), (2, 2);
    INSERT INTO other VALUES (1);
    CREATE ROLE app LOGIN; CREATE ROLE other_role;
    GRANT ALL ON other TO app;";

#[tokio::test]
async fn a_role_without_rights_is_refused_on_every_way() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute(SETUP).await?;
    let rows = "SELECT (SELECT sum(a) FROM t) || ' ' || (SELECT count(*) FROM t) || ' ' || (SELECT last_value FROM s)";
    let before: String = admin.query_one(rows, &[]).await?.get(0);
    for round in ["first", "after the owner"] {
        for sql in WAYS {
            if round != "first" && sql.starts_with("SELECT") && !sql.contains("val(") && !sql.contains("pg_") {
                // Its plan is kept, and is everybody's.
                ensure!(code(&admin, sql).await? == "ok", "{sql}");
            }
            let app = enter(quire.address(), "app", "").await?;
            let told = code(&app, sql).await?;
            ensure!(told == "42501", "{round}, simple protocol: {sql}: {told}");
            if sql.contains(';') || sql.starts_with("COPY") {
                continue;
            }
            let told = match app.query(*sql, &[]).await {
                Ok(_) => "ok".to_string(),
                Err(error) => error.code().with_context(|| format!("{sql}: {error:?}"))?.code().to_string(),
            };
            ensure!(told == "42501", "{round}, {}: {sql}: {told}", Protocol::Extended.label());
        }
    }
    let after: String = admin.query_one(rows, &[]).await?.get(0);
    ensure!(before == after, "{before} became {after}");
    quire.stop().await
}

#[tokio::test]
async fn refusals_say_what_kind_of_thing_it_is() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute(SETUP).await?;
    admin.batch_execute("CREATE MATERIALIZED VIEW m AS SELECT * FROM t").await?;
    let app = enter(quire.address(), "app", "").await?;
    for (sql, expected) in [
        ("SELECT * FROM t", "permission denied for table t"),
        ("SELECT * FROM v", "permission denied for view v"),
        ("SELECT * FROM m", "permission denied for materialized view m"),
        ("SELECT nextval('s')", "permission denied for sequence s"),
        ("DROP TABLE t", "must be owner of table t"),
        ("DROP VIEW v", "must be owner of view v"),
        ("DROP MATERIALIZED VIEW m", "must be owner of materialized view m"),
        ("REFRESH MATERIALIZED VIEW m", "must be owner of materialized view m"),
        ("DROP SEQUENCE s", "must be owner of sequence s"),
    ] {
        let error = app.batch_execute(sql).await.err().with_context(|| format!("{sql} is allowed"))?;
        let told = error.as_db_error().map(|error| error.message().to_string()).unwrap_or_default();
        ensure!(told == expected, "{sql}: {told}");
    }
    quire.stop().await
}

#[tokio::test]
async fn a_right_that_is_taken_away_is_gone_everywhere_at_once() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let admin = quire.connect_to(0).await?;
    admin.batch_execute("CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 0); CREATE ROLE app LOGIN").await?;
    let address = quire.addresses().get(1).context("there are two compute nodes")?.clone();
    let app = enter(&address, "app", "").await?;
    admin.batch_execute("GRANT ALL ON t TO app").await?;
    // Statements that are prepared run without a plan, and an INSERT on a snapshot that is at hand.
    let read = app.prepare("SELECT a FROM t WHERE id = $1").await?;
    let scan = app.prepare("SELECT sum(a) FROM t").await?;
    let update = app.prepare("UPDATE t SET a = a + 1 WHERE id = $1").await?;
    let insert = app.prepare("INSERT INTO t VALUES ($1, 0)").await?;
    let rounds = async {
        for round in 0..ROUNDS {
            admin.batch_execute("GRANT ALL ON t TO app").await?;
            app.query_one(&read, &[&1]).await.context("after GRANT")?;
            admin.batch_execute("REVOKE ALL ON t FROM app").await?;
            let denied = match round % 4 {
                0 => app.query(&read, &[&1]).await.err(),
                1 => app.query(&scan, &[]).await.err(),
                2 => app.execute(&update, &[&1]).await.err(),
                _ => app.execute(&insert, &[&(i32::try_from(round)? + 2)]).await.err(),
            };
            let denied = denied.with_context(|| format!("round {round}: a statement after REVOKE succeeds"))?;
            ensure!(denied.code().is_some_and(|code| code.code() == "42501"), "round {round}: {denied:?}");
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, rounds).await.context("it takes too long")??;
    // A transaction that is under way when it happens is refused where it commits.
    admin.batch_execute("GRANT ALL ON t TO app").await?;
    app.batch_execute("BEGIN; INSERT INTO t VALUES (-1, 0)").await?;
    admin.batch_execute("REVOKE INSERT ON t FROM app").await?;
    ensure!(code(&app, "COMMIT").await? == "42501");
    // And one that reads an old snapshot has the rights of now.
    app.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t").await?;
    admin.batch_execute("REVOKE ALL ON t FROM app").await?;
    ensure!(code(&app, "SELECT * FROM t").await? == "42501");
    app.batch_execute("ROLLBACK").await?;
    let rows: i64 = admin.query_one("SELECT count(*) FROM t", &[]).await?.get(0);
    ensure!(rows == 1, "{rows} rows");
    quire.stop().await
}

#[tokio::test]
async fn roles_log_in_with_their_passwords() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let address = quire.address().to_string();
    let admin = quire.connect().await?;
    let attempt = async |user: &str, password: &str| match enter(&address, user, password).await {
        Ok(client) => client.query_one("SELECT current_user::text", &[]).await.map(|row| row.get::<_, String>(0)).map_err(Into::into),
        Err(error) => {
            let text = error.to_string();
            let start = text.find("SqlState(").or_else(|| text.find("code: ")).unwrap_or_default();
            anyhow::Ok(text[start..].chars().take(24).collect())
        }
    };
    let is_refused = |told: &str| told.contains("E28P01") || told.contains("28P01");
    admin
        .batch_execute(&format!(
            "CREATE USER app PASSWORD '{PASSWORD}';
             CREATE ROLE nobody;
             CREATE USER late PASSWORD '{PASSWORD}' VALID UNTIL '2020-01-01';
             CREATE USER bare;
             ALTER ROLE app SET statement_timeout = '7s'"
        ))
        .await?;
    ensure!(attempt("app", PASSWORD).await? == "app");
    ensure!(is_refused(&attempt("app", "wrong").await?), "{}", attempt("app", "wrong").await?);
    ensure!(is_refused(&attempt("late", PASSWORD).await?));
    ensure!(attempt("bare", "").await? == "bare", "nobody has asked for passwords of all");
    ensure!(!is_refused(&attempt("nobody", "").await?) && attempt("nobody", "").await? != "nobody");
    let app = enter(&address, "app", PASSWORD).await?;
    let timeout: String = app.query_one("SHOW statement_timeout", &[]).await?.get(0);
    ensure!(timeout == "7s", "{timeout}");
    // Once the first role has a password, everybody needs one.
    admin.batch_execute(&format!("ALTER ROLE quire PASSWORD '{PASSWORD}'")).await?;
    ensure!(is_refused(&attempt("bare", "").await?) && is_refused(&attempt("nobody at all", "x").await?));
    ensure!(attempt("quire", PASSWORD).await? == "quire" && is_refused(&attempt("quire", "x").await?));
    // It holds over a restart, and the text of no statement gives it away.
    let shown: String = admin.query_one("SELECT string_agg(query, ' ') FROM pg_stat_activity", &[]).await?.get(0);
    ensure!(!shown.contains(PASSWORD), "{shown}");
    admin.batch_execute(&format!("CREATE USER broken PASSWORD '{PASSWORD}' NOTHING")).await.err().context("it is no statement")?;
    admin.batch_execute("ALTER ROLE quire PASSWORD NULL").await?;
    quire.stop().await?;
    quire.restart().await?;
    ensure!(attempt("app", PASSWORD).await? == "app" && is_refused(&attempt("app", "wrong").await?));
    quire.stop().await?;
    ensure!(!quire.process().log()?.contains(PASSWORD), "the log has a password");
    Ok(())
}
