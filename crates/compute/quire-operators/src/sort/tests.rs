//! The sort beside DataFusion's, and the random tables that the tests of windows use as well.
#![allow(clippy::unwrap_used)]

use arrow::array::{ArrayRef, Decimal128Array, Float64Array, Int16Array, Int32Array, Int64Array, StringViewArray};
use arrow::compute::{SortOptions, concat_batches};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::memory_pool::FairSpillPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::col;
use datafusion::prelude::SessionConfig;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use quire_kit::cancel::Cancel;

use super::*;

/// Generates `count` random test cases from a fixed seed.
pub(crate) fn cases<S: Strategy>(count: usize, strategy: S) -> Vec<S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..count).map(|_| strategy.new_tree(&mut runner).unwrap().current()).collect()
}

pub(crate) fn seeds(rows: u64) -> Vec<u64> {
    (0..rows).map(|row| row.wrapping_mul(0x9e37_79b9_7f4a_7c15)).collect()
}

/// Builds a test table with a row for each seed. `id` numbers the rows, and the other columns have NULLs and ties.
pub(crate) fn table(seeds: &[u64], batch_rows: usize) -> Vec<RecordBatch> {
    let floats = [f64::NEG_INFINITY, -1.5, 0.0, 2.0, f64::NAN];
    let text = |n: u64| "long\0prefix".repeat(n as usize / 4) + ["", "\0", "a", "é"][n as usize % 4];
    let batch = |(at, seeds): (usize, &[u64])| {
        let draw = |byte: u32, count: u64| seeds.iter().map(move |seed| ((seed >> (8 * byte)) % (count + 1)).checked_sub(1));
        let decimals = Decimal128Array::from_iter(draw(4, 8).map(|n| n.map(|n| (i128::from(n) - 4) << 62)));
        let columns: [(&str, ArrayRef); 6] = [
            ("id", Arc::new(Int64Array::from_iter_values((0..seeds.len()).map(|row| (at * batch_rows + row) as i64)))),
            ("g", Arc::new(Int16Array::from_iter(draw(0, 2).map(|n| n.map(|n| n as i16 - 1))))),
            ("i", Arc::new(Int32Array::from_iter(draw(1, 10).map(|n| n.map(|n| n as i32 - 5))))),
            ("f", Arc::new(Float64Array::from_iter(draw(2, 5).map(|n| n.map(|n| floats[n as usize]))))),
            ("t", Arc::new(StringViewArray::from_iter(draw(3, 22).map(|n| n.map(text))).gc())),
            ("d", Arc::new(decimals.with_precision_and_scale(25, 2).unwrap())),
        ];
        RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true))).unwrap()
    };
    seeds.chunks(batch_rows).enumerate().map(batch).collect()
}

pub(crate) fn context(batch_rows: usize, memory_bytes: usize) -> Arc<TaskContext> {
    let config = SessionConfig::new().with_batch_size(batch_rows).with_target_partitions(1);
    let config = config.with_sort_spill_reservation_bytes(memory_bytes / 8);
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(FairSpillPool::new(memory_bytes))).build_arc().unwrap();
    Arc::new(TaskContext::default().with_session_config(config).with_runtime(runtime))
}

pub(crate) fn stream_of(batches: Vec<RecordBatch>) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(batches[0].schema(), stream::iter(batches).map(Ok)))
}

pub(crate) async fn all(rows: SendableRecordBatchStream) -> Result<RecordBatch> {
    let schema = rows.schema();
    let batches: Vec<RecordBatch> = rows.try_collect().await?;
    Ok(concat_batches(&schema, &batches)?)
}

