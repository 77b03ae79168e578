//! Copies what the stream of changes does not carry: the rows that tables already have, sequences, and materialized views.

use std::pin::{Pin, pin};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use indicatif::HumanBytes;
use quire_kit::clock;

use super::catalog::{self, RELATIONS, Table, sql_name};
use super::session::{Redefined, Session, literal, refusal};
use super::source::{Snapshot, Source};
use super::state::{Progress, State};
use crate::connect::explained;
use crate::output::{note, say};

/// The size at which a COPY into a table with triggers ends and another begins, because Quire holds the rows of such a COPY in memory.
const TRIGGERED_COPY_BYTES_MAX: u64 = 32 << 20;
/// The interval between progress messages of a copy, long enough to suit a log file.
const REPORT_EVERY: Duration = Duration::from_secs(10);

pub(super) async fn pending(source: &Source, state: &mut State) -> Result<()> {
    let tables = state.tables_where(|progress| progress == Progress::Pending);
    if tables.is_empty() {
        return Ok(());
    }
    let snapshot = source.snapshot(&state.slot).await?;
    // A column that the snapshot has and the copy lacks would later be taken for a new one, and get its default in all rows.
    let in_snapshot = catalog::tables(&snapshot.session).await?;
    for pending in &tables {
        ensure!(in_snapshot.get(&pending.label).is_some_and(|found| found.is_defined_as(pending)), Redefined);
        table(&snapshot, state, pending).await?;
    }
    snapshot.session.run("COMMIT").await
}

/// Copies a table from the snapshot, replacing the target's rows, and stores the snapshot's WAL position in the same commit.
pub(super) async fn table(snapshot: &Snapshot, state: &mut State, table: &Table) -> Result<()> {
    let failed = || format!("cannot copy {}", table.label);
    state.begin().await?;
    let rows = snapshot.reading(table, Box::pin(replace_rows(&snapshot.session, &state.target, table))).await.with_context(failed)?;
    state.commit_table(table, Progress::Copied(snapshot.position)).await.with_context(failed)?;
    say!("copied {}: {rows} rows", table.label);
    Ok(())
}

/// Deletes all rows of a target table. Uses DELETE, because TRUNCATE would wait for the table's readers, and fails for a table that a
/// foreign key references.
pub(super) async fn empty(target: &Session, table: &Table) -> Result<()> {
    target.run(&format!("DELETE FROM ONLY {}", table.sql_name())).await
}

async fn replace_rows(source: &Session, target: &Session, table: &Table) -> Result<u64> {
    empty(target, table).await?;
    let has_triggers = !source.rows("SELECT FROM pg_trigger WHERE tgrelid = $1 AND NOT tgisinternal", &[&table.oid]).await?.is_empty();
    let clause = table.copy_clause();
    let mut lines = pin!(source.client.copy_out(&format!("COPY {clause} TO STDOUT")).await.map_err(explained)?);
    let (mut rows, mut bytes, mut reported) = (0, 0, clock::now());
    loop {
        let mut sink = start(target, table).await?;
        let end = if has_triggers { bytes + TRIGGERED_COPY_BYTES_MAX } else { u64::MAX };
        // PostgreSQL sends each row in a message of its own.
        while bytes < end
            && let Some(line) = lines.try_next().await.map_err(explained)?
        {
            bytes += line.len() as u64;
            sink.feed(line).await.map_err(explained)?;
            if clock::since(reported) > REPORT_EVERY {
                say!("copying {}: {} so far", table.label, HumanBytes(bytes));
                reported = clock::now();
            }
        }
        rows += sink.as_mut().finish().await.map_err(explained)?;
        if bytes < end {
            return Ok(rows);
        }
    }
}

/// Starts a COPY into the target table. Sends a byte order mark first, because Quire would otherwise strip a U+FEFF at the start of the
/// first value.
pub(super) async fn start(target: &Session, table: &Table) -> Result<Pin<Box<tokio_postgres::CopyInSink<Bytes>>>> {
    let mut sink = Box::pin(target.client.copy_in(&format!("COPY {} FROM STDIN", table.copy_clause())).await.map_err(explained)?);
    sink.feed(Bytes::from_static("\u{feff}".as_bytes())).await.map_err(explained)?;
    Ok(sink)
}

pub(super) async fn sequences(source: &Session, target: &Session) -> Result<()> {
    for name in in_both(source, target, &format!("SELECT nspname, relname FROM {RELATIONS} WHERE relkind = 'S'")).await? {
        let row = source.row(&format!("SELECT last_value, is_called FROM {name}"), &[]).await?;
        let (value, is_called): (i64, bool) = (row.try_get(0)?, row.try_get(1)?);
        let set = format!("SELECT setval({}, '{value}'::bigint, {is_called})", literal(&name));
        target.run(&set).await.with_context(|| format!("cannot set the sequence {name}"))?;
    }
    Ok(())
}

/// Refreshes the target's materialized views that are populated on the source, in dependency order. Returns the number of failed refreshes.
pub(super) async fn refresh_views(source: &Session, target: &Session) -> Result<usize> {
    // A view reads more relations, directly or not, than any view that it reads.
    let query = format!(
        "WITH RECURSIVE reads (view, relation) AS (
            SELECT oid, oid FROM pg_class WHERE relkind = 'm' AND relispopulated
            UNION SELECT view, refobjid FROM reads JOIN pg_rewrite r ON ev_class = relation
                JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid AND refclassid = 'pg_class'::regclass)
        SELECT nspname, relname FROM {RELATIONS} JOIN reads ON view = c.oid GROUP BY 1, 2 ORDER BY count(*)"
    );
    let mut failed = 0;
    for name in in_both(source, target, &query).await? {
        if let Some(reason) = refusal(target.run(&format!("REFRESH MATERIALIZED VIEW {name}")).await)? {
            note!("warning: cannot refresh the materialized view {name}: {reason}");
            failed += 1;
        }
    }
    Ok(failed)
}

/// Runs a query for relation names on the source, and returns the quoted names that also exist on the target.
async fn in_both(source: &Session, target: &Session, query: &str) -> Result<Vec<String>> {
    let mut names = vec![];
    for row in source.rows(query, &[]).await? {
        let name = sql_name(row.try_get(0)?, row.try_get(1)?);
        if target.has_relation(&name).await? {
            names.push(name);
        } else {
            say!("left out {name}, which is missing in Quire");
        }
    }
    Ok(names)
}
