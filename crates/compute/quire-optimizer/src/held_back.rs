//! Short-circuit evaluation: in `x = 0 OR 4 / x > 1`, the operand that AND, OR or CASE guards is not computed and raises no error.
//!
//! DataFusion 55.2 computes both operands of AND and OR for all rows of a batch, and rewrites a Boolean CASE into them
//! (`SimplifyExpressions`). That is fastest, and is kept where nothing can fail. Otherwise such a CASE is preserved, and AND and OR become
//! a CASE when the plan is finished.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, Operator, lit};
use quire_types::function_properties::{Properties, Property};
use quire_walk::{PlanWalk, Walk};

use crate::contains::{contains_node, has_expression};
use crate::volatile_expressions::{USER_FUNCTION, varies};

pub(crate) const CAST: &str = "quire_cast";

/// The most nesting levels of AND and OR that are rewritten to short-circuit where their result is used as a value. Each rewritten level
/// duplicates its operands, so deeper levels stay as they are.
const DOUBLED_MAX: usize = 4;

fn is_negative(constant: &Expr) -> bool {
    matches!(constant, Expr::Literal(ScalarValue::Int32(Some(..0)) | ScalarValue::Int64(Some(..0)), _))
}

/// Returns the operands for some of whose values the outermost operator or function fails, such as a divisor or the argument of a cast.
pub fn checked_operands(expr: &Expr) -> &[Expr] {
    match expr {
        Expr::BinaryExpr(BinaryExpr { op: Operator::Divide | Operator::Modulo, right, .. }) => std::slice::from_ref(right),
        Expr::ScalarFunction(ScalarFunction { func, args }) => {
            let properties = Properties::of(func.name());
            match args.as_slice() {
                [value, Expr::Literal(to, _)] if func.name() == CAST && to.try_as_str().flatten() != Some("text") => {
                    std::slice::from_ref(value)
                }
                [.., last] if properties.has(Property::FailsOnLastArgument) => std::slice::from_ref(last),
                all if properties.has(Property::FailsOnAnyArgument) || func.name().starts_with(USER_FUNCTION) => all,
                _ => &[],
            }
        }
        _ => &[],
    }
}

/// Whether an expression contains a division, a cast or a function that fails for some values. Advisory lock functions count too, because
/// they may wait and must not run for rows that a guard excludes.
pub fn may_fail(expr: &Expr) -> bool {
    let fails_with_constants = |call: &ScalarFunction| {
        let properties = Properties::of(call.name());
        call.name().starts_with(USER_FUNCTION)
            || properties.has(Property::UsesAdvisoryLocks)
            || properties.has(Property::FailsOnNegativeLength) && call.args.last().is_some_and(is_negative)
    };
    let fails = |expr: &Expr| {
        checked_operands(expr).iter().any(|operand| !matches!(operand, Expr::Literal(..)))
            || matches!(expr, Expr::ScalarFunction(call) if fails_with_constants(call))
    };
    expr.exists(|expr| Ok(fails(expr))).unwrap_or(true)
}

/// Whether a CASE must be evaluated lazily: something after its first condition may fail, or a condition is volatile.
fn is_choice(expr: &Expr) -> bool {
    let Expr::Case(Case { expr: None, when_then_expr, else_expr }) = expr else { return false };
    when_then_expr.iter().any(|(when, _)| varies(when))
        || when_then_expr.iter().flat_map(|(when, then)| [when, then]).skip(1).chain(else_expr).any(|part| may_fail(part))
}

/// Rewrites each Boolean CASE that needs lazy evaluation as `CASE true WHEN …`, which the simplifier leaves alone.
pub(crate) fn with_choices_kept(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_up(|expr| {
        let is_one = is_choice(&expr) && expr.get_type(schema).is_ok_and(|ty| ty == DataType::Boolean);
        Ok(match expr {
            Expr::Case(case) if is_one => Transformed::yes(Expr::Case(Case { expr: Some(Box::new(lit(true))), ..case })),
            other => Transformed::no(other),
        })
    })
}

/// Protects each Boolean CASE that needs lazy evaluation, in a plan node's expressions, from the simplifier.
pub(crate) fn choices_kept(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !has_expression(&node, is_choice)? {
        return Ok(Transformed::no(node));
    }
    let schema = merge_schema(&node.inputs());
    with_names(node, |expr| with_choices_kept(expr, &schema))
}

/// Returns the schema of the columns that a node's own expressions may read.
pub(crate) fn schema_of_expressions(node: &LogicalPlan) -> Result<DFSchema> {
    match node {
        LogicalPlan::TableScan(scan) => DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema()),
        other => Ok(merge_schema(&other.inputs())),
    }
}

/// Applies `change` to the expressions of a node, and keeps the names of its output columns.
pub(crate) fn with_names(node: LogicalPlan, change: impl Fn(Expr) -> Result<Transformed<Expr>>) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let named = |expr: Expr| {
        let name = names.save(&expr);
        let changed = change(expr)?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    };
    // Each key of grouping sets is a column.
    node.map_own_expressions(|expr| if let Expr::GroupingSet(_) = expr { expr.map_children(named) } else { named(expr) })
}

