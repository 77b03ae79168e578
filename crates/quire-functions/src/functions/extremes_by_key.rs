//! `min` and `max` of values that Arrow orders otherwise: intervals, whose months come first there, and arrays of enums and of documents.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::{SortOptions, concat};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::canonical::as_compared;

/// `min` or `max` of its first argument, by what its last one [compares as](as_compared).
pub fn extreme_by_key(greatest: bool) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(Extreme { greatest, signature: Signature::variadic_any(Volatility::Immutable) }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    greatest: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        if self.greatest { "quire_max_by_key" } else { "quire_min_by_key" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    /// With what is noted of the items' type.
    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        Ok(given[0].as_ref().clone().with_name(self.name()).with_nullable(true).into())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let found = args.expr_fields.iter().map(|field| ScalarValue::try_from(field.data_type()));
        Ok(Box::new(Furthest { greatest: self.greatest, found: found.collect::<Result<_>>()? }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let kept = |(at, given): (usize, &FieldRef)| Field::new(format!("{}[{at}]", args.name), given.data_type().clone(), true).into();
        Ok(args.input_fields.iter().enumerate().map(kept).collect())
    }
}

#[derive(Debug)]
struct Furthest {
    greatest: bool,
    /// One for each argument.
    found: Vec<ScalarValue>,
}

impl Accumulator for Furthest {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let columns = self.found.iter().zip(values).map(|(found, values)| Ok(concat(&[&found.to_array()?, values])?));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let keys = as_compared(&columns[columns.len() - 1])?;
        let compare = make_comparator(&keys, &keys, SortOptions { descending: self.greatest, nulls_first: self.greatest })?;
        let known = (0..keys.len()).filter(|row| keys.is_valid(*row));
        // Of equal ones it is the last.
        if let Some(row) = known.reduce(|found, row| if compare(found, row).is_lt() { found } else { row }) {
            self.found = columns.iter().map(|column| Ok(ScalarValue::try_from_array(column, row)?.compacted())).collect::<Result<_>>()?;
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.found[0].clone())
    }

    fn size(&self) -> usize {
        size_of_val(self) + ScalarValue::size_of_vec(&self.found)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(self.found.clone())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}
