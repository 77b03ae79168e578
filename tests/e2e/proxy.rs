//! Sessions through `quire proxy` while compute nodes come and go. `make elastic` does the same under load.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{SinkExt, TryStreamExt};
use quire_tests::{Cluster, connect, connect_with, http, lines, program, sqlstate, until_lines};
use tokio_postgres::{Client, NoTls};

use crate::node_certificates::{certificates, cluster_with};
use crate::peers::{named, pid_of, refusal, stopped_by};
use crate::raw::{Raw, fatal, field, query, values};
use crate::undo::{each, point};

const OWN_NODE: &str = "SELECT node FROM quire_sessions WHERE pid = pg_backend_pid()";

/// Returns the zero-based index of the compute node that runs a session.
pub(crate) async fn node_of(client: &Client) -> Result<usize> {
    let name = lines(client, OWN_NODE).await?.concat();
    Ok(name.strip_prefix('c').with_context(|| format!("the session is on {name:?}"))?.parse::<usize>()? - 1)
}

/// Starts two compute nodes behind a proxy, creates a table `t`, and connects through the proxy.
pub(crate) async fn behind_a_proxy() -> Result<(Cluster, Client)> {
    let cluster = named(2).proxies(1).start().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY)").await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    Ok((cluster, client))
}

#[tokio::test]
async fn a_session_keeps_its_state_when_its_node_stops_or_dies() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    let objects = "CREATE SCHEMA shop; CREATE TABLE shop.t (b text); INSERT INTO shop.t VALUES ('shop'); CREATE SEQUENCE shop.s START 41;
        CREATE ROLE clerk; GRANT USAGE ON SCHEMA shop TO clerk; GRANT SELECT ON shop.t TO clerk; GRANT ALL ON SEQUENCE shop.s TO clerk";
    client.batch_execute(objects).await?;
    client.batch_execute("SET search_path = shop; SET TIME ZONE 'Asia/Tokyo'; SET app.tenant = 'a''b'; SET ROLE clerk").await?;
    client.batch_execute("BEGIN; SET app.tenant = 'undone'; ROLLBACK; BEGIN; SET LOCAL work_mem = '1GB'; COMMIT").await?;
    client.batch_execute("SELECT nextval('s'); PREPARE by_sql (int) AS SELECT b, $1 + 1 FROM t").await?;
    let prepared = client.prepare("SELECT b || $1 FROM t").await?;
    let state = "SELECT pg_backend_pid(), session_user, current_user, current_setting('app.tenant'), current_setting('work_mem'), \
        to_timestamp(0), currval('s'), lastval(), (SELECT count(*) FROM pg_prepared_statements)";
    let before = lines(&client, state).await?;
    ensure!(before[0].ends_with("|quire|clerk|a'b|4MB|1970-01-01 09:00:00+09|41|41|2"), "{before:?}");
    for is_killed in [false, true] {
        client.batch_execute("RESET ROLE").await?;
        let node = node_of(&client).await?;
        client.batch_execute("SET ROLE clerk").await?;
        if is_killed {
            cluster.compute(node).kill9()?
        } else {
            cluster.compute(node).stop().await?
        }
        let watcher = cluster.connect(1 - node).await?;
        until_lines(&watcher, "SELECT count(*) FROM quire_sessions WHERE proxy IS NOT NULL AND node LIKE 'c_'", &["1"]).await?;
        ensure!(lines(&client, state).await? == before);
        ensure!(client.query_one(&prepared, &[&"!"]).await?.get::<_, String>(0) == "shop!");
        ensure!(lines(&client, "EXECUTE by_sql (1)").await? == ["shop|2"]);
        ensure!(sqlstate(&client, "DELETE FROM t").await? == "42501");
        cluster.compute(node).restart().await?;
    }
    let watcher = cluster.connect(0).await?;
    let cancel = async |_: &str| Ok(client.cancel_token().cancel_query(NoTls).await?);
    ensure!(stopped_by(&client, &watcher, cancel).await? == "57014", "the key of the first node still cancels");
    cluster.stop().await
}

