#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Int32Array, Int64Array, StringViewArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use arrow::util::display::array_value_to_string;
use datafusion::common::Result;
use datafusion::datasource::MemTable;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::FairSpillPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, collect_partitioned, displayable};
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::TryStreamExt;
use proptest::prelude::*;
use quire_functions::functions::array_agg_once;
use quire_test_sql::TestSql;

use super::table::{Table, hashes};
use super::{GroupingOptions, with_groupings};

type Row = (Option<i32>, Option<String>, Option<i64>);

const OPTIONS: GroupingOptions = GroupingOptions { direct: true, hashed: true, narrow: true, packed_rows };

const QUERIES: [&str; 18] = [
    "SELECT count(*), sum(arrow_cast(k, 'Float64')), min(s), max(coalesce(s, 'b')), min(coalesce(n, 1.5)), max(v) FROM t",
    "SELECT coalesce(s, 'a long constant text'), max(coalesce(v, 7)), min(CASE WHEN k > 3 THEN coalesce(v, 0) END) FROM t GROUP BY 1",
    "SELECT k, count(*), count(v), sum(n), max(s), sum(k) FILTER (WHERE v > 0) FROM t GROUP BY k",
    "SELECT s, k % 3, min(v), sum(n * (1 - k)), count(n + 1) FILTER (WHERE k < 5) FROM t GROUP BY 1, 2",
    "SELECT upper(s), nullif(s, 'a'), sum(length(s)), sum(CASE WHEN s = 'a' THEN n * 2 END) FROM t GROUP BY 1, 2",
    "SELECT DISTINCT v, n, k > 3, arrow_cast(s, 'Utf8'), arrow_cast(arrow_cast(s, 'Utf8'), 'LargeBinary') FROM t",
    "SELECT nullif(k % 2, 0), nullif(k % 3, 0), count(DISTINCT s) FROM t GROUP BY 1, 2",
    "SELECT count(*), count(s), sum(k + 1), sum(n * k + 2), sum(CASE WHEN v > 0 THEN k ELSE 7 END), sum(v::numeric(25, 1)) FROM t",
    "SELECT s, count(DISTINCT k), count(DISTINCT v) FILTER (WHERE k > 0), count(k) FROM t GROUP BY s",
    "SELECT k, sum(n * 100000000000), sum(n) FROM t GROUP BY k",
    "SELECT arrow_cast(k % 2, 'Float64') * arrow_cast(k % 3, 'Float64'), arrow_cast(v, 'Float32'), count(*) FROM t GROUP BY 1, 2",
    "SELECT s, array_agg(s), array_agg(length(s)), string_agg(s, ',') FROM t GROUP BY s",
    "SELECT k, median(n), median(n) FILTER (WHERE v > 0), count(*) FROM t GROUP BY k",
    "SELECT median(n), median(n) FILTER (WHERE k > 0), count(*), max(s), count(DISTINCT k) FROM t",
    "SELECT s, k, v, count(*), sum(n), min(k) FROM t GROUP BY ROLLUP (s, k, v)",
    "SELECT s, k, sum(n), grouping(s, k) FROM t GROUP BY GROUPING SETS ((s), (k), (k), (), (k, s))",
    "SELECT k, count(*), sum(n), max(v) FROM (SELECT * FROM t ORDER BY k LIMIT 999) GROUP BY k",
    "SELECT k, v, count(s) FROM (SELECT * FROM t ORDER BY v, k LIMIT 999) GROUP BY k, v",
];

/// Queries for the most frequent groups. Their orders have no ties.
const TOP_QUERIES: [&str; 4] = [
    "SELECT s, count(*) AS c FROM t GROUP BY s ORDER BY c DESC, s LIMIT 3",
    "SELECT max(s), sum(n), count(v) AS c, k FROM t GROUP BY k ORDER BY c DESC, k LIMIT 3",
    "SELECT k, s, count(*) FILTER (WHERE v > 0) AS c, count(*) FROM t GROUP BY k, s ORDER BY c DESC, k, s LIMIT 1",
    "SELECT s, count(DISTINCT k) AS c FROM t GROUP BY s ORDER BY c DESC, s LIMIT 4",
];

