//! Compute nodes know each other: views, cancel and terminate cover the cluster, and a node that stops lets transactions end.

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, ClusterBuilder, connect_with, lines, sqlstate, until_lines};
use tokio_postgres::{Client, NoTls};

/// Configures a cluster whose compute nodes are named c1, c2 and so on.
pub(crate) fn named(compute_nodes: u16) -> ClusterBuilder {
    Cluster::builder().storage_nodes(1).compute_nodes(compute_nodes).compute_flag("--node-name", "c{node}")
}

pub(crate) async fn pid_of(client: &Client) -> Result<String> {
    Ok(lines(client, "SELECT pg_backend_pid()").await?.concat())
}

/// Runs a statement that never ends by itself, and `stop` once the watcher sees it. Gives the statement's SQLSTATE.
pub(crate) async fn stopped_by(client: &Client, watcher: &Client, stop: impl AsyncFnOnce(&str) -> Result<()>) -> Result<String> {
    let pid = pid_of(client).await?;
    let stopping = async {
        until_lines(watcher, &format!("SELECT wait_event FROM pg_stat_activity WHERE pid = {pid}"), &["PgSleep"]).await?;
        stop(&pid).await
    };
    Ok(tokio::try_join!(sqlstate(client, "SELECT pg_sleep(1000)"), stopping)?.0)
}

/// The SQLSTATE with which a connection is refused.
pub(crate) async fn refusal(address: &str, settings: &str) -> Result<String> {
    let error = connect_with(address, settings).await.err().with_context(|| format!("{settings}: the client is let in"))?;
    let code = error.downcast_ref::<tokio_postgres::Error>().and_then(tokio_postgres::Error::code);
    Ok(code.with_context(|| format!("{error:#}"))?.code().to_string())
}

#[tokio::test]
async fn a_session_is_seen_and_stopped_from_another_node() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let (client, watcher) = (cluster.connect(0).await?, cluster.connect(1).await?);
    let nodes = "SELECT name, kind, node_group, state FROM quire_nodes ORDER BY 1";
    until_lines(&watcher, nodes, &["c1|compute|default|ready", "c2|compute|default|ready"]).await?;
    let told = async |call: &str, pid: &str| {
        ensure!(lines(&watcher, &format!("SELECT {call}({pid})")).await? == ["t"], "{call} does not find the session");
        Ok(())
    };
    ensure!(stopped_by(&client, &watcher, async |pid| told("pg_cancel_backend", pid).await).await? == "57014");
    // As through a load balancer: the request reaches the wrong node.
    let wrong_node = tokio::net::TcpStream::connect(&cluster.addresses()[1]).await?;
    let by_request = async |_: &str| Ok(client.cancel_token().cancel_query_raw(wrong_node, NoTls).await?);
    ensure!(stopped_by(&client, &watcher, by_request).await? == "57014");

    watcher.batch_execute("CREATE ROLE guest LOGIN").await?;
    let (guest, pid) = (connect_with(&cluster.addresses()[1], "user=guest").await?, pid_of(&client).await?);
    ensure!(lines(&guest, &format!("SELECT query FROM pg_stat_activity WHERE pid = {pid}")).await? == ["<insufficient privilege>"]);
    ensure!(sqlstate(&guest, &format!("SELECT pg_terminate_backend({pid})")).await? == "42501");
    ensure!(stopped_by(&client, &watcher, async |pid| told("pg_terminate_backend", pid).await).await? == "57P01");

    cluster.compute(0).kill9()?;
    until_lines(&watcher, nodes, &["c2|compute|default|ready"]).await?;
    cluster.stop().await
}

#[tokio::test]
async fn totals_of_statements_add_up_and_outlive_a_node() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let (first, second) = (cluster.connect(0).await?, cluster.connect(1).await?);
    until_lines(&first, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    first.batch_execute("CREATE TABLE t (a int PRIMARY KEY)").await?;
    for (client, key) in [(&first, 1), (&first, 2), (&second, 3)] {
        client.batch_execute(&format!("INSERT INTO t VALUES ({key})")).await?;
    }
    ensure!(sqlstate(&first, "INSERT INTO t VALUES (3)").await? == "23505");
    let calls = "SELECT calls, rows FROM pg_stat_statements WHERE query LIKE 'INSERT%'";
    ensure!(lines(&second, calls).await? == ["3|3"]);
    ensure!(lines(&second, "SELECT errors FROM quire_statements WHERE query LIKE 'INSERT%'").await? == ["1"]);
    cluster.compute(0).stop().await?;
    until_lines(&second, calls, &["3|3"]).await?;
    cluster.compute(0).restart().await?;
    cluster.connect(0).await?.batch_execute("SELECT pg_stat_statements_reset()").await?;
    ensure!(lines(&second, calls).await?.is_empty());
    cluster.stop().await
}

#[tokio::test]
async fn a_node_that_drains_lets_transactions_end() -> Result<()> {
    let mut cluster = named(2).compute_flag("--drain-timeout", "10m").start().await?;
    let (writer, idle, watcher) = (cluster.connect(0).await?, cluster.connect(0).await?, cluster.connect(1).await?);
    writer.batch_execute("CREATE TABLE t (a int); COMMIT; BEGIN; INSERT INTO t VALUES (1)").await?;
    let idle_pid = pid_of(&idle).await?;
    cluster.compute(0).drain()?;
    until_lines(&watcher, "SELECT state FROM quire_nodes WHERE name = 'c1'", &["draining"]).await?;
    until_lines(&watcher, &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {idle_pid}"), &["0"]).await?;
    ensure!(cluster.compute(0).readiness().await?.0 == 503);
    ensure!(cluster.compute(0).metrics().await?.contains("quire_pg_connections 1"));
    ensure!(cluster.connect(0).await.is_err(), "a node that drains takes no client");
    writer.batch_execute("INSERT INTO t VALUES (2)").await?;
    writer.batch_execute("COMMIT").await?;
    ensure!(cluster.compute(0).ended().await? == Some(0));
    ensure!(lines(&watcher, "SELECT sum(a), (SELECT count(*) FROM quire_nodes) FROM t").await? == ["3|1"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_client_reaches_only_the_group_that_it_has_chosen() -> Result<()> {
    let mut cluster = named(2).compute_flag("--group", "g{node}").proxies(1).start().await?;
    let (proxy, nodes) = (cluster.proxy_address(0), cluster.addresses());
    let watcher = cluster.connect(0).await?;
    until_lines(&watcher, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    watcher.batch_execute("CREATE ROLE loader LOGIN; ALTER ROLE loader SET quire.group = g2").await?;
    let chosen = [("options='-c quire.group=g1'", "c1|g1"), ("user=loader", "c2|g2"), ("user=loader options='-c quire.group=g1'", "c1|g1")];
    for (settings, expected) in chosen {
        let client = connect_with(&proxy, settings).await?;
        let seen = lines(&client, "SELECT node, current_setting('quire.group') FROM quire_sessions WHERE pid = pg_backend_pid()").await?;
        ensure!(seen == [expected], "{settings}: {seen:?}");
        ensure!(sqlstate(&client, "SET quire.group = other").await? == "55P02");
    }
    ensure!(refusal(&proxy, "options='-c quire.group=g3'").await? == "08004");
    ensure!(refusal(&nodes[0], "user=loader").await? == "08004");
    cluster.stop().await
}
