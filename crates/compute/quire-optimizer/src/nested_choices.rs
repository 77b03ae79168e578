//! Keeps the planning cost of nested CASE and `coalesce` expressions linear. Both are called choices here.
//!
//! DataFusion 55.2 takes exponential time for nested choices in four ways:
//!
//! - It asks each operand of a CASE several times for its type and nullability.
//! - It turns a Boolean CASE into AND and OR, with up to three copies of each condition.
//! - It has no `coalesce` of its own: the CASE that replaces one has each operand but the last twice.
//! - Each physical CASE keeps a second copy of its operands, with the columns renumbered.
//!
//! So a CASE that contains two levels of choices is *sealed* for the logical optimizer. It begins `CASE true WHEN false THEN NULL`, which
//! yields the type and nullability at once, and which the simplifier leaves alone. A `coalesce` in that position stays a call. After
//! optimization the seals are removed, and those calls and every fifth level of CASE are [`enclosed`].

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, LogicalPlan, ScalarUDF, lit};
use quire_walk::{PlanWalk, Walk};

use crate::contains::{contains_expression, has_expression};
use crate::enclosed::enclosed;
use crate::held_back::{schema_of_expressions, with_names};
use crate::sizes::subquery_plan;

/// The most nesting levels of CASE and `coalesce` that the logical optimizer may rewrite. Each level multiplies its work by up to six.
const PLAIN_LEVELS_MAX: usize = 2;
/// The most nesting levels of CASE that DataFusion may build as one physical expression, which takes exponential time. Deeper nesting is
/// split by wrapping a CASE in an opaque function.
const PHYSICAL_LEVELS_MAX: usize = 5;

const COALESCE: &str = "coalesce";

/// Returns the operands of a CASE or `coalesce`, or `None` for any other expression.
pub(crate) fn operands_of_choice(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Case(case) => {
            let branches = case.when_then_expr.iter().flat_map(|(when, then)| [when, then]);
            Some(case.expr.iter().chain(branches).chain(&case.else_expr).map(AsRef::as_ref).collect())
        }
        Expr::ScalarFunction(call) if call.name() == COALESCE => Some(call.args.iter().collect()),
        _ => None,
    }
}

fn is_choice(expr: &Expr) -> bool {
    matches!(expr, Expr::Case(_)) || matches!(expr, Expr::ScalarFunction(call) if call.name() == COALESCE)
}

/// Returns the nesting depth of CASE and `coalesce` in an expression. `hidden` returns the depth that any other node stands for.
fn levels(expr: &Expr, hidden: &dyn Fn(&Expr) -> usize) -> usize {
    let mut most = 0;
    let counted = expr.apply(|part| {
        let Some(operands) = operands_of_choice(part) else {
            most = most.max(hidden(part));
            return Ok(TreeNodeRecursion::Continue);
        };
        most = most.max(1 + operands.into_iter().map(|operand| levels(operand, hidden)).max().unwrap_or(0));
        Ok(TreeNodeRecursion::Jump)
    });
    counted.expect("counting cannot fail");
    most
}

/// Whether a CASE or `coalesce` is nested too deeply for the logical optimizer to rewrite. A subquery that contains one counts as deep.
pub fn is_deep_choice(choice: &Expr) -> bool {
    let has_choice = |plan: &LogicalPlan| contains_expression(plan, is_choice).unwrap_or(true);
    levels(choice, &|part| if subquery_plan(part).is_some_and(has_choice) { PLAIN_LEVELS_MAX } else { 0 }) > PLAIN_LEVELS_MAX
}

/// Returns an equivalent CASE that the logical optimizer does not rewrite. `data_type` is the type of its results.
pub fn sealed(case: Case, data_type: &DataType) -> Result<Expr> {
    let seal = (Box::new(lit(false)), Box::new(lit(ScalarValue::try_from(data_type)?)));
    let (branches, otherwise) = match case.expr {
        None => (case.when_then_expr, case.else_expr),
        Some(_) => (vec![], Some(Box::new(Expr::Case(case)))),
    };
    Ok(Expr::Case(Case::new(Some(Box::new(lit(true))), [seal].into_iter().chain(branches).collect(), otherwise)))
}

fn is_sealed(expr: &Expr) -> bool {
    let Expr::Case(Case { expr: Some(operand), when_then_expr, else_expr }) = expr else { return false };
    let is_seal = |(when, then): &(Box<Expr>, Box<Expr>)| **when == lit(false) && then.as_literal().is_some_and(ScalarValue::is_null);
    **operand == lit(true) && when_then_expr.first().is_some_and(is_seal) && (when_then_expr.len() > 1 || else_expr.is_some())
}

/// Returns the expressions that rules may inline for a node's output columns, each with the column's position.
pub(crate) fn definitions(node: &LogicalPlan) -> Vec<(usize, Cow<'_, Expr>)> {
    let computed = match node {
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) if !matches!(aggregate.group_expr.as_slice(), [Expr::GroupingSet(_)]) => &aggregate.group_expr,
        LogicalPlan::Union(union) => {
            let columns = union.inputs.iter().flat_map(|input| input.schema().columns().into_iter().enumerate());
            return columns.map(|(place, column)| (place, Cow::Owned(Expr::Column(column)))).collect();
        }
        _ => return vec![],
    };
    // A column that is passed on under its name is defined further down.
    let own = computed.iter().enumerate().filter(|(_, expr)| expr.try_as_col().is_none());
    own.map(|(place, expr)| (place, Cow::Borrowed(if let Expr::Alias(alias) = expr { alias.expr.as_ref() } else { expr }))).collect()
}

