//! Evaluates a subquery over the system catalogs for many outer rows at once. Such subqueries run once for each row
//! ([`crate::subqueries::per_row_subqueries`]), and each run reads the whole catalog: for the columns of a thousand tables that
//! would take minutes. A plain lookup is joined with the outer rows instead.

use std::sync::{Arc, Weak};

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::datatypes::FieldRef;
use datafusion::common::{Column, Result, Spans};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use datafusion::physical_plan::collect;
use quire_kit::cancel;
use quire_operators::task_context::task_context;
use quire_optimizer::contains_expression;
use quire_walk::Walk;

use crate::correlation::subquery_of;
use crate::pipeline;
use crate::subqueries::many_runs::table_of_runs;
use crate::subqueries::per_row_subqueries::{is_call, of_resolved};
use crate::subqueries::runs_at_once::{RUN, outer_name};

/// The minimum number of outer rows for which a correlated subquery over system catalogs runs as one join instead of once per row. The join
/// computes the select list for the whole catalog, which for fewer rows costs more.
const ROWS_MIN: usize = 100;

/// Computes the value of `subquery` for each row of `arrays`, which hold its `outer` columns, with one join. Returns `None` if the subquery
/// must run for each row.
pub(crate) async fn values(
    session: &SessionState,
    subquery: &Arc<LogicalPlan>,
    outer: &[(FieldRef, Column)],
    arrays: &[ArrayRef],
) -> Result<Option<ArrayRef>> {
    if arrays.first().is_none_or(|array| array.len() < ROWS_MIN) || !is_look_up(subquery)? {
        return Ok(None);
    }
    match joined(session, subquery, outer, arrays).await {
        // The error may come from a row that no run would read. Otherwise the separate runs raise it again.
        Err(error) if cancel::check().is_ok() => {
            tracing::debug!(%error, "a subquery is not joined");
            Ok(None)
        }
        values => values,
    }
}

/// Whether a plan only scans, joins, filters and projects, and has no subquery.
fn is_look_up(plan: &LogicalPlan) -> Result<bool> {
    use LogicalPlan::{Filter, Join, Projection, SubqueryAlias, TableScan};
    let does_more = plan.exists(|node| Ok(!matches!(node, Projection(_) | Filter(_) | Join(_) | SubqueryAlias(_) | TableScan(_))))?;
    Ok(!does_more && !contains_expression(plan, |expr| subquery_of(expr).is_some())?)
}

async fn joined(
    session: &SessionState,
    subquery: &Arc<LogicalPlan>,
    outer: &[(FieldRef, Column)],
    arrays: &[ArrayRef],
) -> Result<Option<ArrayRef>> {
    let column = |name: &str| Expr::Column(Column::new(Some(RUN), name));
    let named =
        outer.iter().enumerate().map(|(at, (_, outer))| column(&outer_name(at)).alias_qualified(outer.relation.clone(), &outer.name));
    let outer_ref_columns = outer.iter().map(|(field, column)| Expr::OuterReferenceColumn(field.clone(), column.clone())).collect();
    let value = Expr::ScalarSubquery(Subquery { subquery: subquery.clone(), outer_ref_columns, spans: Spans::new() });
    let plan = table_of_runs(outer, arrays)?
        .project(named.chain([column(RUN)]))?
        .project([value.alias("quire:value"), column(RUN)])?
        .sort([column(RUN).sort(true, false)])?
        .build()?;
    let plan = pipeline::joins_or_calls(plan, &Weak::new())?;
    if contains_expression(&plan, is_call)? {
        return Ok(None);
    }
    let (operators, _) = Box::pin(of_resolved(session, &plan)).await?;
    let batches = collect(operators, task_context(session)).await?;
    let values: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(0).as_ref()).collect();
    Ok(Some(concat(&values)?))
}
