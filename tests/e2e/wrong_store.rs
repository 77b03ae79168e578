//! An operator's slips with the object store: none deletes data, opens an empty database in place of the real one, or passes silently.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran};
use quire_tests::{Cluster, ClusterBuilder};

const WARN: &str = "\"level\":\"WARN\"";
const STOPS: &str = "the object store is not its database's";
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

fn single() -> ClusterBuilder {
    Cluster::builder().storage_nodes(1).compute_nodes(1)
}

/// The files below a directory; none if there is no such directory.
fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { BTreeSet::from([path]) }).collect()
}

async fn until(what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.with_context(|| format!("not {what} in {PATIENCE:?}"))
}

/// Makes a table `t` whose rows are in a segment, and waits for the archive.
async fn fill(cluster: &Cluster) -> Result<()> {
    cluster.connect(0).await?.batch_execute("CREATE TABLE t AS SELECT i FROM generate_series(1, 20000) g(i)").await?;
    cluster.archived().await.map(|_| ())
}

async fn count(cluster: &Cluster) -> Result<i64> {
    Ok(cluster.connect(0).await?.query_one("SELECT count(*) FROM t WHERE i > 0", &[]).await?.get(0))
}

/// Starts a storage node, which must end with an error that has all these words.
async fn refuses(cluster: &mut Cluster, node: usize, words: &[&str]) -> Result<()> {
    let process = cluster.storage(node);
    let logged = process.log()?.len();
    process.start()?;
    ensure!(process.ended().await? == Some(1));
    let log = process.log()?;
    let said = log[logged..].lines().find(|line| line.starts_with("quire: ")).context("no message")?;
    ensure!(words.iter().all(|word| said.contains(word)), "{said}");
    Ok(())
}

async fn restore(objects: &Path, data_dir: &Path, flags: &[&str]) -> Result<Ran> {
    program::run(&[&["restore", "--from", &url(objects), "--data-dir", &data_dir.display().to_string()], flags].concat()).await
}

async fn status(cluster: &Cluster) -> Result<String> {
    Ok(program::run(&["admin", "status", "--storage", &cluster.storage_addresses().join(",")]).await?.out)
}

