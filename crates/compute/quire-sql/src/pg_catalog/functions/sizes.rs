//! The size functions, which count a table's bytes in the log and in segments.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::Int64Type;
use datafusion::common::DataFusionError;
use quire_client::View;
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_segment::{CODE_ROWS_MIN, CodeRun, Footer, RunId};
use quire_table::indexes::run_forms::{Forms, lacking};
use quire_table::permits::Permit;
use quire_table::prewarm::IndexData;
use quire_table::row_places::BLOCK_ROWS;
use quire_types::{Catalog, DatabaseId, Manifest, RequiredPrivilege, Rights, RightsTarget, SegmentMeta, TableDef};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::functions::udf::{argument, text_of};
use crate::pg_catalog::row_cache::{RelationRef, system_relation};
use crate::pg_catalog::server::may_read_all_stats;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::planner::indexes::index_forms::run_forms;
use crate::postgres::oids::database_of_oid;
use crate::transaction::scope::ScopeCell;

/// PostgreSQL's `block_size`.
pub(super) const BLOCK_BYTES: u64 = 8192;

fn table_bytes(view: &View, table: &TableDef) -> u64 {
    view.tables.get(&table.id).map_or(0, |rows| rows.delta_bytes() + rows.segments.bytes())
}

/// Returns a number of blocks that contains the `ctid` of each committed row. A client that copies a table in ranges of `ctid` ends its
/// last range at the table's size, so no size may be smaller.
fn ctid_blocks(view: &View, table: &TableDef) -> u64 {
    view.tables.get(&table.id).filter(|rows| rows.row_count() > 0).map_or(0, |rows| rows.next_row_id.0.div_ceil(BLOCK_ROWS))
}

/// Returns a table's `relpages`.
pub(crate) fn table_blocks(view: &View, table: &TableDef) -> u64 {
    ctid_blocks(view, table).max(table_bytes(view, table) / BLOCK_BYTES)
}

/// Implements `pg_table_size` and `pg_relation_size`. Returns `None` if the oid is not a relation.
pub(super) fn relation_bytes(seen: &VisibleCatalog<'_>, oid: i64) -> Result<Option<i64>, SqlError> {
    match seen.known.relation(seen.catalog, oid) {
        Some(RelationRef::Table(id)) => {
            let Some(table) = seen.catalog.tables.get(&id) else { return Ok(None) };
            let stored = table_bytes(seen.view, table).cast_signed() - run_bytes(seen, table, &|_| true)?;
            Ok(Some(stored.max((ctid_blocks(seen.view, table) * BLOCK_BYTES).cast_signed())))
        }
        Some(RelationRef::Index(id, ordinal)) => {
            let Some(table) = seen.catalog.tables.get(&id) else { return Ok(None) };
            let runs = index_data(seen, table, ordinal)?.runs;
            run_bytes(seen, table, &|run| runs.contains(&run)).map(Some)
        }
        Some(_) => Ok(Some(0)),
        None => Ok(system_relation(oid).map(|_| 0)),
    }
}

/// Returns the runs of a table's index, and the columns that they are made of.
pub(super) fn index_data(seen: &VisibleCatalog<'_>, table: &TableDef, ordinal: usize) -> Result<IndexData, SqlError> {
    let forms = forms_of(seen, table)?;
    let codes = table.constraints.get(ordinal).and_then(|index| CodeRun::of(table, index.kind.index_form()?));
    let own = || forms.iter().filter(|form| form.ordinal as usize == ordinal);
    let runs = own().map(|form| form.id).chain(codes.into_iter().flat_map(|codes| [codes.id, codes.lists_id])).collect();
    let columns = own().flat_map(|form| form.reads.iter().copied()).collect();
    Ok(IndexData { runs, columns })
}

/// Implements `pg_indexes_size`: the bytes of all index data in a table's segments, including that of dropped indexes.
pub(super) fn indexes_bytes(seen: &VisibleCatalog<'_>, oid: i64) -> Result<Option<i64>, SqlError> {
    match seen.known.relation(seen.catalog, oid) {
        Some(RelationRef::Table(id)) => seen.catalog.tables.get(&id).map(|table| run_bytes(seen, table, &|_| true)).transpose(),
        Some(_) => Ok(Some(0)),
        None => Ok(system_relation(oid).map(|_| 0)),
    }
}

/// Implements `pg_total_relation_size`.
pub(super) fn total_bytes(seen: &VisibleCatalog<'_>, oid: i64) -> Result<Option<i64>, SqlError> {
    Ok(relation_bytes(seen, oid)?.zip(indexes_bytes(seen, oid)?).map(|(own, indexes)| own + indexes))
}

