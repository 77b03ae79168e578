//! Windows and top rows beside DataFusion's operators.
#![allow(clippy::unwrap_used)]

use arrow::array::{ArrayRef, AsArray, Int64Array, StringViewArray};
use arrow::datatypes::Int64Type;
use datafusion::common::DataFusionError;
use datafusion::datasource::MemTable;
use datafusion::prelude::{SessionConfig, SessionContext};
use proptest::collection::vec;
use proptest::prelude::any;
use proptest::sample::select;
use quire_functions::functions::sum_overflow;
use quire_test_sql::TestSql;

use super::*;
use crate::sort::tests::{all, cases, context, seeds, stream_of, table};

const PARTITIONS: &[&str] = &["", "PARTITION BY g", "PARTITION BY t", "PARTITION BY g, f"];
const ORDERS: &[&str] = &["i", "d DESC", "i DESC NULLS LAST, d", "id"];
const FRAMES: &[&str] = &[
    "RANGE UNBOUNDED PRECEDING",
    "RANGE CURRENT ROW",
    "RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "GROUPS UNBOUNDED PRECEDING",
    "ROWS UNBOUNDED PRECEDING",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND 3 FOLLOWING",
    "ROWS BETWEEN 7 PRECEDING AND 2 PRECEDING",
    "ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING",
    "ROWS BETWEEN 2 FOLLOWING AND 6 FOLLOWING",
    "ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING",
];
const CALLS: &[&str] = &[
    "row_number()",
    "rank()",
    "dense_rank()",
    "lag(t)",
    "lag(i, 5, 9)",
    "lag(d, -2)",
    "lead(f, 3)",
    "lead(i, 0)",
    "first_value(t)",
    "last_value(d)",
    "count(1)",
    "count(t)",
    "sum(i)",
    "sum(d)",
    "min(g)",
    "min(d)",
    "max(i)",
    "max(id)",
    "percent_rank()",
    "cume_dist()",
    "ntile(4)",
    "nth_value(t, 3)",
];
/// Window function calls that need DataFusion's accumulators, or a whole partition.
const OTHER_CALLS: &[&str] = &[
    "max(t) OVER ({w} ROWS UNBOUNDED PRECEDING)",
    "min(t) OVER ({w} ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING)",
    "array_agg(t) OVER ({w})",
    "count(DISTINCT t) OVER ({w} ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)",
    "max(t) OVER ({w} ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING)",
    "sum(i) FILTER (WHERE g = 0) OVER ({w} ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)",
    "last_value(i) IGNORE NULLS OVER ({w} GROUPS BETWEEN 1 PRECEDING AND UNBOUNDED FOLLOWING)",
];

async fn plan(batches: &[RecordBatch], sql: &str) -> Arc<dyn ExecutionPlan> {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    session.register_table("r", Arc::new(MemTable::try_new(batches[0].schema(), vec![batches.to_vec()]).unwrap())).unwrap();
    let query = session.query(sql).unwrap();
    Box::pin(query.create_physical_plan()).await.unwrap()
}

/// Plans a select list and returns its topmost window operator, whose input has all columns.
async fn operator(batches: &[RecordBatch], list: &str) -> Arc<dyn ExecutionPlan> {
    let mut node = plan(batches, &format!("SELECT *, {list} FROM r")).await;
    while !node.name().ends_with("WindowAggExec") {
        node = node.children()[0].clone();
    }
    node
}

/// Runs Quire's window operator. Returns its rows, and whether it spilled.
async fn ours_and_spill(operator: &Arc<dyn ExecutionPlan>, batch_rows: usize, memory_bytes: usize) -> Result<(RecordBatch, bool)> {
    let rows = theirs(operator.children()[0]).await;
    let batch = |start: usize| rows.slice(start, batch_rows.min(rows.num_rows() - start));
    let input = stream_of((0..rows.num_rows()).step_by(batch_rows).map(batch).collect());
    let window = Window::of(operator.as_ref()).unwrap();
    let (context, metrics) = (context(batch_rows, memory_bytes), ExecutionPlanMetricsSet::new());
    let rows = all(window.run(input, 0, context.clone(), &metrics)).await?;
    assert_eq!((context.memory_pool().reserved(), context.runtime_env().disk_manager.used_disk_space()), (0, 0));
    Ok((rows, metrics.clone_inner().spilled_rows().unwrap() > 0))
}

async fn ours(operator: &Arc<dyn ExecutionPlan>, batch_rows: usize, memory_bytes: usize) -> Result<RecordBatch> {
    Ok(ours_and_spill(operator, batch_rows, memory_bytes).await?.0)
}

async fn theirs(operator: &Arc<dyn ExecutionPlan>) -> RecordBatch {
    all(operator.execute(0, context(8192, 1 << 30)).unwrap()).await.unwrap()
}

