//! The storage leader fails while TPC-B runs without retries and open blocks hold each kind of lock. Clients notice only a pause.
//!
//! `make failover` sets QUIRE_FAILOVERS, the number of times for each fault, and then the pauses are checked too. `make test` runs each
//! fault once and times nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Random, connect, lines};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

const TABLES: &str = "
    CREATE TABLE branches (id int PRIMARY KEY, balance int); INSERT INTO branches SELECT i, 0 FROM generate_series(0, 3) i;
    CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts SELECT i, 0 FROM generate_series(0, 999) i;
    CREATE TABLE history (delta int);
    CREATE TABLE few (id int PRIMARY KEY, n int);
    CREATE TABLE many (id int PRIMARY KEY, n int); INSERT INTO many SELECT i, 0 FROM generate_series(1, 20000) i;
    CREATE TABLE whole (n int);
    CREATE TABLE jobs (id int PRIMARY KEY); INSERT INTO jobs VALUES (1)";
/// A statement that takes a lock, and one that has to wait for that lock.
const LOCKS: [(&str, &str); 7] = [
    ("DELETE FROM few WHERE id = 1", "UPDATE few SET n = 1 WHERE id = 1"),
    ("SELECT FROM few WHERE id = 2 FOR KEY SHARE", "DELETE FROM few WHERE id = 2"),
    ("INSERT INTO few VALUES (3, 0)", "INSERT INTO few VALUES (3, 1) ON CONFLICT DO NOTHING"),
    ("LOCK TABLE whole", "INSERT INTO whole VALUES (1)"),
    ("UPDATE many SET n = n + 1", "UPDATE many SET n = 0 WHERE id = 7"),
    ("SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_xact_lock(1)"),
    ("SELECT FROM jobs FOR UPDATE SKIP LOCKED", "SELECT FROM jobs FOR UPDATE"),
];
const CLIENTS: u64 = 4;
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);
/// How long the followers are stopped.
const STOPPED: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillLeader,
    PauseLeader,
    TerminateLeader,
    PauseFollowers,
    KillLeaderAndComputeNode,
}

/// Each fault, with the limits of the median and of the longest pause in milliseconds.
const FAULTS: [(Fault, u64, u64); 5] = [
    (Fault::KillLeader, 800, 1500),
    (Fault::PauseLeader, 800, 1500),
    (Fault::TerminateLeader, 300, 300),
    (Fault::PauseFollowers, 4500, 4500),
    (Fault::KillLeaderAndComputeNode, 2500, 2500),
];

/// The clients of TPC-B.
#[derive(Default)]
struct Load {
    commits: AtomicU64,
    /// The longest time of a transaction since this was last reset, in milliseconds.
    longest: AtomicU64,
    is_over: AtomicBool,
}

