//! A new compute node loads its group's hot pages, and `pg_prewarm` loads a relation's. The tests judge by counters, not by time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, ClusterBuilder, Process, connect, connect_with, lines, program, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::peers::named;
use crate::proxy::node_of;

/// A load of this size becomes a segment at once.
const LOAD: &str = "CREATE TABLE t AS SELECT g AS a, g % 1000 AS b, md5(g::text) AS c FROM generate_series(1, 300000) g";
const SCAN: &str = "SELECT sum(a + b) FROM t";
const SUM: &str = "45150000000";
const ENDED: &str = "the warm-up has ended";

fn warming(compute_nodes: u16) -> ClusterBuilder {
    named(compute_nodes).compute_flag("--warm-up-time", "30s")
}

async fn metric(node: &Process, name: &str) -> Result<u64> {
    Ok(program::metric(&node.metrics().await?, name, &[]))
}

async fn remote_pages(node: &Process) -> Result<u64> {
    Ok(program::metric(&node.metrics().await?, "quire_cache_pages_total", &["tier=\"remote\""]))
}

/// Scans two columns on the client's own node.
async fn scan(client: &Client) -> Result<()> {
    client.batch_execute("SET quire.distribute = off").await?;
    ensure!(lines(client, SCAN).await? == [SUM]);
    Ok(())
}

/// Restarts the first compute node without its disk cache, and returns the length of its log before the start.
async fn replace_node(cluster: &mut Cluster) -> Result<usize> {
    cluster.compute(0).stop().await?;
    std::fs::remove_dir_all(cluster.cache_dir(0))?;
    let logged = cluster.compute(0).log()?.len();
    cluster.compute(0).restart().await?;
    Ok(logged)
}

#[tokio::test]
async fn a_node_that_joins_has_its_groups_pages_before_it_gets_a_session() -> Result<()> {
    let mut cluster = warming(2).proxies(1).start().await?;
    cluster.compute(1).stop().await?;
    let first = cluster.connect(0).await?;
    first.batch_execute(LOAD).await?;
    scan(&first).await?;
    let hot = remote_pages(cluster.compute(0)).await?;
    ensure!(hot > 0, "the table has no segment");
    let listed = async {
        while metric(cluster.compute(0), "quire_sql_hot_pages").await? < hot {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), listed).await.context("the first node leaves no list")??;

    let proxy = cluster.proxy_address(0);
    let sessions = [connect(&proxy).await?, connect(&proxy).await?];
    for session in &sessions {
        ensure!(node_of(session).await? == 0);
    }
    cluster.compute(1).start()?;
    let moved = async {
        loop {
            for session in &sessions {
                if node_of(session).await? == 1 {
                    return anyhow::Ok(session);
                }
            }
        }
    };
    let moved = tokio::time::timeout(Duration::from_secs(60), moved).await.context("no session moves to the new node")??;
    cluster.compute(1).ready().await?;
    ensure!(metric(cluster.compute(1), "quire_sql_warm_up_pages_total").await? == hot);
    scan(moved).await?;
    ensure!(remote_pages(cluster.compute(1)).await? == hot, "the node has read other pages than the hot ones");
    cluster.stop().await
}

