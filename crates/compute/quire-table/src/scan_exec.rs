//! The scan as a DataFusion leaf: statistics, filter push-down, partitions.

mod share;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};

use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ColumnStatistics, DataFusionError, Result, Statistics};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation, PushedDown};
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet, Time};
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use futures::{Stream, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_functions::functions::members_contained;
use quire_operators::guarded_operators::Pauses;
use quire_operators::phases::{self, Phase};
use quire_optimizer::{is_recursion, is_shared};
use quire_scan::{
    ColumnSource, FirstRows, KeyRanges, Output, OwnRows, Predicate, Pushdown, RowFinder, Scan, ScanCounters, ScanError, ScanSpec,
    indexes_for, unpruned_share,
};
use quire_types::{ROW_GROUP_ROWS, RowId, TableId, TableView, TopRows};
use quire_walk::Walk;

use crate::foreign::ForeignPages;
use crate::indexes::computed_indexes::ComputedIndexes;
use crate::join_keys::JoinKey;
use crate::provider::QuireTable;
use crate::row_places::by_ids;

/// The name of the scan operator in plans.
pub const SCAN_NAME: &str = "QuireScan";
/// Storage is not asked to filter a scan that is expected to keep more of its rows.
const PUSHED_SELECTIVITY_MAX: f64 = 0.25;

/// The physical operator that scans a table's rows at one LSN, with filters and a projection.
pub struct ScanExec {
    spec: ScanSpec,
    source: Arc<dyn ColumnSource>,
    /// The source of a foreign table's pages, which takes the place of `source`.
    foreign: Option<Arc<dyn ForeignPages>>,
    computed: Option<Arc<ComputedIndexes>>,
    /// Pushed-down conjuncts, over the table's schema.
    filters: Vec<Arc<dyn PhysicalExpr>>,
    /// The build-side keys that hash joins supply to the scan before it reads rows.
    keys: Vec<JoinKey>,
    expected: ScanEstimate,
    statistics: Arc<Statistics>,
    properties: Arc<PlanProperties>,
    counters: Arc<ScanCounters>,
    /// The time that all partitions have spent in the scan, excluding waits for pages.
    elapsed: Time,
    /// The running scan that all partitions share. The first partition creates it.
    running: Mutex<Option<Arc<Scan>>>,
    /// The partitions that have been executed.
    executed: Mutex<HashSet<usize>>,
}

impl ScanExec {
    pub(crate) fn try_new(
        spec: ScanSpec,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        source: Arc<dyn ColumnSource>,
        partitions: usize,
        expected: ScanEstimate,
    ) -> Result<ScanExec> {
        let schema = spec.output_schema()?;
        let mut equivalences = EquivalenceProperties::new(schema.clone());
        if let Some(column) = spec.ordered_by() {
            let ascending = SortOptions { descending: false, nulls_first: false };
            let key = Arc::new(Column::new(schema.field(column).name(), column));
            equivalences.add_ordering([PhysicalSortExpr::new(key, ascending)]);
        }
        let properties = PlanProperties::new(
            equivalences,
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        )
        .with_scheduling_type(SchedulingType::Cooperative);
        Ok(ScanExec {
            statistics: Arc::new(expected.of_output(&spec, !filters.is_empty())),
            expected,
            spec,
            source,
            foreign: None,
            computed: None,
            filters,
            keys: vec![],
            properties: Arc::new(properties),
            counters: Arc::default(),
            elapsed: Time::new(),
            running: Mutex::default(),
            executed: Mutex::default(),
        })
    }

    /// Sets the expression indexes and inverted indexes that the scan may search.
    pub(crate) fn searching(self, computed: Option<Arc<ComputedIndexes>>) -> ScanExec {
        ScanExec { computed, ..self }
    }

    /// Sets the source of the pages, if the table is foreign.
    pub(crate) fn reading(self, foreign: Option<Arc<dyn ForeignPages>>) -> ScanExec {
        ScanExec { foreign, ..self }
    }

    fn pages(&self) -> Arc<dyn ColumnSource> {
        self.foreign.clone().map_or_else(|| self.source.clone(), |foreign| foreign)
    }

    fn finders(&self, filters: &[Arc<dyn PhysicalExpr>]) -> Vec<Arc<dyn RowFinder>> {
        self.computed.as_ref().map_or_else(Vec::new, |computed| computed.finders(filters))
    }

    /// Returns a copy of the scan with additional filters.
    fn with_filters(&self, more: Vec<Arc<dyn PhysicalExpr>>) -> Result<ScanExec> {
        let filtered = self.with(self.spec.clone(), self.filters.iter().cloned().chain(more).collect())?;
        // New properties would have every operator above compute its own again.
        Ok(ScanExec { properties: self.properties.clone(), ..filtered })
    }

    /// Returns a copy of the scan whose partitions ascend by an output column, with equal values in the same partition. Returns `None` if
    /// that is impossible or leaves too little parallelism.
    fn in_order(&self, column: usize) -> Result<Option<ScanExec>> {
        let key = KeyRanges::column_of(&self.spec.table);
        if key.is_none() || self.spec.projection.get(column).copied() != key {
            return Ok(None);
        }
        let ranges = KeyRanges::of(&self.spec, self.pages().as_ref()).map_err(external)?;
        let Some(ranges) = ranges.filter(KeyRanges::are_many) else { return Ok(None) };
        let spec = ScanSpec { ordered: Some(Arc::new(ranges)), ..self.spec.clone() };
        self.with(spec, self.filters.clone()).map(Some)
    }

    /// Returns a copy of the scan that needs only its first `rows` rows in the order of an output column. An index or storage may find
    /// them.
    pub(crate) fn first_rows(&self, column: usize, options: SortOptions, rows: usize) -> Option<ScanExec> {
        let column = *self.spec.projection.get(column).filter(|_| self.spec.ordered.is_none() && self.spec.limit.is_none())?;
        let first = FirstRows::of(&self.spec.table, column, options, rows);
        let top = Some(TopRows { column, descending: options.descending, nulls_first: options.nulls_first, rows });
        Some(ScanExec { spec: ScanSpec { first, top, ..self.spec.clone() }, ..self.anew() })
    }

    /// Returns a copy of the scan whose batches have `factor` times as many rows. Returns `None` unless the scan returns only integers, and
    /// all rows of a table of several row groups.
    pub(crate) fn with_longer_batches(&self, factor: usize) -> Option<ScanExec> {
        let is_whole = self.filters.is_empty() && self.spec.limit.is_none() && self.spec.ordered.is_none();
        let are_integers = self.schema().fields().iter().all(|field| field.data_type().is_signed_integer());
        let longer = || ScanExec { spec: ScanSpec { batch_rows: factor * self.spec.batch_rows, ..self.spec.clone() }, ..self.anew() };
        (is_whole && are_integers && self.rows_expected() > ROW_GROUP_ROWS).then(longer)
    }

    fn with(&self, spec: ScanSpec, filters: Vec<Arc<dyn PhysicalExpr>>) -> Result<ScanExec> {
        let partitions = self.properties.partitioning.partition_count();
        let scan = ScanExec::try_new(spec, filters, self.source.clone(), partitions, self.expected.clone())?;
        Ok(scan.reading(self.foreign.clone()).searching(self.computed.clone()))
    }

    /// Whether the scan has the dynamic filter with this id.
    pub(crate) fn has_filter(&self, filter: u64) -> bool {
        self.filter(filter).is_some()
    }

    fn filter(&self, id: u64) -> Option<&Arc<dyn PhysicalExpr>> {
        self.filters.iter().find(|filter| filter.expression_id() == Some(id))
    }

    /// Returns the table position of the column that is key number `number` of a join's dynamic filter.
    fn key_column(&self, filter: u64, number: usize) -> Option<usize> {
        let name = self.filter(filter)?.children().get(number)?.downcast_ref::<Column>()?.name();
        self.spec.schema.index_of(name).ok()
    }

    /// Returns the minimum and maximum of the scanned column for a join key, if it is an integer or date of the type `data_type`.
    pub(crate) fn key_bounds(&self, filter: u64, number: usize, data_type: &DataType) -> Option<(i64, i64)> {
        let column = self.key_column(filter, number)?;
        let is_whole = matches!(data_type, DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32);
        if !is_whole || self.spec.schema.field(column).data_type() != data_type {
            return None;
        }
        self.spec.bounds(column).map(|(min, max, _)| (min, max))
    }

    /// Returns a copy of the scan that skips rows without one of these join keys, once the keys are known. Its filters would remove those
    /// rows anyway.
    pub fn with_keys(&self, keys: &[JoinKey]) -> ScanExec {
        ScanExec { keys: self.keys.iter().chain(keys).cloned().collect(), ..self.anew() }
    }

    /// Returns a copy of the scan for another snapshot of the table, with filters of the same shape as its own.
    pub fn over(&self, table: &QuireTable, delta: Vec<(RowId, RecordBatch)>, filters: Vec<Arc<dyn PhysicalExpr>>) -> ScanExec {
        let spec = ScanSpec { view: table.view.clone(), delta, own: table.own.clone(), ..self.spec.clone() };
        let expected = ScanEstimate { table: table.statistics(), ..self.expected };
        let statistics = Arc::new(expected.of_output(&spec, !filters.is_empty()));
        ScanExec { spec, filters, expected, statistics, foreign: table.foreign_pages.clone(), ..self.anew() }
    }

    /// Returns a copy of the scan with other filters of the same shape as its own.
    pub fn filtered_by(&self, filters: Vec<Arc<dyn PhysicalExpr>>) -> ScanExec {
        ScanExec { filters, ..self.anew() }
    }

    /// Returns a copy of the scan without a snapshot or statistics, for the plan cache.
    pub fn without_rows(&self) -> ScanExec {
        let spec = ScanSpec { view: Arc::default(), delta: vec![], own: OwnRows::default(), ..self.spec.clone() };
        let statistics = Arc::new(Statistics::new_unknown(&self.schema()));
        let expected = ScanEstimate { table: Arc::new(Statistics::new_unknown(&self.spec.schema)), ..self.expected };
        ScanExec { spec, expected, statistics, foreign: None, ..self.anew() }
    }

    /// Returns a copy of the scan with its run-time state reset.
    fn anew(&self) -> ScanExec {
        ScanExec {
            spec: self.spec.clone(),
            source: self.source.clone(),
            foreign: self.foreign.clone(),
            computed: self.computed.clone(),
            filters: self.filters.clone(),
            keys: self.keys.clone(),
            expected: self.expected.clone(),
            statistics: self.statistics.clone(),
            properties: self.properties.clone(),
            counters: Arc::default(),
            elapsed: Time::new(),
            running: Mutex::default(),
            executed: Mutex::default(),
        }
    }

    /// Whether the scan returns a document column, whose parts may be cached separately.
    pub(crate) fn returns_documents(&self) -> bool {
        let column = |position: &usize| self.spec.table.columns.get(*position);
        self.spec.projection.iter().filter_map(column).any(|column| column.ty.is_document())
    }

    /// Returns a copy of the scan that outputs the values which `exprs` extract from JSON documents, and `exprs` rewritten to read those
    /// outputs. Returns `None` if they extract nothing.
    #[allow(clippy::type_complexity)]
    pub(crate) fn giving_parts(&self, exprs: &[Arc<dyn PhysicalExpr>]) -> Result<Option<(ScanExec, Vec<Arc<dyn PhysicalExpr>>)>> {
        let Some((spec, exprs)) = self.spec.giving_parts(exprs, self.pages().as_ref())? else { return Ok(None) };
        let scan = ScanExec { keys: self.keys.clone(), ..self.with(spec, self.filters.clone())? };
        Ok(Some((scan, exprs)))
    }

    /// Returns the id of the scanned table.
    pub fn table(&self) -> TableId {
        self.spec.table.id
    }

    pub fn table_name(&self) -> &str {
        &self.spec.table.name
    }

    /// Returns the names of the indexes by which the scan may find rows, in the order in which it tries them.
    pub fn indexes(&self) -> Vec<String> {
        let finders = self.finders(&self.filters);
        let mut indexes: Vec<String> = finders.iter().map(|finder| finder.index().to_string()).collect();
        indexes.extend(indexes_for(&self.filters, &self.spec.table));
        indexes.extend(self.spec.first.iter().map(|first| first.index.clone()));
        indexes.dedup();
        indexes
    }

    /// Estimates how many of the table's rows the scan's filters remove.
    pub fn rows_left_out(&self) -> usize {
        let rows = self.expected.table.num_rows.get_value().copied().unwrap_or(0);
        (rows as f64 * (1.0 - self.expected.selectivity)) as usize
    }

    /// Estimates how many rows the scan returns.
    pub fn rows_expected(&self) -> usize {
        let rows = self.statistics.num_rows.get_value().copied().unwrap_or(0);
        self.spec.first.as_ref().map_or(rows, |first| rows.min(first.rows))
    }

    /// Estimates how many rows the scan examines.
    pub fn rows_read(&self) -> usize {
        self.rows_expected() + if self.indexes().is_empty() { self.rows_left_out() } else { 0 }
    }

    /// Estimates how many rows the scan reads, allowing for row group pruning and for index lookups by join keys. Slower but more accurate
    /// than `rows_read`. `few_keys` has the ids of the dynamic filters of joins with few keys, each with its number of keys.
    pub fn rows_read_closely(&self, few_keys: &[(u64, usize)]) -> usize {
        let rows = self.rows_read();
        let found_by_index = |(filter, keys): &(u64, usize)| {
            let column = self.key_column(*filter, 0)?;
            let id = self.spec.table.columns.get(column)?.id;
            let distinct = *self.expected.table.column_statistics.get(column)?.distinct_count.get_value()?;
            self.spec.table.indexes().any(|(_, _, key)| key.first() == Some(&id)).then(|| rows.div_ceil(distinct.max(1)) * keys)
        };
        if let Some(found) = few_keys.iter().filter_map(found_by_index).min() {
            return found.min(rows);
        }
        // An error in a filter is for the scan to report.
        let unpruned = || unpruned_share(&self.spec, &Vec::from_iter(self.filters.iter().map(by_ids))).ok();
        let share = if rows > ROW_GROUP_ROWS && !self.awaits_value() { unpruned() } else { None };
        ((rows as f64 * share.unwrap_or(1.0)) as usize).max(self.rows_expected())
    }

    /// Whether a hash join supplies the scan with its build-side keys.
    pub fn has_join_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the scan's filters, and the table schema that they refer to.
    pub fn filters(&self) -> (&[Arc<dyn PhysicalExpr>], &SchemaRef) {
        (&self.filters, &self.spec.schema)
    }

    /// Builds the scan's predicates: one for each filter, and one for each column of a join filter on several columns.
    fn predicates(&self, all: &[Arc<dyn PhysicalExpr>]) -> Result<Vec<Predicate>> {
        let whole =
            |filter: &Arc<dyn PhysicalExpr>| self.keys.iter().find(|key| key.columns == 1 && filter.expression_id() == Some(key.filter));
        let mut filters = Vec::with_capacity(all.len());
        for filter in all {
            match members_contained(filter, &self.spec.schema)? {
                Some(members) => filters.extend(members),
                None => filters.push(filter.clone()),
            }
        }
        let of_filters = filters.iter().map(|filter| {
            let predicate = Predicate::new(filter.clone(), &self.spec.schema)?;
            Ok(match whole(filter) {
                Some(key) => predicate.with_keys(key.keys.clone()),
                None => predicate,
            })
        });
        let of_columns = self.keys.iter().filter(|key| key.columns > 1).filter_map(|key| {
            let column = self.key_column(key.filter, key.number)?;
            Some(Predicate::of_keys(column, key.keys.clone(), &self.spec.schema))
        });
        of_filters.chain(of_columns).collect()
    }

    /// Whether a filter uses the value of a scalar subquery, and so cannot be applied before that has run.
    fn awaits_value(&self) -> bool {
        self.filters.iter().any(awaits_value)
    }

    fn rows(&self, partition: usize, output: Output) -> Result<SendableRecordBatchStream> {
        // A partition cannot be read twice. A nested loop join executes its left side again when that does not fit in memory, and the
        // operators in between may not support that either.
        if !self.executed.lock().insert(partition) {
            let table = &self.spec.table.name;
            return Err(DataFusionError::ResourcesExhausted(format!("a join keeps rows of \"{table}\" in memory that do not fit")));
        }
        let scan = self.scan()?;
        let mut rows = Box::pin(scan.partition(output).map_err(external));
        scan.begin().map_err(external)?;
        let elapsed = self.elapsed.clone();
        let (mut pauses, mut reading) = (Pauses::default(), None::<phases::InPhase>);
        let timed = stream::poll_fn(move |context| {
            drop(reading.take());
            if let Err(error) = ready!(pauses.poll(context)) {
                return Poll::Ready(Some(Err(error)));
            }
            let _timer = elapsed.timer();
            let given = rows.as_mut().poll_next(context);
            pauses.note(&given);
            // A scan waits only for data, which tasks of its own may be fetching.
            if given.is_pending() {
                reading = phases::enter(Phase::PageReads);
            }
            given
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), timed)))
    }

    fn scan(&self) -> Result<Arc<Scan>> {
        let mut running = self.running.lock();
        if let Some(scan) = &*running {
            return Ok(scan.clone());
        }
        let mut spec = self.spec.clone();
        if spec.pushdown == Pushdown::Auto && spec.top.is_none() && self.expected.selectivity > PUSHED_SELECTIVITY_MAX {
            spec.pushdown = Pushdown::Off;
        }
        let filters: Vec<_> = self.filters.iter().map(by_ids).collect();
        spec.predicates = self.predicates(&filters)?;
        let finders = self.finders(&filters);
        let scan = Scan::new(spec, filters, finders, self.pages(), self.counters.clone()).map_err(external)?;
        *running = Some(scan.clone());
        Ok(scan)
    }
}

