//! `min` and `max` of intervals, and of arrays of them, over a window's frame: by their lengths, where the planner's go by their months first.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::{SortOptions, concat};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::canonical::as_compared;

/// `min` or `max`.
pub fn interval_extreme(greatest: bool) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(Extreme { greatest, signature: Signature::any(1, Volatility::Immutable) }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    greatest: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        if self.greatest { "quire_interval_max" } else { "quire_interval_min" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Furthest { greatest: self.greatest, found: ScalarValue::try_from(args.return_field.data_type())? }))
    }
}

#[derive(Debug)]
struct Furthest {
    greatest: bool,
    found: ScalarValue,
}

impl Accumulator for Furthest {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = concat(&[&self.found.to_array()?, &values[0]])?;
        let lengths = as_compared(&values)?;
        let compare = make_comparator(&lengths, &lengths, SortOptions { descending: self.greatest, nulls_first: self.greatest })?;
        let known = (0..values.len()).filter(|row| values.is_valid(*row));
        // Of equal ones it is the last.
        if let Some(row) = known.reduce(|found, row| if compare(found, row).is_lt() { found } else { row }) {
            self.found = ScalarValue::try_from_array(&values, row)?.compacted();
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.found.clone())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.found.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}
