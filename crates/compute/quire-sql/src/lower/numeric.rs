//! `numeric` is one SQL type with three representations in a plan.
//!
//! - A Decimal128, where all rows have one scale and 38 digits are enough: columns, constants, `+ - *`, sums.
//! - `quire_with_scale(decimal, scale)`, where only the scale differs by row: CASE, `coalesce`, `x / 2`. Comparisons, keys, casts,
//!   arithmetic and sums use the decimal within, so the scale is computed only if it is shown.
//! - LargeBinary, of arbitrary precision, for all other values.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::functions::core::greatest;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::min_max::max_udaf;
use datafusion::logical_expr::{AggregateUDF, Case, Expr, Operator, binary_expr, cast, lit};
use quire_binder::tree::{self, Aggregate, ExprKind};
use quire_binder::{Result, Type, builtins};
use quire_functions::functions::{HALF_DIGITS, HALVES, QUOTIENT_SCALE, WITH_SCALE, narrowest, operator_call, sum};
use quire_types::KeyKind;
use quire_walk::Walk;

use crate::lower::Lowering;
use crate::lower::value::{Value, arguments_of, is_repeatable, pinned, plain_field, widened};

/// The fewest significant digits that PostgreSQL gives a numeric quotient.
const QUOTIENT_DIGITS: u8 = 16;
/// The digits that DataFusion adds to a decimal's precision for its sum.
const SUM_DIGITS: u8 = 10;
/// The highest precision of columns that are summed in 128 bits even if their declared digits could overflow, as are their products up to
/// [`NARROW_SCALE_MAX`]: TPC-H's first query multiplies three `numeric(15, 2)`. An actual overflow is an error.
const NARROW_PRECISION_MAX: u8 = 20;
const NARROW_SCALE_MAX: u8 = 12;
/// The highest precision at which a `numeric` column, such as a product that a subquery has computed, is still summed in 128 bits.
const NARROW_PRODUCT_MAX: u8 = 34;

/// The most nodes of an expression that computes a numeric's scale, which repeats parts of the decimal's expression. Beyond this size,
/// arbitrary precision is faster to plan.
const SCALE_NODES_MAX: usize = 48;

/// A callback that adds an aggregate of one argument to a plan, and returns its column.
pub(crate) type Emit<'e> = dyn FnMut(Arc<AggregateUDF>, Expr, FieldRef) -> Result<Expr> + 'e;

/// How numeric arithmetic handles a result that might have more than 38 digits: by arbitrary precision, or by failing on overflow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Overflow {
    Widens,
    Fails,
}

/// The number of digits of an integer or decimal type, before and after the decimal point.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Digits {
    pub(super) whole: u8,
    pub(super) scale: u8,
}

impl Digits {
    pub(super) fn of(value: &Value) -> Option<Digits> {
        Digits::of_type(value.data_type())
    }

    pub(super) fn of_type(data_type: &DataType) -> Option<Digits> {
        let (precision, scale) = match data_type {
            DataType::Int16 => (5, 0),
            DataType::Int32 => (10, 0),
            DataType::Int64 => (19, 0),
            DataType::Decimal128(precision, scale) => (*precision, *scale as u8),
            _ => return None,
        };
        Some(Digits { whole: precision - scale, scale })
    }