/// Whether a filter uses the value of a scalar subquery.
pub(crate) fn awaits_value(filter: &Arc<dyn PhysicalExpr>) -> bool {
    filter.exists(|expr: &Arc<dyn PhysicalExpr>| Ok(expr.is::<ScalarSubqueryExpr>())).unwrap_or(true)
}

/// Starts the first reads of the scans that would otherwise wait for a plan's scalar subqueries, since storage may be far away.
pub fn begin_scans(plan: &Arc<dyn ExecutionPlan>) -> Result<()> {
    match plan.downcast_ref::<ScalarSubqueryExec>() {
        Some(waiting) => {
            waiting.subqueries().iter().try_for_each(|subquery| begin_all(&subquery.plan))?;
            begin_all(waiting.input())
        }
        None => plan.children().into_iter().try_for_each(begin_scans),
    }
}

fn begin_all(plan: &Arc<dyn ExecutionPlan>) -> Result<()> {
    match plan.downcast_ref::<ScanExec>() {
        Some(scan) if !scan.awaits_value() => scan.scan()?.begin().map_err(external),
        // Its iterations run copies of the plan; of what is shared, one place's copy runs.
        _ if is_recursion(plan.as_ref()) || is_shared(plan.as_ref()) => Ok(()),
        _ => plan.children().into_iter().try_for_each(begin_all),
    }
}

