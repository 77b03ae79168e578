//! Functions about the rows of sub-queries: several values as one row, and the row of a sub-query that may have only one.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StructArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, GroupsAccumulator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use quire_types::FIELD_SQL_TYPE;

use super::fold::{Fold, Kept, Rows, grouped, single};
use super::native::sql_error;
use crate::SqlError;

/// The function that makes a row of its arguments.
pub const ROW: &str = "quire_row";
/// The function that makes a row of names and values in turn. Views from before there was the next one have it.
const RECORD: &str = "quire_record";
/// The function that makes rows of a type, where a condition holds: the type's name, the condition, then names and values in turn.
pub const TYPED_ROW: &str = "quire_typed_row";
/// In the metadata of a field whose name is its own, though it looks like one that the planner makes up (`c0`).
pub(super) const NAMED: &str = "quire:named";
/// Begins the names of such a row's fields.
pub const PART: &str = "quire:part:";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        ScalarUDF::from(Row { signature: Signature::variadic_any(Volatility::Immutable) }),
        ScalarUDF::from(Record { signature: Signature::variadic_any(Volatility::Immutable) }),
        ScalarUDF::from(TypedRow { signature: Signature::variadic_any(Volatility::Immutable) }),
        ScalarUDF::from(Anonymous {
            signature: Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::VariadicAny], Volatility::Immutable),
        }),
    ]
}

/// `ROW(…)`. As the planner's own, but that its fields keep the SQL types of their values.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Anonymous {
    signature: Signature,
}

impl ScalarUDFImpl for Anonymous {
    fn name(&self) -> &str {
        "row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(internal("the type of a row is in its arguments"))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let field = |(at, value): (usize, &FieldRef)| {
            Field::new(format!("c{at}"), value.data_type().clone(), true).with_metadata(value.metadata().clone())
        };
        let fields: Vec<Field> = args.arg_fields.iter().enumerate().map(field).collect();
        Ok(Field::new(self.name(), DataType::Struct(fields.into()), false).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = args.args.iter().map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        rows_of(&args, arrays, None)
    }
}

