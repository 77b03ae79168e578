//! A database that has reached its `quire.size_limit` takes no more rows, and can still be read and emptied.

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use quire_tests::{Cluster, Quire, connect_with, lines, sqlstate};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::copy::copy_in;
use crate::undo::each;

const TABLES: &str = "CREATE TABLE filler (v text); CREATE SEQUENCE numbers;
    CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot SELECT i, 0 FROM generate_series(1, 20) i";
/// A statement that adds 1,000 rows with 64 random digits each.
const FILL: &str = "INSERT INTO filler SELECT md5(random()::text) || md5(random()::text) FROM generate_series(1, 1000)";
/// The most runs of [`FILL`] that fit into 1 MB, at half a byte for each digit.
const FILLS_MAX: usize = 33;
const INSERT: &str = "INSERT INTO hot SELECT max(id) + 1, 0 FROM hot";
const FULL: &str = "53100";

async fn set_limit(admin: &Client, limit: &str) -> Result<()> {
    Ok(admin.batch_execute(&format!("ALTER DATABASE shop SET quire.size_limit = '{limit}'")).await?)
}

/// Runs [`FILL`] in these sessions in turn until it is refused, and returns the number of rows that were taken.
async fn fill(clients: [&Client; 2]) -> Result<usize> {
    for (fills, client) in clients.iter().cycle().take(FILLS_MAX + 1).enumerate() {
        if let Err(error) = client.batch_execute(FILL).await {
            ensure!(error.code() == Some(&SqlState::DISK_FULL), "{error:?}");
            return Ok(1000 * fills);
        }
    }
    bail!("the database never fills up")
}

async fn check_writes_are_refused(client: &Client) -> Result<()> {
    for sql in [INSERT, "UPDATE hot SET n = 1 WHERE id = 1", "CREATE TABLE copied AS TABLE hot", "CREATE TABLE cloned CLONE filler"] {
        assert_eq!(sqlstate(client, sql).await?, FULL, "{sql}");
    }
    each(client, &["BEGIN", INSERT]).await?;
    assert_eq!(sqlstate(client, "COMMIT").await?, FULL);
    // So many rows become a segment before the commit.
    let copied = copy_in(client, "COPY filler FROM STDIN", "row\n".repeat(20_000)).await.err().context("COPY succeeds")?;
    assert_eq!(copied.code(), Some(&SqlState::DISK_FULL));
    assert_eq!(lines(client, "SELECT count(*), sum(n), to_regclass('copied'), to_regclass('cloned') FROM hot").await?, ["20|0|NULL|NULL"]);
    Ok(())
}

/// Checks that a DELETE succeeds although it may share its transaction with the refused UPDATEs of other sessions.
async fn check_deletes_among_updates(quire: &Quire) -> Result<()> {
    const DELETER: usize = 8;
    let mut sessions = vec![];
    for number in 0..17 {
        let client = quire.connect_in(0, "shop").await?;
        let sql = if number == DELETER { "DELETE FROM hot WHERE id = $1" } else { "UPDATE hot SET n = n + 1 WHERE id = $1" };
        let statement = client.prepare(sql).await?;
        sessions.push((client, statement));
    }
    for id in 1..=10_i32 {
        let runs = sessions.iter().map(|(client, statement)| async move { client.execute(statement, &[&id]).await });
        let mut outcomes = join_all(runs).await;
        assert_eq!(outcomes.remove(DELETER)?, 1);
        for outcome in outcomes {
            match outcome {
                Ok(rows) => assert_eq!(rows, 0),
                Err(error) => ensure!(error.code() == Some(&SqlState::DISK_FULL), "{error:?}"),
            }
        }
    }
    Ok(())
}

/// Checks that each branch of the full database is full, until it gives up its own rows.
async fn check_branches(quire: &Quire, admin: &Client) -> Result<()> {
    for (name, remedy) in [("truncated", "TRUNCATE filler"), ("dropped", "DROP TABLE filler")] {
        admin.batch_execute(&format!("CREATE DATABASE {name} TEMPLATE shop")).await?;
        let branch = quire.connect_in(1, name).await?;
        assert_eq!(sqlstate(&branch, INSERT).await?, FULL);
        each(&branch, &[remedy, INSERT]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_full_database_refuses_only_what_makes_it_grow() -> Result<()> {
    // A seal would change the size.
    let quire = Quire::builder().compute_nodes(2).flag("--seal-age", "1h").start().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    let one = quire.connect_in(0, "shop").await?;
    let two = quire.connect_in(1, "shop").await?;
    one.batch_execute(TABLES).await?;
    set_limit(&admin, "1MB").await?;
    let rows = fill([&one, &two]).await?;
    let bytes: u64 = lines(&admin, "SELECT pg_database_size('shop')").await?.concat().parse()?;
    ensure!((800 << 10..=1 << 20).contains(&bytes), "{rows} rows have {bytes} bytes");

    // With this limit there is no room for a single row either.
    set_limit(&admin, "512kB").await?;
    for client in [&one, &two] {
        check_writes_are_refused(client).await?;
        assert_eq!(lines(client, "SELECT count(*) FROM filler").await?, [rows.to_string()]);
    }
    each(&two, &["DELETE FROM hot WHERE id = 20", "CREATE TABLE empty (n int)", "SELECT nextval('numbers')"]).await?;
    each(&admin, &[TABLES, FILL]).await?;
    check_deletes_among_updates(&quire).await?;
    check_branches(&quire, &admin).await?;
    assert_eq!(sqlstate(&two, INSERT).await?, FULL);

    set_limit(&admin, "2MB").await?;
    two.batch_execute(INSERT).await?;
    set_limit(&admin, "512kB").await?;
    assert_eq!(sqlstate(&two, INSERT).await?, FULL);
    admin.batch_execute("ALTER DATABASE shop RESET quire.size_limit").await?;
    two.batch_execute(INSERT).await?;
    assert_eq!(lines(&one, "SELECT count(*), sum(n) FROM hot").await?, ["11|0"]);
    Ok(())
}

#[tokio::test]
async fn a_new_leader_keeps_the_limit() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log("\"level\":\"WARN\"").start().await?;
    let admin = cluster.connect(0).await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    let shop = connect_with(&cluster.addresses()[0], "dbname=shop").await?;
    each(&shop, &[TABLES, FILL]).await?;
    set_limit(&admin, "24kB").await?;
    assert_eq!(sqlstate(&shop, INSERT).await?, FULL);
    let (leader, _) = cluster.leader_and_follower().await?;
    cluster.storage(leader).kill9()?;
    assert_eq!(sqlstate(&shop, INSERT).await?, FULL);
    each(&shop, &["TRUNCATE filler", INSERT]).await
}
