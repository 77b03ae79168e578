//! Lowers comparisons: both sides are cast to one Arrow type, and then replaced by their keys. A column that is compared with a constant
//! stays bare wherever that is correct, so that scans can prune and search by it.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, binary_expr};
use quire_binder::{Result, SqlError, Type, builtins, tree};
use quire_error::sqlstate;
use quire_functions::functions::{CEILING_BOUND, DAYS_OFF, EXACT_BOUND, FLOOR_BOUND};
use quire_types::{KeyKind, SqlType};
use quire_values::DAY_MICROS;

use crate::lower::Lowering;
use crate::lower::numeric::{Digits, without_scale};
use crate::lower::value::{Value, is_constant, pinned, plain_field, widened};

/// The most integer digits of a number that is certainly less than 10³⁰, which stands for infinity in an `extract` result.
const FINITE_DIGITS_MAX: u8 = 20;

/// Returns DataFusion's comparison for a built-in operator that compares keys; `None` for other operators, and for geometric types, which
/// have no keys.
pub(super) fn comparison_of(operator: &builtins::Operator) -> Option<Operator> {
    let op = match operator.name {
        "=" => Operator::Eq,
        "<>" => Operator::NotEq,
        "<" | "~<~" => Operator::Lt,
        "<=" | "~<=~" => Operator::LtEq,
        ">" | "~>~" => Operator::Gt,
        ">=" | "~>=~" => Operator::GtEq,
        _ => return None,
    };
    builtins::type_info(operator.operands[0].oid).is_none_or(|info| info.category != b'G').then_some(op)
}

pub(super) fn key_kind(op: Operator) -> KeyKind {
    if matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq) { KeyKind::Order } else { KeyKind::Equality }
}

/// Whether a date may lie beyond the range of timestamps. A computed constant, such as `current_date`, is assumed to be within it.
fn may_exceed_timestamps(date: &Value) -> bool {
    !is_constant(&date.expr)
        || matches!(date.as_literal(), Some(ScalarValue::Date32(Some(day))) if DAY_MICROS.checked_mul((*day).into()).is_none())
}

fn swapped(op: Operator) -> Operator {
    op.swap().unwrap_or(op)
}

