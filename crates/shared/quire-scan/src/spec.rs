//! `ScanSpec`: the rows, columns and predicates of a scan.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_common::cast::as_boolean_array;
use datafusion_common::tree_node::TreeNode;
use datafusion_physical_expr::expressions::{Column, lit};
use datafusion_physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion_physical_expr::{DynamicFilterTracking, PhysicalExpr, ScalarFunctionExpr};
use datafusion_physical_expr_common::physical_expr::snapshot_generation;
use parking_lot::Mutex;
use quire_types::{Datum, RowId, RowSet, SegmentId, SegmentMeta, TableDef, TableView, TopRows};

use crate::like::with_patterns;
use crate::{BuildKeys, FirstRows, KeyRanges, OwnBatches, Part};

/// Rows that the session's own transaction has written and not committed.
#[derive(Clone, Debug, Default)]
pub struct OwnRows {
    /// Whether the transaction has truncated the table, so that no committed row is visible.
    pub truncated: bool,
    /// The uncommitted batches, in the table's schema.
    pub batches: OwnBatches,
    /// The number of row ids that the transaction used before those of `batches`. No id is used twice.
    pub used_up: u64,
    /// The transaction's segments that are uploaded but not yet in the manifest. Their row ids begin at [`OWN_SEGMENT_ROWS`].
    pub segments: Vec<Arc<SegmentMeta>>,
    /// The ids of the rows that the transaction has deleted, whether committed or its own.
    pub deleted: RowSet,
}

/// The first temporary row id of a transaction's own segments, used until the log assigns real ids.
pub const OWN_SEGMENT_ROWS: u64 = 1 << 61;
/// The first temporary row id for the rows that a transaction has inserted and holds in memory. Ids run consecutively over all its batches,
/// including earlier ones ([`OwnRows::used_up`]).
pub const OWN_BATCH_ROWS: u64 = 1 << 62;

/// Returns the Arrow field of the row id column: Int64, never NULL.
pub fn row_id_field() -> Field {
    Field::new(quire_types::ROW_ID_FIELD, DataType::Int64, false)
}

/// The specification of a table scan: its rows, output columns, predicates and options.
#[derive(Clone, Debug)]
pub struct ScanSpec {
    /// The definition of the scanned table.
    pub table: Arc<TableDef>,
    /// The table's Arrow schema, [`TableDef::arrow_schema`]. For statements that delete rows, [`row_id_field`] follows the columns.
    pub schema: SchemaRef,
    /// The table's committed rows in the snapshot.
    pub view: Arc<TableView>,
    /// The table's delta batches in its schema, each with the id of its first row. The other rows' ids follow without a gap.
    pub delta: Vec<(RowId, RecordBatch)>,
    /// The uncommitted changes of the scanning transaction.
    pub own: OwnRows,
    /// The output columns, as positions in the table. The position after the last column is the row id, if `schema` has it, and later
    /// positions are the values extracted from JSON documents (`parts`).
    pub projection: Vec<usize>,
    /// The virtual columns that are extracted from JSON documents.
    pub parts: Vec<Part>,
    /// The predicates that every returned row must satisfy.
    pub predicates: Vec<Predicate>,
    /// The most rows in an output batch.
    pub batch_rows: usize,
    /// The number of rows after which the scan stops.
    pub limit: Option<usize>,
    /// Whether costly predicates on an integer column are answered from lookup tables, or once for a run of equal values. The results are
    /// the same.
    pub tabulated: bool,
    /// If set, the key ranges by which each stream returns its rows in ascending key order, with no key in two streams.
    pub ordered: Option<Arc<KeyRanges>>,
    /// If set, the scan needs only the first rows in the order of an indexed column. Never combined with `ordered` or `limit`.
    pub first: Option<FirstRows>,
    /// If set, storage needs to send only the first rows in the order of a column, which needs no index. The column is a position in the
    /// table.
    pub top: Option<TopRows>,
    /// The policy for letting storage filter row groups.
    pub pushdown: Pushdown,
    /// In a distributed scan, the row groups of `view` that this node reads, by segment and ordinal. With `ordered`, each stands for the
    /// key range that it begins: see [`KeyRanges::share`].
    pub share: Option<Arc<HashSet<(SegmentId, usize)>>>,
}

