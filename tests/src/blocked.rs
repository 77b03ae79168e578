//! Statements that wait for another session's lock.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_postgres::Client;

use crate::lines;

/// The timeout for a statement to begin waiting for a lock, or to end after its wait.
const PATIENCE: Duration = Duration::from_secs(60);
/// The interval at which `pg_blocking_pids` is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A statement that is waiting for a lock.
pub struct Blocked<'a> {
    sql: String,
    answer: BoxFuture<'a, Result<Vec<String>>>,
}

/// Starts a statement in the session `waiter`, and returns once `pg_blocking_pids` shows that it waits for the session `holder`.
///
/// Both sessions run a query for this, so both have to be idle, and neither may be in a failed transaction.
pub async fn blocked<'a>(waiter: &'a Client, sql: &str, holder: &Client) -> Result<Blocked<'a>> {
    let pid = lines(waiter, "SELECT pg_backend_pid()").await?.concat();
    let text = sql.to_string();
    let mut answer = async move { lines(waiter, &text).await }.boxed();
    let question = format!("SELECT pg_backend_pid() = ANY (pg_blocking_pids({pid}))");
    let is_blocked = async {
        while lines(holder, &question).await? != ["t"] {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ended = &mut answer => bail!("{sql}: ended without a wait: {ended:?}"),
        seen = tokio::time::timeout(PATIENCE, is_blocked) => seen.with_context(|| format!("{sql}: does not wait for the holder"))??,
    }
    Ok(Blocked { sql: sql.to_string(), answer })
}

impl Blocked<'_> {
    /// Waits for the blocked statement to succeed, and returns its rows as [`lines`] does.
    pub async fn rows(self) -> Result<Vec<String>> {
        tokio::time::timeout(PATIENCE, self.answer).await.with_context(|| format!("{}: still waits", self.sql))?
    }

    /// Waits for the blocked statement to fail, and returns its SQLSTATE.
    pub async fn code(self) -> Result<String> {
        let sql = self.sql.clone();
        match self.rows().await {
            Ok(rows) => bail!("{sql}: no error, but {rows:?}"),
            Err(error) => {
                let code = error.downcast_ref::<tokio_postgres::Error>().and_then(tokio_postgres::Error::code);
                code.map(|code| code.code().to_string()).ok_or(error)
            }
        }
    }
}
