//! `--merge`: COPY fills a staging table, and MERGE moves its rows into the target.
//!
//! A second table collects the keys of all rows under a primary key, so the server refuses a repeated or NULL key like any bad row.
//! Both tables are created and dropped within the load's transaction, and no other session sees them.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use quire_kit::task::wait;
use tokio_postgres::Client;
use tokio_postgres::error::{DbError, SqlState};

use super::plan::{Input, Plan};
use crate::connect::{explained, quoted};

/// The start of the name of the table of keys, by which its errors are recognized.
const KEYS: &str = "quire_merge_keys_";
/// Returns the schema for the staging tables, and a number that no other session has. A temporary table must fit into memory, so it serves
/// only a role that may create no table beside the target.
const PLACE: &str = "SELECT CASE WHEN has_schema_privilege(n.oid, 'CREATE') THEN nspname::text ELSE 'pg_temp' END, pg_backend_pid()::text
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass($1::text)";
const ALWAYS_IDENTITIES: &str =
    "SELECT attname::text FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1::text) AND attidentity = 'a'";

pub(super) struct Merge {
    /// The name of the table that COPY fills, quoted for SQL.
    pub(super) staging: String,
    keys: String,
    /// The positions of the key's columns in the target.
    key: BTreeSet<usize>,
    is_by_primary_key: bool,
    /// The columns that no UPDATE sets: those of the key, and identities that are GENERATED ALWAYS.
    kept: BTreeSet<usize>,
}

impl Merge {
    pub(super) fn new(client: &Client, plan: &Plan, primary_key: &[String], notes: &mut Vec<String>) -> Result<Merge> {
        let position = |name: &str| plan.targets.iter().position(|target| target.name == name);
        let primary: Option<BTreeSet<usize>> = primary_key.iter().map(|name| position(name)).collect();
        let key: BTreeSet<usize> = if plan.given.key.is_empty() {
            ensure!(!primary_key.is_empty(), "the table {} has no primary key: name the key of --merge with --key", plan.table);
            primary.clone().context("the primary key has a generated column: name the key of --merge with --key")?
        } else {
            plan.given.key.iter().copied().collect()
        };
        for input in &plan.inputs {
            if let Some(index) = key.difference(&input.column_set()).next() {
                let name = &plan.targets[*index].name;
                bail!("{} has no column {name:?}, which is in the key of --merge: name another key with --key", input.source.name);
            }
        }
        let mut kept = key.clone();
        for row in wait(client.query(ALWAYS_IDENTITIES, &[&plan.table])).map_err(explained)? {
            let name: String = row.get(0);
            if plan.fills(&name) && position(&name).is_some_and(|index| kept.insert(index)) {
                notes.push(format!("column {name:?} is GENERATED ALWAYS, so a row with a known key keeps its value"));
            }
        }
        let place = wait(client.query_one(PLACE, &[&plan.table])).map_err(explained)?;
        let schema = quoted(place.get(0));
        let number: String = place.get(1);
        Ok(Merge {
            staging: format!("{schema}.quire_merge_rows_{number}"),
            keys: format!("{schema}.{KEYS}{number}"),
            is_by_primary_key: primary.as_ref() == Some(&key),
            key,
            kept,
        })
    }

    pub(super) fn begin(&self, client: &Client, plan: &Plan) -> Result<()> {
        // Without a unique key, two loads at once could both insert a row. This lock holds up no other writer of rows.
        if !self.is_by_primary_key {
            wait(client.batch_execute(&format!("LOCK TABLE {} IN SHARE UPDATE EXCLUSIVE MODE", plan.table))).map_err(explained)?;
        }
        let loaded: BTreeSet<usize> = plan.inputs.iter().flat_map(Input::all_indexes).collect();
        let definitions = |columns: &BTreeSet<usize>| {
            let targets = columns.iter().map(|index| &plan.targets[*index]);
            targets.map(|target| format!("{} {}", quoted(&target.name), target.sql_type)).collect::<Vec<_>>().join(", ")
        };
        let sql = format!(
            "CREATE TABLE {} ({}); CREATE TABLE {} ({}, PRIMARY KEY ({}))",
            self.staging,
            definitions(&loaded),
            self.keys,
            definitions(&self.key),
            quoted_names(plan, &self.key).join(", ")
        );
        wait(client.batch_execute(&sql)).map_err(explained).context("cannot create the staging tables of --merge")
    }

    /// Returns the statements that move the staged rows into the target. The rows have values for the columns of `input`.
    pub(super) fn move_statements(&self, plan: &Plan, input: &Input) -> String {
        let Merge { staging, keys, .. } = self;
        let key = quoted_names(plan, &self.key);
        let loaded = input.column_set();
        let columns = quoted_names(plan, &loaded);
        let matches: Vec<String> = key.iter().map(|name| format!("known.{name} = loaded.{name}")).collect();
        let values: Vec<String> = columns.iter().map(|name| format!("loaded.{name}")).collect();
        let updated = quoted_names(plan, &(&loaded - &self.kept));
        let assignments: Vec<String> = updated.iter().map(|name| format!("{name} = loaded.{name}")).collect();
        let update =
            if assignments.is_empty() { String::new() } else { format!("WHEN MATCHED THEN UPDATE SET {}", assignments.join(", ")) };
        format!(
            "INSERT INTO {keys} SELECT {} FROM {staging};
             MERGE INTO {} AS known USING {staging} AS loaded ON {} {update}
                 WHEN NOT MATCHED THEN INSERT ({}) OVERRIDING SYSTEM VALUE VALUES ({});
             TRUNCATE {staging}",
            key.join(", "),
            plan.table,
            matches.join(" AND "),
            columns.join(", "),
            values.join(", ")
        )
    }

    pub(super) fn drop_statement(&self) -> String {
        format!("DROP TABLE {}, {}", self.staging, self.keys)
    }
}

fn quoted_names(plan: &Plan, columns: &BTreeSet<usize>) -> Vec<String> {
    columns.iter().map(|index| quoted(&plan.targets[*index].name)).collect()
}

/// Describes an error of the table of keys without naming that table, which the user does not know. Returns `None` for other errors.
pub(super) fn key_error(error: &DbError) -> Option<String> {
    if !error.table()?.starts_with(KEYS) {
        return None;
    }
    if *error.code() == SqlState::NOT_NULL_VIOLATION {
        return Some(format!("the key column {:?} is NULL", error.column()?));
    }
    Some(format!("duplicate key in the input: {} occurs twice", error.detail()?.strip_suffix(" already exists.")?))
}