/// The rows that a function gives, of its columns.
fn rows_of(args: &ScalarFunctionArgs, columns: Vec<ArrayRef>, nulls: Option<NullBuffer>) -> Result<ColumnarValue> {
    let DataType::Struct(fields) = args.return_field.data_type() else { return Err(internal("a row is a struct")) };
    if fields.is_empty() {
        return Ok(ColumnarValue::Array(Arc::new(StructArray::new_empty_fields(args.number_rows, nulls))));
    }
    Ok(ColumnarValue::Array(Arc::new(StructArray::try_new(fields.clone(), columns, nulls)?)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Row {
    signature: Signature,
}

impl ScalarUDFImpl for Row {
    fn name(&self) -> &str {
        ROW
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        let field = |(i, ty): (usize, &DataType)| Field::new(format!("{PART}{i}"), ty.clone(), true);
        Ok(DataType::Struct(given.iter().enumerate().map(field).collect::<Vec<Field>>().into()))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = args.args.iter().map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        let DataType::Struct(fields) = args.return_field.data_type() else { return Err(internal("a row is a struct")) };
        Ok(ColumnarValue::Array(Arc::new(StructArray::try_new(fields.clone(), arrays, None)?)))
    }
}

/// Whether the planner could have made up the name of a row's field.
fn is_made_up(name: &str) -> bool {
    name.strip_prefix('c').is_some_and(|digits| digits.parse::<usize>().is_ok())
}

/// The type of rows that are made of names and values in turn. Each field keeps the SQL type of its value.
fn named(fields: &[FieldRef], scalars: &[Option<&ScalarValue>]) -> Result<DataType> {
    let pairs = fields.chunks(2).zip(scalars.chunks(2));
    let fields = pairs.map(|(fields, scalars)| match (fields, scalars) {
        ([_, value], [Some(name), _]) => {
            let name = name.try_as_str().flatten().ok_or_else(|| internal("a field has a name"))?;
            let mut metadata = value.metadata().clone();
            if is_made_up(name) {
                metadata.insert(NAMED.into(), String::new());
            }
            Ok(Field::new(name, value.data_type().clone(), true).with_metadata(metadata))
        }
        _ => Err(internal("a field has a name and a value")),
    });
    Ok(DataType::Struct(fields.collect::<Result<Vec<Field>>>()?.into()))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Record {
    signature: Signature,
}

impl ScalarUDFImpl for Record {
    fn name(&self) -> &str {
        RECORD
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(internal("the type of a row is in its arguments"))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Field::new(RECORD, named(args.arg_fields, args.scalar_arguments)?, true).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = args.args.iter().skip(1).step_by(2);
        let arrays = values.map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        let DataType::Struct(fields) = args.return_field.data_type() else { return Err(internal("a row is a struct")) };
        Ok(ColumnarValue::Array(Arc::new(StructArray::try_new(fields.clone(), arrays, None)?)))
    }
}

/// A relation's rows.
#[derive(Debug, PartialEq, Eq, Hash)]
struct TypedRow {
    signature: Signature,
}

impl ScalarUDFImpl for TypedRow {
    fn name(&self) -> &str {
        TYPED_ROW
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(internal("the type of a row is in its arguments"))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let ty = args.scalar_arguments.first().copied().flatten().and_then(|name| name.try_as_str().flatten());
        let ty = ty.ok_or_else(|| internal("a row has a type"))?;
        let row = Field::new(TYPED_ROW, named(&args.arg_fields[2..], &args.scalar_arguments[2..])?, true);
        Ok(row.with_metadata([(FIELD_SQL_TYPE.to_string(), ty.to_string())].into()).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = args.args.iter().skip(3).step_by(2);
        let arrays = values.map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        let is_there = args.args[1].to_array(args.number_rows)?;
        let is_there = is_there.as_boolean_opt().ok_or_else(|| internal("whether there is a row is a condition"))?;
        let nulls = NullBuffer::from(is_there.iter().map(|truth| truth == Some(true)).collect::<Vec<bool>>());
        rows_of(&args, arrays, Some(nulls).filter(|nulls| nulls.null_count() > 0))
    }
}

fn internal(message: &str) -> DataFusionError {
    DataFusionError::Internal(message.to_string())
}

/// What the aggregate gives: the first row's value, and whether there are more rows. NULL for none.
fn first_and_more(value: &DataType) -> DataType {
    DataType::Struct(vec![Field::new("value", value.clone(), true), Field::new("more", DataType::Boolean, true)].into())
}

/// The aggregate under a sub-query that may have one row only.
pub fn first_row() -> AggregateUDF {
    AggregateUDF::from(FirstRow { signature: Signature::any(1, Volatility::Immutable) })
}

/// The value that it found; 21000 when there were more. An error only where the value is asked for: the aggregate sees rows of groups that
/// nobody asks about.
pub fn only_value() -> ScalarUDF {
    // Volatile, so that it stays where it is.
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
        Ok(single(First::of(&args)?))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(First::of(&args)?))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Field::new(format!("{}.first", args.name), args.return_field.data_type().clone(), true).into()])
    }
}

#[derive(Debug)]
struct First {
    fields: Fields,
}

impl First {
    fn of(args: &AccumulatorArgs) -> Result<First> {
        let DataType::Struct(fields) = args.return_field.data_type() else { return Err(internal("a row is a struct")) };
        Ok(First { fields: fields.clone() })
    }
}

#[derive(Debug, Default)]
struct Found {
    value: Option<Kept>,
    more: bool,
}

impl Found {
    fn add(&mut self, values: &ArrayRef, row: usize, more: bool) -> Result<()> {
        self.more |= more || self.value.is_some();
        if self.value.is_none() {
            self.value = Some(Kept::of(values, row)?);
        }
        Ok(())
    }
}

impl Fold for First {
    type State = Found;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        rows.each(None, |found, row| found.add(&values[0], row, false))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let firsts = partial[0].as_struct();
        let more = firsts.column(1).as_boolean();
        rows.each(firsts.nulls(), |found, row| found.add(firsts.column(0), row, more.value(row)))
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let values = Kept::column(self.fields[0].data_type(), states.iter().map(|found| found.value.as_ref()).collect())?;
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
        "quire_only_value"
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
            return Err(sql_error(SqlError::new("21000", "more than one row returned by a subquery used as an expression")));
        }
        Ok(ColumnarValue::Array(take(rows.column(0), &present(rows), None)?))
    }
}

/// Each row's place, and none for a row that is NULL: its parts are NULL then, whatever lies there.
pub fn present(rows: &StructArray) -> UInt32Array {
    (0..rows.len()).map(|row| rows.is_valid(row).then_some(row as u32)).collect()
}
