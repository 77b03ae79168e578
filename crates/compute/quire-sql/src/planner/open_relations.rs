//! Opens the tables, sequences, catalogs and ephemeral rows that a query reads, so that lowering never waits.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::execution::SessionState;
use futures::future::join_all;
use quire_binder::tree::{self, Constant, HiddenColumn, Id, KeyCondition, Source, Table};
use quire_operators::errors::datafusion_error;
use quire_table::page_reader::PageColumns;
use quire_table::partition_pruning::{PrunablePartition, add_excluded};
use quire_table::permits::Purpose;
use quire_table::provider::QuireTable;
use quire_types::{Catalog, ROW_ID_FIELD, SqlType, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::constants;
use crate::lower::files;
use crate::lower::query::OpenRelation;
use crate::lower::query::sought_relations::Sought;
use crate::lower::query::survey::Survey;
use crate::planner::catalog_provider::system_schema;
use crate::planner::sequence_relation;
use crate::transaction::locks::row_handles::RowLocker;
use crate::transaction::scope::ScopeCell;

type Providers = Vec<Arc<dyn TableProvider>>;

/// Why a query needs the ids of a table's rows.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum RowIds {
    Unneeded,
    /// Row ids are needed for system columns or row locks.
    Read,
    /// Row ids are needed because the statement changes the rows.
    Changed,
}

/// Opens each stored relation of a query. Relations with the same source share their table providers.
pub(super) async fn open(state: &SessionState, cell: &Arc<ScopeCell>, survey: &Survey) -> Result<HashMap<Id, OpenRelation>, SqlError> {
    let (mut relations, mut opened) = (HashMap::new(), HashMap::<(&Source, RowIds, Option<&Sought>, &[KeyCondition]), Providers>::new());
    let tables = survey.stored.iter().filter_map(|(_, source)| if let Source::Table(table) = source { Some(&table.def.0) } else { None });
    cell.list_foreign(&tables.filter(|table| table.is_foreign()).cloned().collect::<Vec<_>>()).await.map_err(datafusion_error)?;
    for (id, source) in &survey.stored {
        let lock = if let Source::Table(table) = source { table.lock } else { None };
        let reads = |column: HiddenColumn| survey.read.contains(&column.id(*id));
        let row_ids = match reads(HiddenColumn::RowId) {
            true => RowIds::Changed,
            false if lock.is_some() || reads(HiddenColumn::Ctid) || reads(HiddenColumn::Xmin) => RowIds::Read,
            false => RowIds::Unneeded,
        };
        let sought = survey.sought.get(id).and_then(Option::as_ref);
        let conditions: &[KeyCondition] = survey.keyed.get(id).map(Vec::as_slice).unwrap_or_default();
        let providers = match opened.get(&(source, row_ids, sought, conditions)) {
            Some(providers) => providers.clone(),
            None => providers_of(state, cell, source, row_ids, sought, conditions).await?,
        };
        opened.insert((source, row_ids, sought, conditions), providers.clone());
        relations.insert(*id, OpenRelation { providers, locker: lock.map(|lock| RowLocker::new(lock, cell)) });
    }
    if relations.len() > 1 {
        sample_foreign(&relations, survey).await;
    }
    Ok(relations)
}

/// Samples the columns that a query reads of its foreign tables, so that the optimizer can order joins.
async fn sample_foreign(relations: &HashMap<Id, OpenRelation>, survey: &Survey) {
    let mut samples = vec![];
    for (id, relation) in relations {
        if let Some(files) = relation.providers.first().and_then(|provider| provider.downcast_ref::<QuireTable>()?.files.clone()) {
            let columns = survey.places_read(*id);
            samples.push(async move { files.sample(&columns).await });
        }
    }
    // A scan reports the same error if it needs the sampled file.
    for error in join_all(samples).await.into_iter().filter_map(Result::err) {
        tracing::debug!(error = error.message, "a foreign table is planned without a sample");
    }
}