/// The policy for when storage filters a row group instead of sending its pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Pushdown {
    /// Storage never filters; the scan always reads pages.
    #[default]
    Off,
    /// A filter is pushed down to storage nodes for large pages that are needed for the first time, for as long as few rows match.
    Auto,
    /// Storage filters whenever it can.
    Always,
}

/// The prefix of the names of user-defined functions in a plan.
const USER_FUNCTION: &str = "function:";

/// One conjunct of a scan's filter, evaluated on only the columns that it reads.
#[derive(Clone, Debug)]
pub struct Predicate {
    /// The predicate's expression. Its column indexes refer to `columns`.
    pub expr: Arc<dyn PhysicalExpr>,
    /// The positions in the table of the columns that the predicate reads.
    pub columns: Vec<usize>,
    /// The schema of just the columns that the predicate reads.
    pub schema: SchemaRef,
    /// The bitmap of a join's build keys, which answers all or part of the predicate faster.
    keys: Option<Arc<BuildKeys>>,
    /// Whether the predicate is true for a NULL key, with the version number of the runtime filter for which that was computed.
    on_null: Arc<Mutex<Option<(u64, bool)>>>,
    cost: u32,
    /// Whether the predicate is the runtime filter of a join or TopK. That operator checks each row again, so the scan may skip the
    /// predicate.
    dynamic: bool,
    /// Whether the predicate calls a user-defined function, which may not terminate on a filtered row, for example by recursion. Such a
    /// predicate is evaluated last, on the surviving rows only.
    pub(crate) calls_user_function: bool,
}

impl Predicate {
    /// Creates a predicate from an expression over the table's columns, which are matched by name.
    pub fn new(expr: Arc<dyn PhysicalExpr>, table: &Schema) -> Result<Predicate> {
        let mut columns = collect_columns(&expr).iter().map(|c| table.index_of(c.name())).collect::<Result<Vec<_>, _>>()?;
        columns.sort_unstable();
        columns.dedup();
        let schema = Arc::new(table.project(&columns)?);
        let expr = reassign_expr_columns(expr, &schema)?;
        let dynamic = is_dynamic(&expr);
        let expr = match dynamic {
            // The filter's bounds order arrays differently from the comparison here, in which NULL is the last item.
            true if schema.fields().iter().any(|field| field.data_type().is_nested()) => lit(true),
            true => expr,
            false => with_patterns(expr)?,
        };
        let width = schema.fields().iter().map(|f| f.data_type().primitive_width().map_or(64, |w| w as u32)).sum::<u32>();
        let is_users = |call: &ScalarFunctionExpr| call.name().starts_with(USER_FUNCTION);
        let calls_user_function = expr.exists(|node| Ok(node.downcast_ref::<ScalarFunctionExpr>().is_some_and(is_users)))?;
        let cost = if calls_user_function { u32::MAX } else { width + if dynamic { 16 } else { 0 } };
        Ok(Predicate { cost, expr, columns, schema, dynamic, calls_user_function, keys: None, on_null: Arc::default() })
    }

    /// Attaches the build keys of the join that produced this single-column runtime filter.
    pub fn with_keys(self, keys: Arc<BuildKeys>) -> Predicate {
        Predicate { keys: Some(keys), ..self }
    }

    /// Creates an optional predicate that a column is among a join's build keys, for a join whose own runtime filter covers several
    /// columns.
    pub fn of_keys(column: usize, keys: Arc<BuildKeys>, table: &Schema) -> Result<Predicate> {
        let all = Predicate::new(Arc::new(Column::new(table.field(column).name(), column)), table)?;
        Ok(Predicate { expr: lit(true), dynamic: true, keys: Some(keys), ..all })
    }

    /// Returns a copy of the predicate with an equivalent expression over other columns.
    pub(crate) fn over(&self, expr: Arc<dyn PhysicalExpr>, columns: Vec<usize>, schema: SchemaRef) -> Predicate {
        Predicate { expr, columns, schema, on_null: Arc::default(), ..self.clone() }
    }