/// Queries that need other groups than the most frequent.
const OTHER_TOP_QUERIES: [&str; 4] = [
    "SELECT k, count(*) AS c FROM t GROUP BY k ORDER BY c, k LIMIT 2",
    "SELECT k, count(*) AS c FROM t GROUP BY k HAVING count(*) < 4 ORDER BY c DESC, k LIMIT 2",
    "SELECT k, count(*) % 3 AS c FROM t GROUP BY k ORDER BY c DESC, k LIMIT 2",
    "SELECT k, count(*), sum(k) AS c FROM t GROUP BY k ORDER BY c DESC, k LIMIT 2",
];

/// Returns a leaf plan's output as a stream in which the batches with an odd number of rows are packed into narrower integers or
/// dictionaries.
fn packed_rows(plan: &dyn ExecutionPlan, partition: usize) -> Option<Result<SendableRecordBatchStream>> {
    let pack = |column: &ArrayRef| match column.data_type() {
        _ if column.len().is_multiple_of(2) || column.null_count() == column.len() => column.clone(),
        DataType::Utf8View => cast(column, &DataType::Dictionary(Box::new(DataType::UInt16), Box::new(DataType::Utf8View))).unwrap(),
        _ => quire_segment::pack(column.clone()),
    };
    let rows = plan.children().is_empty().then(|| plan.execute(partition, Arc::default()).unwrap())?;
    let rows = rows.map_ok(move |batch| RecordBatch::try_from_iter(batch.columns().iter().map(|column| ("", pack(column)))).unwrap());
    Some(Ok(Box::pin(RecordBatchStreamAdapter::new(plan.schema(), rows))))
}

fn session(rows: &[Row], partitions: usize, batch_rows: usize, memory: usize) -> SessionContext {
    let numerics = rows.iter().map(|row| row.2.map(i128::from)).collect::<Decimal128Array>().with_precision_and_scale(19, 2).unwrap();
    let batch = RecordBatch::try_from_iter([
        ("k", Arc::new(rows.iter().map(|row| row.0).collect::<Int32Array>()) as ArrayRef),
        ("s", Arc::new(rows.iter().map(|row| row.1.as_deref()).collect::<StringViewArray>())),
        ("v", Arc::new(rows.iter().map(|row| row.2).collect::<Int64Array>())),
        ("n", Arc::new(numerics)),
    ])
    .unwrap();
    let mut parts = vec![vec![]; partitions];
    for (number, start) in (0..rows.len()).step_by(batch_rows).enumerate() {
        parts[number % partitions].push(batch.slice(start, batch_rows.min(rows.len() - start)));
    }
    let config = SessionConfig::new().with_batch_size(batch_rows).with_target_partitions(partitions).with_repartition_file_scans(false);
    // The pool is fair, as the engine's is. In a greedy one, a partition may take the memory that another needs in order to spill.
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(FairSpillPool::new(memory)));
    let session = SessionContext::new_with_config_rt(config, runtime.build_arc().unwrap());
    session.register_udaf(Arc::unwrap_or_clone(array_agg_once()));
    session.register_table("t", Arc::new(MemTable::try_new(batch.schema(), parts).unwrap())).unwrap();
    session
}

/// Runs a query, and returns the sorted rows of each partition and the executed plan.
fn answer(session: &SessionContext, query: &str, is_ours: bool) -> (Vec<Vec<Vec<String>>>, Arc<dyn ExecutionPlan>) {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let plan = Box::pin(session.query(query).unwrap().create_physical_plan()).await.unwrap();
        let plan = if is_ours { with_groupings(plan, OPTIONS).unwrap() } else { plan };
        let sorted = |batches: Vec<RecordBatch>| {
            let row = |batch: &RecordBatch, row| {
                batch
                    .columns()
                    .iter()
                    .map(|column| format!("{} {}", column.is_null(row), array_value_to_string(column, row).unwrap()))
                    .collect()
            };
            let mut rows: Vec<Vec<String>> = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |at| row(batch, at))).collect();
            rows.sort();
            rows
        };
        (collect_partitioned(plan.clone(), session.task_ctx()).await.unwrap().into_iter().map(sorted).collect(), plan)
    })
}

