//! The sorted runs of a sort that does not fit in memory. DataFusion merges them, in several passes if they are too many for the memory.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt};

use super::{BATCH_BYTES_MAX, Sort, unshared};
use crate::spill::{Spill, SpilledBatch, count_rows, read_in_order};

/// The size of a run's batches in memory. A merge holds some batches of every run.
pub(super) const RUN_BATCH_BYTES: usize = 256 << 10;
/// The memory that a merge needs for a run, in batches: the current one and the one before, each with its encoded keys.
const BATCHES_PER_RUN: usize = 4;

pub(super) struct Runs {
    pub(super) sort: Sort,
    pub(super) schema: SchemaRef,
    pub(super) spill: Spill,
    /// The runs in the order of their input rows, which ties keep.
    pub(super) runs: Vec<Vec<SpilledBatch>>,
}

impl Runs {
    /// Returns the rows of all runs in order. There must be a run.
    pub(super) async fn merged(mut self, memory: MemoryReservation, batch_rows: usize) -> Result<SendableRecordBatchStream> {
        let run_bytes = BATCHES_PER_RUN * self.runs.iter().flatten().map(|batch| batch.bytes).max().unwrap_or(0);
        memory.resize(2 * run_bytes);
        let mut at_once = 2;
        while at_once < self.runs.len() && memory.try_grow(run_bytes).is_ok() {
            at_once += 1;
        }
        while self.runs.len() > at_once {
            let mut runs = std::mem::take(&mut self.runs).into_iter();
            while runs.len() > 0 {
                let mut rows = self.merge(runs.by_ref().take(at_once).collect(), RUN_BATCH_BYTES, batch_rows)?;
                let mut run = vec![];
                while let Some(batch) = rows.try_next().await? {
                    run.push(self.spill.write(&batch)?);
                }
                self.runs.push(run);
            }
        }
        let runs = std::mem::take(&mut self.runs);
        let rows = self.merge(runs, BATCH_BYTES_MAX, batch_rows)?.map(move |batch| {
            let _held = &memory;
            unshared(batch?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema, rows)))
    }

    fn merge(&self, runs: Vec<Vec<SpilledBatch>>, batch_bytes: usize, batch_rows: usize) -> Result<SendableRecordBatchStream> {
        let rows: usize = runs.iter().map(|run| count_rows(run)).sum();
        let bytes: usize = runs.iter().flatten().map(|batch| batch.bytes).sum();
        // The caller has reserved the merge's memory.
        let unbounded: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        StreamingMergeBuilder::new()
            .with_streams(runs.into_iter().map(|run| read_in_order(self.schema.clone(), run)).collect())
            .with_schema(self.schema.clone())
            .with_expressions(&self.sort.order)
            .with_fetch(self.sort.limit)
            .with_batch_size((batch_bytes / bytes.div_ceil(rows).max(1)).clamp(1, batch_rows))
            .with_round_robin_tie_breaker(false)
            .with_metrics(BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), 0))
            .with_reservation(MemoryConsumer::new("Sort").register(&unbounded))
            .build()
    }
}
