//! Connects to the server under test and runs statements on it.

use std::time::Duration;

use anyhow::{Context, anyhow};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

/// How long to wait for a connection: a server that is starting answers within seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The Postgres URL of the server under test.
#[derive(Debug, Clone, clap::Args)]
pub struct Target {
    /// postgres://user:password@host:port/database
    #[arg(long, env = "QUIRE_URL", value_name = "URL")]
    pub url: String,
}

impl Target {
    /// Opens a connection to the server under test. The connection's background task ends when the client is dropped.
    pub(crate) async fn connect(&self) -> anyhow::Result<Client> {
        let mut config: Config = self.url.parse().context("--url is not a Postgres URL")?;
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        if config.get_application_name().is_none() {
            config.application_name("quire-bench");
        }
        let (client, connection) =
            config.connect(NoTls).await.map_err(describe_error).with_context(|| format!("cannot connect to {}", self.shown()))?;
        quire_kit::task::spawn("bench connection", async move {
            // The running statement gets the same error and reports it.
            if let Err(error) = connection.await {
                tracing::debug!(%error, "connection ended");
            }
        });
        Ok(client)
    }

    /// Returns the server's URL without its password, for messages and reports.
    pub(crate) fn shown(&self) -> String {
        let Some((scheme, rest)) = self.url.split_once("://") else { return "the server".to_owned() };
        match rest.rsplit_once('@') {
            Some((user, host)) => format!("{scheme}://{}@{host}", user.split(':').next().unwrap_or(user)),
            None => self.url.clone(),
        }
    }
}

/// The rows of a query's result as text. NULL is `None`.
pub(crate) type TextRows = Vec<Vec<Option<String>>>;

/// Runs one statement by the simple protocol and fetches every row as text.
pub(crate) async fn fetch(client: &Client, sql: &str) -> anyhow::Result<TextRows> {
    let mut rows = Vec::new();
    for message in client.simple_query(sql).await.map_err(describe_error)? {
        if let SimpleQueryMessage::Row(row) = message {
            rows.push((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect());
        }
    }
    Ok(rows)
}

/// Runs a query and returns the first value of its first row, or `None` if there is no row or the value is NULL.
pub(crate) async fn fetch_one(client: &Client, sql: &str) -> anyhow::Result<Option<String>> {
    Ok(fetch(client, sql).await?.into_iter().next().and_then(|row| row.into_iter().next()).flatten())
}

/// Runs SQL statements and discards their results.
pub(crate) async fn execute(client: &Client, sql: &str) -> anyhow::Result<()> {
    client.batch_execute(sql).await.map_err(describe_error)
}

/// Converts a driver error into a message with the server's SQLSTATE, detail, context and hint, if the error came from the server.
pub(crate) fn describe_error(error: tokio_postgres::Error) -> anyhow::Error {
    let Some(server) = error.as_db_error() else {
        return match std::error::Error::source(&error) {
            Some(source) => anyhow!("{error}: {source}"),
            None => anyhow!(error),
        };
    };
    let mut text = format!("{} {}: {}", server.severity(), server.code().code(), server.message());
    for (label, part) in [("detail", server.detail()), ("where", server.where_()), ("hint", server.hint())] {
        if let Some(part) = part {
            text.push_str(&format!("\n  {label}: {part}"));
        }
    }
    anyhow!(text)
}
