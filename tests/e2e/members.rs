//! Storage nodes come and go while the database works.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran, metric};
use quire_tests::{Cluster, Quire, lines, until_lines};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The log text of warnings, which are allowed while a node is down. Errors are never allowed.
const WARN: &str = "\"level\":\"WARN\"";
const WRITERS: i64 = 4;
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
/// The time within which a storage node that could win an election would have become the leader. Writers wait for 15 s.
const LEADS_WITHIN: Duration = Duration::from_secs(4);
/// The exit code of a storage node that was removed from the Raft group.
const REMOVED: i32 = 4;

/// Runs `quire admin members` with these arguments against the cluster's storage nodes.
async fn members(cluster: &Cluster, arguments: &[&str]) -> Result<Ran> {
    let storage = cluster.storage_addresses().join(",");
    program::run(&[&["admin", "members"], arguments, &["--storage", &storage]].concat()).await
}

async fn change(cluster: &Cluster, arguments: &[&str]) -> Result<()> {
    let ran = members(cluster, arguments).await?.ok().with_context(|| format!("{arguments:?}"))?;
    println!("{arguments:?}\n{}{}", ran.err, ran.out);
    Ok(())
}

async fn refused(cluster: &Cluster, arguments: &[&str], why: &str) -> Result<()> {
    let ran = members(cluster, arguments).await?;
    ensure!(ran.code == Some(1) && ran.err.contains(why), "{arguments:?}: {ran:?}");
    Ok(())
}

