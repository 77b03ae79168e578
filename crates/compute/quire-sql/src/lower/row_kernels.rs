//! Expressions and aggregates that are lowered once, and then run over the arrays of many statements. No time or role is folded into them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, NullArray, UInt32Array, new_empty_array, new_null_array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::Column;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use quire_binder::tree::{self, Aggregate, Call, ExprKind, Function, Id, Volatility};
use quire_binder::{Result, Type};
use quire_operators::errors::datafusion_error;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::row_expressions::{physical, unsimplified};
use crate::lower::{Lowering, Value};
use crate::transaction::scope::ScopeCell;

/// The first column id for the inputs of an expression that is compiled once for many statements: above the binder's ids, and below the
/// temporary ids of lowering.
const FIRST_INPUT: u32 = u32::MAX / 4;

/// Returns the bound column that stands for the input array at the index `place`, in an expression that is compiled once for many
/// statements.
pub(crate) fn input(place: usize, ty: Type) -> tree::Expr {
    tree::Expr::column(Id(FIRST_INPUT + place as u32), ty)
}

pub(crate) fn with_state<T>(cell: &ScopeCell, work: impl FnOnce(&SessionState) -> Result<T>) -> Result<T> {
    let state = cell.state().ok_or_else(|| SqlError::internal("the session of this expression is gone"))?;
    work(&state.read_recursive())
}

/// The Arrow fields of the input arrays of an expression that is compiled once for many statements. They are collected while the expression
/// is lowered.
#[derive(Default)]
struct Inputs(Vec<Field>);

impl Inputs {
    /// Defines the columns that [`input`] returns, so that an expression over them can be lowered. A sample array supplies the Arrow type
    /// of an anonymous record.
    fn define(lowering: &mut Lowering<'_>, types: &[Type], samples: &[ArrayRef]) -> Result<Inputs> {
        let mut inputs = Inputs::default();
        for (place, ty) in types.iter().enumerate() {
            let mut field = lowering.field_of(*ty)?;
            let other = samples.get(place).filter(|sample| sample.data_type() != field.data_type());
            let value = match other.zip(ty.sql_type(&lowering.catalog)) {
                // A NULL does not tell the fields of its record.
                Some((sample, held)) if sample.null_count() == sample.len() && *sample.data_type() == held.arrow() => {
                    inputs.push(&DataType::Null);
                    Value::null(*ty, field)?
                }
                other => {
                    field = other.map_or(field, |(sample, held)| Arc::new(held.field("", true).with_data_type(sample.data_type().clone())));
                    Value::new(inputs.push(field.data_type()), *ty, field)
                }
            };
            lowering.define(Id(FIRST_INPUT + place as u32), value);
        }
        Ok(inputs)
    }

    /// Adds a field to the input schema of a compiled expression, and returns its column. The field has no metadata, which DataFusion would
    /// copy for each call.
    fn push(&mut self, data_type: &DataType) -> Expr {
        let name = format!("input#{}", self.0.len());
        self.0.push(Field::new(&name, data_type.clone(), true));
        Expr::Column(Column::new_unqualified(name))
    }

    fn schema(&self) -> Schema {
        Schema::new(self.0.clone())
    }

    fn step(&self, state: &SessionState, expr: Expr) -> Result<Step> {
        Ok(Step { schema: Arc::new(self.schema()), expr: unsimplified(state, expr, self.schema()).map_err(datafusion_error)? })
    }
}

struct Step {
    schema: SchemaRef,
    expr: Arc<dyn PhysicalExpr>,
}

impl Step {
    fn run(&self, mut arrays: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        for (array, _) in arrays.iter_mut().zip(self.schema.fields()).filter(|(_, field)| field.data_type().is_null()) {
            *array = Arc::new(NullArray::new(rows));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options).map_err(arrow_error)?;
        self.expr.evaluate(&batch).and_then(|value| value.into_array(rows)).map_err(datafusion_error)
    }
}

/// A compiled expression over Arrow arrays. The inputs and the result are in their stored representations.
pub(crate) struct RowKernel {
    value: Step,
    /// For a set-returning call: the compiled expression that builds the result rows from the inputs and from the elements of the list that
    /// `value` yields.
    members: Option<Step>,
    is_reusable: bool,
}

impl RowKernel {
    pub(crate) fn compile(cell: &ScopeCell, expr: &tree::Expr, types: &[Type], samples: &[ArrayRef]) -> Result<RowKernel> {
        with_state(cell, |state| {
            let mut lowering = Lowering::new(state, cell);
            let inputs = Inputs::define(&mut lowering, types, samples)?;
            match &expr.kind {
                ExprKind::Call(call) if call.function.returns_set() => RowKernel::of_set(&mut lowering, inputs, call, expr.ty),
                _ => RowKernel::of_value(&mut lowering, &inputs, expr),
            }
        })
    }

