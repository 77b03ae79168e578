//! Scans of partitioned and inherited tables: a table's rows together with those of its descendants.
//!
//! To the planner it is a union of scans. So whatever it knows of tables holds for each of them by itself: conditions, statistics, kept plans.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{DFSchema, DataFusionError, Result, ScalarValue, TableReference};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Union, lit, when};
use quire_functions::functions::sql_error;
use quire_scan::{OWN_SEGMENT_ROWS, row_id_field};
use quire_types::{Catalog, ROW_ID_FIELD, SqlType, TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::DATABASE;
use crate::planner::row_security::column_of;
use crate::planner::system_columns::{ROW_PLACE, TABLE_OID};
use crate::table::page_reader::PageColumns;
use crate::table::partition_pruning::Placed;
use crate::table::permits::Purpose;
use crate::table::row_places;
use crate::transaction::scope::ScopeCell;

/// Where a table shows rows of others, ids say in these bits which one has the row: by its place among [`Catalog::with_rows`].
const PLACE_BITS: u32 = 44;

/// The ids of a table's rows among those that are shown with them. The transaction's own keep theirs, which nobody asks for.
fn id_among(id: Expr, place: usize) -> Result<Expr> {
    if place == 0 {
        return Ok(id);
    }
    let moved = id.clone() + lit((place as i64) << PLACE_BITS);
    when(id.clone().lt(lit(OWN_SEGMENT_ROWS as i64)), moved).otherwise(id)
}

/// A column of what is shown: its name in the table, and the one that it is to have.
pub(crate) type ShownColumn = (String, String);

/// What is shown behind the columns.
#[derive(Clone, Copy, Default)]
pub(crate) struct Beside<'a> {
    /// The rows' ids under a name: they say of which table they are ([`id_among`]).
    pub(crate) row_ids: Option<&'a str>,
    /// `tableoid` and `ctid`.
    pub(crate) system: bool,
}

impl Beside<'_> {
    fn fields(self) -> impl Iterator<Item = Field> {
        let system = [SqlType::Oid.field(TABLE_OID, false), SqlType::Tid.field(ROW_PLACE, false)];
        self.row_ids.map(|name| row_id_field().with_name(name)).into_iter().chain(system.into_iter().filter(move |_| self.system))
    }
}

/// The system columns of a table's rows, by a column with their ids.
fn system_columns(table: TableId, ids: Expr) -> [Expr; 2] {
    let note = FieldMetadata::from(SqlType::Oid.field(TABLE_OID, false).metadata());
    let oid = Expr::Literal(ScalarValue::Int64(Some(table.0.into())), Some(note));
    [oid.alias(TABLE_OID), row_places::udf().call(vec![ids]).alias(ROW_PLACE)]
}

/// Rows of a table with their system columns; their ids are in a column, which stays or goes.
pub(crate) fn with_system_columns(
    rows: Arc<dyn TableProvider>,
    table: &TableDef,
    ids: &str,
    keeps_ids: bool,
) -> Result<Arc<dyn TableProvider>> {
    let own = |name: &str| Expr::Column(column_of(&table.name, name));
    let schema = rows.schema();
    let names = schema.fields().iter().map(|field| field.name()).filter(|name| keeps_ids || *name != ids);
    let columns: Vec<Expr> = names.map(|name| own(name)).chain(system_columns(table.id, own(ids))).collect();
    let plan =
        LogicalPlanBuilder::scan(TableReference::bare(table.name.as_str()), provider_as_source(rows), None)?.project(columns)?.build()?;
    Ok(Arc::new(ViewTable::new(plan, None)))
}

