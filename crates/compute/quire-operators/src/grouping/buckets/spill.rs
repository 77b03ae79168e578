//! Groups that do not fit in memory: their states are written to a file, which DataFusion's second step merges. That step spills as often as
//! it must, whatever the number and size of the groups.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, SpillFile};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::{EmptyRecordBatchStream, ExecutionPlan, SpillManager};

use crate::given_rows::given_rows;
use crate::grouping::aggregation::Aggregation;

pub(super) struct Spill {
    files: SpillManager,
    /// Appends a batch, or for `None` closes the file. It is a closure because DataFusion does not export the type of an open file.
    writer: Box<dyn FnMut(Option<&RecordBatch>) -> Result<Option<Arc<dyn SpillFile>>> + Send>,
}

impl Spill {
    pub(super) fn new(step: &Aggregation) -> Result<Spill> {
        let files = SpillManager::new(step.context.runtime_env(), SpillMetrics::new(&step.metrics, 0), step.states.clone());
        let mut file = files.create_in_progress_file("GroupingExec")?;
        let writer = Box::new(move |batch: Option<&RecordBatch>| match batch {
            Some(batch) => file.append_batch(batch).map(|_| None),
            None => file.finish(),
        });
        Ok(Spill { files, writer })
    }

    pub(super) fn write(&mut self, states: &RecordBatch) -> Result<()> {
        (self.writer)(Some(states)).map(drop)
    }

    /// Merges the spilled states with DataFusion's final aggregation, and streams the final groups.
    pub(super) fn merged(mut self, step: &Aggregation) -> Result<SendableRecordBatchStream> {
        let aggregate = &step.definition;
        let Some(file) = (self.writer)(None)? else { return Ok(Box::pin(EmptyRecordBatchStream::new(aggregate.schema()))) };
        let input = given_rows(self.files.read_spill_as_stream_unbuffered(file, None)?)?;
        let (keys, functions) = (aggregate.group_expr().as_final(), aggregate.aggr_expr().to_vec());
        let filters = vec![None; functions.len()];
        AggregateExec::try_new(AggregateMode::Final, keys, functions, filters, input, aggregate.input_schema())?
            .execute(0, step.context.clone())
    }
}
