//! Sub-queries in ORDER BY, in the ON of a join, in keys of groups, with DISTINCT ON, and in FILTER and ORDER BY of aggregates and windows.
//!
//! The planner takes those that read columns of the query around them in a select list and in WHERE only. So what rows are ordered or grouped by
//! becomes a column below, and the condition of an inner join one above it. In that of an outer join, a sub-query that reads one
//! side goes to that side; for one that reads both see `joins_by_row`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, JoinType, Result};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::logical_plan::{Aggregate, Distinct, DistinctOn, Window};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, Subquery};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::joins_by_row;
use crate::planner::node_expressions::{lasting_columns, subquery_of};
use crate::planner::outer_references::outer_references;
use crate::planner::per_row_subqueries::{Correct, State, lateral_subquery};

/// What the columns are called that a sort is by.
const KEY: &str = "quire:key_";

/// The plan with such sub-queries where the planner takes them.
pub(super) fn apply(plan: LogicalPlan, state: &State, correct: Correct<'_>) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(is_to_move(node)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        node if !is_to_move(&node) => Ok(Transformed::no(node)),
        LogicalPlan::Sort(sort) => by_columns(sort).map(Transformed::yes),
        LogicalPlan::Join(join) if join.join_type.is_outer() => conditions_below(join, state, correct).map(Transformed::yes),
        LogicalPlan::Join(join) => conditions_above(join).map(Transformed::yes),
        LogicalPlan::Aggregate(aggregate) => grouped(aggregate).map(Transformed::yes),
        LogicalPlan::Distinct(Distinct::On(distinct)) => first_rows(distinct).map(Transformed::yes),
        LogicalPlan::Window(window) => windows(window).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn is_to_move(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Sort(sort) => sort.expr.iter().any(|key| has_subquery(&key.expr)),
        LogicalPlan::Join(join) if join.join_type.is_outer() => {
            let has_one = |filter: &Expr| filter.exists(|expr| Ok(needs_a_side(expr))).unwrap_or(false);
            lateral_subquery(join).is_none() && join.filter.as_ref().is_some_and(has_one)
        }
        LogicalPlan::Join(join) => join.join_type == JoinType::Inner && join.filter.as_ref().is_some_and(has_subquery),
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.iter().any(has_subquery) || aggregate.aggr_expr.iter().any(has_subquery_beside)
        }
        LogicalPlan::Distinct(Distinct::On(_)) => node.expressions().iter().any(has_subquery),
        LogicalPlan::Window(window) => window.window_expr.iter().any(has_subquery),
        _ => false,
    }
}

fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_))
}

fn has_subquery(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(is_subquery(expr))).unwrap_or(false)
}

/// Whether it is a sub-query that the planner takes in no join's condition: any but a value that is the same for all rows.
fn needs_a_side(expr: &Expr) -> bool {
    let is_free = |subquery: &Subquery| outer_references(&subquery.subquery).is_ok_and(|read| read.is_empty());
    is_subquery(expr) && !matches!(expr, Expr::ScalarSubquery(subquery) if is_free(subquery))
}

/// Whether an aggregate with a FILTER or an ORDER BY has one, or another has EXISTS or IN. Values in the arguments of others are for the planner.
fn has_subquery_beside(expr: &Expr) -> bool {
    let is_beside = |expr: &Expr| match expr {
        Expr::AggregateFunction(AggregateFunction { params, .. }) => {
            (params.filter.is_some() || !params.order_by.is_empty()) && has_subquery(expr)
        }
        Expr::Exists(_) | Expr::InSubquery(_) => true,
        _ => false,
    };
    expr.exists(|expr| Ok(is_beside(expr))).unwrap_or(false)
}

/// Sub-queries of a node, to be computed as columns below it.
#[derive(Default)]
struct Below(Vec<Expr>);