/// A sort key: the column, whether it is descending, and whether NULLs come first.
type Key = (&'static str, bool, bool);

fn operator(batches: &[RecordBatch], keys: &[Key]) -> SortExec {
    let schema = batches[0].schema();
    let key = |&(name, descending, nulls_first): &Key| {
        PhysicalSortExpr::new(col(name, &schema).unwrap(), SortOptions { descending, nulls_first })
    };
    let input = MemorySourceConfig::try_new_exec(&[batches.to_vec()], schema.clone(), None).unwrap();
    SortExec::new(LexOrdering::new(keys.iter().map(key)).unwrap(), input)
}

/// Checks Quire's sort against DataFusion's sort by the keys and `id`. Returns how often Quire's sort spilled.
async fn compare(batches: Vec<RecordBatch>, keys: &[Key], ours: Arc<TaskContext>) -> usize {
    let mut stable = keys.to_vec();
    stable.push(("id", false, false));
    let expected = all(operator(&batches, &stable).execute(0, context(8192, 1 << 30)).unwrap()).await.unwrap();
    let (sort, metrics) = (Sort::of(&operator(&batches, keys)).unwrap().unwrap(), ExecutionPlanMetricsSet::new());
    assert_eq!(all(sort.run(stream_of(batches), 0, ours.clone(), &metrics)).await.unwrap(), expected, "{keys:?}");
    assert_eq!(metrics.clone_inner().output_rows(), Some(expected.num_rows()));
    assert_eq!(ours.memory_pool().reserved(), 0);
    metrics.clone_inner().spill_count().unwrap_or(0)
}

#[tokio::test]
async fn rows_come_in_datafusions_order_with_ties_in_input_order() {
    let key = (proptest::sample::select(vec!["g", "i", "f", "t", "d"]), any::<bool>(), any::<bool>());
    for (seeds, keys, batch_rows) in cases(100, (vec(any::<u64>(), 1..150), vec(key, 1..5), 1..80usize)) {
        assert_eq!(compare(table(&seeds, batch_rows), &keys, context(batch_rows, 1 << 30)).await, 0);
    }
}

#[tokio::test]
async fn the_order_is_the_same_with_any_memory() {
    let key = (proptest::sample::select(vec!["g", "i", "f", "t", "d"]), any::<bool>(), any::<bool>());
    let mut spills = 0;
    for (seeds, keys, memory_bytes) in cases(60, (vec(any::<u64>(), 1..400), vec(key, 1..4), 1..60_000_usize)) {
        spills += compare(table(&seeds, 20), &keys, context(20, memory_bytes)).await;
    }
    assert!(spills > 30, "{spills}");
}

#[tokio::test]
async fn a_batch_may_have_several_pieces() {
    assert_eq!(compare(table(&seeds(10_000), 9000), &[("i", true, false)], context(8192, 1 << 30)).await, 0);
}

#[tokio::test]
async fn rows_that_pass_through_stages_keep_their_order() {
    // The last stage and the last batch are short. In the last sort, most rows follow a row of their batch, and need no stage.
    for key in ["t", "d"] {
        assert_eq!(compare(table(&seeds(10_007), 20), &[(key, false, true), ("i", true, false)], context(30, 1 << 30)).await, 0);
    }
    assert_eq!(compare(table(&seeds(10_007), 200), &[("g", false, true)], context(30, 1 << 30)).await, 0);
}

#[tokio::test]
async fn a_sort_without_memory_spills() {
    assert!(compare(table(&seeds(40_000), 200), &[("i", true, false), ("id", false, false)], context(200, 4 << 20)).await > 0);
}

#[tokio::test]
async fn a_limit_keeps_the_first_rows_of_short_and_long_inputs() {
    for rows in [100, 3000, 10_000] {
        let batches = table(&seeds(rows), 200);
        let limited = operator(&batches, &[("i", true, false), ("id", true, false)]).with_fetch(Some(300));
        assert!(Sort::of(&limited).unwrap().is_none(), "a scan may use the sort's runtime filter");
        let blocking = Arc::new(operator(&batches, &[("g", false, false)]));
        let sort = Sort::of(&SortExec::new(limited.expr().clone(), blocking).with_fetch(Some(300))).unwrap().unwrap();
        let (ours, metrics) = (context(200, 1 << 30), ExecutionPlanMetricsSet::new());
        let expected = all(limited.execute(0, context(200, 1 << 30)).unwrap()).await.unwrap();
        assert_eq!(all(sort.run(stream_of(batches), 0, ours.clone(), &metrics)).await.unwrap(), expected);
        assert_eq!(metrics.clone_inner().sum_by_name("row_replacements").is_some(), rows == 10_000);
        assert_eq!(ours.memory_pool().reserved(), 0);
    }
}

#[tokio::test]
async fn sorted_batches_do_not_list_the_texts_of_all_rows() {
    let batches = table(&seeds(4000), 200);
    let size = |batches: &[RecordBatch]| batches.iter().map(get_record_batch_memory_size).sum::<usize>();
    let sort = Sort::of(&operator(&batches, &[("i", false, false)])).unwrap().unwrap();
    let rows = sort.run(stream_of(batches.clone()), 0, context(200, 1 << 30), &ExecutionPlanMetricsSet::new());
    let sorted: Vec<RecordBatch> = rows.try_collect().await.unwrap();
    assert!(size(&sorted) < 2 * size(&batches));
}

#[test]
fn a_sort_in_steps_has_the_same_order_and_can_be_cancelled() {
    let batches = table(&seeds(1000), 300);
    let mut encoder = Encoder::new(operator(&batches, &[("t", true, true), ("g", false, false)]).expr().to_vec());
    let cancel = Cancel::new();
    cancel.cancel();
    let [in_steps, at_once] = [2, SORTED_AT_ONCE_MAX].map(|at_once_max| {
        let pieces = batches.iter().map(|batch| encoder.encode(batch).unwrap().unwrap()).collect();
        let mut sorter = Sorter::new(pieces, at_once_max).unwrap();
        assert!(cancel.within(|| sorter.advance()).is_err());
        while !sorter.advance().unwrap() {}
        sorter.into_entries()
    });
    assert_eq!(in_steps, at_once);
}