impl ScopeCell {
    /// The rows that a table shows, its own included, or `only` those.
    pub(crate) async fn shown_rows(
        &self,
        of: &Arc<TableDef>,
        only: bool,
        columns: &[ShownColumn],
        beside: Beside<'_>,
        purpose: Purpose,
    ) -> Result<LogicalPlan> {
        let catalog = self.catalog();
        let tables = if only { vec![of.clone()] } else { catalog.with_rows(of) };
        let mut inputs = vec![];
        for (place, table) in tables.into_iter().enumerate() {
            inputs.push(Arc::new(self.rows_of_one((&table, place), of, &catalog, columns, beside, purpose).await?));
        }
        match inputs.len() {
            0 => no_rows(of, columns, beside),
            1 => Ok(Arc::unwrap_or_clone(inputs.remove(0))),
            _ => Ok(LogicalPlan::Union(Union::try_new(inputs)?)),
        }
    }

    /// Likewise, all columns as a relation.
    pub(crate) async fn shown_table(
        &self,
        of: &Arc<TableDef>,
        only: bool,
        beside: Beside<'_>,
        purpose: Purpose,
    ) -> Result<Arc<dyn TableProvider>> {
        let columns: Vec<ShownColumn> = of.columns.iter().map(|column| (column.name.clone(), column.name.clone())).collect();
        Ok(Arc::new(ViewTable::new(self.shown_rows(of, only, &columns, beside, purpose).await?, None)))
    }

    async fn rows_of_one(
        &self,
        (table, place): (&Arc<TableDef>, usize),
        shown_in: &Arc<TableDef>,
        catalog: &Catalog,
        columns: &[ShownColumn],
        beside: Beside<'_>,
        purpose: Purpose,
    ) -> Result<LogicalPlan> {
        let gone = || DataFusionError::Internal(format!("table {} is gone", table.name));
        let rows = self.new_table(table.id, purpose).await?.ok_or_else(gone)?;
        let rows = rows.placed(placed(table, shown_in, catalog, self.source()).map_err(sql_error)?);
        let own = |name: &str| Expr::Column(column_of(&table.name, name));
        let ids = beside.row_ids.or(beside.system.then_some(ROW_ID_FIELD));
        let rows = match ids {
            Some(ids) => rows.with_row_ids(ids),
            None => rows,
        };
        let mut last = vec![];
        if let Some(name) = beside.row_ids {
            last.push(id_among(own(name), place)?.alias(name));
        }
        if let Some(ids) = ids.filter(|_| beside.system) {
            last.extend(system_columns(table.id, own(ids)));
        }
        let schema = catalog.schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let name = TableReference::full(DATABASE, schema, table.name.as_str());
        let shown = columns.iter().map(|(name, shown)| own(name).alias(shown)).chain(last);
        LogicalPlanBuilder::scan(name, provider_as_source(Arc::new(rows)), None)?
            .alias(TableReference::bare(table.name.as_str()))?
            .project(shown)?
            .build()
    }
}

fn no_rows(of: &TableDef, columns: &[ShownColumn], beside: Beside<'_>) -> Result<LogicalPlan> {
    let schema = of.arrow_schema();
    let field = |(name, shown): &ShownColumn| schema.field_with_name(name).map(|field| field.clone().with_name(shown));
    let mut fields = columns.iter().map(field).collect::<Result<Vec<_>, _>>()?;
    fields.extend(beside.fields());
    let schema = DFSchema::try_from(Schema::new(fields))?;
    Ok(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::new(schema) }))
}

/// Where a table stands among the partitions of each table above it, up to the one that is read.
fn placed(table: &Arc<TableDef>, read: &Arc<TableDef>, catalog: &Catalog, source: &PageColumns) -> Result<Vec<Placed>, SqlError> {
    let (mut found, mut child) = (vec![], table.clone());
    while child.id != read.id && child.is_partition() {
        let Some(parent) = catalog.parents(&child).next().cloned() else { break };
        let partitions = source.partitions.of(&parent, catalog)?;
        let names = |id| Some(table.columns[table.column_index(&parent.column(id)?.name)?].name.clone());
        if let Some(key) = partitions.columns().and_then(|columns| columns.into_iter().map(names).collect()) {
            found.push(Placed { partitions, child: child.id, key });
        }
        child = parent;
    }
    Ok(found)
}
