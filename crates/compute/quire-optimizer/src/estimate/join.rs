//! Cardinality estimates of joins.

use datafusion::common::{DFSchema, JoinType, NullEquality};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join};

use super::{ColumnEstimate, Estimate, column_of, damped, predicate};

/// The smallest fraction of rows that an anti join is estimated to keep, because key containment is only an assumption.
const ANTI_LEFT_MIN: f64 = 0.1;
/// The selectivity assumed for a join filter that cannot be analyzed.
const UNKNOWN_FILTER: f64 = 1.0 / 3.0;

/// Estimates the combined distinct count of a join's keys. `keys` has each key's distinct count on the side that has more.
///
/// The columns of a composite key are correlated: a table of parts' suppliers has as many keys as rows, not parts times suppliers. So the
/// product is damped and capped at the rows of the smaller table ([`rows_of_smaller`]), but is never below the largest single key's count.
pub(crate) fn different_keys(keys: Vec<f64>, rows_of_smaller: f64) -> f64 {
    let largest = keys.iter().copied().fold(1.0, f64::max);
    match keys.len() {
        0 | 1 => largest,
        _ => damped(keys).min(rows_of_smaller.max(largest)),
    }
}

/// Estimates how many rows of a join's smaller table have keys that can occur on both sides. A filter on only one side does not count,
/// because the other side's keys still range over all rows.
pub(crate) fn rows_of_smaller<'a>(keys: impl Iterator<Item = (&'a ColumnEstimate, &'a ColumnEstimate)>) -> f64 {
    let (mut left, mut right, mut share) = (1.0_f64, 1.0_f64, 1.0);
    for (l, r) in keys {
        // A side's columns may be of several tables.
        left = left.max(l.of_rows);
        right = right.max(r.of_rows);
        share *= l.distinct.max(r.distinct) / l.of_distinct.max(r.of_distinct).max(1.0);
    }
    left.min(right) * share
}

/// Estimates the fraction of a semi join's left rows that find a match.
///
/// `keys` has each key's distinct counts on the left and the right; the smaller set is assumed to be contained in the larger. `filter` is
/// the selectivity of the join's further condition. A row is dropped only if all its `right_rows / right keys` partners fail that.
pub(crate) fn contained(keys: &[(f64, f64)], right_rows: f64, filter: f64) -> f64 {
    let right_keys = different_keys(keys.iter().map(|k| k.1).collect(), right_rows).max(1.0);
    let found = keys.iter().map(|(left, right)| (right / left.max(1.0)).min(1.0)).fold(1.0, f64::min);
    let partners = (right_rows / right_keys).max(1.0);
    let passed = 1.0 - (1.0 - filter.clamp(0.0, 1.0)).powf(partners);
    if right_rows < 1.0 { found * right_rows } else { found * passed }
}

/// Estimates the fraction of left rows that an anti join keeps, given the fraction `contained` that a semi join would keep.
pub(crate) fn not_contained(contained: f64) -> f64 {
    (1.0 - contained).max(ANTI_LEFT_MIN)
}

/// The column estimates of one join key on its left and right side.
struct Key {
    left: ColumnEstimate,
    right: ColumnEstimate,
}

/// Estimates the output of a join from the estimates of its inputs.
pub(super) fn joined(join: &Join, left: Estimate, right: Estimate) -> Estimate {
    let key =
        |(l, r): &(Expr, Expr)| Key { left: column_of(l, join.left.schema(), &left), right: column_of(r, join.right.schema(), &right) };
    let keys: Vec<Key> = join.on.iter().map(key).collect();
    let filter = filter_share(join, &left, &right);

    let mut inner = inner_rows(&keys, join.null_equality, &left, &right) * filter;
    let pairs: Vec<(f64, f64)> = keys.iter().map(|k| (k.left.distinct, k.right.distinct)).collect();
    let left_found = contained(&pairs, right.rows, filter);
    let swapped: Vec<(f64, f64)> = pairs.iter().map(|(l, r)| (*r, *l)).collect();
    let right_found = contained(&swapped, left.rows, filter);
    let (left_alone, right_alone) = (left.rows * (1.0 - left_found), right.rows * (1.0 - right_found));

    match join.join_type {
        JoinType::LeftSemi => left_with_keys(left, left_found),
        JoinType::RightSemi => left_with_keys(right, right_found),
        JoinType::LeftAnti => left_with_keys(left, not_contained(left_found)),
        JoinType::RightAnti => left_with_keys(right, not_contained(right_found)),
        // The mark is one more column, which is added later from the schema's length.
        JoinType::LeftMark => left,
        JoinType::RightMark => right,
        JoinType::Inner => both(left, right, inner),
        JoinType::Left => {
            inner = inner.max(left.rows * left_found);
            both(left, with_nulls(right, left_alone, inner), inner + left_alone)
        }
        JoinType::Right => {
            inner = inner.max(right.rows * right_found);
            both(with_nulls(left, right_alone, inner), right, inner + right_alone)
        }
        JoinType::Full => {
            let rows = inner + left_alone + right_alone;
            both(with_nulls(left, right_alone, rows), with_nulls(right, left_alone, rows), rows)
        }
    }
}

/// Estimates the row count of an inner join before its filter.
fn inner_rows(keys: &[Key], null_equality: NullEquality, left: &Estimate, right: &Estimate) -> f64 {
    let larger = keys.iter().map(|k| k.left.distinct.max(k.right.distinct)).collect();
    let different = different_keys(larger, rows_of_smaller(keys.iter().map(|k| (&k.left, &k.right)))).max(1.0);
    let not_null: f64 = match null_equality {
        NullEquality::NullEqualsNothing => keys.iter().map(|k| (1.0 - k.left.nulls) * (1.0 - k.right.nulls)).product(),
        NullEquality::NullEqualsNull => 1.0,
    };
    left.rows * right.rows / different * not_null
}

/// Estimates the selectivity of a join's filter on the pairs of rows.
fn filter_share(join: &Join, left: &Estimate, right: &Estimate) -> f64 {
    let Some(filter) = &join.filter else { return 1.0 };
    let schema: DFSchema = match join.left.schema().join(join.right.schema()) {
        Ok(schema) => schema,
        Err(_) => return UNKNOWN_FILTER,
    };
    let columns = left.columns.iter().chain(&right.columns).cloned().collect();
    let pairs = Estimate { rows: left.rows * right.rows, columns };
    predicate::conjunction(&split_conjunction(filter), &schema, &pairs).selectivity
}

fn left_with_keys(side: Estimate, share: f64) -> Estimate {
    let rows = side.rows * share;
    side.thinned(rows)
}

/// Combines the column estimates of both sides of a join with `rows` rows. A side that loses rows loses distinct values; repeated rows lose
/// none.
fn both(left: Estimate, right: Estimate, rows: f64) -> Estimate {
    let mut columns = left.thinned(rows).columns;
    columns.extend(right.thinned(rows).columns);
    Estimate { rows, columns }
}

/// Adjusts the null fractions of an outer join's nullable side for `alone` unmatched rows.
fn with_nulls(mut side: Estimate, alone: f64, matched: f64) -> Estimate {
    let rows = (alone + matched).max(1.0);
    for column in &mut side.columns {
        column.nulls = (alone + column.nulls * matched) / rows;
    }
    side
}
