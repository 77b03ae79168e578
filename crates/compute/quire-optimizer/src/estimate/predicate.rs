//! Selectivity estimates of predicates.

use std::collections::BTreeMap;

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{InList, Like, ScalarFunction};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Between, BinaryExpr, Expr, Operator};

use super::number::number;
use super::{ColumnEstimate, Estimate, share};
use crate::open_constant::constant;

/// The default selectivity of an unknown predicate, and of a one-sided range on a column without bounds.
const UNKNOWN: f64 = 1.0 / 3.0;
/// The selectivity of an equality on an expression whose distinct count is unknown.
const UNKNOWN_EQUAL: f64 = 0.05;
/// The selectivity of a two-sided range on a column without bounds.
const UNKNOWN_BETWEEN: f64 = 0.1;
const UNKNOWN_NULL: f64 = 0.05;
/// The selectivity of `LIKE 'x%'`. Each further fragment of a pattern multiplies it by `LIKE_FRAGMENT`.
const LIKE_PREFIX: f64 = 0.05;
const LIKE_CONTAINS: f64 = 0.1;
const LIKE_FRAGMENT: f64 = 0.3;
const SUBQUERY: f64 = 0.5;

/// The selectivity of a conjunction of predicates, with the value ranges that it leaves each column.
pub(super) struct Conjunction {
    pub(super) selectivity: f64,
    ranges: BTreeMap<usize, Range>,
}

/// What predicates imply about one column, for selectivity estimates: its lower and upper bound, and how many distinct values remain.
#[derive(Default)]
struct Range {
    low: Option<(f64, ScalarValue)>,
    high: Option<(f64, ScalarValue)>,
    /// The most distinct values that an equality or IN list leaves the column.
    values: Option<f64>,
    /// The selectivity of the most selective equality or IN list on the column.
    listed_share: Option<f64>,
    /// The fraction of the column's non-null rows that are within the range.
    share: f64,
}

/// Estimates the selectivity of a conjunction of `predicates`.
///
/// Ranges on one column are combined first, since `a > 5 AND a < 6` is one predicate. So are lists of values, since `a IN (1, 2) AND a = 1`
/// keeps all rows of `a = 1`. The rest are assumed to be correlated: the most selective counts fully, the next by its square root, and
/// so on.
pub(super) fn conjunction(predicates: &[&Expr], schema: &DFSchema, input: &Estimate) -> Conjunction {
    corrected_conjunction(predicates, schema, input, &|_, estimate| estimate)
}

/// Returns a better selectivity of a predicate than the given estimate.
pub(super) type Correction<'a> = &'a dyn Fn(&Expr, f64) -> f64;

/// Estimates a [`conjunction`], and passes the selectivity of each predicate that is no range through `correct`.
pub(super) fn corrected_conjunction(predicates: &[&Expr], schema: &DFSchema, input: &Estimate, correct: Correction<'_>) -> Conjunction {
    let mut ranges: BTreeMap<usize, Range> = BTreeMap::new();
    let mut shares = vec![];
    for predicate in predicates {
        if let Some((index, low, high)) = range(predicate, schema, input) {
            let range = ranges.entry(index).or_default();
            merge(&mut range.low, low, f64::max);
            merge(&mut range.high, high, f64::min);
            continue;
        }
        let selectivity = correct(predicate, one(predicate, schema, input));
        match listed(predicate, schema) {
            Some((index, values)) => {
                let range = ranges.entry(index).or_default();
                range.values = Some(range.values.map_or(values, |v| v.min(values)));
                range.listed_share = Some(range.listed_share.map_or(selectivity, |least| least.min(selectivity)));
            }
            None => shares.push(selectivity),
        }
    }
    for (index, range) in &mut ranges {
        shares.extend(range.listed_share);
        let Some(column) = input.columns.get(*index) else { continue };
        range.share = match range.low.is_some() || range.high.is_some() {
            true => within(range, column, input.rows),
            false => 1.0,
        };
        if range.share < 1.0 {
            shares.push(range.share * (1.0 - column.nulls));
        }
    }
    shares.sort_by(f64::total_cmp);
    let mut exponent = 1.0;
    let mut selectivity = 1.0;
    for one in shares {
        selectivity *= share(one).powf(exponent);
        exponent /= 2.0;
    }
    Conjunction { selectivity: share(selectivity), ranges }
}

