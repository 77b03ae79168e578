//! Both servers, with the same tables.

use std::time::Duration;

use anyhow::{Context, Result};
use quire_tests::pg::{Answer, PgError, Protocol, Report, Session};
use quire_tests::{Quire, workers};

use crate::forms;
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::tables::Table;
use crate::text::joined;

/// The timeout of a statement on Quire, in seconds.
const STATEMENT_SECONDS_MAX: u64 = 10;
/// The timeout of a statement on PostgreSQL, in seconds. It is shorter than Quire's: a statement that takes PostgreSQL longer is too large
/// for a useful comparison.
const POSTGRES_SECONDS_MAX: u64 = 1;
/// The time after which a server that has not even reported its statement timeout counts as hung.
const HANG: Duration = Duration::from_secs(STATEMENT_SECONDS_MAX + 5);
const POLL: Duration = Duration::from_millis(50);
/// Execution settings: the rows per batch, the partitions per query (0 for the number of processors), and whether joins use hashing. Joins
/// that do not fit in memory sort instead.
type Cut = (u32, u32, bool);
const CUTS: [Cut; 7] = [(WHOLE, 0, true), (2, 2, true), (WHOLE, 5, true), (7, 3, false), (WHOLE, 1, true), (3, 1, true), (WHOLE, 0, false)];
const WHOLE: u32 = 8192;
/// The statement that sets the sessions' time zone. It is not UTC and has daylight saving time, because it decides how times with and
/// without a zone are combined.
const ZONE: &str = "SET TimeZone = 'America/Chicago'";
/// The settings of a second PostgreSQL session with its own schema and other plans, which reveals results that depend on the plan.
const OTHERWISE: &str = "CREATE SCHEMA IF NOT EXISTS otherwise; SET search_path = otherwise; \
    SET enable_hashjoin = off; SET enable_hashagg = off; SET enable_nestloop = off; SET enable_memoize = off";

/// A server's response to a statement: a result, an error, a timeout or a lost connection.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Answer(Answer),
    Refused(Report),
    /// The statement timed out.
    Late,
    /// The connection ended.
    Lost(String),
}

/// The executor that runs Quire's small statements.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Engine {
    DataFusion,
    RowPrograms,
}

impl Engine {
    /// Returns this engine's half of a sample, so that a short run tries each statement once.
    pub(crate) fn take_half<T>(self, sample: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        sample.skip(usize::from(self == Engine::RowPrograms)).step_by(2)
    }
}

pub(crate) struct Servers {
    engine: Engine,
    quire: Quire,
    ours: Session,
    theirs: Session,
    /// A second PostgreSQL session, whose tables have their rows in reverse order.
    otherwise: Session,
    tables: Vec<Table>,
    /// The tables of the second session. Few cases need that session, so [`Servers::load_otherwise`] loads it on demand.
    otherwise_tables: Vec<Table>,
    /// Quire's current batch size, partition count and join method, taken from [`CUTS`].
    cut: Cut,
    /// Whether statements may have changed the servers' tables since they were loaded.
    pub(crate) changed: bool,
    /// How many statements on Quire have timed out or lost their connection since the counter was last reset.
    pub(crate) late: usize,
    /// Whether the last statement on Quire has ended its session.
    pub(crate) is_lost: bool,
}

impl Servers {
    /// Opens the sessions on Quire, and on a new database of PostgreSQL. Both engines share one PostgreSQL, because `initdb` is slow.
    pub(crate) async fn start(postgres: &Postgres, quire: Quire, engine: Engine) -> Result<Servers> {
        println!("-- {engine:?}");
        let ours = our_session(&quire, engine).await?;
        let database = format!("{engine:?}");
        postgres.create_database(&database)?;
        let theirs = their_session(postgres, &database, "").await?;
        let otherwise = their_session(postgres, &database, OTHERWISE).await?;
        let mut servers = Servers {
            engine,
            quire,
            ours,
            theirs,
            otherwise,
            tables: vec![],
            otherwise_tables: vec![],
            cut: CUTS[0],
            changed: false,
            late: 0,
            is_lost: false,
        };
        let functions = forms::functions();
        servers.on_both(&functions).await?;
        run(&mut servers.otherwise, &functions).await?;
        Ok(servers)
    }

    /// Replaces the tables on both servers with these tables.
    pub(crate) async fn load(&mut self, tables: &[Table]) -> Result<()> {
        if std::mem::take(&mut self.changed) {
            self.on_both("ROLLBACK").await?;
        }
        let old = std::mem::replace(&mut self.tables, tables.to_vec());
        for sql in replace_tables(&old, tables) {
            self.on_both(&sql).await?;
        }
        if workers::count() > 0 {
            workers::wait_for_seals().await;
        }
        Ok(())
    }

    /// Gives the second PostgreSQL session the tables as they were loaded, with their rows in reverse order.
    pub(crate) async fn load_otherwise(&mut self) -> Result<()> {
        run(&mut self.otherwise, "ROLLBACK").await?;
        let reversed = self.tables.iter().map(|table| Table { rows: table.rows.iter().rev().cloned().collect(), ..table.clone() });
        let old = std::mem::replace(&mut self.otherwise_tables, reversed.collect());
        for sql in replace_tables(&old, &self.otherwise_tables) {
            run(&mut self.otherwise, &sql).await.with_context(|| format!("PostgreSQL: {sql}"))?;
        }
        Ok(())
    }

