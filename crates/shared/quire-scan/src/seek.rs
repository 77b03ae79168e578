//! Derives from predicates which values to search for in the leading columns of indexes.
//!
//! An index only narrows the rows, and every predicate is still evaluated on them. So a search may find more rows than match, but never
//! fewer.

use std::cmp::Ordering;
use std::ops::{self, Range};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use datafusion_common::ScalarValue;
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, CastExpr, Column, InListExpr, Literal};
use datafusion_physical_expr::utils::split_conjunction;
use quire_types::{Datum, PageMeta, SqlType, TableDef};

use crate::morsel::Keys;
use crate::{ScanError, datum_scalar};

/// The most values that are looked up in an index one by one. For more, the search costs as much as scanning the row group.
const VALUES_MAX: usize = 1024;
/// The most values of a runtime filter that are looked up through an index on a column that the rows are not sorted by. More values are
/// looked up only where the rows are sorted.
const DYNAMIC_VALUES_MAX: usize = 16;
/// The most searched values for which few matching rows are expected. For more, pages are prefetched.
const FEW_VALUES_MAX: usize = 4;
/// The largest share of a page's value range that a range predicate may cover for an index to be used.
const RANGE_SHARE_MAX: f64 = 0.25;

/// An index search: the index's leading column, and the values that predicates allow in it.
#[derive(Debug)]
pub(crate) struct Seek {
    /// The column's position in the table.
    pub(crate) column: usize,
    pub(crate) index: String,
    wanted: SeekCondition,

    /// Whether an index search is used only in row groups that are sorted by the searched column.
    pub(crate) only_where_sorted: bool,
}

/// The values or range to search for in an index. Values have the column's type, and none is NULL.
#[derive(Debug)]
pub enum SeekTarget {
    /// Matches any of these values.
    Values(ArrayRef),
    /// Matches the values between a lower and an upper bound.
    Between(ops::Bound<ArrayRef>, ops::Bound<ArrayRef>),
}

#[derive(Debug)]
enum SeekCondition {
    /// Matches any of these values.
    Values(ArrayRef),
    /// Matches a range of values. At least one of the bounds is present.
    Range { low: Option<Bound>, high: Option<Bound> },
}

#[derive(Debug)]
struct Bound {
    value: ScalarValue,
    inclusive: bool,
}

impl Seek {
    /// Whether an index search is for a list of values rather than a range.
    pub(crate) fn is_for_values(&self) -> bool {
        matches!(self.wanted, SeekCondition::Values(_))
    }

    /// Whether an index search is for a few values, or for a range with both bounds.
    pub(crate) fn is_narrow(&self) -> bool {
        match &self.wanted {
            SeekCondition::Values(values) => values.len() <= FEW_VALUES_MAX,
            SeekCondition::Range { low, high } => low.is_some() && high.is_some(),
        }
    }

    pub(crate) fn sought(&self) -> Result<SeekTarget, ScanError> {
        let bound = |bound: &Option<Bound>| match bound {
            Some(Bound { value, inclusive: true }) => value.to_array().map(ops::Bound::Included),
            Some(Bound { value, inclusive: false }) => value.to_array().map(ops::Bound::Excluded),
            None => Ok(ops::Bound::Unbounded),
        };
        Ok(match &self.wanted {
            SeekCondition::Values(values) => SeekTarget::Values(values.clone()),
            SeekCondition::Range { low, high } => SeekTarget::Between(bound(low)?, bound(high)?),
        })
    }
}

/// Returns the names of the indexes that a scan with these filters can search.
pub fn indexes_for(filters: &[Arc<dyn PhysicalExpr>], table: &TableDef) -> Vec<String> {
    let conjuncts: Vec<_> = filters.iter().flat_map(split_conjunction).collect();
    Seek::of(&conjuncts, table).into_iter().map(|seek| seek.index).collect()
}

impl Seek {
    /// Derives one index search for each indexed column that the conjuncts restrict. Searches for values come before those for ranges.
    pub(crate) fn of(conjuncts: &[&Arc<dyn PhysicalExpr>], table: &TableDef) -> Vec<Seek> {
        let mut seeks: Vec<Seek> = vec![];
        for (_, index, columns) in table.indexes() {
            let first = columns.first().and_then(|id| table.columns.iter().position(|c| c.id == *id));
            let Some(column) = first.filter(|&column| seeks.iter().all(|seek| seek.column != column)) else { continue };
            let def = &table.columns[column];
            if is_searched(def.ty)
                && let Some(wanted) = SeekCondition::of(conjuncts, &def.name, &def.ty.arrow())
            {
                seeks.push(Seek { column, index: index.to_string(), wanted, only_where_sorted: false });
            }
        }
        seeks.sort_by_key(|seek| matches!(seek.wanted, SeekCondition::Range { .. }));
        seeks
    }

