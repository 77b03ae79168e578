//! Removes false functional dependencies from plan schemas, before the rules that rely on them.
//!
//! A table's key determines its other columns, and group keys determine a row of the result. Rules use this to drop GROUP BY and ORDER BY
//! columns, and to drop DISTINCT where rows are unique anyway. DataFusion infers too much in three places. It extends a dependency of an
//! aggregate's input to all result columns if its determinant is grouped by: for `GROUP BY a.id, b.s` over a cross join, it takes `a.id`
//! alone for a key. It keeps the input's keys across UNNEST, which repeats rows. And it takes what holds of a LATERAL subquery for one
//! outer row to hold for all.
//!
//! Many rules rebuild schemas, so the check is repeated. Where a dependency is false, the schemas from there up to the next grouping lose
//! all their dependencies. That affects few queries, and costs them one more sort or group column.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, Dependency, FunctionalDependence, FunctionalDependencies, Result};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::rule::contains;

/// The names of DataFusion's rules that rely on functional dependencies.
pub(crate) const RELY_ON_THEM: [&str; 4] =
    ["replace_distinct_aggregate", "eliminate_join", "eliminate_duplicated_expr", "optimize_projections"];

/// The rule that removes false functional dependencies. It runs before each of [`RELY_ON_THEM`].
#[derive(Debug)]
pub(crate) struct TrueDependencies;

impl OptimizerRule for TrueDependencies {
    fn name(&self) -> &str {
        "true_dependencies"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if contains(&plan, has_untrue) { corrected(plan) } else { Ok(Transformed::no(plan)) }
    }
}

/// Removes false functional dependencies from the schemas of a plan.
pub fn with_true_dependencies(plan: LogicalPlan) -> Result<LogicalPlan> {
    if contains(&plan, has_untrue) { corrected(plan).map(|corrected| corrected.data) } else { Ok(plan) }
}

/// Removes all functional dependencies from the schema of a LATERAL subquery's plan.
pub fn without_dependencies(plan: LogicalPlan) -> Result<LogicalPlan> {
    if plan.schema().functional_dependencies().is_empty() {
        return Ok(plan);
    }
    // An alias derives its schema from its input again.
    let mut plan = match plan {
        LogicalPlan::Projection(_) => plan,
        other => other.map_children(|input| without_dependencies(input).map(Transformed::yes))?.data,
    };
    without_untrue(&mut plan)?;
    Ok(plan)
}

/// Whether a node's schema has functional dependencies that do not follow from its input.
fn has_untrue(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.schema.functional_dependencies().iter().any(|known| !holds(known, aggregate)),
        LogicalPlan::Unnest(unnest) => !unnest.schema.functional_dependencies().is_empty(),
        LogicalPlan::Subquery(lateral) => !lateral.outer_ref_columns.is_empty() && !plan.schema().functional_dependencies().is_empty(),
        LogicalPlan::RecursiveQuery(query) => !query.schema.functional_dependencies().is_empty(),
        _ => false,
    }
}

/// Whether the group keys that `dependence` names really determine a row of the aggregate's result. The keys are the result's first
/// columns.
fn holds(dependence: &FunctionalDependence, aggregate: &Aggregate) -> bool {
    let grouped = &aggregate.group_expr;
    if dependence.source_indices.len() >= grouped.len() {
        return true;
    }
    let input = aggregate.input.schema();
    let place = |expr: &Expr| expr.try_as_col().and_then(|column| input.maybe_index_of_column(column));
    let sources: Option<Vec<usize>> = dependence.source_indices.iter().map(|index| place(grouped.get(*index)?)).collect();
    let Some(sources) = sources else { return false };
    let places: Vec<Option<usize>> = grouped.iter().map(place).collect();
    input.functional_dependencies().iter().any(|known| {
        let is_told = |place: &Option<usize>| place.is_some_and(|place| sources.contains(&place) || known.target_indices.contains(&place));
        known.source_indices.iter().all(|source| sources.contains(source))
            && (known.mode == Dependency::Single || places.iter().all(is_told))
    })
}

/// Removes the functional dependencies of each node that has false ones, and of the nodes above it.
fn corrected(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let Transformed { data: plan, transformed: of_subqueries, .. } = plan.map_own_subqueries(corrected)?;
    let Transformed { data: mut plan, transformed: of_inputs, .. } = plan.map_children(corrected)?;
    if of_inputs || has_untrue(&plan) {
        without_untrue(&mut plan)?;
        return Ok(Transformed::yes(plan));
    }
    Ok(if of_subqueries { Transformed::yes(plan) } else { Transformed::no(plan) })
}

/// Keeps only those functional dependencies of a node's schema that hold for any input.
fn without_untrue(plan: &mut LogicalPlan) -> Result<()> {
    match plan {
        LogicalPlan::Aggregate(aggregate) => {
            let certain = of_groups(aggregate);
            replace(&mut aggregate.schema, certain)
        }
        LogicalPlan::Projection(projection) => replace(&mut projection.schema, FunctionalDependencies::empty()),
        LogicalPlan::SubqueryAlias(alias) => replace(&mut alias.schema, FunctionalDependencies::empty()),
        LogicalPlan::Window(window) => replace(&mut window.schema, FunctionalDependencies::empty()),
        LogicalPlan::Join(join) => replace(&mut join.schema, FunctionalDependencies::empty()),
        LogicalPlan::Unnest(unnest) => replace(&mut unnest.schema, FunctionalDependencies::empty()),
        LogicalPlan::RecursiveQuery(query) => replace(&mut query.schema, FunctionalDependencies::empty()),
        // Others have the schema of their input, or one without dependencies.
        _ => Ok(()),
    }
}

/// Returns the functional dependency that always holds for an aggregate: all group keys together determine a row. Grouping sets have none.
fn of_groups(aggregate: &Aggregate) -> FunctionalDependencies {
    let (grouped, fields) = (aggregate.group_expr.len(), aggregate.schema.fields());
    // A repeated group key may be a single output column.
    let has_repeats = aggregate.group_expr.iter().enumerate().any(|(place, expr)| aggregate.group_expr[..place].contains(expr));
    if grouped == 0 || has_repeats || matches!(aggregate.group_expr.as_slice(), [Expr::GroupingSet(_)]) {
        return FunctionalDependencies::empty();
    }
    let has_nulls = fields.iter().take(grouped).any(|field| field.is_nullable());
    let whole = FunctionalDependence::new((0..grouped).collect(), (0..fields.len()).collect(), has_nulls);
    FunctionalDependencies::new(vec![whole.with_mode(Dependency::Single)])
}

fn replace(schema: &mut DFSchemaRef, dependencies: FunctionalDependencies) -> Result<()> {
    *schema = Arc::new(schema.as_ref().clone().with_functional_dependencies(dependencies)?);
    Ok(())
}
