//! A session serves one request after another, and no request can tell. Checked on a compute node's own port and on a proxy's.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quire_tests::{lines, until_lines};
use tokio_postgres::Client;

use super::client::{ADMIN, Http, Login, Socket, TRANSPORTS, Transport, batch, one};
use super::{ANY_PORT, port_of};
use crate::peers::named;
use crate::raw::{field, query};

/// A time in which no spare session expires.
const STILL_SPARE: Duration = Duration::from_millis(900);
const OWN_PID: &str = "SELECT pg_backend_pid()";
const SLEEPERS: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";

#[tokio::test]
async fn each_request_meets_a_fresh_session_which_ends_with_its_client() -> Result<()> {
    let mut cluster = named(1).proxies(1).compute_flag("--sql-http", ANY_PORT).proxy_flag("--sql-http", ANY_PORT).start().await?;
    let admin = cluster.connect(0).await?;
    let objects = "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE TABLE notes (id serial PRIMARY KEY, b text);
        CREATE SEQUENCE s; CREATE ROLE clerk";
    admin.batch_execute(objects).await?;
    let direct = port_of(cluster.compute(0))?;
    for (way, port) in [("direct", direct), ("proxied", port_of(cluster.proxy(0))?)] {
        let mut http = Http::dial(port).await?;
        check_reuse(&mut http).await.with_context(|| format!("{way}: sessions serve again"))?;
        check_nothing_leaks(&mut http).await.with_context(|| format!("{way}: nothing leaks"))?;
        check_changes(&mut http, &admin, way).await.with_context(|| format!("{way}: changes hold at once"))?;
        for transport in TRANSPORTS {
            check_leaving(port, transport, &admin).await.with_context(|| format!("{way}: the client leaves a {transport:?}"))?;
        }
        check_cancel_request(port, &admin).await.with_context(|| format!("{way}: CancelRequest"))?;
    }
    check_spares_can_end(&mut Http::dial(direct).await?, &admin).await.context("spare sessions can be ended")?;
    cluster.stop().await
}

async fn check_reuse(http: &mut Http) -> Result<()> {
    'cases: for (body, expected) in [
        (one("SELECT a FROM t WHERE a = 1"), "1"),
        (one("INSERT INTO notes (b) VALUES ('alone') RETURNING b"), "alone"),
        (batch(&["INSERT INTO notes (b) VALUES ('in a batch')", "SELECT count(*) FROM t"]), "1"),
        (one("INSERT INTO t VALUES (1)"), "23505"),
    ] {
        for _ in 0..20 {
            let began = Instant::now();
            let before = http.run(ADMIN, OWN_PID).await?.ok()?.outcome();
            http.post(&ADMIN.headers(), &body).await?.is(expected)?;
            let after = http.run(ADMIN, OWN_PID).await?.ok()?.outcome();
            if before == after {
                continue 'cases;
            }
            ensure!(began.elapsed() > STILL_SPARE, "after {body} session {after} takes the place of {before}");
        }
        bail!("{body} always outlasts a spare session");
    }
    Ok(())
}

async fn check_nothing_leaks(http: &mut Http) -> Result<()> {
    let prepare_in_function = "DO $$ BEGIN EXECUTE 'PREPARE inside AS SELECT 1'; END $$";
    for (leave, look, expected) in [
        ("SET work_mem = '7MB'", "SHOW work_mem", "4MB"),
        ("SELECT set_config('app.t', 'x', false)", "SELECT current_setting('app.t', true)", "NULL"),
        ("SELECT set_config('app.u', 'x', true)", "SELECT current_setting('app.u', true)", "NULL"),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", "SHOW transaction_read_only", "off"),
        ("SET ROLE clerk", "SELECT current_user", "quire"),
        ("SET SESSION AUTHORIZATION clerk", "SELECT session_user", "quire"),
        ("CREATE TEMPORARY TABLE scratch (a int)", "SELECT a FROM scratch", "42P01"),
        ("PREPARE p AS SELECT 1", "EXECUTE p", "26000"),
        (prepare_in_function, prepare_in_function, ""),
        ("SELECT pg_advisory_lock(7)", "SELECT pg_advisory_unlock(7)", "f"),
        ("LISTEN news", "SELECT pg_listening_channels()", ""),
        ("DECLARE c CURSOR WITH HOLD FOR SELECT a FROM t", "FETCH c", "34000"),
        ("SELECT nextval('s')", "SELECT lastval()", "55000"),
        ("SELECT nextval('s')", "SELECT currval('s')", "55000"),
    ] {
        for body in [one(leave), batch(&[leave])] {
            http.post(&ADMIN.headers(), &body).await?.ok()?;
            http.run(ADMIN, look).await?.is(expected).with_context(|| format!("after {body}"))?;
        }
    }
    let mut drawn = vec![];
    for _ in 0..2 {
        http.run(ADMIN, "SELECT setseed(0.5)").await?.ok()?;
        drawn.push(http.run(ADMIN, "SELECT random()").await?.ok()?.outcome());
    }
    ensure!(drawn[0] != drawn[1], "the seed of one request decides the next one's random(): {drawn:?}");
    Ok(())
}

