//! Runs schedules: the steps of several sessions in a fixed order, each with its answer.
//!
//! A step is a line: the number of a session, a statement, and optionally what the statement does.
//!
//! ```text
//! 1 SELECT * FROM t => 1|10 2|20          gives these rows, sorted as text
//! 2 UPDATE t SET n = 0 <waits for 1>      is blocked by session 1
//! 1 INSERT INTO t VALUES (1, 0) !23505    fails with this SQLSTATE
//! 2 <ends>                                the blocked statement succeeds; also with `=>` or `!`
//! ```

use anyhow::{Context, Result, bail, ensure};
use quire_tests::{Blocked, Quire, blocked, lines};
use tokio_postgres::Client;

const SESSIONS: usize = 4;

/// Opens the sessions for a schedule of interleaved statements, spread over `nodes` compute nodes.
pub(crate) async fn sessions(quire: &Quire, nodes: usize) -> Result<Vec<Client>> {
    let mut sessions = vec![];
    for number in 0..SESSIONS {
        sessions.push(quire.connect_to(number % nodes).await?);
    }
    Ok(sessions)
}

/// Runs the steps of a schedule. Empty lines and those that begin with `#` are no steps.
pub(crate) async fn run(sessions: &[Client], schedule: &str) -> Result<()> {
    let mut waiting: Vec<Option<Blocked<'_>>> = sessions.iter().map(|_| None).collect();
    for (number, line) in schedule.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        step(sessions, &mut waiting, line).await.with_context(|| format!("line {number}: {line}"))?;
    }
    ensure!(waiting.iter().all(Option::is_none), "the schedule ends while a session waits");
    Ok(())
}

async fn step<'a>(sessions: &'a [Client], waiting: &mut [Option<Blocked<'a>>], line: &str) -> Result<()> {
    let (who, step) = line.split_once(' ').context("a step has a session and a statement")?;
    let who = who.parse::<usize>()? - 1;
    let (sql, rows) = step.split_once(" =>").map_or((step, None), |(sql, rows)| (sql, Some(rows.trim())));
    let (sql, code) = sql.split_once(" !").map_or((sql, None), |(sql, code)| (sql, Some(code)));
    let answer = match (waiting[who].take(), sql.split_once(" <waits for ")) {
        (Some(statement), _) if sql == "<ends>" => statement.rows().await,
        (Some(_), _) => bail!("the session is still waiting"),
        (None, Some((sql, holder))) => {
            let holder = holder.trim_end_matches('>').parse::<usize>()? - 1;
            waiting[who] = Some(blocked(&sessions[who], sql, &sessions[holder]).await?);
            return Ok(());
        }
        (None, None) => lines(&sessions[who], sql).await,
    };
    match (answer, code) {
        (Err(error), Some(code)) => {
            let found = error.downcast_ref::<tokio_postgres::Error>().and_then(tokio_postgres::Error::code);
            ensure!(found.is_some_and(|found| found.code() == code), "{error:?}");
        }
        (Err(error), None) => return Err(error),
        (Ok(found), Some(_)) => bail!("no error, but {found:?}"),
        (Ok(mut found), None) => {
            found.sort();
            ensure!(rows.is_none_or(|rows| rows == found.join(" ")), "{found:?}");
        }
    }
    Ok(())
}
