//! Functions that return sets, in FROM and among targets. A call yields a list of its rows, which is unnested.

use std::sync::Arc;

use arrow::array::{Array, AsArray, Int64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::{TableReference, UnnestOptions};
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::{self as df, Case, ColumnarValue, LogicalPlan, Unnest, Volatility, create_udf, lit};
use quire_binder::Type;
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Column, Expr, ExprKind, TableFunction};
use quire_operators::errors::datafusion_error;
use quire_optimizer::with_true_dependencies;

use super::Rows;
use super::nodes::{self, List};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

fn is_set_call(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call(call) if call.function.returns_set())
}

impl Lowering<'_> {
    /// Expands the set-returning calls in expressions into rows, and replaces the calls with their columns. Calls at the same depth run in
    /// lockstep.
    pub(super) fn expand_sets(&mut self, mut plan: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
        loop {
            let (mut ids, mut calls) = (vec![], vec![]);
            for expr in exprs.iter_mut() {
                expr.walk_mut(&mut |node| {
                    let NodeMut::Expr(expr) = node else { return false };
                    if is_set_call(expr)
                        && matches!(&expr.kind, ExprKind::Call(call) if call.args.iter().all(|arg| arg.set_call().is_none()))
                    {
                        let id = self.temporary_id();
                        let column = Expr::column(id, expr.ty);
                        calls.push(std::mem::replace(expr, column));
                        ids.push(id);
                    }
                    true
                });
            }
            if calls.is_empty() {
                return Ok(plan);
            }
            let rows = self.side_by_side(plan, &calls.iter().collect::<Vec<_>>(), false)?;
            ids.into_iter().zip(rows.values).for_each(|(id, value)| self.define(id, value));
            plan = rows.plan;
        }
    }

    /// Lowers functions in FROM: joins each input row with the rows that the functions return for it.
    pub(super) fn function_rows(
        &mut self,
        input: LogicalPlan,
        functions: &[TableFunction],
        is_numbered: bool,
        columns: &[Column],
    ) -> Result<Rows> {
        let calls: Vec<&Expr> = functions.iter().map(|function| &function.expr).collect();
        let rows = self.side_by_side(input, &calls, is_numbered)?;
        let mut values = vec![];
        for (at, value) in rows.values.into_iter().enumerate() {
            let Some(fields) = functions.get(at).and_then(|function| function.fields) else {
                values.push(value);
                continue;
            };
            for (place, column) in columns[values.len()..][..fields].iter().enumerate() {
                values.push(self.field(value.clone(), place, column.ty)?);
            }
        }
        Ok(Rows { plan: rows.plan, values })
    }

    /// Expands calls into rows in lockstep. Returns a value for each call, followed by the row number if `is_numbered`. A call that has run
    /// out of rows yields NULL.
    fn side_by_side(&mut self, input: LogicalPlan, calls: &[&Expr], is_numbered: bool) -> Result<Rows> {
        if let (LogicalPlan::EmptyRelation(row), [only]) = (&input, calls)
            && row.produce_one_row
            && let Some(rows) = self.streamed(only, is_numbered)?
        {
            return Ok(rows);
        }
        let (mut list, mut values, mut lists) = (List::keeping(input), vec![], vec![]);
        for expr in calls {
            let value = match &expr.kind {
                ExprKind::Call(call) if is_set_call(expr) => self.call(call, expr.ty)?,
                _ => self.expr(expr)?,
            };
            let label = if let ExprKind::Call(call) = &expr.kind { call.function.name() } else { "value" };
            let value = self.append_renamed(&mut list, value, label);
            lists.extend(is_set_call(expr).then(|| value.clone()));
            values.push(match &expr.kind {
                ExprKind::Call(call) if is_set_call(expr) => {
                    let item = self.item_of(&value)?.expr;
                    self.without_hoisting(|this| this.set_row(call, item, &value))?
                }
                _ => value,
            });
        }
        let (mut plan, has_single) = (self.project(list)?, lists.len() < calls.len());
        if lists.is_empty() {
            values.extend(is_numbered.then(|| Value::scalar(1i64.into(), Type::INT8)));
            return Ok(Rows { plan, values });
        }
        if is_numbered || has_single {
            let mut list = List::keeping(plan);
            let numbers = self.append(&mut list, ordinals(&lists, usize::from(has_single)), "ordinality");
            let number = self.item_of(&numbers)?;
            for (value, _) in values.iter_mut().zip(calls).filter(|(_, call)| !is_set_call(call)) {
                let in_first_row = (Box::new(number.expr.clone().eq(lit(1i64))), Box::new(value.expr.clone()));
                value.expr = df::Expr::Case(Case::new(None, vec![in_first_row], None));
            }
            values.extend(is_numbered.then_some(number));
            lists.push(numbers);
            plan = self.project(list)?;
        }
        let lists = lists.iter().filter_map(|list| list.expr.try_as_col().cloned()).collect();
        let unnest = Unnest::try_new(Arc::new(plan), lists, UnnestOptions::new().with_preserve_nulls(false));
        Ok(Rows { plan: unnest.map(LogicalPlan::Unnest).and_then(with_true_dependencies).map_err(datafusion_error)?, values })
    }

    /// Lowers a set-returning call to a scan that generates rows batch by batch, only as far as they are read; `None` if the function
    /// cannot.
    fn streamed(&mut self, expr: &Expr, is_numbered: bool) -> Result<Option<Rows>> {
        let ExprKind::Call(call) = &expr.kind else { return Ok(None) };
        let Some(provider) = self.table_function(call)? else { return Ok(None) };
        let name = TableReference::bare(self.unique_name(call.function.name()));
        let mut rows = self.scanned(name, provider, &[(0, expr.ty)])?;
        if is_numbered {
            let (call, number) = self.numbering(row_number_udwf(), vec![], vec![]);
            rows.plan = nodes::window(rows.plan, vec![call])?;
            rows.values.push(number);
        }
        Ok(Some(rows))
    }

    /// Returns the value that a list column holds once it is unnested: one element.
    fn item_of(&mut self, list: &Value) -> Result<Value> {
        let (DataType::List(item), df::Expr::Column(column)) = (list.data_type(), &list.expr) else {
            return Err(SqlError::internal(format!("the set {} is no list", list.expr)));
        };

        Ok(self.reference(column.clone(), &Value::new(list.expr.clone(), list.ty, item.clone())))
    }
}

