//! Where eager aggregation and the rule for DISTINCT calls fire, and that they keep schema and rows for any data and any statistics.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Fields, Schema};
use arrow::util::pretty::pretty_format_batches;
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Constraint, Constraints, Result, ScalarValue, Statistics};
use datafusion::datasource::MemTable;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::collect;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::prelude::SessionContext;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use crate::OptimizerOptions;
use crate::fixture::{FixedStatistics, context, optimized, tpch};

/// The columns of each test table besides its primary key `k`: two integers, a numeric, a text and a float. Each name is prefixed with the
/// table's.
const COLUMNS: [(&str, DataType); 5] =
    [("a", DataType::Int64), ("b", DataType::Int64), ("n", DataType::Decimal128(7, 2)), ("t", DataType::Utf8), ("x", DataType::Float64)];
const TABLES: [&str; 3] = ["f", "d", "e"];

type Row = [Option<i64>; 5];

/// The statistics claimed for a table: its rows, and the distinct values of each non-key column.
type Claim = (usize, usize);

/// The claimed statistics of a star schema: a fact table and two dimensions.
const STAR: [Claim; 3] = [(10_000_000, 20), (20, 20), (20, 20)];

fn session(tables: &[Vec<Row>; 3], claims: [Claim; 3], eager_aggregation: bool) -> Result<SessionContext> {
    let mut known = FixedStatistics::default();
    for (table, (rows, distinct)) in TABLES.into_iter().zip(claims) {
        let column = |distinct: usize| ColumnStatistics::new_unknown().with_distinct_count(Precision::Inexact(distinct.min(rows)));
        let bound = |value: usize| Precision::Inexact(ScalarValue::Int64(Some(value as i64)));
        let integer = |distinct: usize| ColumnStatistics { min_value: bound(0), max_value: bound(distinct), ..column(distinct) };
        let column_statistics = [[rows, distinct, distinct].map(integer), [distinct; 3].map(column)].concat();
        let statistics = Statistics { num_rows: Precision::Inexact(rows), total_byte_size: Precision::Absent, column_statistics };
        known.0.insert(format!("{table}k"), Arc::new(statistics));
    }
    let session = context(Arc::new(known), true);
    let options = OptimizerOptions { eager_aggregation, ..OptimizerOptions::default() };
    session.state_ref().write().config_mut().options_mut().extensions.insert(options);
    for (table, rows) in TABLES.into_iter().zip(tables) {
        let mut fields = vec![Field::new(format!("{table}k"), DataType::Int64, false)];
        let mut columns: Vec<ArrayRef> = vec![Arc::new(Int64Array::from_iter_values(0..rows.len() as i64))];
        for (index, (name, ty)) in COLUMNS.into_iter().enumerate() {
            columns.push(cast(&rows.iter().map(|row| row[index]).collect::<Int64Array>(), &ty)?);
            fields.push(Field::new(format!("{table}{name}"), ty, true));
        }
        let batch = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;
        let key = Constraints::new_unverified(vec![Constraint::PrimaryKey(vec![0])]);
        session.register_table(table, Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?.with_constraints(key)))?;
    }
    Ok(session)
}

/// Runs a plan, and returns its result's fields and sorted rows.
async fn answer(session: &SessionContext, plan: &LogicalPlan) -> Result<(Fields, Vec<String>)> {
    let operators = DefaultPhysicalPlanner::default().create_physical_plan(plan, &session.state()).await?;
    let fields = operators.schema().fields().clone();
    let text = pretty_format_batches(&collect(operators, session.task_ctx()).await?)?.to_string();
    let mut rows: Vec<String> = text.lines().filter(|line| line.starts_with('|')).skip(1).map(str::to_string).collect();
    rows.sort();
    Ok((fields, rows))
}

fn aggregates(plan: &LogicalPlan) -> usize {
    plan.to_string().matches("Aggregate:").count()
}

