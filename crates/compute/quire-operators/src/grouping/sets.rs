//! ROLLUP, CUBE and GROUPING SETS: rows are grouped once, by all keys, and each set merges the groups of a finer set.

use std::sync::Arc;

use arrow::array::{ArrayRef, new_null_array};
use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_plan::aggregates::{AggregateOutputMode, PhysicalGroupBy, evaluate_group_by};
use futures::TryStreamExt;

use super::aggregation::Aggregation;
use super::buckets::pause;
use super::partial::{GroupStream, Groups, Reason};
use super::table::hashes;

/// Builds a zero-filled grouping set id column for the groups of all keys. Returns `None` for an aggregation without grouping sets.
pub(super) fn unset_id(step: &Aggregation, rows: usize) -> Result<Option<ArrayRef>> {
    let keys = step.definition.group_expr();
    (!keys.is_single()).then(|| ScalarValue::new_zero(step.states.field(keys.expr().len()).data_type())?.to_array_of_size(rows)).transpose()
}

struct Set {
    keys: Vec<usize>,
    id: ScalarValue,
}

/// Computes the groups of all grouping sets from the groups of all keys.
pub(super) fn expanded(step: Arc<Aggregation>, mut input: GroupStream) -> GroupStream {
    Box::pin(try_stream! {
        let (sets, mut has_rows) = (sets(&step)?, false);
        while let Some(finest) = input.try_next().await? {
            has_rows = true;
            let mut last: Option<(&Set, RecordBatch)> = None;
            for set in &sets {
                pause().await?;
                let finer = last.filter(|(last, _)| set.keys.iter().all(|key| last.keys.contains(key)));
                let batch = set.merged(&step, finer.as_ref().map_or(&finest.batch, |(_, batch)| batch))?;
                last = Some((set, batch.clone()));
                yield with_hashes(&step, batch, finest.reason)?;
            }
        }
        // The empty grouping set has a group even without rows.
        if !has_rows {
            let mut batches = step.over_no_rows()?;
            while let Some(batch) = batches.try_next().await? {
                yield with_hashes(&step, batch, Reason::EndOfInput)?;
            }
        }
    })
}

/// Returns the grouping sets with DataFusion's ids, the finest first.
fn sets(step: &Aggregation) -> Result<Vec<Set>> {
    let keys = step.definition.group_expr();
    let constants = vec![(lit(0), String::new()); keys.expr().len()];
    let shape = PhysicalGroupBy::new(constants.clone(), constants, keys.groups().to_vec(), true);
    let one_row = RecordBatch::try_from_iter([("", ScalarValue::Null.to_array()?)])?;
    let mut sets = vec![];
    for (is_null, columns) in keys.groups().iter().zip(evaluate_group_by(&shape, &one_row)?) {
        let id = ScalarValue::try_from_array(&columns[is_null.len()], 0)?;
        sets.push(Set { keys: (0..is_null.len()).filter(|key| !is_null[*key]).collect(), id });
    }
    sets.sort_by_key(|set| std::cmp::Reverse(set.keys.len()));
    Ok(sets)
}

fn with_hashes(step: &Aggregation, batch: RecordBatch, reason: Reason) -> Result<Groups> {
    let _timer = step.time.timer();
    let hashes = hashes(&batch.columns()[..step.definition.group_expr().num_group_exprs()], batch.num_rows())?;
    Ok(Groups { batch, hashes, reason })
}

impl Set {
    fn merged(&self, step: &Aggregation, finer: &RecordBatch) -> Result<RecordBatch> {
        let (_timer, all) = (step.time.timer(), step.definition.group_expr().expr().len());
        let mut columns = finer.columns().to_vec();
        if self.keys.len() < all {
            let mut merger = step.merger(&self.keys)?;
            for start in (0..finer.num_rows()).step_by(step.batch_rows) {
                let part = finer.slice(start, step.batch_rows.min(finer.num_rows() - start));
                merger.add(&part, &hashes(part.project(&self.keys)?.columns(), part.num_rows())?)?;
            }
            let rows = merger.len();
            columns = merger.take(AggregateOutputMode::Partial)?;
            for key in (0..=all).filter(|key| !self.keys.contains(key)) {
                columns.insert(key, new_null_array(step.states.field(key).data_type(), rows));
            }
        }
        columns[all] = self.id.to_array_of_size(columns[all].len())?;
        Ok(RecordBatch::try_new(step.states.clone(), columns)?)
    }
}
