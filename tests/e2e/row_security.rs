//! Policies on several compute nodes, and on ways to a table's rows that SQL tests do not take.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use quire_tests::{Quire, blocked};
use tokio_postgres::{Client, Config, NoTls};

/// How many times the test changes a row-level security policy.
const ROUNDS: i32 = if cfg!(debug_assertions) { 50 } else { 300 };
const PATIENCE: Duration = Duration::from_secs(300);

const SETUP: &str = "
    CREATE TABLE t (id int PRIMARY KEY, a int, word text);
    INSERT INTO t SELECT i, i % 10, CASE WHEN i % 10 = 0 THEN i::text ELSE 'secret' END FROM generate_series(0, 999) i;
    CREATE ROLE app LOGIN;
    GRANT ALL ON t TO app;
    CREATE POLICY some ON t USING (a = 0);
    ALTER TABLE t ENABLE ROW LEVEL SECURITY;";

/// Connects as the role `app`, to which the policies apply.
async fn enter(address: &str) -> Result<Client> {
    let (host, port) = address.rsplit_once(':').context("an address is host:port")?;
    let (client, connection) = Config::new().host(host).port(port.parse()?).user("app").dbname("quire").connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn count(client: &Client, sql: &str) -> Result<i64> {
    Ok(client.query_one(sql, &[]).await?.get(0))
}

async fn code(client: &Client, sql: &str) -> Result<String> {
    match client.batch_execute(sql).await {
        Ok(()) => Ok("ok".into()),
        Err(error) => Ok(error.code().with_context(|| format!("{sql}: {error:?}"))?.code().to_string()),
    }
}

#[tokio::test]
async fn a_changed_policy_holds_everywhere_at_once() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let admin = quire.connect_to(0).await?;
    admin.batch_execute(SETUP).await?;
    let app = enter(quire.addresses().get(1).context("there are two compute nodes")?).await?;
    let by_key = app.prepare("SELECT a FROM t WHERE id = $1").await?;
    let insert = app.prepare("INSERT INTO t VALUES ($1, $2)").await?;
    let rounds = async {
        for round in 0..ROUNDS {
            let shown = round % 10;
            admin.batch_execute(&format!("ALTER POLICY some ON t USING (a = {shown})")).await?;
            let hidden = (shown + 1) % 10;
            match round % 4 {
                0 => ensure!(app.query(&by_key, &[&hidden]).await?.is_empty(), "round {round}: a hidden row by its key"),
                1 => ensure!(count(&app, "SELECT max(a)::int8 FROM t").await? == i64::from(shown), "round {round}: other rows"),
                2 => ensure!(
                    app.execute("UPDATE t SET word = word WHERE id = $1", &[&hidden]).await? == 0,
                    "round {round}: a hidden row changes"
                ),
                _ => {
                    let error = app.execute(&insert, &[&(round + 5000), &hidden]).await.err();
                    let error = error.with_context(|| format!("round {round}: a row that the policy forbids"))?;
                    ensure!(error.code().is_some_and(|code| code.code() == "42501"), "round {round}: {error:?}");
                }
            }
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, rounds).await.context("it takes too long")??;

    // What was written under the old policy is not committed under the new one: the change of the policy waits.
    admin.batch_execute("ALTER POLICY some ON t USING (a = 1)").await?;
    app.batch_execute("BEGIN; INSERT INTO t VALUES (-1, 1)").await?;
    let altered = blocked(&admin, "ALTER POLICY some ON t USING (a = 2)", &app).await?;
    app.batch_execute("COMMIT").await?;
    altered.rows().await?;
    ensure!(count(&app, "SELECT max(a)::int8 FROM t").await? == 2);
    // An old snapshot is read by the policies of now.
    app.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 FROM pg_class LIMIT 1").await?;
    admin.batch_execute("DELETE FROM t WHERE a = 3; ALTER POLICY some ON t USING (a = 3)").await?;
    ensure!(count(&app, "SELECT max(a)::int8 FROM t").await? == 3);
    app.batch_execute("COMMIT").await?;
    // Who was exempt when it wrote must be when it commits.
    admin.batch_execute("ALTER ROLE app BYPASSRLS").await?;
    app.batch_execute("BEGIN; INSERT INTO t VALUES (-2, 1)").await?;
    admin.batch_execute("ALTER ROLE app NOBYPASSRLS").await?;
    ensure!(code(&app, "COMMIT").await? == "42501");
    quire.stop().await
}

#[tokio::test]
async fn what_is_hidden_comes_out_on_no_other_way() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute(SETUP).await?;
    admin.batch_execute("CREATE MATERIALIZED VIEW kept AS SELECT word FROM t; ALTER TABLE kept OWNER TO app").await?;
    let app = enter(quire.address()).await?;
    for copy in ["COPY t TO STDOUT", "COPY t (word) TO STDOUT", "COPY (SELECT word::int FROM t WHERE word::int >= 0) TO STDOUT"] {
        let parts: Vec<_> = app.copy_out(copy).await?.try_collect().await?;
        let text = String::from_utf8(parts.concat())?;
        ensure!(text.lines().count() == 100 && !text.contains("secret"), "{copy}: {text}");
    }
    ensure!(code(&app, "COPY t FROM STDIN").await? == "0A000");
    for plan in ["EXPLAIN ANALYZE SELECT * FROM t WHERE word::int >= 0", "EXPLAIN ANALYZE UPDATE t SET a = a WHERE word::int >= 0"] {
        ensure!(code(&app, plan).await? == "ok", "{plan}");
    }
    // What an error would show of a row may be hidden.
    let taken = app.batch_execute("INSERT INTO t VALUES (1, 0)").await.err().context("a hidden row has the key")?;
    let taken = taken.as_db_error().context("the server says so")?;
    ensure!(taken.code().code() == "23505" && taken.detail().is_none(), "{taken:?}");
    // It is filled as its owner sees the table.
    ensure!(count(&app, "SELECT count(*) FROM kept").await? == 1000);
    app.batch_execute("REFRESH MATERIALIZED VIEW kept").await?;
    ensure!(count(&app, "SELECT count(*) FROM kept").await? == 100);
    // The rows of a cursor are chosen when it is declared, for who declares it.
    app.batch_execute("BEGIN; DECLARE c CURSOR FOR SELECT word::int FROM t").await?;
    ensure!(app.query("FETCH ALL FROM c", &[]).await?.len() == 100);
    app.batch_execute("COMMIT").await?;
    quire.stop().await
}

