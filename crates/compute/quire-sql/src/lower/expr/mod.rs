//! Lowers bound expressions. Calls go to `kernels`, and subqueries to `query`.

mod casts;
mod choices;
mod comparisons;
mod constants;
mod lists;
mod operators;
mod parts;
mod representations;

use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use quire_binder::tree::{self, ExprKind, Test};
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_walk::Walk;

use crate::lower::numeric::without_scale;
use crate::lower::value::{Value, pinned};
use crate::lower::{Lowering, too_many_copies};

/// The longest chain of AND or OR that is not turned into a balanced tree. DataFusion takes time quadratic in an expression's depth.
const CHAIN_TERMS_MAX: usize = 16;
/// The most nodes that a DataFusion expression may have for each node of the bound expression that it comes from, plus [`SPARE_NODES`].
/// More nodes mean that some rewrite duplicates its own duplicates.
const NODES_PER_BOUND_NODE: usize = 16;
/// The nodes that any expression may have after lowering to DataFusion, beyond the limit that is proportional to its written size. They
/// take about 30 MB.
const SPARE_NODES: usize = 200_000;

impl Lowering<'_> {
    /// Lowers an expression. Fails with 54001 if the result is out of all proportion to what was written.
    #[recursive::recursive]
    pub(crate) fn expr(&mut self, expr: &tree::Expr) -> Result<Value> {
        let before = self.bound_nodes;
        self.bound_nodes += 1;
        let value = self.by_kind(expr)?;
        // These kinds add few nodes, and long chains of them would be counted again at each link.
        if !matches!(expr.kind, ExprKind::Constant(_) | ExprKind::Column(_) | ExprKind::Operator(..) | ExprKind::And(_) | ExprKind::Or(_)) {
            let mut allowed = 0..NODES_PER_BOUND_NODE * (self.bound_nodes - before) + SPARE_NODES;
            if value.expr.exists(|_| Ok(allowed.next().is_none())).unwrap_or(true) {
                return Err(too_many_copies("an expression"));
            }
        }
        Ok(value)
    }

    fn by_kind(&mut self, expr: &tree::Expr) -> Result<Value> {
        let ty = expr.ty;
        match &expr.kind {
            ExprKind::Constant(constant) => self.constant(constant, ty),
            ExprKind::Parameter(number) => {
                Err(expr.at.error(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${}", number + 1)))
            }
            ExprKind::Column(id) => self.column(*id),
            ExprKind::Call(call) => self.call(call, ty),
            ExprKind::Operator(operator, operands) => self.exprs(operands).and_then(|operands| self.operator(operator, operands, ty)),
            ExprKind::Cast(value, context) => self.expr(value).and_then(|value| self.cast(value, ty, *context)),
            ExprKind::And(terms) => self.connective(terms, Operator::And).map(Value::boolean),
            ExprKind::Or(terms) => self.connective(terms, Operator::Or).map(Value::boolean),
            ExprKind::Not(value) => Ok(Value::boolean(!self.condition(value)?)),
            ExprKind::Is(value, test) => self.test(value, *test),
            ExprKind::Distinct(equals, pair) => self.distinct_from(equals, pair).map(Value::boolean),
            ExprKind::NullIf(equals, pair) => self.null_if(equals, pair, ty),
            ExprKind::Quantified(operator, quantifier, pair) => self.over_array(operator, *quantifier, pair).map(Value::boolean),
            ExprKind::RowComparison(pairs) => self.row_comparison(pairs).map(Value::boolean),
            ExprKind::Case(case) => self.case(case, ty),
            ExprKind::Choice(choice, values) => self.choice(*choice, values, ty),
            ExprKind::Array(elements) => self.exprs(elements).and_then(|elements| self.array(elements, ty)),
            ExprKind::Row(fields) => {
                let fields = fields.iter().map(|(name, value)| Ok((name.clone(), self.expr(value)?))).collect::<Result<_>>()?;
                self.row(fields, ty)
            }
            ExprKind::Part(value, step) => self.expr(value).and_then(|value| self.part(value, step, ty)),
            ExprKind::WithPart(pair, steps) => self.pair(pair).and_then(|[whole, new]| self.with_part(whole, steps, new)),
            ExprKind::Subquery(query, kind) => self.subquery(query, kind, ty),
            ExprKind::Grouping(keys) => self.grouping(keys),
            ExprKind::Collate(value, _) => self.expr(value),
        }
    }

    pub(crate) fn exprs(&mut self, exprs: &[tree::Expr]) -> Result<Vec<Value>> {
        exprs.iter().map(|expr| quire_kit::cancel::check().map_err(|_| SqlError::cancelled()).and_then(|()| self.expr(expr))).collect()
    }

    pub(crate) fn condition(&mut self, condition: &tree::Expr) -> Result<Expr> {
        Ok(self.expr(condition)?.expr)
    }

    fn pair(&mut self, [left, right]: &[tree::Expr; 2]) -> Result<[Value; 2]> {
        Ok([self.expr(left)?, self.expr(right)?])
    }

    /// Lowers an expression that the caller uses several times, so that it is computed once if it is volatile or large.
    fn reusable(&mut self, expr: &tree::Expr) -> Result<Value> {
        let value = self.expr(expr)?;
        self.once(value)
    }

    fn connective(&mut self, terms: &[tree::Expr], op: Operator) -> Result<Expr> {
        let terms: Vec<Expr> = self.exprs(terms)?.into_iter().map(|term| term.expr).collect();
        Ok(lists::as_row_set(&terms, op)?.unwrap_or_else(|| chained(terms, op)))
    }

    fn test(&mut self, value: &tree::Expr, test: Test) -> Result<Value> {
        let value = without_scale(self.expr(value)?);
        if value.ty.is_row(&self.catalog) {
            let name = if test == Test::Null { "quire_is_null_row" } else { "quire_is_whole_row" };
            return Ok(pinned(name, vec![value], Type::BOOL, self.field_of(Type::BOOL)?));
        }
        Ok(Value::boolean(match test {
            Test::Null | Test::Unknown => value.expr.is_null(),
            Test::NotNull | Test::NotUnknown => value.expr.is_not_null(),
            Test::True => value.expr.is_true(),
            Test::NotTrue => value.expr.is_not_true(),
            Test::False => value.expr.is_false(),
            Test::NotFalse => value.expr.is_not_false(),
        }))
    }
}

/// Joins conditions by AND or OR, in their order.
pub(super) fn chained(mut terms: Vec<Expr>, op: Operator) -> Expr {
    if terms.len() <= CHAIN_TERMS_MAX {
        return terms.into_iter().reduce(|left, right| binary_expr(left, op, right)).unwrap_or_else(|| lit(op == Operator::And));
    }
    while terms.len() > 2 {
        let mut rest = terms.into_iter();
        terms = std::iter::from_fn(|| Some(chained([rest.next()?].into_iter().chain(rest.next()).collect(), op))).collect();
    }
    chained(terms, op)
}
