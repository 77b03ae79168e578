//! The source's tables, as its catalog describes them. Each partition and each child is a table of its own.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::history::History;
use super::session::{Session, list};
use crate::connect::quoted;

/// An SQL fragment for a FROM clause that yields the user's relations `c` with their schemas `n`.
pub(super) const RELATIONS: &str =
    "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";

/// The source's tables, keyed by their `schema.table` labels.
pub(super) type Tables = BTreeMap<String, Table>;

/// The definition of a source table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) oid: u32,
    /// The table's name in messages and options: `schema.table`, quoted only where SQL requires it.
    pub(super) label: String,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) followed: ReplicatedChanges,
    pub(super) columns: Vec<Column>,
    /// Whether the table is partitioned. It then has no rows of its own, and is stored as excluded.
    #[serde(default)]
    pub(super) is_partitioned: bool,
    /// `None` in the state that an earlier version has stored.
    pub(super) storage: Option<Storage>,
    #[serde(default)]
    pub(super) history: History,
}

/// The details of a table that tell what a change of its definition has done to its rows. Columns are given by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Storage {
    /// The table's `relfilenode`.
    pub(super) file: i64,
    /// A text that changes whenever a column is altered, even to the type that it had.
    pub(super) columns_version: String,
    /// The greatest column number that has been used.
    pub(super) last_column: usize,
    /// Whether the source is PostgreSQL, which keeps the numbers of columns and tells `missing_values`.
    pub(super) is_postgres: bool,
    /// The values that added columns have in the rows from before, except for NULL.
    pub(super) missing_values: BTreeMap<String, String>,
    pub(super) inherited: Vec<String>,
    /// The COLLATE clauses of the columns that have one.
    pub(super) collations: BTreeMap<String, String>,
    /// The expressions of the generated columns.
    pub(super) expressions: BTreeMap<String, String>,
    /// The generated columns that are VIRTUAL.
    pub(super) virtuals: Vec<String>,
    /// The labels of the enums that the columns use, by oid, which a label keeps when it is renamed.
    pub(super) labels: BTreeMap<String, String>,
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

impl Column {
    pub(super) fn has_type_of(&self, other: &Column) -> bool {
        (self.type_oid, self.type_modifier, self.is_generated) == (other.type_oid, other.type_modifier, other.is_generated)
    }
}

impl Table {
    pub(super) fn is_defined_as(&self, other: &Table) -> bool {
        (self.oid, &self.label, self.followed, &self.columns) == (other.oid, &other.label, other.followed, &other.columns)
    }

    pub(super) fn column(&self, number: i16) -> Option<&Column> {
        self.columns.iter().find(|column| column.number == number)
    }

    pub(super) fn missing_value(&self, column: &Column) -> Option<&String> {
        self.storage.as_ref()?.missing_values.get(&column.name)
    }

    pub(super) fn is_inherited(&self, column: &Column) -> bool {
        self.storage.as_ref().is_some_and(|storage| storage.inherited.contains(&column.name))
    }

    pub(super) fn collation(&self, column: &Column) -> &str {
        self.storage.as_ref().and_then(|storage| storage.collations.get(&column.name)).map_or("", String::as_str)
    }

    pub(super) fn expression(&self, column: &Column) -> Option<&String> {
        self.storage.as_ref()?.expressions.get(&column.name)
    }

    /// Returns the GENERATED clause of a column's definition, or an empty text.
    pub(super) fn generation(&self, column: &Column) -> String {
        let is_virtual = self.storage.as_ref().is_some_and(|storage| storage.virtuals.contains(&column.name));
        let kind = if is_virtual { "VIRTUAL" } else { "STORED" };
        self.expression(column).map(|expression| format!(" GENERATED ALWAYS AS ({expression}) {kind}")).unwrap_or_default()
    }

