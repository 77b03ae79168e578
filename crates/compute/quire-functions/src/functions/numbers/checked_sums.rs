//! Sums of numerics that may overflow 128 bits. DataFusion 55.2's `Sum` wraps around silently; these accumulators fail with 22003.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::fold::{Fold, Rows, left_out, lists};
use crate::functions::base::native::sql_error;

/// Whether a sum of this result type may overflow. Narrower sums have ten more digits than their inputs.
pub(crate) fn may_overflow(sum: &DataType) -> bool {
    matches!(sum, DataType::Decimal128(DECIMAL128_MAX_PRECISION, _))
}

/// Returns the error 22003 for a sum of numerics that overflows 128 bits.
pub fn sum_overflow() -> DataFusionError {
    let error = SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
        .with_detail("A sum of such numerics has at most 38 digits.");
    sql_error(error.with_hint("Cast what is added up to numeric(1000, s)."))
}

fn added(sum: i128, mut values: impl Iterator<Item = i128>) -> Result<i128> {
    values.try_fold(sum, i128::checked_add).ok_or_else(sum_overflow)
}

/// The accumulator for an overflow-checked sum of decimals, for one group or a sliding window frame.
#[derive(Debug)]
pub(crate) struct CheckedSum {
    ty: DataType,
    sum: i128,
    count: usize,
}

impl CheckedSum {
    pub(crate) fn new(ty: &DataType) -> CheckedSum {
        CheckedSum { ty: ty.clone(), sum: 0, count: 0 }
    }
}

impl Accumulator for CheckedSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values[0].as_primitive::<Decimal128Type>();
        self.count += values.len() - values.null_count();
        self.sum = match values.null_count() {
            0 => added(self.sum, values.values().iter().copied())?,
            _ => added(self.sum, values.iter().flatten())?,
        };
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values[0].as_primitive::<Decimal128Type>();
        self.count -= values.len() - values.null_count();
        self.sum = values.iter().flatten().try_fold(self.sum, i128::checked_sub).ok_or_else(sum_overflow)?;
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::new_primitive::<Decimal128Type>((self.count > 0).then_some(self.sum), &self.ty)
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// The overflow-checked aggregate `sum(DISTINCT x)` of decimals. It holds the result's type.
#[derive(Debug)]
pub(crate) struct CheckedDistinctSum(pub(crate) DataType);

impl Fold for CheckedDistinctSum {
    type State = HashSet<i128>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_primitive::<Decimal128Type>();
        rows.each(values.nulls(), |seen, row| {
            seen.insert(values.value(row));
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        rows.each(sets.nulls(), |seen, row| {
            seen.extend(sets.value(row).as_primitive::<Decimal128Type>().iter().flatten());
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let values = Decimal128Array::from_iter_values(states.iter().flatten().copied()).with_data_type(self.0.clone());
        Ok(vec![lists(states.iter().map(HashSet::len).collect(), Arc::new(values))?])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let sums = states.iter().map(|seen| (!seen.is_empty()).then(|| added(0, seen.iter().copied())).transpose());
        Ok(Arc::new(sums.collect::<Result<Decimal128Array>>()?.with_data_type(self.0.clone())))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.capacity() * size_of::<i128>()
    }
}

/// The accumulator for overflow-checked sums of decimals with GROUP BY.
#[derive(Debug)]
pub(crate) struct CheckedGroupSums {
    ty: DataType,
    sums: Vec<i128>,
    nulls: NullState,
}

impl CheckedGroupSums {
    pub(crate) fn new(ty: &DataType) -> CheckedGroupSums {
        CheckedGroupSums { ty: ty.clone(), sums: vec![], nulls: NullState::new() }
    }
}

impl GroupsAccumulator for CheckedGroupSums {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        self.sums.resize(count, 0);
        let (sums, mut has_overflown) = (self.sums.as_mut_slice(), false);
        self.nulls.accumulate(groups, values[0].as_primitive::<Decimal128Type>(), filter, count, |group, value| {
            match sums[group].checked_add(value) {
                Some(sum) => sums[group] = sum,
                None => has_overflown = true,
            }
        });
        if has_overflown { Err(sum_overflow()) } else { Ok(()) }
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let sums = Decimal128Array::new(emit.take_needed(&mut self.sums).into(), self.nulls.build(emit));
        Ok(Arc::new(sums.with_data_type(self.ty.clone())))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.update_batch(states, groups, None, count)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = values[0].as_primitive::<Decimal128Type>();
        let passed = filter.and_then(left_out);
        let sums = Decimal128Array::new(values.values().clone(), NullBuffer::union(values.nulls(), passed.as_ref()));
        Ok(vec![Arc::new(sums.with_data_type(self.ty.clone()))])
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.nulls.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_that_are_passed_on_ungrouped_lose_what_the_filter_refuses() -> Result<()> {
        let ty = DataType::Decimal128(38, 0);
        let values: ArrayRef =
            Arc::new(Decimal128Array::from(vec![Some(1), None, Some(3), Some(4)]).with_data_type(DataType::Decimal128(30, 0)));
        let filter = BooleanArray::from(vec![Some(true), Some(true), Some(false), None]);
        let states = CheckedGroupSums::new(&ty).convert_to_state(&[values], Some(&filter))?;
        assert_eq!(*states[0].as_primitive(), Decimal128Array::from(vec![Some(1), None, None, None]).with_data_type(ty));
        Ok(())
    }
}
