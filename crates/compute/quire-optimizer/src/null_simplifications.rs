//! Keeps DataFusion's expression simplifier correct for NULL values.
//!
//! DataFusion 55.2 (`SimplifyExpressions`) merges IN lists: it turns `i IN (1) AND i IN (2)` into false, and `i NOT IN (1) OR i NOT IN (2)`
//! into true. Both should be NULL if `i` is, and true in place of NULL returns wrong rows. So such patterns are rewritten first: NOT is
//! pushed down to the comparisons, conjunctions of IN lists are intersected here, and NOT IN lists become comparisons.
//!
//! There, and in `s = 'a' AND s <> 'a'::varchar`, the simplifier treats constants as different if one carries metadata about its SQL type.
//! So that metadata is removed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{split_binary, split_binary_owned};
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, Operator, lit};
use datafusion::optimizer::simplify_expressions::{ExprSimplifier, SimplifyContext};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::held_back::{choices_kept, joined, schema_of_expressions, with_choices_kept};
use crate::sizes::expression_size;

/// The longest NOT IN list that is expanded into comparisons. A longer one would be slow.
const COMPARED_MAX: usize = 100;
/// The largest left operand of NOT IN, in expression nodes, for which the list is expanded into comparisons, each of which repeats the
/// operand.
const SUBJECT_SIZE_MAX: usize = 16;

/// A wrapper around DataFusion's expression simplifier that preserves three-valued logic and lazy CASE evaluation.
#[derive(Debug)]
pub(crate) struct NullSafeSimplifier(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for NullSafeSimplifier {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        choices_kept(plan)?.transform_data(|plan| self.simplified(plan, config))
    }
}