#[tokio::test]
async fn a_lost_node_fails_its_transactions_and_no_write_is_repeated() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    client.batch_execute("BEGIN; SET app.tenant = 'kept'; COMMIT AND CHAIN; SET app.tenant = 'lost'; INSERT INTO t VALUES (1)").await?;
    let node = node_of(&client).await?;
    cluster.compute(node).kill9()?;
    ensure!(sqlstate(&client, "INSERT INTO t VALUES (2)").await? == "40001");
    ensure!(sqlstate(&client, "INSERT INTO t VALUES (3)").await? == "25P02");
    ensure!(lines(&client, "ROLLBACK; INSERT INTO t VALUES (4); SHOW app.tenant").await? == ["kept"]);
    cluster.compute(node).restart().await?;

    let (watcher, pid) = (cluster.connect(node).await?, pid_of(&client).await?);
    let kill = async {
        until_lines(&watcher, &format!("SELECT wait_event FROM pg_stat_activity WHERE pid = {pid}"), &["PgSleep"]).await?;
        cluster.compute(1 - node).kill9()
    };
    let (code, ()) = tokio::try_join!(sqlstate(&client, "INSERT INTO t VALUES (5); COMMIT; SELECT pg_sleep(1000)"), kill)?;
    ensure!(code == "08007", "{code}");
    ensure!(lines(&client, "SELECT a FROM t ORDER BY a").await? == ["4", "5"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_client_that_is_always_ahead_of_the_answers_moves_too() -> Result<()> {
    let mut cluster = named(2).compute_flag("--drain-timeout", "10m").proxies(1).start().await?;
    let mut raw = Raw::open_at(&cluster.proxy_address(0)).await?;
    raw.write(&query(OWN_NODE).repeat(3)).await?;
    let mut next_node = async || {
        raw.write(&query(OWN_NODE)).await?;
        let answer = raw.until(b'Z').await?;
        Ok::<_, anyhow::Error>(values(&answer.iter().find(|message| message.0 == b'D').context("no row")?.1)?.concat())
    };
    let first = next_node().await?;
    cluster.compute(usize::from(first == "c2")).drain()?;
    let moved = async {
        while next_node().await? == first {}
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), moved).await.context("the session does not move")??;
    ensure!(cluster.compute(usize::from(first == "c2")).ended().await? == Some(0));
    cluster.stop().await
}

#[tokio::test]
async fn a_terminated_session_is_not_opened_again() -> Result<()> {
    let (mut cluster, watcher) = behind_a_proxy().await?;
    let mut raw = Raw::open_at(&cluster.proxy_address(0)).await?;
    // The client does not read, so the node cannot say that it ends the session on purpose.
    raw.write(&query("SELECT repeat('x', 1000) FROM generate_series(1, 1000000)")).await?;
    raw.until(b'D').await?;
    ensure!(
        lines(&watcher, "SELECT pg_terminate_backend(pid, 20000) FROM pg_stat_activity WHERE query LIKE 'SELECT repeat%'").await? == ["t"]
    );
    tokio::time::timeout(Duration::from_secs(60), raw.rest()).await.context("the connection does not end")??;
    cluster.stop().await
}

#[tokio::test]
async fn a_view_says_why_a_session_cannot_move() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    let watcher = cluster.connect(0).await?;
    let pin = format!("SELECT pinned_by FROM quire_sessions WHERE pid = {}", pid_of(&client).await?);
    ensure!(lines(&watcher, "SELECT pinned_by FROM quire_sessions WHERE pid = pg_backend_pid()").await? == ["direct connection"]);
    for (pins, reason, frees) in [
        ("BEGIN", "transaction", "COMMIT"),
        ("CREATE TEMPORARY TABLE scratch (a int)", "temporary objects", "DISCARD TEMP"),
        ("SELECT pg_advisory_lock(1)", "advisory locks", "SELECT pg_advisory_unlock(1)"),
        ("LISTEN news", "LISTEN", "UNLISTEN *"),
        ("DECLARE kept CURSOR WITH HOLD FOR SELECT 1", "held cursors", "CLOSE kept"),
    ] {
        client.batch_execute(pins).await?;
        until_lines(&watcher, &pin, &[reason]).await?;
        client.batch_execute(frees).await?;
        until_lines(&watcher, &pin, &["NULL"]).await?;
    }
    // A session whose node dies does not go on without what it has held.
    client.batch_execute("SELECT pg_advisory_lock(3)").await?;
    let node = 1 - node_of(&client).await?;
    let (watcher, pid) = (cluster.connect(node).await?, pid_of(&client).await?);
    cluster.compute(1 - node).kill9()?;
    ensure!(client.batch_execute("SELECT 1").await.is_err());
    ensure!(lines(&watcher, &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}")).await? == ["0"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_large_state_pins_its_session_and_stays_out_of_the_proxy() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    let watcher = cluster.connect(0).await?;
    let pin = format!("SELECT pinned_by FROM quire_sessions WHERE pid = {}", pid_of(&client).await?);
    let before = cluster.proxy(0).most_resident_bytes()?;
    client.batch_execute("SET app.tenant = 'kept'; SELECT length(set_config('a.b', repeat('x', 30000000), false))").await?;
    until_lines(&watcher, &pin, &["large session state"]).await?;
    client.batch_execute("RESET a.b").await?;
    until_lines(&watcher, &pin, &["NULL"]).await?;

    let comment = "x".repeat(500_000);
    for number in 0..60 {
        client.batch_execute(&format!("PREPARE s{number} AS SELECT /* {comment} */ {number}")).await?;
    }
    until_lines(&watcher, &pin, &["large session state"]).await?;
    let grown = cluster.proxy(0).most_resident_bytes()?.saturating_sub(before);
    ensure!(grown < 20 << 20, "the proxy has grown by {grown} bytes");
    // The node sends what it has withheld as soon as that fits, and the session moves with all of it.
    client.batch_execute(&(0..58).map(|number| format!("DEALLOCATE s{number};")).collect::<String>()).await?;
    until_lines(&watcher, &pin, &["NULL"]).await?;
    let node = node_of(&client).await?;
    cluster.compute(node).kill9()?;
    let watcher = cluster.connect(1 - node).await?;
    until_lines(&watcher, "SELECT count(*) FROM quire_sessions WHERE proxy IS NOT NULL AND node LIKE 'c_'", &["1"]).await?;
    ensure!(lines(&client, "EXECUTE s59; SHOW app.tenant; SELECT count(*) FROM pg_prepared_statements").await? == ["59", "kept", "2"]);

    // It does not go on with a part of its state.
    cluster.compute(node).restart().await?;
    client.batch_execute("SELECT length(set_config('a.b', repeat('x', 5000000), false))").await?;
    let node = node_of(&client).await?;
    cluster.compute(node).kill9()?;
    ensure!(client.batch_execute("SELECT 1").await.is_err());
    cluster.stop().await
}

#[tokio::test]
async fn a_database_is_in_use_on_whichever_node_or_proxy_its_session_is() -> Result<()> {
    let mut cluster = named(2).proxies(1).proxy_flag("--wake-command", "true").proxy_flag("--groups", "asleep").start().await?;
    let proxy = cluster.proxy_address(0);
    let client = connect(&proxy).await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    each(&client, &["CREATE DATABASE shop", "CREATE DATABASE parked", "CREATE TABLE t (a int)"]).await?;
    let rewind = format!("REWIND DATABASE shop {}", point(&client).await?.replace("AS OF", "TO"));
    let mut users = vec![];
    for address in cluster.addresses() {
        users.push(connect_with(&address, "dbname=shop").await?);
    }
    // No compute node belongs to this group, so the proxy holds the session itself.
    users.push(connect_with(&proxy, "dbname=parked options='-c quire.group=asleep'").await?);
    let refusal = async |sql: &str| {
        let error = connect(&proxy).await?.batch_execute(sql).await.err().with_context(|| format!("{sql} runs"))?;
        let error = error.as_db_error().context("no answer")?;
        anyhow::Ok(format!("{} {}", error.code().code(), error.detail().unwrap_or_default()))
    };
    let statements = [rewind.as_str(), "DROP DATABASE shop", "ALTER DATABASE shop RENAME TO store", "DROP DATABASE parked"];
    let refusals = futures::future::try_join_all(statements.map(refusal)).await?;
    ensure!(refusals[..3] == ["55006 There are 2 other sessions using the database."; 3], "{refusals:?}");
    ensure!(refusals[3] == "55006 There is 1 other session using the database.", "{refusals:?}");

    each(&client, &["DROP DATABASE shop WITH (FORCE)", "DROP DATABASE parked WITH (FORCE)"]).await?;
    ensure!(lines(&client, "SELECT count(*) FROM pg_stat_activity WHERE datname IN ('shop', 'parked')").await? == ["0"]);
    for user in users {
        ensure!(user.batch_execute("SELECT 1").await.is_err());
    }

    // A session that is just ending is waited for.
    client.batch_execute("CREATE DATABASE shop").await?;
    drop(connect_with(&proxy, "dbname=shop").await?);
    each(&client, &["DROP DATABASE shop", "CREATE DATABASE shop"]).await?;

    // On a node's own port, the sessions of other nodes give a warning.
    let _user = connect_with(&cluster.addresses()[1], "dbname=shop").await?;
    let mut direct = Raw::open_at(&cluster.addresses()[0]).await?;
    direct.write(&query("DROP DATABASE shop")).await?;
    let answers = direct.until(b'Z').await?;
    ensure!(answers.iter().map(|answer| answer.0).eq(*b"NCZ"), "{answers:?}");
    ensure!(field(&answers[0].1, b'M') == "database \"shop\" is being accessed on other nodes");
    cluster.stop().await
}

#[tokio::test]
async fn a_parked_session_whose_state_grows_needs_a_node() -> Result<()> {
    let mut cluster = named(1).proxies(1).proxy_flag("--wake-timeout", "1s").start().await?;
    cluster.compute(0).stop().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    let (value, mut count) = ("x".repeat(900), 0);
    while client.batch_execute(&format!("SET app.v{count} = '{value}'")).await.is_ok() {
        count += 1;
        ensure!(count < 400, "the proxy keeps every setting");
    }
    ensure!(count > 200 && sqlstate(&client, "SELECT 1").await? == "57P03", "{count}");
    cluster.compute(0).restart().await?;
    ensure!(lines(&client, &format!("SHOW app.v{}", count - 1)).await? == [value]);
    cluster.stop().await
}

#[tokio::test]
async fn the_console_of_a_proxy_leaves_long_rows_and_messages_unread() -> Result<()> {
    let (mut cluster, _client) = behind_a_proxy().await?;
    let (address, json) = (cluster.proxy(0).http(), "Content-Type: application/json\r\n");
    let (_, login) = http::request(address, "POST /console/api/login", json, r#"{"user": "quire"}"#).await?;
    let token = login.split_once(r#""token":""#).and_then(|(_, rest)| rest.split('"').next()).context(login.clone())?;
    let headers = format!("{json}Authorization: Bearer {token}\r\n");
    let before = cluster.proxy(0).most_resident_bytes()?;
    for (sql, expected) in [
        ("SELECT repeat(repeat('x', 1000), 20000); SELECT 'after'", [r#""is_cut":true"#, r#"[["after"]]"#]),
        ("DO 'BEGIN RAISE NOTICE USING MESSAGE = repeat(chr(120), 200000); END'; SELECT 'after'", ["NOTICE: xxx", r#"[["after"]]"#]),
        ("DO 'BEGIN RAISE USING MESSAGE = repeat(chr(120), 200000); END'", ["P0001", r#""message":"xxx"#]),
    ] {
        let (_, answer) = http::request(address, "POST /console/api/sql", &headers, &format!(r#"{{"sql": "{sql}"}}"#)).await?;
        ensure!(answer.len() < 100_000, "{sql}: {} bytes", answer.len());
        ensure!(expected.iter().all(|text| answer.contains(text)), "{sql}: {answer}");
    }
    let grown = cluster.proxy(0).most_resident_bytes()?.saturating_sub(before);
    ensure!(grown < 16 << 20, "the proxy has grown by {grown} bytes");
    cluster.stop().await
}

#[tokio::test]
async fn the_sessions_of_two_proxies_spread_to_a_new_node() -> Result<()> {
    let mut cluster = named(2).proxies(2).start().await?;
    cluster.compute(1).stop().await?;
    let mut clients = vec![];
    for number in 0..8 {
        clients.push(connect(&cluster.proxy_address(number % 2)).await?);
    }
    let spread = "SELECT node, count(*) FROM quire_sessions GROUP BY 1 ORDER BY 1";
    until_lines(&clients[0], spread, &["c1|8"]).await?;
    cluster.compute(1).restart().await?;
    until_lines(&clients[0], spread, &["c1|4", "c2|4"]).await?;
    cluster.stop().await
}

#[tokio::test]
async fn copy_and_long_messages_pass_in_both_directions() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    let rows: String = (0..300_000).map(|key| format!("{key}\n")).collect();
    let mut sink = Box::pin(client.copy_in("COPY t FROM STDIN").await?);
    sink.send(bytes::Bytes::from(rows.clone())).await?;
    ensure!(sink.as_mut().finish().await? == 300_000);
    let copied: Vec<_> = client.copy_out("COPY (SELECT a FROM t ORDER BY a) TO STDOUT").await?.try_collect().await?;
    ensure!(copied.concat() == rows.as_bytes());
    // The error comes while the proxy is in the middle of the message.
    let mut sink = Box::pin(client.copy_in("COPY t FROM STDIN").await?);
    sink.send(bytes::Bytes::from("no number\n".repeat(10_000))).await?;
    for _ in 0..20 {
        sink.send(bytes::Bytes::from(rows.clone())).await?;
    }
    ensure!(sink.as_mut().finish().await.is_err_and(|error| error.code().is_some_and(|code| code.code() == "22P02")));
    let long = "x".repeat(5 << 20);
    ensure!(client.query_one("SELECT $1::text", &[&long]).await?.get::<_, String>(0) == long);
    cluster.stop().await
}

#[tokio::test]
async fn an_idle_group_is_stopped_and_a_statement_wakes_it() -> Result<()> {
    // The commands only say that they have run: the test stops and starts the node.
    let commands =
        named(1).proxies(1).proxy_flag("--wake-command", "echo wake $QUIRE_GROUP").proxy_flag("--sleep-command", "echo stop $QUIRE_GROUP");
    let mut cluster = commands.proxy_flag("--sleep-after", "1s").start().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    client.batch_execute("CREATE TABLE t (a int); INSERT INTO t VALUES (7)").await?;
    let prepared = client.prepare("SELECT a FROM t").await?;
    cluster.proxy(0).logs_after(0, "stop default").await?;
    cluster.compute(0).stop().await?;

    let logged = cluster.proxy(0).log()?.len();
    let newcomer = connect(&cluster.proxy_address(0)).await?;
    for client in [&client, &newcomer] {
        ensure!(lines(client, "SET application_name = parked; SELECT 1").await? == ["1"]);
        client.batch_execute(";").await?;
    }
    ensure!(!cluster.proxy(0).log()?[logged..].contains("wake default"), "a health check wakes nothing");
    let wake = async {
        cluster.proxy(0).logs_after(logged, "wake default").await?;
        cluster.compute(0).restart().await
    };
    let (row, ()) = tokio::try_join!(async { Ok(client.query_one(&prepared, &[]).await?) }, wake)?;
    ensure!(row.get::<_, i32>(0) == 7);
    ensure!(lines(&newcomer, "SELECT a, current_setting('application_name') FROM t").await? == ["7|parked"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_statement_fails_when_no_node_comes_and_its_session_stays() -> Result<()> {
    let mut cluster = named(1).proxies(1).proxy_flag("--wake-timeout", "1s").start().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    cluster.compute(0).stop().await?;
    ensure!(sqlstate(&client, "CREATE TABLE t (a int)").await? == "57P03");
    // What is sent behind a BEGIN that fails must not run outside its transaction.
    let mut raw = Raw::open_at(&cluster.proxy_address(0)).await?;
    raw.write(&[query("BEGIN"), query("CREATE TABLE t (a int)")].concat()).await?;
    ensure!(fatal(&raw.rest().await?) == "57P03");
    cluster.compute(0).restart().await?;
    client.batch_execute("CREATE TABLE t (a int)").await?;
    cluster.stop().await
}

#[tokio::test]
async fn the_proxy_checks_passwords_and_is_no_way_around_them() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path().display().to_string();
    certificates(&dir, "main").await?;
    let password = format!("{dir}/password");
    std::fs::write(&password, "sesame")?;
    let mut cluster = cluster_with(&dir).proxies(2).compute_flag("--admin-password-file", &password);
    for (flag, file) in [("--node-ca", "ca.crt"), ("--node-cert", "compute.crt"), ("--node-key", "compute.key")] {
        cluster = cluster.proxy_flag(flag, &format!("{dir}/{file}"));
    }
    let mut cluster = cluster.start().await?;
    cluster.proxy(0).stop().await?;
    cluster.proxy(0).set_env("QUIRE_ADMIN_PASSWORD_FILE", &password);
    cluster.proxy(0).restart().await?;
    let (checking, open) = (cluster.proxy_address(0), cluster.proxy_address(1));
    ensure!(refusal(&checking, "password=wrong").await? == "28P01");
    let client = connect_with(&checking, "password=sesame").await?;
    client.batch_execute("CREATE TABLE t (a int)").await?;
    ensure!(lines(&client, "SELECT client_addr FROM pg_stat_activity WHERE pid = pg_backend_pid()").await? == ["127.0.0.1"]);
    ensure!(refusal(&open, "").await? == "28000");
    ensure!(program::metric(&cluster.proxy(0).metrics().await?, "quire_proxy_sessions", &[]) == 1);
    cluster.stop().await
}
