//! The hash join beside DataFusion's.
#![allow(clippy::unwrap_used)]

use arrow::array::{Int32Array, Int64Array, StringViewArray};
use arrow::datatypes::DataType;
use arrow::util::display::array_value_to_string;
use datafusion::common::JoinSide;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, col, lit};
use datafusion::physical_plan::Partitioning;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExecBuilder;
use datafusion::physical_plan::repartition::RepartitionExec;
use futures::future::try_join_all;
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::any;
use proptest::sample::select;

use super::*;
use crate::sort::tests::{all, cases, context};

const PARTITIONS: usize = 3;
const KINDS: [JoinType; 10] = [
    JoinType::Inner,
    JoinType::Left,
    JoinType::Right,
    JoinType::Full,
    JoinType::LeftSemi,
    JoinType::RightSemi,
    JoinType::LeftAnti,
    JoinType::RightAnti,
    JoinType::LeftMark,
    JoinType::RightMark,
];

/// A test row: the first key, the second key, and the value that the join's filter compares.
type Row = (Option<i64>, Option<i64>, Option<i32>);

#[derive(Clone, Copy, Debug)]
struct Shape {
    kind: JoinType,
    keys: usize,
    has_filter: bool,
    is_partitioned: bool,
    has_columns: bool,
    /// The type to which the first key is cast.
    cast: Option<&'static DataType>,
    equality: NullEquality,
    is_not_in: bool,
    memory_bytes: usize,
}

const PLAIN: Shape = Shape {
    kind: JoinType::Inner,
    keys: 1,
    has_filter: false,
    is_partitioned: false,
    has_columns: true,
    cast: None,
    equality: NullEquality::NullEqualsNothing,
    is_not_in: false,
    memory_bytes: 1 << 30,
};
static CASTS: [DataType; 3] = [DataType::Utf8View, DataType::Float64, DataType::Decimal128(30, 2)];

/// Builds a join input that spreads the rows over partitions, in batches of 23 rows. The column `id` numbers the rows.
fn side(rows: &[Row], partitions: usize) -> Arc<dyn ExecutionPlan> {
    let batch = |first: usize, rows: &[Row]| {
        let columns: [(&str, ArrayRef); 4] = [
            ("a", Arc::new(Int64Array::from_iter(rows.iter().map(|row| row.0)))),
            ("b", Arc::new(Int64Array::from_iter(rows.iter().map(|row| row.1)))),
            ("v", Arc::new(Int32Array::from_iter(rows.iter().map(|row| row.2)))),
            ("id", Arc::new(StringViewArray::from_iter_values((first..first + rows.len()).map(|id| format!("{id:020}"))))),
        ];
        RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true))).unwrap()
    };
    let mut batches = vec![vec![]; partitions];
    for (at, rows) in rows.chunks(23).enumerate() {
        batches[at % partitions].push(batch(at * 23, rows));
    }
    MemorySourceConfig::try_new_exec(&batches, batch(0, &[]).schema(), None).unwrap()
}

/// Builds DataFusion's join. Where the join's type allows, its runtime filter is applied to the right input.
fn operator(left: &[Row], right: &[Row], shape: Shape) -> HashJoinExec {
    let (mut left, mut right) = (side(left, 1), side(right, PARTITIONS));
    let schema = left.schema();
    let mut keys: Vec<_> = ["a", "b"][..shape.keys].iter().map(|name| col(name, &schema).unwrap()).collect();
    if let Some(data_type) = shape.cast {
        keys[0] = Arc::new(CastExpr::new(keys[0].clone(), data_type.clone(), None));
    }
    let runtime_filter = Arc::new(DynamicFilterPhysicalExpr::new(keys.clone(), lit(true)));
    if shape.is_partitioned {
        let hashed = |input| Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(keys.clone(), PARTITIONS)).unwrap());
        left = hashed(left);
        right = hashed(right);
    }
    right = Arc::new(FilterExec::try_new(runtime_filter.clone(), right).unwrap());
    let less = Arc::new(BinaryExpr::new(Arc::new(Column::new("v", 0)), Operator::Lt, Arc::new(Column::new("v", 1))));
    let compared = vec![ColumnIndex { index: 2, side: JoinSide::Left }, ColumnIndex { index: 2, side: JoinSide::Right }];
    let filter = JoinFilter::new(less, compared, Arc::new(schema.project(&[2, 2]).unwrap()));
    let join = HashJoinExecBuilder::new(left, right, keys.iter().map(|key| (key.clone(), key.clone())).collect(), shape.kind)
        .with_filter(shape.has_filter.then_some(filter))
        .with_null_equality(shape.equality)
        .with_null_aware(shape.is_not_in)
        .with_projection((!shape.has_columns).then(Vec::new))
        .with_partition_mode(if shape.is_partitioned { PartitionMode::Partitioned } else { PartitionMode::CollectLeft });
    let join = join.build().unwrap();
    // DataFusion gives no runtime filter to these joins, or not always.
    if shape.is_not_in || shape.equality == NullEquality::NullEqualsNull || matches!(shape.kind, JoinType::RightMark) {
        return join;
    }
    join.with_dynamic_filter_expr(runtime_filter).unwrap()
}

