use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio_postgres::{Client, SimpleQueryMessage};

/// The timeout for a query to return the rows that a test waits for.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The rows of a query as `psql -At -P null=NULL` prints them.
pub async fn lines(client: &Client, sql: &str) -> Result<Vec<String>> {
    let messages = client.simple_query(sql).await.with_context(|| sql.to_string())?;
    let line = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|i| row.get(i).unwrap_or("NULL")).collect::<Vec<_>>().join("|")),
        _ => None,
    };
    Ok(messages.iter().filter_map(line).collect())
}

/// Repeats a query until it returns the expected rows, formatted as by [`lines`].
pub async fn until_lines(client: &Client, sql: &str, expected: &[&str]) -> Result<()> {
    let began = Instant::now();
    loop {
        let got = lines(client, sql).await?;
        if got == expected {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "{sql} gives {got:?}, not {expected:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The SQLSTATE with which a statement fails.
pub async fn sqlstate(client: &Client, sql: &str) -> Result<String> {
    match client.simple_query(sql).await {
        Ok(_) => bail!("{sql}: no error"),
        Err(error) => Ok(error.code().with_context(|| format!("{sql}: no SQLSTATE, but {error}"))?.code().to_string()),
    }
}
