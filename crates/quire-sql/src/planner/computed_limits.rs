//! LIMIT and OFFSET that are no whole constants: `LIMIT (SELECT n FROM settings)`, `OFFSET floor(random() * 10)`.
//!
//! DataFusion takes what it can compute while it plans, if that is an integer. Other numbers are rounded here, and huge ones lessened. Counts that are known only when
//! the statement runs are computed once, as a row of their own, and the rows are numbered and compared with it.

use std::sync::Arc;

use arrow::array::{AsArray, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::utils::{find_aggregate_exprs, find_window_exprs};
use datafusion::logical_expr::{
    ColumnarValue, Distinct, DistinctOn, Expr, ExprFunctionExt, ExprSchemable, Limit, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, SortExpr, Volatility, cast, lit, when,
};
use quire_functions::functions::{cast_udf, is_exact, sql_error};
use quire_optimizer::{contains_node, guarded};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::planner::node_expressions::subquery_of;
use crate::planner::outer_references::outer_references;

/// One of the two counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Clause {
    word: &'static str,
    function: &'static str,
    /// The SQLSTATE of a negative count.
    negative: &'static str,
    /// What NULL counts as.
    absent: i64,
}

const LIMIT: Clause = Clause { word: "LIMIT", function: "quire_limit", negative: "2201W", absent: i64::MAX };
const OFFSET: Clause = Clause { word: "OFFSET", function: "quire_offset", negative: "2201X", absent: 0 };

/// No query gives so many rows. DataFusion adds counts up, and takes a sum beyond a `bigint` for negative.
const COUNT_MAX: i64 = 1 << 53;

/// The plan with whole constants in all limits that are left.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Limit(limit) if has_expression(limit))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Limit(limit) if has_expression(&limit) => planned(limit).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn counts(limit: &Limit) -> impl Iterator<Item = &Expr> {
    limit.skip.iter().chain(&limit.fetch).map(AsRef::as_ref)
}

fn has_expression(limit: &Limit) -> bool {
    let is_plain = |count: &Expr| match count {
        Expr::Literal(ScalarValue::Int64(Some(count)), _) => *count <= COUNT_MAX,
        Expr::Literal(value, _) => value.data_type().is_integer(),
        other => matches!(other, Expr::Placeholder(_)),
    };
    !counts(limit).all(is_plain)
}

fn planned(limit: Limit) -> Result<LogicalPlan> {
    let mut is_late = false;
    for count in counts(&limit) {
        is_late |= count.exists(|part| Ok(part.is_volatile_node() || subquery_of(part).is_some()))?;
    }
    let whole = |count: Option<Box<Expr>>, clause: Clause| count.map(|count| clause.whole(*count)).transpose();
    let (skip, fetch) = (whole(limit.skip, OFFSET)?, whole(limit.fetch, LIMIT)?);
    if !is_late {
        let (skip, fetch) = (skip.map(bounded).transpose()?, fetch.map(bounded).transpose()?);
        return Ok(LogicalPlan::Limit(Limit { skip, fetch, input: limit.input }));
    }
    let counts = LogicalPlanBuilder::empty(true).project([OFFSET.computed(skip), LIMIT.computed(fetch)])?.build()?;
    match within_sort(&limit.input, &counts)? {
        Some(plan) => Ok(plan),
        None => selected(&limit.input, &[], &counts),
    }
}

/// A constant that is at most [`COUNT_MAX`].
fn bounded(count: Expr) -> Result<Box<Expr>> {
    Ok(Box::new(match count {
        Expr::Literal(ScalarValue::Int64(Some(count)), _) => lit(count.min(COUNT_MAX)),
        Expr::Literal(..) | Expr::Placeholder(_) => count,
        // It is refused as it stands.
        _ if !find_aggregate_exprs([&count]).is_empty() || !find_window_exprs([&count]).is_empty() => count,
        _ => when(count.clone().gt(lit(COUNT_MAX)), lit(COUNT_MAX)).otherwise(cast(count, DataType::Int64))?,
    }))
}

/// The plan with only those rows of its sort, if it has one, that the counts ask for.
fn within_sort(plan: &LogicalPlan, counts: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    match plan {
        // That of another such limit has columns of our names below it. `windows_in_order` keeps its order.
        LogicalPlan::Sort(sort) if sort.expr.iter().any(|key| key.expr == column("number")) => Ok(None),
        LogicalPlan::Sort(sort) => selected(&sort.input, &sort.expr, counts).map(Some),
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            within_sort(plan.inputs()[0], counts)?.map(|input| plan.with_new_exprs(plan.expressions(), vec![input])).transpose()
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            distinct.sort_expr.as_ref().map(|keys| of_first_rows(distinct, keys, counts)).transpose()
        }
        _ => Ok(None),
    }
}

