//! Merges the buckets of groups that did not fit in memory, one at a time. A bucket that is too large by itself is divided further.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateOutputMode;
use futures::TryStreamExt;

use crate::grouping::aggregation::{Aggregation, Batches, Merger};
use crate::grouping::table::hashes;
use crate::spill::parts::{Part, PartWriter};
use crate::spill::read_in_order;

/// How often a bucket is divided at most. A bucket that is still too large then has a large group.
const LEVELS_MAX: u64 = 4;

/// Streams the final groups of spilled buckets.
pub(super) fn merged(step: Arc<Aggregation>, buckets: Vec<Part>) -> Batches {
    Box::pin(try_stream! {
        let mut pending: Vec<(Part, u64)> = buckets.into_iter().map(|bucket| (bucket, 0)).collect();
        while let Some((part, level)) = pending.pop() {
            if part.is_empty() {
                continue;
            }
            match merge(&step, &part, level).await? {
                Some((groups, _memory)) => yield groups,
                None => {
                    let parts = divide(&step, part, level + 1).await?;
                    pending.extend(parts.into_iter().map(|part| (part, level + 1)));
                }
            }
        }
    })
}

/// Merges a part into final groups, which come with their memory. Returns `None` if the part must be divided first.
async fn merge(step: &Aggregation, part: &Part, level: u64) -> Result<Option<(RecordBatch, MemoryReservation)>> {
    let mut merger: Merger = step.merger(&Vec::from_iter(0..step.definition.group_expr().num_group_exprs()))?;
    let mut memory = step.reservation();
    let mut input = read_in_order(step.states.clone(), part.clone());
    while let Some(states) = input.try_next().await? {
        let _timer = step.time.timer();
        merger.add(&states, &key_hashes(step, &states)?)?;
        // Groups are copied when they are taken.
        if memory.try_resize(2 * merger.bytes()).is_ok() {
            continue;
        }
        if merger.len() > 1 && level < LEVELS_MAX {
            return Ok(None);
        }
        // What cannot be divided may take all memory that is left.
        memory = MemoryConsumer::new("GroupingExec").register(step.context.memory_pool());
        memory.try_grow(2 * merger.bytes())?;
    }
    Ok(Some((RecordBatch::try_new(step.definition.schema(), merger.take(AggregateOutputMode::Final)?)?, memory)))
}

async fn divide(step: &Aggregation, part: Part, level: u64) -> Result<Vec<Part>> {
    let mut parts = PartWriter::new(Arc::new(step.spill()), level, step.reservation());
    let mut input = read_in_order(step.states.clone(), part);
    while let Some(states) = input.try_next().await? {
        let hashes = key_hashes(step, &states)?;
        parts.push(states, &hashes)?;
    }
    parts.finish()
}

fn key_hashes(step: &Aggregation, states: &RecordBatch) -> Result<Vec<u64>> {
    hashes(&states.columns()[..step.definition.group_expr().num_group_exprs()], states.num_rows())
}
