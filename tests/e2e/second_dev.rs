//! Several `quire dev` on one machine, without flags for ports.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quire_tests::{connect, lines, program};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

const READY_TIMEOUT: Duration = Duration::from_secs(60);

fn spawn(data_dir: &Path, flags: &[&str]) -> Result<Child> {
    let small = ["--touch-memory", "0", "--memory-limit", "1GiB", "--cache-disk", "1GiB"];
    program::spawn(&[&["dev", "--data-dir", &data_dir.to_string_lossy()][..], &small, flags].concat())
}

/// Starts `quire dev`, and returns the process and the Postgres address that it announces.
async fn start(data_dir: &Path) -> Result<(Child, String)> {
    let mut child = spawn(data_dir, &[])?;
    let mut output = BufReader::new(child.stderr.take().context("standard error is no pipe")?).lines();
    let mut seen = String::new();
    while let Some(line) = tokio::time::timeout(READY_TIMEOUT, output.next_line()).await.with_context(|| seen.clone())?? {
        if let ["psql", "-h", host, "-p", port, ..] = line.split_whitespace().collect::<Vec<_>>()[..] {
            // A full pipe would block the server.
            tokio::spawn(async move { tokio::io::copy(&mut output.into_inner(), &mut tokio::io::sink()).await });
            return Ok((child, format!("{host}:{port}")));
        }
        seen.extend([line.as_str(), "\n"]);
    }
    bail!("quire dev has ended:\n{seen}")
}

/// Returns the error message of a `quire dev` that must not start.
async fn start_error(data_dir: &Path, flags: &[&str]) -> Result<String> {
    let ran = program::finish(spawn(data_dir, flags)?).await?;
    ensure!(ran.code == Some(1), "{ran:?}");
    ran.err.lines().find(|line| line.starts_with("quire: ")).map(str::to_string).with_context(|| format!("{ran:?}"))
}

#[tokio::test]
async fn a_second_cluster_finds_free_ports_and_keeps_those_of_its_storage_nodes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [first_dir, second_dir, third_dir] = ["first", "second", "third"].map(|name| dir.path().join(name));
    let (mut first, first_address) = start(&first_dir).await?;
    let (mut second, second_address) = start(&second_dir).await?;
    for (address, name) in [(&first_address, "first"), (&second_address, "second")] {
        connect(address).await?.batch_execute(&format!("CREATE TABLE t AS SELECT '{name}'::text AS name")).await?;
    }

    let error = start_error(&first_dir, &[]).await?;
    ensure!(error.contains("in use by another quire dev") && error.contains("--data-dir"), "{error}");

    // The ports of the first cluster are free now, but the storage nodes of the second one dial the addresses in their log.
    first.kill().await?;
    second.kill().await?;
    let (_second, address) = start(&second_dir).await?;
    ensure!(lines(&connect(&address).await?, "SELECT name FROM t").await? == ["second"]);

    // A new cluster takes the storage ports of the first one, which cannot move.
    let (_third, _) = start(&third_dir).await?;
    let error = start_error(&first_dir, &[]).await?;
    ensure!(error.contains("cannot listen on") && error.contains("--storage-listen cannot move"), "{error}");
    Ok(())
}

#[tokio::test]
async fn an_address_from_a_flag_is_never_replaced() -> Result<()> {
    const FLAGS: [&str; 3] = ["--listen", "--http", "--storage-listen"];
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let taken = listener.local_addr()?.to_string();
    for flag in FLAGS {
        let addresses = FLAGS.map(|other| [other, if other == flag { taken.as_str() } else { "127.0.0.1:0" }]);
        let dir = tempfile::tempdir()?;
        let error = start_error(dir.path(), &[addresses.as_flattened(), &["--storage-nodes", "1"]].concat()).await?;
        ensure!(error.contains(&format!("cannot listen on {taken}")) && error.contains(&format!("({flag})")), "{error}");
    }
    Ok(())
}