/// Runs all partitions of a join at once, and returns each one's rows as texts.
async fn rows_of(run: &dyn Fn(usize) -> Result<SendableRecordBatchStream>) -> Result<Vec<Vec<Vec<String>>>> {
    let streams = (0..PARTITIONS).map(run).collect::<Result<Vec<_>>>()?;
    let texts = |batch: &RecordBatch, row| batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap()).collect();
    let batches = try_join_all(streams.into_iter().map(all)).await?;
    Ok(batches.iter().map(|batch| (0..batch.num_rows()).map(|row| texts(batch, row)).collect()).collect())
}

/// Checks Quire's join against DataFusion's, and returns the number of rows.
async fn compare(left: &[Row], right: &[Row], shape: Shape, batch_rows: usize) -> usize {
    let theirs = operator(left, right, shape);
    let mut ours = HashJoin::of(&operator(left, right, shape)).unwrap().unwrap();
    let keeps_order = !ours.join.ends_with_build_rows() && !shape.is_partitioned;
    ours.join = Arc::new(Join { keeps_order, ..Join::clone(&ours.join) });
    let ample = context(batch_rows, 1 << 30);
    let mut expected = rows_of(&|partition| theirs.execute(partition, ample.clone())).await.unwrap().concat();
    let context = context(batch_rows, shape.memory_bytes);
    let found = rows_of(&|partition| ours.run(partition, context.clone(), batch_rows)).await.unwrap();
    if keeps_order {
        let id = |row: &Vec<String>| row.iter().rev().nth(usize::from(shape.kind == JoinType::RightMark)).cloned();
        assert!(found.iter().all(|rows| rows.is_sorted_by_key(id)), "{shape:?} keeps the order of the right input");
    }
    assert!(shape.is_partitioned || context.memory_pool().reserved() == 0, "{shape:?} keeps memory");
    assert!(shape.memory_bytes > 1 || left.is_empty() || ours.join.has_spilled.load(Ordering::Relaxed), "{shape:?} has not spilled");
    let mut found = found.concat();
    expected.sort();
    found.sort();
    assert_eq!(found, expected, "{shape:?}");
    assert_eq!(ours.metrics().output_rows(), Some(found.len()));
    found.len()
}

fn with_keys(keys: impl Iterator<Item = i64>) -> Vec<Row> {
    keys.map(|key| (Some(key), Some(key % 2), Some((key % 5) as i32))).collect()
}

#[tokio::test]
async fn every_kind_gives_datafusions_rows() {
    let rows = || vec((weighted(0.9, -20..20_i64), weighted(0.9, 0..2_i64), weighted(0.9, 0..5_i32)), 0..120);
    let shapes = (1..3_usize, any::<bool>(), any::<bool>(), select(vec![true, true, true, false]));
    let strategy = ((rows(), rows()), select(vec![1_i64, 1 << 40]), any::<bool>(), shapes, 1..100_usize);
    for ((mut left, mut right), step, is_unique, (keys, has_filter, is_partitioned, has_columns), batch_rows) in cases(100, strategy) {
        left.iter_mut().chain(&mut right).for_each(|row| row.0 = row.0.map(|key| key * step));
        if is_unique {
            left.sort_unstable();
            left.dedup_by_key(|row| row.0);
        }
        for kind in KINDS {
            compare(&left, &right, Shape { kind, keys, has_filter, is_partitioned, has_columns, ..PLAIN }, batch_rows).await;
        }
    }
}

#[tokio::test]
async fn many_keys_are_found_at_every_density() {
    for (step, copies, is_partitioned) in [(1, 1, true), (100, 1, false), (100, 2, false), (100, 2, true), (1 << 40, 2, false)] {
        let left = with_keys((0..1000 * copies).map(|row| (row % 1000 - 500) * step));
        let right = with_keys((-600..600).flat_map(|key| [key * step, key * step + 1]));
        for kind in KINDS {
            assert!(compare(&left, &right, Shape { kind, is_partitioned, ..PLAIN }, 64).await > 0 || kind == JoinType::LeftAnti);
        }
    }
}