/// Changes a role and a database, both of this name, while they have a spare session.
async fn check_changes(http: &mut Http, admin: &Client, name: &str) -> Result<()> {
    admin.batch_execute(&format!("CREATE ROLE {name} LOGIN PASSWORD 'first'")).await?;
    admin.batch_execute(&format!("CREATE DATABASE {name}")).await?;
    let login = Login { user: name, password: "first", database: name };
    for (change, expected, undo) in [
        ("ALTER ROLE @ PASSWORD 'second'", "28P01", "ALTER ROLE @ PASSWORD 'first'"),
        ("ALTER ROLE @ VALID UNTIL '2000-01-01'", "28P01", "ALTER ROLE @ VALID UNTIL 'infinity'"),
        ("ALTER ROLE @ NOLOGIN", "28000", "ALTER ROLE @ LOGIN"),
        ("REVOKE CONNECT ON DATABASE @ FROM PUBLIC", "42501", "GRANT CONNECT ON DATABASE @ TO PUBLIC"),
        ("ALTER ROLE @ SET work_mem = '7MB'", "7MB", "ALTER ROLE @ RESET work_mem"),
        ("ALTER DATABASE @ SET work_mem = '9MB'", "9MB", "ALTER DATABASE @ RESET work_mem"),
    ] {
        let look = "SELECT current_setting('work_mem')";
        http.run(login, look).await?.is("4MB").with_context(|| format!("before {change}"))?;
        admin.batch_execute(&change.replace('@', name)).await.context(change)?;
        http.run(login, look).await?.is(expected).with_context(|| format!("after {change}"))?;
        admin.batch_execute(&undo.replace('@', name)).await.context(undo)?;
    }
    Ok(())
}

async fn check_spares_can_end(http: &mut Http, admin: &Client) -> Result<()> {
    let pid = http.run(ADMIN, OWN_PID).await?.ok()?.outcome();
    admin.batch_execute(&format!("SELECT pg_terminate_backend({pid})")).await?;
    until_gone(admin, &pid).await?;
    http.run(ADMIN, "SELECT 1").await?.is("1").context("after pg_terminate_backend")?;

    admin.batch_execute("CREATE DATABASE brief").await?;
    let login = Login { database: "brief", ..ADMIN };
    http.run(login, "SELECT current_database()").await?.is("brief")?;
    admin.batch_execute("DROP DATABASE brief").await.context("DROP DATABASE right after a request")?;
    http.run(login, "SELECT current_database()").await?.is("3D000")
}

async fn check_leaving(port: SocketAddr, transport: Transport, admin: &Client) -> Result<()> {
    let statements = ["INSERT INTO t VALUES (2)", "SELECT pg_sleep(1000)"];
    let connection = match transport {
        Transport::Post => {
            let mut http = Http::dial(port).await?;
            http.send("POST /sql", &ADMIN.headers(), &batch(&statements).to_string()).await?;
            http
        }
        Transport::WebSocket => {
            let mut socket = Socket::open(port).await?;
            socket.send(&query(&statements.join("; "))).await?;
            socket.http
        }
    };
    until_lines(admin, SLEEPERS, &["1"]).await?;
    let pid = lines(admin, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'").await?.concat();
    drop(connection);
    until_gone(admin, &pid).await?;
    ensure!(lines(admin, "SELECT a FROM t").await? == ["1"], "the INSERT is committed");
    Ok(())
}

async fn check_cancel_request(port: SocketAddr, admin: &Client) -> Result<()> {
    let mut socket = Socket::dial(port, "/v2").await?;
    socket.send(&ADMIN.pipelined("SELECT pg_sleep(1000)")).await?;
    let (kind, key) = socket.until(b'K').await?.pop().context("no message")?;
    ensure!(kind == b'K', "the login fails: {}", field(&key, b'M'));
    socket.until(b'Z').await?;
    until_lines(admin, SLEEPERS, &["1"]).await?;
    let mut second = Socket::dial(port, "/v2").await?;
    second.send(&[&16u32.to_be_bytes()[..], &80_877_102u32.to_be_bytes(), &key].concat()).await?;
    let outcome = socket.outcome().await?;
    ensure!(outcome == "57014", "the statement ends with {outcome:?}");
    socket.ask(&query("SELECT 1"), "1").await
}

async fn until_gone(admin: &Client, pid: &str) -> Result<()> {
    until_lines(admin, &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"), &["0"]).await
}
