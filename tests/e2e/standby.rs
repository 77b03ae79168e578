//! A standby follows the archive of its primary, serves reads, and takes over at `quire admin promote`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Node, S3, Site, connect, connect_with, lines, program, sqlstate, until_lines};
use tokio::process::Command;
use tokio_postgres::Client;

use crate::archive::archived;
use crate::compaction::objects;
use crate::copy::copy_in;
use crate::expiry::{set_expiry, until_dropped};
use crate::log_store::expect_refusal;
use crate::transaction_ids::EarlierIds;
use crate::undo::{each, point};

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const WARN: &str = "\"level\":\"WARN\"";
const CHECKPOINT: &str = "wrote a checkpoint into the archive";
const STOPPED: &str = "the standby cannot go on";
const KEPT: &[&str] = &["CREATE TABLE kept (id int PRIMARY KEY)", "INSERT INTO kept VALUES (1)"];
const IDS: &str = "SELECT id FROM kept ORDER BY id";
const RECOVERY: &str = "SELECT pg_is_in_recovery(), current_setting('in_hot_standby')";
/// A statement with enough rows to write a segment of its own.
const LOAD: &str = "INSERT INTO loaded SELECT i, md5(i::text) FROM generate_series(1, 50000) g(i)";
const LOADED: &str = "SELECT count(*), sum(id), max(name) FROM loaded";

/// A storage node and a compute node over an object store of their own, and a session there.
struct Region {
    client: Client,
    compute: Node,
    storage: Node,
    /// The site is the last field, because it has to outlive its nodes.
    site: Site,
}

impl Region {
    /// Starts a primary that has the table `kept` with one row, and a checkpoint in its archive.
    async fn start_primary(mut site: Site) -> Result<Region> {
        let mut storage = site.storage(1)?;
        storage.process.allow_log(WARN);
        storage.run(&[]).await?;
        let region = Region::start_compute(site, storage).await?;
        each(&region.client, KEPT).await?;
        region.storage.logs(CHECKPOINT).await?;
        Ok(region)
    }

    /// Starts a standby with these further variables, and waits until it has what the primary has now.
    async fn start_standby(primary: &Region, environment: &[(&str, String)]) -> Result<Region> {
        let mut site = Site::on_files()?;
        let mut storage = site.storage(1)?;
        storage.process.allow_log(WARN);
        for (name, value) in environment {
            storage.process.set_env(&format!("PRIMARY_{name}"), value);
        }
        storage.run(&["--standby-of", &primary.site.store]).await?;
        catch_up(&storage, &primary.storage).await?;
        Region::start_compute(site, storage).await
    }

    async fn start_compute(mut site: Site, storage: Node) -> Result<Region> {
        let compute = site.start_compute("compute", &[&storage]).await?;
        Ok(Region { client: connect(&compute.address).await?, compute, storage, site })
    }

    async fn connect_in(&self, database: &str) -> Result<Client> {
        connect_with(&self.compute.address, &format!("dbname={database}")).await
    }

    /// Runs `quire admin` with these arguments against the storage node.
    async fn run_admin(&self, arguments: &[&str]) -> Result<program::Ran> {
        let mut all = vec!["admin"];
        all.extend(arguments);
        all.extend(["--storage", self.storage.address.as_str()]);
        program::run(&all).await
    }

    /// Checks that `quire admin` refuses these arguments with these words.
    async fn expect_admin_refusal(&self, arguments: &[&str], words: &str) -> Result<()> {
        let ran = self.run_admin(arguments).await?;
        ensure!(ran.code == Some(1) && ran.err.contains(words), "{arguments:?}: {ran:?}");
        Ok(())
    }

    async fn await_archive(&self) -> Result<()> {
        archived(std::slice::from_ref(&self.storage.address)).await
    }

    /// Returns a folder of the log's archive, such as `changes`.
    fn find_in_archive(&self, folder: &str) -> Result<PathBuf> {
        let logs = fs::read_dir(self.site.path("objects/quire"))?.flatten();
        logs.map(|log| log.path().join(folder)).find(|path| path.is_dir()).with_context(|| format!("the archive has no {folder}"))
    }
}

