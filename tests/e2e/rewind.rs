//! REWIND DATABASE changes what a database holds, and nothing else of it.

use std::time::Duration;

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::branches::{ORDERS, SUM, WHOLE};
use crate::undo::{each, point};

const PROPERTIES: &str = "SELECT datdba::regrole, datacl, datconnlimit, shobj_description(oid, 'pg_database') FROM pg_database
    WHERE datname = 'shop'";
const KEPT: [&str; 1] = ["dev|{=T/dev,dev=CTc/dev}|50|the shop"];

/// Returns the statement that rewinds the database `shop` to the point in the clause `as_of`.
fn rewind_to(as_of: &str) -> String {
    as_of.replace("AS OF", "REWIND DATABASE shop TO")
}

/// Creates the database `shop`, owned by the role `dev`. Returns a superuser's session in `postgres`, and the point at which `shop` is
/// intact.
async fn shop(quire: &Quire) -> Result<(Client, String)> {
    let admin = quire.connect_in(0, "postgres").await?;
    let properties = "REVOKE CONNECT ON DATABASE shop FROM PUBLIC; COMMENT ON DATABASE shop IS 'the shop';
        ALTER DATABASE shop SET timezone = 'Europe/Berlin'; ALTER DATABASE shop SET quire.iceberg = on";
    let roles = "CREATE ROLE dev LOGIN CREATEDB; CREATE ROLE other LOGIN CREATEDB; CREATE ROLE quire_read_history ROLE other";
    each(&admin, &[roles, "CREATE DATABASE shop OWNER dev CONNECTION LIMIT 50", properties]).await?;
    let dev = connect_with(quire.address(), "user=dev dbname=shop").await?;
    dev.batch_execute("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO other").await?;
    each(&dev, ORDERS).await?;
    let before = point(&dev).await?;
    dev.batch_execute("REVOKE SELECT ON orders FROM other; UPDATE orders SET n = 0; CREATE TABLE wrong (n int)").await?;
    drop(dev);
    Ok((admin, before))
}

/// Checks that the rewound database has its earlier rows, and that its other properties are unchanged.
async fn is_mended(quire: &Quire) -> Result<()> {
    assert!(connect_with(quire.address(), "user=other dbname=shop").await.is_err());
    let dev = connect_with(quire.address(), "user=dev dbname=shop").await?;
    assert_eq!(lines(&dev, PROPERTIES).await?, KEPT);
    assert_eq!(lines(&dev, SUM).await?, WHOLE);
    assert_eq!(lines(&dev, "SHOW timezone").await?, ["Europe/Berlin"]);
    let new = "BEGIN; CREATE SCHEMA new; CREATE TABLE wrong (n int); SELECT has_table_privilege('other', 'wrong', 'SELECT'); ROLLBACK";
    assert_eq!(lines(&dev, new).await?, ["t"]);
    until_lines(&dev, "SELECT tablename, state FROM quire_iceberg", &["orders|published"]).await
}

/// Checks that the tables which a rewind replaced can be read and cloned at the point in the clause `as_of`.
async fn has_in_history(client: &Client, as_of: &str) -> Result<()> {
    let replaced = "SELECT tablename FROM quire_history WHERE event = 'drop' ORDER BY 1";
    assert_eq!(lines(client, replaced).await?, ["orders", "wrong"]);
    client.batch_execute(&as_of.replace("AS OF", "SET quire.as_of =")).await?;
    assert_eq!(lines(client, SUM).await?, ["49998|0"]);
    assert_eq!(lines(client, "SELECT count(*) FROM wrong").await?, ["0"]);
    each(client, &["RESET quire.as_of", &format!("CREATE TABLE replaced CLONE orders {as_of}")]).await?;
    assert_eq!(lines(client, "SELECT count(*), sum(n) FROM replaced").await?, ["49998|0"]);
    Ok(client.batch_execute("DROP TABLE replaced").await?)
}

#[tokio::test]
async fn the_undo_of_a_migration_keeps_all_of_the_database_itself() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).seal_age(Duration::from_secs(3600)).start().await?;
    let (admin, before) = shop(&quire).await?;
    let elsewhere = quire.connect_in(1, "shop").await?;
    let broken = point(&elsewhere).await?;
    assert_eq!(lines(&elsewhere, SUM).await?, ["49998|0"]);
    admin.batch_execute(&rewind_to(&before)).await?;
    assert_eq!(lines(&elsewhere, SUM).await?, WHOLE);
    assert_eq!(lines(&elsewhere, "SELECT has_table_privilege('other', 'orders', 'SELECT')").await?, ["f"]);
    has_in_history(&elsewhere, &broken).await?;
    is_mended(&quire).await?;
    quire.kill9()?;
    quire.restart().await?;
    is_mended(&quire).await?;

    let admin = quire.connect_in(0, "postgres").await?;
    admin.batch_execute(&rewind_to(&broken)).await?;
    assert_eq!(lines(&quire.connect_in(0, "shop").await?, SUM).await?, ["49998|0"]);
    Ok(())
}

#[tokio::test]
async fn a_write_that_is_open_during_a_rewind_can_be_retried() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let (admin, before) = shop(&quire).await?;
    let writer = connect_with(&quire.addresses()[1], "user=dev dbname=shop").await?;
    let write = "BEGIN; INSERT INTO orders VALUES (0, 1)";
    writer.batch_execute(write).await?;
    admin.batch_execute(&rewind_to(&before)).await?;
    assert_eq!(sqlstate(&writer, "COMMIT").await?, "40001");
    assert_eq!(lines(&writer, SUM).await?, WHOLE);
    each(&writer, &[write, "COMMIT"]).await?;
    assert_eq!(lines(&writer, "SELECT n FROM orders WHERE id = 0").await?, ["1"]);
    Ok(())
}

