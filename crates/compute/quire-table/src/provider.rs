//! A table (or its rows as one transaction sees them) as DataFusion's planner sees it.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{ColumnStatistics, Constraint, Constraints, DFSchema, DataFusionError, Result, Statistics};
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_plan::ExecutionPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::SqlError;
use quire_functions::functions::{sql_error, with_in_lists};
use quire_optimizer::{Estimate, OptimizerOptions, TableStatistics};
use quire_scan::{OwnRows, Pushdown, ScanSpec, row_id_field};
use quire_types::{ColumnId, Lsn, RowId, TableDef, TableView};

use crate::foreign::{ForeignPages, ForeignRows, ForeignView};
use crate::indexes::computed_indexes::ComputedIndexes;
use crate::page_reader::PageColumns;
use crate::partition_pruning::PrunablePartition;
use crate::read_set::TableReadSet;
use crate::samples::TestedConditions;
use crate::scan_exec::{ScanEstimate, ScanExec, awaits_value};
use crate::stored_comparisons::with_bare_columns;

/// DataFusion's table provider for one table at one snapshot, with the transaction's own changes.
pub struct QuireTable {
    pub def: Arc<TableDef>,
    schema: SchemaRef,
    pub view: Arc<TableView>,
    pub lsn: Lsn,
    pub own: OwnRows,
    pub source: Arc<PageColumns>,
    constraints: Constraints,
    /// Where scans record what they read, in a SERIALIZABLE transaction.
    pub reads: Option<TableReadSet>,
    statistics: OnceLock<Arc<Statistics>>,
    pub(crate) tested: TestedConditions,
    /// The table's place among the partitions of each ancestor through which it is read, for pruning.
    placed: Vec<PrunablePartition>,
    /// Whether this table is one of several partitions or children that the query reads as a union.
    pub is_one_of_several: bool,
    /// The table's position among all partitions or children that store the rows of the queried table.
    pub place: usize,
    /// Whether the query's constants have excluded other partitions before planning, so that its plan is valid for no other constants.
    pub has_excluded_others: bool,
    /// The error with which a scan fails if the statement has no permit for the table.
    refusal: Option<SqlError>,
    /// The files of a foreign table.
    pub files: Option<Arc<dyn ForeignRows>>,
    /// The source of a foreign table's pages, if `view` has all its files. Otherwise each scan describes the files that it needs.
    pub(crate) foreign_pages: Option<Arc<dyn ForeignPages>>,
}

impl QuireTable {
    /// Marks the table as one of `parts` partitions or children that a query reads, with its bounds for pruning.
    pub fn placed(self, placed: Vec<PrunablePartition>, parts: usize) -> QuireTable {
        QuireTable { placed, is_one_of_several: parts > 1, ..self }
    }

    /// Adds the row ids as one more column, for statements that delete or lock rows.
    pub fn with_row_ids(mut self, column: &str) -> QuireTable {
        let fields = self.schema.fields().iter().map(|f| f.as_ref().clone()).chain([row_id_field().with_name(column)]);
        self.schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        self.statistics = OnceLock::new();
        self
    }

    /// Makes the table's scans record what they read in `reads`, for a SERIALIZABLE transaction.
    pub fn certified(self, reads: Option<TableReadSet>) -> QuireTable {
        QuireTable { reads, ..self }
    }

    pub fn new(def: Arc<TableDef>, view: Arc<TableView>, lsn: Lsn, own: OwnRows, source: Arc<PageColumns>) -> QuireTable {
        let positions = |columns: &[ColumnId]| columns.iter().filter_map(|id| def.columns.iter().position(|c| c.id == *id)).collect();
        let primary = def.primary_key();
        // Rows may share a key that has nulls, which the planner's rules do not allow for.
        let has_nulls = |columns: &[ColumnId]| def.columns.iter().any(|column| column.nullable && columns.contains(&column.id));
        let constraints = def.certain_keys().filter(|&(_, _, columns)| !has_nulls(columns)).map(|(_, _, columns)| {
            if primary == Some(columns) { Constraint::PrimaryKey(positions(columns)) } else { Constraint::Unique(positions(columns)) }
        });
        let constraints = Constraints::new_unverified(constraints.collect());
        QuireTable {
            schema: def.arrow_schema(),
            constraints,
            def,
            view,
            lsn,
            own,
            source,
            reads: None,
            statistics: OnceLock::new(),
            tested: TestedConditions::default(),
            placed: vec![],
            is_one_of_several: false,
            place: 0,
            has_excluded_others: false,
            refusal: None,
            files: None,
            foreign_pages: None,
        }
    }

