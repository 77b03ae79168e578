//! Subqueries in expressions.

use quire_error::sqlstate;
use sqlparser::ast;

use super::positions::{of_operator, of_subquery};
use super::rows::{constructed_fields, is_row_constructor};
use crate::tree::walk::replacing;
use crate::tree::{CastContext, Column, Expr, ExprKind, Position, Quantifier, Query, SubqueryKind};
use crate::{Binder, Result, Type};

fn only_type(query: &Query, at: Position) -> Result<Type> {
    if let [only] = &query.columns[..] {
        Ok(only.ty)
    } else {
        Err(at.error(sqlstate::SYNTAX_ERROR, "subquery must return only one column"))
    }
}

/// Returns the value that an expression converts, if the expression has the form of a lenient conversion.
fn converted_value(expr: &Expr) -> Option<&Expr> {
    let value = match &expr.kind {
        ExprKind::Cast(value, CastContext::Explicit) => value,
        ExprKind::Call(call) => call.args.first()?,
        ExprKind::Case(case) => &case.otherwise,
        _ => return None,
    };
    let value = value.without_implicit_casts();
    Some(converted_value(value).unwrap_or(value))
}

impl Binder<'_> {
    fn query_in_expression(&mut self, written: &ast::Query) -> Result<(Box<Query>, Position)> {
        let at = of_subquery(written);
        self.clause().check_subquery(at)?;
        Ok((Box::new(self.query(written)?), at))
    }

    pub(super) fn exists(&mut self, written: &ast::Query) -> Result<Expr> {
        let (query, at) = self.query_in_expression(written)?;
        Ok(Expr { at, ty: Type::BOOL, kind: ExprKind::Subquery(query, SubqueryKind::Exists) })
    }

    pub(super) fn scalar_subquery(&mut self, written: &ast::Query) -> Result<Expr> {
        let (query, at) = self.query_in_expression(written)?;
        Ok(Expr { at, ty: only_type(&query, at)?, kind: ExprKind::Subquery(query, SubqueryKind::Scalar) })
    }

    pub(super) fn array_subquery(&mut self, written: &ast::Query) -> Result<Expr> {
        let (query, at) = self.query_in_expression(written)?;
        let at = at.back("ARRAY".len());
        Ok(Expr { at, ty: self.array_with(only_type(&query, at)?)?, kind: ExprKind::Subquery(query, SubqueryKind::Array) })
    }

    /// Binds a comparison with a subquery: `left IN (SELECT …)`, `left < ALL (SELECT …)`, or without a quantifier `(a, b) < (SELECT …)`.
    pub(super) fn compared_subquery(
        &mut self,
        symbol: &str,
        quantifier: Option<Quantifier>,
        left: &ast::Expr,
        right: &ast::Query,
    ) -> Result<Expr> {
        let (mut query, at) = self.query_in_expression(right)?;
        let (value, at) = (self.expr(left)?, of_operator(left, "IN", at));
        let start = value.at;
        let values = if is_row_constructor(left) { constructed_fields(value) } else { vec![value] };
        if values.len() != query.columns.len() {
            return Err(at.error(
                sqlstate::SYNTAX_ERROR,
                format!("subquery has too {} columns", if values.len() < query.columns.len() { "many" } else { "few" }),
            ));
        }
        let mut comparison = self.compare_rows(symbol, [values, query.columns.iter().map(Column::expr).collect()], at)?;
        // SQL has no place for a conversion of the subquery's column except within the subquery.
        let mut conversions = vec![];
        comparison.walk_mut(&mut replacing(|part| {
            let value = converted_value(part)?;
            let place = query.columns.iter().position(|column| value.as_column() == Some(column.id))?;
            conversions.push((place, part.clone()));
            Some(Expr::column(query.columns[place].id, part.ty))
        }));
        for (place, conversion) in conversions {
            let id = query.columns[place].id;
            let copies = if matches!(conversion.kind, ExprKind::Case(_)) { 2 } else { 0 };
            self.convert_column(&mut query, place, &|binder, value| {
                binder.allow_copies(&value, copies)?;
                Ok(conversion.with_columns(&[(id, value)].into()))
            })?;
        }
        Ok(Expr::new(ExprKind::Subquery(query, SubqueryKind::Compared(quantifier, Box::new(comparison))), Type::BOOL).at(start))
    }
}
