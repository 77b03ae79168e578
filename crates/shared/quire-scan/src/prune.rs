//! Pruning: which row groups a predicate excludes, by the bounds in the manifest.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, UInt64Array, make_comparator};
use arrow::compute::{SortOptions, sort};
use arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use datafusion_common::pruning::PruningStatistics;
use datafusion_common::{Column, Result, ScalarValue};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{self, InListExpr};
use datafusion_physical_expr::utils::{conjunction_opt, split_conjunction};
use datafusion_physical_expr_common::physical_expr::snapshot_physical_expr;
use datafusion_pruning::{PruningPredicate, PruningPredicateBuilder};
use quire_types::{Datum, PageMeta, ROW_ID_COLUMN, RowIds, SegmentMeta, TableDef};

use crate::ScanSpec;
use crate::branches::any_branch;
use crate::seek::{constant, partition_point};
use crate::spec::is_dynamic;

mod integers;

use integers::WantedIntegers;

/// The number of NULLs in a page of a foreign file whose statistics do not tell. It is neither zero nor any page's number of rows.
pub const NULLS_UNKNOWN: u32 = u32::MAX;

/// The longest IN list that DataFusion's pruning handles.
const LISTED_MAX: usize = 20;

/// The most segments whose bounds are sampled for an estimate, evenly spread over the table.
const SAMPLED_SEGMENTS_MAX: usize = 256;

/// Estimates the fraction of a scan's rows, from 0 to 1, in row groups that the filters do not prune by their bounds.
pub fn unpruned_share(spec: &ScanSpec, filters: &[Arc<dyn PhysicalExpr>]) -> Result<f64> {
    let fixed = conjunction_opt(filters.iter().filter(|filter| !is_dynamic(filter)).cloned());
    let Some(pruning) = fixed.map(|fixed| Pruning::of(&fixed, &spec.schema)).transpose()?.flatten() else { return Ok(1.0) };
    let step = spec.segments().count().div_ceil(SAMPLED_SEGMENTS_MAX).max(1);
    let sample: Vec<&SegmentMeta> = spec.segments().step_by(step).map(Arc::as_ref).collect();
    let rows = sample.iter().flat_map(|segment| &segment.row_groups).map(|group| f64::from(group.rows));
    let verdicts = rows.clone().zip(pruning.surviving_row_groups(&spec.table, &spec.schema, &sample));
    Ok(verdicts.filter_map(|(rows, survives)| survives.then_some(rows)).sum::<f64>() / rows.sum::<f64>().max(1.0))
}

/// Returns, for each row group of a segment, whether its bounds allow a row that passes all filters.
pub fn unpruned_row_groups(
    table: &TableDef,
    schema: &SchemaRef,
    segment: &SegmentMeta,
    filters: &[Arc<dyn PhysicalExpr>],
) -> Result<Vec<bool>> {
    Ok(match conjunction_opt(filters.iter().cloned()).map(|all| Pruning::of(&all, schema)).transpose()?.flatten() {
        Some(pruning) if !segment.row_groups.is_empty() => pruning.surviving_row_groups(table, schema, &[segment]),
        _ => vec![true; segment.row_groups.len()],
    })
}

/// A predicate prepared for pruning row groups by their bounds.
pub(crate) struct Pruning {
    integers: Vec<WantedIntegers>,
    /// DataFusion's pruning by the conditions that are not among `integers`.
    predicate: Option<Arc<PruningPredicate>>,
    lists: Vec<SortedInList>,
}

