//! `string_agg`, of texts and of bytes, whose result is no longer than a value may be.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::string_agg::string_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature, TypeSignature,
};
use datafusion::physical_expr::expressions::Literal;
use quire_types::SqlType;

use super::array_agg::in_asked_order;
use super::fold::{Fold, Rows, grouped, single};
use super::gathered_in_order::{self, InOrder, OneGroup, is_ordered};
use super::native::sql_error;
use super::result_limits::requested;
use crate::SqlError;
use crate::values::{Home, VALUE_BYTES_MAX, parse_text};

pub(super) fn string_agg() -> AggregateUDF {
    Bounded::of(string_agg_udaf())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded {
    function: Arc<AggregateUDF>,
    signature: Signature,
}

impl Bounded {
    fn of(function: Arc<AggregateUDF>) -> AggregateUDF {
        let of_bytes = [DataType::BinaryView, DataType::Binary]
            .into_iter()
            .flat_map(|bytes| [DataType::Utf8, DataType::Null].map(|between| TypeSignature::Exact(vec![bytes.clone(), between])));
        let forms = std::iter::once(function.signature().type_signature.clone()).chain(of_bytes).collect();
        AggregateUDF::from(Bounded { signature: Signature::one_of(forms, function.signature().volatility), function })
    }
}

impl AggregateUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        if given.first().is_some_and(is_bytes) { Ok(DataType::BinaryView) } else { self.function.return_type(given) }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if is_bytes(args.return_field.data_type()) {
            return Ok(vec![Field::new(format!("{}[bytes]", args.name), DataType::BinaryView, true).into()]);
        }
        gathered_in_order::state_fields(&args).map_or_else(|| self.function.state_fields(args), Ok)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if is_bytes(args.return_field.data_type()) {
            return Ok(single(JoinedBytes::of(&args)?));
        }
        if is_ordered(&args) {
            return Ok(Box::new(OneGroup::of(in_order(&args)?)));
        }
        Ok(Box::new(BoundedText { inner: in_asked_order(&self.function, args)? }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        match is_bytes(args.return_field.data_type()) {
            true => JoinedBytes::of(&args).is_ok(),
            false => is_ordered(&args) || self.function.groups_accumulator_supported(args),
        }
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        if is_bytes(args.return_field.data_type()) {
            return Ok(grouped(JoinedBytes::of(&args)?));
        }
        if is_ordered(&args) {
            return Ok(Box::new(in_order(&args)?));
        }
        Ok(Box::new(BoundedTexts { inner: self.function.create_groups_accumulator(args)? }))
    }

    /// Its accumulators sort: nobody has to before them.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.function.reverse_udf() {
            ReversedUDAF::Reversed(function) => ReversedUDAF::Reversed(Arc::new(Bounded::of(function))),
            other => other,
        }
    }
}

/// With a constant between the texts: other calls are planned as lists.
fn in_order(args: &AccumulatorArgs) -> Result<InOrder> {
    let between = args.exprs.get(1).and_then(|between| between.downcast_ref::<Literal>());
    let between = between.ok_or_else(|| sql_error(SqlError::unsupported("this delimiter of string_agg")))?;
    InOrder::new(args, Some(between.value().try_as_str().flatten().unwrap_or_default().to_string()))
}

#[derive(Debug)]
struct BoundedText {
    inner: Box<dyn Accumulator>,
}

impl BoundedText {
    /// What grows has room for up to twice its length.
    fn check(&self) -> Result<()> {
        requested(Some(self.inner.size() / 2)).map(|_| ()).map_err(sql_error)
    }
}

impl Accumulator for BoundedText {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)?;
        self.check()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = self.inner.evaluate()?;
        requested(value.try_as_str().flatten().map(str::len).or(Some(0))).map_err(sql_error)?;
        Ok(value)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)?;
        self.check()
    }
}

pub(super) fn is_bytes(ty: &DataType) -> bool {
    matches!(ty, DataType::BinaryView | DataType::Binary)
}

/// A delimiter in quotes, beside bytes.
pub(super) fn as_bytes(text: &str) -> Result<Vec<u8>, SqlError> {
    Ok(parse_text(SqlType::Bytea, text, &Home::unknown())?.as_binary_view().value(0).to_vec())
}

/// Adds bytes to those that are there, with a delimiter between them.
pub(super) fn append(joined: &mut Option<Vec<u8>>, between: &[u8], bytes: &[u8]) -> Result<(), SqlError> {
    let between = if joined.is_some() { between } else { &[] };
    let joined = joined.get_or_insert_default();
    requested(Some(joined.len() + between.len() + bytes.len()))?;
    joined.extend_from_slice(between);
    joined.extend_from_slice(bytes);
    Ok(())
}

/// Of bytes in any order, with a constant between them: other calls are planned as lists.
#[derive(Debug)]
struct JoinedBytes {
    between: Vec<u8>,
}

impl JoinedBytes {
    fn of(args: &AccumulatorArgs) -> Result<JoinedBytes> {
        let between = args.exprs.get(1).and_then(|between| between.downcast_ref::<Literal>());
        let Some(between) = between.filter(|_| !args.is_distinct && args.order_bys.is_empty()) else {
            return Err(sql_error(SqlError::unsupported("this string_agg of bytea")));
        };
        let between = between.value().try_as_str().flatten().map(as_bytes).transpose().map_err(sql_error)?;
        Ok(JoinedBytes { between: between.unwrap_or_default() })
    }
}

impl Fold for JoinedBytes {
    type State = Option<Vec<u8>>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::BinaryView)?;
        let values = values.as_binary_view();
        rows.each(values.nulls(), |joined, row| append(joined, &self.between, values.value(row)).map_err(sql_error))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(states.iter().map(|joined| joined.as_deref()).collect::<BinaryViewArray>())])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, Vec::capacity)
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        Ok(ScalarValue::BinaryView(state.clone()))
    }
}

struct BoundedTexts {
    inner: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for BoundedTexts {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner.update_batch(values, group_indices, opt_filter, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let texts = self.inner.evaluate(emit_to)?;
        if let Some(texts) = texts.as_string_opt::<i64>().filter(|texts| texts.value_data().len() > VALUE_BYTES_MAX) {
            (0..texts.len()).try_for_each(|i| requested(Some(texts.value_length(i) as usize)).map(|_| ())).map_err(sql_error)?;
        }
        Ok(texts)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.inner.merge_batch(values, group_indices, total_num_groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(values, opt_filter)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}
