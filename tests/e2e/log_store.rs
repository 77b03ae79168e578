//! With `--log-store` the bucket has every acknowledged commit, and one node at a time owns the log.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Node, S3, Site, connect, connect_with, http, lines, program, until_lines};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::Client;

use crate::archive::archived;
use crate::copy::copy_in;
use crate::s3::accept_everything;
use crate::undo::{each, point};

const WARN: &str = "\"level\":\"WARN\"";
const ANY_LEVEL: &str = "\"level\":\"";
const WAITS: &str = "this node waits as a spare";
/// The time without a batch after which a spare takes over. An idle owner's last batch may be a second old when it stops.
const LEASE: Duration = Duration::from_secs(4);
/// A handover within this time costs no lock: a compute node ends its holders after 2 s without a leader.
const KEEPS_LOCKS_WITHIN: Duration = Duration::from_millis(1500);
const TABLE: &str = "CREATE TABLE kept (id int PRIMARY KEY)";
const IDS: &str = "SELECT id FROM kept ORDER BY id";

/// Starts a storage node that owns the log in the site's object store, and a second one that waits as a spare.
async fn start_owner_and_spare(site: &mut Site) -> Result<[Node; 2]> {
    let mut owner = site.storage(1)?;
    owner.run(&["--log-store", &site.store]).await?;
    let mut spare = site.storage(2)?;
    spare.start(&["--log-store", &site.store])?;
    spare.logs(WAITS).await?;
    // The log expels compute nodes that a takeover has cut off.
    owner.process.allow_log(WARN);
    spare.process.allow_log(WARN);
    Ok([owner, spare])
}

/// Checks that the node does not start with these flags, and that its message has all these words.
pub(super) async fn expect_refusal(node: &mut Node, flags: &[&str], words: &[&str]) -> Result<()> {
    node.process.allow_log(ANY_LEVEL);
    node.start(flags)?;
    let code = node.process.ended().await?;
    let log = node.last_log()?;
    let message = log.rsplit_once("quire: ").map_or(log.as_str(), |(_, message)| message);
    ensure!(matches!(code, Some(1 | 2)) && words.iter().all(|word| message.contains(word)), "{flags:?} ends with {code:?}:\n{log}");
    Ok(())
}

/// Returns whether `holder` still has the advisory lock 7. Fails unless exactly one of the two sessions has it or gets it.
async fn keeps_lock(holder: &Client, rival: &Client) -> Result<bool> {
    if lines(rival, "SELECT pg_try_advisory_lock(7)").await? == ["t"] {
        ensure!(lines(holder, "SELECT 1").await.is_err(), "two sessions have the lock");
        return Ok(false);
    }
    let unlocked = lines(holder, "SELECT pg_advisory_unlock(7)").await.ok();
    ensure!(unlocked.iter().all(|answer| *answer == ["t"]), "the holder goes on without its lock");
    until_lines(rival, "SELECT pg_try_advisory_lock(7)", &["t"]).await?;
    Ok(unlocked.is_some())
}

#[tokio::test]
async fn commits_of_any_size_survive_the_loss_of_the_directory() -> Result<()> {
    let s3 = S3::start().await?;
    let mut site = Site::on_s3(&s3)?;
    let mut storage = site.storage(1)?;
    storage.process.allow_log(WARN);
    storage.run(&["--log-store", &site.store]).await?;
    let mut compute = site.start_compute("compute-1", &[&storage]).await?;
    let client = connect(&compute.address).await?;
    each(&client, &[TABLE, "CREATE TABLE loaded (id int, name text)", "CREATE TABLE large (body text)"]).await?;
    let rows: String = (1..=300_000).map(|id| format!("{id}\tname {id}\n")).collect();
    copy_in(&client, "COPY loaded FROM STDIN", rows).await?;
    let status = program::run(&["admin", "status", "--format", "json", "--storage", &storage.address]).await?.ok()?;
    let status: serde_json::Value = serde_json::from_str(&status.out)?;
    ensure!(status["nodes"][0]["status"]["segments"].as_u64() > Some(0), "the COPY made no segment: {status}");
    client.batch_execute("INSERT INTO large SELECT string_agg(md5(i::text), '') FROM generate_series(1, 98304) g(i)").await?;
    let digest = lines(&client, "SELECT md5(body) FROM large").await?;
    for id in 1..=50 {
        client.batch_execute(&format!("INSERT INTO kept VALUES ({id})")).await?;
    }
    storage.destroy()?;
    compute.destroy()?;

    storage.run(&["--log-store", &site.store]).await?;
    let compute = site.start_compute("compute-2", &[&storage]).await?;
    let client = connect(&compute.address).await?;
    assert_eq!(lines(&client, "SELECT count(*), sum(id) FROM kept").await?, ["50|1275"]);
    assert_eq!(lines(&client, "SELECT count(*), sum(id), max(name) FROM loaded").await?, ["300000|45000150000|name 99999"]);
    assert_eq!(lines(&client, "SELECT md5(body) FROM large WHERE length(body) = 3145728").await?, digest);
    Ok(())
}