    /// Creates a foreign table with the files that a transaction has listed.
    pub fn foreign(def: Arc<TableDef>, files: Arc<dyn ForeignRows>, source: Arc<PageColumns>) -> QuireTable {
        let Some(ForeignView { table, view, pages, unique }) = files.whole() else {
            return QuireTable { files: Some(files), ..QuireTable::new(def, Arc::default(), Lsn::default(), OwnRows::default(), source) };
        };
        let constraints = Constraints::new_unverified(unique.into_iter().map(|column| Constraint::PrimaryKey(vec![column])).collect());
        let table = QuireTable::new(table, view, Lsn::default(), OwnRows::default(), source);
        QuireTable { files: Some(files), foreign_pages: Some(pages), constraints, ..table }
    }

    /// Whether a plan for another snapshot of the table serves this one too. A foreign table's keys and order depend on its files.
    pub fn fits_plan_of(&self, other: &QuireTable) -> bool {
        self.files.is_none() || self.has_whole_view() && self.constraints == other.constraints && self.def == other.def
    }

    /// Whether `view` has all of the table's segments, as a cached plan needs. The scans of a foreign table may each choose their own.
    pub fn has_whole_view(&self) -> bool {
        self.files.is_none() || self.foreign_pages.is_some()
    }

    /// Creates a table that the statement has no permit for. Scans fail with `refusal`, but its columns can be described, as CREATE VIEW
    /// does.
    pub fn refused(def: Arc<TableDef>, source: Arc<PageColumns>, refusal: SqlError) -> QuireTable {
        let table = QuireTable::new(def, Arc::default(), Lsn::default(), OwnRows::default(), source);
        QuireTable { refusal: Some(refusal), ..table }
    }
}

impl QuireTable {
    /// Returns the estimated number of rows in the table.
    pub fn row_count(&self) -> u64 {
        self.statistics().num_rows.get_value().copied().unwrap_or_default() as u64
    }

    /// Whether the schema has only the table's columns, and no row id.
    pub fn has_columns_only(&self) -> bool {
        self.schema.fields().len() == self.def.columns.len()
    }

    /// Returns a copy of the table provider that holds no snapshot and no rows.
    pub fn without_rows(&self) -> QuireTable {
        let table = QuireTable::new(self.def.clone(), Arc::default(), Lsn::default(), OwnRows::default(), self.source.clone());
        QuireTable { constraints: self.constraints.clone(), ..table }
    }

    /// Returns a copy of the table with inexact statistics, so that a plan stays valid when its rows change.
    pub fn estimated(&self) -> QuireTable {
        let statistics = OnceLock::from(Arc::new(self.statistics().as_ref().clone().to_inexact()));
        let table = QuireTable::new(self.def.clone(), self.view.clone(), self.lsn, self.own.clone(), self.source.clone());
        QuireTable {
            statistics,
            refusal: self.refusal.clone(),
            files: self.files.clone(),
            foreign_pages: self.foreign_pages.clone(),
            ..table
        }
    }

    /// Returns the table's delta rows, each batch with the id of its first row. Every scan begins here, also that of a cached plan.
    pub async fn delta(&self) -> Result<Vec<(RowId, RecordBatch)>> {
        if let Some(refusal) = &self.refusal {
            return Err(sql_error(refusal.clone()));
        }
        if self.own.truncated {
            return Ok(vec![]);
        }
        let runs = self.source.delta_runs(&self.def, &self.view, self.lsn).await;
        let runs = runs.map_err(|e| DataFusionError::External(Box::new(e)))?;
        Ok(runs.iter().map(|run| (run.first(), run.rows())).collect())
    }

    /// Returns the statistics of the table's rows, computing them once.
    pub(crate) fn statistics(&self) -> Arc<Statistics> {
        let delta = || self.source.delta_at_hand(&self.def, &self.view);
        let make = || match &self.files {
            None => Arc::new(self.source.statistics.of(&self.def, &self.schema, &self.view, &self.own, delta)),
            Some(files) if self.has_columns_only() => files.statistics(),
            Some(files) => Arc::new(Statistics::clone(&files.statistics()).add_column_statistics(ColumnStatistics::new_unknown())),
        };
        self.statistics.get_or_init(make).clone()
    }
}

impl fmt::Debug for QuireTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuireTable").field("name", &self.def.name).field("lsn", &self.lsn).finish_non_exhaustive()
    }
}

