//! How tables and indexes were used on this node: `pg_stat_user_tables`, `pg_statio_user_tables`, the same of indexes, and `pg_stat_database`.

use std::sync::Arc;

use arrow::array::Int64Array;
use arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_table::usage::TableUsage;
use quire_types::{Catalog, TableDef, TableId};

use crate::SqlError;
use crate::pg_catalog::functions::udf::{nothing, register_function};
use crate::pg_catalog::monitoring::hidden_rows::has_hidden_rows;
use crate::pg_catalog::rows::{Row, count, figure, oid, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{database_oid, index_oid, schema_name};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    // Catalog rows are rebuilt from each snapshot, so a client that checks `xmin` must see them as changed.
    register_function(context, cell, "quire_catalog_xmin", DataType::Int64, |cell, _, rows| {
        Ok(Arc::new(Int64Array::from_value(i64::from(cell.get().view.lsn.0 as u32), rows)))
    });
    register_function(context, cell, "pg_stat_get_numscans", DataType::Int64, |cell, args, _| {
        let scope = cell.get();
        let seen = VisibleCatalog::of(cell, &scope, &[]);
        let of_tables = tables(&seen, cell).into_iter().map(|row| (row.number("relid"), row.number("seq_scan")));
        let of_indexes = indexes(seen.catalog, cell).into_iter().map(|row| (row.number("indexrelid"), row.number("idx_scan")));
        let scans: std::collections::HashMap<_, _> = of_tables.chain(of_indexes).collect();
        let oids = crate::pg_catalog::functions::udf::oids(&seen, &args[0])?;
        Ok(Arc::new(oids.iter().map(|oid| oid.map(|_| scans.get(&oid).copied().flatten().unwrap_or(0))).collect::<Int64Array>()))
    });
    // Statistics are updated at once and read anew by each statement, so there is nothing to clear or flush.
    for name in ["pg_stat_clear_snapshot", "pg_stat_force_next_flush"] {
        register_function(context, cell, name, DataType::Utf8View, |_, _, rows| Ok(nothing(std::iter::repeat_n(true, rows))));
    }
    register_function(context, cell, "pg_stat_reset", DataType::Utf8View, |cell, _, rows| {
        let catalog = cell.catalog();
        if !catalog.access.is_superuser(cell.identity()?.current) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for function pg_stat_reset"));
        }
        cell.source().usage.forget(|table| catalog.tables.contains_key(&table));
        Ok(nothing(std::iter::repeat_n(true, rows)))
    });
}

fn named(catalog: &Catalog, table: &TableDef) -> Row {
    Row::from([("relid", oid(table.id.0)), ("schemaname", text(schema_name(catalog, table.schema))), ("relname", text(&table.name))])
}

/// Returns a lookup of each table's usage statistics, without the read counts if rows may be hidden from the current role.
fn visible_usage(cell: &ScopeCell) -> impl Fn(TableId) -> TableUsage {
    let hides_reads = has_hidden_rows(cell);
    move |table| {
        let usage = cell.source().usage.of(table);
        if hides_reads { usage.without_reads() } else { usage }
    }
}

/// Returns the number of rows that index scans of a table have fetched.
fn fetched(usage: &TableUsage) -> u64 {
    usage.by_index.iter().map(|(_, scans)| scans.rows).sum()
}

/// Returns the rows of `pg_stat_…_tables` and `pg_statio_…_tables`. Indexes have no pages, and nothing is ever vacuumed or analyzed.
pub(crate) fn tables(seen: &VisibleCatalog<'_>, cell: &ScopeCell) -> Vec<Row> {
    let usage_of = visible_usage(cell);
    let row = |table: &Arc<TableDef>| {
        let (usage, rows) = (usage_of(table.id), seen.view.tables.get(&table.id));
        let mut row = named(seen.catalog, table);
        row.extend(Row::from([
            ("seq_scan", figure(usage.sequential.count)),
            ("seq_tup_read", figure(usage.sequential.rows)),
            ("n_tup_ins", figure(usage.inserted)),
            ("n_tup_upd", figure(usage.updated)),
            ("n_tup_del", figure(usage.deleted)),
            ("n_live_tup", figure(rows.map_or(0, |rows| rows.row_count()))),
            ("n_dead_tup", figure(rows.map_or(0, |rows| rows.deleted.len()))),
            ("heap_blks_read", figure(usage.pages_read)),
            ("heap_blks_hit", figure(usage.pages_hit)),
        ]));
        let never = [
            "n_tup_hot_upd",
            "n_mod_since_analyze",
            "n_ins_since_vacuum",
            "vacuum_count",
            "autovacuum_count",
            "analyze_count",
            "autoanalyze_count",
            "n_tup_newpage_upd",
            "total_vacuum_time",
            "total_autovacuum_time",
            "total_analyze_time",
            "total_autoanalyze_time",
        ];
        never.into_iter().for_each(|column| row.insert(column, figure(0)));
        if table.indexes().next().is_some() {
            let scans = usage.by_index.iter().map(|(_, scans)| scans.count).sum();
            row.extend(Row::from([("idx_scan", figure(scans)), ("idx_tup_fetch", figure(fetched(&usage)))]));
            row.extend(Row::from([("idx_blks_read", figure(0)), ("idx_blks_hit", figure(0))]));
        }
        row
    };
    seen.catalog.tables.values().filter(|table| !table.is_foreign()).map(row).collect()
}

/// Returns the rows of `pg_stat_…_indexes` and `pg_statio_…_indexes`.
pub(crate) fn indexes(catalog: &Catalog, cell: &ScopeCell) -> Vec<Row> {
    let (usage_of, mut rows) = (visible_usage(cell), vec![]);
    for table in catalog.tables.values() {
        let usage = usage_of(table.id);
        for (ordinal, name, _) in table.indexes() {
            let (scans, mut row) = (usage.of_index(name), named(catalog, table));
            row.extend(Row::from([
                ("indexrelid", oid(index_oid(table, ordinal as usize))),
                ("indexrelname", text(name)),
                ("idx_scan", figure(scans.count)),
                ("idx_tup_read", figure(scans.rows)),
                ("idx_tup_fetch", figure(scans.rows)),
                ("idx_blks_read", figure(0)),
                ("idx_blks_hit", figure(0)),
            ]));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `pg_stat_database`: each database's session count, and for the current database the sums over its tables.
pub(crate) fn databases(catalog: &Catalog, cell: &ScopeCell) -> Vec<Row> {
    let sessions = cell.open_sessions().all();
    let usages: Vec<TableUsage> = catalog.tables.keys().copied().map(visible_usage(cell)).collect();
    let sum = |of: fn(&TableUsage) -> u64| figure(usages.iter().map(of).sum());
    let mut rows = vec![];
    for database in catalog.databases.values() {
        let open = sessions.iter().filter(|session| session.database == database.name).count();
        let mut row =
            Row::from([("datid", oid(database_oid(database.id))), ("datname", text(&database.name)), ("numbackends", count(open))]);
        if database.id == catalog.database {
            row.extend(Row::from([
                ("blks_read", sum(|usage| usage.pages_read)),
                ("blks_hit", sum(|usage| usage.pages_hit)),
                ("tup_returned", sum(|usage| usage.sequential.rows + fetched(usage))),
                ("tup_fetched", sum(fetched)),
                ("tup_inserted", sum(|usage| usage.inserted)),
                ("tup_updated", sum(|usage| usage.updated)),
                ("tup_deleted", sum(|usage| usage.deleted)),
            ]));
        }
        rows.push(row);
    }
    rows
}
