//! Plans a lateral subquery that reads only the outer row, as in `FROM t, unnest(t.a)`, as columns of that row, instead of running it for
//! each row.

use crate::correlation::expr_has_subquery;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quire_walk::Walk;

/// Builds a plan that pairs each row of `left` with the rows that the lateral `plan` computes from it. Returns `None` if `plan` reads more
/// than that row.
pub(crate) fn rows_beside(left: &LogicalPlan, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let names = left.schema().columns();
    let row = Row { left, names };
    let Some(rows) = row.beside(plan)? else { return Ok(None) };
    let own = row.names.iter().enumerate().map(|(at, name)| kept(at).alias_qualified(name.relation.clone(), name.name.as_str()));
    let made = plan.schema().columns().into_iter().map(Expr::Column);
    // The subquery's name tells its columns from the row's.
    let made = made.enumerate().map(|(at, column)| column.alias(made_name(at)));
    LogicalPlanBuilder::from(rows).project(own.chain(made))?.build().map(Some)
}

/// Returns the internal name of a lateral subquery's output column.
pub(crate) fn made_name(at: usize) -> String {
    format!("quire:made{at}")
}

/// Returns a reference to an outer column under its temporary name, which cannot clash with the subquery's own columns.
fn kept(at: usize) -> Expr {
    Expr::Column(Column::new_unqualified(format!("quire:kept{at}")))
}

struct Row<'p> {
    left: &'p LogicalPlan,
    names: Vec<Column>,
}

impl Row<'_> {
    fn beside(&self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let is_of_others = |expr: &Expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if !self.names.contains(column));
        for expr in plan.expressions() {
            if expr_has_subquery(&expr, &|_| true) || expr.exists(|expr| Ok(is_of_others(expr)))? {
                return Ok(None);
            }
        }
        let input = match plan {
            LogicalPlan::EmptyRelation(row) if row.produce_one_row => {
                let kept = self.names.iter().enumerate().map(|(at, name)| Expr::Column(name.clone()).alias(format!("quire:kept{at}")));
                return LogicalPlanBuilder::from(self.left.clone()).project(kept)?.build().map(Some);
            }
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::SubqueryAlias(named) => &named.input,
            LogicalPlan::Unnest(unnest) => &unnest.input,
            LogicalPlan::Filter(filter) => &filter.input,
            _ => return Ok(None),
        };
        let Some(rows) = self.beside(input)? else { return Ok(None) };
        let rows = LogicalPlanBuilder::from(rows);
        if let LogicalPlan::Unnest(unnest) = plan {
            return rows.unnest_columns_with_options(unnest.exec_columns.clone(), unnest.options.clone())?.build().map(Some);
        }
        let values = match plan {
            LogicalPlan::Filter(filter) => return rows.filter(self.of_row(filter.predicate.clone())?)?.build().map(Some),
            LogicalPlan::Projection(projection) => projection.expr.clone(),
            _ => input.schema().columns().into_iter().map(Expr::Column).collect(),
        };
        let mut columns: Vec<Expr> = (0..self.names.len()).map(kept).collect();
        for (value, name) in values.into_iter().zip(plan.schema().columns()) {
            columns.push(self.of_row(value)?.alias_qualified(name.relation, name.name));
        }
        rows.project(columns)?.build().map(Some)
    }

    /// Replaces the outer references in an expression with the outer row's temporary columns.
    fn of_row(&self, value: Expr) -> Result<Expr> {
        let changed = value.transform_up(|expr| match &expr {
            Expr::OuterReferenceColumn(_, column) => match self.names.iter().position(|name| name == column) {
                Some(at) => Ok(Transformed::yes(kept(at))),
                None => Ok(Transformed::no(expr)),
            },
            _ => Ok(Transformed::no(expr)),
        })?;
        Ok(changed.data)
    }
}
