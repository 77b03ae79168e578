//! Repeats in the target what the source has done to its tables and columns. Tables are matched by oid, and columns by number.
//!
//! A change that the target already has is skipped.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};

use super::catalog::{Column, Table, Tables, sql_name};
use super::definition::{Renames, is_renamed, mentions};
use super::reconcile::is_watched;
use super::script::tokens;
use super::session::{Session, list, literal};
use super::state::{Progress, State};
use super::{copy, history};
use crate::connect::quoted;

const COLUMNS: &str = "SELECT attname::text FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped AND attrelid = to_regclass($1::text)";
const INHERITED: &str = "SELECT attname::text FROM pg_attribute JOIN pg_inherits ON inhparent = attrelid
    WHERE attnum > 0 AND NOT attisdropped AND inhrelid = to_regclass($1::text)";
const HEIRS: &str = "SELECT 1 FROM pg_inherits WHERE inhparent = to_regclass($1::text) LIMIT 1";
/// A query for the objects that go with a table without CASCADE, each with its name and its definition.
const DEPENDENTS: &str = "
    SELECT quote_ident(relname), pg_get_indexdef(indexrelid) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
        WHERE indrelid = to_regclass($1::text) AND NOT relispartition
    UNION ALL SELECT quote_ident(conname), pg_get_constraintdef(oid) FROM pg_constraint
        WHERE conrelid = to_regclass($1::text) AND contype IN ('c', 'f') AND conparentid = 0
    UNION ALL SELECT quote_ident(tgname), '' FROM pg_trigger WHERE tgrelid = to_regclass($1::text) AND NOT tgisinternal
    UNION ALL SELECT quote_ident(polname), '' FROM pg_policy WHERE polrelid = to_regclass($1::text)
    UNION ALL SELECT quote_ident(relname), '' FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE inhparent = to_regclass($1::text)";

/// The differences between the stored tables and those of the source.
pub(super) struct Alterations {
    pub(super) dropped: Vec<Table>,
    /// The former and the present definition of each table that has changed, with its progress.
    changed: Vec<(Table, Table, Progress)>,
    /// The names that have passed to another table or column: a table's label, and the name of its column if that is what has passed.
    passed: Vec<(String, Option<String>)>,
}

impl Alterations {
    pub(super) fn new(state: &State, tables: &Tables) -> Alterations {
        let by_oid: BTreeMap<u32, &Table> = tables.values().map(|table| (table.oid, table)).collect();
        let (mut dropped, mut changed, mut passed) = (vec![], vec![], vec![]);
        for (old, progress) in state.tables.values().filter(|(old, progress)| is_watched(old, *progress)) {
            if tables.get(&old.label).is_some_and(|new| new.oid != old.oid) {
                passed.push((old.label.clone(), None));
            }
            match by_oid.get(&old.oid).copied() {
                None => dropped.push(old.clone()),
                Some(new) if old.columns != new.columns && new.storage.as_ref().is_some_and(|storage| !storage.is_postgres) => {
                    changed.push((numbered_by_name(old, new), new.clone(), if old.is_partitioned { *progress } else { Progress::Pending }));
                }
                Some(new) if !old.is_defined_as(new) || old.storage != new.storage => changed.push((old.clone(), new.clone(), *progress)),
                Some(_) => {}
            }
        }
        for (old, new, _) in &changed {
            let has_passed = |was: &&Column| new.columns.iter().any(|now| now.name == was.name && now.number != was.number);
            passed.extend(old.columns.iter().filter(has_passed).map(|was| (old.label.clone(), Some(was.name.clone()))));
        }
        Alterations { dropped, changed, passed }
    }

    pub(super) async fn renames(&self, target: &Session) -> Result<Renames> {
        let mut renames = Renames::new();
        for (old, new, _) in &self.changed {
            let columns = old.columns.iter().filter_map(|column| Some((&column.name, &new.column(column.number)?.name)));
            let pairs: Vec<(&String, &String)> = columns.chain([(&old.schema, &new.schema), (&old.name, &new.name)]).collect();
            for (from, to) in pairs {
                if from != to {
                    renames.insert((identifier(target, from).await?, identifier(target, to).await?));
                }
            }
        }
        Ok(renames)
    }

    /// Whether a view's definition names a table or a column that goes or changes its type, which the view would prevent.
    pub(super) fn breaks(&self, view: &str) -> bool {
        let loses = |old: &Table, new: &Table| old.columns.iter().any(|was| !old.keeps_type(was, new) && mentions(view, &was.name));
        self.dropped.iter().any(|table| mentions(view, &table.label))
            || self.changed.iter().any(|(old, new, _)| loses(old, new) && mentions(view, &old.label))
    }

    /// Whether a definition has a name that has passed to another table or column, so that the same text now means something else.
    pub(super) fn displaces(&self, sql: &str) -> bool {
        self.passed.iter().any(|(table, column)| mentions(sql, table) && column.as_ref().is_none_or(|column| mentions(sql, column)))
    }

