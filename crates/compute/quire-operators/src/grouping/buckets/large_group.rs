//! Shortens a spilled group whose values do not fit in memory, where percentiles, `mode` or `median` need only a few of them. Each such
//! function's values pass through a sort that spills, and its state keeps those that its [`Ranking`] picks.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, RecordBatch, Scalar, new_null_array};
use arrow::buffer::{BooleanBuffer, OffsetBuffer};
use arrow::compute::kernels::cmp::not_distinct;
use arrow::compute::{SortOptions, filter, filter_record_batch, is_not_null, not};
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{TryStreamExt, stream};
use quire_functions::functions::Ranking;
use quire_types::{concatenated, list_items};

use super::pause;
use crate::grouping::aggregation::Aggregation;
use crate::sort::{Sort, unshared};
use crate::spill::parts::Part;
use crate::spill::read_in_order;

/// The states of a part, after its first group has been shortened.
pub(super) struct Shortened {
    /// The states of that group. They must not be shortened again, since their values no longer have their ranks.
    pub(super) group: Part,
    pub(super) others: Part,
}

/// A function that needs only some of its values.
struct RankedState {
    ranking: Ranking,
    /// The position of its state among the columns.
    column: usize,
    /// The number of the group's values that are not NULL.
    count: usize,
}

/// Shortens the group of a part's first row.
pub(super) async fn shortened(step: &Aggregation, part: Part) -> Result<Shortened> {
    let key_count = step.definition.group_expr().num_group_exprs();
    let keys: Vec<ArrayRef> = part[0].read()?.columns()[..key_count].iter().map(|key| key.slice(0, 1)).collect();
    let spill = step.spill();
    let mut functions = ranked_states(step)?;
    let mut parts = Shortened { group: vec![], others: vec![] };
    // The group's states with all their values.
    let mut whole: Part = vec![];
    for spilled in part {
        pause().await?;
        let states = spilled.read()?;
        let is_own = rows_with_keys(&states, &keys)?;
        let own = filter_record_batch(&states, &is_own)?;
        if own.num_rows() < states.num_rows() {
            parts.others.push(spill.write(&filter_record_batch(&states, &not(&is_own)?)?)?);
        }
        if own.num_rows() == 0 {
            continue;
        }
        whole.push(if own.num_rows() == states.num_rows() { spilled } else { spill.write(&own)? });
        let mut columns = own.columns().to_vec();
        for function in &mut functions {
            let values = items_of(own.column(function.column))?;
            function.count += values.len() - values.null_count();
            columns[function.column] = with_items(own.column(function.column), &[])?;
        }
        parts.group.push(spill.write(&RecordBatch::try_new(step.states.clone(), columns)?)?);
    }
    let mut columns = parts.group[0].read()?.columns().to_vec();
    for function in &functions {
        if function.count == 0 {
            continue;
        }
        let kept = picked(step, function, whole.clone()).await?;
        columns[function.column] = with_items(&columns[function.column], &kept)?;
    }
    parts.group[0] = spill.write(&RecordBatch::try_new(step.states.clone(), columns)?)?;
    Ok(parts)
}

fn ranked_states(step: &Aggregation) -> Result<Vec<RankedState>> {
    let mut column = step.definition.group_expr().num_group_exprs();
    let mut ranked = vec![];
    for function in step.definition.aggr_expr() {
        if Ranking::applies_to(function) {
            ranked.push(RankedState { ranking: Ranking::of(function)?, column, count: 0 });
        }
        column += function.state_fields()?.len();
    }
    Ok(ranked)
}

/// Returns which rows have the given keys, each of which is a column of one row.
fn rows_with_keys(states: &RecordBatch, keys: &[ArrayRef]) -> Result<BooleanArray> {
    let mut are_equal = BooleanBuffer::new_set(states.num_rows());
    for (column, key) in states.columns().iter().zip(keys) {
        are_equal = &are_equal & not_distinct(column, &Scalar::new(key.clone()))?.values();
    }
    Ok(BooleanArray::new(are_equal, None))
}

/// Returns the items of a column of lists. A NULL list may span items that are none of its own.
fn items_of(lists: &ArrayRef) -> Result<ArrayRef> {
    let present = filter(lists, &is_not_null(lists)?)?;
    Ok(list_items(present.as_list::<i32>()))
}

/// Returns a column of the type and length of `lists`, whose first list has all `items`. The other lists are empty.
fn with_items(lists: &ArrayRef, items: &[ArrayRef]) -> Result<ArrayRef> {
    let (item, ..) = lists.as_list::<i32>().clone().into_parts();
    let items = if items.is_empty() { new_null_array(item.data_type(), 0) } else { concatenated(items)? };
    let lengths = (0..lists.len()).map(|row| if row == 0 { items.len() } else { 0 });
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(ListArray::try_new(item, offsets, items, None)?))
}

/// Sorts a function's values, and returns those that it needs.
async fn picked(step: &Aggregation, function: &RankedState, group: Part) -> Result<Vec<ArrayRef>> {
    let column = function.column;
    let batch_rows = step.batch_rows;
    let value_type = new_null_array(step.states.field(column).data_type(), 0).as_list::<i32>().value_type();
    let schema = Arc::new(Schema::new(vec![Field::new("value", value_type, true)]));
    let of_batches = schema.clone();
    let values = read_in_order(step.states.clone(), group).and_then(move |states| {
        let batches = values_in_batches(states.column(column), &of_batches, batch_rows);
        std::future::ready(batches.map(stream::iter))
    });
    let values = Box::pin(RecordBatchStreamAdapter::new(schema, values.try_flatten()));
    let options = SortOptions { descending: function.ranking.is_descending, nulls_first: false };
    let order = LexOrdering::from([PhysicalSortExpr::new(Arc::new(Column::new("value", 0)), options)]);
    let sort = Sort::by(order, step.definition.properties().partitioning.partition_count());
    let mut sorted = sort.run(values, 0, step.context.clone(), &ExecutionPlanMetricsSet::new());
    let mut picker = function.ranking.picker(function.count);
    while !picker.is_complete() {
        let Some(batch) = sorted.try_next().await? else { break };
        picker.push(batch.column(0))?;
        pause().await?;
    }
    Ok(picker.into_kept())
}

/// Copies the items of lists that are not NULL into batches. The sort would count the buffers of a slice again for each run.
fn values_in_batches(lists: &ArrayRef, schema: &SchemaRef, batch_rows: usize) -> Result<Vec<Result<RecordBatch>>> {
    let items = items_of(lists)?;
    let positions = quire_simd::positions(is_not_null(&items)?.values());
    let batch = |start: usize| -> Result<RecordBatch> {
        let values = quire_simd::gather(&items, &positions.slice(start, batch_rows.min(positions.len() - start)))?;
        unshared(RecordBatch::try_new(schema.clone(), vec![values])?)
    };
    Ok((0..positions.len()).step_by(batch_rows).map(batch).collect())
}
