//! The parts from which the queries of a refresh are built.

use quire_binder::compose::{binary, new_columns, not_distinct};
use quire_binder::tree::{Aggregate, Call, Choice, Expr, ExprKind, FromItem, Function, Grouping, Relation, Select, Source};
use quire_binder::{Binder, Result, Type, builtins};

/// Builds `count(value)`, or `count(*)` without a value.
pub(crate) fn count_of(value: Option<Expr>) -> Aggregate {
    let declared: &[Type] = if value.is_some() { &[Type::ANY] } else { &[] };
    let count = builtins::function("count", declared).expect("count is built in");
    plain_aggregate(Call::new(Function::Builtin(count), value.into_iter().collect()), Type::INT8)
}

/// Builds `sum(value)` for an integer or a `numeric`.
pub(crate) fn sum_of(value: Expr) -> Aggregate {
    let sum = builtins::function("sum", &[value.ty]).expect("exact numbers have a sum");
    plain_aggregate(Call::new(Function::Builtin(sum), vec![value]), sum.result)
}

fn plain_aggregate(call: Call, ty: Type) -> Aggregate {
    Aggregate { call, ty, distinct: false, order: vec![], filter: None, ignores_nulls: false }
}

/// Builds the `numeric` constant 0.
pub(crate) fn numeric_zero(binder: &mut Binder<'_>) -> Result<Expr> {
    binder.cast(Expr::integer(0, Type::INT4), Type::NUMERIC)
}

/// Builds `coalesce(value, 0)` for a `numeric` value.
pub(crate) fn or_zero(binder: &mut Binder<'_>, value: Expr) -> Result<Expr> {
    Ok(Expr::new(ExprKind::Choice(Choice::Coalesce, vec![value, numeric_zero(binder)?]), Type::NUMERIC))
}

/// Builds a SELECT that returns the keys and then the aggregates of a grouping.
pub(crate) fn grouped(from: Vec<FromItem>, filter: Option<Expr>, grouping: Grouping) -> Select {
    let keys = grouping.keys.iter().map(|(id, key)| Expr::column(*id, key.ty));
    let targets = keys.chain(grouping.aggregates.iter().map(|(id, aggregate)| Expr::column(*id, aggregate.ty))).collect();
    Select { from, filter, grouping: Some(grouping), targets, ..Select::default() }
}

/// Builds a grouping with new ids.
pub(crate) fn new_grouping(binder: &mut Binder<'_>, keys: Vec<Expr>, aggregates: Vec<Aggregate>) -> Grouping {
    let keys = keys.into_iter().map(|key| (binder.new_id(), key)).collect();
    let aggregates = aggregates.into_iter().map(|aggregate| (binder.new_id(), aggregate)).collect();
    Grouping { keys, aggregates, ..Grouping::default() }
}

/// Creates a relation over the rows that a query gets in memory under a number.
pub(crate) fn staged_rows(binder: &mut Binder<'_>, number: u64, types: Vec<Type>) -> Relation {
    let columns = new_columns(binder, types.into_iter());
    Relation { columns, ..binder.new_relation("rows", vec![], Source::Ephemeral(number)) }
}

/// Builds the condition that `keys` equal the leading columns of `rows`. It uses `=` where no NULL has to match, because scans prune by
/// that. `has_nulls` has an entry for each key.
pub(crate) fn matching(binder: &mut Binder<'_>, keys: Vec<Expr>, rows: &Relation, has_nulls: &[bool]) -> Result<Expr> {
    let mut conditions = vec![];
    for ((key, column), has_nulls) in keys.into_iter().zip(&rows.columns).zip(has_nulls) {
        conditions.push(if *has_nulls { not_distinct(binder, key, column.expr())? } else { binary(binder, key, "=", column.expr())? });
    }
    Ok(Expr::and(conditions))
}
