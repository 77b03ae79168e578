//! A compute node that stands still and goes on commits nothing that a client has given up.

mod load;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, ClusterBuilder, connect, lines, sqlstate, until_lines};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::proxy::node_of;
use crate::raw::{Raw, field, query};

/// The leader's warning about a node that is paused while it holds locks.
const SILENT: &str = "a compute node is silent and loses its locks";
const PAYMENTS: &str = "CREATE TABLE payment (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), invoice bigint)";
const NUMBERS: &str = "CREATE TABLE numbered (number bigint); INSERT INTO numbered VALUES (0)";
const DRAW: &str = "SELECT pg_advisory_xact_lock(7); INSERT INTO numbered SELECT max(number) + 1 FROM numbered";
const DRAWN_TWICE: &str = "SELECT number FROM numbered GROUP BY 1 HAVING count(*) > 1";
/// The runs of jobs that are not recorded as succeeded and have committed, or the reverse. A run stores its process id.
const MISREPORTED_RUNS: &str = "SELECT runid, status, return_message FROM cron.job_run_details
    WHERE status <> 'running' AND (status = 'succeeded') <> EXISTS (SELECT FROM ran WHERE pid = job_pid)";
/// The time in which a statement reaches the leader or the queue of its node's commits. Nothing shows that a commit is queued.
const SENT_WITHIN: Duration = Duration::from_millis(100);

fn two_nodes() -> ClusterBuilder {
    Cluster::builder().compute_nodes(2).compute_flag("--node-name", "c{node}").allow_log(SILENT)
}

/// Opens a session through the proxy on a given compute node.
async fn relayed_to(cluster: &Cluster, node: usize) -> Result<Client> {
    let mut elsewhere = vec![];
    loop {
        let client = connect(&cluster.proxy_address(0)).await?;
        if node_of(&client).await? == node {
            return Ok(client);
        }
        // The proxy evens its sessions out, so the next ones go to the other node.
        elsewhere.push(client);
    }
}

/// Waits until a node that goes on has dealt with all that its sessions had received.
async fn until_at_rest(cluster: &Cluster, node: usize) -> Result<()> {
    let busy = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()";
    let client = cluster.connect(node).await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes WHERE name LIKE 'c_'", &["2"]).await?;
    until_lines(&client, busy, &["0"]).await
}