#[tokio::test]
async fn null_keys_match_nothing_at_every_density() {
    // The value under a NULL is zero, which is below the first range of keys and within the second.
    for (step, lowest) in [(1, 1), (1, -500), (100, 1), (100, -500), (1 << 40, 1), (1 << 40, -500)] {
        let right = with_keys((lowest..lowest + 1000).map(|key| key * step));
        let mut left = right.clone();
        left.iter_mut().step_by(4).for_each(|row| row.0 = None);
        assert_eq!(compare(&left, &right, PLAIN, 64).await, 750);
    }
}

#[tokio::test]
async fn extreme_keys_and_empty_sides_are_joined() {
    let sides = [vec![], vec![(None, None, None)], with_keys([i64::MAX].into_iter()), with_keys([i64::MIN, 0, i64::MAX].into_iter())];
    for (left, right) in sides.iter().flat_map(|left| sides.iter().map(move |right| (left, right))) {
        for kind in KINDS {
            compare(left, right, Shape { kind, ..PLAIN }, 64).await;
        }
    }
}

#[tokio::test]
async fn different_keys_with_one_code_do_not_match() {
    let rows = [(Some(1), Some(0), None), (Some(0), Some(keys::MIXER), None)];
    assert_eq!(compare(&rows, &rows, Shape { keys: 2, ..PLAIN }, 64).await, 2);
    assert_eq!(compare(&rows[..1], &rows[1..], Shape { keys: 2, ..PLAIN }, 64).await, 0);
}

#[tokio::test]
async fn the_runtime_filter_drops_the_rows_without_a_match() {
    for (keys, is_partitioned) in [(10, false), (10, true), (1000, false), (1000, true)] {
        let join = operator(&with_keys((0..keys).map(|key| 2 * key)), &with_keys(0..3000), Shape { is_partitioned, ..PLAIN });
        let (ours, context) = (HashJoin::of(&join).unwrap().unwrap(), context(64, 1 << 30));
        rows_of(&|partition| ours.run(partition, context.clone(), 64)).await.unwrap();
        assert_eq!(join.right().metrics().unwrap().output_rows(), Some(keys as usize));
    }
}

#[tokio::test]
async fn the_bloom_filters_of_partitions_pass_every_match_and_few_other_rows() {
    let left = with_keys((0..30_000).map(|key| 3 * key));
    let join = operator(&left, &with_keys(0..9000), Shape { is_partitioned: true, keys: 2, ..PLAIN });
    let (ours, context) = (HashJoin::of(&join).unwrap().unwrap(), context(64, 1 << 30));
    assert_eq!(rows_of(&|partition| ours.run(partition, context.clone(), 64)).await.unwrap().concat().len(), 3000);
    assert!(join.right().metrics().unwrap().output_rows().unwrap() < 3600);
}

#[tokio::test]
async fn a_dropped_partition_does_not_block_the_others() {
    let rows = with_keys(0..100);
    let join = HashJoin::of(&operator(&rows, &rows, Shape { is_partitioned: true, ..PLAIN })).unwrap().unwrap();
    let mut streams: Vec<_> = (0..PARTITIONS).map(|partition| join.run(partition, context(64, 1 << 30), 64).unwrap()).collect();
    streams.truncate(1);
    assert!(all(streams.remove(0)).await.unwrap().num_rows() > 0);
}

#[tokio::test]
async fn every_kind_and_key_gives_datafusions_rows_with_any_memory() {
    let rows = || vec((weighted(0.9, -8..8_i64), weighted(0.9, 0..2_i64), weighted(0.9, 0..5_i32)), 0..100);
    let casts = proptest::option::of(select(CASTS.iter().collect::<Vec<_>>()));
    let equalities = select(vec![NullEquality::NullEqualsNothing, NullEquality::NullEqualsNull]);
    let shapes = (1..3_usize, any::<bool>(), any::<bool>(), casts, equalities, select(vec![1, 3000, 30_000, 1 << 30]));
    for (left, right, (keys, has_filter, is_partitioned, cast, equality, memory_bytes)) in cases(40, (rows(), rows(), shapes)) {
        // DataFusion's exchange would spill too.
        let memory_bytes = if is_partitioned { memory_bytes.max(30_000) } else { memory_bytes };
        for kind in KINDS {
            compare(&left, &right, Shape { kind, keys, has_filter, is_partitioned, cast, equality, memory_bytes, ..PLAIN }, 16).await;
        }
    }
}

/// Returns rows of which every other has the key 2, and a few have none.
fn skewed(count: i64) -> Vec<Row> {
    let key = |row: i64| if row % 2 == 0 { Some(2) } else { (row % 99 != 0).then_some(row) };
    (0..count).map(|row| (key(row), Some(0), Some((row % 5) as i32))).collect()
}