#[tokio::test]
async fn a_clean_stop_hands_over_at_once() -> Result<()> {
    let mut site = Site::on_files()?;
    let [mut owner, mut spare] = start_owner_and_spare(&mut site).await?;
    let compute = site.start_compute("compute", &[&owner, &spare]).await?;
    let holder = connect(&compute.address).await?;
    let rival = connect(&compute.address).await?;
    each(&holder, &[TABLE, "INSERT INTO kept VALUES (1)", "SELECT pg_advisory_lock(7)"]).await?;

    let began = Instant::now();
    owner.process.stop().await?;
    let stopped = Instant::now();
    spare.process.ready().await?;
    ensure!(stopped.elapsed() < LEASE - Duration::from_secs(1), "the spare waited {:?}", stopped.elapsed());
    rival.batch_execute("INSERT INTO kept VALUES (2)").await?;
    let pause = began.elapsed();
    assert_eq!(lines(&rival, IDS).await?, ["1", "2"]);
    ensure!(keeps_lock(&holder, &rival).await? || pause > KEEPS_LOCKS_WITHIN, "a pause of {pause:?} cost a lock");

    // The old owner comes back as the spare, and SIGTERM ends its wait with the code 0.
    owner.start(&["--log-store", &site.store])?;
    owner.logs(WAITS).await?;
    owner.process.stop().await
}

#[tokio::test]
async fn a_spare_takes_over_while_compute_nodes_go_on() -> Result<()> {
    let s3 = S3::start().await?;
    let mut site = Site::on_s3(&s3)?;
    let [mut owner, spare] = start_owner_and_spare(&mut site).await?;
    ensure!(TcpStream::connect(&spare.address).await.is_err(), "a spare listens");
    let first = site.start_compute("compute-1", &[&owner, &spare]).await?;
    let second = site.start_compute("compute-2", &[&owner, &spare]).await?;
    let holder = connect(&first.address).await?;
    let one = connect(&first.address).await?;
    let two = connect(&second.address).await?;
    each(&holder, &[TABLE, "INSERT INTO kept VALUES (1)", "SELECT pg_advisory_lock(7)"]).await?;
    assert_eq!(lines(&two, "SELECT pg_try_advisory_lock(7)").await?, ["f"]);

    owner.destroy()?;
    assert_eq!(lines(&one, IDS).await?, ["1"], "a read waits for the takeover");
    one.batch_execute("INSERT INTO kept VALUES (2)").await?;
    two.batch_execute("INSERT INTO kept VALUES (3)").await?;
    for client in [&one, &two] {
        assert_eq!(lines(client, IDS).await?, ["1", "2", "3"]);
    }
    keeps_lock(&holder, &two).await?;
    Ok(())
}

