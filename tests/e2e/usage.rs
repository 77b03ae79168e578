//! `quire_usage` has what each database has used. A compute node writes its counts when it stops, so no test waits for its minute.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::join_all;
use quire_tests::{Cluster, ClusterBuilder, connect_with, lines, program, sqlstate};
use tokio_postgres::Client;

use crate::undo::each;

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(2);
/// The statements between two events. The few that an event cuts off are far less than 2 % of them.
const STATEMENTS_BETWEEN: u64 = 300;

/// A query that joins both views, as the console's page of databases does.
const JOINED: &str = "
    SELECT d.tables, d.is_template, d.size_limit, u.statements, u.seconds > 0
    FROM quire_databases d
    LEFT JOIN (SELECT datid, sum(statements) AS statements, sum(seconds) AS seconds
               FROM quire_usage WHERE hour > now() - interval '24 hours' GROUP BY datid) u USING (datid)
    WHERE d.datname IN ('shop', 'unused') ORDER BY d.datname";

fn metered() -> ClusterBuilder {
    Cluster::builder().compute_flag("--usage-history", "35d")
}

async fn restart_compute(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.compute(node).stop().await?;
    cluster.compute(node).restart().await
}

async fn count_commits(cluster: &mut Cluster) -> Result<u64> {
    Ok(program::metric(&cluster.storage(0).metrics().await?, "quire_storage_commits_total", &[]))
}

/// Runs four statements in the database `shop`, one in `blog`, and none in `unused`.
async fn use_databases(address: &str) -> Result<()> {
    let roles = "CREATE ROLE plain LOGIN CREATEDB; CREATE ROLE watcher LOGIN IN ROLE pg_read_all_stats";
    each(&connect_with(address, "").await?, &[roles, "CREATE DATABASE shop", "CREATE DATABASE blog", "CREATE DATABASE unused"]).await?;
    let shop = connect_with(address, "dbname=shop").await?;
    let load = "CREATE TABLE t AS SELECT md5(i::text) AS v FROM generate_series(1, 20000) i";
    each(&shop, &[load, "SELECT count(DISTINCT v) FROM t", "SELECT pg_sleep(0.1)"]).await?;
    assert_eq!(sqlstate(&shop, "SELECT 1 / 0").await?, "22012");
    each(&connect_with(address, "dbname=blog").await?, &["SELECT 1"]).await
}

/// Checks the usage of [`use_databases`], which may lie in two hours.
async fn check_usage(client: &Client) -> Result<()> {
    let sums = "SELECT database, sum(statements), sum(bytes_read) > 0, sum(bytes_written) > 0, max(bytes_stored) > 0 FROM quire_usage
        WHERE database IN ('shop', 'blog', 'unused') GROUP BY 1 ORDER BY 1";
    assert_eq!(lines(client, sums).await?, ["blog|1|f|f|f", "shop|4|t|t|t"]);
    assert_eq!(lines(client, "SELECT sum(seconds) >= 0.1 FROM quire_usage WHERE database = 'shop'").await?, ["t"]);
    let rows = lines(client, "SELECT * FROM quire_usage").await?;
    ensure!(rows.iter().any(|row| row.starts_with("blog|") && row.split('|').count() == 8), "{rows:?}");
    assert_eq!(lines(client, JOINED).await?, ["1|f|NULL|4|t", "0|f|NULL|NULL|NULL"]);
    Ok(())
}

