//! Windows and aggregates take arrays and rows one by one, and put their results together likewise. With texts within, each lists all buffers of its
//! batch: time and memory would grow with the square of the rows.
//! So what goes into such an operator and what comes out has few.

use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::StreamExt;
use quire_types::{has_views_within, rows_with_few_buffers};

use super::window_rows::Keeps;

pub(super) fn are_needed(operator: &dyn ExecutionPlan) -> bool {
    let has_such = |node: &dyn ExecutionPlan| node.schema().fields().iter().any(|field| has_views_within(field.data_type()));
    (operator.is::<AggregateExec>() || Keeps::of(operator).is_some())
        && (has_such(operator) || operator.children().iter().any(|input| has_such(input.as_ref())))
}

pub(super) fn of_rows(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.map(|batch| Ok(rows_with_few_buffers(&batch?)?))))
}
