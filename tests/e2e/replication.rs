//! The replication protocol, byte by byte. `make replication` runs real subscribers.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quire_tests::{Quire, connect_with, lines, until_lines};
use tokio::net::TcpStream;

use crate::peers::named;
use crate::proxy::behind_a_proxy;
use crate::raw::{Raw, fatal, field, message, parse, query, startup, sync, values};
use crate::tallies::{CACHED, MIB, until_gauge};
use crate::undo::point;

/// The timeout after which a stream counts as hung.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const PUBLISHED: &str = "CREATE TABLE t (a int PRIMARY KEY, b text); CREATE PUBLICATION p FOR ALL TABLES";
const CREATE: &str = "CREATE_REPLICATION_SLOT s LOGICAL pgoutput";
const START: &str = "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p')";

async fn dial(address: &str, user: &str) -> Result<Raw> {
    let mut raw = Raw { stream: TcpStream::connect(address).await? };
    raw.write(&startup(196_608, &["user", user, "database", "quire", "replication", "database"])).await?;
    Ok(raw)
}

pub(crate) async fn open(address: &str, user: &str) -> Result<Raw> {
    let mut raw = dial(address, user).await?;
    raw.until(b'Z').await?;
    Ok(raw)
}

/// Runs a command and returns its only row.
pub(crate) async fn row(raw: &mut Raw, command: &str) -> Result<Vec<String>> {
    raw.write(&query(command)).await?;
    let messages = raw.until(b'Z').await?;
    let error = messages.iter().find(|message| message.0 == b'E').map(|error| field(&error.1, b'M'));
    values(&messages.iter().find(|message| message.0 == b'D').with_context(|| format!("{command}: {error:?}"))?.1)
}

async fn start(raw: &mut Raw) -> Result<()> {
    raw.write(&query(START)).await?;
    let (kind, body) = raw.message().await?;
    ensure!(kind == b'W', "{}", field(&body, b'M'));
    Ok(())
}

/// Reads the next transaction. Returns the types of its messages other than Relation, and the position of its end.
async fn transaction(raw: &mut Raw) -> Result<(String, u64)> {
    let mut kinds = String::new();
    loop {
        match tokio::time::timeout(PATIENCE, raw.message()).await?? {
            (b'd', body) if body[0] == b'k' || body[25] == b'R' => {}
            (b'd', body) if body[25] == b'C' => return Ok((kinds + "C", u64::from_be_bytes(body[35..43].try_into()?))),
            (b'd', body) => kinds.push(char::from(body[25])),
            (kind, body) => bail!("message {kind}: {}", field(&body, b'M')),
        }
    }
}

/// Builds a standby status update that confirms a position.
pub(crate) fn status(position: u64) -> Vec<u8> {
    message(b'd', &[b"r", &position.to_be_bytes().repeat(3), &[0; 9]])
}

/// Reads up to the error that ends a stream, and returns its SQLSTATE.
pub(crate) async fn failure(raw: &mut Raw) -> Result<String> {
    let messages = tokio::time::timeout(PATIENCE, raw.until(b'E')).await??;
    Ok(field(&messages.last().context("no error")?.1, b'C'))
}

#[tokio::test]
async fn a_stream_resumes_on_another_node_after_what_was_confirmed() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let (client, addresses) = (cluster.connect(0).await?, cluster.addresses());
    client.batch_execute(PUBLISHED).await?;
    let (mut first, mut second) = (open(&addresses[0], "quire").await?, open(&addresses[1], "quire").await?);
    let system = row(&mut first, "IDENTIFY_SYSTEM").await?;
    ensure!(system[1..] == ["1", "0/1000000", "quire"] && system == row(&mut second, "IDENTIFY_SYSTEM;").await?, "{system:?}");
    let slot = row(&mut first, CREATE).await?;
    ensure!(slot[0] == "s" && slot[3] == "pgoutput", "{slot:?}");
    client.batch_execute("INSERT INTO t VALUES (1, 'a')").await?;
    let import = format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{}'; SELECT count(*) FROM t; END", slot[2]);
    ensure!(row(&mut second, &import).await? == ["0"]);

    start(&mut first).await?;
    let (inserted, end) = transaction(&mut first).await?;
    ensure!(inserted == "BIC", "{inserted}");
    client.batch_execute("UPDATE t SET b = 'b'").await?;
    ensure!(transaction(&mut first).await?.0 == "BUC");
    ensure!(second.ask(&query(START)).await?.1 == ["55006"]);
    ensure!(lines(&client, "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'walsender' AND state = 'active'").await? == ["1"]);
    let (kinds, errors) = first.ask(&[status(end), message(b'c', &[])].concat()).await?;
    ensure!(kinds.trim_start_matches('d') == "cCCZ", "{kinds} {errors:?}");

    client.batch_execute("BEGIN; INSERT INTO t VALUES (2, 'event'); DELETE FROM t WHERE a = 2; COMMIT").await?;
    start(&mut second).await?;
    ensure!(transaction(&mut second).await?.0 == "BUC", "what was sent and not confirmed comes again");
    ensure!(transaction(&mut second).await?.0 == "BIDC");
    second.write(&message(b'd', &[b"r"])).await?;
    ensure!(failure(&mut second).await? == "08P01");
    ensure!(first.ask(&query("DROP_REPLICATION_SLOT s WAIT")).await?.0 == "CZ");
    cluster.stop().await
}

