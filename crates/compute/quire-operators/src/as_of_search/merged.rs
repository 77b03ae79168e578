//! An ASOF join whose right rows do not fit in memory: all partitions of both sides are sorted, and the merged rows carry the values.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Int16Type;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::StreamExt;
use futures::stream::BoxStream;
use quire_optimizer::LEFT_SIDE;

use super::Join;
use crate::sort::Sort;
use crate::window::Carried;

/// Returns all left rows with their partners' values.
pub(super) fn joined(
    join: Arc<Join>,
    left: &Arc<dyn ExecutionPlan>,
    mut inputs: Vec<SendableRecordBatchStream>,
    context: &Arc<TaskContext>,
    metrics: &ExecutionPlanMetricsSet,
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    for partition in 0..left.output_partitioning().partition_count() {
        inputs.push(left.execute(partition, context.clone())?);
    }
    let union = Arc::new(join.schema.project(&(0..join.schema.fields().len() - join.values.len()).collect::<Vec<_>>())?);
    let order = LexOrdering::new([join.time.clone(), join.by_side.clone()]).expect("the order has keys");
    let sort = Sort::by(order.clone(), inputs.len());
    let mut sorted = vec![];
    for (partition, rows) in inputs.into_iter().enumerate() {
        let schema = union.clone();
        let rows = rows.map(move |rows| Ok(RecordBatch::try_new(schema.clone(), rows?.columns().to_vec())?));
        let rows = sort.run(Box::pin(RecordBatchStreamAdapter::new(union.clone(), rows)), partition, context.clone(), metrics);
        sorted.push(in_own_task(rows));
    }
    let merged = StreamingMergeBuilder::new()
        .with_streams(sorted)
        .with_schema(union)
        .with_expressions(&order)
        .with_batch_size(context.session_config().batch_size())
        .with_metrics(BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), 0))
        .with_reservation(MemoryConsumer::new("ASOF join").register(context.memory_pool()))
        .build()?;
    let mut carried: Vec<Carried> = join.values.iter().map(|_| Carried::default()).collect();
    let with_partners = move |rows: Result<RecordBatch>| {
        let rows = rows?;
        let sides = rows.column(join.side);
        let values =
            carried.iter_mut().zip(join.values_of(&rows)?).map(|(carried, values)| carried.carry(&[values, sides.clone()], &|_| false));
        let is_left = BooleanArray::from_unary(sides.as_primitive::<Int16Type>(), |side| side == LEFT_SIDE);
        Ok(filter_record_batch(&join.joined(&rows, values.collect::<Result<_>>()?)?, &is_left)?)
    };
    Ok(merged.map(with_partners).boxed())
}

/// Drives a stream in a task of its own, so that the sorts run at the same time.
fn in_own_task(mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let mut receiver = RecordBatchReceiverStream::builder(rows.schema(), 1);
    let sender = receiver.tx();
    receiver.spawn(async move {
        while let Some(batch) = rows.next().await {
            if sender.send(batch).await.is_err() {
                break;
            }
        }
        Ok(())
    });
    receiver.build()
}