impl Lowering<'_> {
    pub(crate) fn compare(&self, op: Operator, left: Value, right: Value) -> Result<Expr> {
        let bounds = [self.loose_bounds(op, &left, &right)?, self.loose_bounds(swapped(op), &right, &left)?];
        let [left, right] = self.operands(op, left, right)?;
        Ok(bounds.into_iter().flatten().fold(binary_expr(left, op, right), Expr::and))
    }

    /// Returns two expressions of one Arrow type that are equal exactly when the two values are.
    pub(crate) fn comparable(&self, left: Value, right: Value) -> Result<[Expr; 2]> {
        self.operands(Operator::Eq, left, right)
    }

    fn operands(&self, op: Operator, left: Value, right: Value) -> Result<[Expr; 2]> {
        if is_constant(&left.expr) && !is_constant(&right.expr) {
            let [right, left] = self.operands(swapped(op), right, left)?;
            return Ok([left, right]);
        }
        let [left, right] = self.in_one_type(op, without_scale(left), without_scale(right))?;
        // A stored float has one NaN, but both zeros.
        let is_bare = match right.as_literal() {
            Some(ScalarValue::Float32(Some(number))) => left.is_stored() && *number != 0.0,
            Some(ScalarValue::Float64(Some(number))) => left.is_stored() && *number != 0.0,
            _ => false,
        };
        let key = |value: Value| -> Result<Expr> { Ok(self.shared_key(&value, key_kind(op))?.unwrap_or(value).expr) };
        Ok([if is_bare { left.expr } else { key(left)? }, key(right)?])
    }

    /// Converts both operands of a comparison to one Arrow type. The right side is converted where possible, so a constant should be on the
    /// right.
    pub(super) fn in_one_type(&self, op: Operator, left: Value, right: Value) -> Result<[Value; 2]> {
        use DataType::{Date32, Decimal128, LargeBinary, Timestamp};
        let (one, other) = (left.data_type().clone(), right.data_type().clone());
        if one == other {
            return Ok([left, right]);
        }
        if right.is_null() {
            let null = Value::null(left.ty, left.field.clone())?;
            return Ok([left, null]);
        }
        let is_small = Digits::of(&right).is_some_and(|digits| digits.whole <= FINITE_DIGITS_MAX);
        Ok(match (&one, &other) {
            (LargeBinary, Decimal128(..)) if is_small && let Some(part) = self.finite_part(&left)? => self.in_one_type(op, part, right)?,
            (LargeBinary, Decimal128(..)) if is_constant(&right.expr) => [left, self.represent(right, &plain_field(one))?],
            (Decimal128(..), Decimal128(..))
                if !is_constant(&right.expr)
                    && let Some(both) = Digits::of_all([&left, &right]) =>
            {
                [left, right].map(|value| widened(value, both.data_type()))
            }
            (Decimal128(..), Decimal128(..) | LargeBinary) | (Date32, Timestamp(_, None)) => [left, self.bound(op, right, one)],
            (LargeBinary, Decimal128(..)) => [self.bound(swapped(op), left, other), right],
            (Date32 | Timestamp(_, None), Timestamp(_, Some(_))) if self.is_utc() => {
                self.in_one_type(op, left, self.convert(right, Type::TIMESTAMP)?)?
            }
            (Timestamp(_, None), Date32) if may_exceed_timestamps(&right) => [self.bound(swapped(op), left, other), right],
            (Timestamp(_, None), Date32) => [left, self.convert(right, Type::TIMESTAMP)?],
            (Date32 | Timestamp(..), _) => [self.convert(left, Type::TIMESTAMPTZ)?, self.convert(right, Type::TIMESTAMPTZ)?],
            _ if one.is_integer() && other.is_integer() || one.is_floating() && other.is_floating() => {
                let fits =
                    |literal: &ScalarValue| literal.cast_to(&one).and_then(|cast| cast.cast_to(&other)).is_ok_and(|back| back == *literal);
                match one.primitive_width() > other.primitive_width() || right.as_literal().is_some_and(fits) {
                    true => [left, widened(right, one)],
                    false => [widened(left, other), right],
                }
            }
            _ => {
                let field = if left.is_null() || left.has_no_records() {
                    right.field.clone()
                } else if right.has_no_records() {
                    left.field.clone()
                } else {
                    self.merged(&left.field, &right.field)?
                };
                [self.represent(left, &field)?, self.represent(right, &field)?]
            }
        })
    }

    /// Converts the right operand of a comparison to the coarser type `to`, rounding so that the comparison's result stays the same.
    pub(super) fn bound(&self, op: Operator, value: Value, to: DataType) -> Value {
        let name = match op {
            Operator::LtEq | Operator::Gt => FLOOR_BOUND,
            Operator::Lt | Operator::GtEq => CEILING_BOUND,
            _ => EXACT_BOUND,
        };
        let ty = value.ty;
        self.folded(pinned(name, vec![value], ty, plain_field(to)))
    }

    fn is_utc(&self) -> bool {
        self.time_context.zone() == "UTC"
    }

    /// Returns extra range conditions for a column that is compared with a constant `timestamptz`, since a scan cannot see through the
    /// column's cast. They rely on no time zone being a day off UTC.
    fn loose_bounds(&self, op: Operator, column: &Value, moment: &Value) -> Result<Vec<Expr>> {
        let is_cast = matches!(
            (column.data_type(), moment.data_type()),
            (DataType::Date32 | DataType::Timestamp(_, None), DataType::Timestamp(_, Some(_)))
        );
        if !is_cast || self.is_utc() || !matches!(column.expr, Expr::Column(_)) || !is_constant(&moment.expr) {
            return Ok(vec![]);
        }
        let sides = [(Operator::GtEq, Operator::Gt, -1), (Operator::LtEq, Operator::Lt, 1)];
        let bound = |(loose, _, days): (Operator, Operator, i32)| {
            let moved = pinned(DAYS_OFF, vec![moment.clone(), Value::int4(days)], Type::TIMESTAMP, plain_field(SqlType::Timestamp.arrow()));
            self.compare(loose, column.clone(), moved)
        };
        sides.into_iter().filter(|(loose, strict, _)| [*loose, *strict, Operator::Eq].contains(&op)).map(bound).collect()
    }

    pub(super) fn distinct_from(&mut self, equals: &'static builtins::Operator, pair: &[tree::Expr; 2]) -> Result<Expr> {
        let [left, right] = self.pair(pair)?;
        if comparison_of(equals).is_some() {
            return self.compare(Operator::IsDistinctFrom, left, right);
        }
        let (left, right) = (self.once(left)?, self.once(right)?);
        let one_is_null = left.expr.clone().is_null().not_eq(right.expr.clone().is_null());
        Ok(one_is_null.or(self.operator(equals, vec![left, right], Type::BOOL)?.expr.is_false()))
    }

    /// Lowers an ordering comparison of two rows. The first pair of fields that are not equal decides.
    pub(super) fn row_comparison(&mut self, pairs: &[(&'static builtins::Operator, [tree::Expr; 2])]) -> Result<Expr> {
        let mut lowered = vec![];
        for (operator, [left, right]) in pairs {
            let unordered = || {
                SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("could not determine interpretation of row comparison operator {}", operator.name),
                )
            };
            lowered.push((comparison_of(operator).ok_or_else(unordered)?, self.reusable(left)?, self.reusable(right)?));
        }
        let (op, left, right) = lowered.pop().expect("compared rows have a field");
        let strictly = if matches!(op, Operator::Lt | Operator::LtEq) { Operator::Lt } else { Operator::Gt };
        lowered.into_iter().rev().try_fold(self.compare(op, left, right)?, |rest, (_, left, right)| {
            Ok(self.compare(strictly, left.clone(), right.clone())?.or(self.compare(Operator::Eq, left, right)?.and(rest)))
        })
    }
}
