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
        // SQL has no place for an explicit cast of the subquery's column except within the subquery.
        let mut casts = vec![];
        comparison.walk_mut(&mut replacing(|part| {
            let ExprKind::Cast(value, CastContext::Explicit) = &part.kind else { return None };
            let place = query.columns.iter().position(|column| value.as_column() == Some(column.id))?;
            casts.push((place, part.ty));
            Some(Expr::column(query.columns[place].id, part.ty))
        }));
        for (place, ty) in casts {
            self.cast_column(&mut query, place, ty)?;
        }
        Ok(Expr::new(ExprKind::Subquery(query, SubqueryKind::Compared(quantifier, Box::new(comparison))), Type::BOOL).at(start))
    }
}
