//! What a load does with the rows that its table has already: keeps them, replaces them, or merges the files into them.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use quire_kit::task::wait;
use tokio_postgres::Client;

use super::args::LoadArgs;
use super::merge::Merge;
use super::plan::Plan;
use crate::connect::explained;

/// Lists the columns of a table's primary key.
const PRIMARY_KEY: &str = "SELECT attname::text FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid
    WHERE conrelid = to_regclass($1::text) AND contype = 'p' AND attnum = ANY (conkey) ORDER BY attnum";
/// Returns a column's type, and whether that is the type `$3`.
const COLUMN_TYPE: &str =
    "SELECT format_type(atttypid, atttypmod), atttypid = $3::text::regtype::oid AND atttypmod = to_regtypemod($3::text)
    FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1::text) AND attname::text = $2::text";
/// Returns another table whose rows a foreign key deletes or changes when rows of this table, or of its partitions, are deleted.
const CHANGED_BY_DELETE: &str = "WITH RECURSIVE
        below (id) AS (SELECT to_regclass($1::text)::oid UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN below ON inhparent = id),
        above (id) AS (SELECT to_regclass($1::text)::oid UNION SELECT inhparent FROM pg_catalog.pg_inherits JOIN above ON inhrelid = id)
    SELECT conrelid::regclass::text FROM pg_catalog.pg_constraint
    WHERE contype = 'f' AND confdeltype IN ('c', 'n', 'd') AND confrelid IN (SELECT id FROM below UNION SELECT id FROM above)
      AND conrelid NOT IN (SELECT id FROM below) LIMIT 1";

pub(super) enum Mode {
    Append,
    Replace,
    Merge(Merge),
}

impl Mode {
    /// A new table has no rows to replace, and its constraints check the key of `--merge`, so rows are only appended to it.
    pub(super) fn new(client: &Client, plan: &Plan, args: &LoadArgs, notes: &mut Vec<String>) -> Result<Mode> {
        if plan.create.is_some() || !args.loads_again() {
            return Ok(Mode::Append);
        }
        let rows = wait(client.query(PRIMARY_KEY, &[&plan.table])).map_err(explained)?;
        let primary_key: Vec<String> = rows.iter().map(|row| row.get(0)).collect();
        check_definition(client, plan, &primary_key)?;
        Ok(if args.merge { Mode::Merge(Merge::new(client, plan, &primary_key, notes)?) } else { Mode::Replace })
    }

    /// Prepares the load's transaction for the rows.
    pub(super) fn begin(&self, client: &Client, plan: &Plan) -> Result<()> {
        match self {
            Mode::Append => Ok(()),
            Mode::Replace => delete_rows(client, &plan.table).context("cannot replace the rows, and nothing was loaded"),
            Mode::Merge(merge) => merge.begin(client, plan).context("nothing was loaded"),
        }
    }

    pub(super) fn merge(&self) -> Option<&Merge> {
        if let Mode::Merge(merge) = self { Some(merge) } else { None }
    }
}

/// Fails unless `--primary-key` and `--type` describe the existing table. They may be given, so that the same command can run again.
fn check_definition(client: &Client, plan: &Plan, primary_key: &[String]) -> Result<()> {
    let table = &plan.table;
    let given: BTreeSet<&String> = plan.given.primary_key.iter().map(|index| &plan.targets[*index].name).collect();
    let actual: BTreeSet<&String> = primary_key.iter().collect();
    ensure!(
        given.is_empty() || given == actual,
        "the table {table} exists, and --primary-key does not name its primary key: leave the option out; --key names the key of --merge"
    );
    for (index, sql_type) in &plan.given.types {
        let name = &plan.targets[*index].name;
        let row = wait(client.query_one(COLUMN_TYPE, &[table, name, sql_type])).map_err(explained)?;
        let actual: String = row.get(0);
        let is_same: bool = row.get(1);
        ensure!(
            is_same,
            "the table {table} exists, and its column {name:?} is {actual}, not {sql_type}: leave --type out, or alter the table"
        );
    }
    Ok(())
}

/// Deletes all rows. Unlike TRUNCATE, DELETE lets readers go on with the old rows until the commit. The lock keeps out other writers, whose
/// rows would stay beside the new ones.
fn delete_rows(client: &Client, table: &str) -> Result<()> {
    wait(client.batch_execute(&format!("LOCK TABLE {table} IN SHARE ROW EXCLUSIVE MODE"))).map_err(explained)?;
    if let Some(row) = wait(client.query_opt(CHANGED_BY_DELETE, &[&table])).map_err(explained)? {
        let other: String = row.get(0);
        bail!("a foreign key would delete or change rows of {other} too: give --merge, or delete the rows yourself");
    }
    wait(client.batch_execute(&format!("DELETE FROM {table}"))).map_err(explained)
}