fn rows() -> impl Strategy<Value = Vec<Row>> {
    let rows = |(present, keys, shift): (f64, i32, u32)| {
        let (key, text) = (prop::option::weighted(present, -3..keys), prop::option::weighted(present, "(a long beginning)?[ab]{0,3}"));
        let row = (key, text, prop::option::weighted(present, any::<i64>().prop_map(move |value| value >> shift)));
        prop_oneof![1 => Just(vec![]), 9 => prop::collection::vec(row, 0..250)]
    };
    (prop::sample::select(vec![0.5, 0.9999]), 1..200, prop::sample::select(vec![0, 5, 40, 62])).prop_flat_map(rows)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn each_partition_has_the_groups_of_datafusion(rows in rows(), partitions in 1..4_usize, batch_rows in prop_oneof![1..4_usize, 4..99_usize]) {
        let session = session(&rows, partitions, batch_rows, 1 << 30);
        for query in QUERIES.into_iter().chain(TOP_QUERIES).chain(OTHER_TOP_QUERIES) {
            prop_assert_eq!(answer(&session, query, true).0, answer(&session, query, false).0, "{}", query);
        }
    }
}

/// The least memory holds the empty tables of two partitions.
#[test]
fn the_groups_are_the_same_with_little_memory() {
    let mut spills = 0;
    for (rows, partitions, memory) in crate::sort::tests::cases(24, (rows(), 1..3_usize, 220_000..300_000_usize)) {
        let small = session(&rows, partitions, 2, memory);
        let large = session(&rows, partitions, 2, 1 << 30);
        for query in QUERIES.into_iter().filter(|query| query.contains("GROUP BY") && !query.contains("ORDER BY")) {
            let (groups, plan) = answer(&small, query, true);
            assert_eq!(groups, answer(&large, query, false).0, "{query}");
            spills += count_spills(plan.as_ref());
        }
    }
    assert!(spills > 0);
}

/// The medians' groups do not fit, and neither do all groups of the arrays together.
#[test]
fn gathered_values_are_the_same_with_little_memory() {
    for (count, partitions, memory) in crate::sort::tests::cases(6, (20_000..30_000_i32, 1..3_usize, 250_000..500_000_usize)) {
        let value = |row: i32| (row % 11 != 0).then_some(i64::from(row) * 7919 % 10_007);
        let rows: Vec<Row> = (0..count).map(|row| (Some(row), Some(format!("{:40}", row % 5000)), value(row))).collect();
        let small = session(&rows, partitions, 256, memory);
        let large = session(&rows, partitions, 256, 1 << 30);
        for query in [
            "SELECT median(n), median(n) FILTER (WHERE k > 999), count(*), max(s) FROM t",
            "SELECT CASE WHEN k % 9 = 0 THEN k ELSE nullif(k % 2, 0) END, sum(v), median(n) FROM t GROUP BY 1",
            "SELECT s, array_agg(s), string_agg(s, ',') FROM t GROUP BY s",
            "SELECT k % 3000, quire_array_agg_once(s ORDER BY v DESC, k) FROM t GROUP BY 1",
        ] {
            let (groups, plan) = answer(&small, query, true);
            assert!(groups == answer(&large, query, false).0, "{query}");
            assert!(count_spills(plan.as_ref()) > 0, "{query}");
        }
    }
}

fn count_spills(plan: &dyn ExecutionPlan) -> usize {
    let own = if plan.name() == "GroupingExec" { plan.metrics().and_then(|metrics| metrics.spill_count()) } else { None };
    own.unwrap_or(0) + plan.children().iter().map(|input| count_spills(input.as_ref())).sum::<usize>()
}

#[test]
fn the_queries_use_our_operator() {
    let rows: Vec<Row> = (0..9).map(|row| (Some(row), Some(row.to_string()), None)).collect();
    for query in QUERIES {
        let (partitions, by) = if query.contains("ORDER BY") || !query.contains("GROUP BY") && query.contains("sum") {
            (1, "by=runs")
        } else {
            (2, "by=hash")
        };
        let shown = displayable(answer(&session(&rows, partitions, 2, 1 << 30), query, true).1.as_ref()).indent(false).to_string();
        assert!(shown.contains(by) && !shown.contains("AggregateExec"), "{shown}");
    }
}

#[test]
fn groups_that_do_not_fit_in_memory_spill() {
    let rows: Vec<Row> = (0..30_000).map(|row| (Some(row % 20_000), Some(format!("{:40}", row % 20_000)), Some(row.into()))).collect();
    let query = "SELECT k, s, sum(v) FROM t GROUP BY k, s";
    // With the least memory, buckets are divided again.
    for (partitions, memory) in [(1, 3 << 20), (2, 3 << 20), (1, 60_000)] {
        let small = session(&rows, partitions, 256, memory);
        let (groups, plan) = answer(&small, query, true);
        assert!(groups == answer(&session(&rows, partitions, 256, 1 << 30), query, false).0);
        assert!(plan.metrics().unwrap().spilled_rows() > Some(0));
        assert_eq!(small.runtime_env().memory_pool.reserved(), 0);
    }
}

