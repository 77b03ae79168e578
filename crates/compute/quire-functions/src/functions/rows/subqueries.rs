//! The value of a subquery that may have only one row.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StructArray, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, GroupsAccumulator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use quire_error::{SqlError, sqlstate};

use crate::functions::base::fold::{Fold, OwnedValue, Rows, grouped, single};
use crate::functions::base::native::sql_error;

/// The name of the function that [`only_value`] returns.
pub const ONLY_VALUE: &str = "quire_only_value";

fn internal(message: &str) -> DataFusionError {
    DataFusionError::Internal(message.to_string())
}

/// Returns the result type of the [`first_row`] aggregate: a struct of the first row's value and whether there are more rows. It is NULL
/// without rows.
fn first_and_more(value: &DataType) -> DataType {
    DataType::Struct(vec![Field::new("value", value.clone(), true), Field::new("more", DataType::Boolean, true)].into())
}

/// Returns the aggregate for a scalar subquery, which keeps the first row's value and notes whether there are more rows.
pub fn first_row() -> AggregateUDF {
    AggregateUDF::from(FirstRow { signature: Signature::any(1, Volatility::Immutable) })
}

/// Returns the function that unwraps the result of [`first_row`], and fails with 21000 if there were more rows. The aggregate itself must
/// not fail, because it also sees groups whose value is never used.
pub fn only_value() -> ScalarUDF {
    // Volatile, so that the optimizer does not move it.
    ScalarUDF::from(OnlyValue { signature: Signature::any(1, Volatility::Volatile) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstRow {
    signature: Signature,
}

impl AggregateUDFImpl for FirstRow {
    fn name(&self) -> &str {
        "quire_first_row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        given.first().map(first_and_more).ok_or_else(|| internal("a row has a value"))
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        let value = given.first().ok_or_else(|| internal("a row has a value"))?;
        let field = Field::new(self.name(), first_and_more(value.data_type()), true);
        Ok(field.with_metadata(value.metadata().clone()).into())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(FirstRowFold::of(&args)?))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(FirstRowFold::of(&args)?))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Field::new(format!("{}.first", args.name), args.return_field.data_type().clone(), true).into()])
    }
}

#[derive(Debug)]
struct FirstRowFold {
    fields: Fields,
}

impl FirstRowFold {
    fn of(args: &AccumulatorArgs) -> Result<FirstRowFold> {
        let DataType::Struct(fields) = args.return_field.data_type() else { return Err(internal("a row is a struct")) };
        Ok(FirstRowFold { fields: fields.clone() })
    }
}

#[derive(Debug, Default)]
struct FirstRowState {
    value: Option<OwnedValue>,
    more: bool,
}

impl FirstRowState {
    fn add(&mut self, values: &ArrayRef, row: usize, more: bool) -> Result<()> {
        self.more |= more || self.value.is_some();
        if self.value.is_none() {
            self.value = Some(OwnedValue::of(values, row)?);
        }
        Ok(())
    }
}

impl Fold for FirstRowFold {
    type State = FirstRowState;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        rows.each(None, |found, row| found.add(&values[0], row, false))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let firsts = partial[0].as_struct();
        let more = firsts.column(1).as_boolean();
        rows.each(firsts.nulls(), |found, row| found.add(firsts.column(0), row, more.value(row)))
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let values = OwnedValue::column(self.fields[0].data_type(), states.iter().map(|found| found.value.as_ref()).collect())?;
        let more: ArrayRef = Arc::new(states.iter().map(|found| found.value.is_some().then_some(found.more)).collect::<BooleanArray>());
        let nulls = more.nulls().cloned();
        Ok(vec![Arc::new(StructArray::try_new(self.fields.clone(), vec![values, more], nulls)?)])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.value.as_ref().map_or(0, |kept| kept.bytes)
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OnlyValue {
    signature: Signature,
}

fn value_type(row: &DataType) -> Result<DataType> {
    match row {
        DataType::Struct(fields) if !fields.is_empty() => Ok(fields[0].data_type().clone()),
        _ => Err(internal("a row is a struct")),
    }
}

impl ScalarUDFImpl for OnlyValue {
    fn name(&self) -> &str {
        ONLY_VALUE
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        value_type(given.first().ok_or_else(|| internal("a row has a value"))?)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let row = &args.arg_fields[0];
        let field = Field::new(self.name(), value_type(row.data_type())?, true);
        Ok(field.with_metadata(row.metadata().clone()).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.args[0].to_array(args.number_rows)?;
        let rows = rows.as_struct_opt().ok_or_else(|| internal("a row is a struct"))?;
        let more = rows.column(1).as_boolean();
        if (0..rows.len()).any(|row| rows.is_valid(row) && more.is_valid(row) && more.value(row)) {
            return Err(sql_error(SqlError::new(
                sqlstate::CARDINALITY_VIOLATION,
                "more than one row returned by a subquery used as an expression",
            )));
        }
        Ok(ColumnarValue::Array(take(rows.column(0), &present(rows), None)?))
    }
}

/// Returns `take` indexes for a struct column: each row's own index, or NULL for a NULL row, so that its fields read as NULL too.
pub fn present(rows: &StructArray) -> UInt32Array {
    (0..rows.len()).map(|row| rows.is_valid(row).then_some(row as u32)).collect()
}