#[tokio::test]
async fn results_are_datafusions() {
    let calls = vec((select(CALLS), select(FRAMES)), 1..6);
    let strategy = (vec(any::<u64>(), 2..60), select(PARTITIONS), select(ORDERS), calls, 1..12usize);
    for (seeds, partition, order, calls, batch_rows) in cases(100, strategy) {
        let call = |(at, (call, frame)): (usize, &(&str, &str))| format!("{call} OVER ({partition} ORDER BY {order} {frame}) AS c{at}");
        let list = calls.iter().enumerate().map(call).collect::<Vec<_>>().join(", ");
        let operator = operator(&table(&seeds, 60), &list).await;
        assert_eq!(ours(&operator, batch_rows, 1 << 30).await.unwrap(), theirs(&operator).await, "{list} in batches of {batch_rows}");
    }
}

#[tokio::test]
async fn results_of_other_calls_are_datafusions() {
    let strategy = (vec(any::<u64>(), 2..60), select(PARTITIONS), select(ORDERS), select(OTHER_CALLS), 1..12usize);
    for (seeds, partition, order, call, batch_rows) in cases(60, strategy) {
        let list = call.replace("{w}", &format!("{partition} ORDER BY {order}"));
        let operator = operator(&table(&seeds, 60), &list).await;
        assert_eq!(ours(&operator, batch_rows, 1 << 30).await.unwrap(), theirs(&operator).await, "{list} in batches of {batch_rows}");
    }
}

/// DataFusion sorts once for both windows, and reverses the second.
#[tokio::test]
async fn results_of_reversed_windows_are_datafusions() {
    for call in ["lag(t, 2)", "lead(t)", "first_value(t)", "last_value(t)", "sum(i)"] {
        let list = format!("{call} OVER (ORDER BY id ROWS 3 PRECEDING) AS a, {call} OVER (ORDER BY id DESC ROWS 3 PRECEDING) AS b");
        let operator = operator(&table(&seeds(30), 30), &list).await;
        assert_eq!(ours(&operator, 4, 1 << 30).await.unwrap(), theirs(&operator).await, "{list}");
    }
}

#[tokio::test]
async fn other_calls_over_short_frames_stay_datafusions() {
    for list in [
        "count(i) FILTER (WHERE g = 0) OVER (ORDER BY id ROWS 1 PRECEDING)",
        "lag(i) IGNORE NULLS OVER (ORDER BY id)",
        "sum(i) OVER (ORDER BY id RANGE 1 PRECEDING)",
        "sum(f) OVER (ORDER BY id ROWS 1 PRECEDING)",
    ] {
        assert!(Window::of(operator(&table(&seeds(5), 5), list).await.as_ref()).is_none(), "{list}");
    }
}

#[tokio::test]
async fn a_sum_that_overflows_fails() {
    let list = format!("sum(CAST('{}' AS decimal(38, 0))) OVER (ORDER BY id)", "9".repeat(38));
    let operator = operator(&table(&seeds(2), 2), &list).await;
    assert_eq!(ours(&operator, 2, 1 << 30).await.unwrap_err().to_string(), sum_overflow().to_string());
}

#[tokio::test]
async fn only_the_rows_that_frames_reach_take_memory() {
    let batches = table(&seeds(5000), 5000);
    for (call, fits) in [("row_number()", true), ("sum(d)", true), ("first_value(d)", true), ("lag(d, 70)", true), ("lag(d, 4000)", false)]
    {
        let operator = operator(&batches, &format!("{call} OVER (ORDER BY id)")).await;
        assert_eq!(ours_and_spill(&operator, 50, 32 << 10).await.unwrap(), (theirs(&operator).await, !fits), "{call}");
    }
}

#[tokio::test]
async fn rows_and_arguments_that_do_not_fit_are_spilled() {
    let batches = table(&seeds(3000), 3000);
    for list in [
        "count(1) OVER ()",
        "sum(d) OVER (ORDER BY g)",
        "max(t) OVER (PARTITION BY g)",
        "lead(t, 2000) OVER (ORDER BY id)",
        "ntile(7) OVER (ORDER BY id)",
        "cume_dist() OVER (ORDER BY t)",
        "nth_value(t, 1500) OVER (ORDER BY g)",
        "last_value(t) OVER (PARTITION BY g)",
        "sum(i) OVER (ORDER BY id ROWS BETWEEN 900 PRECEDING AND 900 FOLLOWING)",
        "max(g) OVER (ORDER BY i RANGE BETWEEN 1 PRECEDING AND UNBOUNDED FOLLOWING)",
    ] {
        let operator = operator(&batches, list).await;
        assert_eq!(ours_and_spill(&operator, 50, 64 << 10).await.unwrap(), (theirs(&operator).await, true), "{list}");
    }
}

#[tokio::test]
async fn a_state_that_does_not_fit_is_refused() {
    for list in ["count(DISTINCT id) OVER ()", "max(t) OVER (ORDER BY i RANGE BETWEEN 1 PRECEDING AND UNBOUNDED FOLLOWING)"] {
        let error = ours(&operator(&table(&seeds(5000), 5000), list).await, 50, 32 << 10).await.unwrap_err();
        assert!(matches!(error, DataFusionError::ResourcesExhausted(_)), "{list}: {error}");
    }
}

