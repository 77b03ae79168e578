//! CLUSTER: a table in the order of an index, which storage keeps as rows arrive.

use anyhow::{Result, ensure};
use quire_tests::program::metric;
use quire_tests::{Quire, lines, sqlstate, until_lines};
use tokio_postgres::Client;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, tenant int NOT NULL, amount int); CREATE INDEX by_tenant ON t (tenant, id);";

fn load(first: u32, last: u32) -> String {
    format!("INSERT INTO t SELECT g, g::bigint * 7919 % 1000, 1 FROM generate_series({first}, {last}) g;")
}

/// Counts the places at which a tenant is smaller than the one before it, with the rows in the order of their row ids.
async fn descents(client: &Client) -> Result<Vec<String>> {
    lines(client, "SELECT count(*) FROM (SELECT tenant < lag(tenant) OVER (ORDER BY ctid) AS falls FROM t) rows WHERE falls").await
}

#[tokio::test]
async fn cluster_rewrites_a_table_in_order_and_its_key_still_holds() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&[TABLE, &load(1, 20_000)].concat()).await?;
    ensure!(descents(&client).await? != ["0"]);
    client.batch_execute("CLUSTER t USING by_tenant").await?;
    ensure!(descents(&client).await? == ["0"]);
    ensure!(lines(&client, "SELECT tenant FROM t WHERE id = 3").await? == ["757"]);
    ensure!(sqlstate(&client, &load(20_000, 40_000)).await? == "23505");
    ensure!(sqlstate(&client, "INSERT INTO t VALUES (5, 1, 1)").await? == "23505");
    client.batch_execute(&["DROP INDEX by_tenant;", &load(20_001, 40_000)].concat()).await?;
    ensure!(lines(&client, "SELECT count(DISTINCT id) FROM t WHERE id BETWEEN 19001 AND 21000").await? == ["2000"]);
    Ok(())
}

#[tokio::test]
async fn storage_sorts_old_segments_and_merges_those_that_overlap() -> Result<()> {
    const FULL: u32 = 530_000;
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&[TABLE, &load(1, FULL)].concat()).await?;
    client.batch_execute("ALTER TABLE t CLUSTER ON by_tenant").await?;
    for part in 1..4 {
        client.batch_execute(&load(part * FULL + 1, (part + 1) * FULL)).await?;
    }
    client.batch_execute("DELETE FROM t WHERE id = 1000").await?;
    let reclustered = async {
        while metric(&quire.process().metrics().await?, "quire_storage_compactions_total", &["kind=\"recluster\""]) == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(std::time::Duration::from_secs(240), reclustered).await??;
    until_lines(&client, "SELECT quire_unindexed_rows('t')", &["0"]).await?;
    ensure!(
        lines(&client, "SELECT sum(amount) FROM t WHERE tenant IN (0, 500) GROUP BY tenant ORDER BY tenant").await? == ["2119", "2120"]
    );
    ensure!(lines(&client, "SELECT tenant FROM t WHERE id = 2000003").await? == ["757"]);
    client.batch_execute("SET quire.row_programs = off").await?;
    let plan = lines(&client, "EXPLAIN (ANALYZE) SELECT sum(amount) FROM t WHERE tenant BETWEEN 510 AND 520").await?.join("\n");
    ensure!(plan.contains("row_groups=32, row_groups_pruned=31,"), "{plan}");
    Ok(())
}
