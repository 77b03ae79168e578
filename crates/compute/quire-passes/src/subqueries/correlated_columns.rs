//! Columns of the same name in a correlated subquery: `(SELECT b.x FROM b, u WHERE b.id = t.b AND u.id = t.u)`.
//!
//! DataFusion moves such conditions out of the subquery into a join. The subquery must then also return the columns that the conditions
//! read, and the join finds them by name alone: of two columns called `id` it would take the first. So these columns get unique names here.
//! So do the keys of columns, because DataFusion moves an equality above an aggregate only if one side is a column.

use crate::node_expressions::keyed_value;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Operator};
use quire_optimizer::{contains_node, may_fail};
use quire_walk::{PlanWalk, Walk};

/// The name prefix of the uniquely named columns that correlated conditions read.
const READ: &str = "quire:read";

/// Gives unique names to the ambiguous columns that the correlated conditions of subqueries read.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Subquery(subquery) if needs_names(subquery))))? {
        return Ok(plan);
    }
    let mut number = last_number(&plan)?;
    // The walk shows the subquery of an expression as such a node, too.
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Subquery(subquery) => Ok(with_names(subquery, &mut number)?.update_data(LogicalPlan::Subquery)),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Returns the highest number among the names that are in use. The plan of a subquery that runs by itself passes here again.
fn last_number(plan: &LogicalPlan) -> Result<usize> {
    let mut last = 0;
    plan.apply_throughout(|node| {
        let numbers = node.schema().fields().iter().filter_map(|field| field.name().strip_prefix(READ)?.parse::<usize>().ok());
        last = numbers.fold(last, usize::max);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(last)
}

fn needs_names(subquery: &Subquery) -> bool {
    !subquery.outer_ref_columns.is_empty() && !to_rename(&subquery.subquery).is_empty()
}

fn with_names(subquery: Subquery, number: &mut usize) -> Result<Transformed<Subquery>> {
    let to_rename = match subquery.outer_ref_columns.is_empty() {
        true => HashSet::new(),
        false => to_rename(&subquery.subquery),
    };
    if to_rename.is_empty() {
        return Ok(Transformed::no(subquery));
    }
    let Subquery { subquery: plan, outer_ref_columns, spans } = subquery;
    let plan = Arc::unwrap_or_clone(plan).transform_up(|node| match node {
        LogicalPlan::Filter(filter) if is_of_rows(&filter) => with_own_columns(filter, &to_rename, number),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(Transformed::yes(Subquery { subquery: Arc::new(plan.data), outer_ref_columns, spans }))
}

/// Whether a filter applies to rows, and is not a HAVING clause. A HAVING clause must stay directly above its aggregate, where the planner
/// looks for that aggregate.
fn is_of_rows(filter: &Filter) -> bool {
    !matches!(filter.input.as_ref(), LogicalPlan::Aggregate(_))
}

/// The columns that a subquery's correlated conditions read, and the columns that the operators above them output.
#[derive(Default)]
struct Columns {
    read: HashSet<Column>,
    given: HashSet<Column>,
    /// The comparison-key expressions that correlated equalities compare.
    keys: HashSet<Expr>,
    /// The number of separate places in the subquery that have correlated conditions.
    places: usize,
}

impl Columns {
    /// Collects the columns of the correlated conditions in `plan`. Returns whether it has any such condition.
    fn gather(&mut self, plan: &LogicalPlan) -> bool {
        let mut is_within = false;
        for input in plan.inputs() {
            is_within |= self.gather(input);
        }
        match plan {
            LogicalPlan::Filter(filter) => {
                let outside = split_conjunction(&filter.predicate).into_iter().filter(|condition| condition.contains_outer());
                let before = is_within;
                for condition in outside {
                    is_within = true;
                    self.read.extend(condition.column_refs().into_iter().cloned());
                    if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition {
                        let is_own_key = |side: &&Expr| {
                            (keyed_value(side).is_some() || matches!(side, Expr::ScalarFunction(call) if call.name() == "quire_uuid_text"))
                                && side.any_column_refs()
                                && !side.contains_outer()
                                && !may_fail(side)
                                && !side.is_volatile()
                        };
                        self.keys.extend([&**left, &**right].into_iter().filter(is_own_key).cloned());
                    }
                }
                self.places += usize::from(is_within && !before);
            }
            // Not all output columns of a join reach the top.
            LogicalPlan::Join(_) => {}
            other if is_within => self.given.extend(other.schema().columns()),
            _ => {}
        }
        is_within
    }
}

/// Returns the columns and keys in a subquery's correlated conditions that need unique names.
fn to_rename(plan: &LogicalPlan) -> HashSet<Expr> {
    let mut columns = Columns::default();
    columns.gather(plan);
    let Columns { read, given, keys, places } = columns;
    // Two places may read different columns with the same qualified name.
    let is_duplicate = |column: &&Column| {
        let is_taken = |other: &Column| column.name == other.name && column.relation != other.relation;
        places > 1 || read.iter().chain(&given).any(is_taken)
    };
    let is_exists =
        matches!(plan, LogicalPlan::Projection(list) if matches!(&list.expr[..], [Expr::Alias(only)] if only.expr.as_literal().is_some()));
    read.iter().filter(is_duplicate).cloned().map(Expr::Column).chain(keys.into_iter().filter(|_| !is_exists)).collect()
}

/// Rewrites a filter so that its correlated conditions read uniquely named columns. The other conditions are applied first, since the
/// planner turns them into join keys.
fn with_own_columns(filter: Filter, to_rename: &HashSet<Expr>, number: &mut usize) -> Result<Transformed<LogicalPlan>> {
    let (outside, inside): (Vec<Expr>, Vec<Expr>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(Expr::contains_outer);
    let Some(outside) = conjunction(outside) else { return Ok(Transformed::no(LogicalPlan::Filter(filter))) };
    let (mut names, mut own) = (HashMap::<Expr, String>::new(), vec![]);
    let outside = outside.transform_down(|expr| {
        if !to_rename.contains(&expr) {
            return Ok(Transformed::no(expr));
        }
        let name = names.entry(expr).or_insert_with_key(|expr| {
            *number += 1;
            own.push(expr.clone().alias(format!("{READ}{number}")));
            format!("{READ}{number}")
        });
        Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name.as_str()))))
    })?;
    if own.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Filter(filter)));
    }
    let columns: Vec<Expr> = filter.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(filter.input));
    if let Some(inside) = conjunction(inside) {
        plan = plan.filter(inside)?;
    }
    let plan = plan.project(columns.iter().cloned().chain(own))?.filter(outside.data)?.project(columns)?.build()?;
    Ok(Transformed::yes(plan))
}