#[test]
fn only_frequent_groups_are_merged_for_the_highest_counts() {
    let text = |row: i32| format!("{:40}", if row % 3 == 0 { row % 7 } else { row });
    let rows: Vec<Row> = (0..30_000).map(|row| (Some(row), Some(text(row)), None)).collect();
    for partitions in [1, 2] {
        let (large, small) = (session(&rows, partitions, 256, 1 << 30), session(&rows, partitions, 256, 4 << 20));
        let (groups, mut plan) = answer(&large, TOP_QUERIES[0], true);
        assert_eq!(groups, answer(&large, TOP_QUERIES[0], false).0);
        assert_eq!(groups, answer(&small, TOP_QUERIES[0], true).0);
        while plan.name() != "GroupingExec" {
            let input = plan.children()[0].clone();
            plan = input;
        }
        assert!(plan.metrics().unwrap().output_rows().unwrap() < 1000);
    }
}

#[test]
fn many_long_keys_are_found_again() {
    let keys: ArrayRef = Arc::new(StringViewArray::from_iter_values((0..20_000).map(|key| format!("{key:width$}", width = key % 30))));
    // Many keys share a hash, so that their bytes decide.
    let hashes: Vec<u64> = (0..20_000_u64).map(|key| (key / 60 * 30 + key % 30).wrapping_mul(0xA24B_AED4_963E_E407)).collect();
    let (mut table, keys) = (Table::new(vec![DataType::Utf8View]), [keys]);
    let groups = table.find_or_insert(&keys, &hashes).unwrap();
    assert_eq!(table.find_or_insert(&keys, &hashes).unwrap(), groups);
    assert_eq!(table.len(), 20_000);
}

#[test]
fn a_few_new_keys_among_known_ones_get_their_own_groups() {
    let mut table = Table::new(vec![DataType::Utf8View]);
    let mut wanted = std::collections::BTreeMap::new();
    for batch in 0..20_u64 {
        let numbers: Vec<u64> = (0..999).map(|row| row * 7 % (300 + 11 * batch)).collect();
        let text = |key: &u64| (*key != 400).then(|| format!("{key:width$}", width = *key as usize % 30));
        let keys: ArrayRef = Arc::new(numbers.iter().map(text).collect::<StringViewArray>());
        // Some keys share a hash.
        let hashes: Vec<u64> = numbers.iter().map(|key| (key % 450).wrapping_mul(0xA24B_AED4_963E_E407)).collect();
        for (key, group) in numbers.iter().zip(table.find_or_insert(&[keys], &hashes).unwrap()) {
            assert_eq!(*wanted.entry(*key).or_insert(group), group);
        }
        assert_eq!(table.len(), wanted.len());
    }
}

#[test]
fn keys_are_kept_whether_few_or_many_arrive_together() {
    let text = |key: usize| (key != 700).then(|| format!("{key:width$}", width = key % 30));
    let keys: ArrayRef = Arc::new((0..3000).map(text).collect::<StringViewArray>());
    let mut table = Table::new(vec![DataType::Utf8View]);
    for end in [5, 20, 1000, 1020, 2990, 3000] {
        let known = [keys.slice(0, end)];
        table.find_or_insert(&known, &hashes(&known, end).unwrap()).unwrap();
        assert_eq!(table.len(), end);
    }
    let groups = table.find_or_insert(std::slice::from_ref(&keys), &hashes(std::slice::from_ref(&keys), 3000).unwrap()).unwrap();
    let stored = table.take().unwrap().0.remove(0);
    assert!(groups.iter().enumerate().all(|(row, group)| stored.slice(*group, 1).to_data() == keys.slice(row, 1).to_data()));
}

