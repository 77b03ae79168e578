#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, RecordBatch, StringViewArray};
use arrow::util::pretty::pretty_format_batches;
use datafusion::execution::SessionStateBuilder;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::{SessionConfig, SessionContext};
use quire_test_sql::TestSql;

use super::Recursion;
use super::exec::RecursionExec;
use super::rows::RowTerm;

fn context(with_rule: bool) -> SessionContext {
    let mut rules = PhysicalOptimizer::new().rules;
    if with_rule {
        rules.push(Arc::new(Recursion(|_, column| Ok(column.clone()))));
    }
    let config = SessionConfig::new().with_target_partitions(2);
    let state = SessionStateBuilder::new().with_default_features().with_config(config).with_physical_optimizer_rules(rules).build();
    let context = SessionContext::new_with_state(state);
    let integers = |values: &[Option<i32>]| Arc::new(Int32Array::from(values.to_vec())) as ArrayRef;
    let edge = RecordBatch::try_from_iter([
        ("a", integers(&[Some(1), Some(2), Some(3), Some(3), Some(4), None])),
        ("b", integers(&[Some(2), Some(3), Some(1), Some(4), None, Some(5)])),
        ("name", Arc::new(StringViewArray::from(vec![Some("x"), Some("y"), None, Some("z"), Some("w"), Some("v")]))),
    ])
    .unwrap();
    context.register_batch("nothing", edge.project(&[0, 1]).unwrap().slice(0, 0)).unwrap();
    context.register_batch("barred", RecordBatch::try_from_iter([("a", integers(&[Some(4), None]))]).unwrap()).unwrap();
    context.register_batch("edge", edge).unwrap();
    context
}

fn find(plan: &Arc<dyn ExecutionPlan>) -> Option<&RecursionExec> {
    plan.downcast_ref::<RecursionExec>().or_else(|| plan.children().into_iter().find_map(find))
}

/// Asserts that a recursive query returns the same rows as with DataFusion's operator. Returns whether its recursive term ran without
/// operators.
async fn check(sql: &str) -> bool {
    let mut shown = vec![];
    let mut by_rows = false;
    for with_rule in [false, true] {
        let frame = context(with_rule).query(sql).unwrap();
        let task = Arc::new(frame.task_ctx());
        let plan = frame.create_physical_plan().await.unwrap();
        if with_rule {
            let query = find(&plan).unwrap();
            let [_, term] = query.children()[..] else { panic!("it has two terms") };
            by_rows = RowTerm::of(term, "t", &query.schema()).unwrap().is_some();
        }
        let rows = datafusion::physical_plan::collect(plan, task).await.unwrap();
        shown.push(pretty_format_batches(&rows).unwrap().to_string());
    }
    assert_eq!(shown[0], shown[1], "{sql}");
    by_rows
}

#[tokio::test]
async fn what_comes_of_each_row_needs_no_operators() {
    let terms = [
        "select n + 1 from t where n < 3000",
        "select b from t join edge on a = n where n < 3",
        "select e.b from edge e join t on e.a = t.n and e.b > t.n",
        "select coalesce(b, n + 1) from t left join edge on a = n and b > n where n < 7",
        "select n + 1 from t where n < 9 and n in (select a from edge)",
        "select n + 1 from t where n < 9 and not exists (select 1 from barred where a = n)",
        "select n + a from t, barred where n < 20",
        "select n + e.a from t join edge e on e.a > n",
        "select b from t join nothing on a = n",
        "select coalesce(b, n + 1) from t left join nothing on a = n where n < 4",
        "select b from t join (select edge.a, edge.b from edge join barred on edge.b = barred.a) e on e.a = n",
    ];
    for term in terms {
        assert!(check(&format!("with recursive t as (select 1 as n union all {term}) select * from t order by n")).await, "{term}");
    }
}

#[tokio::test]
async fn union_ends_where_nothing_is_new() {
    assert!(check("with recursive t as (select 1 as n union select b from t join edge on a = n) select * from t order by n").await);
    assert!(check("with recursive t as (select 1 as n union select (n + 1) % 5000 from t) select count(*), sum(n) from t").await);
}

#[tokio::test]
async fn other_terms_run_as_operators() {
    let sql = "with recursive t as (select 1 as n union all select distinct n + 1 from t where n < 50) select * from t order by n";
    assert!(!check(sql).await);
}

#[tokio::test]
async fn rows_before_an_error_are_given() {
    let context = context(true);
    let endless = "with recursive t as (select 1 as n union all select 10 / (5 - n) * 0 + n + 1 from t) select n from t";
    let rows = context.query(&format!("{endless} limit 5")).unwrap().collect().await.unwrap();
    assert_eq!(rows.iter().map(|batch| batch.num_rows()).sum::<usize>(), 5);
    assert!(context.query(endless).unwrap().collect().await.is_err());
}
