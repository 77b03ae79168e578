//! The port for SQL over HTTP while its node starts, is full, stops or sleeps.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Site, connect, until_lines};

use super::client::{ADMIN, Http, Login, Socket, TRANSPORTS, Transport, batch};
use super::{ANY_PORT, port_of};
use crate::peers::named;

/// The timeout for a proxy to stop an idle group.
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn quire_serve_limits_its_sessions_and_lets_a_batch_end_at_sigterm() -> Result<()> {
    let mut site = Site::on_files()?;
    let mut server = site.serve("serve")?;
    let reason = "--sql-http beyond loopback needs --tls-cert";
    server.process.allow_log(reason);
    server.start(&["--sql-http", "0.0.0.0:0"])?;
    let code = server.process.ended().await?;
    let log = server.last_log()?;
    ensure!(code != Some(0) && log.contains(reason), "beyond loopback and without TLS, the server ends with {code:?}: {log}");

    server.run(&["--sql-http", ANY_PORT, "--max-connections", "4", "--drain-timeout", "50s"]).await?;
    let port = port_of(&server.process)?;
    let watcher = connect(&server.address).await?;
    let holder = connect(&server.address).await?;
    watcher.batch_execute("CREATE ROLE guest LOGIN; CREATE TABLE t (a int)").await?;
    let sockets = [Socket::open(port).await?, Socket::open(port).await?];
    for transport in TRANSPORTS {
        let outcome = transport.run(Http::dial(port).await?, Login { user: "guest", ..ADMIN }, "", "SELECT 1").await?;
        ensure!(outcome == "53300", "a {transport:?} beyond --max-connections gives {outcome:?}");
    }

    let silent = Http::dial(port).await?;
    let mut idle = Http::dial(port).await?;
    idle.run(ADMIN, "SELECT 1").await?.is("1")?;
    holder.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1)").await?;
    let mut busy = Http::dial(port).await?;
    let waiting = batch(&["SELECT pg_advisory_xact_lock(1)", "INSERT INTO t VALUES (7) RETURNING a"]);
    busy.send("POST /sql", &ADMIN.headers(), &waiting.to_string()).await?;
    until_lines(&watcher, "SELECT wait_event FROM pg_stat_activity WHERE wait_event_type = 'Lock'", &["advisory"]).await?;

    // The batch still waits when the others have ended, so no timeout of the drain has ended them.
    server.process.drain()?;
    for (case, mut http) in [("a silent connection", silent), ("an idle connection", idle)] {
        http.closed().await.context(case)?;
    }
    for mut socket in sockets {
        let outcome = socket.outcome().await.context("an idle WebSocket")?;
        ensure!(outcome == "57P01", "an idle WebSocket ends with {outcome:?}");
    }
    holder.batch_execute("COMMIT").await?;
    let reply = busy.reply().await?.ok().context("a batch that runs at SIGTERM")?;
    ensure!(reply.body["results"][1]["rows"][0][0] == "7", "a batch that runs at SIGTERM gives {}", reply.body);
    busy.closed().await.context("the connection of the batch")?;
    let code = server.process.ended().await?;
    ensure!(code == Some(0), "after SIGTERM the server ends with {code:?}");
    Ok(())
}

/// The requests that wake a group.
#[derive(Clone, Copy, Debug)]
enum Waker {
    Query,
    Batch,
    WebSocket,
}

impl Waker {
    async fn read_table(self, port: SocketAddr) -> Result<String> {
        let sql = "SELECT a FROM t";
        let mut http = Http::dial(port).await?;
        match self {
            Waker::Query => Transport::Post.run(http, ADMIN, "", sql).await,
            Waker::Batch => Ok(http.post(&ADMIN.headers(), &batch(&[sql])).await?.outcome()),
            Waker::WebSocket => Transport::WebSocket.run(http, ADMIN, "", sql).await,
        }
    }
}

#[tokio::test]
async fn requests_wake_a_sleeping_group_and_health_checks_do_not() -> Result<()> {
    // The commands only say that they have run: the test stops and starts the node.
    let commands =
        named(1).proxies(1).proxy_flag("--wake-command", "echo wake $QUIRE_GROUP").proxy_flag("--sleep-command", "echo stop $QUIRE_GROUP");
    let mut cluster = commands.proxy_flag("--sleep-after", "1s").proxy_flag("--sql-http", ANY_PORT).start().await?;
    let port = port_of(cluster.proxy(0))?;
    let mut http = Http::dial(port).await?;
    http.run(ADMIN, "CREATE TABLE t AS SELECT 7 AS a").await?.ok()?;
    let mut logged = 0;
    for waker in [Waker::Query, Waker::Batch, Waker::WebSocket] {
        // These health checks keep a spare session open.
        let began = Instant::now();
        while !cluster.proxy(0).log()?[logged..].contains("stop default") {
            ensure!(began.elapsed() < PATIENCE, "before the {waker:?}: a spare session keeps the group awake");
            http.run(ADMIN, "SELECT 1").await?.is("1").with_context(|| format!("before the {waker:?}"))?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        cluster.compute(0).stop().await?;

        logged = cluster.proxy(0).log()?.len();
        for transport in TRANSPORTS {
            let checked = transport.run(Http::dial(port).await?, ADMIN, "", "SELECT 1").await;
            let outcome = checked.with_context(|| format!("a health check by {transport:?} while the group sleeps"))?;
            ensure!(outcome == "1", "a health check by {transport:?} gives {outcome:?} while the group sleeps");
        }
        ensure!(!cluster.proxy(0).log()?[logged..].contains("wake default"), "before the {waker:?}: a health check wakes the group");
        let wake = async {
            cluster.proxy(0).logs_after(logged, "wake default").await?;
            cluster.compute(0).restart().await
        };
        let (outcome, ()) = tokio::try_join!(waker.read_table(port), wake).with_context(|| format!("a {waker:?} wakes the group"))?;
        ensure!(outcome == "7", "a {waker:?} that wakes the group gives {outcome:?}");
    }
    cluster.stop().await
}
