//! Runs the example of each entry of `known` on both servers, so that the lists stay true.

use anyhow::{Result, ensure};
use quire_tests::Quire;

use crate::compare::{Reading, difference};
use crate::known::{DEFECTS, INTENDED, OF_TYPES, Seen};
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::servers::{Engine, Outcome, Servers};

const INTEGER: u32 = 23;
const LATE: &str = "no answer in time";

/// Checks that the servers give the listed answers, and that each entry covers its example. A short run leaves out the examples that wait
/// for the statement's timeout.
pub(crate) async fn run(is_short: bool) -> Result<()> {
    let postgres = Postgres::start()?;
    let mut servers = Servers::start(&postgres, Quire::builder().allow_log("").start().await?, Engine::DataFusion).await?;
    let mut stale = vec![];
    for entry in INTENDED.iter().chain(DEFECTS).chain(OF_TYPES).filter(|entry| !is_short || entry.quire != LATE) {
        let (setup, sql) = entry.example.rsplit_once("; ").unwrap_or(("", entry.example));
        servers.on_both(&format!("BEGIN; {setup}")).await?;
        let parameters = vec![(INTEGER, Some("1".to_string())); sql.matches('$').count()];
        let sent = Sent { sql: sql.into(), simple: parameters.is_empty(), parameters };
        let theirs = servers.theirs(&sent).await;
        let ours = servers.ours(&sent).await?;
        servers.on_both("ROLLBACK").await?;
        let differs = difference(&theirs, &ours, Reading { ordered: true, errors: true });
        if write_answer(&theirs) != entry.postgres || !entry.quire.split(" or ").any(|answer| answer == write_answer(&ours)) {
            stale.push(format!("{}: PostgreSQL answers `{}`, Quire `{}`", entry.reason, write_answer(&theirs), write_answer(&ours)));
        } else if write_answer(&ours) != entry.postgres && !(entry.covers)(&Seen::new(sql, differs.as_ref(), &theirs, &ours)) {
            stale.push(format!("{}: the entry does not cover its example, which gives {differs:?}", entry.reason));
        }
    }
    ensure!(stale.is_empty(), "correct these entries of known.rs, or delete them if the servers agree:\n{}", stale.join("\n"));
    Ok(())
}

/// Writes an outcome on one line: the SQLSTATE, the values with the type modifiers of their columns, or the tag if there are no rows.
fn write_answer(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Answer(answer) if answer.rows.is_empty() => answer.tag.clone(),
        Outcome::Answer(answer) => {
            let values: Vec<&str> = answer.rows.iter().flatten().map(|value| value.as_deref().unwrap_or("NULL")).collect();
            let modified = answer.columns.iter().flatten().filter(|column| column.modifier != -1);
            modified.fold(values.join("; "), |text, column| format!("{text} (modifier {})", column.modifier))
        }
        Outcome::Refused(report) => report.code.clone(),
        Outcome::Late => LATE.into(),
        Outcome::Lost(error) => error.clone(),
    }
}