    /// Returns the digits of a Decimal128 type that holds all the values; `None` if there is no such type.
    pub(super) fn of_all<'v>(values: impl IntoIterator<Item = &'v Value>) -> Option<Digits> {
        values.into_iter().map(Digits::of).reduce(|all, own| Some(all?.union(own?)))?.filter(|all| all.fit())
    }

    pub(super) fn union(self, other: Digits) -> Digits {
        Digits { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    fn longer(self, digits: u8) -> Digits {
        Digits { whole: self.whole + digits, ..self }
    }

    fn precision(self) -> u8 {
        self.whole + self.scale
    }

    fn fit(self) -> bool {
        self.precision() <= DECIMAL128_MAX_PRECISION
    }

    pub(super) fn data_type(self) -> DataType {
        DataType::Decimal128(self.precision().min(DECIMAL128_MAX_PRECISION), self.scale as i8)
    }
}

/// Converts a numeric literal to the narrowest Decimal128. Other values are unchanged.
pub(super) fn narrowed(value: Value) -> Value {
    let ty = value.ty;
    value.as_literal().and_then(narrowest).map_or(value, |literal| Value::scalar(literal, ty))
}

pub(super) fn has_own_scale(value: &Value) -> bool {
    arguments_of(WITH_SCALE, value).is_some()
}

fn has_long_scale(value: &Value) -> bool {
    let mut counts = 0..SCALE_NODES_MAX;
    arguments_of(WITH_SCALE, value).is_some_and(|(arguments, _)| arguments[1].exists(|_| Ok(counts.next().is_none())).unwrap_or(true))
}

/// Drops a numeric's per-row display scale, and returns the equal decimal. Other values are unchanged.
pub(crate) fn without_scale(value: Value) -> Value {
    split(value).0
}

/// Splits a `quire_with_scale` call into its decimal and its scale expression. Any other value is returned without a scale.
pub(super) fn split(value: Value) -> (Value, Option<Expr>) {
    match arguments_of(WITH_SCALE, &value) {
        Some(([decimal, scale], field)) => (Value::new(decimal.clone(), value.ty, field.clone()), Some(scale.clone())),
        _ => (value, None),
    }
}

pub(super) fn with_scale(decimal: Value, scale: Option<Expr>) -> Value {
    let Some(scale) = scale else { return decimal };
    pinned(WITH_SCALE, vec![decimal, Value::plain(scale, Type::INT4, DataType::Int32)], Type::NUMERIC, plain_field(DataType::LargeBinary))
}

fn scale_of(decimal: &Value, own: Option<Expr>) -> Expr {
    own.unwrap_or_else(|| lit(Digits::of(decimal).map_or(0, |digits| i32::from(digits.scale))))
}

/// The alternatives of a choice (such as CASE) among numerics of different scales: decimals of one type, each with its display scale.
pub(super) struct ScaledNumerics {
    pub(super) decimals: Vec<Expr>,
    pub(super) scales: Vec<Expr>,
    pub(super) data_type: DataType,
}

impl ScaledNumerics {
    pub(super) fn of(values: &[Value], ty: Type) -> Option<ScaledNumerics> {
        if ty != Type::NUMERIC || values.iter().any(has_long_scale) {
            return None;
        }
        let parts: Vec<_> = values.iter().cloned().map(split).collect();
        let mut given = parts.iter().filter(|(decimal, _)| !decimal.is_null());
        let all = Digits::of_all(given.clone().map(|(decimal, _)| decimal))?;
        if given.all(|(decimal, scale)| scale.is_none() && Digits::of(decimal).is_some_and(|own| own.scale == all.scale)) {
            return None;
        }
        let null = lit(ScalarValue::Decimal128(None, all.precision(), all.scale as i8));
        let aligned = |decimal: Value| if decimal.is_null() { null.clone() } else { widened(decimal, all.data_type()).expr };
        let (scales, decimals) = parts.into_iter().map(|(decimal, scale)| (scale_of(&decimal, scale), aligned(decimal))).unzip();
        Some(ScaledNumerics { decimals, scales, data_type: all.data_type() })
    }

    pub(super) fn chosen(&self, decimal: Expr, scale: Expr) -> Value {
        with_scale(Value::plain(decimal, Type::NUMERIC, self.data_type.clone()), Some(scale))
    }
}

/// Returns DataFusion's arithmetic operator for a built-in operator on numbers; `None` for other operators.
pub(super) fn arithmetic_of(operator: &builtins::Operator) -> Option<Operator> {
    let op = match operator.name {
        "+" => Operator::Plus,
        "-" => Operator::Minus,
        "*" => Operator::Multiply,
        "/" => Operator::Divide,
        "%" => Operator::Modulo,
        _ => return None,
    };
    operator.operands.iter().all(|ty| ty.is_number()).then_some(op)
}

/// Returns the digits of the result of Arrow's decimal arithmetic; `None` if Arrow has no operator for the operands that yields
/// PostgreSQL's value.
fn result_digits(op: Operator, left: &Value, right: &Value) -> Option<Digits> {
    let (left, right) = (Digits::of(left)?, Digits::of(right)?);
    match op {
        Operator::Plus | Operator::Minus => Some(left.union(right).longer(1)),
        Operator::Multiply => Some(Digits { whole: left.whole + right.whole + 1, scale: left.scale + right.scale }),
        _ => None,
    }
}

/// Returns `1 / divisor`, if the divisor is a literal by which every quotient is exact.
fn reciprocal(dividend: &Value, divisor: &Value) -> Option<Value> {
    let ScalarValue::Decimal128(Some(unscaled), _, scale) = divisor.as_literal()? else { return None };
    let exponent = (*scale as u32..=QUOTIENT_DIGITS.into()).find(|exponent| 10i128.pow(*exponent).checked_rem(*unscaled) == Some(0))?;
    let factor = 10i128.pow(exponent) / unscaled;
    let is_exact = Digits::of(dividend)?.precision() + (factor.unsigned_abs().ilog10() as u8) < QUOTIENT_DIGITS;
    let factor = narrowest(&ScalarValue::Decimal128(Some(factor), DECIMAL128_MAX_PRECISION, exponent as i8 - scale))?;
    (is_exact && is_repeatable(&dividend.expr)).then(|| Value::scalar(factor, Type::NUMERIC))
}

/// Returns the expression for the display scale of a sum or a product; `None` if that is the decimal's own scale in all rows.
fn result_scale(op: Operator, digits: Digits, operands: [(&Value, Option<Expr>); 2]) -> Option<Expr> {
    let is_full =
        |(decimal, own): &(&Value, Option<Expr>)| own.is_none() && Digits::of(decimal).is_some_and(|own| own.scale == digits.scale);

    let mut own = operands.iter().filter_map(|(_, own)| own.as_ref()).peekable();
    if own.peek().is_none() || op != Operator::Multiply && operands.iter().any(is_full) && own.all(is_chosen_literal) {
        return None;
    }
    let [left, right] = operands.map(|(decimal, own)| scale_of(decimal, own));
    Some(if op == Operator::Multiply { operator_call("quire_add", vec![left, right]) } else { greatest().call(vec![left, right]) })
}

/// Whether a scale expression only chooses among the scales of several decimals. Such a scale is not greater than their common scale, but a
/// quotient's may be.
fn is_chosen_literal(scale: &Expr) -> bool {
    match scale {
        Expr::Case(case) => case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr).all(|scale| is_chosen_literal(scale)),
        _ => scale.as_literal().is_some(),
    }
}

