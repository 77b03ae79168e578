//! Brings the state, the publications and the slot into line with the tables that the source has now.
//!
//! Logical replication carries neither DDL nor the rows that DDL rewrites. So the DDL is found by comparing catalogs, and a rewritten table
//! is copied again.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};

use super::catalog::{self, Column, ReplicatedChanges, Table, Tables};
use super::evolve::Evolution;
use super::preflight::not_followed;
use super::replication::Position;
use super::session::{Redefined, Session, is_transient};
use super::source::{Source, publication_of, publications};
use super::state::{Progress, State};
use super::{MigrateArgs, history, schema};
use crate::output::{note, say};

/// Applies `--exclude` and `--recopy` to the migration's stored state.
pub(super) async fn choose(state: &mut State, tables: &Tables, args: &MigrateArgs) -> Result<()> {
    let mut choices = vec![];
    for (labels, progress) in [(&args.exclude, Progress::Excluded), (&args.recopy, Progress::Pending)] {
        for label in labels {
            ensure!(!args.exclude.contains(label) || !args.recopy.contains(label), "both --exclude and --recopy name {label}");
            let table = state.tables.get(label).map(|(known, _)| known).or(tables.get(label)).filter(|table| !table.is_partitioned);
            choices.push((table.with_context(|| format!("the source has no table {label}; write it as schema.table"))?.clone(), progress));
        }
    }
    for (table, progress) in choices {
        state.mark(&table, progress).await?;
    }
    Ok(())
}

/// Whether the target follows the changes of a table's name and columns.
pub(super) fn is_watched(table: &Table, progress: Progress) -> bool {
    table.is_partitioned || progress != Progress::Excluded
}

/// Fails with [`Redefined`] if the source has created, altered, rewritten or dropped a table. Stores the new file of a table that was only
/// truncated or vacuumed. Must be called outside a transaction.
pub(super) async fn unchanged(state: &mut State, tables: &Tables) -> Result<()> {
    ensure!(tables.keys().all(|label| state.tables.contains_key(label)), Redefined);
    let mut moved = vec![];
    for (known, progress) in state.tables.values().filter(|(known, progress)| is_watched(known, *progress)) {
        let table = tables.get(&known.label).filter(|table| table.is_defined_as(known)).ok_or(Redefined)?;
        if table.storage != known.storage {
            let history = history::continued(known, table).ok_or(Redefined)?;
            moved.push((Table { history, ..table.clone() }, *progress));
        }
    }
    for (table, progress) in moved {
        state.mark(&table, progress).await?;
    }
    Ok(())
}

/// Repeats the source's DDL in the target, as far as that is possible before the target has caught up. Returns the rest, if there is any.
pub(super) async fn definitions(source: &Source, state: &mut State, tables: &Tables, args: &MigrateArgs) -> Result<Option<Evolution>> {
    // This comes before anything that may fail: the source cannot update a table that has lost its key while it publishes its updates.
    let (published, [all, _]) = (source.published(&state.slot).await?, publications(&state.slot));
    for table in tables.values().filter(|table| table.followed != ReplicatedChanges::All && published.get(&table.oid) == Some(&all)) {
        source.publish(table, Some(&all), None).await?;
    }
    let wanted = schema::read(source, args).await;
    let (version, now) = catalog::read(&source.session).await?;
    let is_same = now.len() == tables.len() && now.values().zip(tables.values()).all(|(now, then)| now.is_defined_as(then));
    ensure!(is_same && version == state.catalog_version, Redefined);
    let wanted = match wanted {
        Ok(wanted) => wanted,
        Err(error) if is_transient(&error) => return Err(error),
        Err(error) => {
            // Rows can be followed without pg_dump, as long as the tables stay as they are.
            for table in tables.values().filter(|table| table.is_partitioned) {
                if !state.tables.contains_key(&table.label) && state.target.has_relation(&table.sql_name()).await? {
                    state.mark(table, Progress::Excluded).await?;
                }
            }
            return match unchanged(state, tables).await {
                Err(changed) if changed.is::<Redefined>() => Err(error.context("cannot follow the source's schema")),
                result => result.map(|()| None).inspect(|_| note!("warning: changes of the schema are not followed: {error:#}")),
            };
        }
    };
    let mut evolution = Evolution::new(state, wanted).await?;
    if !evolution.gained().is_empty() {
        schema::add_roles(source, &state.target).await?;
    }
    Box::pin(evolution.begin(state, tables)).await?;
    Ok((!evolution.gained().is_empty()).then_some(evolution))
}

/// Adds a new table to the state, in the caller's transaction. An excluded table stays excluded under a new name.
pub(super) async fn admit(state: &mut State, table: &Table) -> Result<()> {
    if table.is_partitioned || state.tables.values().any(|(known, progress)| known.oid == table.oid && *progress == Progress::Excluded) {
        return state.put(table, Progress::Excluded).await;
    }
    not_followed(table).inspect(|note| say!("{note}"));
    state.put(table, Progress::Pending).await
}

