//! Evaluates integer and numeric expressions in 64 bits, where a batch's bounds rule out every overflow.

use std::sync::Arc;

use arrow::buffer::NullBuffer;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_simd::{Numbers, Operation};

use super::{Expr, Expressions, NodeId, Values, once};
use crate::decimals::binary_of;

/// The most levels of an expression that are translated to 64-bit arithmetic. Each level holds a copy of the levels below it.
pub(super) const DEPTH_MAX: usize = 10;

pub(super) enum Term {
    Constant(Option<i64>),
    Cast(ScaledOperand),
    Apply(ScaledOperand, Operation, ScaledOperand),
    /// `CASE WHEN condition THEN one ELSE other END`. Both results are calculated for all rows, so they consist only of columns and 64-bit
    /// arithmetic.
    Choice(NodeId, NodeId, Option<NodeId>),
}

/// An operand of integer or decimal arithmetic, with the power of ten that brings it to the result's scale.
pub(super) struct ScaledOperand(NodeId, i64);

/// Returns the scale and greatest value of an integer or numeric type, or `None` for other types.
fn scale_and_max(data_type: &DataType) -> Option<(i8, i64)> {
    match data_type {
        DataType::Int16 => Some((0, i16::MAX.into())),
        DataType::Int32 => Some((0, i32::MAX.into())),
        DataType::Int64 => Some((0, i64::MAX)),
        DataType::Decimal128(precision, scale) => {
            Some((*scale, 10_i64.checked_pow((*precision).into()).map_or(i64::MAX, |power| power - 1)))
        }
        _ => None,
    }
}

fn operation_of(expr: &Expr) -> Option<Operation> {
    match (binary_of(expr).map(|binary| binary.op()), expr.downcast_ref().map(ScalarFunctionExpr::name)) {
        (Some(Operator::Plus), _) | (_, Some("quire_add")) => Some(Operation::Add),
        (Some(Operator::Minus), _) | (_, Some("quire_subtract")) => Some(Operation::Subtract),
        (Some(Operator::Multiply), _) | (_, Some("quire_multiply")) => Some(Operation::Multiply),
        _ => None,
    }
}

/// Whether an expression is a column or a literal, at most cast to integer types and changed by adding or subtracting literals. Over
/// integers, an aggregation sums such an expression without computing it for each row.
pub fn only_adds_constants(mut expr: &Arc<dyn PhysicalExpr>) -> bool {
    for _ in 0..DEPTH_MAX {
        let is_cast = expr.downcast_ref::<CastExpr>().is_some_and(|cast| cast.cast_type().is_signed_integer());
        expr = match (operation_of(expr), expr.children().as_slice()) {
            (None, &[only]) if is_cast => only,
            (Some(Operation::Add | Operation::Subtract), &[left, right]) if right.is::<Literal>() => left,
            (Some(Operation::Add), &[left, right]) if left.is::<Literal>() => right,
            _ => return expr.is::<Column>() || expr.is::<Literal>(),
        };
    }
    false
}

fn constant(value: &ScalarValue) -> Option<Term> {
    Some(Term::Constant(match value {
        ScalarValue::Int16(value) => value.map(i64::from),
        ScalarValue::Int32(value) => value.map(i64::from),
        ScalarValue::Int64(value) => *value,
        ScalarValue::Decimal128(value, ..) => value.map(i64::try_from).transpose().ok()?,
        _ => return None,
    }))
}