impl Conjunction {
    /// Narrows column estimates by the conjunction: a compared column has no NULLs left, and only values within its range.
    pub(super) fn narrow(&self, columns: &mut [ColumnEstimate]) {
        for (index, range) in &self.ranges {
            let Some(column) = columns.get_mut(*index) else { continue };
            column.nulls = 0.0;
            column.distinct *= range.share;
            if let Some(values) = range.values {
                column.distinct = column.distinct.min(values);
            }
            column.distinct = column.distinct.max(1.0);
            tighten(&mut column.min, &range.low, |old, new| new > old);
            tighten(&mut column.max, &range.high, |old, new| new < old);
        }
    }
}

/// Replaces a column's bound by a tighter one of the same type.
fn tighten(bound: &mut Option<ScalarValue>, by: &Option<(f64, ScalarValue)>, tighter: fn(f64, f64) -> bool) {
    let (Some(old), Some((new, value))) = (bound.as_ref(), by) else { return };
    if old.data_type() == value.data_type() && number(old).is_some_and(|old| tighter(old, *new)) {
        *bound = Some(value.clone());
    }
}

type Bound = Option<(f64, ScalarValue)>;

fn merge(bound: &mut Bound, with: Bound, tighter: fn(f64, f64) -> f64) {
    let Some((new, value)) = with else { return };
    match bound {
        Some((old, _)) if tighter(*old, new) == *old => {}
        _ => *bound = Some((new, value)),
    }
}

/// Returns the column index and the lower and upper bound of a range predicate on one column, if the bounds can be interpolated.
fn range(predicate: &Expr, schema: &DFSchema, input: &Estimate) -> Option<(usize, Bound, Bound)> {
    let end = |expr: &Expr| constant(expr).and_then(|value| Some((number(&value)?, value.into_owned())));
    let (index, low, high) = match predicate {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let (column, op, value) = match (column_index(left, schema), column_index(right, schema)) {
                (Some(column), None) => (column, *op, end(right)?),
                (None, Some(column)) => (column, op.swap()?, end(left)?),
                _ => return None,
            };
            match op {
                Operator::Lt | Operator::LtEq => (column, None, Some(value)),
                Operator::Gt | Operator::GtEq => (column, Some(value), None),
                _ => return None,
            }
        }
        Expr::Between(Between { expr, negated: false, low, high }) => (column_index(expr, schema)?, Some(end(low)?), Some(end(high)?)),
        _ => return None,
    };
    input.columns.get(index)?;
    Some((index, low, high))
}

/// Estimates the fraction of a column's non-null rows that are within `range`.
fn within(range: &Range, column: &ColumnEstimate, rows: f64) -> f64 {
    let (low, high) = (range.low.as_ref().map(|l| l.0), range.high.as_ref().map(|h| h.0));
    let bounds = (column.min.as_ref().and_then(number), column.max.as_ref().and_then(number));
    let (Some(min), Some(max)) = bounds else {
        return if low.is_some() && high.is_some() { UNKNOWN_BETWEEN } else { UNKNOWN };
    };
    let (low, high) = (low.unwrap_or(min).max(min), high.unwrap_or(max).min(max));
    if low > high {
        return one_row(rows);
    }
    // A range that holds any value holds at least one of them.
    let least = 1.0 / column.distinct.max(1.0);
    if max > min { share((high - low) / (max - min)).max(least).min(1.0) } else { 1.0 }
}

