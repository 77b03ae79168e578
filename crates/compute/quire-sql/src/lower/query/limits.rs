//! Lowers LIMIT, OFFSET and WITH TIES, and the locking of the rows that they count.
//!
//! DataFusion's limit takes only constants. Other counts are computed once, as a separate row, and compared with the rows' numbers.

use std::sync::Arc;

use arrow::array::{AsArray, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::functions_window::rank::rank_udwf;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::{ColumnarValue, Expr, JoinType, Limit, LogicalPlan, SortExpr, Volatility, create_udf, lit};
use quire_binder::{Type, tree};
use quire_error::sqlstate;
use quire_functions::functions::sql_error;
use quire_operators::errors::datafusion_error;
use quire_optimizer::guarded;
use quire_passes::correlation::{expr_has_subquery, outer_references};

use super::lock_rows::LockRows;
use super::nodes::{self, List};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// The cap on LIMIT and OFFSET, which no query's row count reaches. DataFusion adds the two, and treats a sum beyond a `bigint` as
/// negative.
const COUNT_MAX: i64 = 1 << 53;

#[derive(Clone, Copy, PartialEq)]
enum Clause {
    Offset,
    Limit,
    WithTies,
}

impl Clause {
    fn checked(self, count: Option<i64>) -> Result<i64> {
        match (self, count) {
            (_, Some(count @ 0..)) => Ok(count.min(COUNT_MAX)),
            (Clause::Offset, Some(_)) => {
                Err(SqlError::new(sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative"))
            }
            (_, Some(_)) => Err(SqlError::new(sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative")),
            (Clause::Offset, None) => Ok(0),
            (Clause::Limit, None) => Ok(COUNT_MAX),
            (Clause::WithTies, None) => Err(SqlError::new(
                sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                "row count cannot be null in FETCH FIRST ... WITH TIES clause",
            )),
        }
    }

    fn checked_at_run_time(self, count: Expr) -> Expr {
        let check = move |args: &[ColumnarValue]| {
            let counts = ColumnarValue::values_to_arrays(args)?.remove(0);
            let counts = counts.as_primitive::<Int64Type>().iter().map(|count| self.checked(count)).collect::<Result<Vec<_>>>();
            Ok(ColumnarValue::Array(Arc::new(Int64Array::from(counts.map_err(sql_error)?))))
        };
        let name = if self == Clause::Offset { "quire_offset" } else { "quire_limit" };
        create_udf(name, vec![DataType::Int64], DataType::Int64, Volatility::Immutable, Arc::new(check)).call(vec![count])
    }
}

/// The lowered OFFSET and LIMIT of a query, which are neither NULL nor negative.
pub(super) struct Counts {
    offset: Option<Expr>,
    limit: Option<Expr>,
}

impl Counts {
    /// Whether OFFSET or LIMIT is only known at run time. Outer references do not count: their subquery is planned for each outer row.
    fn are_late(&self) -> bool {
        self.offset.iter().chain(&self.limit).any(|count| count.is_volatile() || expr_has_subquery(count, &|_| true))
    }

    /// Returns LIMIT and OFFSET, whose sum is the number of rows to read, if they are only known at run time; otherwise nothing.
    pub(super) fn at_run_time(&self) -> Vec<Expr> {
        if self.limit.is_some() && self.are_late() { self.limit.iter().chain(&self.offset).cloned().collect() } else { vec![] }
    }
}

fn bigint(expr: Expr) -> Value {
    Value::plain(expr, Type::INT8, DataType::Int64)
}

/// Whether a query has an OFFSET without LIMIT. `OFFSET 0` is written to stop predicate pushdown, and DataFusion would remove it.
pub(super) fn is_fence(query: &tree::Query) -> bool {
    query.offset.is_some() && query.limit.is_none()
}

/// Wraps a plan in a barrier that keeps predicates which may fail from seeing the rows that the plan filters out. A correlated plan is left
/// unwrapped, so that it can become a join.
pub(super) fn fenced(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_correlated = !outer_references(&plan).map_err(datafusion_error)?.is_empty();
    Ok(if is_correlated { plan } else { nodes::ending_in_projection(guarded(plan)) })
}

impl Lowering<'_> {
    pub(super) fn counts(&mut self, query: &tree::Query) -> Result<Counts> {
        let offset = self.row_count(query.offset.as_ref(), Clause::Offset)?;
        Ok(Counts { offset, limit: self.row_count(query.limit.as_ref(), if query.with_ties { Clause::WithTies } else { Clause::Limit })? })
    }

    fn row_count(&mut self, count: Option<&tree::Expr>, clause: Clause) -> Result<Option<Expr>> {
        let Some(count) = count else { return Ok(None) };
        self.without_hoisting(|this| match this.evaluate(count)? {
            Some(ScalarValue::Int64(None)) if clause != Clause::WithTies => Ok(None),
            Some(ScalarValue::Int64(count)) => Ok(Some(lit(clause.checked(count)?))),
            _ => Ok(Some(clause.checked_at_run_time(this.expr(count)?.expr))),
        })
    }

    /// Applies OFFSET, LIMIT and WITH TIES to a plan whose rows are sorted by `order`.
    pub(super) fn limited(&mut self, plan: LogicalPlan, order: &[SortExpr], counts: Counts, with_ties: bool) -> Result<LogicalPlan> {
        if with_ties || counts.are_late() {
            return self.limited_by_numbers(plan, order, counts, with_ties);
        }
        match (counts.offset, counts.limit) {
            (None, None) => Ok(plan),

            (offset, limit) => Ok(LogicalPlan::Limit(Limit { skip: offset.map(Box::new), fetch: limit.map(Box::new), input: plan.into() })),
        }
    }

    fn limited_by_numbers(&mut self, plan: LogicalPlan, order: &[SortExpr], counts: Counts, with_ties: bool) -> Result<LogicalPlan> {
        let plan = match plan {
            LogicalPlan::Sort(sort) if !order.is_empty() => Arc::unwrap_or_clone(sort.input),
            other => other,
        };
        let (number_call, number) = self.numbering(row_number_udwf(), vec![], order.to_vec());
        let (rank_call, rank) = with_ties.then(|| self.numbering(rank_udwf(), vec![], order.to_vec())).unzip();
        let mut plan = nodes::window(plan, rank_call.into_iter().chain([number_call]).collect())?;
        let are_late = counts.are_late();
        let mut counts = [counts.offset.unwrap_or_else(|| lit(0i64)), counts.limit.unwrap_or_else(|| lit(COUNT_MAX))];
        if are_late {
            let mut list = List::new(nodes::one_row());
            counts = counts.map(|count| self.append(&mut list, bigint(count), "count").expr);
            plan = nodes::join(plan, self.project(list)?, JoinType::Inner, None)?;
        }
        let [offset, limit] = counts;
        let place = rank.map_or_else(|| number.expr.clone(), |rank| rank.expr);
        let is_wanted = place.lt_eq(offset.clone() + limit.clone()).and(number.expr.clone().gt(offset)).and(limit.gt(lit(0i64)));
        self.context.features.sorts = true;
        Ok(nodes::sort(fenced(nodes::filter(plan, is_wanted))?, &[number.expr.sort(true, false)]))
    }

    /// Adds the plan node that locks rows for FOR UPDATE or a similar clause. Optimizer barriers around it keep the sort in place and
    /// run-time filters out.
    pub(super) fn locked(&mut self, plan: LogicalPlan, counts: Vec<Expr>) -> Result<LogicalPlan> {
        let mut list = List::keeping(plan);
        let counts = counts.into_iter().map(|count| self.append(&mut list, bigint(count), "count").expr.qualified_name().1).collect();
        Ok(guarded(LockRows::new(guarded(self.project(list)?), self.context.handles.clone(), counts).into_plan()))
    }
}
