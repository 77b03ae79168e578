//! Subqueries in the condition of an outer join, where DataFusion allows none.
//!
//! A subquery that reads one side is computed on that side. If it reads both, the matching rows are looked up once for each row of the
//! preserved side, as if by LATERAL.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, DataFusionError, JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Union, lit};
use quire_optimizer::{contains_node, has_expression};
use quire_walk::{PlanWalk, Walk};

use crate::correlation::{as_subquery, expr_has_subquery, outer_references, subquery_of};
use crate::subqueries::per_row_subqueries::{State, lateral, lateral_subquery};

/// The name prefix of the columns that hold the values of subqueries in an outer join's condition.
const KEY: &str = "quire:key_";

pub(crate) fn apply(plan: LogicalPlan, state: &State) -> Result<LogicalPlan> {
    let is_one = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Join(join) if lateral_subquery(join).is_none()) && has_expression(node, needs_a_side)?)
    };
    if !contains_node(&plan, is_one)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match (is_one(&node)?, node) {
        (true, LogicalPlan::Join(join)) => conditions_below(join, state).map(Transformed::yes),
        (_, other) => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether an expression is a subquery that DataFusion does not allow in a join condition: any subquery except an uncorrelated scalar one.
fn needs_a_side(expr: &Expr) -> bool {
    subquery_of(expr).is_some_and(|subquery| !matches!(expr, Expr::ScalarSubquery(_)) || !subquery.outer_ref_columns.is_empty())
}

/// Moves each subquery of a join's condition to the side that it reads. If a subquery reads both sides, the join runs for each row instead.
fn conditions_below(join: Join, state: &State) -> Result<LogicalPlan> {
    let Join { left, right, on, filter, join_type, join_constraint, schema, null_equality, null_aware } = join;
    let reads = |expr: &Expr, side: &DFSchemaRef| columns_read(expr).map_or(true, |read| read.iter().any(|column| side.has_column(column)));
    let schemas = [left.schema().clone(), right.schema().clone()];
    let mut sides = [left, right];
    // Rows that have no partner are dropped on this side, so a condition on it alone is a filter.
    let filtered = [JoinType::Right, JoinType::Left].iter().position(|kind| *kind == join_type);
    let mut made: [Vec<Expr>; 2] = Default::default();
    let mut conditions = vec![];
    for condition in filter.map(split_conjunction_owned).unwrap_or_default() {
        if let Some(side) = filtered.filter(|side| expr_has_subquery(&condition, &|_| true) && !reads(&condition, &schemas[1 - side])) {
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
            outer_join([&left, &right], join_type, &condition, state)?
        }
        filter => LogicalPlan::Join(Join::try_new(left, right, on, filter, join_type, join_constraint, null_equality, null_aware)?),
    };
    LogicalPlanBuilder::from(joined).project(schema.columns().into_iter().map(Expr::Column))?.build()
}

/// Returns the columns that an expression reads, directly or in its subqueries.
fn columns_read(expr: &Expr) -> Result<Vec<Column>> {
    let mut found: Vec<Column> = expr.column_refs().into_iter().cloned().collect();
    expr.apply(|expr| {
        if let Some(subquery) = subquery_of(expr) {
            found.extend(outer_references(&subquery.subquery)?.into_iter().map(|(_, column)| column));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// The name of the marker column that is true if an outer join's row has a match.
const MATCHED: &str = "quire:matched";

/// Plans a LEFT, RIGHT or FULL JOIN as a lookup of the matching rows for each preserved row.
pub(super) fn outer_join([left, right]: [&LogicalPlan; 2], kind: JoinType, condition: &Expr, state: &State) -> Result<LogicalPlan> {
    let columns: Vec<Column> = left.schema().columns().into_iter().chain(right.schema().columns()).collect();
    let in_order = |rows: LogicalPlanBuilder| rows.project(columns.iter().cloned().map(Expr::Column))?.build();
    match kind {
        JoinType::Left => in_order(with_partners(left, right, condition, state)?),
        JoinType::Right => in_order(with_partners(right, left, condition, state)?),
        _ => {
            let alone = with_partners(right, left, condition, state)?.filter(Expr::Column(Column::new_unqualified(MATCHED)).is_null())?;
            let both = [with_partners(left, right, condition, state)?, alone];
            // A union's columns have no qualifier, and two may have the same name.
            let numbered = || columns.iter().enumerate().map(|(at, column)| Expr::Column(column.clone()).alias(name(at)));
            let inputs = both.into_iter().map(|rows| rows.project(numbered())?.build().map(Arc::new));
            let all = LogicalPlan::Union(Union::try_new_with_loose_types(inputs.collect::<Result<_>>()?)?);
            LogicalPlanBuilder::from(all).project(named_again(&columns))?.build()
        }
    }
}

fn name(at: usize) -> String {
    format!("quire:partner{at}")
}

fn named_again(columns: &[Column]) -> impl Iterator<Item = Expr> {
    let own = |(at, column): (usize, &Column)| {
        Expr::Column(Column::new_unqualified(name(at))).alias_qualified(column.relation.clone(), column.name.as_str())
    };
    columns.iter().enumerate().map(own)
}

/// Plans `kept LEFT JOIN other ON condition` as a lookup for each row, with the extra last column [`MATCHED`].
fn with_partners(kept: &LogicalPlan, other: &LogicalPlan, condition: &Expr, state: &State) -> Result<LogicalPlanBuilder> {
    let condition = condition.clone().transform_up(|expr| match expr {
        Expr::Column(column) if !other.schema().has_column(&column) => {
            let field = kept.schema().qualified_field_from_column(&column)?.1.clone();
            Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
        }
        expr => Ok(Transformed::no(expr)),
    })?;
    let columns = other.schema().columns();
    let numbered = columns.iter().enumerate().map(|(at, column)| Expr::Column(column.clone()).alias(name(at)));
    let partners = LogicalPlan::Filter(Filter::try_new(condition.data, Arc::new(other.clone()))?);
    let partners = LogicalPlanBuilder::from(partners).project(numbered.chain([lit(true).alias(MATCHED)]))?.build()?;
    let partners = LogicalPlan::Subquery(as_subquery(partners)?);
    let join = LogicalPlanBuilder::from(kept.clone()).join_on(partners, JoinType::Left, [lit(true)])?.build()?;
    let rows = match &join {
        LogicalPlan::Join(join) => lateral(join, state)?,
        _ => None,
    };
    let rows = rows.ok_or_else(|| DataFusionError::Internal("a join by each row is lateral".into()))?;
    let own = kept.schema().columns().into_iter().map(Expr::Column);
    LogicalPlanBuilder::from(rows).project(own.chain(named_again(&columns)).chain([Expr::Column(Column::new_unqualified(MATCHED))]))
}