impl Below {
    /// Expressions with columns for their sub-queries.
    fn read(&mut self, exprs: Vec<Expr>) -> Result<Vec<Expr>> {
        let mut column = |expr: Expr| {
            if !is_subquery(&expr) {
                return Ok(Transformed::no(expr));
            }
            let at = self.0.iter().position(|known| *known == expr).unwrap_or(self.0.len());
            if at == self.0.len() {
                self.0.push(expr);
            }
            Ok(Transformed::new(Expr::Column(format!("{KEY}{}", at + 1).into()), true, TreeNodeRecursion::Jump))
        };
        exprs.into_iter().map(|expr| expr.transform_down(&mut column).map(|changed| changed.data)).collect()
    }

    /// The node's input with these columns.
    fn above(self, input: Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
        let columns = lasting_columns(input.schema()).map(Expr::Column);
        let made = self.0.into_iter().enumerate().map(|(at, expr)| expr.alias(format!("{KEY}{}", at + 1)));
        let columns: Vec<Expr> = columns.chain(made).collect();
        Ok(Arc::new(LogicalPlanBuilder::from(Arc::unwrap_or_clone(input)).project(columns)?.build()?))
    }
}

/// A plan with the names that its columns had, without any that came below.
fn named_as(plan: LogicalPlan, given: Vec<Column>, made: impl Iterator<Item = usize>) -> Result<LogicalPlan> {
    let own = plan.schema().columns();
    // The number of a grouping set is gone when `grouping()` has been planned.
    let columns = given.into_iter().zip(made).filter(|(column, _)| column.name != Aggregate::INTERNAL_GROUPING_ID).map(|(column, at)| {
        match own[at] == column {
            true => Expr::Column(column),
            false => Expr::Column(own[at].clone()).alias_qualified(column.relation, column.name),
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

fn grouped(aggregate: Aggregate) -> Result<LogicalPlan> {
    let Aggregate { input, group_expr, aggr_expr, schema, .. } = aggregate;
    let mut below = Below::default();
    let (keys, functions) = (below.read(group_expr)?, below.read(aggr_expr)?);
    let plan = LogicalPlan::Aggregate(Aggregate::try_new(below.above(input)?, keys, functions)?);
    named_as(plan, schema.columns(), 0..)
}

fn first_rows(distinct: DistinctOn) -> Result<LogicalPlan> {
    let DistinctOn { on_expr, select_expr, sort_expr, input, schema } = distinct;
    let mut below = Below::default();
    let on = below.read(on_expr)?;
    let items = below.read(select_expr)?.into_iter().enumerate().map(|(at, item)| item.unalias().alias(format!("{KEY}item{at}"))).collect();
    let sorted = |keys: Vec<SortExpr>| -> Result<Vec<SortExpr>> {
        let read = below.read(keys.iter().map(|key| key.expr.clone()).collect())?;
        Ok(keys.into_iter().zip(read).map(|(key, expr)| SortExpr { expr, ..key }).collect())
    };
    let order = sort_expr.map(sorted).transpose()?;
    named_as(LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on, items, order, below.above(input)?)?)), schema.columns(), 0..)
}

fn windows(window: Window) -> Result<LogicalPlan> {
    let Window { input, window_expr, schema } = window;
    // The input may have lost a column since the node was made.
    let mut names: Vec<Column> = lasting_columns(input.schema()).collect();
    let given = names.len();
    names.extend(schema.columns().split_off(schema.fields().len() - window_expr.len()));
    let mut below = Below::default();
    let functions = below.read(window_expr)?;
    // They come behind the columns of the input, which has some more now.
    let more = below.0.len();
    let plan = LogicalPlanBuilder::from(below.above(input)?.as_ref().clone()).window(functions)?.build()?;
    named_as(plan, names, (0..given).chain(given + more..))
}

fn by_columns(sort: Sort) -> Result<LogicalPlan> {
    let given: Vec<Expr> = lasting_columns(sort.input.schema()).map(Expr::Column).collect();
    let mut columns = given.clone();
    let mut keys = vec![];
    for key in sort.expr {
        if !has_subquery(&key.expr) {
            keys.push(key);
            continue;
        }
        let name = format!("{KEY}{}", keys.len() + 1);
        columns.push(key.expr.alias(&name));
        keys.push(SortExpr { expr: Expr::Column(name.into()), ..key });
    }
    let below = LogicalPlanBuilder::from(sort.input.as_ref().clone()).project(columns)?.build()?;
    let sorted = LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(below), fetch: sort.fetch });
    LogicalPlanBuilder::from(sorted).project(given)?.build()
}