#[tokio::test]
async fn policies_of_parents_hold_for_partitions_and_children() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let admin = quire.connect_to(0).await?;
    let tables = "
        CREATE ROLE app LOGIN;
        CREATE TABLE parted (id int, tenant int) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
        CREATE TABLE high (tenant int, id int);
        ALTER TABLE parted ATTACH PARTITION high DEFAULT;
        INSERT INTO parted VALUES (1, 1), (2, 2), (11, 1), (12, 2);
        CREATE TABLE parent AS SELECT * FROM low;
        CREATE TABLE child (note text) INHERITS (parent);
        INSERT INTO child SELECT id, tenant FROM high;";
    admin.batch_execute(tables).await?;
    let app = enter(&quire.addresses()[0]).await?;
    for t in ["parted", "parent"] {
        admin
            .batch_execute(&format!(
                "GRANT ALL ON {t} TO app; CREATE POLICY own ON {t} USING (tenant = 1); ALTER TABLE {t} ENABLE ROW LEVEL SECURITY"
            ))
            .await?;
        for programs in ["on", "off"] {
            app.batch_execute(&format!("SET quire.row_programs = {programs}")).await?;
            ensure!(count(&app, &format!("SELECT count(*) FROM {t} WHERE 1 / (2 - tenant) = 1")).await? == 2);
            ensure!(code(&app, &format!("INSERT INTO {t} VALUES (3, 2)")).await? == "42501");
            ensure!(code(&app, &format!("UPDATE {t} SET tenant = 2, id = 3 WHERE id > 10")).await? == "42501");
            ensure!(app.execute(&format!("UPDATE {t} SET id = id + 5"), &[]).await? == 2);
        }
        ensure!(app.execute(&format!("DELETE FROM {t}"), &[]).await? == 2);
        ensure!(count(&admin, &format!("SELECT sum(id) FROM {t}")).await? == 14);
    }
    Ok(())
}