impl Load {
    async fn run(self: Arc<Load>, client: Client, number: u64) -> Result<()> {
        let mut random = Random::new(1, number);
        while !self.is_over.load(Ordering::Relaxed) {
            let (began, account) = (Instant::now(), random.number() % 1000);
            for sql in [
                "BEGIN".to_string(),
                format!("UPDATE accounts SET balance = balance + 1 WHERE id = {account}"),
                format!("UPDATE branches SET balance = balance + 1 WHERE id = {}", account % 4),
                "INSERT INTO history VALUES (1)".to_string(),
                "COMMIT".to_string(),
            ] {
                client.batch_execute(&sql).await.context(sql)?;
            }
            self.longest.fetch_max(began.elapsed().as_millis() as u64, Ordering::Relaxed);
            self.commits.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until every client has probably committed again. Fails with the error of a client that has ended.
    async fn goes_on(&self, clients: &mut JoinSet<Result<()>>) -> Result<()> {
        let (goal, began) = (self.commits.load(Ordering::Relaxed) + 10 * CLIENTS, Instant::now());
        while self.commits.load(Ordering::Relaxed) < goal {
            clients.try_join_next().transpose()?.transpose()?;
            ensure!(began.elapsed() < PATIENCE, "transactions do not commit");
            sleep(POLL).await;
        }
        Ok(())
    }
}

/// Opens a block that holds each lock, and lets a statement wait for each. Returns the holders and the waiters.
async fn hold_locks(address: &str, observer: &Client) -> Result<(Vec<Client>, JoinSet<Result<()>>)> {
    observer.batch_execute("DELETE FROM few; INSERT INTO few VALUES (1, 0), (2, 0)").await?;
    let (mut holders, mut waiters) = (vec![], JoinSet::new());
    for (holds, waits) in LOCKS {
        let (holder, waiter) = (connect(address).await?, connect(address).await?);
        holder.batch_execute(&format!("BEGIN; {holds}")).await.context(holds)?;
        let pid = lines(&waiter, "SELECT pg_backend_pid()").await?.concat();
        waiters.spawn(async move { waiter.batch_execute(waits).await.context(waits) });
        let began = Instant::now();
        while lines(observer, &format!("SELECT cardinality(pg_blocking_pids({pid}))")).await? == ["0"] {
            ensure!(began.elapsed() < PATIENCE, "{waits} does not wait");
            sleep(POLL).await;
        }
        holders.push(holder);
    }
    Ok((holders, waiters))
}

/// Injects a fault, waits until commits go on, and returns the longest transaction in milliseconds. The cluster is then whole again.
async fn inject(cluster: &mut Cluster, fault: Fault, load: &Load, clients: &mut JoinSet<Result<()>>) -> Result<u64> {
    let (leader, _) = cluster.leader_and_follower().await?;
    let followers = (0..3).filter(|node| *node != leader);
    // The third compute node is in no group that the proxy serves. It holds a lock, so the next leader waits for it.
    let doomed = cluster.connect(2).await?;
    doomed.batch_execute("SELECT pg_advisory_lock(2)").await?;
    load.longest.store(0, Ordering::Relaxed);
    match fault {
        Fault::KillLeader => cluster.storage(leader).kill9()?,
        Fault::PauseLeader => cluster.storage(leader).pause()?,
        Fault::TerminateLeader => cluster.storage(leader).stop().await?,
        Fault::PauseFollowers => {
            followers.clone().try_for_each(|node| cluster.storage(node).pause())?;
            sleep(STOPPED).await;
            followers.clone().try_for_each(|node| cluster.storage(node).resume())?;
        }
        Fault::KillLeaderAndComputeNode => {
            cluster.storage(leader).kill9()?;
            cluster.compute(2).kill9()?;
        }
    }
    let went_on = load.goes_on(clients).await;
    let longest = load.longest.load(Ordering::Relaxed);
    if fault == Fault::PauseLeader {
        cluster.storage(leader).resume()?;
    }
    went_on?;
    if fault != Fault::KillLeaderAndComputeNode {
        ensure!(lines(&doomed, "SELECT pg_advisory_unlock(2)").await? == ["t"]);
    }
    cluster.restart_all().await?;
    cluster.caught_up().await?;
    Ok(longest)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_fails_nobody() -> Result<()> {
    let times: Option<usize> = std::env::var("QUIRE_FAILOVERS").ok().map(|times| times.parse()).transpose()?;
    let cluster = Cluster::builder().compute_nodes(3).compute_flag("--group", "default").proxies(1);
    let mut cluster = cluster.allow_log("\"level\":\"WARN\"").start().await?;
    cluster.compute(2).stop().await?;
    cluster.compute(2).set_flag("--group", "other")?;
    cluster.compute(2).restart().await?;
    let address = cluster.proxy_address(0);
    let observer = connect(&address).await?;
    observer.batch_execute(TABLES).await?;
    let (load, mut clients, mut missed) = (Arc::new(Load::default()), JoinSet::new(), vec![]);
    for number in 0..CLIENTS {
        clients.spawn(load.clone().run(connect(&address).await?, number));
    }
    for (fault, median_max, longest_max) in FAULTS {
        let mut pauses = vec![];
        for _ in 0..times.unwrap_or(1) {
            let (holders, mut waiters) = hold_locks(&address, &observer).await?;
            pauses.push(inject(&mut cluster, fault, &load, &mut clients).await.with_context(|| format!("{fault:?}"))?);
            ensure!(waiters.try_join_next().is_none(), "{fault:?}: a waiter has passed its holder, or has failed");
            ensure!(lines(&observer, "SELECT id FROM jobs FOR UPDATE SKIP LOCKED").await?.is_empty(), "{fault:?}: a job runs twice");
            for (holder, (holds, _)) in holders.iter().zip(LOCKS) {
                holder.batch_execute("COMMIT").await.with_context(|| format!("{fault:?}: {holds}"))?;
            }
            timeout(PATIENCE, waiters.join_all()).await.context("a waiter waits for nobody")?.into_iter().collect::<Result<()>>()?;
        }
        pauses.sort_unstable();
        let (median, longest) = (pauses[pauses.len() / 2], pauses[pauses.len() - 1]);
        println!("{fault:?}: {} times, median pause {median} ms, longest {longest} ms", pauses.len());
        missed.extend((median > median_max || longest > longest_max).then_some(fault));
    }
    load.is_over.store(true, Ordering::Relaxed);
    clients.join_all().await.into_iter().collect::<Result<()>>()?;
    let sums = "SELECT (SELECT sum(balance) FROM accounts), (SELECT sum(balance) FROM branches), (SELECT sum(delta) FROM history)";
    let commits = load.commits.load(Ordering::Relaxed);
    ensure!(lines(&observer, sums).await? == [format!("{commits}|{commits}|{commits}")], "not {commits} transactions");
    ensure!(times.is_none() || missed.is_empty(), "the pauses are too long for {missed:?}");
    cluster.stop().await
}