#[tokio::test]
async fn usage_is_shown_to_few_and_outlives_a_drop_and_a_restore() -> Result<()> {
    let builder = metered().storage_nodes(1).compute_nodes(1).storage_flag("--seal-age", "1h");
    let mut cluster = builder.start().await?;
    let address = cluster.addresses().remove(0);
    use_databases(&address).await?;
    restart_compute(&mut cluster, 0).await?;
    let commits = count_commits(&mut cluster).await?;
    restart_compute(&mut cluster, 0).await?;
    ensure!(commits > 0 && count_commits(&mut cluster).await? == commits, "a node that has run no statement commits");

    let admin = cluster.connect(0).await?;
    check_usage(&admin).await?;
    check_usage(&connect_with(&address, "user=watcher").await?).await?;
    let plain = connect_with(&address, "user=plain").await?;
    assert_eq!(lines(&plain, "SELECT count(*) FROM quire_usage").await?, ["0"]);

    // The tables of usage are in template1, which is still empty to its branches and takes no others.
    for (client, name) in [(&admin, "of_admin"), (&plain, "of_plain")] {
        client.batch_execute(&format!("CREATE DATABASE {name} TEMPLATE template1")).await?;
        assert_eq!(lines(&admin, &format!("SELECT tables FROM quire_databases WHERE datname = '{name}'")).await?, ["0"]);
    }
    assert_eq!(sqlstate(&connect_with(&address, "dbname=template1").await?, "CREATE TABLE t (n int)").await?, "25006");

    admin.batch_execute("DROP DATABASE blog").await?;
    cluster.archived().await?;
    cluster.kill9_all()?;
    [cluster.data_dir(0), cluster.cache_dir(0)].into_iter().try_for_each(std::fs::remove_dir_all)?;
    let from = format!("file://{}", cluster.object_dir().display());
    let into = cluster.data_dir(0).display().to_string();
    program::run(&["restore", "--from", &from, "--data-dir", &into, "--old-is-gone"]).await?.ok()?;
    // This time the rows of usage are read from a segment.
    cluster.storage(0).set_flag("--seal-age", "100ms")?;
    cluster.restart_all().await?;
    cluster.sealed().await?;
    check_usage(&cluster.connect(0).await?).await
}

/// Clients that insert rows into the database `shop`, and count the answers.
#[derive(Default)]
struct Load {
    answered: AtomicU64,
    is_over: AtomicBool,
}

impl Load {
    /// Inserts through the node at this address, and connects again whenever that node has stopped.
    async fn run(&self, address: &str) {
        while !self.is_over.load(Ordering::Relaxed) {
            tokio::time::sleep(10 * PAUSE).await;
            let Ok(client) = connect_with(address, "dbname=shop").await else { continue };
            while !self.is_over.load(Ordering::Relaxed) && client.batch_execute("INSERT INTO t VALUES (1)").await.is_ok() {
                self.answered.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn until_more_are_answered(&self) -> Result<()> {
        let began = Instant::now();
        let wanted = self.answered.load(Ordering::Relaxed) + STATEMENTS_BETWEEN;
        while self.answered.load(Ordering::Relaxed) < wanted {
            ensure!(began.elapsed() < PATIENCE, "the clients do not reach {wanted} statements");
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}

/// Restarts each compute node in turn, and kills the leader after the first. Then ends the load.
async fn disturb(cluster: &mut Cluster, load: &Load) -> Result<()> {
    for node in 0..3 {
        load.until_more_are_answered().await?;
        restart_compute(cluster, node).await?;
        if node == 0 {
            let (leader, _) = cluster.leader_and_follower().await?;
            cluster.storage(leader).kill9()?;
        }
    }
    load.until_more_are_answered().await?;
    load.is_over.store(true, Ordering::Relaxed);
    Ok(())
}

#[tokio::test]
async fn statements_count_once_while_nodes_come_and_go() -> Result<()> {
    let mut cluster = metered().compute_nodes(3).allow_log("\"level\":\"WARN\"").start().await?;
    let addresses = cluster.addresses();
    each(&cluster.connect(0).await?, &["CREATE TABLE t (n int)", "CREATE DATABASE shop TEMPLATE quire"]).await?;
    let load = Load::default();
    let clients = async {
        join_all(addresses.iter().map(|address| load.run(address))).await;
        anyhow::Ok(())
    };
    tokio::try_join!(clients, Box::pin(disturb(&mut cluster, &load)))?;
    // The nodes write their counts at the same time, into the same rows.
    for node in 0..3 {
        cluster.compute(node).drain()?;
    }
    for node in 0..3 {
        assert_eq!(cluster.compute(node).ended().await?, Some(0));
    }
    cluster.compute(0).restart().await?;
    let sum = "SELECT sum(statements) FROM quire_usage WHERE database = 'shop'";
    let counted: u64 = lines(&cluster.connect(0).await?, sum).await?.concat().parse()?;
    let answered = load.answered.load(Ordering::Relaxed);
    ensure!(counted.abs_diff(answered) <= answered / 50, "{counted} statements are counted, and {answered} were answered");
    Ok(())
}
