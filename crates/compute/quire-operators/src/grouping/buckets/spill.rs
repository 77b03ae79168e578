//! Merges the buckets of groups that did not fit in memory, one at a time. A bucket that is too large by itself is divided further, and a
//! group that is too large is shortened if its functions allow that.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::TryStreamExt;
use quire_functions::functions::Ranking;

use super::large_group::shortened;
use crate::grouping::aggregation::{Aggregation, Batches, Merger};
use crate::grouping::table::hashes;
use crate::spill::parts::{Part, PartWriter};
use crate::spill::read_in_order;

/// How often a bucket is divided at most. A bucket that is still too large then has a large group.
const LEVELS_MAX: u64 = 4;

/// Spilled states that wait to be merged.
struct Pending {
    part: Part,
    /// How often the states have been divided.
    level: u64,
    may_be_shortened: bool,
}

/// The outcome of an attempt to merge a part.
enum Attempt {
    /// The final groups, with their memory.
    Merged(RecordBatch, MemoryReservation),
    TooManyGroups,
    TooManyValues,
}

/// Streams the final groups of spilled buckets.
pub(super) fn merged(step: Arc<Aggregation>, buckets: Vec<Part>) -> Batches {
    Box::pin(try_stream! {
        let may_be_shortened = step.definition.aggr_expr().iter().any(|function| Ranking::applies_to(function));
        let mut pending: Vec<Pending> = buckets.into_iter().map(|part| Pending { part, level: 0, may_be_shortened }).collect();
        while let Some(next) = pending.pop() {
            if next.part.is_empty() {
                continue;
            }
            let attempt = merge(&step, &next).await?;
            match attempt {
                Attempt::Merged(groups, _memory) => yield groups,
                Attempt::TooManyGroups => {
                    let level = next.level + 1;
                    let parts = divide(&step, next.part, level).await?;
                    pending.extend(parts.into_iter().map(|part| Pending { part, level, may_be_shortened }));
                }
                Attempt::TooManyValues => {
                    let parts = shortened(&step, next.part).await?;
                    pending.push(Pending { part: parts.others, level: next.level, may_be_shortened });
                    pending.push(Pending { part: parts.group, level: LEVELS_MAX, may_be_shortened: false });
                }
            }
        }
    })
}

async fn merge(step: &Aggregation, pending: &Pending) -> Result<Attempt> {
    let mut merger: Merger = step.merger(&Vec::from_iter(0..step.definition.group_expr().num_group_exprs()))?;
    let mut memory = step.reservation();
    let mut input = read_in_order(step.states.clone(), pending.part.clone());
    while let Some(states) = input.try_next().await? {
        let _timer = step.time.timer();
        merger.add(&states, &key_hashes(step, &states)?)?;
        // Groups are copied when they are taken.
        if memory.try_resize(2 * merger.bytes()).is_ok() {
            continue;
        }
        if merger.len() > 1 && pending.level < LEVELS_MAX {
            return Ok(Attempt::TooManyGroups);
        }
        if pending.may_be_shortened {
            return Ok(Attempt::TooManyValues);
        }
        // What cannot be divided may take all memory that is left.
        memory = MemoryConsumer::new("GroupingExec").register(step.context.memory_pool());
        memory.try_grow(2 * merger.bytes())?;
    }
    let groups = step.finish(&mut merger, &memory)?;
    Ok(Attempt::Merged(groups, memory))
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
