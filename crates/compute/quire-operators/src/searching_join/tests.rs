//! A searching join gives the rows of the nested loop that it stands for.
#![allow(clippy::unwrap_used)]

use arrow::array::{ArrayRef, Int32Array};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use arrow::util::display::array_value_to_string;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, col, lit};
use datafusion::physical_plan::collect;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::prelude::{SessionConfig, SessionContext};
use proptest::prelude::*;
use quire_functions::functions::{RANGE_CONTAINS, RANGE_OVERLAPS, operator_call};

use super::*;

type Row = (Option<i32>, Option<i32>);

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

/// Returns the join conditions to test. The left side has `a` and `b`, the right side `x` and `y`.
fn conditions() -> Vec<Expr> {
    let [a, b, x, y] = ["a", "b", "x", "y"].map(|name| move || col(name));
    // A length of 0 gives an empty range, and a NULL an infinite bound.
    let range = |start: Expr, length: Expr| operator_call("int4range", vec![start.clone(), start + length % lit(6)]);
    vec![
        a().lt(y()).and(x().lt_eq(b())),
        a().lt_eq(x()).and(b().gt(y())).and((a() + lit(4)).gt_eq(x() - lit(1))).and((b() - lit(20)).lt(y())),
        a().lt(x()).and(b().gt(y() + lit(20))).or(a().eq(y())),
        operator_call(RANGE_OVERLAPS, vec![range(a(), b()), range(x(), y())]),
        operator_call(RANGE_CONTAINS, vec![range(a(), b()), range(x(), y())]),
        operator_call(RANGE_CONTAINS, vec![range(x(), y()), a()]),
        a().gt(x()).and(a().lt_eq(y())),
        x().gt_eq(a()).and((a() + lit(3)).gt(x())).and(b().not_eq(y())),
        a().eq(x()).or(a().eq(y())).or(b().eq(x()).and(a().lt(y()))),
        a().gt(x() - lit(9)).and(a().lt(x() + lit(9))).and(b().gt_eq(y())).and(b().lt_eq(y() + lit(1))),
        a().eq(x()).and(b().eq(y())).is_not_false(),
    ]
}

/// Returns conditions that leave most pairs, which only a join that asks for a partner takes on.
fn loose_conditions() -> Vec<Expr> {
    let [a, b, x, y] = ["a", "b", "x", "y"].map(|name| move || col(name));
    vec![
        a().lt(x()),
        a().gt_eq(x() + lit(30)),
        a().lt(x()).and(b().lt_eq(y())),
        a().lt(x()).is_not_true(),
        a().gt_eq(x()).is_not_true(),
        a().gt(x()).is_not_false(),
        a().eq(x()).is_not_true(),
        a().not_eq(x()),
        (a() + x()).eq(y() + lit(35)),
    ]
}

/// Builds a join input that spreads the rows over partitions, in batches of 7 rows.
fn side(names: [&str; 2], rows: &[Row], partitions: usize) -> Arc<dyn ExecutionPlan> {
    let schema = Arc::new(Schema::new(names.map(|name| Field::new(name, DataType::Int32, true)).to_vec()));
    let mut batches = vec![vec![]; partitions];
    for (at, rows) in rows.chunks(7).enumerate() {
        let (one, other): (Vec<_>, Vec<_>) = rows.iter().copied().unzip();
        let columns = [one, other].map(|values| Arc::new(Int32Array::from(values)) as ArrayRef);
        batches[at % partitions].push(RecordBatch::try_new(schema.clone(), columns.to_vec()).unwrap());
    }
    MemorySourceConfig::try_new_exec(&batches, schema, None).unwrap()
}

fn nested(left: &[Row], right: &[Row], condition: Expr, kind: JoinType) -> Arc<dyn ExecutionPlan> {
    let (left, right) = (side(["a", "b"], left, 1), side(["x", "y"], right, 3));
    let both = Schema::try_merge([left.schema().as_ref().clone(), right.schema().as_ref().clone()]).unwrap();
    let condition = SessionContext::new().create_physical_expr(condition, &both.clone().try_into().unwrap()).unwrap();
    let filter = JoinFilter::new(condition, JoinFilter::build_column_indices(vec![0, 1], vec![0, 1]), Arc::new(both));
    Arc::new(NestedLoopJoinExec::try_new(left, right, Some(filter), &kind, None).unwrap())
}

