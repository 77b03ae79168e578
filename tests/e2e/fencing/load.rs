//! Pauses compute nodes under a load whose clients follow the manual's page on errors. `make pauses` does so a hundred times.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use quire_tests::{Random, connect, lines, until_lines};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::{DRAW, DRAWN_TWICE, MISREPORTED_RUNS, NUMBERS, PAYMENTS, two_nodes};

/// The longest pause in milliseconds: beyond the times after which a node loses its locks and is expelled.
const PAUSE_MS_MAX: u64 = 6500;
/// The longest time in milliseconds for which the followers stand still before a pause, as on a slow disk.
const SLOW_MS_MAX: u64 = 500;
/// How long a client on a node's own port waits for an answer, before it takes its connection for lost.
const CLIENT_PATIENCE: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(20);
const JOBS: &str = "CREATE EXTENSION pg_cron; CREATE TABLE ran (pid int);
    SELECT cron.schedule('1 seconds', format('SELECT pg_sleep(%s); INSERT INTO ran VALUES (pg_backend_pid())', g % 4 / 4.0))
    FROM generate_series(1, 8) g";

#[derive(Default)]
struct Load {
    /// The number of payments that clients have begun. Each client repeats its payment until it has committed.
    invoices: AtomicU64,
    paid: AtomicU64,
    in_doubt: AtomicU64,
    is_over: AtomicBool,
}

/// What a client does, and how it finds out whether a transaction has committed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Pays in a block, and asks `quire_txn_status`.
    Asks,
    /// The same, and draws a number under an advisory lock.
    Draws,
    /// Pays by one statement through the proxy, and looks for its row after 08007.
    Looks,
}

struct Payer {
    load: Arc<Load>,
    kind: Kind,
    /// The addresses that the client tries in turn, and how long it waits for an answer.
    addresses: Vec<String>,
    patience: Duration,
    session: Option<Client>,
}

/// Why a statement has no answer.
enum Failure {
    Refused,
    InDoubt,
}

impl Payer {
    async fn run(&mut self, sql: &str) -> Result<Result<Vec<String>, Failure>> {
        let session = loop {
            if let Some(session) = self.session.take() {
                break session;
            }
            self.addresses.rotate_left(1);
            self.session = timeout(self.patience, connect(&self.addresses[0])).await.ok().and_then(Result::ok);
            sleep(POLL).await;
        };
        // A status may have to wait for the node that is paused.
        let patience = if sql.contains("quire_txn_status") { 3 * self.patience } else { self.patience };
        let error = match timeout(patience, lines(&session, sql)).await {
            Ok(Ok(rows)) => {
                self.session = Some(session);
                return Ok(Ok(rows));
            }
            Ok(Err(error)) => error,
            Err(_) => return Ok(Err(Failure::InDoubt)),
        };
        match error.downcast_ref::<tokio_postgres::Error>().and_then(tokio_postgres::Error::code).map(|code| code.code()) {
            Some("40001" | "57P01" | "57P03") => Ok(Err(Failure::Refused)),
            Some("08007") | None => Ok(Err(Failure::InDoubt)),
            Some(_) => bail!("{sql}: {error:?}"),
        }
    }

    /// Repeats a question until it has a final answer.
    async fn find_out(&mut self, sql: &str) -> Result<String> {
        self.load.in_doubt.fetch_add(1, Ordering::Relaxed);
        loop {
            match self.run(sql).await? {
                Ok(answer) if answer != ["in progress"] => return Ok(answer.concat()),
                _ => sleep(POLL).await,
            }
        }
    }

    /// Tries a payment once, and returns whether it has committed.
    async fn try_to_pay(&mut self, invoice: u64) -> Result<bool> {
        let insert = format!("INSERT INTO payment (invoice) VALUES ({invoice})");
        if self.kind == Kind::Looks {
            return match self.run(&insert).await? {
                Ok(_) => Ok(true),
                Err(Failure::Refused) => Ok(false),
                Err(Failure::InDoubt) => {
                    Ok(self.find_out(&format!("SELECT count(*) FROM payment WHERE invoice = {invoice}")).await? != "0")
                }
            };
        }
        let draw = if self.kind == Kind::Draws { DRAW } else { "" };
        let Ok(mut rows) = self.run(&format!("BEGIN; {insert}; {draw}; SELECT quire_txn_id()")).await? else { return Ok(false) };
        let id = rows.pop().unwrap_or_default();
        match self.run("COMMIT").await? {
            Ok(_) => Ok(true),
            Err(Failure::Refused) => Ok(false),
            Err(Failure::InDoubt) => Ok(self.find_out(&format!("SELECT quire_txn_status('{id}')")).await? == "committed"),
        }
    }