#[tokio::test]
async fn a_paused_owner_serves_no_stale_read_and_stops() -> Result<()> {
    let s3 = S3::start().await?;
    let mut site = Site::on_s3(&s3)?;
    let [mut owner, mut spare] = start_owner_and_spare(&mut site).await?;
    owner.process.allow_log("another node owns the log");
    // This compute node knows only the old owner.
    let behind = site.start_compute("compute-1", &[&owner]).await?;
    let reader = connect(&behind.address).await?;
    each(&reader, &[TABLE, "INSERT INTO kept VALUES (1)", IDS]).await?;

    owner.process.pause()?;
    spare.process.ready().await?;
    let ahead = site.start_compute("compute-2", &[&spare]).await?;
    let writer = connect(&ahead.address).await?;
    writer.batch_execute("INSERT INTO kept VALUES (2)").await?;

    // The request for a snapshot is in the old owner's socket when that node runs again.
    let reading = tokio::time::timeout(Duration::from_secs(3), lines(&reader, IDS));
    let resuming = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        owner.process.resume()?;
        owner.process.ended().await
    };
    let (read, code) = tokio::join!(reading, resuming);
    if let Ok(Ok(rows)) = read {
        assert_eq!(rows, ["1", "2"], "a stale read");
    }
    assert_eq!(code?, Some(1));
    owner.logs("this node stops: another node owns the log").await?;
    assert_eq!(lines(&writer, IDS).await?, ["1", "2"]);
    Ok(())
}

#[tokio::test]
async fn a_branch_a_rewind_and_a_slot_survive_a_takeover() -> Result<()> {
    let mut site = Site::on_files()?;
    let [mut owner, mut spare] = start_owner_and_spare(&mut site).await?;
    let compute = site.start_compute("compute", &[&owner, &spare]).await?;
    let client = connect(&compute.address).await?;
    let slot = "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')";
    each(&client, &[TABLE, "CREATE DATABASE trial TEMPLATE quire", "CREATE PUBLICATION everything FOR TABLE kept", slot]).await?;
    client.batch_execute("INSERT INTO kept VALUES (1)").await?;
    let trial = connect_with(&compute.address, "dbname=trial").await?;
    trial.batch_execute("INSERT INTO kept VALUES (10)").await?;
    let rewind = point(&trial).await?.replace("AS OF", "REWIND DATABASE trial TO");
    drop(trial);

    // The first new owner replays batches, and the second one installs the state of a clean stop.
    for id in [2, 3] {
        connect_with(&compute.address, "dbname=trial").await?.batch_execute("DELETE FROM kept").await?;
        client.batch_execute(&rewind).await?;
        if id == 2 {
            owner.destroy()?;
            spare.process.ready().await?;
        } else {
            spare.process.stop().await?;
            owner.run(&["--log-store", &site.store]).await?;
        }
        assert_eq!(lines(&connect_with(&compute.address, "dbname=trial").await?, IDS).await?, ["10"]);
        client.batch_execute(&format!("INSERT INTO kept VALUES ({id})")).await?;
    }
    let inserts = "SELECT count(*) FROM pg_logical_slot_peek_binary_changes('feed', NULL, NULL, 'proto_version', '1',
        'publication_names', 'everything') WHERE get_byte(data, 0) = ascii('I')";
    until_lines(&client, inserts, &["3"]).await
}