/// Reads up to the end of the next commit. Returns the commit's end, and the highest sum of a message's position and its length.
async fn commit_and_reach(raw: &mut Raw) -> Result<(u64, u64)> {
    let mut reach = 0;
    loop {
        let (kind, body) = tokio::time::timeout(PATIENCE, raw.message()).await??;
        ensure!(kind == b'd', "message {kind}: {}", field(&body, b'M'));
        if body[0] == b'k' {
            continue;
        }
        let position = u64::from_be_bytes(body[1..9].try_into()?);
        let data = &body[25..];
        reach = reach.max(position + data.len() as u64);
        if data[0] == b'C' || data.starts_with(b"M\0") {
            return Ok((position, reach));
        }
    }
}

#[tokio::test]
async fn a_message_s_position_plus_its_length_confirms_no_later_commit() -> Result<()> {
    const COMMITS: [&str; 10] = [
        "INSERT INTO t VALUES (1, repeat('x', 1000))",
        "INSERT INTO t VALUES (2, repeat('x', 500000)), (3, 'short')",
        "UPDATE t SET b = 'short' WHERE a = 1",
        "SELECT pg_logical_emit_message(true, 'p', repeat('x', 5000))",
        "SELECT pg_logical_emit_message(false, 'p', repeat('x', 5000))",
        "INSERT INTO t SELECT g, repeat('x', g / 17000 * 20000) FROM generate_series(4, 17000) g",
        // The log cannot estimate the lengths of these two messages.
        "DELETE FROM t WHERE a = 2",
        "INSERT INTO moods SELECT array_agg(enum_first(NULL::mood)) FROM generate_series(1, 5000)",
        "TRUNCATE t",
        "INSERT INTO t VALUES (1, 'last')",
    ];
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let moods = format!("CREATE TYPE mood AS ENUM ('{}'); CREATE TABLE moods (a mood[])", "m".repeat(63));
    client.batch_execute(&format!("{PUBLISHED}; ALTER TABLE t REPLICA IDENTITY FULL; {moods}")).await?;
    let mut raw = open(quire.address(), "quire").await?;
    row(&mut raw, CREATE).await?;
    for sql in COMMITS {
        client.batch_execute(sql).await?;
    }
    let start_at = async |raw: &mut Raw, position: u64| {
        let command = START.replace("0/0 (", &format!("{:X}/{:X} (messages 'true', ", position >> 32, position as u32));
        raw.write(&query(&command)).await?;
        raw.until(b'W').await
    };
    start_at(&mut raw, 0).await?;
    let mut commits = vec![];
    for _ in COMMITS {
        commits.push(commit_and_reach(&mut raw).await?);
    }
    raw.ask(&message(b'c', &[])).await?;
    for (pair, sql) in commits.windows(2).zip(COMMITS) {
        let [(_, reach), next] = *pair else { bail!("a pair has two commits") };
        // The consumer resumes first at a position that it has stored, and then at the one that it has confirmed.
        for position in [reach, 0] {
            start_at(&mut raw, position).await?;
            ensure!(commit_and_reach(&mut raw).await? == next, "after {sql}");
            raw.ask(&[status(reach), message(b'c', &[])].concat()).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_role_streams_only_while_it_has_replication() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&format!("{PUBLISHED}; CREATE ROLE clerk LOGIN; GRANT SELECT ON t TO clerk")).await?;
    ensure!(fatal(&dial(quire.address(), "clerk").await?.rest().await?) == "42501");
    client.batch_execute("ALTER ROLE clerk REPLICATION").await?;
    let mut raw = open(quire.address(), "clerk").await?;
    ensure!(raw.ask(&[parse("", "SELECT 1"), sync()].concat()).await?.1 == ["08P01"]);

    // PostgreSQL's table synchronization copies a table like this.
    let create = format!("{CREATE} (SNAPSHOT 'use')");
    ensure!(raw.ask(&query(&create)).await?.1 == ["25P01"]);
    raw.ask(&query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")).await?;
    ensure!(row(&mut raw, &create).await?[2] == "NULL");
    client.batch_execute("INSERT INTO t VALUES (1, 'a')").await?;
    ensure!(raw.ask(&query("COPY t TO STDOUT; COMMIT")).await?.0 == "HcCCZ");

    start(&mut raw).await?;
    ensure!(transaction(&mut raw).await?.0 == "BIC");
    let mut earlier = open(quire.address(), "clerk").await?;
    row(&mut earlier, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t").await?;
    client.batch_execute("ALTER ROLE clerk NOREPLICATION").await?;
    ensure!(failure(&mut raw).await? == "42501");
    ensure!(earlier.ask(&query("SELECT pg_drop_replication_slot('s')")).await?.1 == ["42501"]);

    let mut silent = open(quire.address(), "quire").await?;
    silent.ask(&query("SET wal_sender_timeout = 200")).await?;
    start(&mut silent).await?;
    ensure!(failure(&mut silent).await? == "08006");
    Ok(())
}

#[tokio::test]
async fn a_rewind_on_another_node_ends_a_stream_before_any_of_its_rows() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let (client, addresses) = (cluster.connect(0).await?, cluster.addresses());
    client.batch_execute(&format!("{PUBLISHED}; INSERT INTO t VALUES (1, 'a')")).await?;
    let rewind = format!("REWIND DATABASE quire {}", point(&client).await?.replace("AS OF", "TO"));
    let mut raw = open(&addresses[0], "quire").await?;
    row(&mut raw, CREATE).await?;
    start(&mut raw).await?;
    connect_with(&addresses[1], "user=quire dbname=postgres").await?.batch_execute(&rewind).await?;
    let messages = tokio::time::timeout(PATIENCE, raw.until(b'E')).await??;
    ensure!(messages.iter().all(|message| message.0 != b'd' || message.1[0] == b'k'), "rows were sent");
    ensure!(field(&messages.last().context("no error")?.1, b'C') == "55000");
    cluster.stop().await
}

#[tokio::test]
async fn a_stream_passes_the_proxy_and_ends_with_its_node() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    client.batch_execute("CREATE PUBLICATION p FOR ALL TABLES").await?;
    client.batch_execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await?;
    let mut raw = open(&cluster.proxy_address(0), "quire").await?;
    let session = row(&mut raw, "SELECT node, pinned_by FROM quire_sessions WHERE pid = pg_backend_pid()").await?;
    ensure!(session[1] == "replication connection", "{session:?}");
    start(&mut raw).await?;
    client.batch_execute("INSERT INTO t SELECT generate_series(1, 10000)").await?;
    let (kinds, end) = transaction(&mut raw).await?;
    ensure!(kinds.len() == 10_002, "{}", kinds.len());
    raw.write(&status(end)).await?;
    let confirmed = format!("{:X}/{:X}", end >> 32, end as u32);
    until_lines(&client, "SELECT confirmed_flush_lsn FROM pg_replication_slots", &[&confirmed]).await?;
    cluster.compute(usize::from(session[0] == "c2")).stop().await?;
    ensure!(failure(&mut raw).await? == "08006");
    cluster.stop().await
}

#[tokio::test]
async fn the_caches_of_a_sender_count_until_it_ends() -> Result<()> {
    let mut quire = Quire::builder().seal_age(Duration::from_secs(3600)).start().await?;
    let client = quire.connect().await?;
    client.batch_execute(PUBLISHED).await?;
    let mut raw = open(quire.address(), "quire").await?;
    row(&mut raw, CREATE).await?;
    start(&mut raw).await?;
    client.batch_execute("INSERT INTO t SELECT g, repeat('x', 1000) || g FROM generate_series(1, 3000) g").await?;
    transaction(&mut raw).await?;
    until_gauge(&mut quire, CACHED, 2 * MIB..8 * MIB).await?;
    drop(raw);
    until_gauge(&mut quire, CACHED, 0..MIB).await?;
    quire.stop().await
}
