//! The views of the cluster's cumulative statistics: of databases, tables and indexes, and of the parts of PostgreSQL that Quire lacks.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow::array::Int64Array;
use arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;
use quire_kit::task;
use quire_node::cluster::ClusterRequest;
use quire_node::statistics::columns::{self, Columns};
use quire_node::statistics::{STATEMENTS, absent_parts};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::counters::{Counts, Subject};
use quire_types::{Catalog, DatabaseId, TableDef};

use crate::base::errors::client_error;
use crate::pg_catalog::functions::udf::{nothing, oids, register_function};
use crate::pg_catalog::monitoring::hidden_rows::has_hidden_rows;
use crate::pg_catalog::monitoring::resets;
use crate::pg_catalog::rows::{Row, count, figure, int, oid, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{database_oid, index_oid, schema_name};
use crate::postgres::relations;
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    // Catalog rows are rebuilt from each snapshot, so a client that checks `xmin` must see them as changed.
    register_function(context, cell, "quire_catalog_xmin", DataType::Int64, |cell, _, rows| {
        Ok(Arc::new(Int64Array::from_value(i64::from(cell.get().view.lsn.0 as u32), rows)))
    });
    register_function(context, cell, "pg_stat_get_numscans", DataType::Int64, |cell, args, _| {
        task::wait(refresh(cell));
        let scope = cell.get();
        let seen = VisibleCatalog::of(cell, &scope, &[]);
        let of_tables = tables(&seen, cell).into_iter().map(|row| (row.number("relid"), row.number("seq_scan")));
        let of_indexes = indexes(seen.catalog, cell).into_iter().map(|row| (row.number("indexrelid"), row.number("idx_scan")));
        let scans: HashMap<_, _> = of_tables.chain(of_indexes).collect();
        let oids = oids(&seen, &args[0])?;
        Ok(Arc::new(oids.iter().map(|oid| oid.map(|_| scans.get(&oid).copied().flatten().unwrap_or(0))).collect::<Int64Array>()))
    });
    // One exchange with the leader both delivers this node's counts and replaces the sums that the statement has read.
    for name in ["pg_stat_clear_snapshot", "pg_stat_force_next_flush"] {
        register_function(context, cell, name, DataType::Utf8View, |cell, _, rows| {
            task::wait(cell.open_sessions().share_statistics()).map_err(client_error)?;
            Ok(nothing(std::iter::repeat_n(true, rows)))
        });
    }
    resets::register(context, cell);
}

/// Fetches the cluster's sums for the current statement. The client gets a warning if they may be out of date.
pub(super) async fn refresh(cell: &ScopeCell) {
    if let Err(error) = Box::pin(cell.open_sessions().refresh_statistics(cell.moments.statement())).await {
        cell.settings().lock().warn(format!("the statistics of other nodes may be out of date: {error}"));
    }
}

/// Returns a row of a view with 0 in each column of numbers, which is what PostgreSQL shows for what it does not track.
pub(super) fn zeros(view: &str) -> Row {
    let mut row = Row::default();
    // Version 18 has all columns of version 15.
    for column in relations::find_in(PostgresVersion::V18, "pg_catalog", view).iter().flat_map(|relation| &relation.columns) {
        if matches!(column.ty, "int4" | "int8" | "float8" | "numeric") {
            row.insert(column.name, int(0));
        }
    }
    row
}

fn filled(zeros: &Row, columns: Columns) -> Row {
    let mut row = zeros.clone();
    columns.into_iter().for_each(|(name, value)| row.insert(name, value));
    row
}

fn named(catalog: &Catalog, table: &TableDef) -> Row {
    Row::from([("relid", oid(table.id.0)), ("schemaname", text(schema_name(catalog, table.schema))), ("relname", text(&table.name))])
}

fn visible_counts(cell: &ScopeCell, subject: &Subject, hides_reads: bool) -> Counts {
    let counts = cell.open_sessions().statistics.of(subject);
    if hides_reads { columns::without_reads(counts) } else { counts }
}

