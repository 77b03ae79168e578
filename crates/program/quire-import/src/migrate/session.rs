//! SQL sessions that format values identically on both servers, and the classification of errors that a retry can fix.

use anyhow::{Context, Result, ensure};
use quire_kit::clock::TimedOut;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSqlOwned, ToSql};
use tokio_postgres::{Client, Row};

use crate::connect::{Server, ServerError, explained};

/// The statements that set up each session. Values are transferred and compared as text, so no setting of a role or database may change
/// their format. With `row_security` off, a policy causes an error instead of hiding rows. Older servers lack the last two settings.
pub(super) const SETTINGS: &str = "
    SET search_path = ''; SET DateStyle = 'ISO, MDY'; SET IntervalStyle = postgres; SET TimeZone = 'UTC'; SET extra_float_digits = 3;
    SET bytea_output = hex; SET lc_monetary = 'C'; SET standard_conforming_strings = on; SET row_security = off;
    SET default_transaction_isolation = 'read committed'; SET default_transaction_read_only = off;
    SET statement_timeout = 0; SET lock_timeout = 0; SET idle_in_transaction_session_timeout = 0;
    SELECT set_config('idle_session_timeout', '0', false) WHERE current_setting('idle_session_timeout', true) <> '0';
    SELECT set_config('transaction_timeout', '0', false) WHERE current_setting('transaction_timeout', true) <> '0'";

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

/// A connection whose errors carry the server's message.
pub(super) struct Session {
    pub(super) client: Client,
}

impl Session {
    pub(super) async fn open(server: &Server) -> Result<Session> {
        let session = Session { client: server.connect().await? };
        session.run(SETTINGS).await.with_context(|| format!("cannot set up a session on {server}"))?;
        Ok(session)
    }

    /// Opens a session on the Quire target with triggers and foreign keys disabled, since the source sends their effects as separate
    /// changes.
    pub(super) async fn open_target(server: &Server) -> Result<Session> {
        let session = Session::open(server).await?;
        ensure!(session.is_quire().await?, "TO_URL must name a Quire database, and {server} is none");
        session.run("SET session_replication_role = replica").await.context("TO_URL must name a superuser")?;
        Ok(session)
    }

    pub(super) async fn is_quire(&self) -> Result<bool> {
        self.value("SELECT version() LIKE '%(Quire %'", &[]).await
    }

    pub(super) async fn has_relation(&self, sql_name: &str) -> Result<bool> {
        self.value("SELECT to_regclass($1::text) IS NOT NULL", &[&sql_name]).await
    }

    pub(super) async fn run(&self, statements: &str) -> Result<()> {
        self.client.batch_execute(statements).await.map_err(explained)
    }

    /// Runs a statement within a transaction. If the server refuses it, undoes it and returns the reason.
    pub(super) async fn attempt(&self, statement: &str) -> Result<Option<String>> {
        self.run("SAVEPOINT attempt").await?;
        let reason = refusal(self.run(statement).await)?;
        self.run(if reason.is_some() { "ROLLBACK TO attempt; RELEASE attempt" } else { "RELEASE attempt" }).await?;
        Ok(reason)
    }

    pub(super) async fn execute(&self, statement: &str, parameters: Parameters<'_>) -> Result<u64> {
        self.client.execute(statement, parameters).await.map_err(explained)
    }

    pub(super) async fn rows(&self, query: &str, parameters: Parameters<'_>) -> Result<Vec<Row>> {
        self.client.query(query, parameters).await.map_err(explained)
    }

    pub(super) async fn row(&self, query: &str, parameters: Parameters<'_>) -> Result<Row> {
        self.client.query_one(query, parameters).await.map_err(explained)
    }

    pub(super) async fn values<T: FromSqlOwned>(&self, query: &str, parameters: Parameters<'_>) -> Result<Vec<T>> {
        self.rows(query, parameters).await?.iter().map(|row| Ok(row.try_get(0)?)).collect()
    }

    pub(super) async fn value<T: FromSqlOwned>(&self, query: &str, parameters: Parameters<'_>) -> Result<T> {
        Ok(self.row(query, parameters).await?.try_get(0)?)
    }
}

/// Quotes a text as an SQL string literal, for sessions with [`SETTINGS`].
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub(super) fn list(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join(", ")
}

/// An error after which the migration retries from its stored state.
#[derive(Debug)]
pub(super) struct Retry(pub(super) String);

impl std::fmt::Display for Retry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Retry {}

/// The source's schema has changed, so the migration begins again from its stored state, without delay.
#[derive(Debug)]
pub(super) struct Redefined;

impl std::fmt::Display for Redefined {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the source's schema has changed")
    }
}

impl std::error::Error for Redefined {}

pub(super) fn is_transient(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.is::<Retry>()
            || cause.is::<TimedOut>()
            || cause.is::<std::io::Error>()
            || cause.downcast_ref::<tokio_postgres::Error>().is_some_and(tokio_postgres::Error::is_closed)
            || cause.downcast_ref::<ServerError>().is_some_and(|sent| is_transient_code(&sent.code))
    })
}

fn is_transient_code(code: &SqlState) -> bool {
    // Each of these stands for the codes that share its first characters: lost connections, conflicts, shutdowns.
    let families = [(SqlState::CONNECTION_EXCEPTION, 4), (SqlState::TRANSACTION_ROLLBACK, 2), (SqlState::ADMIN_SHUTDOWN, 4)];
    // The object in use is a replication slot that a dead run holds. The IO error is unreachable storage.
    let single = [SqlState::TOO_MANY_CONNECTIONS, SqlState::OBJECT_IN_USE, SqlState::IO_ERROR, SqlState::SNAPSHOT_TOO_OLD];
    single.contains(code) || families.iter().any(|(first, length)| code.code().starts_with(&first.code()[..*length]))
}

/// Returns the server's message if a statement failed permanently, or `None` if it succeeded. Any other failure is returned as an error.
pub(super) fn refusal(result: Result<()>) -> Result<Option<String>> {
    match result {
        Ok(()) => Ok(None),
        Err(error) if is_transient(&error) => Err(error),
        Err(error) => Ok(Some(error.downcast::<ServerError>()?.message)),
    }
}