/// Takes in the new tables that the user has created in the target, and publishes all tables.
pub(super) async fn tables(source: &Source, state: &mut State, tables: &Tables) -> Result<()> {
    let mut problems = vec![];
    for table in tables.values() {
        if state.tables.contains_key(&table.label) {
            continue;
        }
        let differences = if table.is_partitioned { vec![] } else { differences(&state.target, table).await? };
        if differences.is_empty() {
            state.begin().await?;
            admit(state, table).await?;
            state.commit().await?;
        }
        problems.extend(differences.iter().map(|difference| format!("{}: {difference}", table.label)));
    }
    publish(source, state, tables).await?;
    ensure!(
        problems.is_empty(),
        "cannot follow the source's schema:\n  {}\nMake the same table in Quire and run the command again, or add --exclude SCHEMA.TABLE",
        problems.join("\n  ")
    );
    Ok(())
}

async fn publish(source: &Source, state: &mut State, tables: &Tables) -> Result<()> {
    if state.position.is_none() {
        source.create_publications(&state.slot).await?;
    }
    let published = source.published(&state.slot).await?;
    for table in tables.values() {
        let known = state.tables.get(&table.label).filter(|(_, progress)| *progress != Progress::Excluded).cloned();
        let wanted = publication_of(&state.slot, table).filter(|_| known.is_some());
        if published.get(&table.oid) != wanted.as_ref() {
            // Some changes of the table may not have been published.
            if let Some((known, Progress::Copied(_))) = known {
                state.mark(&known, Progress::Pending).await?;
            }
            source.publish(table, published.get(&table.oid), wanted.as_ref()).await?;
        }
    }
    Ok(())
}

async fn differences(target: &Session, table: &Table) -> Result<Vec<String>> {
    let name = table.sql_name();
    if !target.has_relation(&name).await? {
        return Ok(vec!["the table is missing in Quire".into()]);
    }
    if !target.rows(&format!("SELECT 1 FROM ONLY {name} LIMIT 1"), &[]).await?.is_empty() {
        return Ok(vec![format!("the table is new, but has rows in Quire; --recopy {} replaces them", table.label)]);
    }
    let query = "SELECT attname::text, format_type(atttypid, atttypmod) FROM pg_attribute
                 WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped";
    let rows = target.rows(query, &[&name]).await?;
    let types = rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect::<Result<_>>()?;
    Ok(column_differences(&table.columns, types))
}

/// Describes the differences between a table's columns on the source and on the target.
fn column_differences(columns: &[Column], mut target_types: BTreeMap<&str, &str>) -> Vec<String> {
    let mut differences = vec![];
    for Column { name, type_name, .. } in columns {
        match target_types.remove(name.as_str()) {
            None => differences.push(format!("the column {name} {type_name} is missing in Quire")),
            Some(other) if other == type_name => {}
            Some(other) => differences.push(format!("the column {name} is {type_name}, but {other} in Quire")),
        }
    }
    differences.extend(target_types.keys().map(|name| format!("the column {name} is only in Quire")));
    differences
}

/// Creates the replication slot, or checks that the existing slot still has every change that the target lacks.
pub(super) async fn slot(source: &Source, state: &mut State) -> Result<()> {
    let slot = &state.slot;
    let Some(applied) = state.position else {
        state.position = Some(source.create_slot(slot).await?);
        say!("created the slot {slot}");
        state.begin().await?;
        return state.commit().await;
    };
    let query = "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = $1 AND restart_lsn IS NOT NULL";
    // Only stored positions are acknowledged. PostgreSQL would skip to a later position of the slot without an error.
    let reason = match source.session.values::<String>(query, &[slot]).await?.first() {
        Some(confirmed) if confirmed.parse::<Position>()? <= applied => return Ok(()),
        Some(_) => "is ahead of Quire",
        None => "was dropped or has lost its WAL",
    };
    bail!("the slot {slot} {reason}, so changes are missing: run with --abort, and begin again with an empty database")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_that_differs_is_named() {
        let column = |(name, type_name): (&str, &str)| Column { name: name.into(), type_name: type_name.into(), ..Column::default() };
        let now = [("a", "text"), ("b", "bigint"), ("d", "date")].map(column);
        assert_eq!(
            column_differences(&now, [("a", "text"), ("b", "integer"), ("c", "date")].into()),
            ["the column b is bigint, but integer in Quire", "the column d date is missing in Quire", "the column c is only in Quire"]
        );
        assert!(column_differences(&now, [("a", "text"), ("b", "bigint"), ("d", "date")].into()).is_empty());
    }
}
