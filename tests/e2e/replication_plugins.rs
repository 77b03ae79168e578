//! The plugins `wal2json` and `test_decoding` over the replication protocol. `tests/slt/replication_*.slt` have their texts.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use quire_tests::{Quire, lines, until_lines};

use crate::peers::named;
use crate::raw::{Raw, field, message, query};
use crate::replication::{PATIENCE, failure, open, row, status};

/// The rows of a load of ten times 32 MiB, and the number of `x` before the id in each row's text.
const LOAD_ROWS: u32 = 82_000;
const FILLER_BYTES: usize = 4096;

async fn start(raw: &mut Raw, slot: &str, options: &str) -> Result<()> {
    raw.write(&query(&format!("START_REPLICATION SLOT {slot} LOGICAL 0/0 {options}"))).await?;
    let (kind, body) = raw.message().await?;
    ensure!(kind == b'W', "{}", field(&body, b'M'));
    Ok(())
}

/// Reads the next message of a stream, and returns its position and its text.
async fn next(raw: &mut Raw) -> Result<(u64, String)> {
    loop {
        match tokio::time::timeout(PATIENCE, raw.message()).await?? {
            (b'd', body) if body[0] == b'k' => {}
            (b'd', body) => return Ok((u64::from_be_bytes(body[1..9].try_into()?), String::from_utf8(body[25..].to_vec())?)),
            (kind, body) => bail!("message {kind}: {}", field(&body, b'M')),
        }
    }
}

#[tokio::test]
async fn test_decoding_resumes_on_another_node_and_sends_rows_that_were_deleted_again() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (0)").await?;
    let mut first = open(&cluster.addresses()[1], "quire").await?;
    ensure!(row(&mut first, "CREATE_REPLICATION_SLOT s LOGICAL test_decoding NOEXPORT_SNAPSHOT").await?[3] == "test_decoding");
    client.batch_execute("BEGIN; INSERT INTO t VALUES (1); DELETE FROM t WHERE a = 1; COMMIT").await?;
    client.batch_execute("UPDATE t SET a = 2").await?;

    start(&mut first, "s", "(\"include-xids\" '0')").await?;
    let mut reached = 0;
    for expected in ["BEGIN", "table public.t: INSERT: a[integer]:1", "table public.t: DELETE: a[integer]:1", "COMMIT"] {
        let (position, text) = next(&mut first).await?;
        ensure!(text == expected && position > reached, "{text} at {position}");
        reached = position;
    }
    first.ask(&[status(reached), message(b'c', &[])].concat()).await?;

    let mut second = open(&cluster.addresses()[0], "quire").await?;
    start(&mut second, "s", "").await?;
    ensure!(next(&mut second).await?.1.starts_with("BEGIN "));
    let (_, update) = next(&mut second).await?;
    ensure!(update == "table public.t: UPDATE: old-key: a[integer]:0 new-tuple: a[integer]:2", "{update}");
    cluster.stop().await
}

#[tokio::test]
async fn wal2json_sends_a_load_as_one_message_and_nothing_of_other_databases() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (a int)").await?;
    client.batch_execute("CREATE DATABASE other").await?;
    let mut raw = open(quire.address(), "quire").await?;
    row(&mut raw, "CREATE_REPLICATION_SLOT s LOGICAL wal2json NOEXPORT_SNAPSHOT").await?;
    ensure!(raw.ask(&query("START_REPLICATION SLOT s LOGICAL 0/0 (absent)")).await?.1 == ["22023"]);
    quire.connect_in(0, "other").await?.batch_execute("CREATE TABLE u AS SELECT 1 AS a").await?;
    client.batch_execute("INSERT INTO t SELECT generate_series(1, 20000)").await?;
    client.batch_execute("UPDATE t SET a = -a").await?;

    let in_chunks = "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL, 'write-in-chunks', '1')";
    ensure!(lines(&client, in_chunks).await? == ["20004"]);
    start(&mut raw, "s", "(\"include-types\" 'off')").await?;
    let (_, load) = next(&mut raw).await?;
    let changes =
        (1..=20_000).map(|a| format!(r#"{{"kind":"insert","schema":"public","table":"t","columnnames":["a"],"columnvalues":[{a}]}}"#));
    let length = r#"{"change":[]}"#.len() + changes.map(|change| change.len() + 1).sum::<usize>() - 1;
    ensure!(load.len() == length && load.contains("[20000]}"), "{} bytes", load.len());
    ensure!(next(&mut raw).await?.1 == r#"{"change":[]}"#, "a table without an identity has no updates");
    drop(raw);
    quire.stop().await
}

/// Checks that a stream has each row of the load once, with its whole text. Returns the messages before and after the rows.
async fn read_load(address: &str, slot: &str, options: &str) -> Result<[String; 2]> {
    let mut raw = open(address, "quire").await?;
    start(&mut raw, slot, options).await?;
    let (_, first) = next(&mut raw).await?;
    let filler = "x".repeat(FILLER_BYTES);
    let mut ids = BTreeSet::new();
    for _ in 0..LOAD_ROWS {
        let (_, text) = next(&mut raw).await?;
        let filler_end = text.rfind('x').with_context(|| format!("{options}: {text} is no row"))?;
        let (head, tail) = text.split_at(filler_end + 1);
        ensure!(head.ends_with(filler.as_str()), "{options}: {text}");
        ids.insert(tail.trim_end_matches(['"', '\'', ']', '}']).parse::<u32>()?);
    }
    ensure!(ids.into_iter().eq(1..=LOAD_ROWS), "{options}: rows are missing");
    let (_, last) = next(&mut raw).await?;
    Ok([first, last])
}

#[tokio::test]
async fn a_transaction_of_ten_times_the_memory_limit_arrives_unless_it_is_one_message() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "32MiB").start().await?;
    let client = quire.connect().await?;
    // A batch of a function's results must fit.
    client.batch_execute("SET quire.batch_rows = 256; CREATE TABLE t (v text)").await?;
    client.batch_execute("SELECT pg_create_logical_replication_slot('as_json', 'wal2json')").await?;
    client.batch_execute("SELECT pg_create_logical_replication_slot('as_text', 'test_decoding')").await?;
    client.batch_execute(&format!("INSERT INTO t SELECT repeat('x', {FILLER_BYTES}) || g FROM generate_series(1, {LOAD_ROWS}) g")).await?;

    let mut raw = open(quire.address(), "quire").await?;
    start(&mut raw, "as_json", "(\"format-version\" '1')").await?;
    assert_eq!(failure(&mut raw).await?, "53200");
    drop(raw);

    // No reader confirms anything, so each gets the same transaction.
    for (slot, options, expected) in [
        ("as_json", "(\"format-version\" '2')", [r#"{"action":"B"}"#, r#"{"action":"C"}"#]),
        ("as_json", "(\"write-in-chunks\" '1')", [r#"{"change":["#, "]}"]),
        ("as_text", "(\"include-xids\" '0')", ["BEGIN", "COMMIT"]),
    ] {
        until_lines(&client, "SELECT count(*) FROM pg_replication_slots WHERE active", &["0"]).await?;
        assert_eq!(read_load(quire.address(), slot, options).await?, expected, "{options}");
    }
    quire.stop().await
}
