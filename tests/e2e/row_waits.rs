//! Transactions that write the same rows and keys wait for each other, with the outcomes that PostgreSQL has.
//!
//! Each file in `row_waits/` begins with a paragraph of definitions. Each further paragraph is a [schedule](crate::schedules), which runs
//! on new tables: once over two compute nodes, and once on one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, paths};

use crate::schedules;

/// The timeout of a schedule, which is reached only if a statement waits when it should not.
const PATIENCE: Duration = Duration::from_secs(90);

async fn run_schedule(quire: &Quire, nodes: usize, schema: &str, definitions: &str, schedule: &str) -> Result<()> {
    let sessions = schedules::sessions(quire, nodes).await?;
    for (number, session) in (1..).zip(&sessions) {
        session.batch_execute(&format!("SET search_path = {schema}; SET application_name = '{schema} {number}'")).await?;
    }
    sessions[0].batch_execute(&format!("CREATE SCHEMA {schema}; {definitions}")).await?;
    tokio::time::timeout(PATIENCE, schedules::run(&sessions, schedule)).await.context("a statement hangs")?
}

/// Runs all schedules of a file, also after one has failed.
async fn run_file(name: &str) -> Result<()> {
    let text = std::fs::read_to_string(paths::package().join(format!("e2e/row_waits/{name}.txt")))?;
    let (definitions, rest) = text.split_once("\n\n").context("a file has definitions and schedules")?;
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let mut failures = vec![];
    for nodes in [2, 1] {
        for (number, schedule) in rest.split("\n\n").enumerate() {
            if let Err(error) = run_schedule(&quire, nodes, &format!("s{nodes}_{number}"), definitions, schedule).await {
                failures.push(format!("{}\n  compute nodes: {nodes}, {error:#}", schedule.lines().next().unwrap_or_default()));
            }
        }
    }
    ensure!(failures.is_empty(), "{name}.txt:\n{}", failures.join("\n"));
    Ok(())
}

macro_rules! files {
    ($($name:ident),*) => {
        $(#[tokio::test]
        async fn $name() -> Result<()> {
            run_file(stringify!($name)).await
        })*
    };
}

files!(changes, keys, foreign_keys, routines, postponed_locks, deadlocks, ends_of_waits, many_rows);
