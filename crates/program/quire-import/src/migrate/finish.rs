//! The end of a migration: the proof that both databases have the same rows, and the cleanup.

use anyhow::{Result, ensure};

use super::catalog::{ReplicatedChanges, Table};
use super::compare::Checksum;
use super::follow::follow;
use super::session::{list, refusal};
use super::source::{Snapshot, Source};
use super::state::{Phase, Progress, State};
use super::{MigrateArgs, copy, schema, script};
use crate::output::{note, say};

/// Catches the target up to a snapshot of the source and compares all tables. Then checks with a second snapshot that the source was not
/// written meanwhile.
pub(super) async fn verify(source: &Source, state: &mut State, args: &MigrateArgs) -> Result<()> {
    if !args.ignore_schema_changes {
        let changes = schema::changes(source, state, args).await?;
        ensure!(
            changes.is_empty(),
            "the source's schema has changed since it was copied:\n  {}\n\
             Make sure that Quire has these changes, and add --ignore-schema-changes",
            changes.join("\n  ")
        );
    }
    let snapshot = source.snapshot(&state.slot).await?;
    follow(source, state, Some(snapshot.position)).await?;
    let (mut different, mut not_followed) = (vec![], vec![]);
    for table in state.tables_where(|progress| progress != Progress::Excluded) {
        let (expected, found) = checksums(&snapshot, state, &table).await?;
        if expected == found {
            say!("{} is equal: {} rows", table.label, found.rows);
        } else {
            say!("{} differs: {} rows in the source, {} in Quire", table.label, expected.rows, found.rows);
            different.push(table.label.clone());
        }
        if table.followed != ReplicatedChanges::All {
            not_followed.push((table, expected));
        }
    }
    snapshot.session.run("COMMIT").await?;
    let failed_views = copy::refresh_views(&source.session, &state.target).await?;
    copy::sequences(&source.session, &state.target).await?;
    ensure!(different.is_empty(), "these tables differ: {}; --recopy SCHEMA.TABLE copies a table again", list(different));
    ensure!(failed_views == 0, "a materialized view cannot be refreshed: repair or drop it in Quire, and run --finish again");

    let snapshot = source.snapshot(&state.slot).await?;
    let mut written = follow(source, state, Some(snapshot.position)).await?;
    for (table, before) in not_followed {
        if snapshot.reading(&table, Checksum::of(&snapshot.session, &table)).await? != before {
            written.insert(table.label);
        }
    }
    snapshot.session.run("COMMIT").await?;
    ensure!(written.is_empty(), "the source is still being written to, in {}: stop its writers, and run --finish again", list(written));
    for table in state.tables_where(|progress| progress == Progress::Excluded) {
        say!("left out the rows of {}", table.label);
    }
    Ok(())
}

/// Returns a table's checksums on the source and on the target. If they differ and not all of the table's changes are replicated, first
/// copies the table again.
async fn checksums(snapshot: &Snapshot, state: &mut State, table: &Table) -> Result<(Checksum, Checksum)> {
    let of_source = snapshot.reading(table, Checksum::of(&snapshot.session, table));
    let (expected, found) = tokio::try_join!(of_source, Checksum::of(&state.target, table))?;
    if expected == found || table.followed == ReplicatedChanges::All {
        return Ok((expected, found));
    }
    copy::table(snapshot, state, table).await?;
    Ok((expected, Checksum::of(&state.target, table).await?))
}

/// Ends the migration: drops the slot and publications, enables replica triggers, adds NOT VALID constraints, and removes the state. The
/// outcome is stored first and the state removed last, so that the next run completes an interrupted cleanup.
pub(super) async fn clean_up(source: &Source, state: &mut State, outcome: Phase) -> Result<()> {
    state.enter(outcome).await?;
    source.drop_all(&state.slot).await?;
    let script = state.statements().await?.join("\n");
    let (_, late) = script::early_and_late(&script::split(&script)?);
    for sql in late {
        // Its object may have been skipped as unsupported or dropped since, or an interrupted cleanup may have run it already.
        if let Some(reason) = refusal(state.target.run(sql).await)? {
            note!("warning: {sql} has failed: {reason}");
        }
    }
    state.remove().await?;
    say!("the migration is {}; its slot and publications are dropped", outcome.name());
    Ok(())
}