impl Pruning {
    /// Prepares a predicate over the table's schema for pruning, with the current values of runtime filters. Returns `None` if it cannot
    /// prune anything.
    pub(crate) fn of(predicate: &Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Result<Option<Pruning>> {
        let (mut integers, mut lists, mut others) = (vec![], vec![], vec![]);
        for conjunct in split_conjunction(predicate) {
            // Only for joins' filters: a branch of a user's CASE may fail on values that its condition excludes.
            let now = if is_dynamic(conjunct) { any_branch(&snapshot_physical_expr(conjunct.clone())?) } else { conjunct.clone() };
            for condition in split_conjunction(&now) {
                if let Some(wanted) = WantedIntegers::of(condition, schema) {
                    integers.push(wanted);
                } else {
                    lists.extend(SortedInList::of(condition, schema));
                    others.push(condition.clone());
                }
            }
        }
        let predicate =
            conjunction_opt(others).and_then(|rest| PruningPredicateBuilder::new().with_file_schema(schema.clone()).build(rest));
        Ok((predicate.is_some() || !integers.is_empty() || !lists.is_empty()).then_some(Pruning { integers, predicate, lists }))
    }

    /// Returns, for each row group of the segments, whether any of its rows may satisfy the predicate.
    pub(crate) fn surviving_row_groups(&self, table: &TableDef, schema: &SchemaRef, segments: &[&SegmentMeta]) -> Vec<bool> {
        let statistics = SegmentStatistics { table, schema, segments };
        let of_predicate = self.predicate.iter().map(|predicate| predicate.prune(&statistics));
        let of_integers = self.integers.iter().map(|wanted| Ok(wanted.prune(&statistics)));
        let mut surviving = vec![true; statistics.num_containers()];
        for verdict in of_predicate.chain(of_integers).chain(self.lists.iter().map(|listed| listed.prune(&statistics))) {
            match verdict {
                Ok(verdict) => surviving.iter_mut().zip(verdict).for_each(|(survives, admitted)| *survives &= admitted),
                // Evaluation may fail on the bounds of a row group that another predicate excludes, for example in a cast that overflows.
                Err(error) => tracing::debug!(%error, table = table.name, "bounds say nothing"),
            }
        }
        surviving
    }
}

/// A long IN list, for pruning: the column and its sorted values.
struct SortedInList {
    column: Column,
    values: ArrayRef,
}

impl SortedInList {
    fn of(condition: &Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Option<SortedInList> {
        let list = condition.downcast_ref::<InListExpr>().filter(|list| list.len() > LISTED_MAX && !list.negated())?;
        let name = list.expr().downcast_ref::<expressions::Column>()?.name();
        // Zero has two signs.
        let data_type = Some(schema.field_with_name(name).ok()?.data_type()).filter(|ty| !ty.is_floating() && !ty.is_nested())?;
        let values = list.list().iter().map(|item| constant(item, data_type)).collect::<Option<Vec<_>>>()?;
        let values = scalars_to_array(values.into_iter().filter(|value| !value.is_null()).collect()).ok()?;
        Some(SortedInList { column: Column::new_unqualified(name), values: sort(&values, None).ok()? })
    }

    /// Returns, for each row group, whether one of the list's values is within its bounds.
    fn prune(&self, statistics: &SegmentStatistics<'_>) -> Result<Vec<bool>> {
        let Some((min, max)) = statistics.min_values(&self.column).zip(statistics.max_values(&self.column)) else { return Ok(vec![]) };
        let (to_min, to_max) = (
            make_comparator(&self.values, &min, SortOptions::default().nulls_last())?,
            make_comparator(&self.values, &max, SortOptions::default().nulls_last())?,
        );
        let admits = |group: usize| {
            let first = partition_point(self.values.len(), |at| min.is_valid(group) && to_min(at, group).is_lt());
            first < self.values.len() && (max.is_null(group) || to_max(first, group).is_le())
        };
        Ok((0..min.len()).map(admits).collect())
    }
}

struct SegmentStatistics<'a> {
    table: &'a TableDef,
    schema: &'a SchemaRef,
    segments: &'a [&'a SegmentMeta],
}