/// Checks that each query has the same result with and without eager aggregation. For a [`STAR`], a rule must fire and leave `expected`
/// aggregates.
async fn compare(queries: &[&str], tables: &[Vec<Row>; 3], claims: [Claim; 3], expected: usize) -> Result<()> {
    let [plain, star, any] = [session(tables, STAR, false)?, session(tables, STAR, true)?, session(tables, claims, true)?];
    for query in queries {
        let (before, after) = (optimized(&plain, query).await, optimized(&star, query).await);
        assert!(after != before && aggregates(&after) == expected, "{query}\n{after}");
        let twice = any.state().optimize(&optimized(&any, query).await)?;
        let right = answer(&plain, &before).await?;
        assert_eq!(answer(&star, &after).await?, right, "{query}\n{after}");
        assert_eq!(answer(&any, &twice).await?.1, right.1, "{query}\n{twice}");
    }
    Ok(())
}

fn check(expected: usize, queries: &[&str]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let rows = || prop::collection::vec(prop::array::uniform5(prop::option::weighted(0.8, 0_i64..4)), 0..16);
    let count = || prop::sample::select(vec![3_usize, 100, 50_000, 2_000_000]);
    let claim = || (count(), count());
    let run = |tables: &[Vec<Row>; 3], claims: [Claim; 3]| {
        runtime.block_on(Box::pin(compare(queries, tables, claims, expected))).expect("the queries run");
    };
    run(&[vec![], vec![[Some(1); 5]], vec![]], STAR);
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(5) };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&([rows(), rows(), rows()], [claim(), claim(), claim()]), |(tables, claims)| {
        run(&tables, claims);
        Ok(())
    });
    outcome.expect("answers stay the same");
}

#[test]
fn calls_pass_inner_joins() {
    check(
        2,
        &[
            "select dt, sum(fn), count(*), count(fb), min(ft), max(fb), bool_or(fb > 1) from f, d where fa = da group by dt",
            "select count(*), sum(fn * fn), max(dn) from f, d where fa = da and fb <= db",
            "select dt, et, grouping(dt), sum(fn), count(*) from f, d, e where fa = da and fb = eb group by rollup (dt, et)",
            "select distinct dt, fb from f, d where fa = da",
            "select u, sum(v) from (select dt || ft as u, fn - fb as v from f, d where fa = da) q group by u",
        ],
    );
}

#[test]
fn conditions_on_the_other_side_stay_above() {
    check(
        2,
        &[
            "select dt, sum(case when db = 1 then fn end), sum(case db when 2 then fb else 1 end) from f, d where fa = da group by dt",
            "select dt, count(*) filter (where db > fb), count(case when db = 1 then null else fb end) from f, d where fa = da group by dt",
            "select dt, count(distinct db), count(distinct fb), count(*) from f, d where fa = da group by rollup (dt)",
        ],
    );
}

#[test]
fn calls_pass_outer_and_semi_joins() {
    check(
        2,
        &[
            "select dt, count(fk), sum(fn) from d left join f on fa = da group by dt",
            "select dt, count(*), sum(fn) from f left join d on fa = da group by dt",
            "select dt, fb, count(fk) from f full join d on fa = da group by dt, fb",
            "select dt, count(*) from f, d where fa = da and exists (select 1 from e where ea = fb and eb <> db) group by dt",
        ],
    );
}

#[test]
fn groups_of_one_row_are_not_grouped_again() {
    check(
        1,
        &[
            "select dk, dt, count(fk), sum(fn) from d left join f on fa = dk group by dk, dt",
            "select fa, dt, count(*) filter (where db = 1), sum(fn) from d, f where fa = dk group by fa, dt",
        ],
    );
    check(
        2,
        &[
            "select dk, dt, count(*) from d, f where fa = dk and fb >= db group by dk, dt",
            "select dk, dt, count(*) from f left join d on fa = dk group by dk, dt",
            "select dk, dt, count(*) from d, f where fa = dk group by rollup (dk, dt)",
        ],
    );
}

#[test]
fn distinct_calls_become_two_groupings() {
    check(
        2,
        &[
            "select ft, count(distinct fa), count(*), sum(fn), min(fb) from f group by ft",
            "select count(distinct fn), sum(distinct fn), count(fb) filter (where fa > 1) from f",
            "select fa + fb, count(distinct fb % 2), count(*) from f group by fa + fb",
            "select fa, count(distinct fa), count(*) from f group by fa",
        ],
    );
    check(3, &["select dt, count(distinct fb), count(*) from f, d where fa = da group by dt"]);
}