impl Expressions {
    /// Translates a literal, cast, arithmetic operation or simple CASE into an operation on 64-bit integers. Returns `None` for any other
    /// expression.
    pub(super) fn term(&mut self, expr: &Expr, data_type: &DataType, depth: usize) -> Result<Option<Term>> {
        let Some((scale, _)) = scale_and_max(data_type) else { return Ok(None) };
        if let Some(literal) = expr.downcast_ref::<Literal>() {
            return Ok(constant(literal.value()));
        }
        let case = expr.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none() && case.when_then_expr().len() == 1);
        let (operation, operands) = (operation_of(expr), expr.children());
        if operation.is_none() && case.is_none() && !expr.is::<CastExpr>() {
            return Ok(None);
        }
        let nodes = operands.iter().map(|operand| self.add_nested(operand, depth)).collect::<Result<Vec<_>>>()?;
        if case.is_some() {
            let fits = |at: usize| self.data_type(nodes[at]) == data_type && self.cannot_fail(operands[at]);
            let fits = *self.data_type(nodes[0]) == DataType::Boolean && (1..nodes.len()).all(fits);
            return Ok(fits.then(|| Term::Choice(nodes[0], nodes[1], nodes.get(2).copied())));
        }
        Ok(self.at_scale(scale, operation, &nodes))
    }

    /// Translates a cast or an arithmetic operation to 64-bit integers at the result's `scale`. Returns `None` if it would need rounding.
    fn at_scale(&self, scale: i8, operation: Option<Operation>, nodes: &[NodeId]) -> Option<Term> {
        let scale_of = |node: NodeId| Some(i32::from(scale_and_max(self.data_type(node))?.0));
        let scaled = |node: NodeId, scale: i32| Some(ScaledOperand(node, 10_i64.checked_pow((scale - scale_of(node)?).try_into().ok()?)?));
        let scale = i32::from(scale);
        Some(match (operation, nodes) {
            (None, &[only]) => Term::Cast(scaled(only, scale)?),
            (Some(Operation::Multiply), &[left, right]) => {
                Term::Apply(scaled(left, scale - scale_of(right)?)?, Operation::Multiply, ScaledOperand(right, 1))
            }
            (Some(operation), &[left, right]) => Term::Apply(scaled(left, scale)?, operation, scaled(right, scale)?),
            _ => return None,
        })
    }

    /// Whether an expression consists only of columns and operations that were translated to 64-bit integers, without any function call.
    fn cannot_fail(&self, expr: &Expr) -> bool {
        let has_term = self.known.get(expr).is_some_and(|node| self.nodes[node.0].term.is_some());
        expr.is::<Column>() || has_term && expr.children().into_iter().all(|operand| self.cannot_fail(operand))
    }
}

impl Values<'_> {
    /// Evaluates an expression node in 64-bit integers. Returns `None` if it has no such translation, or if a value may exceed 64 bits or
    /// the node's type.
    pub(super) fn calculated(&self, node: NodeId) -> Result<Option<&Numbers>> {
        let Some(term) = &self.nodes[node.0].term else { return Ok(None) };
        let calculate = || {
            let null = || self.constant(0).with_nulls(Some(&NullBuffer::new_null(self.rows())));
            let numbers = match term {
                Term::Constant(value) => Some(value.map_or_else(null, |value| self.constant(value))),
                Term::Cast(operand) => self.scaled(operand)?,
                Term::Apply(left, operation, right) => {
                    self.scaled(left)?.zip(self.scaled(right)?).and_then(|(left, right)| left.apply(*operation, &right))
                }
                Term::Choice(condition, one, other) => {
                    let (mask, other) = (self.mask(*condition)?, other.map_or_else(|| Ok(Some(null())), |other| self.operand(other))?);
                    self.operand(*one)?.zip(other).map(|(one, other)| one.or(&mask, &other))
                }
            };
            let (_, max) = scale_and_max(&self.nodes[node.0].data_type).expect("only numbers have terms");
            Ok(numbers.filter(|numbers| -max <= *numbers.bounds().start() && *numbers.bounds().end() <= max))
        };
        once(&self.forms[node.0].calculated, calculate).map(Option::as_ref)
    }

    /// Returns an operand's values as 64-bit integers. Arithmetic that may exceed 64 bits yields `None` and is not evaluated in a wider
    /// type, because a CASE may guard the rows on which it fails.
    fn operand(&self, node: NodeId) -> Result<Option<Numbers>> {
        Ok(if self.nodes[node.0].term.is_some() { self.calculated(node)? } else { self.numbers(node)? }.cloned())
    }

    fn scaled(&self, ScaledOperand(node, factor): &ScaledOperand) -> Result<Option<Numbers>> {
        let numbers = self.operand(*node)?;
        Ok(if *factor == 1 { numbers } else { numbers.and_then(|numbers| numbers.apply(Operation::Multiply, &self.constant(*factor))) })
    }
}
