//! The cumulative statistics are sums over all compute nodes, and outlive any one node.

use anyhow::Result;
use quire_tests::{Cluster, Quire, connect_with, lines, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::peers::{named, pid_of};

/// The counters of the database `shop`, to which a reader in another database adds nothing.
const SHOP: &str = "SELECT xact_commit, xact_rollback, tup_inserted, sessions FROM pg_stat_database WHERE datname = 'shop'";

async fn in_shop(cluster: &Cluster, node: usize, user: &str) -> Result<Client> {
    connect_with(&cluster.addresses()[node], &format!("dbname=shop user={user}")).await
}

#[tokio::test]
async fn counters_add_up_and_outlive_a_node_and_a_leader() -> Result<()> {
    let mut cluster = named(2).storage_nodes(3).start().await?;
    let watcher = cluster.connect(1).await?;
    watcher.batch_execute("CREATE DATABASE shop").await?;
    let first = in_shop(&cluster, 0, "quire").await?;
    let second = in_shop(&cluster, 1, "quire").await?;
    first.batch_execute("CREATE TABLE t (a int PRIMARY KEY)").await?;
    for sql in ["BEGIN", "INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)", "COMMIT", "BEGIN", "SELECT 1", "ROLLBACK"] {
        first.batch_execute(sql).await?;
    }
    second.batch_execute("INSERT INTO t VALUES (3); INSERT INTO t VALUES (4)").await?;
    assert_eq!(sqlstate(&second, "SELECT 1 / 0").await?, "22012");
    for node in [0, 1] {
        until_lines(&cluster.connect(node).await?, SHOP, &["3|2|4|2"]).await?;
    }

    // The node has no time for another report.
    first.batch_execute("INSERT INTO t VALUES (5)").await?;
    cluster.compute(0).stop().await?;
    assert_eq!(lines(&watcher, SHOP).await?, ["4|2|5|2"]);

    let since = "SELECT stats_reset FROM pg_stat_database WHERE datname = 'shop'";
    let began = lines(&watcher, since).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    cluster.storage(leader).kill9()?;
    second.batch_execute("INSERT INTO t VALUES (6)").await?;
    assert_eq!(lines(&watcher, SHOP).await?, ["5|2|6|2"]);
    assert_eq!(lines(&watcher, since).await?, began);

    cluster.compute(0).restart().await?;
    assert_eq!(lines(&cluster.connect(0).await?, SHOP).await?, ["5|2|6|2"]);
    assert_eq!(lines(&in_shop(&cluster, 0, "quire").await?, "SELECT n_tup_ins FROM pg_stat_user_tables").await?, ["6"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_superuser_resets_one_database_on_all_nodes() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let outside = cluster.connect(0).await?;
    outside.batch_execute("CREATE DATABASE shop").await?;
    outside.batch_execute("CREATE ROLE guest LOGIN; CREATE TABLE kept AS SELECT 1 AS a").await?;
    until_lines(&outside, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    let first = in_shop(&cluster, 0, "quire").await?;
    let second = in_shop(&cluster, 1, "quire").await?;
    let guest = in_shop(&cluster, 1, "guest").await?;
    first.batch_execute("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2)").await?;
    first.batch_execute("ANALYZE t").await?;
    let table = "SELECT n_tup_ins, analyze_count, last_analyze IS NOT NULL FROM pg_stat_user_tables";
    assert_eq!(lines(&guest, table).await?, ["2|1|t"]);

    let guarded = ["pg_stat_reset()", "pg_stat_reset_shared('wal')", "pg_stat_reset_single_table_counters(1)", "* FROM pg_ls_waldir()"];
    for call in guarded {
        assert_eq!(sqlstate(&guest, &format!("SELECT {call}")).await?, "42501", "{call}");
    }
    outside.batch_execute("GRANT pg_monitor TO guest").await?;
    assert_eq!(lines(&guest, "SELECT count(*) FROM pg_ls_waldir()").await?, ["1"]);
    assert_eq!(sqlstate(&guest, "SELECT pg_stat_reset()").await?, "42501");

    first.batch_execute("INSERT INTO t VALUES (3)").await?;
    second.batch_execute("SELECT pg_stat_reset()").await?;
    assert_eq!(lines(&first, table).await?, ["0|0|f"]);
    assert_eq!(lines(&outside, "SELECT n_tup_ins FROM pg_stat_user_tables").await?, ["1"]);
    assert_eq!(lines(&outside, "SELECT datname FROM pg_stat_database ORDER BY stats_reset DESC NULLS LAST LIMIT 1").await?, ["shop"]);
    cluster.stop().await
}

#[tokio::test]
async fn deadlocks_killed_sessions_and_seals_are_counted() -> Result<()> {
    let mut quire = Quire::builder().seal_rows(2).start().await?;
    let watcher = quire.connect().await?;
    let one = quire.connect().await?;
    let other = quire.connect().await?;
    watcher.batch_execute("CREATE TABLE t (a int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)").await?;
    until_lines(&watcher, "SELECT autoanalyze_count > 0, last_autoanalyze IS NOT NULL FROM pg_stat_user_tables", &["t|t"]).await?;

    one.batch_execute("SET deadlock_timeout = 10; BEGIN; UPDATE t SET n = 1 WHERE a = 1").await?;
    other.batch_execute("SET deadlock_timeout = 10; BEGIN; UPDATE t SET n = 2 WHERE a = 2").await?;
    let crossed = tokio::join!(one.batch_execute("UPDATE t SET n = 1 WHERE a = 2"), other.batch_execute("UPDATE t SET n = 2 WHERE a = 1"));
    assert_ne!(crossed.0.is_ok(), crossed.1.is_ok());
    one.batch_execute("ROLLBACK").await?;
    watcher.batch_execute(&format!("SELECT pg_terminate_backend({})", pid_of(&one).await?)).await?;
    let counted = "SELECT deadlocks, sessions_killed, idle_in_transaction_time > 0, session_time > active_time
        FROM pg_stat_database WHERE datname = current_database()";
    until_lines(&watcher, counted, &["1|1|t|t"]).await?;
    drop(other);
    quire.stop().await
}