    /// Prints how many queries were distributed, if any.
    pub(crate) async fn print_distributed(&mut self) -> Result<()> {
        if let (queries @ 1.., fallbacks) = workers::distributed(self.quire.process()).await? {
            println!("distributed: {queries} queries, of which {fallbacks} ran again on one node");
        }
        Ok(())
    }

    /// Sets Quire's batch size, partition count and join method from a seed, so that a few rows exercise code that otherwise needs many
    /// thousands.
    pub(crate) async fn cut_rows(&mut self, seed: u64) -> Result<()> {
        self.cut = CUTS[seed as usize % CUTS.len()];
        self.set_cut().await
    }

    /// Restores Quire's usual batch size until the next seed, because tiny batches are slow for many rows.
    pub(crate) async fn keep_batches_whole(&mut self) -> Result<()> {
        self.cut.0 = WHOLE;
        self.set_cut().await
    }

    async fn set_cut(&mut self) -> Result<()> {
        let (rows, partitions, hashes) = self.cut;
        let settings =
            format!("SET quire.batch_rows = {rows}; SET quire.target_partitions = {partitions}; SET quire.hash_joins = {hashes}");
        run(&mut self.ours, &settings).await.map(drop)
    }

    /// Runs a statement that must succeed on Quire and in the main PostgreSQL session.
    pub(crate) async fn on_both(&mut self, sql: &str) -> Result<()> {
        run(&mut self.theirs, sql).await.with_context(|| format!("PostgreSQL: {sql}"))?;
        run(&mut self.ours, sql).await.with_context(|| format!("Quire: {sql}")).map(drop)
    }

    /// Reloads the tables if statements may have changed them or left a transaction open.
    pub(crate) async fn undo_changes(&mut self) -> Result<()> {
        if !self.changed {
            return Ok(());
        }
        let tables = self.tables.clone();
        self.load(&tables).await
    }

    /// Runs a statement on PostgreSQL and returns its outcome.
    pub(crate) async fn theirs(&mut self, sent: &Sent) -> Outcome {
        outcome(send(&mut self.theirs, sent).await)
    }

    /// Runs a statement in the second PostgreSQL session, which has another row order and other join methods. The caller
    /// has called [`Servers::load_otherwise`].
    pub(crate) async fn otherwise(&mut self, sent: &Sent) -> Outcome {
        outcome(send(&mut self.otherwise, sent).await)
    }

    /// Runs a statement on Quire and returns its outcome. After a timeout or a lost connection, opens a new session and restarts the server
    /// if needed.
    pub(crate) async fn ours(&mut self, sent: &Sent) -> Result<Outcome> {
        let answer = tokio::time::timeout(HANG, send(&mut self.ours, sent)).await;
        let outcome = answer.map_or(Outcome::Late, outcome);
        self.is_lost = matches!(outcome, Outcome::Lost(_));
        if matches!(outcome, Outcome::Late | Outcome::Lost(_)) {
            self.late += 1;
            self.ours = self.new_session().await?;
            self.set_cut().await?;
        }
        Ok(outcome)
    }

    async fn new_session(&mut self) -> Result<Session> {
        while self.quire.process().is_running() {
            match our_session(&self.quire, self.engine).await {
                Ok(session) => return Ok(session),
                // It may be about to end.
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
        self.quire.restart().await?;
        our_session(&self.quire, self.engine).await
    }
}

/// Returns two transactions: one replaces the `old` tables with empty `new` ones, and the other inserts their rows.
fn replace_tables(old: &[Table], new: &[Table]) -> [String; 2] {
    let drops = old.iter().map(|table| format!("DROP TABLE {}", table.name));
    [joined(drops.chain(new.iter().map(Table::create)), "; "), joined(new.iter().filter_map(Table::insert), "; ")]
}

async fn our_session(quire: &Quire, engine: Engine) -> Result<Session> {
    let mut session = Session::open_with(quire.address(), "quire", &[("quire.strict_sql", "on")]).await?;
    run(
        &mut session,
        &format!("SET statement_timeout = '{STATEMENT_SECONDS_MAX}s'; {ZONE}; SET quire.row_programs = {}", engine == Engine::RowPrograms),
    )
    .await?;
    Ok(session)
}

async fn their_session(postgres: &Postgres, database: &str, settings: &str) -> Result<Session> {
    let mut session = Session::open_in(&postgres.address, database).await?;
    run(&mut session, &format!("SET statement_timeout = '{POSTGRES_SECONDS_MAX}s'; {ZONE}; {settings}")).await?;
    Ok(session)
}

async fn send(session: &mut Session, sent: &Sent) -> Result<Answer, PgError> {
    if sent.simple { session.run(Protocol::Simple, &sent.sql).await } else { session.run_with(&sent.sql, &sent.parameters).await }
}

async fn run(session: &mut Session, sql: &str) -> Result<Answer> {
    Ok(session.run(Protocol::Simple, sql).await?)
}

fn outcome(answer: Result<Answer, PgError>) -> Outcome {
    match answer {
        Ok(answer) => Outcome::Answer(answer),
        Err(PgError::Server(report)) if report.code == "57014" => Outcome::Late,
        Err(PgError::Server(report)) => Outcome::Refused(report),
        Err(PgError::Connection(error)) => Outcome::Lost(error.to_string()),
    }
}