#[tokio::test]
async fn a_rewind_gives_out_no_value_of_a_sequence_again() -> Result<()> {
    const SEQUENCES: [&str; 8] = ["up", "down", "unused", "restarted", "dropped", "renamed", "t_id_seq", "gone_id_seq"];
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let admin = quire.connect_in(0, "postgres").await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    // Returns the greatest magnitude among the next values of each sequence.
    let draw = async |node: usize, count: u32| {
        let client = quire.connect_in(node, "shop").await?;
        let mut furthest = vec![];
        for name in SEQUENCES {
            let sql = format!("SELECT max(abs(nextval('{name}'))) FROM generate_series(1, {count})");
            furthest.push(lines(&client, &sql).await?.concat().parse::<i64>()?);
        }
        anyhow::Ok(furthest)
    };
    let objects = "CREATE SEQUENCE up; CREATE SEQUENCE down INCREMENT -1; CREATE SEQUENCE unused; CREATE SEQUENCE restarted;
        CREATE SEQUENCE dropped; CREATE SEQUENCE renamed; CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY);
        CREATE TABLE gone (id serial)";
    let first = "SELECT nextval('up'), nextval('down'); INSERT INTO t DEFAULT VALUES";
    each(&quire.connect_in(0, "shop").await?, &[objects, first]).await?;
    let rewind = rewind_to(&point(&quire.connect_in(0, "shop").await?).await?);
    let mistakes = "ALTER SEQUENCE restarted RESTART; DROP SEQUENCE dropped; ALTER SEQUENCE renamed RENAME TO other;
        TRUNCATE t RESTART IDENTITY; DROP TABLE gone";
    for (node, mistake, drops) in [(0, mistakes, false), (1, "SELECT", false), (1, mistakes, true), (0, "SELECT", true)] {
        let used = draw(node, 200).await?;
        quire.connect_in(node, "shop").await?.batch_execute(mistake).await?;
        if drops {
            admin.batch_execute("DROP DATABASE shop").await?;
        }
        admin.batch_execute(&rewind).await?;
        for ((next, used), name) in draw(0, 1).await?.into_iter().zip(used).zip(SEQUENCES) {
            assert!(next > used, "{name} gives {next} after {used}, in the round with {mistake} on node {node}");
        }
    }
    // Values that the rewinding node has only reserved are not lost.
    quire.connect_in(0, "shop").await?.batch_execute("CREATE SEQUENCE small MAXVALUE 5; INSERT INTO t DEFAULT VALUES").await?;
    let rewind = rewind_to(&point(&quire.connect_in(0, "shop").await?).await?);
    let next = async || lines(&quire.connect_in(0, "shop").await?, "SELECT nextval('small')").await;
    assert_eq!(next().await?, ["1"]);
    admin.batch_execute(&rewind).await?;
    assert_eq!(next().await?, ["2"]);
    Ok(())
}

#[tokio::test]
async fn a_dropped_database_comes_back_as_it_was() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, before) = shop(&quire).await?;
    let rewind = rewind_to(&before);
    each(&admin, &["DROP DATABASE shop", "GRANT quire_read_history TO dev"]).await?;
    assert_eq!(sqlstate(&connect_with(quire.address(), "user=other dbname=postgres").await?, &rewind).await?, "42501");
    // Only a superuser publishes a database.
    connect_with(quire.address(), "user=dev dbname=postgres").await?.batch_execute(&rewind).await?;
    assert_eq!(lines(&quire.connect_in(0, "shop").await?, "SHOW quire.iceberg").await?, ["off"]);
    each(&admin, &["DROP DATABASE shop", &rewind]).await?;
    is_mended(&quire).await
}

#[tokio::test]
async fn a_rewind_needs_the_rights_of_a_branch_of_an_earlier_point() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, before) = shop(&quire).await?;
    let (dev, rewind) = (connect_with(quire.address(), "user=dev dbname=postgres").await?, rewind_to(&before));
    assert_eq!(sqlstate(&connect_with(quire.address(), "user=other dbname=postgres").await?, &rewind).await?, "42501");
    assert_eq!(sqlstate(&dev, &rewind).await?, "42501");
    admin.batch_execute("GRANT quire_read_history TO dev; ALTER ROLE dev NOCREATEDB").await?;
    assert_eq!(sqlstate(&dev, &rewind).await?, "42501");
    admin.batch_execute("ALTER ROLE dev CREATEDB").await?;

    // The owner of a database does not bring back what another role has dropped.
    let inside = quire.connect_in(0, "shop").await?;
    inside.batch_execute("CREATE TABLE secret AS SELECT 1 AS n").await?;
    let with_secret = rewind_to(&point(&inside).await?);
    inside.batch_execute("DROP TABLE secret").await?;
    for (client, sql, code) in [
        (&dev, with_secret.as_str(), "42501"),
        (&inside, &rewind, "55006"),
        (&admin, &rewind, "55006"),
        (&admin, "REWIND DATABASE shop TO 'lsn 1'", "3D000"),
        (&admin, &rewind.replace("shop", "nowhere"), "3D000"),
        (&admin, "REWIND DATABASE shop TO 'soon'", "22023"),
        (&admin, "REWIND DATABASE shop", "42601"),
        (&inside, &format!("BEGIN; {rewind}"), "25001"),
    ] {
        assert_eq!(sqlstate(client, sql).await?, code, "{sql}");
    }
    drop(inside);
    dev.batch_execute(&rewind).await?;
    is_mended(&quire).await
}
