//! The kernels of range and multirange operators. A single value counts as the range that contains only that value.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryViewBuilder};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::{RangeOver, SqlType};
use quire_values::ranges::{
    Span, are_adjacent, common, contains, difference, ends_no_later, is_left_of, meet, merged, starts_no_earlier, write_end, write_start,
};

use super::{Spans, collected, over_of, same};
use crate::functions::base::column_builders::bools;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

/// Name of the kernel for the range operator `@>` (contains).
pub const RANGE_CONTAINS: &str = "quire_range_contains";
/// Name of the kernel for the range operator `&&` (overlaps).
pub const RANGE_OVERLAPS: &str = "quire_range_overlaps";
/// Name of the kernel for the range operator `<<` (strictly left of).
const RANGE_BEFORE: &str = "quire_range_before";
/// Name of the kernel for the range operator `&<` (does not extend to the right of).
const RANGE_NOT_RIGHT: &str = "quire_range_not_right";
/// Name of the kernel for the range operator `&>` (does not extend to the left of).
const RANGE_NOT_LEFT: &str = "quire_range_not_left";
/// Name of the kernel for the range operator `-|-` (is adjacent to).
const RANGE_ADJACENT: &str = "quire_range_adjacent";
/// Name of the kernel for the range operator `+` (union).
const RANGE_UNION: &str = "quire_range_union";
/// Name of the kernel for the range operator `*` (intersection).
const RANGE_COMMON: &str = "quire_range_common";
/// Name of the kernel for the range operator `-` (difference).
const RANGE_DIFFERENCE: &str = "quire_range_difference";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let truth = |name, run| Function::udf(name, vec![form(&[Kind::Any, Kind::Any], ResultType::Is(Kind::Bool), run)]);
    let made = |name, run| Function::udf(name, vec![form(&[Kind::Any, Kind::Any], ResultType::By(same), run)]);
    vec![
        truth(RANGE_CONTAINS, |call| compared_as_stored(call, contains)),
        truth(RANGE_OVERLAPS, |call| compared_as_stored(call, meet)),
        truth(RANGE_BEFORE, |call| compared(call, is_left_of)),
        truth(RANGE_NOT_RIGHT, |call| compared(call, ends_no_later)),
        truth(RANGE_NOT_LEFT, |call| compared(call, starts_no_earlier)),
        truth(RANGE_ADJACENT, |call| compared(call, are_adjacent)),
        made(RANGE_UNION, |call| combined(call, |_, a, b| Ok(merged([a, b].concat())), "union")),
        made(RANGE_COMMON, |call| combined(call, |_, a, b| Ok(common(&a, &b)), "intersection")),
        made(RANGE_DIFFERENCE, |call| combined(call, |over, a, b| Ok(difference(over, &a, &b)?), "difference")),
    ]
}

/// Returns the kernels that compute sort keys of where a range starts and where it ends, by which a join searches. The first argument only
/// names the range type, and the second is a range, a multirange or a single value. No plan contains them, so they are not registered.
pub fn range_edges() -> [ScalarUDF; 2] {
    let kernel = |name, run| Function::udf(name, vec![form(&[Kind::Any, Kind::Any], ResultType::Is(Kind::Bytea), run)]);
    [kernel("quire_range_start", |call| edges(call, write_start)), kernel("quire_range_end", |call| edges(call, write_end))]
}

fn edges(call: &Call, write: fn(RangeOver, &[u8], &mut Vec<u8>)) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let ranges = Spans::of(call, 1, over)?;
    let (mut keys, mut buffer, mut key) = (BinaryViewBuilder::with_capacity(call.rows), vec![], vec![]);
    for row in 0..call.rows {
        match ranges.encoded(over, row, &mut buffer) {
            Some(range) => {
                key.clear();
                write(over, range, &mut key);
                keys.append_value(&key);
            }
            None => keys.append_null(),
        }
    }
    Ok(Arc::new(keys.finish()))
}

fn both(call: &Call) -> Result<(RangeOver, [Spans; 2])> {
    let over = over_of(call)?;
    let side = |i: usize| Spans::of(call, i, over);
    Ok((over, [side(0)?, side(1)?]))
}

fn compared(call: &Call, holds: fn(&[Span], &[Span]) -> bool) -> Result<ArrayRef> {
    let (_, [a, b]) = both(call)?;
    bools((0..call.rows).map(|row| Ok(a.at(row).zip(b.at(row)).map(|(a, b)| holds(&a, &b)))))
}

fn compared_as_stored(call: &Call, holds: fn(RangeOver, &[u8], &[u8]) -> bool) -> Result<ArrayRef> {
    let (over, [a, b]) = both(call)?;
    let (mut one, mut other) = (vec![], vec![]);
    bools(
        (0..call.rows).map(|row| Ok(a.encoded(over, row, &mut one).zip(b.encoded(over, row, &mut other)).map(|(a, b)| holds(over, a, b)))),
    )
}

type Combine = fn(RangeOver, Vec<Span>, Vec<Span>) -> std::result::Result<Vec<Span>, SqlError>;

/// Combines two ranges or two multiranges into one. Fails if a resulting range would not be contiguous.
fn combined(call: &Call, combine: Combine, name: &str) -> Result<ArrayRef> {
    let (over, [a, b]) = both(call)?;
    let is_range = matches!(SqlType::of_field(call.returns), Some(SqlType::Range(_)));
    let rows = (0..call.rows).map(|row| {
        let Some((a, b)) = a.at(row).zip(b.at(row)) else { return Ok(None) };
        let spans = combine(over, a, b)?;
        if is_range && spans.len() > 1 {
            return Err(SqlError::new(sqlstate::DATA_EXCEPTION, format!("result of range {name} would not be contiguous")));
        }
        Ok(Some(spans))
    });
    collected(call, rows)
}
