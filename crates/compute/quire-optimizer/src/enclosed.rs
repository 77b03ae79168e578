//! A function that holds expressions and evaluates them itself, so that DataFusion sees only a call over columns.
//!
//! The result is the first operand that is not NULL. Each operand is evaluated once, and only for the rows that have no result yet. That is
//! `coalesce`. With one operand, the function hides a deep CASE from the CASEs around it.
//!
//! The call's arguments are the parts of the operands that others must still find and replace: columns, subqueries, the constants of a
//! cached plan, and asynchronous calls. DataFusion computes all of these before any CASE, too.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::is_null;
use arrow::compute::kernels::zip::zip;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Column as PhysicalColumn;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, create_physical_expr};
use quire_types::function_properties::{Properties, Property};
use quire_walk::Walk;

use crate::sizes::subquery_plan;
use crate::volatile_expressions::{USER_FUNCTION, is_varying_call};

const NAME: &str = "quire_enclosed";

/// Builds an opaque function call that returns the first non-null operand and evaluates the operands itself. `result` is the field of that
/// value.
pub(crate) fn enclosed(operands: Vec<Expr>, result: &Field, schema: &DFSchema) -> Result<Expr> {
    let mut arguments: Vec<Expr> = vec![];
    let mut as_parameter = |part: Expr| -> Result<Transformed<Expr>> {
        if !stays_outside(&part) {
            return Ok(Transformed::no(part));
        }
        let place = arguments.iter().position(|known| *known == part).unwrap_or(arguments.len());
        arguments.extend((place == arguments.len()).then_some(part));
        Ok(Transformed::new(Expr::Column(Column::new_unqualified(place.to_string())), true, TreeNodeRecursion::Jump))
    };
    let operands =
        operands.into_iter().map(|operand| Ok(operand.transform_down(&mut as_parameter)?.data)).collect::<Result<Vec<Expr>>>()?;
    let has_part = |test: &dyn Fn(&Expr) -> bool| operands.iter().any(|operand| operand.exists(|part| Ok(test(part))).unwrap_or(true));
    // The name tells scans and operators that they must call the function for exactly the rows that reach it.
    let has_effects =
        has_part(&|part| is_varying_call(part) || matches!(part, Expr::ScalarFunction(call) if call.name().starts_with(USER_FUNCTION)));
    let name = if has_effects { format!("{USER_FUNCTION}{NAME}") } else { NAME.to_string() };
    let function = EnclosedOperands {
        signature: Signature::user_defined(if has_part(&Expr::is_volatile_node) { Volatility::Volatile } else { Volatility::Stable }),
        parameters: arguments.iter().map(|argument| argument.get_type(schema)).collect::<Result<_>>()?,
        result: Arc::new(Field::new(&name, result.data_type().clone(), result.is_nullable())),
        operands,
    };
    Ok(ScalarUDF::from(function).call(arguments))
}

fn stays_outside(part: &Expr) -> bool {
    match part {
        Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Placeholder(_) | Expr::Literal(_, Some(_)) => true,
        Expr::ScalarFunction(call) => call.func.as_async().is_some(),
        other => subquery_plan(other).is_some(),
    }
}

/// Whether a call is of the function, built by [`enclosed`], that hides its operands from the optimizer and evaluates them itself.
pub fn is_enclosed(call: &ScalarFunctionExpr) -> bool {
    call.fun().inner().is::<EnclosedOperands>()
}

/// Whether a function has a property, or is an opaque wrapper around expressions that call such a function.
pub fn is_or_encloses(function: &ScalarUDF, property: Property) -> bool {
    let Some(enclosing) = function.inner().downcast_ref::<EnclosedOperands>() else { return Properties::of(function.name()).has(property) };
    let is_call = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if is_or_encloses(&call.func, property));
    enclosing.operands.iter().any(|operand| operand.exists(|part| Ok(is_call(part))).unwrap_or(true))
}