/// Returns the rows that pruning keeps for a filter `call <= count`.
async fn pruned(batches: &[RecordBatch], call: &str, count: usize, memory_bytes: usize) -> RecordBatch {
    let window = Window::of(operator(&batches[..1], &format!("{call} AS n")).await.as_ref()).unwrap();
    assert!(TopRowsFilter::of(&window, 0, count).is_none());
    let top = TopRowsFilter::of(&window, batches[0].num_columns(), count).unwrap();
    let context = context(batches[0].num_rows(), memory_bytes);
    let kept = all(top.run(stream_of(batches.to_vec()), 0, &context, &ExecutionPlanMetricsSet::new())).await.unwrap();
    assert_eq!(context.memory_pool().reserved(), 0);
    kept
}

#[tokio::test]
async fn pruning_keeps_the_top_rows() {
    let rankings = select(vec!["row_number()", "rank()", "dense_rank()"]);
    let orders = select(vec!["i", "d DESC", "i DESC NULLS LAST, d", "f DESC, i", "t", "t DESC, i"]);
    let sizes = (1..7usize, 2..12usize, select(vec![8_000usize, 1 << 30]));
    let mut dropped = 0;
    for (seeds, ranking, partition, order, sizes) in cases(100, (vec(any::<u64>(), 2..150), rankings, select(PARTITIONS), orders, sizes)) {
        // Within a partition, its own key orders nothing.
        if partition.ends_with(&order[..1]) {
            continue;
        }
        let (count, batch_rows, memory_bytes) = sizes;
        let batches = table(&seeds, batch_rows);
        let kept = pruned(&batches, &format!("{ranking} OVER ({partition} ORDER BY {order})"), count, memory_bytes).await;
        dropped += seeds.len() - kept.num_rows();
        // Quire's sort keeps ties in input order.
        let ties = if ranking == "row_number()" { ", id" } else { "" };
        let call = format!("{ranking} OVER ({partition} ORDER BY {order}{ties})");
        let sql = format!("SELECT * FROM (SELECT id, {call} AS n FROM r) WHERE n <= {count} ORDER BY id");
        assert_eq!(theirs(&plan(&[kept], &sql).await).await, theirs(&plan(&batches, &sql).await).await, "{sql}");
    }
    assert!(dropped > 500, "{dropped}");
}

#[tokio::test]
async fn pruning_keeps_keys_that_only_begin_alike() {
    let texts: ArrayRef = Arc::new(StringViewArray::from_iter_values(["c", "b", "a"].map(|end| "x".repeat(200) + end)));
    let batch = RecordBatch::try_from_iter([("t", texts)]).unwrap();
    assert_eq!(pruned(&[batch], "row_number() OVER (ORDER BY t)", 1, 1 << 30).await.num_rows(), 3);
}

/// Prunes pairs of a group and a value for the two least values of each group.
async fn pruned_pairs(pairs: &[(i64, i64)]) -> Vec<(i64, i64)> {
    let batch = |pairs: &[(i64, i64)]| {
        let groups: ArrayRef = Arc::new(Int64Array::from_iter_values(pairs.iter().map(|pair| pair.0)));
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(pairs.iter().map(|pair| pair.1)));
        RecordBatch::try_from_iter([("g", groups), ("v", values)]).unwrap()
    };
    let batches: Vec<RecordBatch> = pairs.chunks(8192).map(batch).collect();
    let kept = pruned(&batches, "rank() OVER (PARTITION BY g ORDER BY v)", 2, 1 << 30).await;
    let column = |at: usize| kept.column(at).as_primitive::<Int64Type>().values().to_vec();
    column(0).into_iter().zip(column(1)).collect()
}

#[tokio::test]
async fn pruning_waits_for_many_groups_to_fill() {
    const GROUPS: usize = 200_000;
    let pair = |seed: u64| {
        let bits = (seed ^ (seed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (((bits >> 32) as usize % GROUPS) as i64, i64::from(bits as u32))
    };
    let least_two = |pairs: &[(i64, i64)]| {
        let mut least = vec![[i64::MAX; 2]; GROUPS];
        for &(group, value) in pairs {
            let [first, second] = least[group as usize];
            least[group as usize] = [first.min(value), second.min(first.max(value))];
        }
        least
    };
    let pairs: Vec<(i64, i64)> = seeds(8 * GROUPS as u64).into_iter().map(pair).collect();
    let kept = pruned_pairs(&pairs).await;
    assert!(kept.len() < pairs.len() * 2 / 3, "{}", kept.len());
    assert!(least_two(&kept) == least_two(&pairs));
}

#[tokio::test]
async fn pruning_stops_if_groups_are_small_or_rows_come_in_the_worst_order() {
    let small_groups: Vec<(i64, i64)> = (0..400_000).map(|row| (row / 2, row)).collect();
    let worst_order: Vec<(i64, i64)> = (0..100_000).map(|row| (row % 10_000, -row)).collect();
    for mut pairs in [small_groups, worst_order] {
        // Only pruning that has stopped keeps this row.
        pairs.push((0, i64::MAX));
        assert_eq!(pruned_pairs(&pairs).await.len(), pairs.len());
    }
}