async fn providers_of(
    state: &SessionState,
    cell: &ScopeCell,
    source: &Source,
    row_ids: RowIds,
    sought: Option<&Sought>,
    conditions: &[KeyCondition],
) -> Result<Providers, SqlError> {
    let provider = match source {
        Source::Table(table) => return with_descendants(cell, table, row_ids, conditions).await,
        Source::Sequence(sequence) => Some(sequence_relation::as_relation(cell, sequence).map_err(datafusion_error)?),
        Source::System(schema, name) => {
            let schema = system_schema(state, schema).ok_or_else(|| SqlError::internal("a system schema is gone"))?;
            schema.open(name, sought).await.map_err(datafusion_error)?
        }
        Source::Files(read) => Some(Box::pin(files::open(state, cell, read)).await?),
        Source::Ephemeral(number) => cell.ephemeral.get(*number),
        _ => None,
    };
    Ok(vec![provider.ok_or_else(|| SqlError::internal("a relation of the query is gone"))?])
}

async fn with_descendants(cell: &ScopeCell, table: &Table, row_ids: RowIds, conditions: &[KeyCondition]) -> Result<Providers, SqlError> {
    let (catalog, def) = (cell.catalog(), &table.def.0);
    let purpose = match table.purpose {
        tree::Purpose::Select => Purpose::Select,
        tree::Purpose::Find => Purpose::Find,
        tree::Purpose::Constraint => Purpose::Constraint,
    };
    // Only the rows to change are found in the scope's newer view.
    let keeps_snapshot = purpose == Purpose::Find && row_ids != RowIds::Changed && cell.with(|scope| scope.target_view.is_some());
    let mut providers: Providers = vec![];
    let parts = if table.only || def.has_only_own_rows() { vec![def.clone()] } else { catalog.with_rows(def) };
    let mut excluded = HashSet::new();
    if !conditions.is_empty() {
        let to_array = |constant: &Constant, ty: SqlType| constants::to_value(constant, ty, &TimeContext::unknown()).ok();
        add_excluded(def, conditions, &to_array, &catalog, &cell.source().partitions, &mut excluded)?;
    }
    let mut chosen: Vec<(usize, &Arc<TableDef>)> = parts.iter().enumerate().filter(|(_, part)| !excluded.contains(&part.id)).collect();
    if chosen.is_empty() {
        // One scan stays, to tell the plan cache that others were excluded. The optimizer removes it.
        chosen.extend(parts.first().map(|part| (0, part)));
    }
    let has_excluded_others = chosen.len() < parts.len();
    for (place, part) in chosen {
        let rows =
            if keeps_snapshot { cell.table_as(part.as_ref().clone()).await.map(Some) } else { cell.new_table(part.id, purpose).await };
        let rows = rows.map_err(datafusion_error)?.ok_or_else(|| SqlError::internal(format!("table \"{}\" is gone", part.name)))?;
        let mut rows = rows.placed(placed(part, def, &catalog, cell.source())?, parts.len());
        rows.place = place;
        rows.has_excluded_others = has_excluded_others;
        providers.push(Arc::new(if row_ids == RowIds::Unneeded { rows } else { rows.with_row_ids(ROW_ID_FIELD) }));
    }
    Ok(providers)
}

/// Describes a partition's position under each of its ancestors up to the table `read`, for partition pruning.
fn placed(
    table: &Arc<TableDef>,
    read: &Arc<TableDef>,
    catalog: &Catalog,
    source: &PageColumns,
) -> Result<Vec<PrunablePartition>, SqlError> {
    let (mut found, mut child) = (vec![], table.clone());
    while child.id != read.id && child.is_partition() {
        let Some(parent) = catalog.parents(&child).next().cloned() else { break };
        let partitions = source.partitions.of(&parent, catalog)?;
        let names = |id| Some(table.columns[table.column_index(&parent.column(id)?.name)?].name.clone());
        if let Some(key) = partitions.columns().and_then(|columns| columns.into_iter().map(names).collect()) {
            found.push(PrunablePartition { partitions, child: child.id, key });
        }
        child = parent;
    }
    Ok(found)
}