    /// Chooses among the index searches `now`, which include the current runtime filters, given the searches `fixed` without them. A
    /// runtime filter is only as selective as the join's other side happens to be. So its ranges are left to pruning, and its long lists
    /// are used only where rows are sorted by the column.
    pub(crate) fn with_dynamic(now: Vec<Seek>, fixed: &[Seek]) -> Vec<Seek> {
        let seeks = now.into_iter().filter_map(|mut seek| {
            if fixed.iter().any(|fixed| fixed.column == seek.column) {
                return Some(seek);
            }
            let SeekCondition::Values(values) = &seek.wanted else { return None };
            seek.only_where_sorted = values.len() > DYNAMIC_VALUES_MAX;
            Some(seek)
        });
        seeks.collect()
    }

    /// Whether an index search is selective enough in a page with these bounds, assuming evenly distributed values.
    pub(crate) fn may_be_few(&self, page: &PageMeta, data_type: &DataType) -> bool {
        let SeekCondition::Range { low, high } = &self.wanted else { return true };
        let place = |datum: &Datum| datum_scalar(Some(datum), data_type).as_ref().and_then(number);
        let bound = |bound: &Option<Bound>, without: f64| bound.as_ref().map_or(Some(without), |bound| number(&bound.value));
        match page.min.as_ref().and_then(place).zip(page.max.as_ref().and_then(place)) {
            Some((min, max)) => match bound(low, min).zip(bound(high, max)) {
                Some((low, high)) => high.min(max) - low.max(min) < (max - min) * RANGE_SHARE_MAX,
                None => false,
            },
            // For text and similar types, assume that a range with both bounds is small.
            None => low.is_some() && high.is_some(),
        }
    }
}

impl SeekTarget {
    /// Finds the positions of the searched values in an ascending array without NULLs, whose integers or dates may be packed. Returns
    /// `None` if there are more than `most`.
    pub(crate) fn among_sorted(&self, values: &ArrayRef, most: usize) -> Result<Option<Vec<u32>>, ScanError> {
        let rows = values.len();
        let mut ranges: Vec<Range<usize>> = vec![];
        match self {
            SeekTarget::Values(wanted) => {
                let compare = comparator(values, wanted)?;
                let mut left = most;
                for i in 0..wanted.len() {
                    let from = partition_point(rows, |row| compare(row, i).is_lt());
                    let count = (from..rows).take(left + 1).take_while(|row| compare(*row, i).is_eq()).count();
                    let Some(rest) = left.checked_sub(count) else { return Ok(None) };
                    left = rest;
                    ranges.push(from..from + count);
                }
            }
            SeekTarget::Between(low, high) => {
                let count = |bound: &ArrayRef, counts: fn(Ordering) -> bool| {
                    comparator(values, bound).map(|compare| partition_point(rows, |row| counts(compare(row, 0))))
                };
                let from = match low {
                    ops::Bound::Included(low) => count(low, Ordering::is_lt)?,
                    ops::Bound::Excluded(low) => count(low, Ordering::is_le)?,
                    ops::Bound::Unbounded => 0,
                };
                let to = match high {
                    ops::Bound::Included(high) => count(high, Ordering::is_le)?,
                    ops::Bound::Excluded(high) => count(high, Ordering::is_lt)?,
                    ops::Bound::Unbounded => rows,
                };
                if to.saturating_sub(from) > most {
                    return Ok(None);
                }
                ranges.push(from..to);
            }
        }
        let mut found: Vec<u32> = ranges.into_iter().flatten().map(|position| position as u32).collect();
        found.sort_unstable();
        found.dedup();
        Ok(Some(found))
    }
}

/// A function that compares a row of one array with a row of another.
type Comparator<'a> = Box<dyn Fn(usize, usize) -> Ordering + Send + Sync + 'a>;

/// Returns the comparator of two arrays without NULLs. Integers may differ in width.
fn comparator<'a>(left: &'a ArrayRef, right: &'a ArrayRef) -> Result<Comparator<'a>, ArrowError> {
    let (Some(left_keys), Some(right_keys)) = (Keys::of(left), Keys::of(right)) else {
        return make_comparator(left, right, SortOptions::default());
    };
    Ok(Box::new(move |one: usize, other: usize| left_keys.at(one).cmp(&right_keys.at(other))))
}

/// Binary search: returns the first index below `rows` for which `is_before` is false. It must be true for all earlier indexes.
pub(crate) fn partition_point(rows: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, rows);
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