/// Runs a join with so much memory, and returns how many rows it has written to files.
async fn spilled_rows(left: &[Row], right: &[Row], memory_bytes: usize) -> usize {
    let join = HashJoin::of(&operator(left, right, PLAIN)).unwrap().unwrap();
    let context = context(64, memory_bytes);
    rows_of(&|partition| join.run(partition, context.clone(), 64)).await.unwrap();
    join.metrics().spilled_rows().unwrap()
}

#[tokio::test]
async fn a_frequent_key_swaps_roles_with_its_few_probe_rows() {
    let left = skewed(2000);
    let right = [with_keys(-50..300), with_keys(0..5), vec![(None, None, None)]].concat();
    for kind in KINDS {
        for has_filter in [false, true] {
            compare(&left, &right, Shape { kind, has_filter, memory_bytes: 100_000, ..PLAIN }, 64).await;
        }
        compare(&left, &[], Shape { kind, memory_bytes: 100_000, ..PLAIN }, 64).await;
    }
    let not_in = Shape { kind: JoinType::LeftAnti, is_not_in: true, memory_bytes: 100_000, ..PLAIN };
    assert!(compare(&left, &right[..350], not_in, 64).await > 0);
    assert!(spilled_rows(&left, &right, 100_000).await <= left.len() + right.len());
}

#[tokio::test]
async fn a_build_part_is_divided_once_for_all_partitions() {
    let rows = with_keys(0..10_000);
    assert!((20_001..45_000).contains(&spilled_rows(&rows, &rows, 20_000).await));
}

#[tokio::test]
async fn partitions_share_a_loaded_part_and_none_waits_for_another() {
    let rows = with_keys(0..10_000);
    let join = HashJoin::of(&operator(&rows, &rows, PLAIN)).unwrap().unwrap();
    let context = context(64, 100_000);
    let mut streams: Vec<_> = (0..PARTITIONS).map(|partition| join.run(partition, context.clone(), 64).unwrap()).collect();
    let mut found = 0;
    let mut reserved = vec![];
    for stream in &mut streams {
        found += stream.try_next().await.unwrap().unwrap().num_rows();
        reserved.push(context.memory_pool().reserved());
    }
    assert!(reserved[0] > 0 && reserved.iter().all(|bytes| *bytes == reserved[0]), "{reserved:?}");
    for stream in streams {
        found += all(stream).await.unwrap().num_rows();
    }
    assert_eq!(found, rows.len());
    assert_eq!(context.memory_pool().reserved(), 0);
}

#[tokio::test]
async fn not_in_sees_the_nulls_of_all_parts() {
    let with_null = |rows: &[Row]| [rows, &[(None, None, None)]].concat();
    let left = with_null(&with_keys(0..100));
    let right = with_keys(50..200);
    for memory_bytes in [1, 1 << 30] {
        let shape = Shape { kind: JoinType::LeftAnti, is_not_in: true, memory_bytes, ..PLAIN };
        assert_eq!(compare(&left, &right, shape, 64).await, 50);
        assert_eq!(compare(&left, &with_null(&right), shape, 64).await, 0);
        assert_eq!(compare(&left, &[], shape, 64).await, 101);
    }
}

/// All pairs would be ten billion.
#[tokio::test]
async fn a_join_that_asks_for_a_partner_stops_at_the_first() {
    let left: Vec<Row> = vec![(Some(1), None, Some(0)); 100_000];
    let right: Vec<Row> = vec![(Some(1), None, Some(1)); 100_000];
    for kind in [JoinType::LeftSemi, JoinType::RightSemi, JoinType::LeftMark, JoinType::RightMark] {
        let shape = Shape { kind, has_filter: true, has_columns: false, cast: Some(&CASTS[0]), ..PLAIN };
        let join = HashJoin::of(&operator(&left, &right, shape)).unwrap().unwrap();
        let context = context(8192, 1 << 30);
        assert_eq!(rows_of(&|partition| join.run(partition, context.clone(), 8192)).await.unwrap().concat().len(), 100_000);
    }
}

#[tokio::test]
async fn a_join_that_is_dropped_leaves_no_memory_and_no_file_although_its_plan_lives() {
    let rows = with_keys(0..10_000);
    for memory_bytes in [100_000, 1 << 30] {
        let join = HashJoin::of(&operator(&rows, &rows, PLAIN)).unwrap().unwrap();
        let context = context(64, memory_bytes);
        let mut streams: Vec<_> = (0..PARTITIONS).map(|partition| join.run(partition, context.clone(), 64).unwrap()).collect();
        assert!(streams[0].try_next().await.unwrap().is_some());
        assert_eq!(context.runtime_env().disk_manager.used_disk_space() > 0, memory_bytes == 100_000);
        drop(streams);
        assert_eq!(context.memory_pool().reserved(), 0);
        assert_eq!(context.runtime_env().disk_manager.used_disk_space(), 0);
    }
}
