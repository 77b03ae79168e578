//! Chooses how an operator is computed. Comparisons, arithmetic of numbers and LIKE become DataFusion's own where they can.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Like, Operator, binary_expr};
use quire_binder::{Result, Type, builtins};
use quire_functions::functions::{BYTES_AS_CHARACTERS, operator_call};
use quire_types::SqlType;

use super::comparisons::comparison_of;
use crate::lower::Lowering;
use crate::lower::numeric::{Overflow, arithmetic_of};
use crate::lower::value::{Value, is_constant, widened};

/// The most `_` after a `%` in a pattern for Arrow's LIKE. The automaton for `%a_…_b` has 2ⁿ states for n of them; up to this number they
/// all fit its cache.
const WILDCARDS_MAX: usize = 12;

impl Lowering<'_> {
    pub(crate) fn operator(&mut self, operator: &'static builtins::Operator, operands: Vec<Value>, ty: Type) -> Result<Value> {
        let [left, right] = match (<[Value; 2]>::try_from(operands), arithmetic_of(operator)) {
            (Ok([left, right]), Some(op)) => return self.arithmetic(op, left, right, ty),
            (Ok(pair), None) => pair,
            (Err(mut operands), Some(Operator::Plus)) => return Ok(Value { ty, ..operands.remove(0) }),
            (Err(mut operands), Some(_)) => return Ok(self.negated(Value { ty, ..operands.remove(0) })),
            (Err(operands), None) => return self.operator_kernel(operator, operands, ty),
        };
        match comparison_of(operator) {
            Some(op) => self.compare(op, left, right).map(Value::boolean),
            None if matches!(operator.name, "~~" | "~~*" | "!~~" | "!~~*") => self.like(operator, left, right).map(Value::boolean),
            None => self.operator_kernel(operator, vec![left, right], ty),
        }
    }

    fn arithmetic(&self, op: Operator, left: Value, right: Value, ty: Type) -> Result<Value> {
        if ty.is(Type::NUMERIC) {
            return Ok(self.numeric_arithmetic(op, left, right, Overflow::Widens));
        }
        let field = self.field_of(ty)?;
        let [left, right] = [left, right].map(|value| widened(value, field.data_type().clone()).expr);
        let name = match op {
            Operator::Plus => "quire_add",
            Operator::Minus => "quire_subtract",
            Operator::Multiply => "quire_multiply",
            Operator::Divide => "quire_divide",
            _ => return Ok(Value::new(binary_expr(left, op, right), ty, field)),
        };
        Ok(self.folded(Value::new(operator_call(name, vec![left, right]), ty, field)))
    }

    fn like(&self, operator: &builtins::Operator, text: Value, pattern: Value) -> Result<Expr> {
        let written = pattern.as_literal().and_then(|literal| literal.try_as_str().flatten()).unwrap_or_default();

        let ignores_blanks = written.ends_with('%') && !written.trim_end_matches('%').ends_with([' ', '_', '\\']);
        let text = if ignores_blanks { self.trimmed(text)? } else { self.padded(text)? };
        let is_stepwise = !is_constant(&pattern.expr) || self.has_many_wildcards(&pattern);
        let ignores_case = operator.name.ends_with('*') || operator.operands[0] == Type::CITEXT;
        let [text, pattern] = [text, pattern].map(|value| match value.sql_type() {
            SqlType::Bytea => Ok(operator_call(BYTES_AS_CHARACTERS, vec![value.expr])),
            // Arrow's ILIKE folds case otherwise than `lower()`: it takes `ſ` for `s`, and does not take `İ` for `i`.
            _ if ignores_case => self.kernel("lower", vec![value], Type::TEXT).map(|lowered| lowered.expr),
            _ => Ok(value.expr),
        });
        let is_negated = operator.name.starts_with('!');
        if is_stepwise {
            let matches = operator_call("quire_stepwise_like", vec![text?, pattern?]);
            return Ok(if is_negated { !matches } else { matches });
        }
        Ok(Expr::Like(Like::new(is_negated, Box::new(text?), Box::new(pattern?), None, false)))
    }

    /// Whether a constant LIKE pattern has so many `_` after a `%` that Arrow's regular expression, which cannot be cancelled, would be
    /// slow for each byte. A pattern that cannot be computed here fails when a row needs it.
    fn has_many_wildcards(&self, pattern: &Value) -> bool {
        let has_many = |value: &ScalarValue| {
            let rest = value.try_as_str().flatten().and_then(|text| text.split_once('%'));
            rest.is_some_and(|(_, rest)| rest.matches('_').count() > WILDCARDS_MAX)
        };
        match pattern.as_literal() {
            Some(value) => has_many(value),
            None => self.computed(pattern.expr.clone()).is_ok_and(|value| has_many(&value)),
        }
    }
}
