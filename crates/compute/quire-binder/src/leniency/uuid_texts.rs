//! Comparisons of a `uuid` with a text.
//!
//! Both are compared as texts, because a text that is no `uuid` must differ from each `uuid` without an error. A text that is a `uuid` in
//! another spelling, such as in capitals, is first replaced by the canonical one.

use super::Leniency;
use crate::scope::ValueKind;
use crate::tree::{Case, Expr, ExprKind};
use crate::{Binder, Clause, Result, Type};

/// A regular expression that matches each spelling of a `uuid`.
const SPELLINGS: &str = "^(?:[0-9a-fA-F]{4}(?:-?[0-9a-fA-F]{4}){7}|[{][0-9a-fA-F]{4}(?:-?[0-9a-fA-F]{4}){7}[}])$";

impl Binder<'_> {
    /// Whether a value of type `text` is a string, or an array of strings, that gets its canonical spelling beside a value of type `other`.
    pub(crate) fn is_beside_uuid(&self, text: Type, other: Type) -> bool {
        self.scalar_type(other) == Type::UUID
            && self.scalar_type(text).category(self.catalog) == b'S'
            && !self.options.is_stored
            && self.allows(Leniency::ValueAsText)
    }

    /// Gives the canonical spelling to those strings among `values` that are compared with a `uuid` among the types `given`.
    pub(crate) fn respell_beside_uuid(&mut self, values: &mut [Expr], given: &[Type]) -> Result<()> {
        for (value, ty) in values.iter_mut().zip(given) {
            if self.scalar_type(value.ty).category(self.catalog) == b'S' && given.iter().any(|other| self.is_beside_uuid(*ty, *other)) {
                *value = self.canonical_uuid_text(value.take())?;
            }
        }
        Ok(())
    }

    /// Converts a string, or an array of strings, to text in which each `uuid` has its canonical spelling.
    ///
    /// A definition gets an expression that PostgreSQL and earlier releases accept too. There is no such expression for a whole array.
    pub(crate) fn canonical_uuid_text(&mut self, value: Expr) -> Result<Expr> {
        let at = value.at;
        let is_array = value.ty.element(self.catalog).is_some();
        let ty = if is_array { Type::TEXT_ARRAY } else { Type::TEXT };
        let mut text = if value.ty.is(ty) { value } else { self.cast(value, ty)? };
        if self.options.expands {
            return self.call("quire_uuid_text", vec![text], at);
        }
        if is_array {
            if let ExprKind::Array(items) = &mut text.kind {
                for item in items {
                    *item = self.canonical_uuid_text(item.take())?;
                }
            }
            return Ok(text);
        }
        self.allow_copies(&text, 2)?;
        let [is_uuid, parsed] = self.parsed_uuid(&text)?;
        let case = Case { operand: None, branches: vec![[is_uuid, self.cast(parsed, Type::TEXT)?]], otherwise: text };
        Ok(Expr::new(ExprKind::Case(Box::new(case)), Type::TEXT).at(at))
    }

    /// Returns the text that a CASE gives its canonical spelling, if the CASE has the form that [`Self::canonical_uuid_text`] writes into
    /// definitions. The function replaces such a CASE at execution, since the planner takes its cast for one that may fail.
    pub(crate) fn respelled_text(case: &Case) -> Option<&Expr> {
        let ([[condition, result]], None) = (case.branches.as_slice(), &case.operand) else { return None };
        let ExprKind::Operator(operator, operands) = &condition.kind else { return None };
        let ExprKind::Cast(uuid, _) = &result.kind else { return None };
        let ExprKind::Cast(parsed, _) = &uuid.kind else { return None };
        let text = &case.otherwise;
        let is_form = operator.name == "~"
            && operands.last() == Some(&Expr::text(SPELLINGS, Type::TEXT))
            && [uuid.ty, result.ty, text.ty] == [Type::UUID, Type::TEXT, Type::TEXT]
            && operands[0].is_same(text)
            && parsed.is_same(text);
        is_form.then_some(text)
    }

    /// Builds an extra condition for `a_uuid_column = a_text`, if the text is the same for all rows. The condition is true for the same
    /// rows, and can use an index on the column.
    pub(crate) fn uuid_lookup(&mut self, symbol: &str, operands: &[Expr]) -> Result<Option<Expr>> {
        let ("=", [left, right]) = (symbol, operands) else { return Ok(None) };
        let (column, text) = if left.ty == Type::UUID { (left, right) } else { (right, left) };
        let is_lookup = column.ty == Type::UUID
            && self.options.expands
            && matches!(text.ty.plain(), Type::TEXT | Type::VARCHAR)
            && self.is_beside_uuid(text.ty, column.ty)
            && !self.is_text_parameter(text)
            && matches!(self.scope.value_of(column), Some((ValueKind::Column, _)))
            && matches!(self.clause(), Clause::Where | Clause::JoinOn)
            && !text.any(&mut |part| matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(..)))
            && !text.is_volatile();
        if !is_lookup {
            return Ok(None);
        }
        self.allow_copies(text, 2)?;
        let case = Case { operand: None, branches: vec![self.parsed_uuid(text)?], otherwise: Expr::null(Type::UUID) };
        self.operator("=", vec![column.clone(), Expr::new(ExprKind::Case(Box::new(case)), Type::UUID)], text.at).map(Some)
    }

    /// Returns the condition that a text is a `uuid`, and the cast that is safe under this condition.
    fn parsed_uuid(&mut self, text: &Expr) -> Result<[Expr; 2]> {
        let is_uuid = self.operator("~", vec![text.clone(), Expr::text(SPELLINGS, Type::TEXT)], text.at)?;
        Ok([is_uuid, self.cast(text.clone(), Type::UUID)?])
    }
}
