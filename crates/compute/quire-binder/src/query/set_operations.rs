//! UNION, INTERSECT and EXCEPT. Types are resolved pair by pair, from the left.

use quire_error::sqlstate;
use sqlparser::ast::{self, SetExpr, SetQuantifier};

use super::Clauses;
use crate::tree::{Body, CastContext, Column, Expr, Query, SetOperation, SetOperator};
use crate::{Binder, Result, SqlError, Type};

impl Binder<'_> {
    /// Binds a UNION, INTERSECT or EXCEPT. A long chain is left-deep, so only the right operands are bound recursively.
    pub(super) fn set_operation(&mut self, mut body: &SetExpr) -> Result<Query> {
        let mut steps = vec![];
        while let SetExpr::SetOperation { left, op, set_quantifier, right } = body {
            steps.push((op, set_quantifier, right));
            body = left;
        }
        let (mut left, mut is_chain) = (self.set_operand(body)?, false);
        while let Some((op, quantifier, right)) = steps.pop() {
            let (operator, what) = match op {
                ast::SetOperator::Union => (SetOperator::Union, "UNION"),
                ast::SetOperator::Intersect => (SetOperator::Intersect, "INTERSECT"),
                ast::SetOperator::Except | ast::SetOperator::Minus => (SetOperator::Except, "EXCEPT"),
            };
            let all = matches!(quantifier, SetQuantifier::All | SetQuantifier::AllByName);
            let may_recurse = steps.is_empty() && operator == SetOperator::Union && self.begin_recursive_term(&left)?;
            let (written, mut right) = (right, self.set_operand(right)?);
            while may_recurse && self.widen_first_term(&mut left, &right)? {
                right = self.set_operand(written)?;
            }
            if matches!(quantifier, SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName) {
                [left, right] = self.align_by_name([left, right])?;
            }
            if (operator != SetOperator::Union || !all) && !may_recurse {
                self.respell_uuid_columns(&mut left, &right)?;
                self.respell_uuid_columns(&mut right, &left)?;
            }
            let columns = self.common_columns(&mut left, &mut right, what)?;
            if operator != SetOperator::Union || !all {
                columns.iter().try_for_each(|column| self.require_equality(&column.expr()))?;
            }
            let continues = is_chain && !may_recurse && columns.iter().zip(&left.columns).all(|(new, old)| new.ty.is(old.ty));
            let mut queries = match left.body {
                Body::SetOperation(chain) if continues && (chain.operator, chain.all) == (operator, all) => chain.queries,
                _ => vec![left],
            };
            // Equal values may differ in padding or scale. PostgreSQL's INTERSECT returns those of the operand with fewer rows.
            let is_smaller = operator == SetOperator::Intersect && reads_nothing(&right) && !reads_nothing(&queries[0]);
            queries.insert(if is_smaller && self.options.expands { 0 } else { queries.len() }, right);
            (left, is_chain) = (Query::new(Body::SetOperation(SetOperation { operator, all, queries }), columns), true);
        }
        Ok(left)
    }

    fn set_operand(&mut self, body: &SetExpr) -> Result<Query> {
        let query = self.nested_query(Clauses::of_body(body))?;
        match query.locks.first().filter(|_| !self.options.is_stored) {
            Some((lock, _)) => Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("FOR {} is not allowed with UNION/INTERSECT/EXCEPT", lock.strength()),
            )),
            None => Ok(query),
        }
    }

    /// Gives the canonical spelling to the text columns of a query that are compared with `uuid` columns of the `other` query.
    fn respell_uuid_columns(&mut self, query: &mut Query, other: &Query) -> Result<()> {
        for (place, other) in other.columns.iter().enumerate().take(query.columns.len()) {
            if self.is_beside_uuid(query.columns[place].ty, other.ty) {
                self.convert_column(query, place, &Self::canonical_uuid_text)?;
            }
        }
        Ok(())
    }

    fn common_columns(&mut self, left: &mut Query, right: &mut Query, what: &str) -> Result<Vec<Column>> {
        if left.columns.len() != right.columns.len() {
            let at = right.columns.first().map(|_| result_value(right, 0).at).unwrap_or_default();
            return Err(at.error(sqlstate::SYNTAX_ERROR, format!("each {what} query must have the same number of columns")));
        }
        let mut columns = Vec::with_capacity(left.columns.len());
        for place in 0..left.columns.len() {
            let ty = self.common_type(&[&result_value(left, place), &result_value(right, place)], what)?;
            for side in [&mut *left, &mut *right] {
                self.resolve_column(side, place, ty)?;
                // Lowering applies implicit casts. This only checks that there is a cast.
                self.coerce_to_common(result_value(side, place), ty, what)?;
                if !self.options.is_stored && !self.can_coerce(side.columns[place].ty, ty, CastContext::Implicit) {
                    self.cast_column(side, place, ty)?;
                }
            }
            columns.push(Column { id: self.new_id(), name: left.columns[place].name.clone(), ty, origin: None, collation: None });
        }
        Ok(columns)
    }
}

/// Whether a query is a SELECT without FROM.
fn reads_nothing(query: &Query) -> bool {
    matches!(&query.body, Body::Select(select) if select.from.is_empty())
}

/// Returns a reference to a query's result column, positioned at its select-list entry.
pub(super) fn result_value(query: &Query, place: usize) -> Expr {
    let column = &query.columns[place];
    let value = if column.ty == Type::UNKNOWN { Expr::null(column.ty) } else { column.expr() };
    if let Body::Select(select) = &query.body { value.at(select.targets[place].at) } else { value }
}
