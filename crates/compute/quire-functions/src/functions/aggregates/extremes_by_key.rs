//! `arg_min` and `arg_max`. They also compute `min` and `max` of types that Arrow orders differently from PostgreSQL: intervals (Arrow
//! compares months first), and arrays of enums and of JSON documents.

use std::slice;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::buffer::NullBuffer;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use quire_types::with_own_items;

use crate::functions::base::fold::{Fold, OwnedValue, Rows, grouped, single};
use crate::functions::comparison::canonical::as_compared;

/// Returns an aggregate for `min` or `max` of its first argument, ordered by the [comparison form](as_compared) of its last argument. It
/// ignores the rows in which either is NULL.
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

    /// Returns the first argument's field, including the metadata about the element type.
    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        Ok(given[0].as_ref().clone().with_name(self.name()).with_nullable(true).into())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(ExtremeFold { greatest: self.greatest, fields: args.expr_fields.to_vec() }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(ExtremeFold { greatest: self.greatest, fields: args.expr_fields.to_vec() }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let kept = |(at, given): (usize, &FieldRef)| Field::new(format!("{}[{at}]", args.name), given.data_type().clone(), true).into();
        Ok(args.input_fields.iter().enumerate().map(kept).collect())
    }
}

#[derive(Debug)]
struct ExtremeFold {
    greatest: bool,
    fields: Vec<FieldRef>,
}

/// The row with the least or greatest key that a group has seen so far.
#[derive(Debug, Default)]
struct ExtremeRow {
    /// The row's key in Arrow's row format. No key is empty, so an empty vector means that there is no row yet.
    key: Vec<u8>,
    arguments: Vec<OwnedValue>,
    /// The index in the current batch of a group's least or greatest row, until the row's values are copied.
    row: Option<usize>,
}

impl ExtremeFold {
    fn argument(&self, at: usize, states: &[ExtremeRow]) -> Result<ArrayRef> {
        OwnedValue::column(self.fields[at].data_type(), states.iter().map(|found| found.arguments.get(at)).collect())
    }
}

impl Fold for ExtremeFold {
    type State = ExtremeRow;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let compared = as_compared(&with_own_items(&values[values.len() - 1])?)?;
        let order = SortField::new_with_options(compared.data_type().clone(), SortOptions { descending: false, nulls_first: false });
        let keys = RowConverter::new(vec![order])?.convert_columns(slice::from_ref(&compared))?;
        let nulls = NullBuffer::union(values[0].nulls(), compared.nulls());
        rows.each(nulls.as_ref(), |found, row| {
            let (key, known) = (keys.row(row).data(), found.key.as_slice());
            // Among equal keys, the last row wins.
            let is_as_far = if self.greatest { key >= known } else { key <= known };
            if is_as_far || known.is_empty() {
                key.clone_into(&mut found.key);
                found.row = Some(row);
            }
            Ok(())
        })?;
        rows.each(nulls.as_ref(), |found, _| {
            if let Some(row) = found.row.take() {
                found.arguments.clear();
                found.arguments.reserve_exact(values.len());
                for column in values {
                    found.arguments.push(OwnedValue::of(column, row)?);
                }
            }
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        (0..self.fields.len()).map(|at| self.argument(at, states)).collect()
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        self.argument(0, states)
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.key.capacity() + state.arguments.iter().map(|kept| kept.bytes).sum::<usize>()
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        state.arguments.first().map_or_else(|| ScalarValue::try_from(self.fields[0].data_type()), |kept| Ok(kept.value.clone()))
    }
}