impl SeekCondition {
    fn of(conjuncts: &[&Arc<dyn PhysicalExpr>], column: &str, data_type: &DataType) -> Option<SeekCondition> {
        let mut values: Option<Vec<ScalarValue>> = None;
        let (mut low, mut high): (Option<Bound>, Option<Bound>) = (None, None);
        for expr in conjuncts {
            if let Some(found) = values_of(expr, column, data_type) {
                if values.as_ref().is_none_or(|known| found.len() < known.len()) {
                    values = Some(found);
                }
                continue;
            }
            let Some((op, value)) = comparison(expr, column, data_type) else { continue };
            let bound = Bound { inclusive: matches!(op, Operator::GtEq | Operator::LtEq), value };
            match op {
                Operator::Gt | Operator::GtEq => bound.tighten(&mut low, Ordering::Greater),
                Operator::Lt | Operator::LtEq => bound.tighten(&mut high, Ordering::Less),
                _ => {}
            }
        }
        match values {
            Some(values) => crate::scalars_to_array(values).ok().filter(|array| array.data_type() == data_type).map(SeekCondition::Values),
            None => (low.is_some() || high.is_some()).then_some(SeekCondition::Range { low, high }),
        }
    }
}

impl Bound {
    /// Replaces the `known` bound by this one if this one is tighter.
    fn tighten(self, known: &mut Option<Bound>, tighter: Ordering) {
        if known.as_ref().is_none_or(|known| self.value.partial_cmp(&known.value) == Some(tighter)) {
            *known = Some(self);
        }
    }
}

/// Whether an index compares values of the type exactly as predicates do. It does not for floats, whose zero has two signs, or intervals,
/// which have many equal forms.
pub(crate) fn is_searched(ty: SqlType) -> bool {
    !matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Interval | SqlType::Array(_) | SqlType::Composite(_)) && !ty.has_own_order()
}

/// Returns the non-null values to which an expression restricts the column, through `=`, IN, OR of those, or AND with anything.
fn values_of(expr: &Arc<dyn PhysicalExpr>, column: &str, data_type: &DataType) -> Option<Vec<ScalarValue>> {
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        if list.negated() || list.len() > VALUES_MAX || !is_column(list.expr(), column) {
            return None;
        }
        let values = list.list().iter().map(|item| constant(item, data_type)).collect::<Option<Vec<_>>>()?;
        let values: Vec<_> = values.into_iter().filter(|value| !value.is_null()).collect();
        return (!values.is_empty()).then_some(values);
    }
    match expr.downcast_ref::<BinaryExpr>()? {
        either if *either.op() == Operator::Or => {
            let mut values = values_of(either.left(), column, data_type)?;
            values.extend(values_of(either.right(), column, data_type)?);
            (values.len() <= VALUES_MAX).then_some(values)
        }
        both if *both.op() == Operator::And => {
            let sides = [both.left(), both.right()].into_iter().filter_map(|side| values_of(side, column, data_type));
            sides.min_by_key(Vec::len)
        }
        _ => match comparison(expr, column, data_type)? {
            (Operator::Eq, value) => Some(vec![value]),
            _ => None,
        },
    }
}

/// Returns the operator and the constant of a comparison of the column with a constant, normalized to have the column on the left.
fn comparison(expr: &Arc<dyn PhysicalExpr>, column: &str, data_type: &DataType) -> Option<(Operator, ScalarValue)> {
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    let (op, value) = match (is_column(binary.left(), column), is_column(binary.right(), column)) {
        (true, false) => (*binary.op(), constant(binary.right(), data_type)?),
        (false, true) => (binary.op().swap()?, constant(binary.left(), data_type)?),
        _ => return None,
    };
    (!value.is_null()).then_some((op, value))
}

fn is_column(expr: &Arc<dyn PhysicalExpr>, name: &str) -> bool {
    expr.downcast_ref::<Column>().is_some_and(|column| column.name() == name)
}

/// Returns the value of a literal, or of a cast of one, if it is NULL or of the column's type.
pub(crate) fn constant(expr: &Arc<dyn PhysicalExpr>, data_type: &DataType) -> Option<ScalarValue> {
    let value = match expr.downcast_ref::<CastExpr>() {
        Some(cast) => cast.expr().downcast_ref::<Literal>()?.value().cast_to(cast.cast_type()).ok()?,
        None => expr.downcast_ref::<Literal>()?.value().clone(),
    };
    let is_text = matches!(value, ScalarValue::Utf8(_) | ScalarValue::LargeUtf8(_));
    match value.data_type() == *data_type || value.is_null() {
        true => Some(value),
        // The same string in another Arrow representation.
        false if is_text && *data_type == DataType::Utf8View => value.cast_to(data_type).ok(),
        false => None,
    }
}

/// Converts an integer, date, time or decimal to a float for interpolation. Decimals are not rescaled.
fn number(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Int16(value) => value.map(f64::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(f64::from),
        ScalarValue::Int64(value) | ScalarValue::Time64Microsecond(value) | ScalarValue::TimestampMicrosecond(value, _) => {
            value.map(|value| value as f64)
        }
        ScalarValue::Decimal128(value, ..) => value.map(|value| value as f64),
        _ => None,
    }
}
