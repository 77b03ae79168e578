//! Locks are lost when a compute node dies, hangs or reaches no leader. That may cost an error, never an anomaly or a commit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::workload::{self, Clients, Drawn, Stop};
use quire_tests::{Cluster, ClusterBuilder, blocked, lines, program};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)";
const INCREMENT: &str = "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n";
/// The number of transactions that commit before a fault, and again after it.
const TICKETS: i64 = 100;
/// The timeout for the workload's transactions to commit.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn three_nodes() -> ClusterBuilder {
    Cluster::builder().compute_nodes(3)
}

/// Opens a session on each of the first two compute nodes, and creates the test's table.
async fn two_sessions(cluster: &Cluster) -> Result<(Client, Client)> {
    let (first, second) = (cluster.connect(0).await?, cluster.connect(1).await?);
    first.batch_execute(TABLE).await?;
    Ok((first, second))
}

async fn fails_to_commit(client: &Client) -> Result<()> {
    let error = client.batch_execute("COMMIT").await.err().context("the transaction has committed")?;
    ensure!(error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE), "{error:?}");
    Ok(())
}

/// Waits until the server has closed an idle session's connection.
async fn is_ended(client: &Client) -> Result<()> {
    let closed = async {
        while !client.is_closed() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(PATIENCE, closed).await.context("the session goes on without its locks")
}

#[tokio::test]
async fn a_killed_node_frees_its_row_key_and_table_locks() -> Result<()> {
    let mut cluster = three_nodes().start().await?;
    let (holder, updater) = two_sessions(&cluster).await?;
    let (inserter, locker) = (cluster.connect(2).await?, cluster.connect(2).await?);
    holder.batch_execute("CREATE TABLE u (n int)").await?;
    holder.batch_execute(&format!("BEGIN; {INCREMENT}; INSERT INTO t VALUES (4, 0); INSERT INTO u VALUES (1)")).await?;
    locker.batch_execute("BEGIN").await?;
    let update = blocked(&updater, INCREMENT, &holder).await?;
    let insert = blocked(&inserter, "INSERT INTO t VALUES (4, 7) RETURNING n", &holder).await?;
    let lock = blocked(&locker, "LOCK TABLE u; SELECT count(*) FROM u", &holder).await?;
    cluster.compute(0).kill9()?;
    ensure!(update.rows().await? == ["1"] && insert.rows().await? == ["7"] && lock.rows().await? == ["0"]);
    Ok(())
}

#[tokio::test]
async fn a_hung_node_loses_its_locks_and_cannot_commit_over_others() -> Result<()> {
    let mut cluster = three_nodes().allow_log("\"level\":\"WARN\"").start().await?;
    let (holder, waiter) = two_sessions(&cluster).await?;
    holder.batch_execute("BEGIN; UPDATE t SET n = n + 10 WHERE id = 1").await?;
    let update = blocked(&waiter, INCREMENT, &holder).await?;
    cluster.compute(0).pause()?;
    let updated = update.rows().await;
    cluster.compute(0).resume()?;
    ensure!(updated? == ["1"]);
    is_ended(&holder).await?;
    // The node can commit again once it has its new incarnation.
    cluster.compute(0).logs_after(0, "the log had expelled this node").await?;
    ensure!(lines(&cluster.connect(0).await?, INCREMENT).await? == ["2"]);
    let mut silent = 0;
    for node in 0..3 {
        silent += program::metric(&cluster.storage(node).metrics().await?, "quire_storage_silent_lock_holders_total", &[]);
    }
    ensure!(silent > 0, "no node was counted as silent");
    Ok(())
}

#[tokio::test]
async fn an_idle_block_is_ended_when_no_leader_answers() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).allow_log("\"level\":\"WARN\"").start().await?;
    let (holder, reader) = two_sessions(&cluster).await?;
    holder.batch_execute("BEGIN; UPDATE t SET n = n + 10 WHERE id = 1").await?;
    reader.batch_execute("BEGIN; SELECT FROM t").await?;
    cluster.storage(0).pause()?;
    let ended = is_ended(&holder).await;
    cluster.storage(0).resume()?;
    ended?;
    ensure!(lines(&reader, INCREMENT).await? == ["1"]);
    Ok(reader.batch_execute("COMMIT").await?)
}