    async fn pay(mut self) -> Result<()> {
        while !self.load.is_over.load(Ordering::Relaxed) {
            let invoice = self.load.invoices.fetch_add(1, Ordering::Relaxed);
            while !self.try_to_pay(invoice).await? {}
            self.load.paid.fetch_add(1, Ordering::Relaxed);
            sleep(POLL / 4).await;
        }
        Ok(())
    }
}

fn setting(name: &str, default: u64) -> Result<u64> {
    Ok(std::env::var(name).ok().filter(|text| !text.is_empty()).map_or(Ok(default), |text| text.parse())?)
}

#[tokio::test]
async fn pauses_double_no_row_no_number_and_no_run() -> Result<()> {
    let pauses = setting("QUIRE_PAUSES", 2)?;
    let mut random = Random::new(setting("QUIRE_SEED", 1)?, 0);
    let mut cluster = two_nodes().proxies(1).allow_log("\"level\":\"WARN\"").start().await?;
    let observer = connect(&cluster.proxy_address(0)).await?;
    observer.batch_execute(&format!("{PAYMENTS}; {NUMBERS}; {JOBS}")).await?;
    let load = Arc::new(Load::default());
    let mut payers = JoinSet::new();
    let relayed = [Kind::Asks, Kind::Draws, Kind::Looks].map(|kind| (kind, vec![cluster.proxy_address(0)], PATIENCE));
    let direct = [Kind::Asks, Kind::Draws].map(|kind| (kind, cluster.addresses(), CLIENT_PATIENCE));
    for (kind, mut addresses, patience) in relayed.into_iter().chain(direct) {
        for _ in 0..3 {
            addresses.rotate_left(1);
            payers.spawn(Payer { load: load.clone(), kind, addresses: addresses.clone(), patience, session: None }.pay());
        }
    }

    for _ in 0..pauses {
        let goal = load.paid.load(Ordering::Relaxed) + 100;
        let began = Instant::now();
        while load.paid.load(Ordering::Relaxed) < goal {
            payers.try_join_next().transpose()?.transpose()?;
            ensure!(began.elapsed() < PATIENCE, "no payments are made");
            sleep(POLL).await;
        }
        // The busier node is paused: clients that have left a paused node stay on the other.
        let busiest = "SELECT node FROM quire_sessions WHERE node LIKE 'c_' GROUP BY 1 ORDER BY count(*) DESC LIMIT 1";
        let node = usize::from(lines(&connect(&cluster.proxy_address(0)).await?, busiest).await? == ["c2"]);
        let (leader, _) = cluster.leader_and_follower().await?;
        let slow = if random.chance(40) { vec![(leader + 1) % 3, (leader + 2) % 3] } else { vec![] };
        slow.iter().try_for_each(|follower| cluster.storage(*follower).pause())?;
        sleep(Duration::from_millis(random.between(0, SLOW_MS_MAX))).await;
        cluster.compute(node).pause()?;
        slow.iter().try_for_each(|follower| cluster.storage(*follower).resume())?;
        sleep(Duration::from_millis(random.between(PAUSE_MS_MAX / 6, PAUSE_MS_MAX))).await;
        cluster.compute(node).resume()?;
    }
    load.is_over.store(true, Ordering::Relaxed);
    timeout(PATIENCE, payers.join_all()).await?.into_iter().collect::<Result<()>>()?;

    let observer = connect(&cluster.proxy_address(0)).await?;
    until_lines(&observer, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let invoices = load.invoices.load(Ordering::Relaxed);
    let paid = lines(&observer, "SELECT count(*), count(DISTINCT invoice) FROM payment").await?;
    ensure!(paid == [format!("{invoices}|{invoices}")], "{invoices} invoices have the payments {paid:?}");
    for wrong in [DRAWN_TWICE, MISREPORTED_RUNS] {
        let found = lines(&observer, wrong).await?;
        ensure!(found.is_empty(), "{wrong}: {found:?}");
    }
    let runs = lines(&observer, "SELECT status, count(*) FROM cron.job_run_details GROUP BY 1 ORDER BY 1").await?;
    let numbers = lines(&observer, "SELECT max(number) FROM numbered").await?.concat();
    println!("{pauses} pauses: {invoices} payments, {} in doubt, {numbers} numbers, runs {runs:?}", load.in_doubt.load(Ordering::Relaxed));
    cluster.stop().await
}
