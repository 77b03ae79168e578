//! Outer joins whose condition has a subquery that reads both sides. The planner has no join for them, so the rows that match are looked for
//! once for each row of the side that is kept, as if by LATERAL.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result, Spans};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, Subquery, Union, lit};
use quire_walk::Walk;

use crate::planner::outer_references::outer_references;
use crate::planner::per_row_subqueries::{Correct, State, lateral};

/// What tells that a row has found a partner.
const MATCHED: &str = "quire:matched";

/// The rows of a LEFT, RIGHT or FULL JOIN on a condition.
pub(super) fn outer_join(
    [left, right]: [&LogicalPlan; 2],
    kind: JoinType,
    condition: &Expr,
    state: &State,
    correct: Correct<'_>,
) -> Result<LogicalPlan> {
    let columns: Vec<Column> = left.schema().columns().into_iter().chain(right.schema().columns()).collect();
    let in_order = |rows: LogicalPlanBuilder| rows.project(columns.iter().cloned().map(Expr::Column))?.build();
    match kind {
        JoinType::Left => in_order(with_partners(left, right, condition, state, correct)?),
        JoinType::Right => in_order(with_partners(right, left, condition, state, correct)?),
        _ => {
            let alone =
                with_partners(right, left, condition, state, correct)?.filter(Expr::Column(Column::new_unqualified(MATCHED)).is_null())?;
            let both = [with_partners(left, right, condition, state, correct)?, alone];
            // A union's columns are of no relation, and two may have one name.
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

/// `kept LEFT JOIN other ON condition`, and behind its columns [`MATCHED`].
fn with_partners(
    kept: &LogicalPlan,
    other: &LogicalPlan,
    condition: &Expr,
    state: &State,
    correct: Correct<'_>,
) -> Result<LogicalPlanBuilder> {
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
    let outer_ref_columns =
        outer_references(&partners)?.into_iter().map(|(field, column)| Expr::OuterReferenceColumn(field, column)).collect();
    let partners = LogicalPlan::Subquery(Subquery { subquery: Arc::new(partners), outer_ref_columns, spans: Spans::new() });
    let join = LogicalPlanBuilder::from(kept.clone()).join_on(partners, JoinType::Left, [lit(true)])?.build()?;
    let rows = match &join {
        LogicalPlan::Join(join) => lateral(join, state, correct)?,
        _ => None,
    };
    let rows = rows.ok_or_else(|| DataFusionError::Internal("a join by each row is lateral".into()))?;
    let own = kept.schema().columns().into_iter().map(Expr::Column);
    LogicalPlanBuilder::from(rows).project(own.chain(named_again(&columns)).chain([Expr::Column(Column::new_unqualified(MATCHED))]))
}
