//! Computes an array's size, bounds or fixed element before `unnest` or a join repeats the array's row.
//!
//! Rows cannot share an array, so `cardinality(vs)` beside `unnest(vs)` would copy the array for each of its elements. Here such a
//! *measure* becomes a column of its own below the repeating node. `optimize_projections` then drops the array, unless something else
//! reads it.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::contains::contains_expression;
use crate::held_back::with_names;
use crate::rule::{contains, everywhere};

/// The functions that may run for rows that a filter or join drops, and need not run for those that an outer join pads: they take
/// constant time, never fail, and return NULL for a NULL array.
const MEASURES: [&str; 6] = ["cardinality", "array_length", "array_lower", "array_upper", "array_ndims", "quire_item"];
/// The most measures of one node that are moved. Each rebuilds the nodes that it passes.
const MEASURES_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct EarlyMeasures;

impl OptimizerRule for EarlyMeasures {
    fn name(&self) -> &str {
        "early_measures"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains_expression(&plan, |expr| as_measure(expr).is_some())? {
            return Ok(Transformed::no(plan));
        }
        everywhere(plan, &|node| with_early_measures(node, config))
    }
}

/// Returns the call and its array, if an expression is a measure of a column whose other arguments are constants.
fn as_measure(expr: &Expr) -> Option<(&ScalarFunction, &Column)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let [Expr::Column(array), others @ ..] = call.args.as_slice() else { return None };
    let are_constant = others.iter().all(|other| matches!(other, Expr::Literal(..) | Expr::Placeholder(_)));
    (are_constant && MEASURES.contains(&call.name())).then_some((call, array))
}

/// Moves the measures of a projection or an aggregation into its input. The output of other nodes would gain the new columns.
fn with_early_measures(node: &LogicalPlan, config: &dyn OptimizerConfig) -> Result<Option<LogicalPlan>> {
    let mut input = match node {
        LogicalPlan::Projection(projection) => Arc::clone(&projection.input),
        LogicalPlan::Aggregate(aggregate) => Arc::clone(&aggregate.input),
        _ => return Ok(None),
    };
    let mut moved: Vec<(Expr, Column)> = vec![];
    node.apply_own_expressions(|root| {
        root.apply(|expr| {
            let Some((call, array)) = as_measure(expr) else { return Ok(TreeNodeRecursion::Continue) };
            if moved.len() < MEASURES_MAX && moved.iter().all(|(known, _)| known != expr) {
                let measure = Measure { call, name: config.alias_generator().next("quire:measure") };
                if let Some(wider) = measure.before_repeats(&input, array)? {
                    moved.push((expr.clone(), measure.column_in(&wider)?));
                    input = Arc::new(wider);
                }
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    if moved.is_empty() {
        return Ok(None);
    }
    let replace = |expr: Expr| -> Result<Transformed<Expr>> {
        let column = moved.iter().find(|(known, _)| *known == expr).map(|(_, column)| Expr::Column(column.clone()));
        Ok(column.map_or(Transformed::no(expr), Transformed::yes))
    };
    let changed = with_names(node.clone(), |expr| expr.transform_up(replace))?.data;
    Ok(Some(changed.map_children(|_| Ok(Transformed::yes(LogicalPlan::clone(&input))))?.data))
}

/// A measure, and the name of the column that it becomes.
struct Measure<'a> {
    call: &'a ScalarFunction,
    name: String,
}

impl Measure<'_> {
    /// Adds the measure of a plan's column `array` to its output, computed below the lowest node that repeats the array. Returns `None`
    /// if no node does.
    fn before_repeats(&self, plan: &LogicalPlan, array: &Column) -> Result<Option<LogicalPlan>> {
        let mut plan = plan.clone();
        let Some(source) = source_of(&mut plan, array) else { return Ok(None) };
        let wider = match self.before_repeats(source.input, &source.array)? {
            Some(wider) => wider,
            None if source.is_repeated => self.above(source.input, source.array)?,
            None => return Ok(None),
        };
        let column = self.column_in(&wider)?;
        *source.input = Arc::new(wider);
        if let LogicalPlan::Projection(projection) = &mut plan {
            projection.expr.push(Expr::Column(column));
        }
        plan.recompute_schema().map(Some)
    }

    /// Builds a projection of all columns of `input` and the measure of `array`.
    fn above(&self, input: &Arc<LogicalPlan>, array: Column) -> Result<LogicalPlan> {
        let mut call = self.call.clone();
        call.args[0] = Expr::Column(array);
        let mut items: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
        items.push(Expr::ScalarFunction(call).alias(self.name.as_str()));
        Projection::try_new(items, Arc::clone(input)).map(LogicalPlan::Projection)
    }

    fn column_in(&self, plan: &LogicalPlan) -> Result<Column> {
        plan.schema().qualified_field_with_unqualified_name(&self.name).map(Column::from)
    }
}

/// The input from which a node takes an array unchanged.
struct Source<'a> {
    input: &'a mut Arc<LogicalPlan>,
    /// The array's column in that input.
    array: Column,
    is_repeated: bool,
}

fn source_of<'a>(node: &'a mut LogicalPlan, array: &Column) -> Option<Source<'a>> {
    let position = node.schema().maybe_index_of_column(array)?;
    match node {
        LogicalPlan::Projection(projection) => {
            let Expr::Column(array) = projection.expr[position].clone().unalias() else { return None };
            Some(Source { input: &mut projection.input, array, is_repeated: false })
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let array = Column::from(alias.input.schema().qualified_field(position));
            Some(Source { input: &mut alias.input, array, is_repeated: false })
        }
        LogicalPlan::Filter(filter) => Some(Source { input: &mut filter.input, array: array.clone(), is_repeated: false }),
        LogicalPlan::Unnest(unnest) => {
            let is_passed = unnest.exec_columns.iter().all(|list| list.name != array.name) && unnest.input.schema().has_column(array);
            is_passed.then_some(Source { input: &mut unnest.input, array: array.clone(), is_repeated: true })
        }
        LogicalPlan::Join(join) => {
            let has_both_sides = matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
            let input = if join.left.schema().has_column(array) { &mut join.left } else { &mut join.right };
            // The arrays of a table are mostly short, and a join may need few of them.
            let is_repeated = contains(input, |below| matches!(below, LogicalPlan::Aggregate(_)));
            has_both_sides.then_some(Source { input, array: array.clone(), is_repeated })
        }
        _ => None,
    }
}