/// Rewrites AND and OR in an optimized plan so that an operand that may fail is computed only for rows that are still undecided.
pub(crate) fn chains_in_turn(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_one = |node: &LogicalPlan| {
        let mut is_found = false;
        node.apply_own_expressions(|expr| {
            is_found = has_chain(expr)?;
            Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(is_found)
    };
    if !contains_node(&plan, has_one)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        _ if !has_one(&node)? => Ok(Transformed::no(node)),
        LogicalPlan::Filter(_) | LogicalPlan::TableScan(_) => node.map_own_expressions(|expr| condition(expr, 0).map(Transformed::yes)),
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.map(|filter| condition(filter, 0)).transpose()?;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => with_names(other, |expr| chain_in_turn(expr).map(Transformed::yes)),
    })?;
    Ok(changed.data)
}

/// Rewrites AND and OR in one expression so that an operand that may fail is computed only for rows that are still undecided.
pub(crate) fn chain_in_turn(expr: Expr) -> Result<Expr> {
    if has_chain(&expr)? { value(expr, 0) } else { Ok(expr) }
}

fn chain_of(expr: &Expr) -> Option<Operator> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => Some(*op),
        _ => None,
    }
}

/// Whether an expression contains an AND or OR with an operand that may fail.
fn has_chain(expr: &Expr) -> Result<bool> {
    let mut is_found = false;
    expr.apply(|expr| {
        let is_chain = chain_of(expr).is_some();
        is_found |= is_chain && may_fail(expr);
        Ok(if is_chain { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
    })?;
    Ok(is_found)
}

/// Splits a chain of AND or OR into runs of operands that can be computed together. Each operand that may fail starts a new run, and is
/// passed through `change`.
fn runs(chain: Expr, op: Operator, change: impl Fn(Expr) -> Result<Expr>) -> Result<Vec<Expr>> {
    let mut runs: Vec<Vec<Expr>> = vec![];
    let mut open = vec![chain];
    while let Some(part) = open.pop() {
        match (part, runs.last_mut()) {
            (Expr::BinaryExpr(link), _) if link.op == op => open.extend([*link.right, *link.left]),
            (part, Some(run)) if !may_fail(&part) => run.push(part),
            (part, _) => runs.push(vec![change(part)?]),
        }
    }
    Ok(runs.into_iter().map(|run| joined(run, op)).collect())
}

fn chosen(conditions: impl Iterator<Item = Expr>, result: bool, otherwise: Expr) -> Expr {
    let branches: Vec<_> = conditions.map(|condition| (Box::new(condition), Box::new(lit(result)))).collect();
    if branches.is_empty() { otherwise } else { Expr::Case(Case::new(None, branches, Some(Box::new(otherwise)))) }
}

/// Rewrites AND and OR to short-circuit in a predicate, where NULL and false are equivalent.
fn condition(expr: Expr, doubled: usize) -> Result<Expr> {
    let Some(op) = chain_of(&expr).filter(|_| may_fail(&expr)) else { return value(expr, doubled) };
    let mut runs = runs(expr, op, |part| condition(part, doubled))?;
    let last = runs.pop().unwrap_or_else(|| lit(op == Operator::And));
    Ok(match op {
        Operator::Or => chosen(runs.into_iter(), true, last),
        _ => chosen(runs.into_iter().map(Expr::is_not_true), false, last),
    })
}

/// Rewrites AND and OR into a short-circuiting CASE, in an expression whose NULL result must stay distinct from false. If no earlier group
/// of operands decides the result, the whole chain is evaluated.
fn value(expr: Expr, doubled: usize) -> Result<Expr> {
    let changed = expr.transform_down(|expr| {
        let whole = match (chain_of(&expr), expr) {
            (Some(op), chain) if doubled < DOUBLED_MAX && may_fail(&chain) => {
                let runs = runs(chain, op, |part| value(part, doubled + 1))?;
                let before = runs[..runs.len() - 1].iter().take_while(|run| !run.is_volatile() && !varies(run)).cloned();
                let before: Vec<Expr> = before.map(|run| if op == Operator::Or { run } else { run.is_false() }).collect();
                chosen(before.into_iter(), op == Operator::Or, joined(runs, op))
            }
            (Some(_), chain) => chain,
            (None, Expr::Case(Case { expr: None, when_then_expr, else_expr })) => {
                let boxed = |expr: Box<Expr>| value(*expr, doubled).map(Box::new);
                let branches = when_then_expr.into_iter().map(|(when, then)| Ok((Box::new(condition(*when, doubled)?), boxed(then)?)));
                Expr::Case(Case::new(None, branches.collect::<Result<_>>()?, else_expr.map(boxed).transpose()?))
            }
            (None, other) => return Ok(Transformed::no(other)),
        };
        Ok(Transformed::new(whole, true, TreeNodeRecursion::Jump))
    })?;
    Ok(changed.data)
}

/// Joins operands with AND or OR as a balanced tree. Rules that inspect each level's whole subtree take time quadratic in the depth.
pub(crate) fn joined(mut parts: Vec<Expr>, op: Operator) -> Expr {
    let linked = |left: Expr, right: Expr| Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)));
    while parts.len() > 1 {
        let mut pairs = parts.into_iter();
        parts = std::iter::from_fn(|| pairs.next().map(|left| (left, pairs.next())))
            .map(|(left, right)| match right {
                Some(right) => linked(left, right),
                None => left,
            })
            .collect();
    }
    parts.pop().unwrap_or_else(|| lit(op == Operator::And))
}