    /// Drops and renames tables and columns. `known` has the source's definitions; an object that they do not name is the user's own.
    /// Returns the dropped columns, each as the label of its table and its name in SQL.
    pub(super) async fn drop_and_rename(&self, target: &Session, known: &BTreeSet<String>) -> Result<Vec<(String, String)>> {
        for table in &self.dropped {
            let mut own = own_objects(target, table, None, known).await?;
            let columns: Vec<String> = target.values(COLUMNS, &[&table.sql_name()]).await?;
            own.extend(columns.into_iter().filter(|name| table.columns.iter().all(|column| column.name != *name)));
            refuse_own(&table.label, own)?;
        }
        if !self.dropped.is_empty() {
            apply(target, &format!("DROP TABLE IF EXISTS {}", list(self.dropped.iter().map(Table::sql_name)))).await?;
        }
        // Each name first makes way, because another table or column may take it.
        let (mut first, mut second, mut tables_first, mut tables_second, mut gone) = (vec![], vec![], vec![], vec![], vec![]);
        for (old, new, _) in &self.changed {
            let name = old.sql_name();
            let present: Vec<String> = target.values(COLUMNS, &[&name]).await?;
            let inherited: Vec<String> = target.values(INHERITED, &[&name]).await?;
            for column in old.columns.iter().filter(|column| present.contains(&column.name)) {
                let (from, is_own) = (quoted(&column.name), !inherited.contains(&column.name));
                match new.column(column.number) {
                    None => {
                        let written = identifier(target, &column.name).await?;
                        refuse_own(&format!("{}.{written}", old.label), own_objects(target, old, Some(&written), known).await?)?;
                        gone.push((old.label.clone(), written));
                        // A generated column goes before the earlier columns that it reads.
                        if is_own {
                            first.insert(0, format!("ALTER TABLE {name} DROP COLUMN {from}"));
                        }
                    }
                    Some(now) if is_own && now.name != column.name => {
                        let interim = format!("quire_migrate_{}_{}", old.oid, column.number);
                        first.push(format!("ALTER TABLE {name} RENAME COLUMN {from} TO {interim}"));
                        second.push(format!("ALTER TABLE {name} RENAME COLUMN {interim} TO {}", quoted(&now.name)));
                    }
                    Some(_) => {}
                }
            }
            if old.label != new.label && target.has_relation(&name).await? {
                let interim = format!("quire_migrate_{}", old.oid);
                tables_first.push(format!("ALTER TABLE {name} RENAME TO {interim}"));
                if old.schema != new.schema {
                    tables_first.push(format!("ALTER TABLE {} SET SCHEMA {}", sql_name(&old.schema, &interim), quoted(&new.schema)));
                }
                tables_second.push(format!("ALTER TABLE {} RENAME TO {}", sql_name(&new.schema, &interim), quoted(&new.name)));
            }
        }
        for sql in [first, second, tables_first, tables_second].concat() {
            apply(target, &sql).await?;
        }
        Ok(gone)
    }

    /// Changes the types of columns and adds the new ones. Then stores each table's definition, and whether it must be copied again.
    pub(super) async fn add_and_store(&self, state: &mut State, renames: &Renames) -> Result<()> {
        let target = &state.target;
        let (mut added, mut recomputed, mut doubtful) = (vec![], vec![], BTreeSet::new());
        for (old, new, _) in &self.changed {
            let name = new.sql_name();
            let present: Vec<String> = target.values(COLUMNS, &[&name]).await?;
            let inherited: Vec<String> = target.values(INHERITED, &[&name]).await?;
            for column in &new.columns {
                match old.column(column.number) {
                    None if present.contains(&column.name) => doubtful.extend([new.oid]),
                    None if target.has_relation(&name).await? => added.push((new, column)),
                    Some(was) if present.contains(&column.name) && !inherited.contains(&column.name) => {
                        if !old.keeps_type(was, new) {
                            change_type(target, new, was, column).await?;
                        }
                        if let (Some(before), Some(now)) = (old.expression(was), new.expression(column))
                            && !is_renamed(before, now, renames)
                        {
                            recomputed.push(format!("ALTER TABLE {name} ALTER COLUMN {} SET EXPRESSION AS ({now})", quoted(&column.name)));
                        }
                    }
                    _ => {}
                }
            }
        }
        // A parent passes its new column on, together with the value for the existing rows.
        added.sort_by_key(|(table, column)| (table.is_inherited(column), !table.is_partitioned));
        let mut passed_on: BTreeMap<&str, BTreeSet<Option<&String>>> = BTreeMap::new();
        for &(table, column) in &added {
            let (name, mut value) = (table.sql_name(), table.missing_value(column));
            if target.values::<String>(COLUMNS, &[&name]).await?.contains(&column.name) {
                if passed_on.get(column.name.as_str()) != Some(&BTreeSet::from([value])) {
                    doubtful.insert(table.oid);
                }
                continue;
            }
            if table.is_partitioned {
                let is_heir =
                    |leaf: &Table, other: &Column| other.name == column.name && other.has_type_of(column) && leaf.is_inherited(other);
                value = added.iter().filter(|(leaf, other)| is_heir(leaf, other)).find_map(|&(leaf, other)| leaf.missing_value(other));
            }
            let (column_name, collation, generated) = (quoted(&column.name), table.collation(column), table.generation(column));
            let add = format!("ALTER TABLE {name} ADD COLUMN {column_name} {}{collation}{generated}", column.type_name);
            match value {
                Some(value) => {
                    apply(target, &format!("{add} DEFAULT {}", literal(value))).await?;
                    apply(target, &format!("ALTER TABLE {name} ALTER COLUMN {column_name} DROP DEFAULT")).await?;
                }
                None => apply(target, &add).await?,
            }
            if !target.rows(HEIRS, &[&name]).await?.is_empty() {
                passed_on.entry(column.name.as_str()).or_default().insert(value);
            }
        }
        // A new expression may read a new column.
        for sql in recomputed {
            apply(target, &sql).await?;
        }
        for old in self.dropped.iter().chain(self.changed.iter().map(|(old, ..)| old)) {
            state.forget(&old.label).await?;
        }
        for (old, new, progress) in &self.changed {
            match (history::continued(old, new).filter(|_| !doubtful.contains(&new.oid)), *progress) {
                (Some(history), Progress::Copied(_)) => state.put(&Table { history, ..new.clone() }, *progress).await?,
                (_, Progress::Excluded) => state.put(new, Progress::Excluded).await?,
                _ => state.put(new, Progress::Pending).await?,
            }
        }
        Ok(())
    }
}

