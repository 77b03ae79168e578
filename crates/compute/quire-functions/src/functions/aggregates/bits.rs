//! The aggregates `bit_and`, `bit_or` and `bit_xor`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::bit_and_or_xor::{bit_and_udaf, bit_or_udaf, bit_xor_udaf};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;

use super::distinct_rows;
use crate::functions::base::fold::{Fold, Rows, grouped, single};
use crate::functions::base::native::{no_function, sql_error};
use crate::functions::binary::bits::joined;

/// Returns the aggregates `bit_and`, `bit_or` and `bit_xor`. They use DataFusion's implementation for integers and ours for bit strings.
pub(crate) fn aggregates() -> impl Iterator<Item = AggregateUDF> {
    let signature = || Signature::user_defined(Volatility::Immutable);
    [bit_and_udaf(), bit_or_udaf(), bit_xor_udaf()]
        .into_iter()
        .map(move |inner| AggregateUDF::from(Bitwise { inner, signature: signature() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bitwise {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl AggregateUDFImpl for Bitwise {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        match given {
            [ty] if ty.is_integer() => Ok(vec![ty.clone()]),
            [ty] if ty.is_string() => Ok(vec![DataType::Utf8View]),
            [DataType::Null] => Ok(vec![DataType::Int32]),
            _ => Err(no_function(self.name(), given)),
        }
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(match given[0].data_type() {
            ty if ty.is_string() => SqlType::Bit(None).field(self.name(), true),
            ty => Field::new(self.name(), ty.clone(), true),
        }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if let Some(fields) = distinct_rows::state_fields(&args) {
            return Ok(fields);
        }
        match args.return_field.data_type().is_string() {
            true => Ok(vec![Arc::new(Field::new("bits", DataType::Utf8View, true))]),
            false => self.inner.state_fields(args),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if !args.return_field.data_type().is_string() {
            return distinct_rows::accumulator(&args, self.inner.accumulator(AccumulatorArgs { is_distinct: false, ..args.clone() })?);
        }
        distinct_rows::accumulator(&args, single(JoinedBits::of(self.name())))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let of_all = match args.return_field.data_type().is_string() {
            true => grouped(JoinedBits::of(self.name())),
            false => self.inner.create_groups_accumulator(AccumulatorArgs { is_distinct: false, ..args.clone() })?,
        };
        distinct_rows::groups_accumulator(&args, of_all)
    }
}

#[derive(Debug)]
struct JoinedBits {
    operation: &'static str,
}

impl JoinedBits {
    fn of(function: &str) -> JoinedBits {
        let operation = match function {
            "bit_and" => "AND",
            "bit_or" => "OR",
            _ => "XOR",
        };
        JoinedBits { operation }
    }
}

impl Fold for JoinedBits {
    type State = Option<String>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let values = values.as_string_view();
        rows.each(values.nulls(), |found, row| {
            let bits = values.value(row);
            if !bits.bytes().all(|digit| matches!(digit, b'0' | b'1')) {
                return Err(sql_error(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "bits are joined, and no text")));
            }
            *found = match found.take() {
                None => Some(bits.to_string()),
                Some(found) => joined(&found, bits, self.operation).map_err(sql_error)?,
            };
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(states.iter().map(|bits| bits.as_deref()).collect::<StringViewArray>())])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, String::capacity)
    }
}