impl NullSafeSimplifier {
    fn simplified(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut is_misread = false;
        plan.apply_own_expressions(|expr| {
            is_misread |= would_be_misread(expr);
            Ok(if is_misread { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if !is_misread {
            return self.0.rewrite(plan, config);
        }
        let schema = Arc::new(schema_of_expressions(&plan)?);
        let context = SimplifyContext::builder()
            .with_schema(schema.clone())
            .with_config_options(config.options())
            .with_query_execution_start_time(config.query_execution_start_time());
        let simplifier = ExprSimplifier::new(context.build());
        let names = NamePreserver::new(&plan);
        let plan = plan.map_own_expressions(|expr| {
            if !would_be_misread(&expr) {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            Ok(Transformed::yes(name.restore(with_unknown(with_constants(expr, &simplifier)?, &schema)?)))
        })?;
        Ok(Transformed::yes(self.0.rewrite(plan.data, config)?.data))
    }
}

/// Simplifies a single expression over `schema`, as the optimizer would within a plan.
pub fn simplified(expr: Expr, schema: &DFSchema, simplifier: &ExprSimplifier) -> Result<Expr> {
    let expr = with_choices_kept(expr, schema)?.data;
    simplifier.simplify(if would_be_misread(&expr) { with_unknown(with_constants(expr, simplifier)?, schema)? } else { expr })
}

/// Whether the simplifier could get an expression wrong: a value is tested against two lists, or must equal one constant and differ from
/// another.
fn would_be_misread(expr: &Expr) -> bool {
    let mut subjects: HashSet<&Expr> = HashSet::new();
    let mut equal: HashMap<&Expr, bool> = HashMap::new();
    let mut is_misread = false;
    let seen = expr.apply(|expr| {
        is_misread |= subject(expr).is_some_and(|subject| !subjects.insert(subject));
        is_misread |= with_constant(expr).is_some_and(|(subject, is_equal)| *equal.entry(subject).or_insert(is_equal) != is_equal);
        Ok(if is_misread { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    seen.is_err() || is_misread
}

/// Returns the value that an IN list tests, without casts, which the simplifier may move to the list. `i = 1 OR i = 2` counts as a list.
fn subject(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::InList(among) => Some(uncast(&among.expr)),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => equalled(left).filter(|left| equalled(right) == Some(*left)),
        _ => None,
    }
}

/// Returns the operand that a comparison or IN list tests against constants, and whether the test can assert equality instead of
/// inequality. NOT, `<=` and `>=` count too: the simplifier flips comparisons under NOT, and turns `<=` with `>=` into an equality.
fn with_constant(expr: &Expr) -> Option<(&Expr, bool)> {
    match expr {
        Expr::InList(among) => Some((uncast(&among.expr), !among.negated)),
        Expr::Not(inner) => with_constant(inner).map(|(subject, is_equal)| (subject, !is_equal)),
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Eq | Operator::NotEq | Operator::GtEq | Operator::LtEq), right }) => {
            let subject = [(left, right), (right, left)].into_iter().find(|(_, other)| is_constant(other))?.0;
            Some((uncast(subject), *op != Operator::NotEq))
        }
        _ => None,
    }
}

/// Returns the column of a `column = constant` comparison, ignoring casts.
fn equalled(expr: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else { return None };
    match (uncast(left), uncast(right)) {
        (column @ Expr::Column(_), other) | (other, column @ Expr::Column(_)) if is_constant(other) => Some(column),
        _ => None,
    }
}

fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) => uncast(&cast.expr),
        other => other,
    }
}

/// Whether an expression is a constant that can be computed at planning time.
fn is_constant(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(..)) || !expr.any_column_refs() && !expr.is_volatile()
}

/// Folds the constants in an expression and simplifies each comparison by itself. Without this, casts would hide constants from Quire's
/// NULL-safe rewrites of IN lists, but not from DataFusion's simplifier.
fn with_constants(expr: Expr, simplifier: &ExprSimplifier) -> Result<Expr> {
    let changed = expr.transform_down(|expr| {
        let is_whole = match &expr {
            Expr::Literal(..) | Expr::Alias(_) => false,
            // What is compared may be a condition with such lists itself.
            other if is_comparison(other) => !would_be_misread(other),
            other => is_constant(other),
        };
        if !is_whole {
            return Ok(Transformed::no(expr));
        }
        Ok(Transformed::new(simplifier.simplify(expr)?, true, TreeNodeRecursion::Jump))
    })?;
    let bare = |operand: Expr| match operand {
        Expr::Literal(value, Some(_)) => Ok(Transformed::yes(Expr::Literal(value, None))),
        other => Ok(Transformed::no(other)),
    };
    Ok(changed.data.transform_up(|expr| if is_comparison(&expr) { expr.map_children(bare) } else { Ok(Transformed::no(expr)) })?.data)
}

fn is_comparison(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::InList(_) | Expr::BinaryExpr(BinaryExpr { op: Operator::Eq | Operator::NotEq | Operator::GtEq | Operator::LtEq, .. })
    )
}

/// Returns the column and the literal of a `column = literal` comparison, written either way round.
fn compared(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else { return None };
    match (left.as_ref(), right.as_ref()) {
        (column @ Expr::Column(_), value @ Expr::Literal(..)) | (value @ Expr::Literal(..), column @ Expr::Column(_)) => {
            Some((column, value))
        }
        _ => None,
    }
}

fn with_unknown(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let changed = expr.transform_down(|expr| {
        let expr = match expr {
            Expr::Not(inner) => negated(*inner),
            other => other,
        };
        Ok(match expr {
            Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => {
                let parts = split_binary_owned(expr, op).into_iter().map(|part| with_unknown(part, schema)).collect::<Result<Vec<_>>>()?;
                let parts = if op == Operator::And { in_one_list(parts, schema)? } else { parts };
                Transformed::new(joined(parts, op), true, TreeNodeRecursion::Jump)
            }
            Expr::InList(InList { expr, list, negated: true }) if list.len() <= COMPARED_MAX && !expr.is_volatile() => {
                let subject = with_unknown(*expr, schema)?;
                if list.len() > 1 && expression_size(&subject) > SUBJECT_SIZE_MAX {
                    return Ok(Transformed::new(opposite(subject.in_list(list, false)), true, TreeNodeRecursion::Jump));
                }
                let parts =
                    list.into_iter().map(|value| Ok(subject.clone().not_eq(with_unknown(value, schema)?))).collect::<Result<_>>()?;
                Transformed::new(joined(parts, Operator::And), true, TreeNodeRecursion::Jump)
            }
            other => Transformed::no(other),
        })
    })?;
    Ok(changed.data)
}