#[tokio::test]
async fn what_a_client_has_given_up_does_not_commit_when_its_node_goes_on() -> Result<()> {
    let mut cluster = two_nodes().storage_nodes(1).proxies(1).start().await?;
    let other = cluster.connect(1).await?;
    other.batch_execute(PAYMENTS).await?;
    until_lines(&other, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let idle = cluster.connect(0).await?;
    let asks = cluster.connect(0).await?;
    let looks = relayed_to(&cluster, 0).await?;
    // The node then has its table lock cached, and needs the leader for nothing but commits.
    idle.batch_execute("INSERT INTO payment (invoice) VALUES (0)").await?;
    let id = lines(&asks, "BEGIN; INSERT INTO payment (invoice) VALUES (1); SELECT quire_txn_id()").await?.concat();

    cluster.compute(0).pause()?;
    let late_commit = tokio::spawn(async move { sqlstate(&asks, "COMMIT").await });
    let status = format!("SELECT quire_txn_status('{id}')");
    let (answer, code) = tokio::try_join!(lines(&other, &status), sqlstate(&looks, "INSERT INTO payment (invoice) VALUES (2)"))?;
    ensure!(answer == ["unknown"] && code == "08007", "{answer:?}, {code}");
    looks.batch_execute("INSERT INTO payment (invoice) VALUES (1), (2)").await?;
    cluster.compute(0).resume()?;

    ensure!(late_commit.await?? == "40001");
    until_at_rest(&cluster, 0).await?;
    ensure!(lines(&other, &status).await? == ["unknown"]);
    until_lines(&idle, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    relayed_to(&cluster, 0).await?.batch_execute("INSERT INTO payment (invoice) VALUES (3)").await?;
    idle.batch_execute("INSERT INTO payment (invoice) VALUES (4)").await?;
    ensure!(lines(&other, "SELECT invoice FROM payment ORDER BY 1").await? == ["0", "1", "2", "3", "4"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_commit_that_is_queued_when_its_node_stops_does_not_outlive_its_advisory_lock() -> Result<()> {
    let mut cluster = two_nodes().allow_log("\"level\":\"WARN\"").start().await?;
    let holder = cluster.connect(0).await?;
    let neighbour = cluster.connect(0).await?;
    let rival = cluster.connect(1).await?;
    rival.batch_execute(&format!("{PAYMENTS}; {NUMBERS}")).await?;
    neighbour.batch_execute("BEGIN; INSERT INTO payment (invoice) VALUES (1)").await?;
    holder.batch_execute(&format!("BEGIN; {DRAW}")).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];

    followers.iter().try_for_each(|node| cluster.storage(*node).pause())?;
    let ahead = tokio::spawn(async move { neighbour.batch_execute("COMMIT").await });
    sleep(SENT_WITHIN / 5).await;
    let queued = tokio::spawn(async move { holder.batch_execute("COMMIT").await });
    sleep(SENT_WITHIN).await;
    cluster.compute(0).pause()?;
    followers.iter().try_for_each(|node| cluster.storage(*node).resume())?;
    rival.batch_execute(&format!("BEGIN; {DRAW}; COMMIT")).await?;
    cluster.compute(0).resume()?;

    let (_either, queued) = tokio::try_join!(ahead, queued)?;
    ensure!(lines(&rival, DRAWN_TWICE).await?.is_empty(), "the holder was told {queued:?}");
    let log = cluster.storage(leader).log()? + &cluster.storage(followers[0]).log()? + &cluster.storage(followers[1]).log()?;
    ensure!(log.lines().any(|line| line.contains("a compute node is silent") && line.contains("\"c1\"")), "no log names the node");
    cluster.stop().await
}

#[tokio::test]
async fn the_proxy_ends_the_holder_of_a_lock_before_its_rival_gets_the_lock() -> Result<()> {
    let mut cluster = two_nodes().storage_nodes(1).proxies(1).start().await?;
    let rival = cluster.connect(1).await?;
    until_lines(&rival, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let holder = relayed_to(&cluster, 0).await?;
    holder.batch_execute("SELECT pg_advisory_lock(7)").await?;
    cluster.compute(0).pause()?;
    rival.batch_execute("SELECT pg_advisory_lock(7)").await?;
    let listed = lines(&rival, "SELECT name FROM quire_nodes WHERE name LIKE 'c_'").await?;
    ensure!(listed == ["c2"], "the proxy does not know yet that the node is lost: {listed:?}");
    ensure!(holder.batch_execute("SELECT 1").await.is_err());
    cluster.compute(0).resume()?;
    cluster.stop().await
}

#[tokio::test]
async fn a_run_that_is_recorded_as_failed_commits_nothing() -> Result<()> {
    let mut cluster = two_nodes().storage_nodes(1).start().await?;
    let clients = [cluster.connect(0).await?, cluster.connect(1).await?];
    let setup = "CREATE EXTENSION pg_cron; CREATE TABLE ran (pid int);
        SELECT cron.schedule('1 seconds', 'INSERT INTO ran VALUES (pg_backend_pid()); SELECT pg_sleep(2)')";
    clients[0].batch_execute(setup).await?;
    let running = "SELECT node FROM quire_sessions JOIN pg_stat_activity a USING (pid) WHERE a.application_name = 'pg_cron'";
    let node = loop {
        match lines(&clients[0], running).await?.first() {
            Some(name) => break usize::from(name == "c2"),
            None => sleep(SENT_WITHIN).await,
        }
    };
    let other = &clients[1 - node];
    cluster.compute(node).pause()?;
    until_lines(other, "SELECT count(*) > 0 FROM cron.job_run_details WHERE end_time IS NOT NULL", &["t"]).await?;
    cluster.compute(node).resume()?;
    until_lines(other, "SELECT count(*) > 0 FROM cron.job_run_details WHERE status = 'succeeded'", &["t"]).await?;
    let misreported = lines(other, MISREPORTED_RUNS).await?;
    ensure!(misreported.is_empty(), "{misreported:?}");
    cluster.stop().await
}

#[tokio::test]
async fn a_statement_that_has_committed_is_not_reported_as_rolled_back() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let admin = cluster.connect(0).await?;
    admin.batch_execute(PAYMENTS).await?;
    // The result is larger than the buffers of the socket, so the node is still sending it after the commit.
    let insert = "INSERT INTO payment (invoice) SELECT generate_series(1, 300) RETURNING repeat('x', 100000)";
    for (function, last, rows) in [("pg_cancel_backend", b'Z', "300"), ("pg_terminate_backend", b'E', "600")] {
        let mut writer = Raw::open_at(&cluster.addresses()[0]).await?;
        writer.write(&query(insert)).await?;
        until_lines(&admin, "SELECT count(*) FROM payment", &[rows]).await?;
        let stop = format!("SELECT {function}(pid) FROM pg_stat_activity WHERE query LIKE 'INSERT%' AND state = 'active'");
        ensure!(lines(&admin, &stop).await? == ["t"]);
        let answers = writer.until(last).await?;
        let (kind, body) = answers.iter().find(|(kind, _)| b"CE".contains(kind)).context("no answer")?;
        ensure!(*kind == b'C' || field(body, b'C') == "08007", "{function} gives {}", field(body, b'C'));
    }
    cluster.stop().await
}

#[tokio::test]
async fn calls_that_commit_by_themselves_are_fenced_with_their_transaction() -> Result<()> {
    let mut cluster = two_nodes().storage_nodes(1).start().await?;
    let other = cluster.connect(1).await?;
    other.batch_execute("SELECT pg_create_logical_replication_slot('kept', 'pgoutput')").await?;
    other.batch_execute("CREATE SEQUENCE s; CREATE TABLE t AS SELECT 1 n").await?;
    let mut open = vec![];
    for call in [
        "SELECT setval('s', 7)",
        "SELECT pg_logical_emit_message(false, 'late', '')",
        "SELECT pg_create_logical_replication_slot('late', 'pgoutput')",
        "SELECT pg_replication_slot_advance('kept', pg_current_wal_lsn())",
        "SELECT pg_drop_replication_slot('kept')",
    ] {
        let client = cluster.connect(0).await?;
        client.batch_execute("BEGIN; SELECT 1").await?;
        open.push((client, call));
    }
    cluster.compute(0).pause()?;
    cluster.storage(0).logs_after(0, "a compute node is silent").await?;
    cluster.compute(0).resume()?;
    cluster.compute(0).logs_after(0, "the log had expelled this node").await?;

    for (client, call) in &open {
        let code = sqlstate(client, call).await.context(*call)?;
        ensure!(code == "40001", "{call} gives {code}");
    }
    for (client, call) in &open {
        client.batch_execute("ROLLBACK").await?;
        client.batch_execute(call).await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn a_node_that_storage_does_not_list_still_commits() -> Result<()> {
    let same = std::net::TcpListener::bind("127.0.0.1:0")?;
    let mut cluster = two_nodes().storage_nodes(1).compute_flag("--peer-advertise", &same.local_addr()?.to_string()).start().await?;
    // Of two nodes with one address, storage lists the one that has started last.
    cluster.compute(1).stop().await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).restart().await?;
    let logged = cluster.compute(0).log()?.len();
    cluster.compute(1).restart().await?;
    cluster.compute(0).logs_after(logged, "storage does not list this node").await?;
    let logged = cluster.storage(0).log()?.len();
    cluster.compute(0).pause()?;
    cluster.storage(0).logs_after(logged, "is expelled\",\"node\":\"c1\"").await?;
    cluster.compute(0).resume()?;
    cluster.connect(0).await?.batch_execute(PAYMENTS).await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_commit_that_is_cancelled_on_its_way_does_not_outlive_its_advisory_lock() -> Result<()> {
    let mut cluster = two_nodes().allow_log("\"level\":\"WARN\"").start().await?;
    let holder = cluster.connect(0).await?;
    let keeper = cluster.connect(0).await?;
    let rival = cluster.connect(1).await?;
    rival.batch_execute(&format!("{PAYMENTS}; {NUMBERS}")).await?;
    holder.batch_execute(&format!("BEGIN; {DRAW}")).await?;
    keeper.batch_execute("SELECT pg_advisory_lock(8); BEGIN; INSERT INTO payment (invoice) VALUES (1)").await?;
    for client in [&holder, &keeper] {
        client.batch_execute("SET LOCAL statement_timeout = 200").await?;
    }
    let (leader, _) = cluster.leader_and_follower().await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];

    followers.iter().try_for_each(|node| cluster.storage(*node).pause())?;
    let (kept, _) = tokio::try_join!(sqlstate(&keeper, "COMMIT"), sqlstate(&holder, "COMMIT"))?;
    followers.iter().try_for_each(|node| cluster.storage(*node).resume())?;
    rival.batch_execute(&format!("BEGIN; {DRAW}; COMMIT")).await?;

    // The timeout may also come before the commit is sent.
    ensure!(kept == "57014" || keeper.batch_execute("SELECT pg_advisory_unlock(8)").await.is_err(), "a lock outlasts {kept}");
    until_at_rest(&cluster, 0).await?;
    ensure!(lines(&rival, DRAWN_TWICE).await?.is_empty());
    cluster.stop().await
}
