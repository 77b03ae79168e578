//! Compacts the buffers of nested text values around windows and aggregates.
//!
//! These operators take and concatenate arrays and composite values one at a time. Each value with text inside lists all buffers of its
//! batch, so time and memory would grow with the square of the rows.

use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::StreamExt;
use quire_types::{has_views_within, rows_with_few_buffers};

use super::window_rows::Retention;

pub(super) fn are_needed(operator: &dyn ExecutionPlan) -> bool {
    let has_such = |node: &dyn ExecutionPlan| node.schema().fields().iter().any(|field| has_views_within(field.data_type()));
    (operator.is::<AggregateExec>() || Retention::of(operator).is_some())
        && (has_such(operator) || operator.children().iter().any(|input| has_such(input.as_ref())))
}

pub(super) fn of_rows(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.map(|batch| Ok(rows_with_few_buffers(&batch?)?))))
}