/// Builds `NOT condition` in a form that the simplifier does not look through.
fn opposite(condition: Expr) -> Expr {
    let branches = [true, false].map(|truth| (Box::new(lit(truth)), Box::new(lit(!truth))));
    Expr::Case(Case::new(Some(Box::new(condition)), branches.into(), None))
}

fn unknown() -> Expr {
    Expr::Literal(ScalarValue::Boolean(None), None)
}

/// Negates an expression, pushing NOT down through AND, OR and IN.
fn negated(expr: Expr) -> Expr {
    match expr {
        Expr::Not(inner) => *inner,
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => {
            let other = if op == Operator::And { Operator::Or } else { Operator::And };
            joined(split_binary_owned(expr, op).into_iter().map(negated).collect(), other)
        }
        Expr::InList(among) => Expr::InList(InList { negated: !among.negated, ..among }),
        other => Expr::Not(Box::new(other)),
    }
}

/// A test that a value is in a list of constants, with a flag for whether the list also contains NULL.
struct InListTest {
    subject: Expr,
    values: Vec<Expr>,
    has_null: bool,
}

impl InListTest {
    /// Recognizes an IN list of constants, or the equivalent OR of equalities. Returns `None` for any other predicate.
    fn of(part: &Expr) -> Option<InListTest> {
        let (subject, values) = match part {
            Expr::InList(InList { expr, list, negated: false }) => (expr.as_ref(), list.iter().collect::<Vec<_>>()),
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
                let equal = split_binary(part, Operator::Or).into_iter().map(compared).collect::<Option<Vec<_>>>()?;
                let (subject, _) = *equal.first()?;
                (subject, equal.into_iter().map(|(other, value)| (other == subject).then_some(value)).collect::<Option<Vec<_>>>()?)
            }
            _ => return None,
        };
        let is_null = |value: &&Expr| matches!(value, Expr::Literal(value, _) if value.is_null());
        let is_constant = values.iter().all(|value| matches!(value, Expr::Literal(..)));
        let has_null = values.iter().any(is_null);
        let values = values.into_iter().filter(|value| !is_null(value)).cloned().collect();
        (is_constant && !subject.is_volatile()).then(|| InListTest { subject: subject.clone(), values, has_null })
    }
}

/// Intersects the IN lists of a conjunction that test the same value.
fn in_one_list(parts: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let mut others = vec![];
    let mut lists: Vec<(InListTest, usize)> = vec![];
    for part in parts {
        match InListTest::of(&part) {
            // With NULL in it a list is never false, only unknown.
            Some(among) if among.has_null => others.push(in_list(among.subject, among.values).or(unknown())),
            Some(among) => match lists.iter_mut().find(|(known, _)| known.subject == among.subject) {
                Some((known, _)) => {
                    let values: HashSet<&Expr> = among.values.iter().collect();
                    known.values.retain(|value| values.contains(value));
                }
                None => {
                    lists.push((among, others.len()));
                    others.push(lit(true));
                }
            },
            None => others.push(part),
        }
    }
    for (InListTest { subject, values, .. }, place) in lists {
        others[place] = match values.is_empty() {
            true if subject.nullable(schema)? => subject.is_null().and(unknown()),
            true => lit(false),
            false => in_list(subject, values),
        };
    }
    Ok(others)
}

fn in_list(subject: Expr, values: Vec<Expr>) -> Expr {
    if values.is_empty() { lit(false) } else { subject.in_list(values, false) }
}