#[tokio::test]
async fn a_node_that_joins_plans_its_groups_queries_and_runs_none() -> Result<()> {
    let below = |limit: u32| format!("SELECT count(*) FROM t WHERE b < {limit}");
    let mut cluster = warming(2).start().await?;
    cluster.compute(1).stop().await?;
    let first = cluster.connect(0).await?;
    first.batch_execute(LOAD).await?;
    first.batch_execute("CREATE TABLE runs (n int); CREATE ROLE guest LOGIN; GRANT SELECT ON t TO guest").await?;
    first.batch_execute("SET timezone = 'Asia/Tokyo'").await?;
    let guest = connect_with(&cluster.addresses()[0], "user=guest").await?;
    for limit in [400, 500] {
        scan(&first).await?;
        first.batch_execute(&below(limit)).await?;
        first.batch_execute("INSERT INTO runs VALUES (1); SELECT sum(a - b) FROM t").await?;
        guest.batch_execute("SELECT max(a * 2.0) FROM t").await?;
    }
    first.batch_execute("REVOKE SELECT ON t FROM guest").await?;
    ensure!(metric(cluster.compute(0), "quire_sql_plans_kept_total").await? == 4);

    let logged = cluster.compute(1).log()?.len();
    cluster.compute(1).start()?;
    cluster.compute(1).logs_after(logged, ENDED).await?;
    ensure!(metric(cluster.compute(1), "quire_sql_plans_kept_total").await? == 3, "the guest's query must not be planned");
    let second = cluster.connect(1).await?;
    second.batch_execute("SET timezone = 'Asia/Tokyo'").await?;
    scan(&second).await?;
    ensure!(lines(&second, &below(450)).await? == ["135000"]);
    ensure!(metric(cluster.compute(1), "quire_sql_plans_reused_total").await? == 2);
    ensure!(lines(&second, "SELECT count(*) FROM runs").await? == ["2"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_group_that_wakes_loads_the_pages_of_its_last_node() -> Result<()> {
    let mut cluster = warming(1).start().await?;
    cluster.compute(0).logs_after(0, ENDED).await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(LOAD).await?;
    scan(&client).await?;
    let hot = remote_pages(cluster.compute(0)).await?;
    ensure!(hot > 0, "the table has no segment");
    // The list also names the pages of a table that is gone.
    client.batch_execute("CREATE TABLE gone AS SELECT g FROM generate_series(1, 50000) g; SELECT sum(g + 1) FROM gone").await?;
    client.batch_execute("DROP TABLE gone").await?;

    let logged = replace_node(&mut cluster).await?;
    cluster.compute(0).logs_after(logged, ENDED).await?;
    ensure!(metric(cluster.compute(0), "quire_sql_warm_up_pages_total").await? == hot);
    scan(&cluster.connect(0).await?).await?;
    ensure!(remote_pages(cluster.compute(0)).await? == hot, "the node has read other pages than the hot ones");

    cluster.compute(0).set_flag("--cache-memory", "64KiB")?;
    let logged = replace_node(&mut cluster).await?;
    cluster.compute(0).logs_after(logged, "the page cache is full").await?;
    ensure!(remote_pages(cluster.compute(0)).await? == 0, "the warm-up has loaded a page that does not fit");
    cluster.stop().await
}

#[tokio::test]
async fn pg_prewarm_loads_what_the_role_may_read() -> Result<()> {
    let mut cluster = named(1).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(LOAD).await?;
    client.batch_execute("CREATE INDEX by_c ON t (c); CREATE EXTENSION pg_prewarm; CREATE ROLE guest LOGIN").await?;
    until_lines(&client, "SELECT quire_unindexed_rows('t')", &["0"]).await?;
    replace_node(&mut cluster).await?;

    let guest = connect_with(&cluster.addresses()[0], "user=guest").await?;
    ensure!(sqlstate(&guest, "SELECT pg_prewarm('t')").await? == "42501");
    ensure!(sqlstate(&guest, "SELECT pg_prewarm('by_c')").await? == "42501");
    ensure!(remote_pages(cluster.compute(0)).await? == 0);

    let client = cluster.connect(0).await?;
    ensure!(lines(&client, "SELECT pg_prewarm('t', last_block => 0)").await? == ["1"]);
    let of_first_block = remote_pages(cluster.compute(0)).await?;
    ensure!(lines(&client, "SELECT pg_prewarm('t') = pg_relation_size('t') / 8192").await? == ["t"]);
    let of_table = remote_pages(cluster.compute(0)).await?;
    ensure!(0 < of_first_block && of_first_block < of_table, "{of_first_block} and {of_table} pages");
    ensure!(lines(&client, "SELECT pg_prewarm('by_c') > 0").await? == ["t"]);
    let with_index = remote_pages(cluster.compute(0)).await?;
    ensure!(with_index > of_table);

    scan(&client).await?;
    ensure!(lines(&client, "SELECT a FROM t WHERE c = md5('4711')").await? == ["4711"]);
    ensure!(remote_pages(cluster.compute(0)).await? == with_index, "a query has read pages after pg_prewarm");
    cluster.stop().await
}
