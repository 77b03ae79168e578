//! Divides a union of many inputs, such as the partitions of a table, into a tree of small unions.
//!
//! DataFusion computes the schema of a union's operator by comparing each input with all others, for each column that is NOT NULL, and
//! again whenever a rule replaces an input.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, Union};
use quire_walk::PlanWalk;

use crate::contains_node;

/// The most inputs of a union that stays whole. Its schema takes about a millisecond.
const INPUTS_MAX: usize = 64;
/// The inputs of each union below a divided one.
const GROUP_INPUTS: usize = 16;

/// Divides the wide unions of an optimized plan, and keeps the order of their inputs. The optimizer would join them again.
pub fn with_narrow_unions(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Union(union) if union.inputs.len() > INPUTS_MAX)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        Ok(match node {
            LogicalPlan::Union(union) if union.inputs.len() > INPUTS_MAX => Transformed::yes(LogicalPlan::Union(divided(union))),
            other => Transformed::no(other),
        })
    })?;
    Ok(changed.data)
}

fn divided(Union { mut inputs, schema }: Union) -> Union {
    while inputs.len() > INPUTS_MAX {
        let groups = inputs.chunks(GROUP_INPUTS).map(|group| match group {
            [only] => only.clone(),
            _ => Arc::new(LogicalPlan::Union(Union { inputs: group.to_vec(), schema: schema.clone() })),
        });
        inputs = groups.collect();
    }
    Union { inputs, schema }
}

#[cfg(test)]
mod tests {
    use datafusion::common::DFSchema;
    use datafusion::logical_expr::EmptyRelation;

    use super::*;

    /// Returns the number of leaves of a plan, and the pairs of inputs that its unions compare.
    fn work(plan: &LogicalPlan) -> (usize, usize) {
        let LogicalPlan::Union(union) = plan else { return (1, 0) };
        let below: Vec<(usize, usize)> = union.inputs.iter().map(|input| work(input)).collect();
        (below.iter().map(|input| input.0).sum(), below.iter().map(|input| input.1).sum::<usize>() + below.len().pow(2))
    }

    #[test]
    fn the_pairs_of_inputs_grow_like_their_number() -> Result<()> {
        let schema = Arc::new(DFSchema::empty());
        let leaf = Arc::new(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: schema.clone() }));
        for count in [65, 1000, 2001] {
            let plan = LogicalPlan::Union(Union { inputs: std::iter::repeat_n(leaf.clone(), count).collect(), schema: schema.clone() });
            let (leaves, pairs) = work(&with_narrow_unions(plan)?);
            assert_eq!(leaves, count);
            assert!(pairs <= 2 * GROUP_INPUTS * count, "{pairs} pairs of {count} inputs");
        }
        Ok(())
    }
}