/// Returns the number of rows that a plan's scans have examined so far.
pub fn rows_scanned(plan: &Arc<dyn ExecutionPlan>) -> u64 {
    match plan.downcast_ref::<ScanExec>() {
        Some(scan) => scan.counters.rows_scanned.load(Ordering::Relaxed),
        None => plan.children().into_iter().map(rows_scanned).sum(),
    }
}

/// Returns a copy of a scan that is ordered by an output column, for the rule that groups sorted input. Returns `None` if that is
/// impossible.
pub fn scan_in_order(plan: &dyn ExecutionPlan, column: usize) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(scan) = plan.downcast_ref::<ScanExec>() else { return Ok(None) };
    Ok(scan.in_order(column)?.map(|scan| Arc::new(scan) as Arc<dyn ExecutionPlan>))
}

/// Starts one partition of a scan that may return columns still packed (as narrow integers or dictionary codes). Returns `None` if `plan`
/// is not a scan.
pub(crate) fn packed_rows(plan: &dyn ExecutionPlan, partition: usize) -> Option<Result<SendableRecordBatchStream>> {
    plan.downcast_ref::<ScanExec>().map(|scan| scan.rows(partition, Output::Packed))
}

/// Whether both operators are scans that return the same rows in the same partitions.
pub fn same_scan(a: &dyn ExecutionPlan, b: &dyn ExecutionPlan) -> bool {
    let (Some(a), Some(b)) = (a.downcast_ref::<ScanExec>(), b.downcast_ref::<ScanExec>()) else { return false };
    let (of_a, of_b) = (&a.spec, &b.spec);
    let empty = |view: &TableView| view.segments.is_empty() && view.delta.is_empty();
    // The delta's rows come from the view.
    let same_view = Arc::ptr_eq(&of_a.view, &of_b.view) || (empty(&of_a.view) && empty(&of_b.view));
    same_view
        && Arc::ptr_eq(&a.source, &b.source)
        && of_a.table == of_b.table
        && of_a.schema == of_b.schema
        && same_own(&of_a.own, &of_b.own)
        && of_a.projection == of_b.projection
        && of_a.parts.is_empty()
        && of_b.parts.is_empty()
        && of_a.limit == of_b.limit
        && of_a.share == of_b.share
        && of_a.ordered.is_some() == of_b.ordered.is_some()
        && of_a.batch_rows == of_b.batch_rows
        && a.filters == b.filters
        && a.properties.partitioning.partition_count() == b.properties.partitioning.partition_count()
}