fn run_bytes(seen: &VisibleCatalog<'_>, table: &TableDef, counts: &dyn Fn(RunId) -> bool) -> Result<i64, SqlError> {
    let mut bytes = 0;
    each_footer(seen, table, &mut |_, footer| {
        bytes += footer.run_sizes().filter(|(run, _)| counts(*run)).map(|(_, size)| size.cast_signed()).sum::<i64>();
    })?;
    Ok(bytes)
}

/// Implements `quire_unindexed_rows`: counts the rows of the segments that lack the data of an index, and requests that this data be built.
/// Returns `None` if the oid is not a table.
pub(super) fn unindexed_rows(seen: &VisibleCatalog<'_>, oid: i64) -> Result<Option<i64>, SqlError> {
    let Some(RelationRef::Table(id)) = seen.known.relation(seen.catalog, oid) else { return Ok(None) };
    let Some(table) = seen.catalog.tables.get(&id) else { return Ok(None) };
    let (forms, mut waiting) = (forms_of(seen, table)?, 0);
    each_footer(seen, table, &mut |segment, footer| {
        // A segment that is shared from another table is not copied only for its lists.
        let awaits_lists = segment.table == id && !CodeRun::lacking_lists(table, segment, footer).is_empty();
        if awaits_lists || !lacking(&forms, segment, footer).is_empty() || !CodeRun::lacking_codes(table, segment, footer).is_empty() {
            seen.cell.source().runs.missed(id);
            waiting += segment.rows.cast_signed();
        }
    })?;
    Ok(Some(waiting))
}

fn forms_of(seen: &VisibleCatalog<'_>, table: &TableDef) -> Result<Forms, SqlError> {
    let state = seen.cell.state().ok_or_else(|| SqlError::internal("the session is gone"))?;
    run_forms(&state.read(), seen.cell, seen.cell.source(), table)
}

/// Visits the footer of each of a table's segments, unless the table is too small to have index data.
fn each_footer(seen: &VisibleCatalog<'_>, table: &TableDef, visit: &mut dyn FnMut(&SegmentMeta, &Footer)) -> Result<(), SqlError> {
    if seen.view.tables.get(&table.id).is_none_or(|rows| rows.segments.rows() < CODE_ROWS_MIN) {
        return Ok(());
    }
    let source = seen.cell.source();
    let failed = |error: quire_scan::ScanError| datafusion_error(DataFusionError::External(Box::new(error)));
    // This needs no privilege, since it reads no row.
    let rows = quire_kit::threads::wait(source.rows(seen.view, Permit::for_constraint(table))).map_err(failed)?;
    for segment in rows.segments.iter() {
        visit(segment, &*source.footer(segment).map_err(failed)?);
    }
    Ok(())
}

/// Implements `pg_database_size`, of names or oids. The size of another database is NULL for a role that may neither connect to it nor read
/// all statistics.
pub(super) fn database_sizes(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (scope, role, given) = (cell.get(), cell.identity()?.current, argument(args, 0)?);
    let catalog: &Catalog = &scope.catalog;
    // The statement's own view has only the definitions of the session's database.
    let all = quire_kit::threads::wait(cell.source().client.snapshot()).map_err(client_error)?;
    let size = |id: DatabaseId| {
        if id == catalog.database {
            return Some(database_bytes(catalog, &scope.view));
        }
        let need = RequiredPrivilege { role, on: RightsTarget::Database(id), any_of: Rights::CONNECT };
        let is_shown = catalog.databases.contains_key(&id) && (catalog.allows(&need) || may_read_all_stats(cell, catalog));
        is_shown.then(|| database_bytes(&all.catalog.of_database(id), &all))
    };
    if let Some(oids) = given.as_primitive_opt::<Int64Type>() {
        return Ok(Arc::new(oids.iter().map(|oid| size(database_of_oid(oid?)?)).collect::<Int64Array>()));
    }
    let (names, mut sizes) = (text_of(given)?, Vec::<Option<i64>>::new());
    for name in names.as_string::<i32>() {
        let missing = |name: &str| SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"));
        let database = name.map(|name| catalog.database_named(name).ok_or_else(|| missing(name))).transpose()?;
        sizes.push(database.and_then(|database| size(database.id)));
    }
    Ok(Arc::new(Int64Array::from(sizes)))
}

fn database_bytes(catalog: &Catalog, view: &View) -> i64 {
    catalog.tables.values().map(|table| i64::try_from(table_bytes(view, table)).unwrap_or(i64::MAX)).fold(0, i64::saturating_add)
}
