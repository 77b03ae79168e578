//! An outer join becomes an inner join where the operators above it drop every row that it pads with NULLs.
//!
//! DataFusion's rule sees only a filter directly above the join. This one takes the rejected columns down the plan, also those of other joins'
//! keys and conditions. It runs before conditions are pushed down and joins are ordered, which an outer join hinders.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result};
use datafusion::logical_expr::{Join, LogicalPlan};
use datafusion::optimizer::eliminate_outer_join::eliminate_outer;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::rejected_nulls::{position_in, rejected_by, rejected_in_matches};
use crate::rule::{contains, enabled};
use crate::shape::{Input, origins, resolve};

#[derive(Debug)]
pub(crate) struct OuterJoins;

impl OptimizerRule for OuterJoins {
    fn name(&self) -> &str {
        "outer_joins"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_outer = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if join.join_type.is_outer());
        if !enabled(config, |options| options.join_reduction) || !contains(&plan, is_outer) {
            return Ok(Transformed::no(plan));
        }
        reduced(plan, vec![])
    }
}

/// Converts the plan's outer joins to inner joins where possible. Rows with a NULL in one of the `rejected` columns have no effect on the
/// result.
fn reduced(mut plan: LogicalPlan, mut rejected: Vec<usize>) -> Result<Transformed<LogicalPlan>> {
    let mut is_reduced = false;
    let of_inputs: Vec<Vec<usize>> = match &mut plan {
        LogicalPlan::Join(join) => {
            let before = join.join_type;
            let of_inputs = reduce(join, &rejected);
            is_reduced = join.join_type != before;
            of_inputs
        }
        LogicalPlan::Filter(filter) => {
            rejected.extend(rejected_by(&filter.predicate).into_iter().filter_map(|column| resolve(column, filter.input.schema())));
            vec![rejected]
        }
        // Decorrelation may have added columns below the alias, so that positions differ.
        LogicalPlan::SubqueryAlias(alias) if alias.schema.fields().len() != alias.input.schema().fields().len() => vec![],
        _ if rejected.is_empty() => vec![],
        other => origins(other, &rejected).into_iter().map(|origin| origin.columns.into_iter().flatten().collect()).collect(),
    };
    let mut of_inputs = of_inputs.into_iter();
    Transformed::new_transformed(plan, is_reduced)
        .transform_data(|plan| plan.map_own_uncorrelated(|query| reduced(query, vec![])))?
        .transform_data(|plan| plan.map_children(|input| reduced(input, of_inputs.next().unwrap_or_default())))
}

/// Narrows an outer join's type, given the output columns in which NULLs are `rejected` above it. Returns the columns of each input in
/// which NULLs are rejected.
fn reduce(join: &mut Join, rejected: &[usize]) -> Vec<Vec<usize>> {
    // The mark is a column of neither input, whatever its name.
    if matches!(join.join_type, JoinType::LeftMark | JoinType::RightMark) {
        return vec![];
    }
    let names: Vec<Column> = rejected.iter().map(|column| Column::from(join.schema.qualified_field(*column))).collect();
    let of_side = |side: Input| names.iter().filter_map(|name| position_in(join, side, name)).collect::<Vec<usize>>();
    let (mut left, mut right) = (of_side(Input::Left), of_side(Input::Right));
    join.join_type = eliminate_outer(join.join_type, !left.is_empty(), !right.is_empty());
    let (drops_unmatched_left, drops_unmatched_right) = join.join_type.on_lr_is_preserved();
    if drops_unmatched_left {
        left.extend(rejected_in_matches(join, Input::Left));
    }
    if drops_unmatched_right {
        right.extend(rejected_in_matches(join, Input::Right));
    }
    vec![left, right]
}
