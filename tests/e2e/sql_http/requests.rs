//! `POST /sql`: results, batches, bad requests and the limits of sizes.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use serde_json::json;

use super::client::{ADMIN, Http, Login, MODES, batch, headers_for, one};
use super::{ANY_PORT, last_event, port_of};

const BODY_BYTES_MAX: usize = 16 << 20;

#[tokio::test]
async fn requests_get_their_rows_or_a_reason() -> Result<()> {
    let mut quire = Quire::builder().flag("--sql-http", ANY_PORT).start().await?;
    let port = port_of(quire.process())?;
    let mut http = Http::dial(port).await?;
    check_results(&mut http).await.context("results")?;
    check_errors(&mut http).await.context("errors")?;
    check_batches(&mut http).await.context("batches")?;
    check_bad_requests(port).await.context("bad requests")?;
    check_sizes(port).await.context("sizes")?;

    http.run(ADMIN, "SELECT 1 AS seen_in_the_log").await?.is("1")?;
    quire.stop().await?;
    let event = last_event(quire.process(), "seen_in_the_log")?;
    let has_peer = event["peer"].as_str().is_some_and(|peer| peer.starts_with("127.0.0.1:"));
    ensure!(event["user"] == "quire" && event["database"] == "quire" && has_peer, "a statement is logged as {event}");
    Ok(())
}

async fn check_results(http: &mut Http) -> Result<()> {
    for (sql, expected) in [
        ("CREATE TABLE t (a int PRIMARY KEY, b varchar(5))", json!({ "command": "CREATE", "rowCount": null, "fields": [], "rows": [] })),
        ("INSERT INTO t VALUES (1, 'one'), (2, NULL)", json!({ "command": "INSERT", "rowCount": 2, "fields": [], "rows": [] })),
        ("UPDATE t SET b = 'uno' WHERE a = 1 RETURNING b", json!({ "command": "UPDATE", "rowCount": 1, "rows": [["uno"]] })),
        (
            "SELECT * FROM t ORDER BY a",
            json!({ "command": "SELECT", "rowCount": 2, "rows": [["1", "uno"], ["2", null]], "rowAsArray": true }),
        ),
        ("SELECT a FROM t WHERE a = 3", json!({ "command": "SELECT", "rowCount": 0, "rows": [] })),
        ("SELECT FROM t", json!({ "rowCount": 2, "fields": [], "rows": [[], []] })),
        ("", json!({ "command": null, "rowCount": null, "fields": [], "rows": [] })),
    ] {
        http.run(ADMIN, sql).await?.ok()?.has(&expected)?;
    }
    let reply = http.run(ADMIN, "SELECT b AS \"a \"\"name\"\"\" FROM t WHERE false").await?.ok()?;
    let column = &reply.body["fields"][0];
    let described = json!(["name", "dataTypeID", "dataTypeSize", "dataTypeModifier", "format"].map(|name| &column[name]));
    ensure!(described == json!(["a \"name\"", 1043, -1, 9, "text"]), "a varchar(5) is described as {column}");

    let text = "'single' \"double\" \\ \n \u{1} é 🦀";
    let sql = "SELECT $1::int + 1, $2::text, $3::text, $4::bytea, length($4::bytea), $5::text";
    let reply = http.post(&ADMIN.headers(), &json!({ "query": sql, "params": ["41", null, text, "\\x00ff", ""] })).await?;
    reply.has(&json!({ "rows": [["42", null, text, "\\x00ff", "2", ""]] }))?;

    let url = format!("{}?sslmode=require&application_name=pkg%3Anpm&options=-c%20work_mem%3D7MB", ADMIN.url());
    http.post(&headers_for(&url), &one("SELECT current_setting('application_name'), current_setting('work_mem')")).await?.is("pkg:npm|7MB")
}

async fn check_errors(http: &mut Http) -> Result<()> {
    let duplicate = json!({ "severity": "ERROR", "constraint": "t_pkey", "table": "t", "detail": "Key (a)=(1) already exists." });
    for (sql, code, members) in [
        ("INSERT INTO t VALUES (1)", "23505", duplicate),
        ("SELECT 1 AS a b", "42601", json!({ "position": "15", "constraint": null })),
        ("SELECT 1; SELECT 2", "42601", json!({})),
        ("SELECT 1 / (2 - a) FROM t ORDER BY a", "22012", json!({ "message": "division by zero" })),
        ("SELECT '\0'", "22021", json!({})),
        ("BEGIN", "25001", json!({})),
        ("COPY t FROM STDIN", "0A000", json!({})),
        ("COPY t TO STDOUT", "0A000", json!({})),
    ] {
        let reply = http.run(ADMIN, sql).await?;
        reply.is(code)?;
        reply.has(&members)?;
        http.run(ADMIN, "SELECT count(*) FROM t").await?.is("2").with_context(|| format!("after {sql:?}"))?;
    }
    http.run(Login { database: "missing", ..ADMIN }, "SELECT 1").await?.is("3D000")
}

