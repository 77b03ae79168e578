//! Values of `regclass` and its kind are oids while a query runs. Here they become names: where they are made texts, and where the client
//! sees them.

use std::sync::Arc;

use arrow::array::{Array, AsArray, ListArray};
use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, Projection, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use quire_functions::functions::{CAST, LISTED};
use quire_optimizer::contains_expression;
use quire_types::SqlType;

use crate::planner::column_origins::origin;
use crate::planner::node_expressions::{chosen, rewritten};
use crate::planner::operands::operand_field;
use crate::postgres::relations::FIELD_CATALOG_TYPE;
use crate::syntax::object_ids::NOTED;

/// Functions that take a value of any type for its text.
const OF_TEXTS: [&str; 13] = [
    "concat",
    "concat_ws",
    "format",
    "quote_ident",
    "quote_literal",
    "quote_nullable",
    "to_json",
    "to_jsonb",
    "json_build_array",
    "jsonb_build_array",
    "json_build_object",
    "jsonb_build_object",
    "quire_json_item",
];

/// One of the types, and the function that notes it.
type Noted = (&'static str, &'static str);

/// Which of the types a field is of.
pub(crate) fn noted(field: &Field) -> Option<Noted> {
    let ty = field.metadata().get(FIELD_CATALOG_TYPE).filter(|_| *field.data_type() == DataType::Int64)?;
    NOTED.into_iter().find(|(name, _)| name == ty)
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<Noted> {
    noted(operand_field(expr, schema).ok()?.as_ref())
}

/// The plan with names where texts are made of such values. `is_shown`: its own columns are names, too.
pub(crate) fn apply(plan: LogicalPlan, state: &SessionState, is_shown: bool) -> Result<LogicalPlan> {
    let is_one = |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if NOTED.iter().any(|(_, name)| *name == call.func.name()));
    if !contains_expression(&plan, is_one)? {
        return Ok(plan);
    }
    // What is above a column that is found to be one must hear of it.
    let mut is_other = false;
    let changed = plan.transform_up_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        let node = rewritten(node, |expr, _| with_names(expr, &schema, state))?;
        is_other |= node.transformed;
        if is_other && !node.transformed { node.map_data(LogicalPlan::recompute_schema) } else { Ok(node) }
    })?;
    if is_shown { shown(changed.data, state) } else { Ok(changed.data) }
}

fn with_names(expr: Expr, schema: &DFSchema, state: &SessionState) -> Result<Transformed<Expr>> {
    if let Some((_, function)) = chosen(&expr).into_iter().find_map(|value| type_of(value, schema)) {
        return Ok(Transformed::yes(state.udf(function)?.call(vec![expr])));
    }
    let Expr::ScalarFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
    let makes_text = match (call.func.name(), call.args.as_slice()) {
        (CAST, [_, Expr::Literal(name, _)]) => {
            matches!(name.try_as_str().flatten().and_then(SqlType::parse_name), Some(SqlType::Text | SqlType::Varchar(_) | SqlType::Name))
        }
        (name, _) => OF_TEXTS.contains(&name),
    };
    let mut is_changed = false;
    for argument in call.args.iter_mut().filter(|_| makes_text) {
        if let Some(ty) = type_of(argument, schema) {
            let (function, more) = naming(ty, state)?;
            *argument = function.call(std::iter::once(std::mem::take(argument)).chain(more).collect());
            is_changed = true;
        }
    }
    Ok(Transformed::new_transformed(Expr::ScalarFunction(call), is_changed))
}

/// The function that gives a value's name, and what it takes after the value.
fn naming((ty, _): Noted, state: &SessionState) -> Result<(Arc<ScalarUDF>, Option<Expr>)> {
    Ok(match ty {
        "regclass" => (state.udf("quire_class_name")?, None),
        "regtype" => (state.udf("format_type")?, Some(lit(ScalarValue::Null))),
        "regnamespace" => (state.udf("quire_namespace_name")?, None),
        _ => (state.udf("pg_get_userbyid")?, None),
    })
}

/// The plan with names in its columns of such values, and of arrays of them.
fn shown(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    let mut is_changed = false;
    let mut columns = vec![];
    for (at, column) in plan.schema().columns().into_iter().enumerate() {
        let one = noted(plan.schema().field(at));
        let Some(ty) = one.or_else(|| type_of_items(&plan, at)) else {
            columns.push(Expr::Column(column));
            continue;
        };
        let (function, more) = naming(ty, state)?;
        let function = match one {
            Some(_) => function,
            None => Arc::new(ScalarUDF::from(EachItem { function, signature: Signature::variadic_any(Volatility::Volatile) })),
        };
        let name = function.call(std::iter::once(Expr::Column(column.clone())).chain(more).collect());
        columns.push(name.alias_qualified(column.relation, column.name));
        is_changed = true;
    }
    if is_changed { Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection) } else { Ok(plan) }
}

/// Of a column that `array_agg` or `ARRAY[…]` has made.
fn type_of_items(plan: &LogicalPlan, column: usize) -> Option<Noted> {
    let (expr, schema) = origin(plan, column)?;
    let items = match expr {
        Expr::AggregateFunction(call) if call.func.name() == "array_agg" => &call.params.args,
        Expr::ScalarFunction(call) if ["make_array", LISTED].contains(&call.func.name()) => &call.args,
        _ => return None,
    };
    items.iter().find_map(|item| type_of(item, schema))
}

/// A function that gives a text, of each item of an array.
#[derive(Debug, PartialEq, Eq, Hash)]
struct EachItem {
    function: Arc<ScalarUDF>,
    signature: Signature,
}

impl ScalarUDFImpl for EachItem {
    fn name(&self) -> &str {
        "quire_object_names"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Utf8, true))
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let lists = call.args[0].to_array(call.number_rows)?;
        let lists = lists.as_list::<i32>();
        let (item, count) = (Arc::new(Field::new_list_field(DataType::Utf8, true)), lists.values().len());
        call.args[0] = ColumnarValue::Array(lists.values().clone());
        let names = self.function.invoke_with_args(ScalarFunctionArgs { number_rows: count, return_field: item.clone(), ..call })?;
        let names = ListArray::try_new(item, lists.offsets().clone(), names.to_array(count)?, lists.nulls().cloned())?;
        Ok(ColumnarValue::Array(Arc::new(names)))
    }
}