async fn rows_of(plan: Arc<dyn ExecutionPlan>) -> Vec<Vec<String>> {
    let context = SessionContext::new_with_config(SessionConfig::new().with_batch_size(16)).task_ctx();
    let mut rows = vec![];
    for batch in collect(plan, context).await.unwrap() {
        rows.extend((0..batch.num_rows()).map(|row| batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect()));
    }
    rows.sort();
    rows
}

fn rows(most: usize) -> impl Strategy<Value = Vec<Row>> {
    let value = || prop::option::weighted(0.9, 0..40);
    prop::collection::vec((value(), value()), 0..most)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: proptest::test_runner::RngSeed::Fixed(22), ..ProptestConfig::default() })]

    #[test]
    fn every_kind_gives_the_rows_of_the_loop(left in rows(4 * FEW_ROWS_MAX), right in rows(200)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for (condition, kind) in conditions().iter().flat_map(|condition| KINDS.map(|kind| (condition, kind))) {
            let join = || nested(&left, &right, condition.clone(), kind);
            let searching = of(&join()).expect("the condition tells where to look");
            prop_assert_eq!(runtime.block_on(rows_of(searching)), runtime.block_on(rows_of(join())), "{} ON {}", kind, condition);
        }
    }

    #[test]
    fn asking_for_a_partner_gives_the_rows_of_the_loop(left in rows(4 * FEW_ROWS_MAX), right in rows(200)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for condition in loose_conditions() {
            for kind in KINDS.into_iter().filter(|kind| tested_side(*kind).is_some()) {
                let join = || nested(&left, &right, condition.clone(), kind);
                let searching = of(&join()).expect("one partner is enough");
                prop_assert_eq!(runtime.block_on(rows_of(searching)), runtime.block_on(rows_of(join())), "{} ON {}", kind, condition);
            }
        }
    }
}

#[test]
fn rows_with_a_partner_are_not_visited_again_and_again() {
    let skips = skips::Skips::new(10_000);
    let visits = std::cell::Cell::new(0);
    let is_open = |position: usize| {
        visits.set(visits.get() + 1);
        position == 7000
    };
    for first in 0..5000 {
        assert_eq!(skips.open_among(first..10_000, is_open).collect::<Vec<_>>(), [7000]);
    }
    assert!(visits.get() < 500_000, "{} visits", visits.get());
}

#[test]
fn short_intervals_have_few_candidates_beside_a_long_one() {
    let rows: Vec<Row> = (0..5000).map(|at| (Some(10 * at), Some(if at == 0 { i32::MAX } else { 10 * at + 5 }))).collect();
    // The first inequality holds for all pairs.
    let condition = (col("a") + lit(1)).gt(col("x") - lit(100_000)).and(col("a").lt(col("y"))).and(col("x").lt(col("b")));
    let join = nested(&[], &[], condition, JoinType::Inner);
    let join = join.downcast_ref::<NestedLoopJoinExec>().unwrap();
    let search = Search::of(join.filter().unwrap(), [join.left(), join.right()], None).unwrap();
    let (starts, ends): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
    let columns = [starts, ends].map(|values| Arc::new(Int32Array::from(values)) as ArrayRef);
    let batch = |side: &Arc<dyn ExecutionPlan>| RecordBatch::try_new(side.schema(), columns.to_vec()).unwrap();
    let (mut finder, mut found) = (search.finder(search.sort(&batch(join.left())), &batch(join.right())), vec![]);
    for row in 1..5000 {
        assert_eq!(finder.find(row, |_| true, &mut found), 2);
        assert_eq!(found, [0, row as u32]);
    }
}

#[test]
fn a_condition_that_leaves_most_pairs_stays_a_loop() {
    let one_sided = col("a").lt(col("x"));
    for condition in [one_sided.clone(), one_sided.or(col("b").eq(col("y"))), (col("a") + col("x")).eq(col("y"))] {
        assert!(of(&nested(&[], &[], condition.clone(), JoinType::Inner)).is_none(), "{condition}");
    }
}