/// Whether two sets of a transaction's own rows are identical. Compares addresses, since rows are written once.
fn same_own(a: &OwnRows, b: &OwnRows) -> bool {
    let same_batch = |a: &RecordBatch, b: &RecordBatch| {
        let same_shape = a.num_columns() == b.num_columns() && a.num_rows() == b.num_rows();
        same_shape && a.columns().iter().zip(b.columns()).all(|(a, b)| Arc::ptr_eq(a, b))
    };
    a.truncated == b.truncated
        && a.used_up == b.used_up
        && a.batches.rows() == b.batches.rows()
        && a.batches.iter().zip(b.batches.iter()).all(|(a, b)| same_batch(a, b))
        && a.segments.len() == b.segments.len()
        && a.segments.iter().zip(&b.segments).all(|(a, b)| Arc::ptr_eq(a, b))
        && a.deleted == b.deleted
}

fn external(error: ScanError) -> DataFusionError {
    match error {
        ScanError::Expression(error) => error,
        ScanError::Arrow(error) => DataFusionError::ArrowError(Box::new(error), None),
        other => DataFusionError::External(Box::new(other)),
    }
}

/// The planner's estimates for a scan: the table's statistics and the filters' selectivity.
#[derive(Clone)]
pub(crate) struct ScanEstimate {
    /// The table's statistics, with a column for each field of the scan's schema.
    pub(crate) table: Arc<Statistics>,
    /// The estimated fraction of rows, from 0 to 1, that pass the filters.
    pub(crate) selectivity: f64,
}

