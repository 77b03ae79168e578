//! What happens to one storage node, or between them, holds up those who write for a moment at most.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::Cluster;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_postgres::Client;

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);
/// The log text of warnings, which are allowed while a node is down or its disk is full. Errors are never allowed.
const WARN: &str = "\"level\":\"WARN\"";
/// The bandwidth between storage nodes: half of that of an ordinary network.
const LINK_BYTES_PER_SECOND: u64 = 60_000_000;

async fn number(client: &Client, sql: &str) -> Result<i64> {
    Ok(client.query_one(sql, &[]).await.with_context(|| sql.to_string())?.get(0))
}

/// A client that inserts one row after the other, and notes how long it had to wait.
struct Writer {
    stop: watch::Sender<bool>,
    task: JoinSet<Result<(i64, Duration)>>,
}

impl Writer {
    /// Starts a client that inserts rows continuously into its own table. Returns after the first commit.
    async fn start(cluster: &Cluster) -> Result<Writer> {
        let client = cluster.connect(0).await?;
        client.batch_execute("CREATE TABLE steady (id bigint PRIMARY KEY); INSERT INTO steady VALUES (0)").await?;
        let (stop, stopped) = watch::channel(false);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let (mut id, mut longest) = (0, Duration::ZERO);
            while !*stopped.borrow() {
                id += 1;
                let began = Instant::now();
                client.execute("INSERT INTO steady VALUES ($1)", &[&id]).await.with_context(|| format!("after {:?}", began.elapsed()))?;
                longest = longest.max(began.elapsed());
            }
            ensure!(number(&client, "SELECT count(*) FROM steady").await? == id + 1, "a row is gone");
            Ok((id, longest))
        });
        Ok(Writer { stop, task })
    }

    /// Stops the inserting client, and returns the longest time that one insert took.
    async fn longest_wait(mut self) -> Result<Duration> {
        self.stop.send(true)?;
        let (rows, longest) =
            tokio::time::timeout(PATIENCE, self.task.join_next()).await.context("it still waits")?.context("a task")???;
        println!("{rows} rows, one of them took {longest:?}");
        Ok(longest)
    }
}

/// The large log entry takes 0.7 s from one node to the next. Other clients' commits must overtake it.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_of_43_megabytes_does_not_hold_up_others() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).linked(LINK_BYTES_PER_SECOND).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE large (id int PRIMARY KEY, filler text)").await?;
    let others = Writer::start(&cluster).await?;
    client.batch_execute("BEGIN").await?;
    for id in 0..11i32 {
        let filler: String = (0..3_900_000u32).map(|i| char::from(b'a' + (i.wrapping_mul(2_654_435_761) >> 27) as u8 % 26)).collect();
        client.execute("INSERT INTO large VALUES ($1, $2)", &[&id, &filler]).await?;
    }
    let began = Instant::now();
    tokio::time::timeout(PATIENCE, client.batch_execute("COMMIT")).await.context("it never ends")??;
    println!("the commit took {:?}", began.elapsed());
    let longest = others.longest_wait().await?;
    // Below 2 s on an idle machine. Cut off and sent again, the entry would keep all others waiting for ever.
    ensure!(longest < Duration::from_secs(20), "another commit took {longest:?}");
    ensure!(number(&client, "SELECT sum(length(filler))::bigint FROM large").await? == 11 * 3_900_000);
    cluster.healed().await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_of_the_leader_is_hardly_noticed() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log(WARN).start().await?;
    let writer = Writer::start(&cluster).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    cluster.storage(leader).stop().await?;
    ensure!(cluster.leader_and_follower().await?.0 != leader);
    // How long that takes depends on the machine, but not on a silence.
    writer.longest_wait().await?;
    let log = cluster.storage(leader).log()?;
    ensure!(log.lines().any(|line| line.contains("is to lead") && line.contains("\"succeeded\":true")), "it left without a word: {log}");
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hangs_is_left_within_seconds() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log(WARN).start().await?;
    let writer = Writer::start(&cluster).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    cluster.storage(leader).pause()?;
    let status = cluster.status_until("led again", |nodes| nodes.iter().enumerate().any(|(i, n)| i != leader && n.role == "leader")).await;
    let longest = writer.longest_wait().await;
    cluster.storage(leader).resume()?;
    status?;
    let longest = longest?;
    // Within 3 s on an idle machine. Who only waits for an answer has it after 30 s, or never.
    ensure!(longest < Duration::from_secs(20), "a commit took {longest:?}");
    cluster.healed().await?;
    cluster.stop().await
}

