//! `GROUP BY … LIMIT n` without an order: any `n` groups will do, so the rows of most others are dropped before they are grouped.
//!
//! The first table that is flushed decides for all inputs. If it is full, the `n`th lowest of its hashes becomes the highest hash that is
//! kept. All rows of a group have one hash, so a group is either complete or absent, and at least `n` groups remain.

use std::sync::{Arc, OnceLock};

use arrow::array::BooleanArray;
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateOutputMode};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use quire_optimizer::is_less_known;

use super::aggregation::Accumulators;
use super::partial::{Groups, Reason};
use super::table::hashes;
use super::{GroupingExec, GroupingOptions, Kind, Wanted};

/// The least ratio of a full table's groups to the wanted ones. The rows that are kept are copied and hashed twice, so they must be few.
const GROUPS_PER_WANTED_MIN: usize = 8;

/// Returns a copy of a limit whose aggregation drops surplus groups, if the limit reads a hash aggregation.
pub(super) fn below_limit(node: &Arc<dyn ExecutionPlan>, options: GroupingOptions) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let wanted = match node.downcast_ref::<GlobalLimitExec>() {
        Some(limit) => limit.fetch().map(|fetch| fetch.saturating_add(limit.skip())),
        None => node.downcast_ref::<LocalLimitExec>().map(LocalLimitExec::fetch),
    };
    match wanted {
        Some(wanted @ 1..) => below(node, wanted, options),
        _ => Ok(None),
    }
}

fn below(parent: &Arc<dyn ExecutionPlan>, wanted: usize, options: GroupingOptions) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let plan = parent.children()[0];
    let input = if let Some(grouping) = plan.downcast_ref::<GroupingExec>() {
        if grouping.kind != Kind::Hash || grouping.definition().mode().output_mode() != AggregateOutputMode::Final {
            return Ok(None);
        }
        Some(GroupingExec::in_place_of(grouping.aggregate.clone(), options, Some(Wanted::Any(wanted)))?.data)
    } else if is_less_known(plan.as_ref()) {
        below(plan, wanted, options)?
    } else {
        None
    };
    input.map(|input| replace_children_if_necessary(parent.clone(), vec![input])).transpose()
}

/// The choice of groups that all inputs of a final step share.
pub(super) struct Limit {
    wanted: usize,
    /// The highest hash that is kept, or `None` if all are. It is set when the first table is flushed.
    hash_max: OnceLock<Option<u64>>,
}

impl Limit {
    /// Returns `None` if the step that reads the rows needs them all: it has grouping sets, or expressions that may have effects.
    pub(super) fn of(first: &AggregateExec, wanted: usize) -> Option<Limit> {
        let has_volatile = first.group_expr().input_exprs().iter().any(is_volatile)
            || first.aggr_expr().iter().any(|function| function.expressions().iter().any(is_volatile))
            || first.filter_expr().iter().flatten().any(is_volatile);
        (first.group_expr().is_single() && !has_volatile).then(|| Limit { wanted, hash_max: OnceLock::new() })
    }

    /// Returns the rows of the groups that are kept, or `None` while all rows are.
    pub(super) fn kept_rows(&self, accumulators: &Accumulators, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        let Some(hash_max) = self.hash_max.get().copied().flatten() else { return Ok(None) };
        let keys = accumulators.expressions.of(batch).arrays(&accumulators.keys)?;
        let kept = up_to(&hashes(&keys, batch.num_rows())?, hash_max);
        Ok(Some(filter_record_batch(batch, &BooleanArray::new(kept, None))?))
    }

    /// Returns those of a flushed table's groups that are kept. The table may have others from before the choice.
    pub(super) fn kept_groups(&self, groups: Groups) -> Result<Groups> {
        // An input's first table has each group once.
        let choose = || {
            let has_many = groups.reason == Reason::FullTable && groups.hashes.len() / GROUPS_PER_WANTED_MIN >= self.wanted;
            has_many.then(|| {
                let mut hashes = groups.hashes.clone();
                *hashes.select_nth_unstable(self.wanted - 1).1
            })
        };
        match *self.hash_max.get_or_init(choose) {
            Some(hash_max) => groups.at(&quire_simd::positions(&up_to(&groups.hashes, hash_max))),
            None => Ok(groups),
        }
    }
}

fn up_to(hashes: &[u64], hash_max: u64) -> BooleanBuffer {
    BooleanBuffer::collect_bool(hashes.len(), |row| hashes[row] <= hash_max)
}
