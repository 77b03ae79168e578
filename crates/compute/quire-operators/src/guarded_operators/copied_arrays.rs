//! Limits the size of batches in which arrays are copied.
//!
//! Rows cannot share an array, so a cross join and `unnest` copy it for each output row. An array of 40,000 items beside each of its items
//! is 25 GB in one batch. So these operators get their input in parts whose copies take a few megabytes.
//!
//! Other joins fill their batches whatever their input, and the batch size is set before they see a row. So their batches are small where
//! arrays may be long: where an aggregate has built them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};

use super::changed_input::{changed, with_inputs};
use crate::grouping::aggregate_of;

/// The size in bytes at which an operator that copies arrays into its output rows starts a new batch. A batch has at least one row.
const COPIES_BYTES_MAX: usize = 16 << 20;
/// The small batch size, in rows, of a join whose input has arrays that an aggregate has built. The join copies such an array for each
/// output row.
pub(super) const JOINED_ROWS: usize = 32;

/// Returns an upper bound on the bytes that copying the arrays and long binary values of the widest row takes.
pub(crate) fn copy_bytes<'a>(columns: impl IntoIterator<Item = &'a ArrayRef>) -> usize {
    let of_column = |column: &ArrayRef| match column.data_type() {
        DataType::List(_) => column.as_list::<i32>().offsets().lengths().max().unwrap_or(0) * size_of::<u128>(),
        DataType::LargeBinary => column.as_binary::<i64>().offsets().lengths().max().unwrap_or(0),
        DataType::Struct(_) => copy_bytes(column.as_struct().columns()),
        _ => 0,
    };
    columns.into_iter().map(of_column).sum()
}

/// Returns how many rows fit in a batch if each row copies `copy_bytes` bytes.
pub(crate) fn copies_at_once(copy_bytes: usize) -> usize {
    (COPIES_BYTES_MAX / copy_bytes.max(1)).max(1)
}

fn has_copies(input: &Arc<dyn ExecutionPlan>, but: &[usize]) -> bool {
    let is_copied = |data_type: &DataType| data_type.is_nested() || *data_type == DataType::LargeBinary;
    input.schema().fields().iter().enumerate().any(|(at, field)| !but.contains(&at) && is_copied(field.data_type()))
}

fn is_copying_product(operator: &dyn ExecutionPlan) -> bool {
    operator.downcast_ref::<CrossJoinExec>().is_some_and(|join| has_copies(join.left(), &[]))
}

/// Whether an operator is a join with a condition, and one of its inputs has arrays that an aggregate has built.
pub(crate) fn joins_gathered(operator: &dyn ExecutionPlan) -> bool {
    (operator.is::<HashJoinExec>() || operator.is::<NestedLoopJoinExec>() || operator.is::<SortMergeJoinExec>())
        && operator.children().iter().any(|side| has_gathered(side.as_ref()))
}

fn has_gathered(operator: &dyn ExecutionPlan) -> bool {
    operator.schema().fields().iter().any(|field| matches!(field.data_type(), DataType::List(_)))
        && (aggregate_of(operator).is_some() || operator.children().iter().any(|input| has_gathered(input.as_ref())))
}

/// Returns the operator as an `unnest` that has columns to copy, with the positions of the lists that it expands.
fn as_unnest(operator: &dyn ExecutionPlan) -> Option<(&UnnestExec, Arc<[usize]>)> {
    let unnest = operator.downcast_ref::<UnnestExec>()?;
    let lists: Arc<[usize]> = unnest.list_column_indices().iter().map(|list| list.index_in_input_schema).collect();
    let schema = unnest.input().schema();
    let are_plain = unnest.list_column_indices().iter().all(|list| list.depth == 1)
        && lists.iter().all(|&list| matches!(schema.field(list).data_type(), DataType::List(_)));
    (are_plain && has_copies(unnest.input(), &lists)).then_some((unnest, lists))
}

/// Whether an operator's output has array columns, and comes in batches that are kept small to bound the memory for copying those arrays.
fn gives_parts(operator: &dyn ExecutionPlan) -> bool {
    let passes = operator.is::<ProjectionExec>() || operator.is::<FilterExec>() || operator.is::<RepartitionExec>();
    operator.schema().fields().iter().any(|field| field.data_type().is_nested())
        && (is_copying_product(operator)
            || joins_gathered(operator)
            || as_unnest(operator).is_some()
            || passes && gives_parts(operator.children()[0].as_ref()))
}

pub(super) fn is_filter_of_parts(operator: &dyn ExecutionPlan) -> bool {
    operator.is::<FilterExec>() && gives_parts(operator)
}