/// Starts a primary and its standby, both on `file://`.
async fn start_pair() -> Result<[Region; 2]> {
    let primary = Box::pin(Region::start_primary(Site::on_files()?)).await?;
    let standby = Box::pin(Region::start_standby(&primary, &[])).await?;
    Ok([primary, standby])
}

/// Repeats a check until it holds.
async fn until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !holds().await? {
        ensure!(began.elapsed() < PATIENCE, "{what}: not within {PATIENCE:?}");
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

async fn read_status(storage: &Node) -> Result<serde_json::Value> {
    let ran = program::run(&["admin", "status", "--format", "json", "--storage", &storage.address]).await?;
    let status: serde_json::Value = serde_json::from_str(&ran.out).with_context(|| format!("{ran:?}"))?;
    Ok(status["nodes"][0]["status"].clone())
}

async fn read_lsn(storage: &Node) -> Result<u64> {
    Ok(read_status(storage).await?["applied_lsn"].as_u64().unwrap_or(0))
}

async fn read_metric(node: &Node, name: &str) -> Result<u64> {
    Ok(program::metric(&node.process.metrics().await?, name, &[]))
}

/// Waits until the standby has applied what the primary has now.
async fn catch_up(standby: &Node, primary: &Node) -> Result<()> {
    let lsn = read_lsn(primary).await?;
    until("the standby catches up", async || Ok(read_lsn(standby).await? >= lsn)).await
}

/// Returns whether the server that libpq chooses among these regions is in recovery, as psql prints it.
async fn choose_server(regions: [&Region; 2], attributes: &str) -> Result<String> {
    let hosts = regions.map(|region| region.compute.address.as_str()).join(",");
    let url = format!("postgres://quire@{hosts}/quire?target_session_attrs={attributes}");
    let output = Command::new("psql").args(["-XAt", "-c", "SELECT pg_is_in_recovery()", "-d", &url]).output().await?;
    ensure!(output.status.success(), "{url}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_string())
}

/// Flips a bit in the middle of a file. A second call mends the file.
fn flip_bit(path: &Path) -> Result<()> {
    let mut bytes = fs::read(path)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    // A reader never sees the file half written.
    let copy = tempfile::NamedTempFile::new_in(path.ancestors().nth(4).context("the file is in no object store")?)?;
    fs::write(copy.path(), bytes)?;
    Ok(fs::rename(copy.path(), path)?)
}

#[tokio::test]
async fn every_kind_of_change_arrives_with_keys_that_only_read() -> Result<()> {
    let s3 = S3::start().await?;
    let primary = Box::pin(Region::start_primary(Site::on_s3(&s3)?)).await?;
    let standby = Box::pin(Region::start_standby(&primary, &s3.read_only_environment())).await?;
    // The standby's history begins with its first checkpoint.
    standby.storage.logs(CHECKPOINT).await?;
    primary.client.batch_execute("CREATE DATABASE shop").await?;
    let shop = primary.connect_in("shop").await?;
    each(&shop, &["CREATE TABLE loaded (id int, name text)", LOAD]).await?;
    let earlier = point(&shop).await?;
    let earlier_rows = lines(&shop, LOADED).await?;
    let rows: String = (1..=50_000).map(|id| format!("{id}\tname {id}\n")).collect();
    copy_in(&shop, "COPY loaded FROM STDIN", rows).await?;
    each(&shop, &[LOAD; 6]).await?;
    until("a merge", async || Ok(read_metric(&primary.storage, "quire_storage_compacted_segments_total").await? > 0)).await?;
    let changes = [
        "UPDATE loaded SET name = 'zebra' WHERE id = 7",
        "DELETE FROM loaded WHERE id < 5",
        "ALTER TABLE loaded ADD note text DEFAULT 'none'",
        "CREATE VIEW notes AS SELECT DISTINCT note FROM loaded",
        &format!("CREATE TABLE cloned CLONE loaded {earlier}"),
        "CREATE ROLE clerk LOGIN; GRANT SELECT ON notes TO clerk",
        "CREATE DATABASE trial TEMPLATE shop",
    ];
    each(&shop, &changes).await?;
    let trial = primary.connect_in("trial").await?;
    let rewind = point(&trial).await?.replace("AS OF", "REWIND DATABASE trial TO");
    trial.batch_execute("TRUNCATE loaded").await?;
    drop(trial);
    shop.batch_execute(&rewind).await?;
    catch_up(&standby.storage, &primary.storage).await?;

    let latest_rows = lines(&shop, LOADED).await?;
    for database in ["shop", "trial"] {
        let reader = standby.connect_in(database).await?;
        assert_eq!(lines(&reader, LOADED).await?, latest_rows, "{database}");
        assert_eq!(lines(&reader, &LOADED.replace("loaded", "cloned")).await?, earlier_rows, "{database}");
    }
    let reader = standby.connect_in("shop").await?;
    reader.batch_execute(&earlier.replace("AS OF", "SET quire.as_of =")).await?;
    assert_eq!(lines(&reader, LOADED).await?, earlier_rows);
    for region in [&primary, &standby] {
        let clerk = connect_with(&region.compute.address, "user=clerk dbname=shop").await?;
        assert_eq!(lines(&clerk, "SELECT * FROM notes").await?, ["none"]);
        assert_eq!(sqlstate(&clerk, LOADED).await?, "42501");
    }
    ensure!(read_metric(&standby.storage, "quire_standby_copied_bytes_total").await? > 0);
    standby.await_archive().await?;
    program::run(&["admin", "verify", "--from", &standby.site.store, "--read-pages"]).await?.ok()?;
    Ok(())
}

#[tokio::test]
async fn a_standby_refuses_writes_and_clients_find_the_primary() -> Result<()> {
    let [primary, standby] = start_pair().await?;
    each(&primary.client, &["CREATE SEQUENCE numbers", "CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM kept"]).await?;
    catch_up(&standby.storage, &primary.storage).await?;
    for sql in [
        "INSERT INTO kept VALUES (2)",
        "INSERT INTO kept SELECT generate_series(2, 50000)",
        "UPDATE kept SET id = 2",
        "DELETE FROM kept",
        "MERGE INTO kept USING (SELECT 1 n) s ON id = n WHEN MATCHED THEN DELETE",
        "WITH gone AS (DELETE FROM kept RETURNING id) SELECT * FROM gone",
        "DO 'BEGIN DELETE FROM kept; END'",
        "TRUNCATE kept",
        "SELECT nextval('numbers')",
        "SELECT setval('numbers', 7)",
        "CREATE TABLE other (id int)",
        "CREATE TABLE other CLONE kept",
        "ALTER TABLE kept ADD note text",
        "CREATE INDEX ON kept (id)",
        "DROP SEQUENCE numbers",
        "REFRESH MATERIALIZED VIEW counted",
        "CREATE ROLE clerk",
        "GRANT SELECT ON kept TO PUBLIC",
        "CREATE DATABASE trial TEMPLATE quire",
    ] {
        assert_eq!(sqlstate(&standby.client, sql).await?, "25006", "{sql}");
    }
    assert_eq!(sqlstate(&standby.client, "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')").await?, "0A000");
    // The driver cannot go on after a COPY that fails before it begins.
    let copier = connect(&standby.compute.address).await?;
    let copied = copy_in(&copier, "COPY kept FROM STDIN", "2\n").await.err().context("COPY succeeds")?;
    assert_eq!(copied.code().map(|code| code.code()), Some("25006"));
    assert_eq!(lines(&standby.client, IDS).await?, ["1"]);

    assert_eq!(lines(&primary.client, RECOVERY).await?, ["f|off"]);
    assert_eq!(lines(&standby.client, RECOVERY).await?, ["t|on"]);
    for attributes in ["read-write", "primary"] {
        assert_eq!(choose_server([&standby, &primary], attributes).await?, "f", "{attributes}");
    }
    for attributes in ["read-only", "standby", "prefer-standby"] {
        assert_eq!(choose_server([&primary, &standby], attributes).await?, "t", "{attributes}");
    }
    standby.expect_admin_refusal(&["demote"], "is a standby").await?;
    standby.expect_admin_refusal(&["promote"], "still runs").await?;
    let promoted = primary.run_admin(&["promote"]).await?.ok()?;
    ensure!(promoted.out.contains("already a primary"), "{promoted:?}");

    // A demotion is undone, and the standby goes on.
    primary.run_admin(&["demote"]).await?.ok()?;
    assert_eq!(sqlstate(&primary.client, "INSERT INTO kept VALUES (2)").await?, "25006");
    primary.expect_admin_refusal(&["promote"], "was demoted").await?;
    primary.run_admin(&["promote", "--force"]).await?.ok()?;
    primary.client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    until_lines(&standby.client, IDS, &["1", "2"]).await?;
    standby.expect_admin_refusal(&["promote"], "still runs").await
}

#[tokio::test]
async fn a_switch_loses_nothing_and_background_work_moves_along() -> Result<()> {
    let [primary, standby] = start_pair().await?;
    let setup = [
        "CREATE TABLE orders (id serial PRIMARY KEY); CREATE TABLE ran (n int); CREATE EXTENSION pg_cron",
        "CREATE MATERIALIZED VIEW counted WITH (refresh_every = '100 ms') AS SELECT count(*) n FROM kept",
        "SELECT cron.schedule('insert', '1 seconds', 'INSERT INTO ran VALUES (1)')",
        "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')",
    ];
    each(&primary.client, &setup).await?;
    catch_up(&standby.storage, &primary.storage).await?;
    let runs = "SELECT count(*) FROM ran";
    until_lines(&standby.client, "SELECT count(*) > 0 FROM ran", &["t"]).await?;
    let idle = connect(&standby.compute.address).await?;
    assert_eq!(lines(&idle, IDS).await?, ["1"]);
    let older = connect(&standby.compute.address).await?;
    each(&older, &["BEGIN ISOLATION LEVEL REPEATABLE READ", IDS]).await?;
    let holder = connect(&primary.compute.address).await?;
    let ids = EarlierIds::take(&primary.client, &holder).await?;

    // The writer goes on until the demotion refuses it.
    let writing = async {
        let mut acknowledged = 0_u64;
        loop {
            match primary.client.batch_execute("INSERT INTO orders DEFAULT VALUES").await {
                Ok(()) => acknowledged += 1,
                Err(error) => return (acknowledged, error),
            }
        }
    };
    let demoting = async {
        until_lines(&standby.client, "SELECT count(*) > 0 FROM orders", &["t"]).await?;
        primary.run_admin(&["demote"]).await?.ok()
    };
    let (written, demoted) = tokio::time::timeout(PATIENCE, Box::pin(async { tokio::join!(writing, demoting) })).await?;
    let (acknowledged, refusal) = written;
    ensure!(demoted?.out.contains("the archive has every commit"));
    assert_eq!(refusal.code().map(|code| code.code()), Some("25006"));

    // A job is due in this time, and neither side runs it.
    let runs_before = lines(&primary.client, runs).await?.concat();
    tokio::time::sleep(Duration::from_millis(1200)).await;
    for region in [&primary, &standby] {
        until_lines(&region.client, runs, &[&runs_before]).await?;
    }
    let log = standby.compute.last_log()?;
    let is_failed_work = |line: &str| line.contains(WARN) && (line.contains("job") || line.contains("refresh"));
    ensure!(!log.lines().any(is_failed_work), "the standby tries jobs or refreshes:\n{log}");

    let promoted = standby.run_admin(&["promote"]).await?.ok()?;
    ensure!(promoted.out.contains("promoted at LSN"), "{promoted:?}");
    idle.batch_execute("INSERT INTO kept VALUES (2)").await?;
    assert_eq!(lines(&idle, RECOVERY).await?, ["f|off"]);
    ids.check_in_successor(&idle).await?;
    assert_eq!(lines(&idle, "SELECT count(*) FROM orders").await?, [acknowledged.to_string()]);
    assert_eq!(lines(&idle, &format!("INSERT INTO orders DEFAULT VALUES RETURNING id > {acknowledged}")).await?, ["t"]);
    // The transaction began read-only, on a snapshot that is older than the promotion.
    let code = sqlstate(&older, "INSERT INTO kept VALUES (3); COMMIT").await?;
    ensure!(code == "40001" || code == "25006", "{code}");
    assert_eq!(lines(&idle, "SELECT slot_name, wal_status FROM pg_replication_slots").await?, ["feed|lost"]);
    until_lines(&idle, "SELECT n FROM counted", &["2"]).await?;
    until_lines(&idle, &format!("SELECT count(*) > {runs_before} FROM ran"), &["t"]).await?;
    assert_eq!(choose_server([&primary, &standby], "read-write").await?, "f");
    assert_eq!(lines(&primary.client, RECOVERY).await?, ["t|on"]);
    program::run(&["admin", "verify", "--from", &standby.site.store, "--read-pages"]).await?.ok()?;
    Ok(())
}

#[tokio::test]
async fn a_standby_keeps_time_limits_and_drops_an_expired_database_once_promoted() -> Result<()> {
    let [mut primary, standby] = start_pair().await?;
    each(&primary.client, &["CREATE DATABASE shop", "ALTER DATABASE shop SET quire.time_limit = '100ms'"]).await?;
    set_expiry(&primary.client, "shop", "+2 s").await?;
    // The primary's compute node would drop the database.
    primary.compute.process.kill9()?;
    primary.run_admin(&["demote"]).await?.ok()?;
    catch_up(&standby.storage, &primary.storage).await?;
    assert_eq!(sqlstate(&standby.connect_in("shop").await?, "SELECT pg_sleep(20)").await?, "57014");
    let is_overdue = "SELECT expires_at + interval '2 s' < now() FROM quire_databases WHERE datname = 'shop'";
    until_lines(&standby.client, is_overdue, &["t"]).await?;
    ensure!(!standby.compute.last_log()?.contains("expired database"), "the standby tries the drop");
    standby.run_admin(&["promote"]).await?.ok()?;
    until_dropped(&standby.client, "shop").await
}

#[tokio::test]
async fn a_delayed_standby_is_promoted_to_the_point_before_a_mistake() -> Result<()> {
    let [primary, mut standby] = start_pair().await?;
    standby.storage.process.stop().await?;
    standby.storage.run(&["--standby-of", &primary.site.store, "--apply-delay", "1h"]).await?;
    primary.client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    let before = read_lsn(&primary.storage).await?;
    primary.client.batch_execute("DROP TABLE kept").await?;
    primary.await_archive().await?;
    let has_seen_it = async || anyhow::Ok(read_status(&standby.storage).await?["standby"]["primary_lsn"].as_u64() > Some(before));
    until("the standby learns of the mistake", has_seen_it).await?;
    assert_eq!(lines(&standby.client, IDS).await?, ["1"]);
    assert_eq!(read_metric(&standby.storage, "quire_standby_apply_delay_seconds").await?, 3600);

    standby.expect_admin_refusal(&["promote", "--force", "--to-lsn", "1"], "already has").await?;
    let promoted = standby.run_admin(&["promote", "--force", "--to-lsn", &before.to_string()]).await?.ok()?;
    ensure!(promoted.out.contains(&format!("promoted at LSN {before}")), "{promoted:?}");
    standby.client.batch_execute("INSERT INTO kept VALUES (3)").await?;

    // The flag is harmless after the promotion.
    standby.storage.process.kill9()?;
    standby.storage.run(&["--standby-of", &primary.site.store]).await?;
    standby.client.batch_execute("INSERT INTO kept VALUES (4)").await?;
    assert_eq!(lines(&standby.client, IDS).await?, ["1", "2", "3", "4"]);
    Ok(())
}

#[tokio::test]
async fn a_standby_begins_again_from_a_checkpoint_when_its_changes_are_gone() -> Result<()> {
    let [mut primary, mut standby] = start_pair().await?;
    standby.storage.process.stop().await?;
    each(&primary.client, &["UPDATE kept SET id = 2", "CREATE TABLE loaded (id int, name text)", LOAD]).await?;

    // A leader that finds no checkpoint writes one. The changes before it then go, as they do at the end of the history.
    primary.storage.process.stop().await?;
    fs::remove_dir_all(primary.find_in_archive("checkpoints")?)?;
    primary.storage.run(&[]).await?;
    primary.storage.logs(CHECKPOINT).await?;
    primary.await_archive().await?;
    for part in fs::read_dir(primary.find_in_archive("changes")?)? {
        fs::remove_file(part?.path())?;
    }

    standby.storage.run(&["--standby-of", &primary.site.store]).await?;
    until_lines(&standby.client, IDS, &["2"]).await?;
    assert_eq!(lines(&standby.client, LOADED).await?, lines(&primary.client, LOADED).await?);
    primary.client.batch_execute("INSERT INTO kept VALUES (3)").await?;
    until_lines(&standby.client, IDS, &["2", "3"]).await?;
    assert_eq!(read_metric(&standby.storage, "quire_standby_checkpoints_total").await?, 1);
    Ok(())
}

/// Damages an object that the stopped standby needs, and starts the standby. It must name the object, and still show these ids.
async fn meet_damage(standby: &mut Region, primary: &Region, object: &Path, ids: &[&str]) -> Result<()> {
    let name = object.file_name().and_then(|name| name.to_str()).context("the object has no name")?;
    flip_bit(object)?;
    standby.storage.run(&["--standby-of", &primary.site.store]).await?;
    standby.storage.logs(STOPPED).await?;
    let log = standby.storage.last_log()?;
    ensure!(log.lines().any(|line| line.contains(STOPPED) && line.contains(name)), "the error lacks {name}:\n{log}");
    let storage = &standby.storage;
    until("the metric shows the stop", async || Ok(read_metric(storage, "quire_standby_stopped").await? == 1)).await?;
    let status = read_status(storage).await?;
    ensure!(status["standby"]["problem"].as_str().is_some_and(|problem| problem.contains(name)), "{status}");
    assert_eq!(lines(&standby.client, IDS).await?, ids);
    Ok(())
}

#[tokio::test]
async fn a_damaged_part_or_segment_stops_the_replay_until_it_is_mended() -> Result<()> {
    let [primary, mut standby] = start_pair().await?;
    standby.storage.process.allow_log(STOPPED);
    standby.storage.process.stop().await?;
    primary.client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    primary.await_archive().await?;
    let parts = fs::read_dir(primary.find_in_archive("changes")?)?.flatten();
    let part = parts.map(|part| part.path()).max().context("the archive has no changes")?;
    meet_damage(&mut standby, &primary, &part, &["1"]).await?;
    flip_bit(&part)?;
    until_lines(&standby.client, IDS, &["1", "2"]).await?;

    standby.storage.process.stop().await?;
    each(&primary.client, &["CREATE TABLE loaded (id int, name text)", LOAD]).await?;
    let segment = PathBuf::from(objects(&primary.site.path("objects"))?.pop_first().context("the load made no segment")?);
    let loaded = lines(&primary.client, LOADED).await?;
    primary.client.batch_execute("INSERT INTO kept VALUES (3)").await?;
    primary.run_admin(&["demote"]).await?.ok()?;
    meet_damage(&mut standby, &primary, &segment, &["1", "2"]).await?;
    standby.expect_admin_refusal(&["promote"], "--force").await?;
    flip_bit(&segment)?;
    until_lines(&standby.client, IDS, &["1", "2", "3"]).await?;
    assert_eq!(lines(&standby.client, LOADED).await?, loaded);
    until("the metric shows the mending", async || Ok(read_metric(&standby.storage, "quire_standby_stopped").await? == 0)).await
}

#[tokio::test]
async fn a_standby_with_a_log_store_demands_passwords_and_outlives_its_primary() -> Result<()> {
    let mut primary = Box::pin(Region::start_primary(Site::on_files()?)).await?;
    primary.client.batch_execute("CREATE ROLE clerk LOGIN PASSWORD 'tea'; GRANT SELECT ON kept TO clerk").await?;
    let mut site = Site::on_files()?;
    let password = site.path("password").display().to_string();
    fs::write(&password, "secret\n")?;
    // This node never runs: `quire serve` takes its address for the storage port.
    let storage = site.storage(1)?;
    let mut server = site.serve("serve")?;
    server.process.allow_log(WARN);
    let source = primary.site.store.clone();
    let flags =
        ["--standby-of", &source, "--log-store", &site.store, "--storage-listen", &storage.address, "--admin-password-file", &password];
    server.run(&flags).await?;
    catch_up(&storage, &primary.storage).await?;
    for login in ["password=wrong", "password=tea", "user=clerk password=wrong"] {
        let refused = connect_with(&server.address, login).await.err().with_context(|| format!("{login} is let in"))?;
        ensure!(format!("{refused:?}").contains("password authentication failed"), "{refused:?}");
    }
    assert_eq!(lines(&connect_with(&server.address, "user=clerk password=tea").await?, IDS).await?, ["1"]);

    server.process.stop().await?;
    fs::remove_dir_all(&server.dir)?;
    primary.client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    server.run(&flags).await?;
    let client = connect_with(&server.address, "password=secret").await?;
    until_lines(&client, IDS, &["1", "2"]).await?;

    primary.storage.destroy()?;
    fs::remove_dir_all(primary.site.path("objects"))?;
    assert_eq!(lines(&client, IDS).await?, ["1", "2"]);
    program::run(&["admin", "promote", "--storage", &storage.address]).await?.ok()?;
    client.batch_execute("INSERT INTO kept VALUES (3)").await?;
    server.process.stop().await?;
    fs::remove_dir_all(&server.dir)?;
    server.run(&flags).await?;
    let client = connect_with(&server.address, "password=secret").await?;
    client.batch_execute("INSERT INTO kept VALUES (4)").await?;
    assert_eq!(lines(&client, IDS).await?, ["1", "2", "3", "4"]);
    Ok(())
}

#[tokio::test]
async fn flags_that_make_no_standby_are_refused() -> Result<()> {
    let mut primary = Box::pin(Region::start_primary(Site::on_files()?)).await?;
    let mut other = Box::pin(Region::start_primary(Site::on_files()?)).await?;
    let source = primary.site.store.clone();
    let mut site = Site::on_files()?;
    fs::create_dir(site.path("empty"))?;
    let empty = site.url("empty");
    let unknown = "0123456789abcdef".repeat(2);
    expect_refusal(&mut site.storage(1)?, &["--standby-of", &source, "--object-store", &source], &["same"]).await?;
    expect_refusal(&mut site.storage(2)?, &["--standby-of", &source, "--object-store", &other.site.store], &["belongs to"]).await?;
    expect_refusal(&mut site.storage(3)?, &["--standby-of", &source, "--log-name", &unknown], &["has no log"]).await?;
    expect_refusal(&mut site.storage(4)?, &["--standby-of", &empty], &["holds no database"]).await?;
    other.storage.process.stop().await?;
    expect_refusal(&mut other.storage, &["--standby-of", &source], &["not a standby"]).await?;

    // A restore puts a second database into the primary's store.
    let mut restored = primary.site.storage(2)?;
    primary.await_archive().await?;
    program::run(&["restore", "--from", &source, "--data-dir", &restored.dir.display().to_string()]).await?.ok()?;
    restored.run(&[]).await?;
    expect_refusal(&mut site.storage(5)?, &["--standby-of", &source], &["--log-name"]).await?;

    // The refusals have harmed neither database.
    other.storage.run(&[]).await?;
    for region in [&primary, &other] {
        region.client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    }
    Ok(())
}