/// Returns the selectivity of a single row. It is used for values that statistics exclude, because statistics may be stale.
fn one_row(rows: f64) -> f64 {
    1.0 / rows.max(1.0)
}

/// Returns the column that a predicate restricts to a list of values, and the length of that list.
fn listed(predicate: &Expr, schema: &DFSchema) -> Option<(usize, f64)> {
    match predicate {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => match (column_index(left, schema), column_index(right, schema)) {
            (Some(index), None) | (None, Some(index)) => Some((index, 1.0)),
            _ => None,
        },
        Expr::InList(InList { expr, list, negated: false }) => Some((column_index(expr, schema)?, list.len() as f64)),
        Expr::ScalarFunction(call) => match among(call)? {
            (value, items, false) => Some((column_index(value, schema)?, items)),
            _ => None,
        },
        // `a = 1 OR a = 2`
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
            let mut parts = split_binary(predicate, Operator::Or).into_iter().map(|part| listed(part, schema));
            let (index, mut values) = parts.next()??;
            for part in parts {
                let (other, more) = part?;
                if other != index {
                    return None;
                }
                values += more;
            }
            Some((index, values))
        }
        _ => None,
    }
}

/// Estimates the selectivity of a single predicate.
fn one(predicate: &Expr, schema: &DFSchema, input: &Estimate) -> f64 {
    let nested = |expr: &Expr| conjunction(&split_conjunction(expr), schema, input).selectivity;
    let nulls = |expr: &Expr| match column(expr, schema, input) {
        Some(column) => column.nulls,
        None => UNKNOWN_NULL,
    };
    let selectivity = match predicate {
        Expr::Alias(alias) => nested(&alias.expr),
        Expr::Literal(ScalarValue::Boolean(Some(true)), _) => 1.0,
        Expr::Literal(..) => 0.0,
        Expr::Column(_) => column(predicate, schema, input).map_or(0.5, |c| (1.0 - c.nulls) / 2.0),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => nested(predicate),
            Operator::Or => {
                let parts = split_binary(predicate, Operator::Or);
                1.0 - parts.into_iter().map(|part| 1.0 - nested(part)).product::<f64>()
            }
            Operator::Eq | Operator::IsNotDistinctFrom => equal(left, right, schema, input),
            Operator::NotEq | Operator::IsDistinctFrom => 1.0 - equal(left, right, schema, input),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => match range(predicate, schema, input) {
                Some(_) => nested(predicate),
                None => UNKNOWN,
            },
            Operator::LikeMatch | Operator::ILikeMatch => LIKE_CONTAINS,
            Operator::NotLikeMatch | Operator::NotILikeMatch => 1.0 - LIKE_CONTAINS,
            _ => UNKNOWN,
        },
        Expr::Not(expr) | Expr::IsFalse(expr) | Expr::IsNotTrue(expr) => 1.0 - nested(expr),
        Expr::IsTrue(expr) | Expr::IsNotFalse(expr) => nested(expr),
        Expr::IsNull(expr) | Expr::IsUnknown(expr) => nulls(expr),
        Expr::IsNotNull(expr) | Expr::IsNotUnknown(expr) => 1.0 - nulls(expr),
        Expr::Between(between) => {
            let positive = Between { negated: false, ..between.clone() };
            let positive = Expr::Between(positive);
            let inside = match range(&positive, schema, input) {
                Some(_) => nested(&positive),
                None => UNKNOWN_BETWEEN,
            };
            if between.negated { 1.0 - inside } else { inside }
        }
        Expr::InList(InList { expr, list, negated }) => {
            let inside = share(list.iter().map(|value| equal(expr, value, schema, input)).sum());
            if *negated { 1.0 - inside } else { inside }
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "quire_regex_match" | "quire_regex_imatch") => LIKE_CONTAINS,
        Expr::ScalarFunction(call) => match among(call) {
            Some((value, items, negated)) => {
                let distinct = column(value, schema, input).map_or(items / UNKNOWN_EQUAL, |column| column.distinct);
                let inside = share(items / distinct.max(1.0));
                if negated { 1.0 - inside } else { inside }
            }
            None => UNKNOWN,
        },
        Expr::Like(pattern) | Expr::SimilarTo(pattern) => like(pattern, schema, input),
        Expr::InSubquery(_) | Expr::Exists(_) | Expr::SetComparison(_) => SUBQUERY,
        Expr::Cast(cast) => nested(&cast.expr),
        _ => UNKNOWN,
    };
    share(selectivity)
}