#[test]
fn keys_share_only_buffers_that_are_smaller_than_a_copy() {
    let texts = |count: u32| StringViewArray::from_iter_values((0..count).map(|key| format!("{key:40}"))).gc();
    for (count, is_shared) in [(10, true), (5000, false)] {
        let source = texts(count);
        let keys = arrow::compute::take(&source, &Int32Array::from_iter_values((0..2000).map(|row| row % 10)), None).unwrap();
        let mut table = Table::new(vec![DataType::Utf8View]);
        table.append(std::slice::from_ref(&keys), &[7; 2000]).unwrap();
        let stored = table.take().unwrap().0.remove(0);
        assert_eq!(stored.to_data(), keys.to_data());
        assert_eq!(stored.as_string_view().data_buffers()[0].ptr_eq(&source.data_buffers()[0]), is_shared);
    }
}

#[test]
fn equal_views_into_other_buffers_are_other_keys() {
    let texts =
        |ends: [&str; 2]| Arc::new(StringViewArray::from_iter_values(ends.map(|end| format!("a long beginning {end}")))) as ArrayRef;
    let (first, second, mut table) = (texts(["a", "b"]), texts(["c", "a"]), Table::new(vec![DataType::Utf8View]));
    for (keys, groups) in [(&first, [0, 1]), (&first, [0, 1]), (&second, [2, 0]), (&second, [2, 0]), (&first, [0, 1])] {
        assert_eq!(table.find_or_insert(std::slice::from_ref(keys), &[7; 2]).unwrap(), groups);
    }
}

#[test]
fn keys_with_one_hash_are_told_apart() {
    let keys: ArrayRef = Arc::new(Int32Array::from(vec![Some(0), None, Some(5), None, Some(5), Some(0)]));
    assert_eq!(Table::new(vec![DataType::Int32]).find_or_insert(&[keys], &[7; 6]).unwrap(), [0, 1, 2, 1, 2, 0]);
}

#[test]
fn rows_that_repeat_their_keys_join_their_groups() {
    let text = |row: i32| if row % 9 == 0 { format!("{:20}", row % 200) } else { String::new() };
    let rows: Vec<Row> = (0..3000).map(|row| (Some(row / 7), Some(text(row)), Some(i64::from(row / 11 % 50) << 40))).collect();
    for batch_rows in [2, 64, 65, 130, 1000] {
        let session = session(&rows, 2, batch_rows, 1 << 30);
        for keys in ["s", "v", "v, s"] {
            let query = format!("SELECT {keys}, count(*), sum(k) FROM t GROUP BY {keys}");
            assert_eq!(answer(&session, &query, true).0, answer(&session, &query, false).0, "{query}");
        }
    }
}

#[test]
fn groups_that_become_frequent_late_are_counted_in_full() {
    // Small tables begin with the first frequent groups, and end when the rows without any have made those rare.
    let text = |row: i32| match row {
        ..12_000 if row % 4 == 0 => format!("{:60}", row % 7),
        50_000.. if row % 2 == 0 => format!("{:60}", row % 3 + 11_001),
        _ => format!("{row:60}"),
    };
    let rows: Vec<Row> = (0..60_000).map(|row| (Some(row % 5), (row % 1000 != 1).then(|| text(row)), Some(row.into()))).collect();
    let query = "SELECT s, count(*) AS c, sum(v), max(k) FROM t GROUP BY s ORDER BY c DESC, s LIMIT 5";
    for partitions in [1, 2] {
        let session = session(&rows, partitions, 256, 1 << 30);
        assert_eq!(answer(&session, query, true).0, answer(&session, query, false).0);
        assert_eq!(session.runtime_env().memory_pool.reserved(), 0);
    }
}

#[test]
fn a_limit_without_an_order_returns_whole_groups() {
    let text = |key: i32| (key % 10 != 0).then(|| format!("{key:20}"));
    let rows: Vec<Row> = (0..30_000).map(|row| (Some(row % 7001), text(row % 7001), Some(row.into()))).collect();
    let query = "SELECT k, s, count(*), sum(v) FROM t GROUP BY k, s";
    for partitions in [1, 2, 3] {
        let session = session(&rows, partitions, 64, 1 << 30);
        let all = answer(&session, query, false).0.concat();
        for (limit, count) in [(1, 1), (50, 50), (7000, 7000), (8000, 7001)] {
            let some = answer(&session, &format!("{query} LIMIT {limit}"), true).0.concat();
            let known = std::collections::BTreeSet::from_iter(&all);
            assert_eq!(some.len(), count);
            assert!(some.iter().all(|group| known.contains(&group)));
        }
    }
}