#[tokio::test]
async fn restore_and_verify_see_commits_beyond_the_archive() -> Result<()> {
    let mut site = Site::on_files()?;
    let log = site.url("log");
    let mut storage = site.storage(1)?;
    storage.run(&["--log-store", &log]).await?;
    let mut compute = site.start_compute("compute-1", &[&storage]).await?;
    let client = connect(&compute.address).await?;
    each(&client, &[TABLE, "INSERT INTO kept VALUES (1)"]).await?;
    let began = Instant::now();
    while !program::run(&["admin", "verify", "--from", &site.store]).await?.out.contains("1 table") {
        ensure!(began.elapsed() < Duration::from_secs(60), "the archive does not get the table");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    // The object store is set back to a copy, so that the archive certainly lacks the last commits.
    storage.process.pause()?;
    ensure!(std::process::Command::new("cp").arg("-a").arg(site.path("objects")).arg(site.path("earlier")).status()?.success());
    storage.process.resume()?;
    each(&client, &["INSERT INTO kept VALUES (2)", "CREATE TABLE later (id int)"]).await?;
    storage.destroy()?;
    compute.destroy()?;
    fs::remove_dir_all(site.path("objects"))?;
    fs::rename(site.path("earlier"), site.path("objects"))?;

    let archived = program::run(&["admin", "verify", "--from", &site.store]).await?.ok()?;
    ensure!(!archived.out.contains("not archived yet"), "{}", archived.out);
    for command in [["admin", "verify"], ["restore", "--dry-run"]] {
        let ran = program::run(&[command[0], command[1], "--from", &site.store, "--log-store", &log]).await?.ok()?;
        ensure!(ran.out.contains("not archived yet"), "{command:?}: {}", ran.out);
    }
    let into = storage.dir.display().to_string();
    let restored = program::run(&["restore", "--from", &site.store, "--log-store", &log, "--data-dir", &into]).await?.ok()?;
    ensure!(restored.out.contains("restored 2 tables"), "{}", restored.out);
    storage.run(&["--log-store", &site.url("new-log")]).await?;
    let compute = site.start_compute("compute-2", &[&storage]).await?;
    assert_eq!(lines(&connect(&compute.address).await?, IDS).await?, ["1", "2"]);
    Ok(())
}

#[tokio::test]
async fn a_log_moves_to_the_bucket_and_back_and_its_group_grows() -> Result<()> {
    let mut site = Site::on_files()?;
    let mut storage = site.storage(1)?;
    storage.process.allow_log(WARN);
    storage.run(&[]).await?;
    let compute = site.start_compute("compute", &[&storage]).await?;
    let client = connect(&compute.address).await?;
    each(&client, &[TABLE, "INSERT INTO kept VALUES (1)"]).await?;
    storage.process.stop().await?;

    storage.run(&["--log-store", &site.store]).await?;
    assert_eq!(lines(&client, IDS).await?, ["1"]);
    client.batch_execute("INSERT INTO kept VALUES (2)").await?;
    let mut second = site.storage(2)?;
    second.process.allow_log(WARN);
    let member = format!("2={}", second.address);
    second.start(&["--peers", &format!("1={},{member}", storage.address)])?;
    second.process.answers().await?;
    let address = storage.address.clone();
    let add = ["admin", "members", "add", &member, "--storage", &address];
    let refused = program::run(&add).await?;
    ensure!(refused.code == Some(1) && refused.err.contains("--leave-log-store"), "{refused:?}");
    storage.process.stop().await?;
    fs::remove_dir_all(&storage.dir)?;

    storage.run(&["--log-store", &site.store, "--leave-log-store"]).await?;
    assert_eq!(lines(&client, IDS).await?, ["1", "2"]);
    client.batch_execute("INSERT INTO kept VALUES (3)").await?;
    expect_refusal(&mut site.storage(3)?, &["--log-store", &site.store], &["has left"]).await?;
    storage.process.kill9()?;
    storage.run(&[]).await?;
    program::run(&add).await?.ok()?;
    second.process.ready().await?;
    assert_eq!(lines(&client, IDS).await?, ["1", "2", "3"]);
    client.batch_execute("INSERT INTO kept VALUES (4)").await?;
    Ok(())
}

#[tokio::test]
async fn flags_that_would_lose_a_log_are_refused() -> Result<()> {
    let mut site = Site::on_files()?;
    let mut storage = site.storage(1)?;
    let mut other = site.storage(2)?;
    let peers = format!("1={},2={}", storage.address, other.address);
    expect_refusal(&mut site.storage(3)?, &["--log-store", &site.store, "--node-id", "1", "--peers", &peers], &["one node"]).await?;

    storage.run(&["--log-store", &site.store]).await?;
    storage.process.stop().await?;
    expect_refusal(&mut storage, &[], &["--log-store"]).await?;
    expect_refusal(&mut site.storage(4)?, &["--log-store", &site.url("mistyped")], &["has no log"]).await?;
    let own = site.url("other-objects");
    other.run(&["--object-store", &own]).await?;
    other.process.stop().await?;
    expect_refusal(&mut other, &["--object-store", &own, "--log-store", &site.store], &["holds a database"]).await?;

    // The refusals have harmed neither database.
    other.run(&["--object-store", &own]).await?;
    storage.run(&["--log-store", &site.store]).await
}

#[tokio::test]
async fn a_log_store_without_conditional_puts_is_refused() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    let serving = tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(accept_everything(connection));
        }
    });
    let mut site = Site::on_files()?;
    let mut storage = site.storage(1)?;
    storage.process.set_env("AWS_ENDPOINT", &endpoint);
    storage.process.set_env("AWS_ENDPOINT_URL", &endpoint);
    for (name, value) in [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret"), ("AWS_ALLOW_HTTP", "true")] {
        storage.process.set_env(name, value);
    }
    expect_refusal(&mut storage, &["--log-store", "s3://bucket/prefix"], &["conditional"]).await?;
    serving.abort();
    Ok(())
}