/// Returns a replacement for a filter or a round-robin repartition that would concatenate deliberately small batches again.
pub(super) fn kept_apart(operator: &dyn ExecutionPlan) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(filter) = operator.downcast_ref::<FilterExec>().filter(|_| gives_parts(operator)) {
        return Ok(Some(Arc::new(filter.with_batch_size(1)?)));
    }
    let Some(exchange) = operator.downcast_ref::<RepartitionExec>().filter(|_| gives_parts(operator)) else { return Ok(None) };
    let Partitioning::RoundRobinBatch(partitions) = exchange.partitioning() else { return Ok(None) };
    let Some(more) = partitions.checked_sub(exchange.input().properties().partitioning.partition_count()) else { return Ok(None) };
    UnionExec::try_new(vec![exchange.input().clone(), Arc::new(EmptyExec::new(operator.schema()).with_partitions(more))]).map(Some)
}

/// Returns a replacement that works in small batches, for a cross join or `unnest` that copies arrays, or a join of aggregated arrays.
pub(super) fn in_parts(operator: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let [left, right] = operator.children()[..] {
        let inputs = match joins_gathered(operator.as_ref()) {
            true if !operator.is::<NestedLoopJoinExec>() => vec![changed(left, |_, rows| rows), changed(right, |_, rows| rows)],
            false if !is_copying_product(operator.as_ref()) => return Ok(None),
            _ => sides(left, right),
        };
        return with_inputs(operator, inputs).map(Some);
    }
    let Some((unnest, lists)) = as_unnest(operator.as_ref()) else { return Ok(None) };
    let input = changed(unnest.input(), move |_, rows| {
        let lists = lists.clone();
        each_in_parts(rows, move |batch| parts_to_unnest(batch, lists.clone()))
    });
    with_inputs(operator, vec![input]).map(Some)
}

/// Wraps the inputs of a cross join or nested loop so that right batches are split by the width of the left rows. Such a join reads its
/// whole left side first, and produces a batch for each left row and right batch.
fn sides(left: &Arc<dyn ExecutionPlan>, right: &Arc<dyn ExecutionPlan>) -> Vec<Arc<dyn ExecutionPlan>> {
    let widest = Arc::new(AtomicUsize::new(0));
    let found = widest.clone();
    let left = changed(left, move |_, rows| {
        let (schema, found) = (rows.schema(), found.clone());
        let measured = rows.inspect_ok(move |batch| {
            found.fetch_max(copy_bytes(batch.columns()), Ordering::Relaxed);
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, measured))
    });
    let right = changed(right, move |_, rows| {
        let widest = widest.clone();
        each_in_parts(rows, move |batch| {
            let (rows, most) = (batch.num_rows(), copies_at_once(widest.load(Ordering::Relaxed)));
            (0..rows).step_by(most).map(move |from| Ok(batch.slice(from, most.min(rows - from))))
        })
    });
    vec![left, right]
}

fn each_in_parts<Parts: Iterator<Item = Result<RecordBatch>> + Send + 'static>(
    rows: SendableRecordBatchStream,
    parts: impl Fn(RecordBatch) -> Parts + Send + 'static,
) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.map_ok(move |batch| stream::iter(parts(batch))).try_flatten().boxed()))
}

/// Splits a batch for `unnest` into parts with few list items each. A row with many items becomes several rows, each with some of the
/// items.
fn parts_to_unnest(batch: RecordBatch, lists: Arc<[usize]>) -> impl Iterator<Item = Result<RecordBatch>> {
    let others = batch.columns().iter().enumerate().filter(|(at, _)| !lists.contains(at));
    let most = copies_at_once(copy_bytes(others.map(|(_, column)| column)));
    // The next row, and how many of its items have been given.
    let (mut row, mut given) = (0, 0);
    std::iter::from_fn(move || {
        let items = |row: usize| lists.iter().map(|&list| items_in(batch.column(list).as_list(), row)).max().unwrap_or(0);
        let (first, mut count) = (row, 0);
        while row < batch.num_rows() && count + items(row).max(1) <= most {
            count += items(row).max(1);
            row += 1;
        }
        if row > first || row == batch.num_rows() {
            return (row > first).then(|| Ok(batch.slice(first, row - first)));
        }
        let part = with_some_items(&batch.slice(row, 1), &lists, given, most);
        (row, given) = if given + most < items(row) { (row, given + most) } else { (row + 1, 0) };
        Some(part)
    })
}

fn items_in(lists: &ListArray, row: usize) -> usize {
    if lists.is_valid(row) { lists.value_length(row) as usize } else { 0 }
}

/// Returns a single row with its lists cut to at most `most` items, starting at item `from`.
fn with_some_items(row: &RecordBatch, lists: &[usize], from: usize, most: usize) -> Result<RecordBatch> {
    let mut columns = row.columns().to_vec();
    for &list in lists {
        let whole = row.column(list).as_list::<i32>();
        let (from, to) = (from.min(items_in(whole, 0)), (from + most).min(items_in(whole, 0)));
        let (item, ..) = whole.clone().into_parts();
        columns[list] =
            Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths([to - from]), whole.value(0).slice(from, to - from), None)?);
    }
    Ok(RecordBatch::try_new(row.schema(), columns)?)
}