#[test]
fn other_distinct_calls_become_grouping_sets() {
    check(
        2,
        &[
            "select count(distinct fa), count(distinct ft), sum(distinct fn) from f",
            "select count(distinct fa), count(distinct fb), count(*), max(ft), avg(fx) from f",
            "select ft, count(distinct fa), count(distinct fa) filter (where fb > 1), sum(fn) filter (where fa > 0) from f group by ft",
            "select fa + fb, sum(distinct fb) filter (where fa > 1) from f group by fa + fb",
            "select fa, count(distinct fa), count(distinct fb), count(fn) from f group by fa",
            "select fa, count(distinct fx), count(*) from f group by fa",
        ],
    );
}

#[tokio::test]
async fn nothing_is_split_that_could_change_an_answer_or_an_error() -> Result<()> {
    let star = session(&[vec![], vec![], vec![]], STAR, true)?;
    for query in [
        "select dt, sum(fx) from f, d where fa = da group by dt",
        "select dt, fx, count(*) from f, d where fa = da group by dt, fx",
        "select dt, sum(1 / fb) from f, d where fa = da group by dt",
        "select dt, sum(fb * fb) from f, d where fa = da group by dt",
        "select dt, sum(cast(fn as decimal(3, 2))) from f, d where fa = da group by dt",
        "select dt, sum(cast(fn as decimal(38, 2))) from f, d where fa = da group by dt",
        "select dt, sum(fn), sum(dn) from f, d where fa = da group by dt",
        "select dt, count(*) from d left join f on fa = da group by dt",
        "select dt, count(*) from f, d group by dt",
        "select dt, count(*) from f, d where fa = da and fb + db > random() group by dt",
        "select fa, count(distinct fb), count(*) from f group by rollup (fa)",
        "select fa, count(distinct fb), count(distinct ft), array_agg(fn) from f group by fa",
    ] {
        assert_eq!(aggregates(&optimized(&star, query).await), 1, "{query}");
    }
    Ok(())
}

#[tokio::test]
async fn estimates_decide() {
    let session = tpch(true);
    for (expected, query) in [
        (2, "select s_name, sum(l_quantity) from lineitem, supplier where l_suppkey = s_suppkey group by s_name"),
        (2, "select c_custkey, count(o_orderkey) from customer left join orders on c_custkey = o_custkey group by c_custkey"),
        // The running filter leaves few rows.
        (1, "select s_name, sum(l_quantity) from lineitem, supplier where l_suppkey = s_suppkey and s_name = 'x' group by s_name"),
        // Nearly every row would be a group.
        (1, "select s_name, l_partkey, sum(l_quantity) from lineitem, supplier where l_suppkey = s_suppkey group by s_name, l_partkey"),
        (1, "select distinct s_name, l_quantity from lineitem, supplier where l_suppkey = s_suppkey limit 3"),
        (1, "select n_name, count(*) from supplier, nation where s_nationkey = n_nationkey group by n_name"),
        (1, "select count(distinct s_nationkey), count(*) from supplier"),
    ] {
        assert_eq!(aggregates(&optimized(&session, query).await), expected, "{query}");
    }
}

#[tokio::test]
async fn a_total_gets_the_grouping_of_the_same_join() -> Result<()> {
    let star = session(&[vec![], vec![], vec![]], STAR, false)?;
    for (total, merged_aggregates, expected) in [
        ("select sum(fn) as whole from f, d where fa = da", true, 3),
        ("select sum(fn) as whole from f, d where fa = da", false, 2),
        ("select max(fn) as whole from f, d where fa = da", true, 2),
        ("select sum(fn) as whole from f, d where fa = db", true, 2),
    ] {
        // Eager aggregation would add aggregates of its own.
        let options = OptimizerOptions { merged_aggregates, eager_aggregation: false, ..OptimizerOptions::default() };
        star.state_ref().write().config_mut().options_mut().extensions.insert(options);
        let query = format!("select fb, s, whole from (select fb, sum(fn) as s from f, d where fa = da group by fb) g, ({total}) t");
        let plan = optimized(&star, &query).await;
        assert_eq!(aggregates(&plan), expected, "{query}\n{plan}");
    }
    Ok(())
}