#[tokio::test(flavor = "multi_thread")]
async fn of_clusters_that_start_on_one_prefix_only_one_runs() -> Result<()> {
    let objects = tempfile::tempdir()?;
    let start = || single().compute_nodes(0).object_store(&url(objects.path())).allow_log(STOPS).start();
    let mut started = futures::future::join_all([start(), start(), start()]).await;
    started.push(start().await);
    let (running, refused): (Vec<_>, Vec<_>) = started.into_iter().partition(Result::is_ok);
    ensure!(running.len() == 1, "{} clusters run on one prefix", running.len());
    for error in refused.into_iter().filter_map(Result::err) {
        ensure!(format!("{error:#}").contains("A new database needs a prefix of its own"), "{error:#}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_on_an_old_bucket_opens_no_empty_database() -> Result<()> {
    let mut cluster = single().allow_log(STOPS).start().await?;
    fill(&cluster).await?;
    cluster.kill9_all()?;
    std::fs::remove_dir_all(cluster.data_dir(0))?;
    let before = files(&cluster.object_dir());
    for _ in 0..2 {
        refuses(&mut cluster, 0, &["belongs to the database with the log", "quire restore"]).await?;
    }
    ensure!(files(&cluster.object_dir()) == before);
    // The first released version wrote only segments.
    std::fs::remove_dir_all(cluster.object_dir().join("quire"))?;
    refuses(&mut cluster, 0, &["belongs to another database"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_mistyped_prefix_does_not_run() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log(STOPS).allow_log(WARN).start().await?;
    fill(&cluster).await?;
    let (right, wrong) = (url(&cluster.object_dir()), cluster.object_dir().with_file_name("obejcts"));
    cluster.healed().await?;
    cluster.storage(2).stop().await?;
    cluster.storage(2).set_flag("--object-store", &url(&wrong))?;
    refuses(&mut cluster, 2, &["holds no database", &format!("last used {right}")]).await?;
    std::fs::remove_dir_all(cluster.data_dir(2))?;
    refuses(&mut cluster, 2, &["holds no database", &format!("group uses {right}")]).await?;
    ensure!(files(&wrong).is_empty(), "{:?}", files(&wrong));

    let mut other = single().compute_nodes(0).start().await?;
    cluster.storage(2).set_flag("--object-store", &url(&other.object_dir()))?;
    refuses(&mut cluster, 2, &["belongs to the database with the log"]).await?;
    other.stop().await?;

    cluster.storage(2).set_flag("--object-store", &right)?;
    cluster.restart_all().await?;
    ensure!(count(&cluster).await? == 20_000);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_group_forms_of_nodes_with_different_stores() -> Result<()> {
    let objects = tempfile::tempdir()?;
    let each = format!("{}/{{node}}", url(objects.path()));
    let mut cluster = Cluster::builder().compute_nodes(0).allow_log(STOPS).allow_log(WARN).start().await?;
    cluster.kill9_all()?;
    for node in 0..3 {
        std::fs::remove_dir_all(cluster.data_dir(node))?;
        cluster.storage(node).set_flag("--object-store", &each.replace("{node}", if node == 2 { "mistyped" } else { "right" }))?;
    }
    cluster.storage(0).start()?;
    cluster.storage(1).start()?;
    refuses(&mut cluster, 2, &["mistyped holds no database", "right"]).await?;
    cluster.storage(2).set_flag("--object-store", &each.replace("{node}", "right"))?;
    cluster.restart_all().await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_while_its_store_is_not_mounted_and_writes_nothing_there() -> Result<()> {
    let mut cluster = single().allow_log("no longer names this node's database").allow_log(WARN).start().await?;
    fill(&cluster).await?;
    cluster.stop().await?;
    let (objects, away) = (cluster.object_dir(), cluster.object_dir().with_extension("away"));
    std::fs::rename(&objects, &away)?;
    std::fs::create_dir(&objects)?;
    cluster.restart_all().await?;
    cluster.connect(0).await?.batch_execute("INSERT INTO t VALUES (1)").await?;
    ensure!(status(&cluster).await?.contains("has not found its database"));
    let behind = async {
        while !status(&cluster).await?.contains("s behind") {
            tokio::time::sleep(POLL).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, behind).await.context("the archive is not behind")??;
    ensure!(files(&objects).is_empty(), "{:?}", files(&objects));
    std::fs::remove_dir_all(&objects)?;
    std::fs::rename(&away, &objects)?;
    cluster.archived().await?;
    ensure!(count(&cluster).await? == 20_001);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_database_that_runs_cannot_be_said_to_be_gone() -> Result<()> {
    let mut cluster = single().start().await?;
    fill(&cluster).await?;
    let (objects, copy) = (cluster.object_dir(), cluster.object_dir().with_file_name("copy"));
    let (from, log) = (url(&objects), std::fs::read_to_string(objects.join("quire/log"))?);
    let forget = ["admin", "forget", "--from", &from, "--log-name", &log];
    let (restored, forgotten) = tokio::try_join!(restore(&objects, &copy, &["--old-is-gone"]), program::run(&forget))?;
    for ran in [restored, forgotten] {
        ensure!(ran.code == Some(1) && ran.err.contains("still runs") && ran.err.contains("--dry-run"), "{ran:?}");
    }
    ensure!(!copy.exists() && !objects.join("quire/gone").exists() && !objects.join("quire/timelines").exists());
    cluster.stop().await?;

    let before = files(&objects);
    let drill = program::run(&["restore", "--from", &from, "--dry-run"]).await?.ok()?;
    ensure!(drill.out.contains("would have restored 1 tables with 20000 rows") && drill.out.contains("last seen running"), "{drill:?}");
    ensure!(files(&objects) == before);
    let segment = files(&objects.join("segments")).pop_first().context("no segment")?;
    std::fs::remove_file(segment)?;
    let failed = restore(&objects, &copy, &["--dry-run"]).await?;
    ensure!(failed.code == Some(1) && failed.err.contains("segments are not in the object store") && !copy.exists(), "{failed:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_database_that_runs_raises_an_alarm_and_keeps_its_objects() -> Result<()> {
    const ALARM: &str = "was said to be gone for good, and runs";
    let mut old = single().allow_log(ALARM).start().await?;
    fill(&old).await?;
    old.stop().await?;
    let (objects, copy) = (old.object_dir(), old.object_dir().with_file_name("copy"));
    let log = std::fs::read_to_string(objects.join("quire/log"))?;
    std::fs::create_dir_all(copy.join("lost+found"))?;
    restore(&objects, &copy, &["--old-is-gone"]).await?.ok()?;

    old.restart_all().await?;
    old.storage(0).logs_after(0, ALARM).await?;
    ensure!(status(&old).await?.contains("ALARM"));
    ensure!(program::metric(&old.storage(0).metrics().await?, "quire_storage_forgotten", &[]) == 1);
    let shared = files(&objects.join("segments"));
    old.connect(0).await?.batch_execute("INSERT INTO t SELECT i FROM generate_series(1, 20000) g(i)").await?;
    let own = files(&objects.join("segments")).difference(&shared).next().cloned().context("no new segment")?;

    // The restored database sweeps often. The end of an orphan of its own, younger than the old one's segment, shows that it has.
    let new = single().compute_nodes(0).object_store(&url(&objects)).storage_flag("--data-dir", &copy.display().to_string());
    let mut new = new.storage_flag("--history", "0s").storage_flag("--retention", "1s").storage_flag("--orphan-age", "2s").start().await?;
    let orphan = own.with_file_name(format!("{:016x}-{}.parquet", u64::MAX, 1u64 << 32));
    std::fs::write(&orphan, "never committed")?;
    until("swept", || !orphan.exists()).await?;
    let archive = objects.join("quire").join(&log);
    ensure!(own.exists() && !files(&archive).is_empty() && count(&old).await? == 40_000);

    old.stop().await?;
    program::run(&["admin", "forget", "--from", &url(&objects), "--log-name", &log]).await?.ok()?;
    until("removed", || !own.exists() && files(&archive).is_empty()).await?;
    let verified = program::run(&["admin", "verify", "--from", &url(&objects), "--read-pages"]).await?.ok()?;
    ensure!(verified.out.contains("1 tables with 20000 rows"), "{verified:?}");
    new.stop().await
}