/// Supplies the optimizer's rules with table statistics from the manifests, and with partition pruning.
#[derive(Debug)]
pub struct Manifests;

impl TableStatistics for Manifests {
    fn of(&self, table: &dyn TableSource) -> Option<Arc<Statistics>> {
        let table = &table.downcast_ref::<DefaultTableSource>()?.table_provider;
        match table.downcast_ref::<QuireTable>() {
            Some(table) => Some(table.statistics()),
            None => table.statistics().map(Arc::new),
        }
    }

    fn excludes(&self, table: &dyn TableSource, conditions: &[Expr]) -> bool {
        let table = table.downcast_ref::<DefaultTableSource>().and_then(|table| table.table_provider.downcast_ref::<QuireTable>());
        // On an error the partition is scanned.
        let is_excluded = |placed: &PrunablePartition| placed.is_excluded(conditions).unwrap_or(false);
        table.is_some_and(|table| table.placed.iter().any(is_excluded))
    }
}

/// Whether the session's settings let scans cache the results of conditions in lookup tables.
pub(crate) fn tabulated(state: &dyn Session) -> bool {
    state.config_options().extensions.get::<OptimizerOptions>().is_none_or(|options| options.tabulated_conditions)
}

impl QuireTable {
    fn planned_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        async move {
            let delta = self.delta().await?;
            if let Some(reads) = &self.reads {
                Box::pin(self.note_reads(reads, state, projection.map(Vec::as_slice), filters, &delta)).await?;
            }
            let schema = DFSchema::try_from(self.schema.clone())?;
            let mut expected = ScanEstimate { table: self.statistics(), selectivity: 1.0 };
            let filters: Vec<_> = match conjunction(filters.to_vec()) {
                Some(filter) => {
                    let filter = with_bare_columns(filter)?;
                    expected.selectivity = quire_optimizer::selectivity(&filter, &schema, &Estimate::of_table(&expected.table));
                    let filter = with_in_lists(state.create_physical_expr(filter, &schema)?, &self.schema)?;
                    split_conjunction(&filter).into_iter().cloned().collect()
                }
                None => vec![],
            };
            let (view, foreign_pages) = match self.files.as_ref().filter(|_| !self.has_whole_view()) {
                Some(files) => {
                    let known: Vec<_> = filters.iter().filter(|filter| !awaits_value(filter)).cloned().collect();
                    let ForeignView { view, pages, .. } = files.matching(&self.schema, &known).await.map_err(sql_error)?;
                    (view, Some(pages))
                }
                None => (self.view.clone(), self.foreign_pages.clone()),
            };
            let pushdown = state.config().get_extension::<Pushdown>().map(|pushdown| *pushdown).unwrap_or_default();
            let spec = ScanSpec {
                table: self.def.clone(),
                schema: self.schema.clone(),
                view,
                delta,
                own: self.own.clone(),
                projection: projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect()),
                parts: vec![],
                predicates: vec![],
                batch_rows: state.config().batch_size(),
                limit,
                tabulated: tabulated(state),
                ordered: None,
                first: None,
                top: None,
                pushdown: if self.def.is_foreign() { Pushdown::Off } else { pushdown },
                share: None,
            };
            let scan = ScanExec::try_new(spec, filters, self.source.clone(), state.config().target_partitions(), expected)?;
            Ok(Arc::new(scan.reading(foreign_pages).searching(ComputedIndexes::of_session(state, &self.source, &self.def)))
                as Arc<dyn ExecutionPlan>)
        }
        .boxed()
    }
}

impl TableProvider for QuireTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.constraints)
    }

    /// Only the choices of a query's batch size and broadcasts ask here, and need to know nothing of a table without wide columns.
    fn statistics(&self) -> Option<Statistics> {
        let statistics = QuireTable::statistics(self);
        statistics.column_statistics.iter().any(|column| column.byte_size.get_value().is_some()).then(|| Statistics::clone(&statistics))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters
            .iter()
            .map(|f| if f.is_volatile() { TableProviderFilterPushDown::Unsupported } else { TableProviderFilterPushDown::Exact })
            .collect())
    }

    fn scan<'s, 'a, 'b, 'c, 'f>(
        &'s self,
        state: &'a dyn Session,
        projection: Option<&'b Vec<usize>>,
        filters: &'c [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
        'c: 'f,
    {
        self.planned_scan(state, projection, filters, limit)
    }
}