/// DISTINCT ON sorts within itself, by columns that it need not give.
fn of_first_rows(distinct: &DistinctOn, keys: &[SortExpr], counts: &LogicalPlan) -> Result<LogicalPlan> {
    let name = |at: usize| format!("key{at}");
    let values = keys.iter().enumerate().map(|(at, key)| key.expr.clone().unalias().alias(own(name(at))));
    let items = distinct.select_expr.iter().cloned().chain(values).collect();
    let rows = DistinctOn::try_new(distinct.on_expr.clone(), items, distinct.sort_expr.clone(), distinct.input.clone())?;
    let order: Vec<SortExpr> = keys.iter().enumerate().map(|(at, key)| key.with_expr(column(name(at)))).collect();
    let rows = selected(&LogicalPlan::Distinct(Distinct::On(rows)), &order, counts)?;
    LogicalPlanBuilder::from(rows).project(distinct.schema.columns().into_iter().map(Expr::Column))?.build()
}

/// The rows that the counts ask for, in the order of the keys.
fn selected(rows: &LogicalPlan, keys: &[SortExpr], counts: &LogicalPlan) -> Result<LogicalPlan> {
    let columns = || rows.schema().columns().into_iter().map(Expr::Column);
    // As columns, so that `random()` is drawn once for a row.
    let values = keys.iter().enumerate().map(|(at, key)| key.expr.clone().alias(own(at)));
    let order = keys.iter().enumerate().map(|(at, key)| key.with_expr(column(at)));
    let number = if keys.is_empty() { row_number() } else { row_number().order_by(order.collect()).build()? };
    let numbered = LogicalPlanBuilder::from(rows.clone()).project(columns().chain(values))?.window([number.alias(own("number"))])?;
    let place = cast(column("number"), DataType::Int64) - column(OFFSET.word);
    let is_wanted = place.clone().gt(lit(0i64)).and(place.lt_eq(column(LIMIT.word)));
    let wanted = numbered.cross_join(counts.clone())?.filter(is_wanted)?.build()?;
    // Conditions from outside are not for the rows that are left out. A subquery that is to become a join has to be seen into.
    let wanted = if outer_references(&wanted)?.is_empty() { guarded(wanted) } else { wanted };
    LogicalPlanBuilder::from(wanted).sort([column("number").sort(true, false)])?.project(columns())?.build()
}

fn own(name: impl std::fmt::Display) -> String {
    format!("quire:limit_{name}")
}

fn column(name: impl std::fmt::Display) -> Expr {
    Expr::Column(Column::new_unqualified(own(name)))
}

impl Clause {
    /// A count as an integer: 42804 for what is no number.
    fn whole(self, count: Expr) -> Result<Expr> {
        let field = count.to_field(&DFSchema::empty())?.1;
        let ty = field.data_type();
        if ty.is_integer() || ty.is_null() {
            return Ok(count);
        }
        if ty.is_numeric() || is_exact(ty) || matches!(count, Expr::Literal(..) | Expr::Placeholder(_)) && ty.is_string() {
            return Ok(cast_udf().call(vec![count, lit(SqlType::Int8.name())]));
        }
        let name = SqlType::of_field(&field).map_or_else(|| ty.to_string(), SqlType::unbounded_name);
        Err(sql_error(SqlError::new("42804", format!("argument of {} must be type bigint, not type {name}", self.word))))
    }

    /// A count as a column that is never NULL or negative.
    fn computed(self, count: Option<Expr>) -> Expr {
        let checked = ScalarUDF::from(Checked { clause: self, signature: Signature::exact(vec![DataType::Int64], Volatility::Immutable) });
        count.map_or_else(|| lit(self.absent), |count| checked.call(vec![cast(count, DataType::Int64)])).alias(own(self.word))
    }
}

/// The function that does so. All of one clause are equal, so that a subquery that is written twice stays one.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked {
    clause: Clause,
    signature: Signature,
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        self.clause.function
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Clause { word, negative, absent, .. } = self.clause;
        let checked = |count: Option<i64>| match count.unwrap_or(absent) {
            ..0 => Err(sql_error(SqlError::new(negative, format!("{word} must not be negative")))),
            count => Ok(count),
        };
        let counts = call.args[0].to_array(call.number_rows)?;
        let counts = counts.as_primitive::<Int64Type>().iter().map(checked).collect::<Result<Vec<_>>>()?;
        Ok(ColumnarValue::Array(Arc::new(Int64Array::from(counts))))
    }
}
