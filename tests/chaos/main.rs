//! Chaos: clients write through two compute nodes while processes are killed, hang and lose their disks, storage nodes are cut off from each
//! other and replaced, and the object store fails, all by a schedule that a seed gives. Then everything is started, must heal, and an oracle
//! compares what is there with what was said.
//!
//!     QUIRE_SEED=…            the seed; it is printed, so that a run can be repeated (the schedule is the same, the timing is not)
//!     QUIRE_CHAOS_SECONDS=…   how long the faults go on; 10 unless set, and then with the same seed each time
//!
//! The oracle: a transaction that was acknowledged is there whole, one that failed with an error is not there at all, and one whose
//! outcome was never learnt is there whole or not at all, on every node alike. Nothing is there twice. Beside it, histories of transactions
//! that read and write the same lists must have an explanation (`quire_tests::history`), whatever was killed. The leader also
//! forgets locks at random, and transactions that rely on locks must show no anomaly (`quire_tests::workload::tickets`).

mod client;
mod faults;
mod oracle;
mod replicas;
mod schedule;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::Random;
use quire_tests::history::{self, Promise, Told};
use quire_tests::workload::{self, Clients, Stop};
use tokio::task::JoinSet;

use crate::client::{Tally, write};
use crate::faults::World;

const CLIENTS: u64 = 6;
/// How long clients continue after the last fault. They must all succeed in this time.
const CALM: Duration = Duration::from_secs(3);
/// The default seed. Its first seventeen faults are kills and a stop, because pauses and network partitions take too long for the regular
/// checks.
const KILLS: u64 = 39_084_823;
/// The first so many faults of the default seed include each kind of kill, and the stop. A slow machine takes longer for them.
const KILLS_MIN: usize = 7;
const POLL: Duration = Duration::from_millis(20);

fn seconds() -> Result<u64> {
    std::env::var("QUIRE_CHAOS_SECONDS").map_or(Ok(10), |s| s.parse().context("QUIRE_CHAOS_SECONDS is a number"))
}

fn seed() -> Result<u64> {
    match std::env::var("QUIRE_SEED") {
        Ok(seed) => seed.parse().context("QUIRE_SEED is a number"),
        Err(_) if std::env::var_os("QUIRE_CHAOS_SECONDS").is_none() => Ok(KILLS),
        Err(_) => Ok(std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), "a new seed") >> 16),
    }
}

#[tokio::test]
async fn no_kill_loses_or_doubles_a_transaction() -> Result<()> {
    let (seed, seconds) = (seed()?, seconds()?);
    println!("QUIRE_SEED={seed} QUIRE_CHAOS_SECONDS={seconds}");
    run(seed, Duration::from_secs(seconds)).await.with_context(|| format!("QUIRE_SEED={seed} QUIRE_CHAOS_SECONDS={seconds}"))
}

#[tokio::test]
async fn no_kill_leaves_a_history_without_an_explanation() -> Result<()> {
    let (seed, seconds) = (seed()?, seconds()?);
    println!("QUIRE_SEED={seed} QUIRE_CHAOS_SECONDS={seconds}");
    explain(seed, Duration::from_secs(seconds)).await.with_context(|| format!("QUIRE_SEED={seed} QUIRE_CHAOS_SECONDS={seconds}"))
}

async fn explain(seed: u64, duration: Duration) -> Result<()> {
    let mut world = World::begin(100).await?;
    let addresses = world.cluster.addresses();
    workload::make_lists(&addresses[0]).await?;
    workload::make_counter(&addresses[0]).await?;
    workload::make_tickets(&addresses[0]).await?;
    let clients = |isolation, count, expected| Clients { addresses: addresses.clone(), count, seed, isolation, expected };
    let stop = Stop::default();
    let mut histories = JoinSet::new();
    let (writers, given) = (clients("SERIALIZABLE", CLIENTS, client::EXPECTED), stop.clone());
    histories.spawn(async move { workload::lists(&writers, given).await });
    let mut counters = JoinSet::new();
    let (counting, given) = (clients("READ COMMITTED", 2, client::EXPECTED), stop.clone());
    counters.spawn(async move { workload::counter(&counting, given).await });
    let mut tickets = JoinSet::new();
    let (drawing, given) = (clients("READ COMMITTED", CLIENTS, client::EXPECTED), stop.clone());
    tickets.spawn(async move { workload::tickets(&drawing, given).await });

    world.disturb(Random::new(seed, 0), &Tally::default(), duration, 1).await?;
    tokio::time::sleep(CALM).await;
    stop.store(true, Ordering::Relaxed);
    let history = histories.join_next().await.context("nobody wrote")???;
    let counted = counters.join_next().await.context("nobody counted")???;
    let drawn = tickets.join_next().await.context("nobody drew tickets")???;
    let told = |what: Told| history.iter().filter(|t| t.told == what).count();
    let (committed, failed, nothing) = (told(Told::Committed), told(Told::Failed), told(Told::Nothing));
    println!("{committed} committed, {failed} failed, {nothing} unknown; counted to {counted}; {drawn:?}");
    history::check(&history, Promise::Serializable)?;
    ensure!(committed > 20, "only {committed} transactions committed");
    ensure!(drawn.committed > 20, "only {} tickets were drawn", drawn.committed);
    world.cluster.stop().await
}

async fn run(seed: u64, duration: Duration) -> Result<()> {
    let mut world = World::begin(300).await?;
    let setup = world.cluster.connect(0).await?;
    setup
        .batch_execute("CREATE TABLE keyed (id bigint PRIMARY KEY, op bigint, note text); CREATE TABLE plain (op bigint, note text)")
        .await?;
    drop(setup);

    let tally = Arc::new(Tally::default());
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let address = world.cluster.addresses()[(client % 2) as usize].clone();
        let other = world.cluster.addresses()[((client + 1) % 2) as usize].clone();
        clients.spawn(write(Random::new(seed, client + 1), client, address, other, tally.clone()));
    }
    world.disturb(Random::new(seed, 0), &tally, duration, KILLS_MIN).await?;

    let before = tally.written();
    tally.wait_for(u64::MAX, CALM).await;
    let calm = tally.written() - before;
    tally.stop();
    let mut said = vec![];
    while let Some(client) = clients.join_next().await {
        said.extend(client??);
    }
    println!("{} transactions, {}", said.len(), tally.summary());
    ensure!(calm > 0, "all was well again, and nobody got a transaction through");

    let cluster = &mut world.cluster;
    oracle::check(cluster, &said).await?;
    let status = cluster.sealed().await?;
    ensure!(status.iter().all(|n| n.segments == status[0].segments), "replicas differ: {status:?}");
    replicas::check(cluster, &said).await?;
    cluster.kill9_all()?;
    cluster.restart_all().await?;
    oracle::check(cluster, &said).await.context("after a kill of everything")?;
    cluster.stop().await
}
