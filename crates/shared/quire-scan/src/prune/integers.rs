//! Prunes by conditions that compare an integer, date or time column with constants, as the runtime filters of most joins do.
//!
//! These need only the two bounds of a page. DataFusion's pruning would build an expression over arrays of statistics for each scan, and
//! evaluate it for each segment, while all partitions of the scan wait.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use datafusion_common::{Column, ScalarValue};
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{self, BinaryExpr, InListExpr};
use quire_types::{Datum, PageMeta};

use super::SegmentStatistics;
use crate::seek::constant;

/// The values of one column for which a condition is true.
pub(super) struct WantedIntegers {
    column: Column,
    /// The values, as ranges whose starts and ends both ascend.
    ranges: Vec<RangeInclusive<i64>>,
}

impl WantedIntegers {
    /// Recognizes a comparison of a column with a constant, and an IN list of constants. Returns `None` for other conditions and types.
    pub(super) fn of(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<WantedIntegers> {
        if let Some(list) = condition.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
            let (column, data_type) = column_of(list.expr(), schema)?;
            let mut values = list.list().iter().map(|item| integer(item, data_type)).collect::<Option<Vec<i64>>>()?;
            values.sort_unstable();
            return Some(WantedIntegers { column, ranges: values.into_iter().map(|value| value..=value).collect() });
        }
        let comparison = condition.downcast_ref::<BinaryExpr>()?;
        let (column, data_type) = column_of(comparison.left(), schema)?;
        let value = integer(comparison.right(), data_type)?;
        let range = match comparison.op() {
            Operator::Eq => value..=value,
            Operator::Lt => i64::MIN..=value.checked_sub(1)?,
            Operator::LtEq => i64::MIN..=value,
            Operator::Gt => value.checked_add(1)?..=i64::MAX,
            Operator::GtEq => value..=i64::MAX,
            _ => return None,
        };
        Some(WantedIntegers { column, ranges: vec![range] })
    }

    /// Returns, for each row group, whether it may have a wanted value.
    pub(super) fn prune(&self, statistics: &SegmentStatistics<'_>) -> Vec<bool> {
        if let Some(ids) = statistics.implicit_ids(&self.column) {
            return ids.iter().map(|ids| self.has_any_between(*ids.start(), *ids.end())).collect();
        }
        let Some(pages) = statistics.pages(&self.column) else { return vec![] };
        let row_groups = statistics.segments.iter().flat_map(|segment| &segment.row_groups);
        pages.zip(row_groups).map(|(page, row_group)| page.is_none_or(|page| self.may_be_in(page, row_group.rows))).collect()
    }

    fn may_be_in(&self, page: &PageMeta, rows: u32) -> bool {
        let min = if let Some(Datum::Int(min)) = page.min { min } else { i64::MIN };
        let max = if let Some(Datum::Int(max)) = page.max { max } else { i64::MAX };
        page.nulls != rows && self.has_any_between(min, max)
    }

    fn has_any_between(&self, min: i64, max: i64) -> bool {
        let first = self.ranges.partition_point(|range| *range.end() < min);
        self.ranges.get(first).is_some_and(|range| *range.start() <= max)
    }
}

/// Returns the name and type of an expression that is just a column.
fn column_of<'a>(expr: &Arc<dyn PhysicalExpr>, schema: &'a Schema) -> Option<(Column, &'a DataType)> {
    let name = expr.downcast_ref::<expressions::Column>()?.name();
    Some((Column::new_unqualified(name), schema.field_with_name(name).ok()?.data_type()))
}

/// Returns a constant of the given type as the integer that a page's bounds would hold. Returns `None` for NULL and for other types.
fn integer(expr: &Arc<dyn PhysicalExpr>, data_type: &DataType) -> Option<i64> {
    match constant(expr, data_type)? {
        ScalarValue::Int16(value) => value.map(i64::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(i64::from),
        ScalarValue::Int64(value) | ScalarValue::Time64Microsecond(value) | ScalarValue::TimestampMicrosecond(value, _) => value,
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{AsArray, Int32Array, RecordBatch};
    use arrow::datatypes::Field;
    use datafusion_physical_expr::expressions::{col, in_list, lit};

    use super::*;

    fn schema() -> Schema {
        Schema::new(vec![Field::new("a", DataType::Int32, true)])
    }

    fn compared(op: Operator, value: Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
        Arc::new(BinaryExpr::new(col("a", &schema()).unwrap(), op, value))
    }

    fn listed(negated: bool) -> Arc<dyn PhysicalExpr> {
        in_list(col("a", &schema()).unwrap(), vec![lit(4), lit(-2), lit(1), lit(4)], &negated, &schema()).unwrap()
    }

    fn page(min: Option<i64>, max: Option<i64>, nulls: u32) -> PageMeta {
        PageMeta { offset: 0, length: 0, checksum: 0, nulls, min: min.map(Datum::Int), max: max.map(Datum::Int) }
    }

    #[test]
    fn a_page_survives_exactly_if_a_value_within_its_bounds_passes() {
        let comparisons = [Operator::Eq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq].map(|op| compared(op, lit(1)));
        for condition in comparisons.into_iter().chain([listed(false)]) {
            let wanted = WantedIntegers::of(&condition, &schema()).unwrap();
            for (min, max) in (-4..7_i32).flat_map(|min| (min..7).map(move |max| (min, max))) {
                let values = RecordBatch::try_new(Arc::new(schema()), vec![Arc::new(Int32Array::from_iter_values(min..=max))]).unwrap();
                let passed = condition.evaluate(&values).unwrap().into_array(values.num_rows()).unwrap();
                let survives = wanted.may_be_in(&page(Some(min.into()), Some(max.into()), 1), 20);
                assert_eq!(survives, passed.as_boolean().iter().any(|row| row == Some(true)), "{condition} from {min} to {max}");
            }
            assert!(wanted.may_be_in(&page(None, None, 19), 20), "{condition} without bounds");
            assert!(!wanted.may_be_in(&page(None, None, 20), 20), "{condition} with only NULLs");
        }
    }

    #[test]
    fn other_conditions_are_not_recognized() {
        let null = lit(ScalarValue::Int32(None));
        for condition in [listed(true), compared(Operator::NotEq, lit(1)), compared(Operator::Eq, null), compared(Operator::Eq, lit(1.5))] {
            assert!(WantedIntegers::of(&condition, &schema()).is_none(), "{condition}");
        }
    }
}