/// Hides from the optimizer each CASE and `coalesce` that becomes deeply nested once columns are inlined, to keep planning time linear.
/// Those that are deep by themselves were hidden during lowering. `coalesce` is the variant of that function that stays a call.
pub fn with_sealed_choices(plan: LogicalPlan, coalesce: &Arc<ScalarUDF>) -> Result<LogicalPlan> {
    if !contains_expression(&plan, is_choice)? {
        return Ok(plan);
    }
    // By name: lowering gives each computed column a name of its own.
    let mut known: HashMap<String, usize> = HashMap::new();
    let changed = plan.transform_up_throughout(|node| {
        let of_column = |part: &Expr| part.try_as_col().and_then(|column| known.get(&column.name)).copied().unwrap_or(0);
        let becomes_deep =
            |expr: &Expr| is_choice(expr) && !is_sealed(expr) && levels(expr, &of_column) > PLAIN_LEVELS_MAX && !is_deep_choice(expr);
        let defined: Vec<(String, usize)> = definitions(&node)
            .into_iter()
            .map(|(place, definition)| (node.schema().field(place).name().clone(), levels(&definition, &of_column)))
            .collect();
        let node = each_changed(node, &becomes_deep, &|choice, schema| {
            let data_type = choice.get_type(schema)?;
            match choice {
                Expr::Case(case) => sealed(case, &data_type),
                Expr::ScalarFunction(call) => Ok(Expr::ScalarFunction(ScalarFunction::new_udf(coalesce.clone(), call.args))),
                other => Ok(other),
            }
        })?;
        for (name, own) in defined.into_iter().filter(|(_, own)| *own > 0) {
            let most = known.entry(name).or_default();
            *most = own.max(*most);
        }
        Ok(node)
    })?;
    Ok(changed.data)
}

type Test<'t> = &'t dyn Fn(&Expr) -> bool;
type Change<'c> = &'c dyn Fn(Expr, &DFSchema) -> Result<Expr>;

/// Applies `change` to the subexpressions that pass `test`, bottom-up.
fn changed(expr: Expr, schema: &DFSchema, test: Test<'_>, change: Change<'_>) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| if test(&part) { change(part, schema).map(Transformed::yes) } else { Ok(Transformed::no(part)) })
}

/// Applies `change` to the subexpressions of one plan node that pass `test`, bottom-up.
fn each_changed(node: LogicalPlan, test: Test<'_>, change: Change<'_>) -> Result<Transformed<LogicalPlan>> {
    if !has_expression(&node, test)? {
        return Ok(Transformed::no(node));
    }
    let schema = schema_of_expressions(&node)?;
    with_names(node, |expr| changed(expr, &schema, test, change))
}

/// Applies `change` to the subexpressions that pass `test` in all nodes of a plan.
fn all_changed(plan: LogicalPlan, test: Test<'_>, change: Change<'_>) -> Result<LogicalPlan> {
    if !contains_expression(&plan, test)? {
        return Ok(plan);
    }
    Ok(plan.transform_up_throughout(|node| each_changed(node, test, change))?.data)
}

fn unsealed(expr: Expr, _: &DFSchema) -> Result<Expr> {
    let Expr::Case(mut case) = expr else { return Ok(expr) };
    case.when_then_expr.remove(0);
    Ok(match case.else_expr {
        Some(only) if case.when_then_expr.is_empty() => *only,
        otherwise => Expr::Case(Case::new(None, case.when_then_expr, otherwise)),
    })
}

/// Whether an expression must be hidden in an opaque function that evaluates it lazily: a deep CASE, or a `coalesce` that computes
/// something after its first operand, since a plain call evaluates all operands for all rows.
fn needs_enclosing(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) if call.name() == COALESCE => {
            call.args.iter().skip(1).any(|operand| !matches!(operand, Expr::Column(_) | Expr::Literal(..)))
        }
        Expr::Case(_) => levels(expr, &|_| 0) >= PHYSICAL_LEVELS_MAX,
        _ => false,
    }
}

fn as_enclosed(choice: Expr, schema: &DFSchema) -> Result<Expr> {
    let (_, field) = choice.to_field(schema)?;
    match choice {
        Expr::ScalarFunction(call) => enclosed(call.args, &field, schema),
        case => enclosed(vec![case], &field, schema),
    }
}

/// Prepares an optimized plan for the physical planner: AND, OR and `coalesce` short-circuit where needed, and no CASE is deeply nested.
pub fn short_circuit_plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = all_changed(plan, &is_sealed, &unsealed).and_then(crate::held_back::chains_in_turn)?;
    all_changed(plan, &needs_enclosing, &as_enclosed)
}

/// Prepares a single expression over `schema` for the physical planner, as [`short_circuit_plan`] does for a plan.
pub fn short_circuit_expr(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let expr = crate::held_back::chain_in_turn(changed(expr, schema, &is_sealed, &unsealed)?.data)?;
    Ok(changed(expr, schema, &needs_enclosing, &as_enclosed)?.data)
}
