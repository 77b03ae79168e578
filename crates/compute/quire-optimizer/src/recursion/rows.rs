//! Direct evaluation of a recursive term that processes each row independently.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, exec_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::work_table::WorkTableExec;

use super::join::Join;
use super::{WorkColumns, with_rows};
use crate::is_less_known;

pub(super) struct RowTerm {
    /// The unread batches of a recursive query's previous iteration.
    rows: VecDeque<RecordBatch>,
    /// Whether an iteration of the recursive query has begun and not yet ended.
    is_running: bool,
    top: Node,
}

/// A node of a recursive query's term that is evaluated directly, without DataFusion's operators.
pub(super) enum Node {
    Rows(WorkColumns),
    Project { input: Box<Node>, exprs: Vec<Arc<dyn PhysicalExpr>>, schema: SchemaRef },
    Filter { input: Box<Node>, predicate: Arc<dyn PhysicalExpr>, columns: Option<Vec<usize>> },
    Join(Box<Join>),
}

impl RowTerm {
    /// Compiles a recursive query's term for evaluation without DataFusion's operators. Returns `None` if it contains an unsupported
    /// operator.
    pub(super) fn of(term: &Arc<dyn ExecutionPlan>, name: &str, rows: &Schema) -> Result<Option<RowTerm>> {
        Ok(Node::of(term, name, rows)?.map(|top| RowTerm { rows: VecDeque::new(), is_running: false, top }))
    }

    /// Begins an iteration of a recursive query over `rows`. Joined tables are read now, unless they are cached for all iterations.
    pub(super) async fn begin(&mut self, rows: Vec<RecordBatch>, context: &Arc<TaskContext>) -> Result<()> {
        self.rows = rows.into();
        self.top.forget_rows();
        while let Some(join) = self.top.without_table() {
            join.read_table(&mut self.rows, context).await?;
        }
        self.is_running = true;
        Ok(())
    }

    /// Returns the next batch, which may be empty, of a recursive query's current iteration, or `None` at its end. Each call does a bounded
    /// amount of work.
    pub(super) fn next(&mut self) -> Result<Option<RecordBatch>> {
        if !self.is_running {
            return Ok(None);
        }
        let batch = self.top.next(&mut self.rows)?;
        self.is_running = batch.is_some();
        Ok(batch)
    }
}

impl Node {
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>, name: &str, rows: &Schema) -> Result<Option<Node>> {
        if plan.fetch().is_some() {
            return Ok(None);
        }
        if let Some(work) = plan.downcast_ref::<WorkTableExec>().filter(|work| work.name() == name) {
            return Ok(WorkColumns::of(work, rows).map(Node::Rows));
        }
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let input = Node::of(projection.input(), name, rows)?;
            let exprs = projection.expr().iter().map(|item| item.expr.clone()).collect();
            return Ok(input.map(|input| Node::Project { input: Box::new(input), exprs, schema: plan.schema() }));
        }
        if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            let (predicate, columns) = (filter.predicate().clone(), filter.projection().as_ref().map(|columns| columns.to_vec()));
            let input = Node::of(filter.input(), name, rows)?;
            return Ok(input.map(|input| Node::Filter { input: Box::new(input), predicate, columns }));
        }
        if let Some(input) = passed(plan) {
            return Node::of(input, name, rows);
        }
        Ok(Join::of(plan, name, rows)?.map(|join| Node::Join(Box::new(join))))
    }

    /// Returns the lowest join of a recursive term whose joined table has not been read yet.
    fn without_table(&mut self) -> Option<&mut Join> {
        match self {
            Node::Rows(_) => None,
            Node::Project { input, .. } | Node::Filter { input, .. } => input.without_table(),
            Node::Join(join) => match join.input.lacks_table() {
                true => join.input.without_table(),
                false => join.table.is_none().then_some(join),
            },
        }
    }

    fn lacks_table(&self) -> bool {
        match self {
            Node::Rows(_) => false,
            Node::Project { input, .. } | Node::Filter { input, .. } => input.lacks_table(),
            Node::Join(join) => join.table.is_none() || join.input.lacks_table(),
        }
    }

    /// Drops the rows of joined tables that were fetched only for the recursive query's previous iteration.
    fn forget_rows(&mut self) {
        match self {
            Node::Rows(_) => {}
            Node::Project { input, .. } | Node::Filter { input, .. } => input.forget_rows(),
            Node::Join(join) => {
                join.forget_rows();
                join.input.forget_rows();
            }
        }
    }

    pub(super) fn next(&mut self, rows: &mut VecDeque<RecordBatch>) -> Result<Option<RecordBatch>> {
        match self {
            Node::Rows(columns) => rows.pop_front().map(|batch| columns.select(&batch)).transpose(),
            Node::Project { input, exprs, schema } => {
                let Some(batch) = input.next(rows)? else { return Ok(None) };
                let columns = exprs.iter().map(|expr| expr.evaluate(&batch)?.into_array(batch.num_rows())).collect::<Result<Vec<_>>>()?;
                with_rows(schema, columns, batch.num_rows()).map(Some)
            }
            Node::Filter { input, predicate, columns } => {
                let Some(batch) = input.next(rows)? else { return Ok(None) };
                let kept = filter_record_batch(&batch, &truths(predicate, &batch)?)?;
                Ok(Some(match columns {
                    Some(columns) => kept.project(columns)?,
                    None => kept,
                }))
            }
            Node::Join(join) => join.next(rows),
        }
    }
}

/// Returns the input of an operator that passes rows through unchanged or only repartitions them, which is irrelevant with one partition.
pub(super) fn passed(plan: &Arc<dyn ExecutionPlan>) -> Option<&Arc<dyn ExecutionPlan>> {
    let moves = plan.is::<CoalescePartitionsExec>() || plan.is::<RepartitionExec>() || plan.is::<CooperativeExec>();
    let passes = moves || is_less_known(plan.as_ref());
    if passes && plan.fetch().is_none() { plan.children().into_iter().next() } else { None }
}

pub(super) fn truths(predicate: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<BooleanArray> {
    let values = predicate.evaluate(batch)?.into_array(batch.num_rows())?;
    match values.as_any().downcast_ref::<BooleanArray>() {
        Some(truths) => Ok(truths.clone()),
        None => exec_err!("a condition is true or not, not {}", values.data_type()),
    }
}
