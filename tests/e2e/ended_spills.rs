//! Queries that fail or are cancelled while they spill leave no file and no reservation.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, QuireBuilder, lines, sqlstate, until_lines};
use tokio_postgres::{Client, NoTls};

use crate::faults::{SmallDisk, take_space};

/// The timeout after which a test counts as hung.
const PATIENCE: Duration = Duration::from_secs(60);
/// 48 MB of rows that are in no table. So the node caches no page, and all memory that it reports is reserved by queries.
const ROWS: &str = "CREATE VIEW t AS SELECT md5(g::text) AS k, repeat(md5((-g)::text), 8) AS v FROM generate_series(1, 150000) g";
/// A join, a grouping and a sort that spill, each with the number of its rows.
const SPILLING: [(&str, &str); 3] = [
    ("SELECT a.k FROM t a JOIN t b ON a.k = b.k AND a.v || 'x' > b.v", "150000"),
    ("SELECT k FROM t GROUP BY k, v HAVING count(*) = 1", "150000"),
    ("SELECT k FROM t ORDER BY v OFFSET 1", "149999"),
];

/// Starts a node with little memory, which spills into `directory`.
async fn start(builder: QuireBuilder, directory: &Path) -> Result<(Quire, Client)> {
    let quire = builder.flag("--memory-limit", "32MiB").env("TMPDIR", &directory.display().to_string()).start().await?;
    let client = quire.connect().await?;
    client.batch_execute(&format!("{ROWS}; SET quire.target_partitions = 1")).await?;
    Ok((quire, client))
}

fn count_of(query: &str) -> String {
    format!("SELECT count(k) FROM ({query}) q")
}

/// Lists the files in the subdirectories of `directory`, and those that the node has open there, which may have lost their names.
fn spill_files(quire: &mut Quire, directory: &Path) -> Result<Vec<PathBuf>> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", quire.process().id()?))?;
    let open = descriptors.flatten().filter_map(|entry| fs::read_link(entry.path()).ok()).filter(|path| path.starts_with(directory));
    let named = fs::read_dir(directory)?.flatten().filter_map(|entry| fs::read_dir(entry.path()).ok()).flatten().flatten();
    Ok(open.chain(named.map(|entry| entry.path())).collect())
}

/// Waits until the node has spill files, or has none if `wanted` is false.
async fn until_spill_files(quire: &mut Quire, directory: &Path, wanted: bool) -> Result<()> {
    let began = Instant::now();
    loop {
        let files = spill_files(quire, directory)?;
        if files.is_empty() != wanted {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "the spill files are {files:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The tasks of a query may end a moment after the client has its error.
async fn until_nothing_is_left(quire: &mut Quire, client: &Client, directory: &Path) -> Result<()> {
    until_spill_files(quire, directory, false).await?;
    until_lines(client, "SELECT memory_bytes FROM quire_nodes", &["0"]).await
}

/// Checks that each spilling query fails with this SQLSTATE and a message that has these words, and leaves nothing.
async fn each_fails(quire: &mut Quire, client: &Client, directory: &Path, code: &str, words: &str) -> Result<()> {
    for (query, _) in SPILLING {
        let error = client.simple_query(&count_of(query)).await.err().with_context(|| format!("{query} has room"))?;
        let error = error.as_db_error().context("the connection has failed")?;
        ensure!(error.code().code() == code && error.message().contains(words), "{query}: {error:?}");
        until_nothing_is_left(quire, client, directory).await.context(query)?;
    }
    Ok(())
}

async fn each_succeeds(client: &Client) -> Result<()> {
    for (query, rows) in SPILLING {
        assert_eq!(lines(client, &count_of(query)).await?, [rows], "{query}");
    }
    Ok(())
}

#[tokio::test]
async fn a_cancel_leaves_nothing() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut quire, client) = start(Quire::builder(), directory.path()).await?;
    for (query, _) in SPILLING {
        // The query cannot end before it is cancelled.
        let endless = format!("SELECT pg_sleep(1), k FROM ({query}) q");
        let cancel = async {
            let spills = until_spill_files(&mut quire, directory.path(), true).await;
            client.cancel_token().cancel_query(NoTls).await?;
            spills
        };
        let (code, cancelled) = tokio::join!(sqlstate(&client, &endless), cancel);
        cancelled.context(query)?;
        assert_eq!(code?, "57014", "{query}");
        until_nothing_is_left(&mut quire, &client, directory.path()).await.context(query)?;
    }
    each_succeeds(&client).await?;
    quire.stop().await
}

#[tokio::test]
async fn a_node_that_is_paused_while_it_spills_answers_and_leaves_nothing() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut quire, client) = start(Quire::builder(), directory.path()).await?;
    for (query, rows) in SPILLING {
        let pause = async {
            until_spill_files(&mut quire, directory.path(), true).await?;
            quire.process().pause()?;
            tokio::time::sleep(Duration::from_millis(300)).await;
            quire.process().resume()
        };
        let count = count_of(query);
        let (answer, paused) = tokio::join!(lines(&client, &count), pause);
        paused.context(query)?;
        assert_eq!(answer?, [rows], "{query}");
        until_nothing_is_left(&mut quire, &client, directory.path()).await.context(query)?;
    }
    quire.stop().await
}

#[tokio::test]
async fn the_limit_of_a_session_leaves_nothing() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut quire, client) = start(Quire::builder(), directory.path()).await?;
    client.batch_execute("SET temp_file_limit = '2MB'").await?;
    each_fails(&mut quire, &client, directory.path(), "53400", "temp_file_limit (2048kB)").await?;
    client.batch_execute("RESET temp_file_limit").await?;
    each_succeeds(&client).await?;
    quire.stop().await
}

#[tokio::test]
async fn the_limit_of_a_node_leaves_nothing() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut quire, client) = start(Quire::builder().flag("--spill-limit", "2MiB"), directory.path()).await?;
    each_fails(&mut quire, &client, directory.path(), "53400", "--spill-limit (2048kB)").await?;
    assert_eq!(lines(&client, "SELECT count(DISTINCT left(k, 1)) FROM t").await?, ["16"]);
    quire.stop().await
}

#[tokio::test]
async fn a_full_disk_leaves_nothing() -> Result<()> {
    let Some(disk) = SmallDisk::mount(256)? else {
        println!("skipped: mounting a small file system needs root");
        return Ok(());
    };
    let (mut quire, client) = start(Quire::builder(), disk.path()).await?;
    let ballast = disk.path().join("ballast");
    take_space(&ballast, 2 << 20)?;
    each_fails(&mut quire, &client, disk.path(), "53100", "disk full").await?;
    fs::remove_file(ballast)?;
    each_succeeds(&client).await?;
    quire.stop().await
}
