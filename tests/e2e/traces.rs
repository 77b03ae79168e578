//! Traces of statements: what a collector gets, and what the log has of the same sample.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use quire_tests::{Quire, program, sqlstate, until_lines};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const REFUSED: &str = "the collector does not take traces";
const CALLER: &str = "00f067aa0ba902b7";

/// A collector that answers 503 until it is opened.
#[derive(Default)]
struct Collector {
    is_open: AtomicBool,
    spans: Mutex<Vec<Value>>,
}

impl Collector {
    /// Starts a collector on loopback, and returns it with its URL.
    async fn start() -> Result<(Arc<Collector>, String)> {
        let (listener, collector) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(Collector::default()));
        let (url, serving) = (format!("http://{}", listener.local_addr()?), collector.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Err(error) = serving.answer(stream).await {
                    eprintln!("the collector cannot take a request: {error:#}");
                }
            }
        });
        Ok((collector, url))
    }

    async fn answer(&self, stream: TcpStream) -> Result<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head).await? > 0, "the request ends in its head");
        }
        ensure!(head.starts_with("POST /v1/traces ") && head.contains("authorization: Bearer a+b=\r\n"), "{head}");
        let length: usize = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?.parse()?;
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;
        let mut status = "503 Service Unavailable";
        if self.is_open.load(Ordering::Relaxed) {
            let request: Value = serde_json::from_slice(&body)?;
            let spans = request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().context("no spans")?;
            self.spans.lock().map_err(|_| anyhow!("poisoned"))?.extend(spans.iter().cloned());
            status = "200 OK";
        }
        stream.write_all(format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}").as_bytes()).await?;
        Ok(())
    }
}

/// Returns the sqlcommenter comment for a trace.
fn comment(trace: u8, flags: &str) -> String {
    format!("/*action='pay',traceparent='00-{trace:032x}-{CALLER}-{flags}'*/")
}

fn attribute<'a>(span: &'a Value, key: &str) -> Option<&'a str> {
    span["attributes"].as_array()?.iter().find(|attribute| attribute["key"] == key)?["value"]["stringValue"].as_str()
}

/// Returns the span of the statement in a trace, and the names of its children.
fn statement_in(spans: &[Value], trace: u8) -> Result<(&Value, Vec<&str>)> {
    let of_trace = || spans.iter().filter(move |span| span["traceId"] == format!("{trace:032x}"));
    let own = of_trace().find(|span| span["parentSpanId"] == CALLER).with_context(|| format!("trace {trace} is missing in {spans:?}"))?;
    Ok((own, of_trace().filter(|span| span["parentSpanId"] == own["spanId"]).filter_map(|span| span["name"].as_str()).collect()))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_reaches_a_collector_that_was_down_and_is_all_that_the_log_has() -> Result<()> {
    let (collector, url) = Collector::start().await?;
    let builder = Quire::builder().flag("--otlp-endpoint", url).flag("--slow-statement", "300ms").flag("--sample-one-in", "0");
    let builder = builder.flag("--log-statements", "sampled").env("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20a+b=");
    let mut quire = builder.allow_log(REFUSED).start().await?;
    let (client, holder) = (quire.connect().await?, quire.connect().await?);

    ensure!(sqlstate(&client, &format!("SELECT 1 / 0 {}", comment(1, "00"))).await? == "22012");
    quire.process().logs_after(0, REFUSED).await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, '')").await?;
    client.execute(format!("{} INSERT INTO t VALUES (2, $1)", comment(2, "01")).as_str(), &[&"a parameter"]).await?;
    client.batch_execute(&format!("CREATE ROLE r PASSWORD 'a secret' {};", comment(3, "01"))).await?;
    for _ in 0..20 {
        client.batch_execute(&format!("SELECT 'ordinary' {}", comment(4, "00"))).await?;
    }
    holder.batch_execute("BEGIN; UPDATE t SET note = 'held' WHERE id = 1").await?;
    let (update, watcher) = (format!("UPDATE t SET note = 'late' WHERE id = 1 {}", comment(5, "00")), quire.connect().await?);
    let release = async {
        until_lines(&watcher, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'", &["1"]).await?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        anyhow::Ok(holder.batch_execute("COMMIT").await?)
    };
    let (updated, released) = tokio::join!(client.batch_execute(&update), release);
    released.and(updated.map_err(anyhow::Error::from))?;
    collector.is_open.store(true, Ordering::Relaxed);
    quire.stop().await?;

    let spans = collector.spans.lock().map_err(|_| anyhow!("poisoned"))?.clone();
    let (failed, _) = statement_in(&spans, 1)?;
    ensure!(failed["status"]["code"] == 2 && attribute(failed, "db.response.status_code") == Some("22012"), "{failed}");
    let (inserted, phases) = statement_in(&spans, 2)?;
    ensure!(inserted["name"] == "INSERT" && phases.contains(&"commit"), "{inserted} {phases:?}");
    ensure!(attribute(inserted, "db.query.text") == Some("INSERT INTO t VALUES (2, $1)"), "{inserted}");
    ensure!(statement_in(&spans, 3)?.0["name"] == "CREATE ROLE");
    let (slow, phases) = statement_in(&spans, 5)?;
    ensure!(attribute(slow, "quire.sampled") == Some("slow") && phases.contains(&"locks") && phases.contains(&"planning"), "{phases:?}");

    let (sent, log) = (serde_json::to_string(&spans)?, quire.process().log()?);
    ensure!(["a parameter", "a secret"].iter().all(|text| !sent.contains(text) && !log.contains(text)), "{sent}\n{log}");
    // A busy machine may make a few of them slow.
    ensure!(sent.matches("ordinary").count() < 10 && log.matches("ordinary").count() < 10, "{sent}\n{log}");
    let mut events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let event = events.find(|event| event["trace_id"] == format!("{:032x}", 5)).context("the slow statement is not logged")?;
    ensure!(event["locks_milliseconds"].as_f64().is_some_and(|waited| waited >= 300.0), "{event}");
    Ok(())
}

#[tokio::test]
async fn an_endpoint_that_is_no_url_stops_the_start() -> Result<()> {
    let ran = program::run(&["compute", "--storage", "127.0.0.1:1", "--otlp-endpoint", "collector:4318"]).await?;
    ensure!(ran.err.contains("--otlp-endpoint must be a URL"), "{ran:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_event_of_a_query_has_its_time_in_the_queue() -> Result<()> {
    let mut quire = Quire::builder().flag("--max-large-queries", "1").start().await?;
    let clients = [quire.connect().await?, quire.connect().await?];
    clients[0].batch_execute("CREATE TABLE t AS SELECT i AS b FROM generate_series(1, 200000) i").await?;
    let endless = "SELECT count(*) FROM t x, t y, t z WHERE x.b + y.b + z.b < 0";
    for client in &clients {
        client.batch_execute("SET statement_timeout = '1s'").await?;
    }
    let (first, second) = tokio::join!(sqlstate(&clients[0], endless), sqlstate(&clients[1], endless));
    ensure!(first? == "57014" && second? == "57014");
    quire.stop().await?;
    let log = quire.process().log()?;
    let mut events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    ensure!(
        events.any(|event| event["sql"] == endless && event["queue_milliseconds"].as_f64().is_some_and(|waited| waited > 100.0)),
        "{log}"
    );
    Ok(())
}
