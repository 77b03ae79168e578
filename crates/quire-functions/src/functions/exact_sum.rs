//! `sum`, of numerics with all their digits and of money as well. Of all other types it is the planner's own, but for `checked_sums`.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, LargeBinaryArray};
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

use super::checked_sums::{self, may_overflow};
use super::exact::is_exact;
use super::money::{self, MONEY};
use super::native::sql_error;
use crate::SqlError;
use crate::values::exact::Exact;

/// The function.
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

/// Whether sums of the type are made here.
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
            _ if *ty == MONEY => Ok(Box::new(money::Total::new(args.is_distinct))),
            _ if may_overflow(ty) && args.is_distinct => Ok(Box::new(checked_sums::Different::new(ty))),
            _ if may_overflow(ty) => Ok(Box::new(checked_sums::Total::new(ty))),
            true if args.is_distinct => Ok(Box::new(Different { values: HashSet::new(), bytes: 0 })),
            true => Ok(Box::new(Total { sum: None })),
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
        !is_ours(args.return_field.data_type()) && self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let ty = args.return_field.data_type();
        if may_overflow(ty) { Ok(Box::new(checked_sums::Totals::new(ty))) } else { self.inner.create_groups_accumulator(args) }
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

/// What has been added up.
#[derive(Debug)]
struct Total {
    sum: Option<Exact>,
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_binary::<i64>().iter().flatten().map(Exact::read) {
            self.sum = Some(match &self.sum {
                Some(sum) => sum.add(&value),
                None => value,
            });
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let bytes = self.sum.as_ref().map(Exact::bytes).transpose().map_err(|e| sql_error(SqlError::from(e)))?;
        Ok(ScalarValue::LargeBinary(bytes))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.sum.as_ref().map_or(0, Exact::size)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// `sum(DISTINCT x)`. What is equal has the same bytes before it comes here.
#[derive(Debug)]
struct Different {
    values: HashSet<Vec<u8>>,
    bytes: usize,
}

impl Accumulator for Different {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_binary::<i64>().iter().flatten() {
            if !self.values.contains(value) {
                self.bytes += value.len() + size_of::<Vec<u8>>();
                self.values.insert(value.to_vec());
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let values: ArrayRef = Arc::new(LargeBinaryArray::from_iter_values(&self.values));
        let mut total = Total { sum: None };
        total.update_batch(&[values])?;
        total.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values: Vec<ScalarValue> = self.values.iter().map(|value| ScalarValue::LargeBinary(Some(value.clone()))).collect();
        Ok(vec![ScalarValue::List(ScalarValue::new_list(&values, &DataType::LargeBinary, true))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|values| self.update_batch(&[values]))
    }
}