/// The connection between leader and follower stays open and both nodes run, but no data gets through.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_fell_silent_is_replaced() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).linked(LINK_BYTES_PER_SECOND).allow_log(WARN).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE kept (id int PRIMARY KEY)").await?;
    let (leader, follower) = cluster.leader_and_follower().await?;
    cluster.link(follower)?.fall_silent();
    client.batch_execute("INSERT INTO kept VALUES (1)").await?;
    // It catches up, and then it can stand in for the third.
    tokio::time::timeout(Duration::from_secs(20), cluster.healed()).await.context("the follower stays behind")??;
    cluster.storage(follower).ready().await?;
    cluster.storage(3 - leader - follower).kill9()?;
    client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    cluster.restart_all().await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn who_writes_to_one_table_does_not_wait_for_another() -> Result<()> {
    let cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).storage_flag("--delta-rows-max", "10");
    let mut cluster = cluster.storage_flag("--seal-age", "1h").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE pressed (id int); CREATE TABLE calm (id int)").await?;
    client.batch_execute("INSERT INTO pressed SELECT i FROM generate_series(1, 100) s(i)").await?;
    let (stop, stopped) = watch::channel(false);
    let mut pressing = JoinSet::new();
    for _ in 0..4 {
        let (client, stopped) = (cluster.connect(0).await?, stopped.clone());
        pressing.spawn(async move {
            let mut waits = vec![];
            while !*stopped.borrow() {
                let began = Instant::now();
                client.batch_execute("INSERT INTO pressed VALUES (0)").await?;
                waits.push(began.elapsed());
            }
            anyhow::Ok(waits)
        });
    }
    let mut waits = vec![];
    for _ in 0..50 {
        let began = Instant::now();
        client.batch_execute("INSERT INTO calm VALUES (0)").await?;
        waits.push(began.elapsed());
        tokio::time::sleep(POLL).await;
    }
    stop.send(true)?;
    let mut held_up = vec![];
    while let Some(task) = pressing.join_next().await {
        held_up.extend(task??);
    }
    waits.sort();
    ensure!(held_up.iter().all(|wait| *wait > Duration::from_millis(900)), "nothing was held up: {held_up:?}");
    // Nearly every request has one that is held up. A busy machine is slow now and then, but not always.
    ensure!(waits[10] < Duration::from_millis(500), "the other table's commits took {waits:?}");
    cluster.stop().await
}

/// A file system in memory, unmounted when dropped.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Mounts a tmpfs of 512 MiB. Returns `None` if the user may not mount.
    fn mount() -> Result<Option<SmallDisk>> {
        let directory = tempfile::tempdir()?;
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=512m", "tmpfs"]).arg(directory.path()).output();
        Ok(mounted.is_ok_and(|o| o.status.success()).then(|| SmallDisk(directory)))
    }

    /// Moves a directory's contents to the small file system, and replaces the directory with a symbolic link.
    fn replace(&self, directory: &Path) -> Result<()> {
        let inside = self.0.path().join("data");
        let copied = Command::new("cp").arg("-a").args([directory, &inside]).status()?;
        ensure!(copied.success(), "cannot copy {}", directory.display());
        std::fs::remove_dir_all(directory)?;
        Ok(std::os::unix::fs::symlink(inside, directory)?)
    }

    /// Writes a file that leaves only `left` bytes free on the file system, and returns its path.
    fn fill(&self, name: &str, left: usize) -> Result<PathBuf> {
        let output = Command::new("df").args(["--output=avail", "-B1"]).arg(self.0.path()).output()?;
        let free: usize = String::from_utf8(output.stdout)?.lines().nth(1).context("df")?.trim().parse()?;
        let ballast = self.0.path().join(name);
        std::fs::write(&ballast, vec![1; free.saturating_sub(left)])?;
        Ok(ballast)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // lazily: a process that is just being killed may have a file open
        if !Command::new("umount").arg("-l").arg(self.0.path()).status().is_ok_and(|s| s.success()) {
            eprintln!("cannot unmount {}", self.0.path().display());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_room_lets_another_lead() -> Result<()> {
    let mut disks = vec![];
    for _ in 0..3 {
        let Some(disk) = SmallDisk::mount()? else {
            println!("skipped: mounting a small file system needs root");
            return Ok(());
        };
        disks.push(disk);
    }
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log(WARN).start().await?;
    cluster.stop().await?;
    for (node, disk) in disks.iter().enumerate() {
        std::fs::remove_dir_all(cluster.data_dir(node).join("pages"))?;
        disk.replace(&cluster.data_dir(node))?;
    }
    cluster.restart_all().await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    disks[leader].fill("most", 40 << 20)?;
    let writer = Writer::start(&cluster).await?;
    // 16 MiB of it are kept for what was accepted.
    let ballast = disks[leader].fill("rest", 12 << 20)?;
    cluster.status_until("led by one with room", |nodes| nodes.iter().enumerate().any(|(i, n)| i != leader && n.role == "leader")).await?;
    let longest = writer.longest_wait().await?;
    ensure!(longest < Duration::from_secs(20), "a commit took {longest:?}");
    let (status, reason) = cluster.storage(leader).readiness().await?;
    ensure!(status == 503 && reason.contains("full"), "{status} {reason}");
    std::fs::remove_file(ballast)?;
    cluster.storage(leader).ready().await?;
    cluster.stop().await
}