impl ScanEstimate {
    /// Returns the statistics of the scan's output. They are exact only without filters and a limit.
    fn of_output(&self, spec: &ScanSpec, filtered: bool) -> Statistics {
        let whole = self.table.num_rows.get_value().copied().unwrap_or(0);
        let kept = if filtered { (whole as f64 * self.selectivity).ceil() as usize } else { whole };
        let rows = spec.limit.map_or(kept, |limit| kept.min(limit));
        let partial = filtered || spec.limit.is_some();
        let num_rows = if partial { Precision::Inexact(rows) } else { self.table.num_rows };
        let column = |index: &usize| {
            let column = self.table.column_statistics.get(*index).cloned().unwrap_or_else(ColumnStatistics::new_unknown);
            let mut column = if partial { column.to_inexact() } else { column };
            column.distinct_count = column.distinct_count.map(|distinct| distinct.min(rows));
            column.null_count = column.null_count.map(|nulls| nulls.min(rows));
            column
        };
        Statistics { num_rows, total_byte_size: Precision::Absent, column_statistics: spec.projection.iter().map(column).collect() }
    }
}

impl fmt::Debug for ScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScanExec").field("table", &self.spec.table.name).finish_non_exhaustive()
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns: Vec<String> = self.spec.projection.iter().map(|&i| self.spec.shown(i)).collect();
        write!(f, "QuireScan: table={}, columns=[{}]", self.spec.table.name, columns.join(", "))?;
        if !self.filters.is_empty() {
            let filters: Vec<String> = self.filters.iter().map(ToString::to_string).collect();
            write!(f, ", filters=[{}]", filters.join(", "))?;
        }
        let indexes = self.indexes();
        if !indexes.is_empty() {
            write!(f, ", index=[{}]", indexes.join(", "))?;
        }
        if let Some(column) = self.spec.ordered_by() {
            write!(f, ", ordered_by=[{}]", columns[column])?;
        }
        if let Some(first) = &self.spec.first {
            write!(f, ", first={}", first.rows)?;
        }
        if let Some(limit) = self.spec.limit {
            write!(f, ", limit={limit}")?;
        }
        write!(f, ", segments={}, delta_batches={}", self.spec.view.segments.len(), self.spec.view.delta.len())
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &str {
        SCAN_NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn schema(&self) -> SchemaRef {
        self.properties.eq_properties.schema().clone()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(self.with_filters(vec![])?))
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        for filter in &self.filters {
            if f(filter)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, _context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.rows(partition, Output::Unpacked)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let set = ExecutionPlanMetricsSet::new();
        for (name, value) in self.counters.all() {
            let count: Count = MetricBuilder::new(&set).global_counter(name);
            count.add(value as usize);
        }
        MetricBuilder::new(&set).elapsed_compute(0).add(&self.elapsed);
        Some(set.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        // Partitions take work from one queue: what one of them will give is not known beforehand.
        Ok(match args.partition() {
            None => self.statistics.clone(),
            Some(_) => Arc::new(Statistics::new_unknown(&self.schema())),
        })
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        // The limit is one for all partitions and takes what comes first, which in order need not be the first rows.
        if self.spec.ordered.is_some() {
            return None;
        }
        let spec = ScanSpec { limit, ..self.spec.clone() };
        self.with(spec, self.filters.clone()).ok().map(|exec| Arc::new(exec) as _)
    }

    fn fetch(&self) -> Option<usize> {
        self.spec.limit
    }

    fn handle_child_pushdown_result(
        &self,
        _phase: FilterPushdownPhase,
        child: ChildPushdownResult,
        _config: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        // Everything is accepted: the scan evaluates each filter on every row it gives.
        let filters: Vec<Arc<dyn PhysicalExpr>> =
            child.parent_filters.iter().flat_map(|f| split_conjunction(&f.filter).into_iter().cloned()).collect();
        let verdict = FilterPushdownPropagation::with_parent_pushdown_result(vec![PushedDown::Yes; child.parent_filters.len()]);
        if filters.is_empty() {
            return Ok(verdict);
        }
        Ok(verdict.with_updated_node(Arc::new(self.with_filters(filters)?)))
    }
}
