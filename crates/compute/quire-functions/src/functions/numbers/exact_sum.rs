//! The aggregate `sum`. Arbitrary-precision numerics and money are summed here, decimals that may overflow in `checked_sums`, floats in
//! `float_sums`, and all other types by DataFusion.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Operator, ReversedUDAF, SetMonotonicity, Signature,
    StatisticsArgs, TypeSignature,
};
use quire_values::exact::{self, Column, is_exact};

use super::checked_sums::{self, may_overflow};
use super::float_sums::{FloatDistinctSum, FloatGroupSums, FloatSum};
use super::money::{self, MONEY};
use crate::functions::base::fold::{Fold, Rows, grouped, lists, single};
use crate::functions::base::native::sql_error;

/// Returns the aggregate `sum`: DataFusion's, extended to arbitrary-precision numerics, money and overflow checks.
pub fn sum() -> Arc<AggregateUDF> {
    let inner = sum_udaf();
    let types = vec![
        inner.signature().type_signature.clone(),
        TypeSignature::Exact(vec![DataType::LargeBinary]),
        TypeSignature::Exact(vec![MONEY]),
    ];
    let signature = Signature::one_of(types, inner.signature().volatility);
    Arc::new(AggregateUDF::from(Sum { inner, signature }))
}

/// Whether the type is an arbitrary-precision numeric or money, which DataFusion cannot sum.
fn is_ours(ty: &DataType) -> bool {
    is_exact(ty) || *ty == MONEY
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Sum {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        match given.first() {
            Some(ty) if is_ours(ty) => Ok(ty.clone()),
            _ => self.inner.return_type(given),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let ty = args.return_field.data_type();
        match is_exact(ty) {
            _ if *ty == DataType::Float64 && args.is_distinct => Ok(single(FloatDistinctSum)),
            _ if *ty == DataType::Float64 => Ok(Box::<FloatSum>::default()),
            _ if *ty == MONEY => Ok(single(money::MoneySum { is_distinct: args.is_distinct })),
            _ if may_overflow(ty) && args.is_distinct => Ok(single(checked_sums::CheckedDistinctSum(ty.clone()))),
            _ if may_overflow(ty) => Ok(Box::new(checked_sums::CheckedSum::new(ty))),
            true if args.is_distinct => Ok(single(DistinctSum)),
            true => Ok(single(NumericSum)),
            false => self.inner.accumulator(args),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        match is_exact(args.return_field.data_type()) {
            true if args.is_distinct => {
                let item = Arc::new(Field::new_list_field(DataType::LargeBinary, true));
                Ok(vec![Field::new(format!("{}[values]", args.name), DataType::List(item), false).into()])
            }
            true => Ok(vec![Field::new(format!("{}[sum]", args.name), DataType::LargeBinary, true).into()]),
            false if *args.return_field.data_type() == MONEY => {
                Ok(vec![Field::new(format!("{}[sum]", args.name), DataType::LargeBinary, true).into()])
            }
            false => self.inner.state_fields(args),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        let ty = args.return_field.data_type();
        is_ours(ty) || may_overflow(ty) || *ty == DataType::Float64 || self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let ty = args.return_field.data_type();
        match is_exact(ty) {
            _ if *ty == DataType::Float64 && args.is_distinct => Ok(grouped(FloatDistinctSum)),
            _ if *ty == DataType::Float64 => Ok(Box::<FloatGroupSums>::default()),
            _ if *ty == MONEY => Ok(grouped(money::MoneySum { is_distinct: args.is_distinct })),
            _ if may_overflow(ty) && args.is_distinct => Ok(grouped(checked_sums::CheckedDistinctSum(ty.clone()))),
            _ if may_overflow(ty) => Ok(Box::new(checked_sums::CheckedGroupSums::new(ty))),
            true if args.is_distinct => Ok(grouped(DistinctSum)),
            true => Ok(grouped(NumericSum)),
            false => self.inner.create_groups_accumulator(args),
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let ty = args.return_field.data_type();
        if is_ours(ty) || may_overflow(ty) { self.accumulator(args) } else { self.inner.create_sliding_accumulator(args) }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.inner.simplify()
    }

    fn simplify_expr_op_literal(
        &self,
        function: &AggregateFunction,
        argument: &Expr,
        op: Operator,
        literal: &Expr,
        is_left: bool,
    ) -> Result<Option<Expr>> {
        self.inner.inner().simplify_expr_op_literal(function, argument, op, literal, is_left)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn value_from_stats(&self, args: &StatisticsArgs) -> Option<ScalarValue> {
        if is_ours(args.return_type) { None } else { self.inner.value_from_stats(args) }
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn set_monotonicity(&self, data_type: &DataType) -> SetMonotonicity {
        self.inner.inner().set_monotonicity(data_type)
    }
}

/// The aggregate `sum(x)` for arbitrary-precision numerics.
#[derive(Debug)]
struct NumericSum;

impl Fold for NumericSum {
    type State = Option<exact::Sum>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_binary::<i64>();
        rows.each(values.nulls(), |sum, row| {
            sum.get_or_insert_default().add(values.value(row));
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let mut column = Column::with_capacity(states.len());
        for sum in states {
            match sum {
                Some(sum) => column.push_sum(sum).map_err(sql_error)?,
                None => column.push_null(),
            }
        }
        Ok(vec![column.finish()])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, exact::Sum::heap_bytes)
    }

    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        Ok(ScalarValue::LargeBinary(state.as_ref().map(|sum| sum.exact().bytes()).transpose().map_err(sql_error)?))
    }
}

/// The aggregate `sum(DISTINCT x)` for arbitrary-precision numerics. Its input is canonical: equal values have equal bytes.
#[derive(Debug)]
struct DistinctSum;

#[derive(Debug, Default)]
struct DistinctSet {
    values: HashSet<Vec<u8>>,
    bytes: usize,
}

impl DistinctSet {
    fn insert(&mut self, value: &[u8]) {
        if !self.values.contains(value) {
            self.bytes += value.len() + size_of::<Vec<u8>>();
            self.values.insert(value.to_vec());
        }
    }

    fn sum(&self) -> Option<exact::Sum> {
        let mut sum = exact::Sum::default();
        self.values.iter().for_each(|value| sum.add(value));
        (!self.values.is_empty()).then_some(sum)
    }
}

impl Fold for DistinctSum {
    type State = DistinctSet;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_binary::<i64>();
        rows.each(values.nulls(), |seen, row| {
            seen.insert(values.value(row));
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        rows.each(sets.nulls(), |seen, row| {
            sets.value(row).as_binary::<i64>().iter().flatten().for_each(|value| seen.insert(value));
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let values: LargeBinaryArray = states.iter().flat_map(|seen| &seen.values).map(Some).collect();
        Ok(vec![lists(states.iter().map(|seen| seen.values.len()).collect(), Arc::new(values))?])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        NumericSum.results(&states.iter().map(DistinctSet::sum).collect::<Vec<_>>())
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.bytes
    }
}
