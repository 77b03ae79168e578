//! Expressions whose type depends on whether an operand is a literal: a quotient of numerics, and a text cast to `numeric`, have the digits that
//! PostgreSQL gives these very values, and `round` has those that it is asked for.
//!
//! The optimizer makes literals of what is constant, when all around it has been planned for another type. So it is settled here, before.

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Volatility, cast, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use quire_functions::functions::{CAST, exact, is_exact, operator_call, quotient_of_literals};
use quire_optimizer::contains_expression;
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::rewritten;

/// A quotient of numerics: of literals, if both operands are computed of numbers alone.
pub(super) fn quotient(operands: [&Expr; 2]) -> Expr {
    let operands: Vec<Expr> = literals(operands).unwrap_or_else(|| operands.map(Expr::clone)).map(as_decimal).into();
    match operands.iter().all(|operand| matches!(operand, Expr::Literal(..))) {
        true => quotient_of_literals().call(operands),
        false => operator_call("quire_divide", operands),
    }
}

/// Operands that are both computed of numbers alone, as literals where that gives one.
pub(super) fn literals(operands: [&Expr; 2]) -> Option<[Expr; 2]> {
    operands.into_iter().all(is_of_numbers).then(|| operands.map(|operand| computed(operand).unwrap_or_else(|| operand.clone())))
}

/// Whether it is the same in every session, at any time.
fn is_of_numbers(expr: &Expr) -> bool {
    let is_number = |expr: &Expr| expr.get_type(&DFSchema::empty()).is_ok_and(|ty| ty.is_numeric());
    let is_plain = |expr: &Expr| match expr {
        Expr::Literal(..) | Expr::BinaryExpr(_) | Expr::Negative(_) | Expr::Cast(_) | Expr::Case(_) => true,
        Expr::ScalarFunction(call) => (call.name() == CAST || call.func.signature().volatility == Volatility::Immutable) && is_number(expr),
        _ => false,
    };
    !expr.any_column_refs() && expr.exists(|expr| Ok(!is_plain(expr))).is_ok_and(|found| !found)
}

/// `None` also if it fails, which running it as it is will report.
fn computed(expr: &Expr) -> Option<Expr> {
    if let Expr::Literal(..) = expr {
        return None;
    }
    let simplifier = ExprSimplifier::new(SimplifyContext::builder().build());
    let value = simplifier.simplify(simplifier.coerce(expr.clone(), &DFSchema::empty()).ok()?).ok()?;
    matches!(value, Expr::Literal(..)).then_some(value)
}

/// An integer that is a literal as a numeric.
fn as_decimal(expr: Expr) -> Expr {
    let (value, digits) = match expr {
        Expr::Literal(ScalarValue::Int16(Some(value)), None) => (value.into(), 5),
        Expr::Literal(ScalarValue::Int32(Some(value)), None) => (value.into(), 10),
        Expr::Literal(ScalarValue::Int64(Some(value)), None) => (value.into(), 20),
        other => return other,
    };
    lit(ScalarValue::Decimal128(Some(value), digits, 0))
}

/// The plan with such operands as keep the type of their call, literal or not.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| computed_operand(expr).or_else(|| rounded_to_computed(expr)).is_some())? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let schema = merge_schema(&node.inputs());
        rewritten(node, |expr, _| settled(expr, &schema))
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| settled(expr, schema))?.data)
}

fn settled(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    as_computed(expr, schema).transform_data(|expr| with_all_digits(expr, schema))
}

/// A number that is rounded to a computed place, as a numeric with all its digits: the result is one.
fn with_all_digits(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let has = |expr: &Expr, is_it: fn(&DataType) -> bool| expr.get_type(schema).is_ok_and(|ty| is_it(&ty));
    let is_meant =
        rounded_to_computed(&expr).is_some_and(|number| has(number, |ty| ty.is_numeric() || ty.is_null()) && has(&expr, is_exact));
    if let (true, Expr::ScalarFunction(call)) = (is_meant, &mut expr) {
        call.args[0] = exact(std::mem::take(&mut call.args[0]))?;
    }
    Ok(Transformed::new_transformed(expr, is_meant))
}

/// What `round` or `trunc` is given beside a place that is no literal.
fn rounded_to_computed(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let [number, place] = call.args.as_slice() else { return None };
    (matches!(call.name(), "round" | "trunc") && !matches!(place, Expr::Literal(..))).then_some(number)
}

/// A text that is computed, and then cast to `numeric`, in an Arrow type that no literal has as it was written.
fn as_computed(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_text = computed_operand(&expr).is_some_and(|operand| operand.get_type(schema).is_ok_and(|ty| ty == DataType::Utf8));
    if let (true, Expr::ScalarFunction(call)) = (is_text, &mut expr) {
        call.args[0] = cast(std::mem::take(&mut call.args[0]), DataType::Utf8View);
    }
    Transformed::new_transformed(expr, is_text)
}

/// What is cast to `numeric`, unless it is a literal.
fn computed_operand(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let [operand, Expr::Literal(ty, _)] = call.args.as_slice() else { return None };
    let is_to_numeric = call.name() == CAST && ty.try_as_str().flatten().and_then(SqlType::parse_name) == Some(SqlType::NUMERIC);
    (is_to_numeric && !matches!(operand, Expr::Literal(..))).then_some(operand)
}
