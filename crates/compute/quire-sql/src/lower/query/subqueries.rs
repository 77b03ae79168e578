//! Subqueries in expressions. All become DataFusion's EXISTS, IN or scalar subquery; the passes of `planner` decide how each runs.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::min_max::max_udaf;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{self as df, BinaryExpr, Case, LogicalPlan, Operator, Subquery, lit};
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Aggregate, Call, Expr, ExprKind, Function, Id, Quantifier, Query, SubqueryKind};
use quire_binder::{Type, builtins};
use quire_operators::errors::datafusion_error;
use quire_passes::correlation::{COMPARED_ROWS, as_subquery, expr_has_subquery, outer_references, plan_varies};

use super::nodes::{self, List};
use super::select::labels;
use super::{Handles, Rows};
use crate::lower::{Lowering, Result, Value};

/// The most scalar subqueries that are remembered, so that an equal later subquery can share the plan.
const REMEMBERED_MAX: usize = 16;

fn wrapped(plan: LogicalPlan) -> Result<Subquery> {
    as_subquery(nodes::ending_in_projection(plan)).map_err(datafusion_error)
}

impl Lowering<'_> {
    /// Lowers a subquery in an expression. Equal uncorrelated, non-volatile scalar subqueries share one plan, which DataFusion then runs
    /// once.
    pub(crate) fn subquery(&mut self, query: &Query, kind: &SubqueryKind, ty: Type) -> Result<Value> {
        let value = self.new_subquery(query, kind, ty)?;
        let df::Expr::ScalarSubquery(own) = &value.expr else { return Ok(value) };
        if *kind != SubqueryKind::Scalar || !own.outer_ref_columns.is_empty() || plan_varies(&own.subquery).map_err(datafusion_error)? {
            return Ok(value);
        }
        let (bound, known) =
            (Expr::new(ExprKind::Subquery(Box::new(query.clone()), SubqueryKind::Scalar), ty), &mut self.context.constant_subqueries);
        if let Some((_, first)) = known.iter().find(|(other, _)| other.is_same(&bound)) {
            return Ok(first.clone());
        }
        known.extend((known.len() < REMEMBERED_MAX).then(|| (bound, value.clone())));
        Ok(value)
    }

    fn new_subquery(&mut self, query: &Query, kind: &SubqueryKind, ty: Type) -> Result<Value> {
        self.context.features.subqueries = true;
        self.context.depth += 1;
        let mut rows = self.query(query, Handles::Used)?;
        self.context.depth -= 1;
        let comparison =
            if let SubqueryKind::Compared(_, comparison) = kind { Some(self.with_settled_operands(comparison, query)?) } else { None };
        self.without_hoisting(|this| match (kind, comparison) {
            (SubqueryKind::Compared(quantifier, _), Some(comparison)) => this.compared_subquery(rows, query, *quantifier, &comparison),
            (SubqueryKind::Exists, _) => this.exists(rows.plan, false),
            (SubqueryKind::Array, _) => this.array_of_rows(rows.plan, rows.values.remove(0), ty),
            (SubqueryKind::Row, _) => {
                let fields =
                    query.columns.iter().zip(rows.values).map(|(column, value)| (column.name.clone(), this.temporary(value))).collect();
                let row = this.expr(&Expr::new(ExprKind::Row(fields), ty))?;
                this.scalar_subquery(rows.plan, row)
            }
            _ => this.scalar_subquery(rows.plan, rows.values.remove(0)),
        })
    }

    /// Lowers a condition that filters rows, and so need not distinguish false from NULL.
    pub(super) fn predicate(&mut self, condition: &Expr) -> Result<df::Expr> {
        let mut open = vec![(condition, true)];
        while let Some((part, truth)) = open.pop() {
            match &part.kind {
                ExprKind::And(parts) | ExprKind::Or(parts) => open.extend(parts.iter().map(|part| (part, truth))),
                ExprKind::Not(part) => open.push((part, !truth)),
                ExprKind::Subquery(query, SubqueryKind::Compared(..)) => {
                    self.context.tested.extend(query.columns.first().map(|first| (first.id, truth)))
                }
                _ => {}
            }
        }
        self.condition(condition)
    }

    fn exists(&mut self, plan: LogicalPlan, negated: bool) -> Result<Value> {
        let subquery = wrapped(self.one_column(plan, Value::boolean(lit(true)))?.plan)?;
        Ok(Value::boolean(df::Expr::Exists(Exists { subquery, negated })))
    }

    fn scalar_subquery(&mut self, plan: LogicalPlan, value: Value) -> Result<Value> {
        let rows = self.one_column(plan, value)?;
        Ok(rows.values[0].with_expr(df::Expr::ScalarSubquery(wrapped(rows.plan)?)))
    }

    fn one_column(&mut self, plan: LogicalPlan, value: Value) -> Result<Rows> {
        let mut list = List::new(plan);
        let values = vec![self.append(&mut list, value, "value")];
        Ok(Rows { plan: self.project(list)?, values })
    }

    /// Lowers `ARRAY(SELECT …)`. A sort on top becomes the aggregate's order, since DataFusion decorrelates nothing below a sort.
    fn array_of_rows(&mut self, plan: LogicalPlan, value: Value, ty: Type) -> Result<Value> {
        let (plan, order) = match plan {
            LogicalPlan::Sort(sort) => (Arc::unwrap_or_clone(sort.input), sort.expr),
            other => (other, vec![]),
        };
        // `array_agg` pads the elements of a `char(n)`.
        let gathered = if ty.is(Type::BPCHAR_ARRAY) { ty.plain() } else { ty };
        let argument = if value.ty.base(&self.catalog).is(ty) { Type::ANYARRAY } else { Type::ANYNONARRAY };
        let function = Function::Builtin(builtins::function("array_agg", &[argument]).expect("array_agg is built in"));
        let call = Call::new(function, vec![self.temporary(value)]);
        let (mut calls, call) =
            (self.new_calls(), Aggregate { call, ty: gathered, distinct: false, order: vec![], filter: None, ignores_nulls: false });
        let array = self.aggregate_among(&mut calls, &call, &order)?;
        let plan = self.aggregate_node(plan, vec![], calls)?;
        let array_or_null = self.scalar_subquery(plan, array)?;
        self.convert(self.kernel("quire_array", vec![array_or_null], gathered)?, ty)
    }

    /// Rewrites a comparison with a subquery's rows so that its volatile left operands are computed once, not for each of these rows.
    fn with_settled_operands(&mut self, comparison: &Expr, query: &Query) -> Result<Expr> {
        let (mut comparison, mut operands) = (comparison.clone(), vec![]);
        let own: HashSet<Id> = query.columns.iter().map(|column| column.id).collect();
        comparison.walk_mut(&mut |node| {
            let NodeMut::Expr(expr) = node else { return false };
            let reads_rows = expr.any(&mut |part| part.as_column().is_some_and(|id| own.contains(&id)));
            if !reads_rows && expr.as_constant().is_none() {
                let id = self.temporary_id();
                let column = Expr::column(id, expr.ty);
                operands.push((id, std::mem::replace(expr, column)));
            }
            reads_rows
        });
        for (id, operand) in operands {
            let value = self.expr(&operand)?;
            let value = self.once(value)?;
            self.define(id, value);
        }
        Ok(comparison)
    }

    fn compared_subquery(&mut self, rows: Rows, query: &Query, quantifier: Option<Quantifier>, comparison: &Expr) -> Result<Value> {
        let tested = query.columns.first().and_then(|first| self.context.tested.remove(&first.id));
        let mut rows = self.materialized(rows, &labels(&query.columns))?;
        let is_correlated = !outer_references(&rows.plan).map_err(datafusion_error)?.is_empty();
        if !is_correlated {
            rows = self.qualified(rows, COMPARED_ROWS)?;
        }
        let (plan, is_any) = (rows.plan, quantifier == Some(Quantifier::Any));
        query.columns.iter().zip(rows.values).for_each(|(column, value)| self.define(column.id, value));
        let holds = self.expr(comparison)?.expr;
        if let Some([sought, among]) = quantifier.and_then(|_| in_operands(&holds, is_any, &plan)) {
            let subquery = self.values_for_in(plan, among, is_correlated)?;
            return Ok(Value::boolean(df::Expr::InSubquery(InSubquery { expr: Box::new(sought), subquery, negated: !is_any })));
        }
        if let (Some(quantifier), None, ExprKind::Operator(operator, operands)) = (quantifier, tested, &comparison.kind)
            && let Some(ty) =
                operands[1].ty.array(&self.catalog).filter(|ty| !ty.is(operands[1].ty) && !operands[1].ty.is_row(&self.catalog))
        {
            let item = self.expr(&operands[1])?;
            let array = self.array_of_rows(plan, item, ty)?;
            let operands = Box::new([operands[0].clone(), self.temporary(array)]);
            return self.expr(&Expr::new(ExprKind::Quantified(operator, quantifier, operands), Type::BOOL));
        }
        let holds = self.with_outer_references(holds, &|column| !plan.schema().has_column(column))?;
        match (is_any, tested) {
            _ if quantifier.is_none() => self.scalar_subquery(plan, Value::boolean(holds)),
            (true, Some(true)) => self.exists(nodes::filter(plan, holds), false),
            (true, Some(false)) => self.exists(nodes::filter(plan, holds.is_not_false()), false),
            (false, Some(true)) => self.exists(nodes::filter(plan, holds.is_not_true()), true),
            (false, Some(false)) => self.exists(nodes::filter(plan, !holds), true),
            (_, None) => self.three_valued(plan, holds, is_any),
        }
    }

    /// Builds the subquery of an IN, which selects `among`. An unqualified column is renamed, because DataFusion's mark join would take it
    /// for two columns.
    fn values_for_in(&mut self, plan: LogicalPlan, among: df::Expr, is_correlated: bool) -> Result<Subquery> {
        let is_only_field = |column: &datafusion::common::Column| {
            let is_computed_last = matches!(&plan, LogicalPlan::Projection(list) if list.expr[0].try_as_col().is_none());
            plan.schema().fields().len() == 1 && (column.relation.is_some() || is_computed_last)
        };
        if among.try_as_col().is_some_and(is_only_field) {
            return wrapped(plan);
        }
        let list = df::Projection::try_new(vec![among.alias(self.unique_name("value"))], Arc::new(plan)).map_err(datafusion_error)?;
        let rows = Rows { plan: LogicalPlan::Projection(list), values: vec![] };
        wrapped(if is_correlated { rows.plan } else { self.qualified(rows, COMPARED_ROWS)?.plan })
    }

    /// Lowers ANY or ALL of a subquery in three-valued logic, as the maximum of a score over its rows: 2 for a row that decides the result,
    /// and 1 for a row whose comparison is NULL.
    fn three_valued(&mut self, plan: LogicalPlan, holds: df::Expr, is_any: bool) -> Result<Value> {
        let case = |operand: df::Expr, branches: [(df::Expr, df::Expr); 2], otherwise: df::Expr| {
            let branches = branches.into_iter().map(|(when, then)| (Box::new(when), Box::new(then))).collect();
            df::Expr::Case(Case::new(Some(Box::new(operand)), branches, Some(Box::new(otherwise))))
        };
        let weight = case(holds, [(lit(is_any), lit(2i32)), (lit(!is_any), lit(0i32))], lit(1i32));
        let Rows { plan, mut values } = self.one_column(plan, Value::plain(weight, Type::INT4, DataType::Int32))?;
        let (mut calls, weight) = (self.new_calls(), values.remove(0));
        let greatest = calls.add(max_udaf().call(vec![weight.expr]), weight.field);
        let plan = self.aggregate_node(plan, vec![], calls)?;
        let answer = case(greatest, [(lit(2i32), lit(is_any)), (lit(1i32), lit(ScalarValue::Boolean(None)))], lit(!is_any));
        self.scalar_subquery(plan, Value::boolean(answer))
    }
}

/// If a comparison is that of IN or NOT IN, returns the searched value and the expression over the subquery's row.
fn in_operands(comparison: &df::Expr, is_any: bool, rows: &LogicalPlan) -> Option<[df::Expr; 2]> {
    let df::Expr::BinaryExpr(BinaryExpr { left, op, right }) = comparison else { return None };
    let reads = |expr: &df::Expr, of_rows: bool| expr.column_refs().into_iter().any(|column| rows.schema().has_column(column) == of_rows);
    let is_of_rows =
        |expr: &df::Expr| reads(expr, true) && !reads(expr, false) && !expr.contains_outer() && !expr_has_subquery(expr, &|_| true);
    let sides = [[left, right], [right, left]].into_iter().find(|[sought, among]| !reads(sought, true) && is_of_rows(among))?;
    (*op == if is_any { Operator::Eq } else { Operator::NotEq }).then(|| sides.map(|side| side.as_ref().clone()))
}