/// Builds the expression for WITH ORDINALITY: the list of the numbers from 1 to the length of the longest list, or to `length_min`.
fn ordinals(lists: &[Value], length_min: usize) -> Value {
    let item = Arc::new(Field::new_list_field(DataType::Int64, true));
    let result = DataType::List(item.clone());
    let body = move |args: &[ColumnarValue]| {
        let lists = ColumnarValue::values_to_arrays(args)?;
        let longest = |row: usize| {
            let present = lists.iter().filter(|list| list.is_valid(row));
            present.map(|list| list.as_list::<i32>().value_length(row) as usize).fold(length_min, usize::max)
        };
        let lengths: Vec<usize> = (0..lists[0].len()).map(longest).collect();
        let numbers = Int64Array::from_iter_values(lengths.iter().flat_map(|length| 1..=*length as i64));
        Ok(ColumnarValue::Array(Arc::new(ListArray::try_new(item.clone(), OffsetBuffer::from_lengths(lengths), Arc::new(numbers), None)?)))
    };
    let (arguments, types) = lists.iter().map(|list| (list.expr.clone(), list.data_type().clone())).unzip();
    let function = create_udf("quire_ordinals", types, result.clone(), Volatility::Immutable, Arc::new(body));
    Value::plain(function.call(arguments), Type::INT8, result)
}