/// Gives a column the type and the collation that it has in `table`, which must then be copied again.
async fn change_type(target: &Session, table: &Table, was: &Column, column: &Column) -> Result<()> {
    let (name, type_name) = (quoted(&column.name), &column.type_name);
    let alter = format!("ALTER TABLE {} ALTER COLUMN {name}", table.sql_name());
    let change = format!("{alter} TYPE {type_name}{}", table.collation(column));
    if column.is_generated {
        return apply(target, &change).await;
    }
    if was.is_generated {
        apply(target, &format!("{alter} DROP EXPRESSION IF EXISTS")).await?;
        if (was.type_oid, was.type_modifier) == (column.type_oid, column.type_modifier) {
            return Ok(());
        }
    }
    let cast = format!("{change} USING {name}::{type_name}");
    if table.is_partitioned {
        return apply(target, &cast).await;
    }
    if target.attempt(&cast).await?.is_some() {
        // The source's USING is unknown. Where no cast does its job, the table is empty until it is copied again.
        copy::empty(target, table).await?;
        apply(target, &format!("{change} USING NULL")).await?;
    }
    Ok(())
}

/// Gives the columns of `old` the numbers that their names have in `new`, and 0 to the others. Quire numbers a table's columns anew when
/// one is dropped, so with Quire as the source a renamed column counts as dropped and added.
fn numbered_by_name(old: &Table, new: &Table) -> Table {
    let mut old = old.clone();
    for column in &mut old.columns {
        column.number = new.columns.iter().find(|other| other.name == column.name).map_or(0, |other| other.number);
    }
    old
}

async fn identifier(target: &Session, name: &str) -> Result<String> {
    target.value("SELECT quote_ident($1::text)", &[&name]).await
}

/// Returns the objects that would go with a table or with one of its columns, and that the source's definitions do not name.
async fn own_objects(target: &Session, table: &Table, column: Option<&String>, known: &BTreeSet<String>) -> Result<Vec<String>> {
    let mut own = vec![];
    for row in target.rows(DEPENDENTS, &[&table.sql_name()]).await? {
        let (name, definition): (String, String) = (row.try_get(0)?, row.try_get(1)?);
        let would_go = column.is_none_or(|column| tokens(&definition).any(|token| token == column.as_str()));
        if would_go && !known.iter().any(|sql| mentions(sql, &name)) {
            own.push(name);
        }
    }
    Ok(own)
}

fn refuse_own(dropped: &str, own: Vec<String>) -> Result<()> {
    if own.is_empty() {
        return Ok(());
    }
    bail!(
        "cannot follow the source's schema: it has dropped {dropped}, which would drop what only Quire has: {}\n\
         Drop that in Quire and run the command again, or add --exclude SCHEMA.TABLE",
        list(own)
    )
}

/// Runs a statement without which the migration cannot go on.
pub(super) async fn apply(target: &Session, sql: &str) -> Result<()> {
    let Some(reason) = target.attempt(sql).await? else { return Ok(()) };
    bail!(
        "cannot follow the source's schema: {sql}: {reason}\n\
         Drop what is in the way or make the change in Quire, and run the command again; or add --exclude SCHEMA.TABLE"
    )
}
