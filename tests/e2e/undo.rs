//! CLONE, UNDROP, and `quire_history`, which tells what there is to undo.

use anyhow::{Context, Result};
use quire_tests::{Quire, connect_with, lines, sqlstate};
use tokio_postgres::Client;

use crate::branches::{ORDERS, SUM, WHOLE};

/// Runs each text as a transaction of its own.
pub(super) async fn each(client: &Client, texts: &[&str]) -> Result<()> {
    for sql in texts {
        client.batch_execute(sql).await.with_context(|| sql.to_string())?;
    }
    Ok(())
}

/// Returns an AS OF clause for the latest commit in `quire_history`.
pub(super) async fn point(client: &Client) -> Result<String> {
    Ok(format!("AS OF 'lsn {}'", lines(client, "SELECT max(lsn) FROM quire_history").await?.concat()))
}

#[tokio::test]
async fn a_bad_update_is_found_in_the_history_and_mended_from_a_clone() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    each(&client, ORDERS).await?;
    let before = point(&client).await?;
    client.batch_execute("UPDATE orders SET n = 0").await?;
    let events = lines(&client, "SELECT event, inserted, deleted FROM quire_history WHERE tablename = 'orders' ORDER BY lsn").await?;
    assert_eq!(events, ["create|0|0", "write|50000|0", "write|10|10", "write|0|2", "write|49998|49998"]);
    each(&client, &[&format!("CREATE TABLE old CLONE orders {before}"), "UPDATE orders SET n = old.n FROM old WHERE old.id = orders.id"])
        .await?;
    assert_eq!(lines(&client, SUM).await?, WHOLE);
    // The clone has a key and a sequence of its own.
    client.batch_execute("DROP TABLE orders").await?;
    assert_eq!(lines(&client, "INSERT INTO old (n) VALUES (1) RETURNING id").await?, ["50001"]);
    for (sql, code) in [
        ("INSERT INTO old VALUES (777, 1)", "23505"),
        ("CREATE TABLE old CLONE old", "42P07"),
        ("CREATE TABLE x CLONE orders", "42P01"),
        ("CREATE TABLE x CLONE old AS OF 'lsn 1'", "42P01"),
        ("CREATE TABLE x CLONE old AS OF 'soon'", "22023"),
        ("CREATE DATABASE x TEMPLATE quire AS OF '2020-01-01'", "72000"),
        ("BEGIN; CREATE TABLE x CLONE old", "25001"),
    ] {
        assert_eq!(sqlstate(&client, sql).await?, code, "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn a_dropped_table_comes_back_with_all_that_belongs_to_it() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let around = "CREATE TABLE kinds (n int PRIMARY KEY); INSERT INTO kinds VALUES (1), (2); ALTER TABLE orders ADD FOREIGN KEY (n) REFERENCES kinds;
        CREATE TABLE items (of int REFERENCES orders); CREATE INDEX by_n ON orders (n); COMMENT ON TABLE orders IS 'kept';
        CREATE FUNCTION positive() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = abs(NEW.n); RETURN NEW; END';
        CREATE TRIGGER positive BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION positive();
        CREATE ROLE clerk; GRANT SELECT ON orders TO clerk; ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
        CREATE POLICY large ON orders TO clerk USING (n = 2)";
    each(&client, &[ORDERS, &[around, "DROP TABLE orders CASCADE", "INSERT INTO items VALUES (1)", "CREATE TABLE orders ()"]].concat())
        .await?;
    quire.kill9()?;
    quire.restart().await?;
    let client = quire.connect().await?;
    assert_eq!(lines(&client, "SELECT tablename, deleted FROM quire_history WHERE dropped").await?, ["orders|49998"]);
    assert_eq!(sqlstate(&client, "UNDROP TABLE orders").await?, "42P07");
    assert_eq!(sqlstate(&client, "UNDROP TABLE never").await?, "42P01");
    each(&client, &["ALTER TABLE orders RENAME TO other", "UNDROP TABLE orders"]).await?;
    assert_eq!(lines(&client, SUM).await?, WHOLE);
    let keys = lines(&client, "SELECT conname, convalidated FROM pg_constraint WHERE contype = 'f' ORDER BY 1").await?;
    assert_eq!(keys, ["items_of_fkey|f", "orders_n_fkey|t"]);
    assert_eq!(lines(&client, "SELECT obj_description('orders'::regclass), 'by_n'::regclass").await?, ["kept|by_n"]);
    assert_eq!(lines(&client, "INSERT INTO orders (n) VALUES (-1) RETURNING *").await?, ["50001|1"]);
    assert_eq!(sqlstate(&client, "INSERT INTO orders (n) VALUES (3)").await?, "23503");
    assert_eq!(lines(&client, &format!("SET ROLE clerk; {SUM}")).await?, ["9|18"]);
    Ok(())
}

#[tokio::test]
async fn partitions_are_cloned_and_undropped_with_their_table() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let table = "CREATE TABLE p (n int PRIMARY KEY) PARTITION BY LIST (n); CREATE TABLE p_one PARTITION OF p FOR VALUES IN (1);
        CREATE TABLE p_rest PARTITION OF p DEFAULT; INSERT INTO p VALUES (1), (2)";
    each(&client, &[table, "CREATE TABLE q CLONE p", "DROP TABLE p", "UNDROP TABLE p", "INSERT INTO q VALUES (3)"]).await?;
    for (name, sum) in [("p", "3"), ("p_one", "1"), ("q", "6"), ("q_one", "1"), ("q_rest", "5")] {
        assert_eq!(lines(&client, &format!("SELECT sum(n) FROM {name}")).await?, [sum], "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn only_the_owner_clones_and_undrops() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let tables = "CREATE ROLE dev LOGIN; GRANT ALL ON SCHEMA public TO dev; CREATE TABLE kept (n int); CREATE TABLE gone (n int);
        GRANT ALL ON kept, gone TO dev";
    each(&admin, &[tables, "DROP TABLE gone"]).await?;
    let dev = connect_with(quire.address(), "user=dev").await?;
    each(&dev, &["CREATE TABLE own AS SELECT 1 AS n", "DROP TABLE own", "UNDROP TABLE own", "CREATE TABLE own_too CLONE own"]).await?;
    assert_eq!(lines(&dev, "SELECT DISTINCT tablename FROM quire_history ORDER BY 1").await?, ["own", "own_too"]);
    let past = format!("CREATE TABLE x CLONE own {}", point(&dev).await?);
    for sql in ["CREATE TABLE x CLONE kept", "UNDROP TABLE gone", &past] {
        assert_eq!(sqlstate(&dev, sql).await?, "42501", "{sql}");
    }
    admin.batch_execute("CREATE ROLE quire_read_history ROLE dev").await?;
    dev.batch_execute(&past).await?;
    assert_eq!(lines(&dev, "TABLE x").await?, ["1"]);
    Ok(())
}
