//! Proves that a set of columns is a unique key of a plan. DataFusion's functional dependencies lose that at every join.

use datafusion::common::{Dependency, JoinType};
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::split::{is_bytewise, unaliased};
use crate::shape::{Input, equalities, input_of, origins, resolve};

/// The most nested joins that are searched to prove that columns are a unique key. The search may visit each input of a join twice.
const JOINS_MAX: usize = 4;

/// Whether grouping by `keys` leaves each row of the plan in a group of its own.
pub(super) fn is_key(keys: &[&Expr], plan: &LogicalPlan) -> bool {
    let columns = keys.iter().filter_map(|key| resolve(unaliased(key).try_as_col()?, plan.schema()));
    is_unique(plan, columns.collect(), JOINS_MAX)
}

fn is_unique(plan: &LogicalPlan, mut columns: Vec<usize>, joins_left: usize) -> bool {
    let schema = plan.schema();
    columns.retain(|column| is_bytewise(schema.field(*column)));
    match plan {
        _ if columns.is_empty() => false,
        LogicalPlan::Join(_) if joins_left == 0 => false,
        LogicalPlan::TableScan(_) => schema.functional_dependencies().iter().any(|key| {
            let is_given = |column: &usize| columns.contains(column) && !schema.field(*column).is_nullable();
            key.mode == Dependency::Single && key.source_indices.iter().all(is_given)
        }),
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.iter().enumerate().all(|(column, key)| columns.contains(&column) && !matches!(key, Expr::GroupingSet(_)))
        }
        _ => {
            let joins_left = joins_left - usize::from(matches!(plan, LogicalPlan::Join(_)));
            origins(plan, &columns).into_iter().any(|origin| {
                let below = origin.columns.iter().copied().flatten().collect();
                input_of(plan, origin.input).is_some_and(|input| is_unique(input, below, joins_left))
                    && repeats_no_row(plan, origin.input, joins_left)
            })
        }
    }
}

/// Whether a plan node returns each row of this input at most once. The node must be of a kind through which [`origins`] traces columns.
fn repeats_no_row(plan: &LogicalPlan, input: Input, joins_left: usize) -> bool {
    match plan {
        LogicalPlan::Join(join) if matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right) => {
            let (left, right): (Vec<usize>, Vec<usize>) = equalities(join).into_iter().unzip();
            if input == Input::Left { is_unique(&join.right, right, joins_left) } else { is_unique(&join.left, left, joins_left) }
        }
        _ => true,
    }
}