fn conditions_above(mut join: Join) -> Result<LogicalPlan> {
    let conditions = join.filter.take().map(split_conjunction_owned).unwrap_or_default();
    let (above, within): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(has_subquery);
    join.filter = conjunction(within);
    let plan = LogicalPlanBuilder::from(LogicalPlan::Join(join));
    match conjunction(above) {
        Some(condition) => plan.filter(condition)?.build(),
        None => plan.build(),
    }
}

/// An outer join whose sub-queries are on its sides, if none reads both.
fn conditions_below(join: Join, state: &State, correct: Correct<'_>) -> Result<LogicalPlan> {
    let Join { left, right, on, filter, join_type, join_constraint, schema, null_equality, null_aware } = join;
    let reads = |expr: &Expr, side: &DFSchemaRef| columns_read(expr).map_or(true, |read| read.iter().any(|column| side.has_column(column)));
    let schemas = [left.schema().clone(), right.schema().clone()];
    let mut sides = [left, right];
    // Rows that have no partner are dropped on this side, so a condition on it alone is a filter.
    let filtered = [JoinType::Right, JoinType::Left].iter().position(|kind| *kind == join_type);
    let mut made: [Vec<Expr>; 2] = Default::default();
    let mut conditions = vec![];
    for condition in filter.map(split_conjunction_owned).unwrap_or_default() {
        if let Some(side) = filtered.filter(|side| has_subquery(&condition) && !reads(&condition, &schemas[1 - side])) {
            sides[side] = Arc::new(LogicalPlanBuilder::from(sides[side].clone()).filter(condition)?.build()?);
            continue;
        }
        let condition = condition.transform_down(|expr| {
            let side = [0, 1].into_iter().find(|side| needs_a_side(&expr) && !reads(&expr, &schemas[1 - side]));
            let Some(side) = side else { return Ok(Transformed::no(expr)) };
            let name = format!("{KEY}{side}_{}", made[side].len());
            made[side].push(expr.alias(&name));
            Ok(Transformed::new(Expr::Column(Column::new_unqualified(name)), true, TreeNodeRecursion::Jump))
        })?;
        conditions.push(condition.data);
    }
    for (side, made) in sides.iter_mut().zip(made).filter(|(_, made)| !made.is_empty()) {
        let columns = side.schema().columns().into_iter().map(Expr::Column).chain(made);
        *side = Arc::new(LogicalPlanBuilder::from(side.clone()).project(columns)?.build()?);
    }
    let [left, right] = sides;
    let joined = match conjunction(conditions) {
        Some(filter) if filter.exists(|expr| Ok(needs_a_side(expr)))? => {
            let condition = on.into_iter().fold(filter, |all, (left, right)| left.eq(right).and(all));
            joins_by_row::outer_join([&left, &right], join_type, &condition, state, correct)?
        }
        filter => LogicalPlan::Join(Join::try_new(left, right, on, filter, join_type, join_constraint, null_equality, null_aware)?),
    };
    LogicalPlanBuilder::from(joined).project(schema.columns().into_iter().map(Expr::Column))?.build()
}

/// The columns that an expression reads, itself or in its sub-queries.
fn columns_read(expr: &Expr) -> Result<Vec<Column>> {
    let mut found: Vec<Column> = expr.column_refs().into_iter().cloned().collect();
    expr.apply(|expr| {
        let subquery = if let Expr::SetComparison(compared) = expr { Some(&compared.subquery) } else { subquery_of(expr) };
        if let Some(subquery) = subquery {
            found.extend(outer_references(&subquery.subquery)?.into_iter().map(|(_, column)| column));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}
