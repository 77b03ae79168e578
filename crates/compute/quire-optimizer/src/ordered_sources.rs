//! The one list of the sources whose rows have an order that a program may count on without ORDER BY.
//!
//! Passes over logical plans and rules over operators both ask this list, so each source is described here in both forms.

use std::sync::Arc;

use datafusion::datasource::source::DataSourceExec;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

type Operator = Arc<dyn ExecutionPlan>;

struct Source {
    is_node: fn(&LogicalPlan) -> bool,
    is_operator: fn(&Operator) -> bool,
}

const SOURCES: [Source; 4] = [
    // ORDER BY
    Source {
        is_node: |node| matches!(node, LogicalPlan::Sort(_)),
        is_operator: |operator| (operator.is::<SortExec>() || operator.is::<SortPreservingMergeExec>()) && has_one_partition(operator),
    },
    // VALUES, a series, and the rows that a statement holds in memory, as they are given.
    Source {
        is_node: |node| matches!(node, LogicalPlan::Values(_) | LogicalPlan::EmptyRelation(_) | LogicalPlan::TableScan(_)),
        is_operator: |operator| {
            let is_given = operator.is::<DataSourceExec>() || operator.is::<PlaceholderRowExec>() || operator.is::<LazyMemoryExec>();
            is_given && has_one_partition(operator)
        },
    },
    // A recursion, step by step.
    Source {
        is_node: |node| matches!(node, LogicalPlan::RecursiveQuery(_)),
        is_operator: |operator| operator.is::<RecursiveQueryExec>() && has_one_partition(operator),
    },
    // UNION ALL, query by query.
    Source { is_node: |node| matches!(node, LogicalPlan::Union(_)), is_operator: |operator| operator.is::<UnionExec>() },
];

/// Whether a logical node produces rows in an order that clients may rely on. The caller must exclude stored tables, whose scans this crate
/// cannot tell from others.
pub fn is_ordered_source(node: &LogicalPlan) -> bool {
    SOURCES.iter().any(|source| (source.is_node)(node))
}

/// Whether a physical operator produces rows in an order that clients may rely on.
pub(crate) fn is_ordered_operator(operator: &Operator) -> bool {
    SOURCES.iter().any(|source| (source.is_operator)(operator))
}

fn has_one_partition(operator: &Operator) -> bool {
    operator.output_partitioning().partition_count() == 1
}