/// Returns the tested value, the list length and the negation flag of a call of `quire_among` or `quire_not_among`.
pub(super) fn among(call: &ScalarFunction) -> Option<(&Expr, f64, bool)> {
    let negated = match call.func.name() {
        "quire_among" => false,
        "quire_not_among" => true,
        _ => return None,
    };
    let [value, items] = call.args.as_slice() else { return None };
    let items = constant(items).as_deref().and_then(number)?;
    Some((value, items, negated))
}

fn equal(left: &Expr, right: &Expr, schema: &DFSchema, input: &Estimate) -> f64 {
    let (column, other) = match (column(left, schema, input), column(right, schema, input)) {
        (Some(a), Some(b)) => return (1.0 - a.nulls) * (1.0 - b.nulls) / a.distinct.max(b.distinct).max(1.0),
        (Some(column), None) => (column, right),
        (None, Some(column)) => (column, left),
        (None, None) => return UNKNOWN_EQUAL,
    };
    if let Some(value) = constant(other) {
        if value.is_null() {
            return 0.0;
        }
        let outside =
            |bound: &Option<ScalarValue>, is_outside: fn(f64, f64) -> bool| match (number(&value), bound.as_ref().and_then(number)) {
                (Some(value), Some(bound)) => is_outside(value, bound),
                _ => false,
            };
        if outside(&column.min, |value, min| value < min) || outside(&column.max, |value, max| value > max) {
            return one_row(input.rows);
        }
    }
    (1.0 - column.nulls) / column.distinct.max(1.0)
}

fn like(like: &Like, schema: &DFSchema, input: &Estimate) -> f64 {
    let pattern = constant(&like.pattern);
    let matches = match pattern.as_deref().and_then(|value| value.try_as_str().flatten()) {
        None => LIKE_CONTAINS,
        Some(pattern) if !pattern.contains(['%', '_']) => equal(&like.expr, &like.pattern, schema, input),
        Some(pattern) => {
            let fragments = pattern.split(['%', '_']).filter(|fragment| !fragment.is_empty()).count();
            match (fragments, pattern.starts_with(['%', '_'])) {
                (0, _) => 1.0,
                (more, false) => LIKE_PREFIX * LIKE_FRAGMENT.powi(more as i32 - 1),
                (more, true) => LIKE_CONTAINS * LIKE_FRAGMENT.powi(more as i32 - 1),
            }
        }
    };
    if like.negated { 1.0 - matches } else { matches }
}

/// Returns the index of the column that an expression refers to, looking through casts and comparison keys, which preserve distinct counts
/// and order.
pub(super) fn column_index(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    match expr {
        Expr::Column(column) => schema.maybe_index_of_column(column),
        Expr::Alias(alias) => column_index(&alias.expr, schema),
        Expr::Cast(cast) => column_index(&cast.expr, schema),
        Expr::TryCast(cast) => column_index(&cast.expr, schema),
        Expr::ScalarFunction(call) if matches!(call.name(), "quire_canonical" | "quire_key" | "quire_jsonb_key") => {
            column_index(call.args.first()?, schema)
        }
        _ => None,
    }
}

fn column<'a>(expr: &Expr, schema: &DFSchema, input: &'a Estimate) -> Option<&'a ColumnEstimate> {
    input.columns.get(column_index(expr, schema)?)
}