impl SegmentStatistics<'_> {
    /// Iterates over a column's page metadata in each row group, with `None` in segments that lack the column.
    fn pages(&self, column: &Column) -> Option<impl Iterator<Item = Option<&PageMeta>>> {
        let index = self.schema.index_of(&column.name).ok()?;
        // The row id follows the table's own columns.
        let id = self.table.columns.get(index).map_or(ROW_ID_COLUMN, |column| column.id);
        Some(self.segments.iter().flat_map(move |segment| {
            let ordinal = segment.column_ordinal(id);
            segment.row_groups.iter().map(move |group| Some(&group.pages[ordinal?]))
        }))
    }

    /// Returns the row id range of each row group of a single segment, if `column` is the row id and the ids are consecutive.
    fn implicit_ids(&self, column: &Column) -> Option<Vec<RangeInclusive<i64>>> {
        let [segment] = self.segments else { return None };
        let RowIds::Base(first) = segment.row_ids else { return None };
        if self.schema.index_of(&column.name).ok()? < self.table.columns.len() {
            return None;
        }
        let mut next = first.0 as i64;
        let groups = segment.row_groups.iter().map(|group| {
            let begin = next;
            next += i64::from(group.rows);
            begin..=next - 1
        });
        Some(groups.collect())
    }

    fn bounds(&self, column: &Column, bound: impl Fn(&PageMeta) -> Option<&Datum>) -> Option<ArrayRef> {
        let data_type = self.schema.field_with_name(&column.name).ok()?.data_type();
        let values = self.pages(column)?.map(|page| datum_scalar(page.and_then(&bound), data_type));
        scalars_to_array(values.collect::<Option<Vec<_>>>()?).ok()
    }
}

impl PruningStatistics for SegmentStatistics<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        match self.implicit_ids(column) {
            Some(ids) => Some(Arc::new(Int64Array::from_iter_values(ids.iter().map(|ids| *ids.start())))),
            None => self.bounds(column, |page| page.min.as_ref()),
        }
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        match self.implicit_ids(column) {
            Some(ids) => Some(Arc::new(Int64Array::from_iter_values(ids.iter().map(|ids| *ids.end())))),
            None => self.bounds(column, |page| page.max.as_ref()),
        }
    }

    fn num_containers(&self) -> usize {
        self.segments.iter().map(|segment| segment.row_groups.len()).sum()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        Some(Arc::new(self.pages(column)?.map(|page| Some(u64::from(page?.nulls))).collect::<UInt64Array>()))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::new(UInt64Array::from_iter_values(
            self.segments.iter().flat_map(|segment| &segment.row_groups).map(|g| u64::from(g.rows)),
        )))
    }

    fn contained(&self, _column: &Column, _values: &std::collections::HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

/// Builds an array from scalars of one type, of which there is at least one. DataFusion's function is large, and is compiled again for
/// each type of iterator in each crate.
pub fn scalars_to_array(values: Vec<ScalarValue>) -> Result<ArrayRef> {
    ScalarValue::iter_to_array(values)
}

/// Converts a page bound to a scalar of the column's type, which is NULL if there is no bound. Returns `None` for types without bounds.
pub fn datum_scalar(datum: Option<&Datum>, data_type: &DataType) -> Option<ScalarValue> {
    let Some(datum) = datum else { return ScalarValue::try_from(data_type).ok() };
    Some(match (datum, data_type) {
        (Datum::Bool(v), DataType::Boolean) => ScalarValue::Boolean(Some(*v)),
        (Datum::Int(v), DataType::Int16) => ScalarValue::Int16(Some(i16::try_from(*v).ok()?)),
        (Datum::Int(v), DataType::Int32) => ScalarValue::Int32(Some(i32::try_from(*v).ok()?)),
        (Datum::Int(v), DataType::Int64) => ScalarValue::Int64(Some(*v)),
        (Datum::Int(v), DataType::Date32) => ScalarValue::Date32(Some(i32::try_from(*v).ok()?)),
        (Datum::Int(v), DataType::Time64(TimeUnit::Microsecond)) => ScalarValue::Time64Microsecond(Some(*v)),
        (Datum::Int(v), DataType::Timestamp(TimeUnit::Microsecond, zone)) => ScalarValue::TimestampMicrosecond(Some(*v), zone.clone()),
        (Datum::Float(v), DataType::Float32) => ScalarValue::Float32(Some(*v as f32)),
        (Datum::Float(v), DataType::Float64) => ScalarValue::Float64(Some(*v)),
        (Datum::Decimal(v), DataType::Decimal128(p, s)) => ScalarValue::Decimal128(Some(*v), *p, *s),
        (Datum::Text(v), DataType::Utf8View) => ScalarValue::Utf8View(Some(v.clone())),
        (Datum::Bytes(v), DataType::LargeBinary) => ScalarValue::LargeBinary(Some(v.clone())),
        (Datum::Bytes(v), DataType::FixedSizeBinary(n)) => ScalarValue::FixedSizeBinary(*n, Some(v.clone())),
        _ => return None,
    })
}