/// Returns the expressions that the opaque wrapper function of [`enclosed`] hides, rewritten over the call's arguments. Returns `None` for
/// any other function.
pub fn enclosed_operands(call: &ScalarFunctionExpr) -> Result<Option<Vec<Arc<dyn PhysicalExpr>>>> {
    let Some(function) = call.fun().inner().downcast_ref::<EnclosedOperands>() else { return Ok(None) };
    let fields = function.parameters.iter().enumerate().map(|(place, data_type)| Field::new(place.to_string(), data_type.clone(), true));
    let schema = DFSchema::try_from(Schema::new(fields.collect::<Vec<_>>()))?;
    let config = Arc::new(call.config_options().clone());
    let opened = |operand: &Expr| -> Result<Arc<dyn PhysicalExpr>> {
        let with_arguments = planned(operand, &schema, &config)?.transform_up(|part| {
            let argument = part.downcast_ref::<PhysicalColumn>().map(|column| call.args()[column.index()].clone());
            Ok(argument.map_or_else(|| Transformed::no(part), Transformed::yes))
        })?;
        Ok(with_arguments.data)
    };
    function.operands.iter().map(opened).collect::<Result<_>>().map(Some)
}

fn planned(operand: &Expr, schema: &DFSchema, config: &Arc<ConfigOptions>) -> Result<Arc<dyn PhysicalExpr>> {
    let mut properties = ExecutionProps::new();
    properties.config_options = Some(config.clone());
    create_physical_expr(operand, schema, &properties, &PhysicalPlanningContext::default())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct EnclosedOperands {
    /// The expressions that an opaque wrapper function hides from the optimizer. Each column in them is named after the position of a call
    /// argument.
    operands: Vec<Expr>,
    parameters: Vec<DataType>,
    result: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for EnclosedOperands {
    fn name(&self) -> &str {
        self.result.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        Ok(given.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.result.clone())
    }

    /// Evaluates the expressions that this wrapper function hides from the optimizer. They are planned for each batch, because a cached
    /// plan gets other constants and another time with each run.
    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let batch = batch_of_arrays(&args)?;
        let schema = DFSchema::try_from(batch.schema())?;
        let as_result = |value: ColumnarValue| -> Result<ArrayRef> {
            let data_type = self.result.data_type();
            let value = if value.data_type() == *data_type { value } else { value.cast_to(data_type, None)? };
            value.into_array(args.number_rows)
        };
        let plan = |operand: &Expr| planned(&with_constants(operand, &args)?, &schema, &args.config_options);
        let (first, others) = self.operands.split_first().expect("a choice has an operand");
        let mut found = as_result(plan(first)?.evaluate(&batch)?)?;
        for operand in others {
            if found.logical_null_count() == 0 {
                break;
            }
            let is_missing = is_null(&found)?;
            let next = as_result(plan(operand)?.evaluate_selection(&batch, &is_missing)?)?;
            found = zip(&is_missing, &next, &found)?;
        }
        Ok(ColumnarValue::Array(found))
    }
}

/// Builds a batch of the array arguments, each named after its position among all arguments.
fn batch_of_arrays(args: &ScalarFunctionArgs) -> Result<RecordBatch> {
    let (mut fields, mut arrays) = (vec![], vec![]);
    for (place, (value, field)) in args.args.iter().zip(&args.arg_fields).enumerate() {
        if let ColumnarValue::Array(array) = value {
            fields.push(Field::new(place.to_string(), array.data_type().clone(), true).with_metadata(field.metadata().clone()));
            arrays.push(array.clone());
        }
    }
    let options = RecordBatchOptions::new().with_row_count(Some(args.number_rows));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options)?)
}

/// Replaces the scalar arguments in an operand by literals, so that a large value is not repeated for each row.
fn with_constants(operand: &Expr, args: &ScalarFunctionArgs) -> Result<Expr> {
    let changed = operand.clone().transform_up(|part| {
        let place = part.try_as_col().and_then(|column| column.name.parse::<usize>().ok());
        Ok(match place.map(|place| (&args.args[place], &args.arg_fields[place])) {
            Some((ColumnarValue::Scalar(value), field)) => {
                Transformed::yes(Expr::Literal(value.clone(), Some(FieldMetadata::from(field.as_ref()))))
            }
            _ => Transformed::no(part),
        })
    })?;
    Ok(changed.data)
}