    /// Whether the bitmap of the join's build keys is complete, so that it can filter rows in place of the predicate's expression.
    pub(crate) fn has_keys(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.are_complete())
    }

    /// Evaluates the predicate with the join's key bitmap. Returns `None` while the keys are unknown.
    pub(crate) fn rows_by_keys(&self, columns: &[ArrayRef]) -> Option<BooleanBuffer> {
        let column = columns.first()?;
        let rows = self.keys.as_ref()?.rows(column)?;
        let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) else { return Some(rows) };
        // If the filter fails on NULL, it is evaluated normally instead and reports the error.
        Some(if self.keeps_null().ok()? { &rows | &!nulls.inner() } else { &rows & nulls.inner() })
    }

    /// Whether the predicate is true for a NULL key, as it is for some joins. The answer is cached until the runtime filter changes.
    fn keeps_null(&self) -> Result<bool> {
        let generation = snapshot_generation(&self.expr);
        let known = *self.on_null.lock();
        if let Some((_, is_kept)) = known.filter(|(of, _)| *of == generation) {
            return Ok(is_kept);
        }
        let null = RecordBatch::try_new(self.schema.clone(), vec![new_null_array(self.schema.field(0).data_type(), 1)])?;
        let kept = self.expr.evaluate(&null)?.into_array(1)?;
        let kept = as_boolean_array(&kept)?;
        let is_kept = kept.is_valid(0) && kept.value(0);
        *self.on_null.lock() = Some((generation, is_kept));
        Ok(is_kept)
    }

    /// Returns a number that changes whenever the predicate's runtime filter changes, or a join supplies its keys.
    pub(crate) fn generation(&self) -> u64 {
        snapshot_generation(&self.expr) * 2 + u64::from(self.has_keys())
    }

    /// Whether the scan may skip the predicate and return rows that do not satisfy it.
    pub(crate) fn is_optional(&self) -> bool {
        self.dynamic
    }

    /// Returns the predicate's relative cost, for ordering: narrow fixed-width columns before strings, and static before dynamic.
    pub(crate) fn cost(&self) -> u32 {
        self.cost
    }
}

impl ScanSpec {
    /// Returns the minimum and maximum of an integer column over all segments, and their row count. Returns `None` if the bounds are
    /// unknown.
    pub fn bounds(&self, column: usize) -> Option<(i64, i64, u64)> {
        let column = self.table.columns.get(column)?.id;
        let (mut bounds, mut rows): (Option<(i64, i64)>, u64) = (None, 0);
        for segment in self.segments() {
            let ordinal = segment.column_ordinal(column)?;
            for group in &segment.row_groups {
                rows += u64::from(group.rows);
                let page = group.pages.get(ordinal)?;
                if page.nulls == group.rows {
                    continue;
                }
                let (Some(Datum::Int(min)), Some(Datum::Int(max))) = (&page.min, &page.max) else { return None };
                bounds = Some(bounds.map_or((*min, *max), |(low, high)| (low.min(*min), high.max(*max))));
            }
        }
        bounds.map(|(min, max)| (min, max, rows))
    }

    /// Returns the output column by which an ordered scan's rows are sorted.
    pub fn ordered_by(&self) -> Option<usize> {
        let key = self.ordered.as_ref()?.column();
        self.projection.iter().position(|&index| index == key)
    }

    /// Iterates over the segments that the scan reads, committed and uncommitted.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &Arc<SegmentMeta>> {
        let committed = self.view.segments.iter().filter(|_| !self.own.truncated);
        committed.chain(&self.own.segments)
    }

    /// Iterates over the scan's batches outside segments, each with the id of its first row. The other rows' ids follow without a gap.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (RowId, &RecordBatch)> {
        self.delta.iter().map(|(first, rows)| (*first, rows)).chain(self.own.numbered_batches())
    }

    /// Returns the schema of the scan's output batches.
    pub fn output_schema(&self) -> Result<SchemaRef> {
        if self.parts.is_empty() {
            return Ok(Arc::new(self.schema.project(&self.projection)?));
        }
        Ok(Arc::new(Schema::new(self.projection.iter().map(|position| self.field(*position).clone()).collect::<Vec<_>>())))
    }
}

/// Whether the expression contains the runtime filter of a join or TopK, which tightens while the query runs.
pub(crate) fn is_dynamic(expr: &Arc<dyn PhysicalExpr>) -> bool {
    DynamicFilterTracking::classify(expr).contains_dynamic_filter()
}