#[tokio::test]
async fn a_transaction_that_needs_a_forgotten_lock_does_not_commit() -> Result<()> {
    let cluster = Cluster::builder().storage_nodes(1).storage_flag("--forget-locks", "100").start().await?;
    let (first, second) = two_sessions(&cluster).await?;
    first.batch_execute("BEGIN; SELECT FROM t WHERE id = 1 FOR KEY SHARE; INSERT INTO t VALUES (4, 0)").await?;
    second.batch_execute("SELECT FROM t WHERE id = 1 FOR UPDATE NOWAIT").await?;
    fails_to_commit(&first).await?;
    ensure!(lines(&second, "SELECT id FROM t ORDER BY id").await? == ["1", "2", "3"]);
    Ok(())
}

#[tokio::test]
async fn a_new_foreign_key_to_a_partitioned_table_holds_without_locks() -> Result<()> {
    let cluster = Cluster::builder().storage_nodes(1).storage_flag("--forget-locks", "100").start().await?;
    let (first, second) = two_sessions(&cluster).await?;
    let parent = "CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF p DEFAULT";
    first.batch_execute(&format!("{parent}; INSERT INTO p VALUES (1), (2), (3)")).await?;
    first.batch_execute("BEGIN; ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES p").await?;
    second.batch_execute("TRUNCATE p1").await?;
    fails_to_commit(&first).await
}

/// Waits until the workload has committed `TICKETS` more rows to the table `tickets`.
async fn more_tickets(observer: &Client) -> Result<()> {
    let polling = async {
        let mut goal = None;
        loop {
            let count: i64 = observer.query_one("SELECT count(*) FROM tickets", &[]).await?.get(0);
            if count >= *goal.get_or_insert(count + TICKETS) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.context("transactions do not commit")?
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Stopped,
    Killed,
}

/// Runs the ticket workload with eight clients on three compute nodes, and injects `fault` at the leader halfway through.
async fn draw(cluster: ClusterBuilder, fault: Fault) -> Result<Drawn> {
    let mut cluster = cluster.start().await?;
    let clients = Clients { addresses: cluster.addresses(), count: 8, seed: 7, isolation: "READ COMMITTED", expected: &[] };
    workload::make_tickets(&clients.addresses[0]).await?;
    let (observer, stop) = (cluster.connect(0).await?, Stop::default());
    let conduct = async {
        more_tickets(&observer).await?;
        let (leader, _) = cluster.leader_and_follower().await?;
        match fault {
            Fault::None => {}
            Fault::Stopped => cluster.storage(leader).stop().await?,
            Fault::Killed => cluster.storage(leader).kill9()?,
        }
        more_tickets(&observer).await?;
        stop.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let (drawn, ()) = tokio::try_join!(Box::pin(workload::tickets(&clients, stop.clone())), Box::pin(conduct))?;
    println!("{drawn:?}");
    Ok(drawn)
}

#[tokio::test]
async fn without_a_fault_nobody_gets_a_serialization_failure() -> Result<()> {
    let drawn = draw(three_nodes(), Fault::None).await?;
    ensure!(!drawn.errors.contains_key("40001"), "{drawn:?}");
    Ok(())
}

#[tokio::test]
async fn locks_forgotten_at_random_give_errors_and_no_anomaly() -> Result<()> {
    let drawn = draw(three_nodes().storage_flag("--forget-locks", "20"), Fault::None).await?;
    ensure!(drawn.errors.contains_key("40001"), "no lock was missed: {drawn:?}");
    Ok(())
}

#[tokio::test]
async fn a_leader_that_is_killed_under_load_fails_nobody() -> Result<()> {
    let drawn = draw(three_nodes().allow_log("\"level\":\"WARN\""), Fault::Killed).await?;
    ensure!(!drawn.errors.contains_key("40001"), "{drawn:?}");
    Ok(())
}

#[tokio::test]
async fn a_leader_that_stops_under_load_fails_nobody() -> Result<()> {
    let drawn = draw(three_nodes().allow_log("\"level\":\"WARN\""), Fault::Stopped).await?;
    ensure!(!drawn.errors.contains_key("40001"), "{drawn:?}");
    Ok(())
}
