//! The source's tables, as its catalog describes them. Each partition and each child is a table of its own.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::session::{Session, list};
use crate::connect::quoted;

/// An SQL fragment for a FROM clause that yields the user's relations `c` with their schemas `n`.
pub(super) const RELATIONS: &str =
    "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";

/// The source's tables, keyed by their `schema.table` labels.
pub(super) type Tables = BTreeMap<String, Table>;

/// The definition of a source table. The table must be copied again when any field changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) oid: u32,
    /// The table's name in messages and options: `schema.table`, quoted only where SQL requires it.
    pub(super) label: String,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) followed: ReplicatedChanges,
    pub(super) columns: Vec<Column>,
}

/// Which changes of a table are replicated to the target before `--finish`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum ReplicatedChanges {
    All,
    /// Only inserts and TRUNCATE are replicated, because the table has no replica identity.
    Inserts,
    /// No changes are replicated. The table is unlogged, or it has no replica identity but a unique index, which inserts without their
    /// deletes would violate.
    Nothing,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    pub(super) name: String,
    /// The column's `attnum`, which distinguishes it from a dropped column of the same name.
    pub(super) number: i16,
    pub(super) type_oid: u32,
    pub(super) type_modifier: i32,
    /// The column's type in SQL syntax.
    pub(super) type_name: String,
    pub(super) is_generated: bool,
    /// Whether the column is part of the unique key by which replicated changes identify their rows.
    pub(super) is_key: bool,
}

impl Table {
    pub(super) fn sql_name(&self) -> String {
        sql_name(&self.schema, &self.name)
    }

    /// Returns the columns whose values are copied and replicated: all but the generated ones, which the target computes.
    pub(super) fn sent(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_generated)
    }

    /// Returns the table's name and its list of non-generated columns, in the syntax of COPY.
    pub(super) fn copy_clause(&self) -> String {
        let columns = list(self.sent().map(|column| quoted(&column.name)));
        if columns.is_empty() { self.sql_name() } else { format!("{} ({columns})", self.sql_name()) }
    }
}

pub(super) fn sql_name(schema: &str, name: &str) -> String {
    format!("{}.{}", quoted(schema), quoted(name))
}

/// Reads the definitions of all user tables from the source's catalog.
///
/// A deferrable key is not a replica identity. A key with a generated column is unusable, because its value is not sent; since version 18
/// PostgreSQL refuses to update a published table whose identity has such a column.
pub(super) async fn tables(source: &Session) -> Result<Tables> {
    let query = format!(
        "SELECT json_build_object(
            'oid', c.oid::int8, 'label', format('%I.%I', nspname, relname), 'schema', nspname, 'name', relname,
            'followed', CASE
                WHEN relpersistence <> 'p' THEN 'Nothing'
                WHEN relreplident <> 'f' AND key IS NOT NULL THEN 'All'
                WHEN relreplident = 'f' AND (generated = '{{}}' OR current_setting('server_version_num')::int < 180000) THEN 'All'
                WHEN EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND (indisunique OR indisexclusion)) THEN 'Nothing'
                ELSE 'Inserts' END,
            'columns', ARRAY(
                SELECT json_build_object(
                    'name', attname, 'number', attnum, 'type_oid', atttypid::int8, 'type_modifier', atttypmod,
                    'type_name', format_type(atttypid, atttypmod), 'is_generated', attgenerated <> '', 'is_key', attnum = ANY (key) IS TRUE)
                FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum))::text
        FROM {RELATIONS}
        CROSS JOIN LATERAL (SELECT ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '')) g (generated)
        LEFT JOIN LATERAL (
            SELECT ARRAY(SELECT k FROM unnest(indkey::int2[]) WITH ORDINALITY u (k, place) WHERE place <= indnkeyatts) FROM pg_index
            WHERE indrelid = c.oid AND indisvalid AND indimmediate
                AND CASE relreplident WHEN 'i' THEN indisreplident WHEN 'n' THEN false ELSE indisprimary END
        ) i (key) ON NOT key && generated
        WHERE relkind = 'r' AND NOT (nspname = 'cron' AND relname IN ('job', 'job_run_details', 'job_claim', 'job_home')
            AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron'))"
    );
    let texts: Vec<String> = source.values(&query, &[]).await.context("cannot read the source's catalog")?;
    texts.iter().map(|text| Ok(serde_json::from_str::<Table>(text).map(|table| (table.label.clone(), table))?)).collect()
}