/// Whether the optimizer may fold an operand to zero. DataFusion replaces a product with zero by that zero, whose type is not the
/// product's.
fn may_become_zero(value: &Value) -> bool {
    match &value.expr {
        Expr::Literal(ScalarValue::Decimal128(unscaled, ..), _) => unscaled.is_none_or(|unscaled| unscaled == 0),
        Expr::BinaryExpr(_) => !value.expr.any_column_refs(),
        _ => !value.is_stored(),
    }
}

impl Lowering<'_> {
    pub(super) fn numeric_arithmetic(&self, op: Operator, left: Value, right: Value, overflow: Overflow) -> Value {
        let are_literals = left.as_literal().is_some() && right.as_literal().is_some();
        if op == Operator::Divide
            && !are_literals
            && let Some(factor) = reciprocal(&left, &right)
        {
            let scale = operator_call(QUOTIENT_SCALE, vec![left.expr.clone(), right.expr]);
            return with_scale(self.numeric_arithmetic(Operator::Multiply, left, factor, overflow), Some(scale));
        }
        let [(left, left_scale), (right, right_scale)] =
            [left, right].map(|value| if has_long_scale(&value) { (value, None) } else { split(value) });
        let has_room = |digits: &Digits| digits.fit() || overflow == Overflow::Fails && digits.scale <= NARROW_SCALE_MAX;
        let Some(digits) = result_digits(op, &left, &right).filter(has_room).filter(|_| !are_literals) else {
            let name = match op {
                Operator::Plus => "quire_exact_add",
                Operator::Minus => "quire_exact_subtract",
                Operator::Multiply => "quire_exact_multiply",
                Operator::Divide => "quire_exact_divide",
                _ => "quire_exact_modulo",
            };
            return self.exact_call(name, with_scale(left, left_scale), with_scale(right, right_scale));
        };
        let scale = result_scale(op, digits, [(&left, left_scale), (&right, right_scale)]);
        let needs_type = op == Operator::Multiply && (may_become_zero(&left) || may_become_zero(&right));
        let result = binary_expr(left.expr, op, right.expr);
        with_scale(
            Value::plain(if needs_type { cast(result, digits.data_type()) } else { result }, Type::NUMERIC, digits.data_type()),
            scale,
        )
    }

    fn exact_call(&self, name: &str, left: Value, right: Value) -> Value {
        narrowed(self.folded(Value::plain(operator_call(name, vec![left.expr, right.expr]), Type::NUMERIC, DataType::LargeBinary)))
    }

    /// Lowers the unary minus of a number of any type.
    pub(super) fn negated(&self, value: Value) -> Value {
        let (Value { expr, ty, field }, scale) = split(value);
        let negated = match field.data_type() {
            DataType::Decimal128(..) if expr.as_literal().is_none() => Expr::Negative(Box::new(expr)),
            _ => operator_call("quire_negative", vec![expr]),
        };
        with_scale(self.folded(Value::plain(negated, ty, field.data_type().clone())), scale)
    }

    /// Lowers the argument of a sum or an average.
    pub(crate) fn addend(&mut self, expr: &tree::Expr) -> Result<Value> {
        Ok(self.narrow_addend(expr)?.0)
    }

    /// Lowers the argument of a sum or an average, and also returns whether it is computed only from operands of small precision.
    #[recursive::recursive]
    fn narrow_addend(&mut self, expr: &tree::Expr) -> Result<(Value, bool)> {
        if let ExprKind::Operator(operator, operands) = &expr.kind
            && let (Some(op), [left, right], Type::NUMERIC) = (arithmetic_of(operator), operands.as_slice(), expr.ty)
        {
            let ((left, is_left_narrow), (right, is_right_narrow)) = (self.narrow_addend(left)?, self.narrow_addend(right)?);
            let overflow = if is_left_narrow && is_right_narrow { Overflow::Fails } else { Overflow::Widens };
            return Ok((self.numeric_arithmetic(op, left, right, overflow), overflow == Overflow::Fails));
        }
        let value = self.expr(expr)?;
        let is_narrow = Digits::of(&value).is_some_and(|digits| digits.precision() <= NARROW_PRECISION_MAX);
        Ok((value, is_narrow))
    }

    /// Lowers `sum` or `avg` of numbers. An average is computed from a sum and a count.
    pub(crate) fn sum_or_average(&self, aggregate: &Aggregate, mut value: Value, emit: &mut Emit<'_>) -> Result<Value> {
        if aggregate.distinct && value.data_type().is_floating() {
            value = self.key_value(&value, KeyKind::Equality)?.unwrap_or(value);
        }
        let counted = without_scale(value.clone()).expr;
        let total = self.total(value, aggregate.distinct, emit)?;
        if aggregate.call.function.name() == "sum" {
            return self.convert(total, aggregate.ty);
        }
        let count = Value::plain(emit(count_udaf(), counted, plain_field(DataType::Int64))?, Type::INT8, DataType::Int64);
        let (total, count) = (self.convert(total, aggregate.ty)?, self.convert(count, aggregate.ty)?);
        Ok(match aggregate.ty {
            Type::FLOAT8 => {
                Value::plain(operator_call("quire_float_average", vec![total.expr, count.expr]), Type::FLOAT8, DataType::Float64)
            }
            _ => self.exact_call("quire_average", total, count),
        })
    }

    fn total(&self, value: Value, is_distinct: bool, emit: &mut Emit<'_>) -> Result<Value> {
        let (value, scale) = split(value);
        let mut summed = |addend: Value, ty: Type, result: DataType| -> Result<Value> {
            Ok(Value::plain(emit(sum(), addend.expr, plain_field(result.clone()))?, ty, result))
        };
        let is_product = |digits: Digits| {
            let is_computed = matches!(value.expr, Expr::BinaryExpr(_) | Expr::Cast(_)) || digits.precision() <= NARROW_PRODUCT_MAX;
            value.ty == Type::NUMERIC && is_computed && digits.scale <= NARROW_SCALE_MAX
        };
        match (value.data_type(), Digits::of(&value)) {
            (DataType::Int16 | DataType::Int32, _) => summed(widened(value, DataType::Int64), Type::INT8, DataType::Int64),
            (DataType::Float32 | DataType::Float64, _) => summed(widened(value, DataType::Float64), Type::FLOAT8, DataType::Float64),
            (_, Some(digits)) if digits.longer(SUM_DIGITS).fit() || is_product(digits) => {
                let is_given = Box::new(value.expr.clone().is_not_null());
                let total = summed(widened(value, digits.data_type()), Type::NUMERIC, digits.longer(SUM_DIGITS).data_type())?;
                let scale = scale.map(|scale| match &scale {
                    Expr::ScalarFunction(call) if call.name() == QUOTIENT_SCALE => scale,
                    // The scale of a NULL value is ignored.
                    _ => Expr::Case(Case::new(None, vec![(is_given, Box::new(scale))], None)),
                });
                Ok(with_scale(total, scale.map(|scale| emit(max_udaf(), scale, plain_field(DataType::Int32))).transpose()?))
            }
            // The halves of a wide decimal are summed separately, each in 128 bits.
            (_, Some(digits)) if !is_distinct && scale.is_none() => {
                let result = DataType::Decimal128(HALF_DIGITS + SUM_DIGITS, 0);
                let [high, low] = HALVES
                    .map(|half| summed(value.with_expr(operator_call(half, vec![value.expr.clone()])), Type::NUMERIC, result.clone()));
                let number = |unscaled: i128, scale: u8| {
                    Value::scalar(ScalarValue::Decimal128(Some(unscaled), DECIMAL128_MAX_PRECISION, scale as i8), Type::NUMERIC)
                };
                let unscaled = self.exact_call("quire_exact_add", self.exact_call("quire_exact_multiply", high?, number(1 << 64, 0)), low?);
                Ok(self.exact_call("quire_exact_multiply", unscaled, number(1, digits.scale)))
            }
            _ => {
                summed(self.represent(with_scale(value, scale), &plain_field(DataType::LargeBinary))?, Type::NUMERIC, DataType::LargeBinary)
            }
        }
    }
}
