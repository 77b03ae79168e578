//! A database is dropped once at its `quire.expires_at`, and only if that is still its expiry.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Quire, lines, until_lines};
use tokio_postgres::Client;

use crate::peers::named;
use crate::undo::each;

const DROPPED: &str = "SELECT datname FROM quire_history WHERE event = 'drop database' ORDER BY lsn";

pub(super) async fn set_expiry(client: &Client, database: &str, expiry: &str) -> Result<()> {
    Ok(client.batch_execute(&format!("ALTER DATABASE {database} SET quire.expires_at = '{expiry}'")).await?)
}

pub(super) async fn until_dropped(client: &Client, database: &str) -> Result<()> {
    until_lines(client, &format!("SELECT count(*) FROM pg_database WHERE datname = '{database}'"), &["0"]).await
}

#[tokio::test]
async fn an_expired_database_goes_with_its_sessions_and_a_rewind_brings_it_back() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(3).start().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    quire.connect_in(0, "shop").await?.batch_execute("CREATE TABLE t AS SELECT 1 AS n").await?;
    let mut sessions = vec![];
    for node in 0..3 {
        let session = quire.connect_in(node, "shop").await?;
        session.batch_execute("BEGIN; INSERT INTO t VALUES (2)").await?;
        sessions.push(session);
    }
    set_expiry(&admin, "shop", "+1 s").await?;
    until_dropped(&admin, "shop").await?;
    until_lines(&admin, "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop'", &["0"]).await?;
    for session in sessions {
        ensure!(session.batch_execute("COMMIT").await.is_err(), "a session outlives its database");
    }
    assert_eq!(lines(&admin, DROPPED).await?, ["shop"]);

    // At this point the database had its expiry.
    let before = lines(&admin, "SELECT lsn - 1 FROM quire_history WHERE event = 'drop database'").await?.concat();
    admin.batch_execute(&format!("REWIND DATABASE shop TO 'lsn {before}'")).await?;
    assert_eq!(lines(&admin, "SELECT expires_at FROM quire_databases WHERE datname = 'shop'").await?, ["NULL"]);
    assert_eq!(lines(&quire.connect_in(2, "shop").await?, "TABLE t").await?, ["1"]);

    // This expiry passes while no node runs.
    set_expiry(&admin, "shop", "+1 s").await?;
    drop(admin);
    quire.stop().await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    quire.restart().await?;
    let admin = quire.connect().await?;
    until_dropped(&admin, "shop").await?;
    assert_eq!(lines(&admin, DROPPED).await?, ["shop", "shop"]);
    Ok(())
}

#[tokio::test]
async fn a_node_that_stood_still_drops_nothing_by_an_old_expiry() -> Result<()> {
    let mut cluster = named(2).allow_log("\"level\":\"WARN\"").start().await?;
    let paused = cluster.connect(0).await?;
    let other = cluster.connect(1).await?;
    each(&paused, &["CREATE DATABASE reprieved", "CREATE DATABASE renewed", "CREATE DATABASE doomed"]).await?;
    for database in ["reprieved", "renewed"] {
        set_expiry(&paused, database, "+3 s").await?;
    }
    // By then each node tries the drop, also the one that only takes over.
    let overdue = lines(&paused, "SELECT max(expires_at) + interval '3 s' FROM quire_databases").await?.concat();
    cluster.compute(0).pause()?;
    for database in ["reprieved", "renewed"] {
        set_expiry(&other, database, "+1 day").await?;
    }
    each(&other, &["DROP DATABASE renewed", "CREATE DATABASE renewed", &format!("SELECT pg_sleep_until('{overdue}')")]).await?;
    cluster.compute(0).resume()?;

    // The node that stood still is left to drop this database, which shows that it is through with the other two.
    set_expiry(&other, "doomed", "+1 s").await?;
    drop(other);
    cluster.compute(1).stop().await?;
    let client = cluster.connect(0).await?;
    until_dropped(&client, "doomed").await?;
    assert_eq!(lines(&client, DROPPED).await?, ["renewed", "doomed"]);
    let kept = "SELECT datname, expires_at > now() FROM quire_databases WHERE datname IN ('renewed', 'reprieved') ORDER BY 1";
    assert_eq!(lines(&client, kept).await?, ["renewed|NULL", "reprieved|t"]);
    Ok(())
}