async fn check_batches(http: &mut Http) -> Result<()> {
    let admin = ADMIN.headers();
    let tables = ["CREATE TABLE parent (a int PRIMARY KEY)", "CREATE TABLE child (a int REFERENCES parent DEFERRABLE INITIALLY DEFERRED)"];
    http.post(&admin, &batch(&tables)).await?.ok()?;
    let reply =
        http.post(&admin, &batch(&["INSERT INTO child VALUES (1)", "INSERT INTO parent VALUES (1)", "SELECT a FROM child"])).await?;
    reply.is("1")?;
    let commands: Vec<_> = reply.body["results"].as_array().into_iter().flatten().map(|result| result["command"].as_str()).collect();
    ensure!(commands == ["INSERT", "INSERT", "SELECT"].map(Some), "a batch has the results {}", reply.body);
    http.post(&admin, &batch(&[])).await?.has(&json!({ "results": [] }))?;

    for (failing, code) in [("SELECT 1 / 0", "22012"), ("INSERT INTO child VALUES (9)", "23503"), ("COPY child FROM STDIN", "0A000")] {
        http.post(&admin, &batch(&["INSERT INTO parent VALUES (2)", failing, "INSERT INTO parent VALUES (3)"])).await?.is(code)?;
        http.run(ADMIN, "SELECT a FROM parent").await?.is("1").with_context(|| format!("after a batch with {failing:?}"))?;
    }

    let modes = batch(&["SHOW transaction_isolation", "SHOW transaction_read_only", "SHOW transaction_deferrable"]);
    for (headers, expected) in [
        ("Neon-Batch-Isolation-Level: Serializable\r\nNeon-Batch-Read-Only: true\r\nNeon-Batch-Deferrable: true\r\n", "serializable;on;on"),
        ("", "read committed;off;off"),
        ("Neon-Batch-Isolation-Level: RepeatableRead\r\nNeon-Batch-Read-Only: false\r\n", "repeatable read;off;off"),
        ("Neon-Batch-Isolation-Level: ReadCommitted\r\nNeon-Batch-Deferrable: false\r\n", "read committed;off;off"),
        ("Neon-Batch-Isolation-Level: ReadUncommitted\r\n", "read uncommitted;off;off"),
        ("Neon-Batch-Isolation-Level: Snapshot\r\n", "22023"),
        ("Neon-Batch-Read-Only: yes\r\n", "22023"),
        ("Neon-Batch-Deferrable: 1\r\n", "22023"),
    ] {
        http.post(&format!("{admin}{headers}"), &modes).await?.is(expected)?;
    }
    Ok(())
}

async fn check_bad_requests(port: SocketAddr) -> Result<()> {
    let admin = ADMIN.headers();
    let sound = one("SELECT 1").to_string();
    let check = async |target: &str, headers: &str, body: &str, expected: &str| {
        let mut http = Http::dial(port).await?;
        http.send(target, headers, body).await?;
        http.reply().await?.is(expected)
    };
    for (target, expected) in [
        ("GET /metrics", "404 08P01"),
        ("POST /", "404 08P01"),
        ("GET /sql", "405 08P01"),
        ("OPTIONS /sql", "405 08P01"),
        ("POST /v2", "405 08P01"),
        ("GET /v2", "08P01"),
    ] {
        check(target, &admin, "", expected).await?;
    }
    for body in [
        "",
        r#"{"query": "SELECT 1""#,
        "{}",
        r#"{"query": "SELECT 1", "queries": []}"#,
        r#"{"query": "SELECT $1", "params": [1]}"#,
        r#"{"queries": [{"params": []}]}"#,
    ] {
        check("POST /sql", &admin, body, "08P01").await?;
    }
    for url in ["no URL", "mysql://quire@localhost/quire", "postgresql://localhost/quire", "postgresql://quire%00@localhost/quire"] {
        check("POST /sql", &headers_for(url), &sound, "08P01").await?;
    }
    check("POST /sql", MODES, &sound, "08P01").await?;
    check("POST /sql", &admin.replace(MODES, ""), &sound, "0A000").await?;
    check("POST /sql", &format!("{admin}Authorization: Bearer token\r\n"), &sound, "0A000").await?;
    let too_many = json!({ "query": "SELECT 1", "params": vec!["1"; 65_536] });
    check("POST /sql", &admin, &too_many.to_string(), "54000").await
}

async fn check_sizes(port: SocketAddr) -> Result<()> {
    let admin = ADMIN.headers();
    let sound = one("SELECT 1").to_string();
    for (bytes, expected) in [(BODY_BYTES_MAX, "1"), (BODY_BYTES_MAX + 1, "413 54000")] {
        let body = format!("{sound}{}", " ".repeat(bytes - sound.len()));
        let mut http = Http::dial(port).await?;
        http.send("POST /sql", &admin, &body).await?;
        http.reply().await?.is(expected).with_context(|| format!("a body of {bytes} bytes"))?;

        let mut http = Http::dial(port).await?;
        http.send_head("POST /sql", &format!("{admin}Transfer-Encoding: chunked\r\n")).await?;
        for chunk in body.as_bytes().chunks(1 << 20) {
            http.write(&[format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat()).await?;
        }
        http.write(b"0\r\n\r\n").await?;
        http.reply().await?.is(expected).with_context(|| format!("a chunked body of {bytes} bytes"))?;
    }

    // The long error about the statement is under way while the long parameter is still being sent to the session.
    let mut http = Http::dial(port).await?;
    let broken = format!("SELECT $1 AS a '{}'", "x".repeat(200 << 10));
    http.post(&admin, &json!({ "query": broken, "params": ["y".repeat(1 << 20)] })).await?.is("42601")?;

    let too_large = "SELECT repeat('x', 1000000) FROM generate_series(1, 68)";
    http.post(&admin, &batch(&["INSERT INTO t VALUES (3)", too_large])).await?.is("54000")?;
    http.run(ADMIN, "INSERT INTO t VALUES (3) RETURNING a").await?.is("3").context("a batch whose answer is too large is rolled back")
}