#[tokio::test]
async fn a_missing_or_damaged_batch_stops_the_start_but_not_a_restore() -> Result<()> {
    let mut site = Site::on_files()?;
    let mut storage = site.storage(1)?;
    storage.run(&["--log-store", &site.store]).await?;
    let mut compute = site.start_compute("compute", &[&storage]).await?;
    let client = connect(&compute.address).await?;
    each(&client, &[TABLE, "INSERT INTO kept VALUES (1)", "INSERT INTO kept VALUES (2)", "INSERT INTO kept VALUES (3)"]).await?;
    archived(std::slice::from_ref(&storage.address)).await?;
    storage.destroy()?;
    compute.destroy()?;

    let folder = site.path("objects/quire/wal/batches");
    let mut names: Vec<String> = fs::read_dir(&folder)?.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    // The kill may have left the temporary file of a put.
    names.retain(|name| name.len() == 16);
    names.sort();
    let name = names.iter().nth_back(2).context("there are too few batches")?;
    let batch = folder.join(name);
    let mut bytes = fs::read(&batch)?;
    fs::remove_file(&batch)?;
    expect_refusal(&mut storage, &["--log-store", &site.store], &[name, "quire restore"]).await?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&batch, &bytes)?;
    expect_refusal(&mut storage, &["--log-store", &site.store], &[name, "quire restore"]).await?;

    // The restore that the message suggests gives the commits that the archive has.
    let mut restored = site.storage(2)?;
    let ran = program::run(&["restore", "--from", &site.store, "--data-dir", &restored.dir.display().to_string()]).await?.ok()?;
    ensure!(ran.out.contains("restored 1 table"), "{ran:?}");
    restored.run(&[]).await?;
    let reader = site.start_compute("compute-restored", &[&restored]).await?;
    assert_eq!(lines(&connect(&reader.address).await?, IDS).await?, ["1", "2", "3"]);

    bytes[middle] ^= 1;
    fs::write(&batch, &bytes)?;
    storage.run(&["--log-store", &site.store]).await?;
    compute = site.start_compute("compute-2", &[&storage]).await?;
    assert_eq!(lines(&connect(&compute.address).await?, IDS).await?, ["1", "2", "3"]);
    Ok(())
}

#[tokio::test]
async fn quire_serve_demands_its_password_and_answers_tpch_from_an_empty_directory() -> Result<()> {
    let s3 = S3::start().await?;
    let mut site = Site::on_s3(&s3)?;
    let password = site.path("password").display().to_string();
    fs::write(&password, "secret\n")?;
    let store = site.store.clone();
    let flags = ["--log-store", &store, "--admin-password-file", &password];
    let mut server = site.serve("serve")?;
    server.process.allow_log(WARN);
    server.run(&flags).await?;
    ensure!(connect(&server.address).await.is_err(), "a client without a password is let in");
    let refused = connect_with(&server.address, "password=wrong").await.err().context("a wrong password is let in")?;
    ensure!(format!("{refused:?}").contains("password authentication failed"), "{refused:?}");
    let url = format!("postgres://quire:secret@{}/quire", server.address);
    program::run(&["tpch", "load", "--url", &url, "--scale", "0.01"]).await?.ok()?;

    let mut spare = site.serve("spare")?;
    spare.start(&flags)?;
    spare.logs(WAITS).await?;
    spare.process.answers().await?;
    assert_eq!(http::request(spare.process.http(), "GET /healthz", "", "").await?.0, 200);
    assert_eq!(spare.process.readiness().await?.0, 503);
    ensure!(TcpStream::connect(&spare.address).await.is_err(), "a spare opens the Postgres port");
    spare.process.stop().await?;

    server.process.stop().await?;
    fs::remove_dir_all(&server.dir)?;
    server.run(&flags).await?;
    let ran = program::run(&["tpch", "run", "--url", &url, "--scale", "0.01", "--warmup", "0", "--repeats", "1"]).await?.ok()?;
    ensure!(ran.out.contains("22 of 22 answers right"), "{}", ran.out);
    server.process.stop().await
}