/// The numbers of the nodes with one of these roles, once the group has a leader and one set of voters.
async fn with_role(cluster: &Cluster, roles: &[&str]) -> Result<Vec<u64>> {
    let settled = async {
        loop {
            let ran = members(cluster, &["--format", "json"]).await?;
            if ran.code == Some(0) {
                let shown: Value = serde_json::from_str(&ran.out)?;
                let members = shown["members"].as_array().context("no members")?;
                if shown["is_changing"] == false && members.iter().any(|member| member["role"] == "leader") {
                    let wanted = members.iter().filter(|member| roles.iter().any(|role| member["role"] == *role));
                    let numbers = wanted.map(|member| member["node_id"].as_u64().context("a member without a number"));
                    return anyhow::Ok(numbers.collect::<Result<Vec<u64>>>()?);
                }
            }
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(PATIENCE, settled).await.context("the group does not settle")?
}

async fn voters(cluster: &Cluster) -> Result<Vec<u64>> {
    with_role(cluster, &["leader", "voter"]).await
}

/// Waits until the compute node knows the members that were added last, which are given as `N=host:port`.
async fn until_known(cluster: &mut Cluster, added: [&str; 2]) -> Result<()> {
    let addresses = added.map(|member| member.split_once('=').map_or(member, |(_, address)| address));
    let tells_of_all = |line: &str| line.contains("has other members") && addresses.iter().all(|address| line.contains(address));
    let began = Instant::now();
    while !cluster.compute(0).log()?.lines().any(tells_of_all) {
        ensure!(began.elapsed() < PATIENCE, "the compute node does not learn of {added:?}");
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Clients that insert 1, 2, 3, … each. An insert that fails fails the test.
struct Writers {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Result<i64>>,
}

impl Writers {
    async fn start(cluster: &Cluster) -> Result<Writers> {
        let client = cluster.connect(0).await?;
        client.batch_execute("CREATE TABLE kept (writer bigint, n bigint, PRIMARY KEY (writer, n))").await?;
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            let (client, stopped) = (cluster.connect(0).await?, stopped.clone());
            tasks.spawn(async move {
                let mut n = 0;
                while !*stopped.borrow() {
                    n += 1;
                    client
                        .execute("INSERT INTO kept VALUES ($1, $2)", &[&writer, &n])
                        .await
                        .with_context(|| format!("writer {writer}, row {n}"))?;
                }
                Ok(n)
            });
        }
        Ok(Writers { stop, tasks })
    }

    /// Stops the writers, and checks that all acknowledged rows are stored.
    async fn check(mut self, cluster: &Cluster) -> Result<()> {
        self.stop.send(true)?;
        let mut acknowledged = 0;
        while let Some(rows) = tokio::time::timeout(PATIENCE, self.tasks.join_next()).await.context("a writer still waits")? {
            acknowledged += rows??;
        }
        let row = cluster.connect(0).await?.query_one("SELECT count(*), sum(n)::bigint FROM kept", &[]).await?;
        println!("{acknowledged} rows");
        ensure!(row.get::<_, i64>(0) == acknowledged && acknowledged > WRITERS, "{acknowledged} acknowledged, {row:?}");
        Ok(())
    }
}

/// The storage group goes from one node to three, to five, and to three other nodes. The compute node was configured with only the first
/// node, which is the first to leave.
#[tokio::test(flavor = "multi_thread")]
async fn a_group_grows_and_shrinks_under_load() -> Result<()> {
    let cluster = Cluster::builder().storage_nodes(1).spare_nodes(4).compute_nodes(1).allow_log(WARN);
    let mut cluster = cluster.start().await?;
    let writers = Writers::start(&cluster).await?;
    let (second, third) = (cluster.start_spare().await?, cluster.start_spare().await?);
    change(&cluster, &["add", &second, &third]).await?;
    ensure!(voters(&cluster).await? == [1, 2, 3]);
    cluster.storage(2).ready().await?;
    until_known(&mut cluster, [&second, &third]).await?;

    // The leader is killed while two more join. Asked again, the change goes on.
    let (fourth, fifth) = (cluster.start_spare().await?, cluster.start_spare().await?);
    let (leader, _) = cluster.leader_and_follower().await?;
    let storage = cluster.storage_addresses().join(",");
    let changing = program::spawn(&["admin", "members", "add", &fourth, &fifth, "--storage", &storage])?;
    cluster.storage(leader).kill9()?;
    println!("with the leader killed: {:?}", program::finish(changing).await?);
    change(&cluster, &["add", &fourth, &fifth]).await?;
    cluster.storage(leader).restart().await?;
    ensure!(voters(&cluster).await? == [1, 2, 3, 4, 5]);

    // The command is killed. Whatever it has done, the group settles.
    let changing = program::spawn(&["admin", "members", "remove", "1", "--storage", &storage])?;
    tokio::time::sleep(POLL).await;
    drop(changing);
    let settled = voters(&cluster).await?;
    ensure!(settled == [1, 2, 3, 4, 5] || settled == [2, 3, 4, 5], "{settled:?}");
    change(&cluster, &["remove", "1", "2"]).await?;
    ensure!(voters(&cluster).await? == [3, 4, 5]);
    for removed in [0, 1] {
        ensure!(cluster.storage(removed).ended().await? == Some(REMOVED));
        ensure!(cluster.storage(removed).log()?.contains("was removed from the storage group"), "it left without a word");
    }
    refused(&cluster, &["add", &cluster.member(1)], "not given again").await?;
    writers.check(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_is_replaced_and_a_majority_is_kept() -> Result<()> {
    let mut cluster = Cluster::builder().spare_nodes(1).compute_nodes(1).allow_log(WARN).start().await?;
    let writers = Writers::start(&cluster).await?;
    let (leader, follower) = cluster.leader_and_follower().await?;
    let number = |node: usize| (node + 1).to_string();
    cluster.storage(leader).kill9()?;
    std::fs::remove_dir_all(cluster.data_dir(leader))?;
    refused(&cluster, &["remove", &number(follower)], "would vote, and only 1").await?;
    refused(&cluster, &["remove", "1", "2", "3"], "needs a node that votes").await?;
    refused(&cluster, &["add", "7=127.0.0.1:1"], "start it first").await?;
    let new = cluster.start_spare().await?;
    refused(&cluster, &["add", &new.replace("4=", "8=")], "it is node 4").await?;
    change(&cluster, &["replace", &number(leader), &new]).await?;
    let voters = voters(&cluster).await?;
    ensure!(voters.len() == 3 && voters.contains(&4) && !voters.contains(&(leader as u64 + 1)), "{voters:?}");
    // It stands in for the next one that is lost.
    cluster.storage(3).ready().await?;
    cluster.storage(follower).kill9()?;
    let client = cluster.connect(0).await?;
    let before = lines(&client, "SELECT count(*) FROM kept").await?.concat();
    until_lines(&client, &format!("SELECT count(*) > {before} + 100 FROM kept"), &["t"]).await?;
    writers.check(&cluster).await?;
    cluster.stop().await
}

/// A storage node that once was the only member loses its disk. While it replays the old log it passes a membership in which its own vote
/// was a majority, and must not become leader by it.
#[tokio::test(flavor = "multi_thread")]
async fn who_once_was_alone_does_not_lead_from_memory() -> Result<()> {
    let cluster = Cluster::builder().storage_nodes(1).spare_nodes(2).compute_nodes(1).allow_log(WARN);
    let mut cluster = cluster.start().await?;
    let writers = Writers::start(&cluster).await?;
    let (second, third) = (cluster.start_spare().await?, cluster.start_spare().await?);
    change(&cluster, &["add", &second, &third]).await?;
    until_known(&mut cluster, [&second, &third]).await?;
    cluster.storage(0).kill9()?;
    std::fs::remove_dir_all(cluster.data_dir(0))?;
    let peers = [cluster.member(0), second, third].join(",");
    cluster.storage(0).set_flag("--peers", &peers)?;
    cluster.status_until("led by another", |nodes| nodes[1..].iter().any(|node| node.role == "leader")).await?;
    cluster.storage(0).start()?;
    let listens = async {
        while !cluster.storage(0).log()?.contains("joins the group's log before it votes") {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, listens).await.context("it does not come back")??;
    cluster.storage(1).kill9()?;
    cluster.storage(2).kill9()?;
    let alone = Instant::now();
    while alone.elapsed() < LEADS_WITHIN {
        let status = cluster.status().await?;
        ensure!(status[0].role != "leader", "it leads, and nobody else was asked");
        tokio::time::sleep(POLL).await;
    }
    cluster.restart_all().await?;
    writers.check(&cluster).await?;
    cluster.healed().await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_serves_pages_and_does_not_vote() -> Result<()> {
    let mut cluster =
        Cluster::builder().storage_nodes(1).spare_nodes(1).compute_nodes(1).compute_flag("--cache-memory", "1MiB").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t AS SELECT i AS id, md5(i::text) AS name FROM generate_series(1, 200000) g(i)").await?;
    let reader = cluster.start_spare().await?;
    change(&cluster, &["add", "--reader", &reader]).await?;
    ensure!(voters(&cluster).await? == [1] && with_role(&cluster, &["learner"]).await? == [2]);
    cluster.storage(1).ready().await?;
    let served = async {
        while metric(&cluster.storage(1).metrics().await?, "quire_storage_pages_total", &[]) == 0 {
            client.batch_execute("CREATE TABLE again AS SELECT * FROM t; SELECT max(name) FROM again; DROP TABLE again").await?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, served).await.context("nobody asks it")??;
    cluster.storage(1).kill9()?;
    client.batch_execute("INSERT INTO t VALUES (0, 'without it')").await?;
    change(&cluster, &["remove", "2"]).await?;
    cluster.storage(0).allow_log(WARN);
    cluster.stop().await
}

/// `quire dev` must run as many storage nodes as `--storage-nodes` says, even on the data of a single node.
#[tokio::test(flavor = "multi_thread")]
async fn quire_dev_grows_and_does_not_shrink_silently() -> Result<()> {
    let mut quire = Quire::builder().storage_nodes(1).spare_storage_nodes(4).start().await?;
    quire.connect().await?.batch_execute("CREATE TABLE kept (id int); INSERT INTO kept VALUES (1)").await?;
    quire.stop().await?;
    quire.process().set_flag("--storage-nodes", "3")?;
    quire.restart().await?;
    let storage = quire.storage_addresses().join(",");
    let members = program::run(&["admin", "members", "--storage", &storage]).await?.ok()?.out;
    ensure!(members.matches("| voter ").count() == 2, "it is ready before the new nodes vote:\n{members}");
    quire.connect().await?.batch_execute("INSERT INTO kept VALUES (2)").await?;
    quire.stop().await?;

    quire.process().set_flag("--storage-nodes", "1")?;
    let error = quire.restart().await.err().context("two nodes were left behind")?;
    ensure!(format!("{error:#}").contains("members remove 2 3"), "{error:#}");
    quire.process().set_flag("--storage-nodes", "3")?;
    quire.restart().await?;
    program::run(&["admin", "members", "remove", "2", "3", "--storage", &storage]).await?.ok()?;
    quire.connect().await?.batch_execute("INSERT INTO kept VALUES (3)").await?;
    quire.stop().await?;
    // Alone, and then with two that have numbers of their own.
    for count in ["1", "3"] {
        quire.process().set_flag("--storage-nodes", count)?;
        quire.restart().await?;
        let row = quire.connect().await?.query_one("SELECT count(*) FROM kept", &[]).await?;
        ensure!(row.get::<_, i64>(0) == 3, "{row:?}");
        quire.stop().await?;
    }
    Ok(())
}
