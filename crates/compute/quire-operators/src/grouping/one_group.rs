//! An aggregate function of an aggregation without keys. Its accumulator for a single group takes whole columns, and every function has one.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, MAX_INLINE_VIEW_LEN, StringViewArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// Whether a function is a sum of floats, or an extreme of numbers, times or texts. Its state is one value, which is also its result.
pub(super) fn is_own_state(function: &AggregateFunctionExpr) -> bool {
    let field = function.field();
    let data_type = field.data_type();
    let is_known = match function.fun().name() {
        "sum" => data_type.is_floating(),
        "min" | "max" => data_type.is_primitive() || *data_type == DataType::Utf8View,
        _ => false,
    };
    is_known
        && !function.is_distinct()
        && function.order_bys().is_empty()
        && function.state_fields().is_ok_and(|states| states.len() == 1 && states[0].data_type() == data_type)
}

/// The accumulator of a single group, in the form of one for many.
pub(super) struct OneGroup {
    function: Arc<AggregateFunctionExpr>,
    accumulator: Box<dyn Accumulator>,
    /// For DataFusion's `min` and `max`, how the result compares with the other values.
    extreme: Option<Ordering>,
}

impl OneGroup {
    pub(super) fn new(function: &Arc<AggregateFunctionExpr>) -> Result<OneGroup> {
        let extreme = match function.fun() {
            own if *own == *min_udaf() => Some(Ordering::Less),
            own if *own == *max_udaf() => Some(Ordering::Greater),
            _ => None,
        };
        Ok(OneGroup { function: function.clone(), accumulator: function.create_accumulator()?, extreme })
    }

    fn update(&mut self, values: &[ArrayRef]) -> Result<()> {
        // Arrow's kernel calls `memcmp` for all texts that share their first four bytes, so it only gets the batch's extreme.
        if let Some(wanted) = self.extreme
            && let Some(texts) = values[0].as_string_view_opt()
        {
            return extreme_row(texts, wanted).map_or(Ok(()), |row| self.accumulator.update_batch(&[values[0].slice(row, 1)]));
        }
        self.accumulator.update_batch(values)
    }

    /// Takes the accumulator out, and leaves an empty one.
    fn take(&mut self) -> Result<Box<dyn Accumulator>> {
        let empty = self.function.create_accumulator()?;
        Ok(std::mem::replace(&mut self.accumulator, empty))
    }
}

impl GroupsAccumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef], _: &[usize], kept: Option<&BooleanArray>, _: usize) -> Result<()> {
        let Some(kept) = kept else { return self.update(values) };
        let values = values.iter().map(|column| filter(column, kept)).collect::<Result<Vec<_>, _>>()?;
        self.update(&values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], _: &[usize], _: usize) -> Result<()> {
        self.accumulator.merge_batch(states)
    }

    fn state(&mut self, _: EmitTo) -> Result<Vec<ArrayRef>> {
        let states = self.take()?.state()?;
        states.iter().map(ScalarValue::to_array).collect()
    }

    fn evaluate(&mut self, _: EmitTo) -> Result<ArrayRef> {
        let result = self.take()?.evaluate()?;
        result.to_array()
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("a grouping never skips its partial step")
    }

    fn size(&self) -> usize {
        self.accumulator.size()
    }
}

/// Returns a row with the least or the greatest text in the order of bytes, or `None` if all are NULL. The short texts are compared first,
/// and then the long ones, because a branch on the length cannot be predicted.
fn extreme_row(texts: &StringViewArray, wanted: Ordering) -> Option<usize> {
    let views = &texts.views()[..];
    let is_long = |view: u128| view as u32 > MAX_INLINE_VIEW_LEN;
    // The wanted text has the greatest key.
    let flip = if wanted.is_lt() { u128::MAX } else { 0 };
    let short_key = |view: u128| StringViewArray::inline_key_fast(view) ^ flip;
    let mut best = (0..views.len()).find(|row| texts.is_valid(*row))?;
    let mut best_key = if is_long(views[best]) { long_key(texts.value(best)) ^ flip } else { short_key(views[best]) };
    for (row, &view) in views.iter().enumerate() {
        let key = std::hint::select_unpredictable(is_long(view), 0, short_key(view));
        if key > best_key && texts.is_valid(row) {
            best = row;
            best_key = key;
        }
    }
    if texts.data_buffers().is_empty() {
        return Some(best);
    }
    let long = BooleanBuffer::collect_bool(views.len(), |row| is_long(views[row]));
    for row in long.set_indices() {
        let text = texts.value(row);
        let key = long_key(text) ^ flip;
        let is_better = key > best_key || key == best_key && views[row] != views[best] && text.cmp(texts.value(best)) == wanted;
        if is_better && texts.is_valid(row) {
            best = row;
            best_key = key;
        }
    }
    Some(best)
}

/// Returns the key of a long text in the form of Arrow's keys of short ones: the first twelve bytes, then a length that no short text has.
#[inline]
fn long_key(text: &str) -> u128 {
    const BYTES: usize = MAX_INLINE_VIEW_LEN as usize;
    let mut key = [u8::MAX; 16];
    key[..BYTES].copy_from_slice(&text.as_bytes()[..BYTES]);
    u128::from_be_bytes(key)
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use arrow::array::StringViewArray;
    use proptest::prelude::*;

    use super::extreme_row;

    proptest! {
        #[test]
        fn the_extreme_row_has_the_extreme_text(texts in prop::collection::vec(prop::option::of("(a{11}|b{11})?[\\x00abä]{0,3}"), 0..9)) {
            let column: StringViewArray = texts.iter().map(Option::as_deref).collect();
            let found = |wanted: Ordering| extreme_row(&column, wanted).and_then(|row| texts[row].as_ref());
            prop_assert_eq!(found(Ordering::Less), texts.iter().flatten().min());
            prop_assert_eq!(found(Ordering::Greater), texts.iter().flatten().max());
        }
    }
}
