//! Brings the state, the publications and the slot into line with the tables that the source has now.
//!
//! Logical replication carries neither DDL nor the rows that DDL rewrites. So a changed table stops the migration until the user has
//! changed it in Quire too, and is then copied again.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use quire_kit::say;

use super::MigrateArgs;
use super::catalog::{Column, Table, Tables};
use super::preflight::not_followed;
use super::replication::Position;
use super::session::Session;
use super::source::{Source, publication_of};
use super::state::{Progress, State};

/// Applies `--exclude` and `--recopy` to the migration's stored state.
pub(super) async fn choose(state: &mut State, tables: &Tables, args: &MigrateArgs) -> Result<()> {
    let mut choices = vec![];
    for (labels, progress) in [(&args.exclude, Progress::Excluded), (&args.recopy, Progress::Pending)] {
        for label in labels {
            ensure!(!args.exclude.contains(label) || !args.recopy.contains(label), "both --exclude and --recopy name {label}");
            let table = state.tables.get(label).map(|(known, _)| known).or(tables.get(label));
            choices.push((table.with_context(|| format!("the source has no table {label}; write it as schema.table"))?.clone(), progress));
        }
    }
    for (table, progress) in choices {
        state.mark(&table, progress).await?;
    }
    Ok(())
}

/// Returns the name of the first non-excluded table that the source has created, altered or dropped since the migration's state was stored.
pub(super) fn changed<'a>(state: &'a State, tables: &'a Tables) -> Option<&'a String> {
    tables.keys().chain(state.tables.keys()).find(|label| match state.tables.get(*label) {
        Some((_, Progress::Excluded)) => false,
        known => known.map(|(table, _)| table) != tables.get(*label),
    })
}

pub(super) async fn tables(source: &Source, state: &mut State, tables: &Tables) -> Result<()> {
    let mut problems = vec![];
    for gone in state.tables_where(|progress| progress != Progress::Excluded).iter().filter(|known| !tables.contains_key(&known.label)) {
        if state.target.has_relation(&gone.sql_name()).await? {
            problems.push(format!("{}: the table was dropped or renamed", gone.label));
        } else {
            state.forget(&gone.label).await?;
        }
    }
    for table in tables.values() {
        let known = match state.tables.get(&table.label) {
            Some((known, progress)) if known == table || *progress == Progress::Excluded => continue,
            known => known.map(|(known, _)| known),
        };
        let differences = differences(&state.target, table, known).await?;
        if differences.is_empty() {
            not_followed(table).inspect(|note| say!("{note}"));
            state.mark(table, Progress::Pending).await?;
        }
        problems.extend(differences.iter().map(|difference| format!("{}: {difference}", table.label)));
    }
    // This comes before the stop: the source cannot update a table that has lost its key until that table has left the publication.
    publish(source, state, tables).await?;
    ensure!(
        problems.is_empty(),
        "the source's schema has changed:\n  {}\nMake the same change in Quire and run the command again, or add --exclude SCHEMA.TABLE",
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

async fn differences(target: &Session, table: &Table, known: Option<&Table>) -> Result<Vec<String>> {
    let name = table.sql_name();
    if !target.has_relation(&name).await? {
        return Ok(vec!["the table is missing in Quire".into()]);
    }
    if known.is_none() && !target.rows(&format!("SELECT 1 FROM ONLY {name} LIMIT 1"), &[]).await?.is_empty() {
        return Ok(vec![format!("the table is new, but has rows in Quire; --recopy {} replaces them", table.label)]);
    }
    let query = "SELECT attname::text, format_type(atttypid, atttypmod) FROM pg_attribute
                 WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped";
    let rows = target.rows(query, &[&name]).await?;
    let types = rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect::<Result<_>>()?;
    Ok(column_differences(&table.columns, known.map_or(&[], |known| &known.columns), types))
}

/// Describes the differences between a table's columns on the source and on the target. Compares types only for columns that have changed
/// since `known`, because Quire shows a few types under other names.
fn column_differences(columns: &[Column], known: &[Column], mut target_types: BTreeMap<&str, &str>) -> Vec<String> {
    let mut differences = vec![];
    for column @ Column { name, type_name, .. } in columns {
        match target_types.remove(name.as_str()) {
            None => differences.push(format!("the column {name} {type_name} is missing in Quire")),
            Some(other) if other == type_name || known.contains(column) => {}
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
        let known = [("a", "bpchar"), ("b", "integer"), ("c", "date")].map(column);
        let now = [("a", "bpchar"), ("b", "bigint"), ("d", "date")].map(column);
        assert_eq!(
            column_differences(&now, &known, [("a", "text"), ("b", "integer"), ("c", "date")].into()),
            ["the column b is bigint, but integer in Quire", "the column d date is missing in Quire", "the column c is only in Quire"]
        );
        assert!(column_differences(&now, &known, [("a", "text"), ("b", "bigint"), ("d", "date")].into()).is_empty());
    }
}
