//! Counts, and sums of integers and numerics: in 64 bits for as long as the bounds of the batches rule out an overflow.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Decimal128Array, Int64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::cast::as_decimal128_array;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use quire_functions::functions::sum_overflow;
use quire_simd::Numbers;

/// Whether an aggregate function is a plain count, or a sum of integers or numerics. Its partial state equals its value.
pub(super) fn is_total(function: &AggregateFunctionExpr) -> bool {
    matches!(function.fun().name(), "sum" | "count")
        && matches!(function.field().data_type(), DataType::Int64 | DataType::Decimal128(..))
        && !function.is_distinct()
        && function.order_bys().is_empty()
}

/// The count or sum of each group, held as a 64-bit part plus a 128-bit part.
pub(super) struct Totals {
    narrow: Vec<i64>,
    /// An upper bound on the absolute value of the 64-bit part of every group's sum or count.
    reach: u128,
    /// The 128-bit part of each group's total. Empty until it is needed.
    wide: Vec<i128>,
    /// For each group, whether it has had a non-null value. `None` while all groups have.
    seen: Option<Vec<bool>>,
    is_count: bool,
    data_type: DataType,
}

impl Totals {
    pub(super) fn new(function: &AggregateFunctionExpr) -> Totals {
        let (is_count, data_type) = (function.fun().name() == "count", function.field().data_type().clone());
        Totals { narrow: vec![], reach: 0, wide: vec![], seen: None, is_count, data_type }
    }

    pub(super) fn add(&mut self, numbers: &Numbers, groups: &[usize], count: usize) -> Result<()> {
        if count == 1 {
            let sum = numbers.sum();
            self.grow(sum.is_none().then(|| NullBuffer::new_null(1)).as_ref(), &[0], 1);
            self.wide.resize(1, 0);
            self.wide[0] = self.wide[0].checked_add(sum.unwrap_or(0)).ok_or_else(sum_overflow)?;
            return Ok(());
        }
        let largest = numbers.bounds().start().unsigned_abs().max(numbers.bounds().end().unsigned_abs());
        let reach = u128::from(largest) * groups.len() as u128;
        let fits = |reach: u128| i64::try_from(reach).is_ok();
        // To carry costs less than a batch only where groups are few.
        if !fits(self.reach + reach) && count <= groups.len() {
            self.carry()?;
        }
        if !fits(self.reach + reach) {
            return self.add_wide(&numbers.column(&DataType::Decimal128(38, 0)), None, groups, count);
        }
        self.grow(numbers.nulls(), groups, count);
        self.reach += reach;
        numbers.add_to(&mut self.narrow, groups);
        Ok(())
    }

    /// Adds 128-bit numerics to their groups' totals, skipping the rows that are null in `counted`.
    pub(super) fn add_wide(&mut self, values: &ArrayRef, counted: Option<&NullBuffer>, groups: &[usize], count: usize) -> Result<()> {
        let nulls = NullBuffer::union(values.nulls(), counted);
        self.grow(nulls.as_ref(), groups, count);
        self.wide.resize(count, 0);
        let values: &[i128] = as_decimal128_array(values)?.values();
        for (row, group) in groups.iter().enumerate() {
            if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                let Some(sum) = self.wide[*group].checked_add(values[row]) else { return Err(sum_overflow()) };
                self.wide[*group] = sum;
            }
        }
        Ok(())
    }

    /// Makes room for `count` groups, and records which of them get a non-null value.
    fn grow(&mut self, nulls: Option<&NullBuffer>, groups: &[usize], count: usize) {
        if !self.is_count && (nulls.is_some() && count > self.narrow.len() || self.seen.is_some()) {
            let seen = self.seen.get_or_insert_with(|| vec![true; self.narrow.len()]);
            seen.resize(count, false);
            match nulls {
                Some(nulls) => nulls.valid_indices().for_each(|row| seen[groups[row]] = true),
                None => groups.iter().for_each(|group| seen[*group] = true),
            }
            self.seen.take_if(|seen| count <= groups.len() && !seen.contains(&false));
        }
        self.narrow.resize(count, 0);
    }

    /// Adds the 64-bit part of each group's sum or count to its 128-bit part, and resets the 64-bit part.
    fn carry(&mut self) -> Result<()> {
        self.wide.resize(self.narrow.len(), 0);
        for (wide, narrow) in self.wide.iter_mut().zip(&mut self.narrow) {
            *wide = wide.checked_add(std::mem::take(narrow).into()).ok_or_else(sum_overflow)?;
        }
        self.reach = 0;
        Ok(())
    }

    pub(super) fn take(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let is_wide = !self.wide.is_empty() || self.data_type != DataType::Int64;
        if is_wide {
            self.carry()?;
        }
        let nulls = self.seen.as_mut().map(|seen| NullBuffer::from(emit.take_needed(seen))).filter(|nulls| nulls.null_count() > 0);
        let narrow = emit.take_needed(&mut self.narrow);
        if self.narrow.is_empty() {
            (self.reach, self.seen) = (0, None);
        }
        if !is_wide {
            return Ok(Arc::new(Int64Array::new(narrow.into(), nulls)));
        }
        let wide = emit.take_needed(&mut self.wide);
        if self.data_type == DataType::Int64 {
            let sums = wide.into_iter().map(i64::try_from).collect::<Result<Vec<_>, _>>().map_err(|_| sum_overflow())?;
            return Ok(Arc::new(Int64Array::new(sums.into(), nulls)));
        }
        Ok(Arc::new(Decimal128Array::new(wide.into(), nulls).with_data_type(self.data_type.clone())))
    }

    pub(super) fn bytes(&self) -> usize {
        8 * self.narrow.capacity() + 16 * self.wide.capacity() + self.seen.as_ref().map_or(0, Vec::capacity)
    }
}
