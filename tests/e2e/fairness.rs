//! One statement that computes for long is nobody else's trouble, and ends when it is to.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use quire_tests::pg::{Protocol, Session};
use tokio_postgres::{Client, NoTls};

/// Queries that each compute for minutes without waiting. The machine may be busy with other tests, but a server blocked by such a query
/// would not answer before the query ends.
const LONG: &[(&str, &str)] = &[
    ("a join that finds nothing", "SELECT count(*) FROM numbers a, numbers b WHERE a.n + b.n < 0"),
    ("a join that finds all", "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b"),
    ("functions", "SELECT max(md5(repeat(a.n::text, 2000))) FROM numbers a, generate_series(1, 1000) b"),
    ("a sort", "SELECT md5(a::text) FROM generate_series(1, 1000000) a, generate_series(1, 1000) b ORDER BY 1 DESC OFFSET 100000000"),
    ("a window", "SELECT count(*) FROM (SELECT sum(a) OVER (ORDER BY a) FROM generate_series(1, 1000000000) a) s"),
];

/// The time within which other sessions must be served during a long statement, and within which that statement must end when told to.
const PATIENCE: Duration = Duration::from_secs(10);

async fn in_time<T>(what: &str, doing: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(PATIENCE, doing).await.with_context(|| format!("{what}: {} s are not enough", PATIENCE.as_secs()))?
}

async fn start() -> Result<Quire> {
    let quire = Quire::builder().flag("--memory-limit", "512MiB").start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE numbers AS SELECT i AS n FROM generate_series(1, 1000000) AS s(i)").await?;
    Ok(quire)
}

/// Checks that the server still answers another session, a new session and its HTTP port in time.
async fn others_are_served(quire: &mut Quire, other: &Client, query: &str) -> Result<()> {
    in_time("a statement of another session", async { Ok(other.simple_query("SELECT 1").await?) }).await?;
    in_time("a new session", async { Ok(quire.connect().await?.simple_query(query).await?) }).await?;
    in_time("the HTTP port", quire.process().metrics()).await?;
    Ok(())
}

fn code(ended: Result<Vec<tokio_postgres::SimpleQueryMessage>, tokio_postgres::Error>) -> Option<String> {
    ended.err()?.code().map(|code| code.code().to_string())
}

#[tokio::test]
async fn long_statements_stop_nobody_and_end_when_they_are_cancelled() -> Result<()> {
    let mut quire = start().await?;
    let other = quire.connect().await?;
    for (what, sql) in LONG {
        let client = quire.connect().await?;
        let token = client.cancel_token();
        let running = tokio::spawn(async move { (client.simple_query(sql).await, client) });
        for _ in 0..5 {
            others_are_served(&mut quire, &other, "SELECT n FROM numbers WHERE n = 1").await.context(*what)?;
        }
        ensure!(!running.is_finished(), "{what}: it is over before it is cancelled: {:?}", running.await?.0);
        token.cancel_query(NoTls).await?;
        let (ended, client) = in_time("a cancelled statement", async { Ok(running.await?) }).await.context(*what)?;
        ensure!(code(ended).as_deref() == Some("57014"), "{what}");
        in_time("the session after it", async { Ok(client.simple_query("SELECT 1").await?) }).await.context(*what)?;
    }
    quire.stop().await
}

#[tokio::test]
async fn long_statements_end_with_their_time_and_with_their_client() -> Result<()> {
    let mut quire = start().await?;
    let other = quire.connect().await?;
    for (what, sql) in LONG {
        let client = quire.connect().await?;
        client.batch_execute("SET statement_timeout = '300ms'; BEGIN").await?;
        let began = Instant::now();
        let ended = in_time("a statement with a time-out", async { Ok(client.simple_query(sql).await) }).await.context(*what)?;
        let message = ended.as_ref().err().and_then(|error| error.as_db_error()).map(|error| error.message().to_string());
        ensure!(message.as_deref() == Some("canceling statement due to statement timeout"), "{what}: {message:?}");
        ensure!(began.elapsed() >= Duration::from_millis(300), "{what}: too early");
        client.batch_execute("ROLLBACK; SET statement_timeout = 0").await?;
        // Its client goes without a word. What it held is free then, and so are the processors.
        let mut client = Session::open(quire.address()).await?;
        let left = tokio::time::timeout(Duration::from_millis(300), client.run(Protocol::Simple, sql)).await;
        ensure!(left.is_err(), "{what}: it is over before its client leaves");
        drop(client);
        others_are_served(&mut quire, &other, "SELECT n FROM numbers WHERE n = 1").await.context(*what)?;
    }
    in_time("idle threads", async { idle(&mut quire).await }).await?;
    quire.stop().await
}

/// Waits until the process has used less than a fifth of a processor for a while.
async fn idle(quire: &mut Quire) -> Result<()> {
    loop {
        let before = quire.process().processor_time()?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        if quire.process().processor_time()? - before < Duration::from_millis(100) {
            return Ok(());
        }
    }
}

/// A query text that takes seconds to parse and plan must not block other sessions.
#[tokio::test]
async fn long_texts_stop_nobody() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let other = quire.connect().await?;
    let sql = format!("SELECT count(*) FROM generate_series(1, 10) AS s(n) WHERE n IN ({}2)", "3,".repeat(1_000_000));
    let client = quire.connect().await?;
    let token = client.cancel_token();
    let running = tokio::spawn(async move { client.simple_query(&sql).await });
    for _ in 0..5 {
        others_are_served(&mut quire, &other, "SELECT 2").await?;
    }
    token.cancel_query(NoTls).await?;
    // It may have been over.
    let ended = in_time("a cancelled statement", async { Ok(running.await?) }).await?;
    ensure!(ended.is_ok() || code(ended).as_deref() == Some("57014"));
    quire.stop().await
}

/// A huge query text must fail before its syntax tree exceeds the memory limit. A window partition that cannot spill must fail too.
#[tokio::test]
async fn what_statements_hold_has_a_limit() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "128MiB").start().await?;
    let client = quire.connect().await?;
    let text = format!("SELECT 1 WHERE 1 IN ({}2)", "3,".repeat(2_000_000));
    for sql in [text.as_str(), "SELECT max(s) FROM (SELECT lag(a, a % 3) OVER () AS s FROM generate_series(1, 20000000) a) w"] {
        ensure!(code(client.simple_query(sql).await).as_deref() == Some("53200"), "{}", &sql[..60]);
    }
    // A window that lets rows go is as good as before.
    let rows = "SELECT max(s) FROM (SELECT sum(a) OVER (ORDER BY a) AS s FROM generate_series(1, 3000000) a) w";
    ensure!(client.query_one(rows, &[]).await.is_ok());
    quire.stop().await
}
