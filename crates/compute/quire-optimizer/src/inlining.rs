//! Bounds the size that expressions reach when rules replace columns by their definitions.
//!
//! DataFusion 55.2 does that for conditions that it pushes down, for the filters that joins and sorts make while they run, and for
//! projections that it merges. A chain of subqueries that each compute `a + a AS a` doubles such a condition at each step. So a
//! [`fence`] stands above a column whose definition would become large. Conditions on other columns pass the fence.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection};
use quire_walk::{PlanWalk, Walk};

use crate::nested_choices::{definitions, operands_of_choice};
use crate::sizes::expression_size;
use crate::volatile_expressions::fence;

/// The most expression nodes that a column's definition may gain by inlining the columns that it reads. Above this, a plan node is inserted
/// that blocks the inlining. Real queries stay far below this.
const INHERITED_MAX: usize = 1000;
/// The most expression nodes that a predicate may gain when a pushdown step inlines column definitions, beyond one copy of each. A
/// predicate that would gain more is not pushed down.
const REPEATED_MAX: usize = 10_000;

/// The optimizer phase, logical or physical, that must be kept from inlining large column definitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// The optimizer of logical plans.
    Logical,
    /// The physical optimizer, whose time to build a CASE may double with each enclosing CASE.
    Physical,
}

/// Inserts a fence, a node that blocks inlining, above each column whose definition would become too large if rules inlined it.
pub fn with_fences(plan: LogicalPlan, rules: Rules) -> Result<LogicalPlan> {
    // By name: lowering gives each computed column a name of its own.
    let mut sizes: HashMap<String, usize> = HashMap::new();
    let fenced = plan.transform_up_throughout(|node| {
        let mut large = vec![];
        for (place, definition) in definitions(&node) {
            let inherited = inherited_size(&definition, &sizes, rules);
            let size = inherited.saturating_add(expression_size(&definition));
            let is_computed = definition.try_as_col().is_none();
            if is_computed && inherited > INHERITED_MAX {
                large.push(Column::from(node.schema().qualified_field(place)));
            } else if size > 1 {
                let known = sizes.entry(node.schema().field(place).name().clone()).or_default();
                *known = size.max(*known);
            }
        }
        if large.is_empty() {
            return Ok(Transformed::no(node));
        }
        // DataFusion looks in a projection for what a subquery selects.
        let schema = node.schema().clone();
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::new_from_schema(Arc::new(fence(node, large)), schema))))
    })?;
    Ok(fenced.data)
}

/// Counts the nodes that an expression gains when its columns are replaced by definitions of the given sizes.
fn inherited_size(expr: &Expr, sizes: &HashMap<String, usize>, rules: Rules) -> usize {
    if sizes.is_empty() {
        return 0;
    }
    let mut inherited = 0usize;
    let counted = expr.apply(|part| {
        if let Some(operands) = operands_of_choice(part).filter(|_| rules == Rules::Physical) {
            let within = operands.into_iter().map(|operand| inherited_size(operand, sizes, rules)).fold(0, usize::saturating_add);
            inherited = inherited.saturating_add(within.saturating_mul(2));
            return Ok(TreeNodeRecursion::Jump);
        }
        inherited = inherited.saturating_add(part.try_as_col().and_then(|column| sizes.get(&column.name)).map_or(0, |size| size - 1));
        Ok(TreeNodeRecursion::Continue)
    });
    counted.expect("counting cannot fail");
    inherited
}

/// Returns the filter's input wrapped in a node that blocks inlining, if the predicate uses computed columns so often that inlining would
/// make it too large.
pub(crate) fn fence_below(filter: &Filter) -> Option<LogicalPlan> {
    let input = filter.input.as_ref();
    let computed = match input {
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) => &aggregate.group_expr,
        _ => return None,
    };
    let (mut repeated, mut columns) = (0, vec![]);
    for (column, uses) in filter.predicate.column_refs_counts().into_iter().filter(|(_, uses)| *uses > 1) {
        let definition = input.schema().maybe_index_of_column(column).and_then(|place| computed.get(place));
        // A column that is only renamed is an alias and a column.
        if let Some(size) = definition.map(expression_size).filter(|size| *size > 2) {
            repeated += (uses - 1) * size;
            columns.push(column.clone());
        }
    }
    columns.sort();
    (repeated > REPEATED_MAX).then(|| fence(input.clone(), columns))
}
