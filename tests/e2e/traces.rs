//! Traces of statements: what a collector gets, and what the log has of the same sample.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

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
    /// The status with further headers, and the body, of the next answers. They go before the usual ones.
    script: Mutex<VecDeque<(&'static str, &'static str)>>,
    arrivals: Mutex<Vec<Instant>>,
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
        self.arrivals.lock().map_err(|_| anyhow!("poisoned"))?.push(Instant::now());
        let scripted = self.script.lock().map_err(|_| anyhow!("poisoned"))?.pop_front();
        let (mut status, answer) = scripted.unwrap_or(("503 Service Unavailable", "{}"));
        if scripted.is_none() && self.is_open.load(Ordering::Relaxed) {
            let request: Value = serde_json::from_slice(&body)?;
            let spans = request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().context("no spans")?;
            self.spans.lock().map_err(|_| anyhow!("poisoned"))?.extend(spans.iter().cloned());
            status = "200 OK";
        }
        stream
            .write_all(format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{answer}", answer.len()).as_bytes())
            .await?;
        Ok(())
    }
}

/// Starts a node that sends all its statements to `url`.
async fn tracing_all(url: String) -> Result<Quire> {
    let builder = Quire::builder().flag("--otlp-endpoint", url).flag("--sample-one-in", "1");
    builder.env("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20a+b=").start().await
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
        client.batch_execute(&format!("SELECT 1 AS ordinary {}", comment(4, "00"))).await?;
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
    ensure!(attribute(inserted, "db.query.text") == Some("INSERT INTO t VALUES ($1, $1)"), "{inserted}");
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

#[tokio::test(flavor = "multi_thread")]
async fn no_secret_reaches_the_log_or_the_collector() -> Result<()> {
    let (collector, url) = Collector::start().await?;
    collector.is_open.store(true, Ordering::Relaxed);
    let mut quire = tracing_all(url).await?;
    let client = quire.connect().await?;
    let setup = "
        CREATE EXTENSION pgcrypto;
        CREATE EXTENSION pg_cron;
        CREATE FUNCTION fits(a text) RETURNS bool LANGUAGE sql AS $$SELECT crypt(a, gen_salt('bf')) = ''$$;
        CREATE FUNCTION log_in(a text) RETURNS bool LANGUAGE sql AS $$SELECT fits(a)$$;
        CREATE FUNCTION \"sign in\"(a text) RETURNS bool RETURN fits(a);
        PREPARE p AS SELECT crypt($1, gen_salt('bf'))";
    client.batch_execute(setup).await?;
    let early =
        |blanks: usize| format!("WITH v(k) AS (VALUES ('hunter2')) {} SELECT encrypt('a', k::bytea, 'aes') FROM v", " ".repeat(blanks));
    let succeeding = [
        "SELECT crypt('hunter2', gen_salt('bf'))",
        "SELECT public.\"pgp_sym_encrypt\"('a', $k$hunter2$k$)",
        "SELECT /* a /* b */ it's */ PGP_SYM_ENCRYPT('a', 'hunter2')",
        "DO $$ BEGIN PERFORM digest('hunter2', 'sha1'); END $$",
        "SELECT log_in('hunter2')",
        "EXECUTE p('hunter2')",
        "SET app.k = 'hunter2'",
        "SET app.k TO hunter2",
        "SELECT 'a'; /* a comment */ SET SESSION app.k=hunter2",
        "CREATE ROLE w; ALTER ROLE w SET app.k = \"hunter2\"",
        "SELECT \"sign in\"('hunter2')",
        "SELECT set_config('app.k', 'hunter2', false)",
        "CREATE ROLE r; ALTER ROLE r SET app.k = 'hunter2'",
        "SELECT cron.schedule('1 seconds', $$SELECT pgp_sym_encrypt('a', 'hunter2') AS of_a_job$$)",
        "SELECT hmac('a', k, 'md5') FROM (VALUES ('hunter2')) v(k)",
        &early(600),
        &early(6000),
    ];
    for sql in succeeding {
        client.batch_execute(sql).await.with_context(|| sql.to_string())?;
    }
    for sql in [
        "CREATE SUBSCRIPTION s CONNECTION 'postgres://u:hunter2@h/db' PUBLICATION p",
        "ALTER SUBSCRIPTION s CONNECTION \"postgres://u:hunter2@h/db\"",
        "SELECT dblink_connect('postgres://u:hunter2@h/db')",
        "SELECT crypt('a'hunter2', 'xx')",
        "SELECT crypt('a' 'hunter2', 'xx')",
        "SELECT pgp_sym_encrypt('a', 'hunter2'::int::text)",
        "SELECT pgp_sym_decrypt('\\x00', 'hunter2')",
    ] {
        sqlstate(&client, sql).await?;
    }
    ensure!(client.execute("SELECT crypt($1::text::int::text, 'xx')", &[&"hunter2"]).await.is_err());
    client.batch_execute("SELECT 'plain' AS shown").await?;
    sqlstate(&client, "SELECT 'plain'::int").await?;
    sqlstate(&client, "SELECT 'plain' FROM missing").await?;
    quire.process().logs_after(0, r#""background":"pg_cron""#).await?;
    quire.stop().await?;

    let spans = collector.spans.lock().map_err(|_| anyhow!("poisoned"))?.clone();
    let sent = serde_json::to_string(&spans)?;
    let log = quire.process().log()?;
    ensure!(!log.contains("hunter2"), "{:?}", log.lines().filter(|line| line.contains("hunter2")).collect::<Vec<_>>());
    ensure!(!sent.contains("hunter2") && !sent.contains("plain"), "{sent}");
    for text in ["SELECT crypt($1, gen_salt($2))", "SELECT pgp_sym_encrypt($1, $2) AS of_a_job", r#"relation \"missing\" does not exist"#] {
        ensure!(log.contains(text) && sent.contains(text), "{text} is missing in {sent}\n{log}");
    }
    ensure!(log.contains("SELECT 'plain' AS shown") && sent.contains("SELECT $1 AS shown"), "{sent}\n{log}");
    ensure!(spans.iter().any(|span| attribute(span, "quire.background") == Some("pg_cron")), "{sent}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answers_of_a_collector_are_heeded_and_logged() -> Result<()> {
    let (collector, url) = Collector::start().await?;
    collector.is_open.store(true, Ordering::Relaxed);
    collector.script.lock().map_err(|_| anyhow!("poisoned"))?.extend([
        ("429 Too Many Requests\r\nRetry-After: 3", "slow down"),
        ("400 Bad Request", r#"{"code": 3, "message": "no tenant has the token a+b="}"#),
        ("200 OK", r#"{"partialSuccess": {"rejectedSpans": "1", "errorMessage": "a span is too old"}}"#),
    ]);
    let mut quire = tracing_all(url).await?;
    quire.allow_log(REFUSED);
    quire.allow_log("the collector objects to some spans");
    let client = quire.connect().await?;
    for logged in ["no tenant has the token ***", "a span is too old"] {
        client.batch_execute("SELECT 1").await?;
        quire.process().logs_after(0, logged).await?;
    }
    let arrivals = collector.arrivals.lock().map_err(|_| anyhow!("poisoned"))?.clone();
    ensure!(arrivals[1] - arrivals[0] >= Duration::from_secs(3) && quire.process().log()?.contains("slow down"));

    for (trace, state) in [(1, "a%3D1%2Cb%40c%3Dx%20y"), (2, "no%20list")] {
        client.batch_execute(&format!("SELECT 1 {}", comment(trace, "01").replace("*/", &format!(",tracestate='{state}'*/")))).await?;
    }
    quire.stop().await?;
    let spans = collector.spans.lock().map_err(|_| anyhow!("poisoned"))?.clone();
    ensure!(statement_in(&spans, 1)?.0["traceState"] == "a=1,b@c=x y" && statement_in(&spans, 2)?.0["traceState"].is_null(), "{spans:?}");
    Ok(())
}