    fn of_value(lowering: &mut Lowering<'_>, inputs: &Inputs, expr: &tree::Expr) -> Result<RowKernel> {
        let value = lowering.expr(expr)?;
        let value = lowering.widest(value)?.expr;
        if !expr.any(&mut |part| matches!(&part.kind, ExprKind::Call(call) if matches!(call.function, Function::Foreign(..)))) {
            return Ok(RowKernel { value: inputs.step(lowering.state, value)?, members: None, is_reusable: true });
        }
        // Some of DataFusion's own functions cannot run before they are simplified, which also folds the time in.
        let simplified = physical(lowering.state, value, inputs.schema()).map_err(datafusion_error)?;
        let is_reusable = expr.volatility(&lowering.catalog) == Volatility::Immutable;
        Ok(RowKernel { value: Step { schema: Arc::new(inputs.schema()), expr: simplified }, members: None, is_reusable })
    }

    fn of_set(lowering: &mut Lowering<'_>, mut inputs: Inputs, call: &Call, ty: Type) -> Result<RowKernel> {
        let list = lowering.call(call, ty)?;
        let DataType::List(element) = list.data_type() else { return Err(SqlError::internal("a set is no list")) };
        let value = inputs.step(lowering.state, list.expr.clone())?;
        let member = lowering.set_row(call, inputs.push(element.data_type()), &list)?;
        Ok(RowKernel { value, members: Some(inputs.step(lowering.state, lowering.widest(member)?.expr)?), is_reusable: true })
    }

    /// Whether the compiled expression can be reused for these input arrays.
    pub(crate) fn is_for(&self, arrays: &[ArrayRef]) -> bool {
        let fits = |(array, field): (&ArrayRef, &FieldRef)| {
            array.data_type() == field.data_type() || field.data_type().is_null() && array.null_count() == array.len()
        };
        self.is_reusable && arrays.iter().zip(self.value.schema.fields()).all(fits)
    }

    /// Evaluates the compiled expression over input arrays. Returns a value for each row, or for a set-returning call the rows that the
    /// single input row yields.
    pub(crate) fn run(&self, arrays: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        let Some(members) = &self.members else { return self.value.run(arrays, rows) };
        let lists = self.value.run(arrays.clone(), rows)?;
        let Some(elements) = lists.as_list::<i32>().iter().flatten().find(|elements| !elements.is_empty()) else {
            return Ok(new_empty_array(&DataType::Null));
        };
        // Only the base row of `json_populate_recordset` is read again, and an array would be copied for each member.
        let (count, mut repeated) = (elements.len(), vec![]);
        for array in arrays {
            repeated.push(match array.data_type() {
                lists @ DataType::List(_) => new_null_array(lists, count),
                _ => take(&array, &UInt32Array::from(vec![0; count]), None).map_err(arrow_error)?,
            });
        }
        repeated.push(elements);
        members.run(repeated, count)
    }
}

/// A compiled aggregate over the arrays of its arguments. The caller applies FILTER, DISTINCT and ORDER BY.
pub(crate) struct AggregateKernel {
    /// The DataFusion aggregate calls that together implement one SQL aggregate, each with its arguments.
    calls: Vec<(AggregateFunctionExpr, Vec<Step>)>,
    /// The expression that computes the final result from the results of DataFusion's aggregates.
    result: Step,
    held: SqlType,
}

impl AggregateKernel {
    pub(crate) fn compile(cell: &ScopeCell, aggregate: &Aggregate) -> Result<AggregateKernel> {
        let types: Vec<Type> = aggregate.call.args.iter().map(|arg| arg.ty).collect();
        let call = Call::new(aggregate.call.function.clone(), types.iter().enumerate().map(|(place, ty)| input(place, *ty)).collect());
        let plain = Aggregate { call, ty: aggregate.ty, distinct: false, order: vec![], filter: None, ignores_nulls: false };
        with_state(cell, |state| {
            let mut lowering = Lowering::new(state, cell);
            let (inputs, mut results, mut calls) = (Inputs::define(&mut lowering, &types, &[])?, Inputs::default(), vec![]);
            let value = lowering.aggregate(&plain, &mut |call: AggregateFunction, field: FieldRef| {
                let arguments = call.params.args.into_iter().map(|arg| inputs.step(state, arg)).collect::<Result<Vec<_>>>()?;
                let builder = AggregateExprBuilder::new(call.func, arguments.iter().map(|argument| argument.expr.clone()).collect());
                calls.push((builder.schema(Arc::new(inputs.schema())).alias("aggregate").build().map_err(datafusion_error)?, arguments));
                Ok(results.push(field.data_type()))
            })?;
            let value = lowering.widest(value)?;
            Ok(AggregateKernel { calls, held: value.sql_type(), result: results.step(state, value.expr)? })
        })
    }

    pub(crate) fn run(&self, arrays: Vec<ArrayRef>) -> Result<RowValue> {
        let (rows, mut results) = (arrays[0].len(), vec![]);
        for (call, arguments) in &self.calls {
            let mut accumulator = call.create_accumulator().map_err(datafusion_error)?;
            if rows > 0 {
                let values = arguments.iter().map(|argument| argument.run(arrays.clone(), rows)).collect::<Result<Vec<_>>>()?;
                accumulator.update_batch(&values).map_err(datafusion_error)?;
            }
            results.push(accumulator.evaluate().and_then(|value| value.to_array()).map_err(datafusion_error)?);
        }
        Ok(RowValue::from_array(&self.result.run(results, 1)?, 0, self.held))
    }
}
