//! A recursive term as operators, which run for each step.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::memory::{LazyBatchGenerator, LazyMemoryExec};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::work_table::WorkTableExec;
use futures::StreamExt;
use parking_lot::{Mutex, RwLock};
use quire_walk::Walk;

use super::WorkColumns;

type Rows = Arc<Mutex<VecDeque<RecordBatch>>>;

pub(super) struct PlannedTerm {
    plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    /// The rows of a recursive query's previous iteration, for the operator that reads the work table.
    rows: Rows,
    running: Option<SendableRecordBatchStream>,
}

impl Clone for PlannedTerm {
    /// Returns a copy of the recursive term that is not running.
    fn clone(&self) -> PlannedTerm {
        PlannedTerm { plan: self.plan.clone(), context: self.context.clone(), rows: self.rows.clone(), running: None }
    }
}

impl PlannedTerm {
    pub(super) fn new(query: &RecursiveQueryExec, schema: &SchemaRef, context: Arc<TaskContext>) -> Result<PlannedTerm> {
        let rows = Rows::default();
        let plan = query.recursive_term().clone().transform_up(|node| {
            let Some(work) = node.downcast_ref::<WorkTableExec>().filter(|work| work.name() == query.name()) else {
                return Ok(Transformed::no(node));
            };
            let columns = WorkColumns::of(work, schema);
            let columns = columns.ok_or_else(|| DataFusionError::Internal("a recursive term has columns that no step has".into()))?;
            let wanted = columns.schema.clone();
            let reader: Arc<RwLock<dyn LazyBatchGenerator>> = Arc::new(RwLock::new(Reader { columns, rows: rows.clone() }));
            Ok(Transformed::yes(Arc::new(LazyMemoryExec::try_new(wanted, vec![reader])?)))
        });
        Ok(PlannedTerm { plan: plan.data()?, context, rows, running: None })
    }

    pub(super) fn context(&self) -> &Arc<TaskContext> {
        &self.context
    }

    pub(super) fn begin(&mut self, rows: Vec<RecordBatch>) -> Result<()> {
        *self.rows.lock() = rows.into();
        self.running = Some(reset_plan_states(self.plan.clone())?.execute(0, self.context.clone())?);
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        match &mut self.running {
            Some(running) => running.next().await.transpose(),
            None => Ok(None),
        }
    }
}

/// A batch generator that returns the rows of a recursive query's previous iteration.
#[derive(Clone, Debug)]
struct Reader {
    columns: WorkColumns,
    rows: Rows,
}

impl fmt::Display for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the step before")
    }
}

impl LazyBatchGenerator for Reader {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn generate_next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let next = self.rows.lock().pop_front();
        next.map(|batch| self.columns.select(&batch)).transpose()
    }

    fn reset_state(&self) -> Arc<RwLock<dyn LazyBatchGenerator>> {
        Arc::new(RwLock::new(self.clone()))
    }
}