/// Returns the rows of `pg_stat_…_tables` and `pg_statio_…_tables`.
pub(crate) fn tables(seen: &VisibleCatalog<'_>, cell: &ScopeCell) -> Vec<Row> {
    let hides_reads = has_hidden_rows(cell);
    let zeros = zeros("pg_stat_all_tables");
    let row = |table: &Arc<TableDef>| {
        let counts = visible_counts(cell, &Subject::Table(cell.database(), table.id), hides_reads);
        let rows = seen.view.tables.get(&table.id);
        let mut row = filled(&zeros, columns::of_table(&counts, table.indexes().next().is_some()));
        row.extend(named(seen.catalog, table));
        row.insert("n_live_tup", figure(rows.map_or(0, |rows| rows.row_count())));
        row.insert("n_dead_tup", figure(rows.map_or(0, |rows| rows.deleted.len())));
        row
    };
    seen.catalog.tables.values().filter(|table| !table.is_foreign()).map(row).collect()
}

/// Returns the rows of `pg_stat_…_indexes` and `pg_statio_…_indexes`. The pages that an index scan reads count for its table.
pub(crate) fn indexes(catalog: &Catalog, cell: &ScopeCell) -> Vec<Row> {
    let hides_reads = has_hidden_rows(cell);
    let zeros = zeros("pg_statio_all_indexes");
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for (ordinal, name, _) in table.indexes() {
            let counts = visible_counts(cell, &Subject::Index(cell.database(), table.id, name.to_string()), hides_reads);
            let mut row = filled(&zeros, columns::of_index(&counts));
            row.extend(named(catalog, table));
            row.extend(Row::from([("indexrelid", oid(index_oid(table, ordinal as usize))), ("indexrelname", text(name))]));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `pg_stat_database`, without the counts of reads for the databases in `hiding`. As in PostgreSQL, the first row
/// stands for the objects that belong to no database.
pub(super) async fn databases(cell: &ScopeCell, hiding: BTreeSet<DatabaseId>) -> Vec<Row> {
    let sessions = cell.ask_all(ClusterRequest::Sessions(None)).await.sessions;
    refresh(cell).await;
    let mut open: HashMap<&str, usize> = HashMap::new();
    sessions.iter().for_each(|session| *open.entry(session.database.as_str()).or_default() += 1);
    let zeros = zeros("pg_stat_database");
    let mut rows = vec![filled(&zeros, vec![("datid", oid(0))])];
    for database in cell.catalog().databases.values() {
        let hides_reads = hiding.contains(&database.id) || database.id == cell.database() && has_hidden_rows(cell);
        let mut row = filled(&zeros, columns::of_database(&visible_counts(cell, &Subject::Database(database.id), hides_reads)));
        row.extend(Row::from([("datid", oid(database_oid(database.id))), ("datname", text(&database.name))]));
        row.insert("numbackends", count(open.get(database.name.as_str()).copied().unwrap_or(0)));
        rows.push(row);
    }
    rows
}

/// Returns the rows of a view that has little but zeros here, or `None` for any other view.
pub(super) async fn nearly_zeros(view: &str, cell: &ScopeCell) -> Option<Vec<Row>> {
    let catalog = cell.catalog();
    let mut rows = vec![];
    match view {
        "pg_stat_database_conflicts" => {
            for database in catalog.databases.values() {
                rows.push(vec![("datid", oid(database_oid(database.id))), ("datname", text(&database.name))]);
            }
        }
        "pg_statio_all_sequences" | "pg_statio_user_sequences" => {
            for sequence in catalog.sequences.values() {
                let schema = text(schema_name(&catalog, sequence.schema));
                rows.push(vec![("relid", oid(sequence.id.0)), ("schemaname", schema), ("relname", text(&sequence.name))]);
            }
        }
        "pg_stat_statements_info" => {
            refresh(cell).await;
            rows.push(columns::of_server(&cell.open_sessions().statistics.of(&Subject::Server(STATEMENTS.into()))));
        }
        _ => {
            let version = cell.settings().lock().postgres_version();
            let parts = absent_parts::rows_of(view, version)?;
            refresh(cell).await;
            for part in parts {
                rows.push([part.names, columns::of_server(&cell.open_sessions().statistics.of(&part.subject))].concat());
            }
        }
    }
    let zeros = zeros(view);
    Some(rows.into_iter().map(|columns| filled(&zeros, columns)).collect())
}