    /// Whether `new`, a later definition of this table, has the column with the same type and collation.
    pub(super) fn keeps_type(&self, was: &Column, new: &Table) -> bool {
        let collates_alike = |now: &Column| self.storage.is_none() || self.collation(was) == new.collation(now);
        new.column(was.number).is_some_and(|now| now.has_type_of(was) && collates_alike(now))
    }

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

/// Erases what TRUNCATE and VACUUM FULL change, so that only DDL makes two readings differ.
pub(super) fn without_files(mut tables: Tables) -> Tables {
    for storage in tables.values_mut().filter_map(|table| table.storage.as_mut()) {
        storage.file = 0;
    }
    tables
}

/// Returns the catalog's [`version`] and its [`tables`].
pub(super) async fn read(source: &Session) -> Result<(String, Tables)> {
    Ok((version(source).await?, tables(source).await?))
}

/// Returns a text that changes when the source gains or loses a definition that the migration follows, other than a column.
async fn version(source: &Session) -> Result<String> {
    let query = format!(
        "WITH own AS (SELECT c.oid AS id, concat_ws(' ', relname, nspname, relowner, relacl, relrowsecurity) AS facts FROM {RELATIONS}),
        spaces AS (SELECT oid AS id FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema')
        SELECT coalesce(md5(string_agg(line, ',' ORDER BY line COLLATE \"C\")), '') FROM (
            SELECT concat_ws(' ', id, facts) FROM own
            UNION ALL SELECT concat_ws(' ', oid, conname, convalidated) FROM pg_constraint JOIN spaces ON id = connamespace
            UNION ALL SELECT concat_ws(' ', oid, md5(prosrc)) FROM pg_proc JOIN spaces ON id = pronamespace
            UNION ALL SELECT concat_ws(' ', oid, typname) FROM pg_type JOIN spaces ON id = typnamespace
            UNION ALL SELECT concat_ws(' ', enumtypid, enumlabel) FROM pg_enum
            UNION ALL SELECT concat_ws(' ', inhrelid, inhparent) FROM pg_inherits JOIN own ON id = inhrelid
            UNION ALL SELECT concat_ws(' ', indexrelid, indisvalid) FROM pg_index JOIN own ON id = indrelid
            UNION ALL SELECT concat_ws(' ', attrelid, attnum) FROM pg_attribute JOIN own ON id = attrelid WHERE attnotnull AND attnum > 0
            UNION ALL SELECT concat_ws(' ', oid, md5(adbin::text)) FROM pg_attrdef JOIN own ON id = adrelid
            UNION ALL SELECT concat_ws(' ', oid, md5(ev_action::text)) FROM pg_rewrite JOIN own ON id = ev_class
            UNION ALL SELECT concat_ws(' ', oid, tgname) FROM pg_trigger JOIN own ON id = tgrelid
            UNION ALL SELECT concat_ws(' ', oid, polname, polqual, polwithcheck) FROM pg_policy JOIN own ON id = polrelid
        ) lines (line)"
    );
    source.value(&query, &[]).await.context("cannot read the source's catalog")
}

/// Reads the definitions of all user tables from the source's catalog.
///
/// A deferrable key is not a replica identity. A key with a generated column is unusable, because its value is not sent; since version 18
/// PostgreSQL refuses to update a published table whose identity has such a column.
pub(super) async fn tables(source: &Session) -> Result<Tables> {
    const LABELS: &str = "(SELECT json_object_agg(oid::text, enumlabel) FROM pg_enum WHERE enumtypid = ANY (s.types))";
    const TYPES: &str = "array_agg(atttypid) || array_agg(typelem) || array_agg(typbasetype)";
    // Quire's catalog has no versions of its rows, no missing values, and no lasting oids of labels.
    let is_postgres = !source.is_quire().await?;
    let (version, missing, labels, types) = if is_postgres {
        ("a.xmin::text", "array_to_string(attmissingval, '')", LABELS, TYPES)
    } else {
        ("relfilenode::text", "NULL::text", "NULL::json", "NULL::text")
    };
    let query = format!(
        "SELECT json_build_object(
            'oid', c.oid::int8, 'label', format('%I.%I', nspname, relname), 'schema', nspname, 'name', relname,
            'is_partitioned', relkind = 'p',
            'storage', json_build_object(
                'file', relfilenode::int8, 'columns_version', coalesce(s.version, ''), 'last_column', relnatts,
                'is_postgres', {is_postgres}, 'missing_values', coalesce(s.missing, '{{}}'::json),
                'inherited', coalesce(s.inherited, '[]'::json), 'collations', coalesce(s.collations, '{{}}'::json),
                'expressions', coalesce(s.expressions, '{{}}'::json), 'virtuals', coalesce(s.virtuals, '[]'::json),
                'labels', coalesce({labels}, '{{}}'::json)),
            'followed', CASE
                WHEN relpersistence <> 'p' OR relkind = 'p' THEN 'Nothing'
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
        LEFT JOIN (
            SELECT attrelid, md5(string_agg(version, ' ' ORDER BY attnum)) AS version, {types} AS types,
                json_object_agg(attname, missing) FILTER (WHERE missing IS NOT NULL) AS missing,
                json_agg(attname ORDER BY attnum) FILTER (WHERE attinhcount > 0) AS inherited,
                json_object_agg(attname, clause) FILTER (WHERE clause IS NOT NULL) AS collations,
                json_object_agg(attname, expression) FILTER (WHERE expression IS NOT NULL) AS expressions,
                json_agg(attname ORDER BY attnum) FILTER (WHERE attgenerated = 'v') AS virtuals
            FROM (
                SELECT attrelid, attnum, attname::text, attinhcount, attgenerated, atttypid, typelem, typbasetype,
                    {version} AS version, {missing} AS missing,
                    CASE WHEN l.oid <> typcollation
                        THEN format(' COLLATE %s.%I', collnamespace::regnamespace, collname) END AS clause,
                    CASE WHEN attgenerated <> '' THEN pg_get_expr(adbin, adrelid) END AS expression
                FROM {RELATIONS} JOIN pg_attribute a ON attrelid = c.oid JOIN pg_type t ON t.oid = atttypid
                    LEFT JOIN pg_collation l ON l.oid = attcollation LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
                WHERE relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped) details
            GROUP BY attrelid) s ON s.attrelid = c.oid
        WHERE relkind IN ('r', 'p') AND NOT (nspname = 'cron' AND relname IN ('job', 'job_run_details', 'job_claim', 'job_home')
            AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron'))"
    );
    let texts: Vec<String> = source.values(&query, &[]).await.context("cannot read the source's catalog")?;
    texts.iter().map(|text| Ok(serde_json::from_str::<Table>(text).map(|table| (table.label.clone(), table))?)).collect()
}
