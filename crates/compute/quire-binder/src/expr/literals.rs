//! Literals, parameters, written casts and COLLATE.

use quire_error::sqlstate;
use sqlparser::ast::{self, CastKind, DataType, UnaryOperator, Value};

use super::{positions, start, syntax_error, without_parentheses};
use crate::calls::QualifiedName;
use crate::tree::{CastContext, Expr, ExprKind, Position};
use crate::types::IntervalField;
use crate::{Binder, Result, SqlError, Type};

/// The highest parameter number, since the wire protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = u16::MAX as usize;
/// The number of digits below which a decimal literal is known to fit `numeric` without being parsed.
const PLAIN_DIGITS_MAX: usize = 1000;

impl Binder<'_> {
    pub(super) fn literal(&mut self, written: &ast::ValueWithSpan) -> Result<Expr> {
        let at = Position::from(written.span);
        let value = match &written.value {
            Value::Null => Ok(Expr::null(Type::UNKNOWN)),
            Value::Boolean(value) => Ok(Expr::boolean(*value)),
            Value::Number(digits, _) => self.number(digits),
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text)
            | Value::NationalStringLiteral(text)
            | Value::DollarQuotedString(ast::DollarQuotedString { value: text, .. }) => Ok(Expr::text(text, Type::UNKNOWN)),
            Value::SingleQuotedByteStringLiteral(bits) => self.read_literal(bits, Type::BIT),
            Value::HexStringLiteral(digits) => self.read_literal(&format!("x{digits}"), Type::BIT),
            Value::Placeholder(name) => self.parameter(name, at),
            other => Err(syntax_error(other)),
        };
        value.map(|value| value.at(at)).map_err(|error| at.locate(error))
    }

    fn number(&mut self, digits: &str) -> Result<Expr> {
        if let Ok(value) = digits.parse::<i64>() {
            return Ok(Expr::integer(value, if i32::try_from(value).is_ok() { Type::INT4 } else { Type::INT8 }));
        }
        if digits.contains('_') {
            return self.number(&digits.replace('_', ""));
        }
        let is_digits = |part: &str| (1..PLAIN_DIGITS_MAX).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit());
        let is_as_printed =
            |(whole, fraction): (&str, &str)| is_digits(whole) && is_digits(fraction) && (whole == "0" || !whole.starts_with('0'));
        match digits.split_once('.').is_some_and(is_as_printed) {
            true => Ok(Expr::text(digits, Type::NUMERIC)),
            false => self.read_literal(digits, Type::NUMERIC),
        }
    }

    fn parameter(&mut self, name: &str, at: Position) -> Result<Expr> {
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok()).ok_or_else(|| syntax_error(&name))?;
        if let Some(variables) = self.options.variables
            && let Some(value) = variables.find(self, &[name.to_string()], at)?
        {
            return Ok(value);
        }
        let types = &mut self.findings.parameters;
        if self.options.infers_parameters && (types.len()..=PARAMETERS_MAX).contains(&number) {
            types.resize(number, Type::UNKNOWN);
        }
        match number.checked_sub(1).and_then(|place| types.get(place)) {
            Some(ty) => Ok(Expr::new(ExprKind::Parameter(number - 1), *ty)),
            None => Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"))),
        }
    }

    /// Binds a prefix operator. A minus before a number becomes part of the literal, so that `-2147483648` is an `integer`.
    pub(super) fn prefix_operation(&mut self, whole: &ast::Expr, op: &UnaryOperator, operand: &ast::Expr) -> Result<Expr> {
        let (mut inner, mut is_negative, at) = (whole, false, start(whole));
        while let ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } = inner {
            (inner, is_negative) = (without_parentheses(expr), !is_negative);
        }
        if let ast::Expr::Value(ast::ValueWithSpan { value: Value::Number(digits, _), .. }) = inner
            && !digits.starts_with('-')
        {
            return Ok(self.number(&format!("{}{digits}", if is_negative { "-" } else { "" }))?.at(at));
        }
        if *op == UnaryOperator::PGPostfixFactorial {
            return Err(syntax_error(op));
        }
        let operand = self.expr(operand)?;
        self.operator(&op.to_string(), vec![operand], at)
    }

    /// Binds a literal that is prefixed by its type, such as `date '2026-01-01'`.
    pub(super) fn typed_literal(&mut self, written: &ast::TypedString) -> Result<Expr> {
        let ty = match &written.data_type {
            // Before a literal these keywords do not mean a length of 1.
            DataType::Char(None) | DataType::Character(None) => Type::BPCHAR,
            DataType::Bit(None) => Type::BIT,
            other => self.type_name(other)?,
        };
        let value = self.literal(&written.value)?;
        self.cast(value, ty)
    }

    /// Binds an interval literal such as `INTERVAL '1 2' DAY TO HOUR`, or `INTERVAL 2 WEEK` as other databases write it.
    pub(super) fn interval_literal(&mut self, written: &ast::Interval) -> Result<Expr> {
        let value = self.expr(&written.value)?;
        let (at, unit) = (value.at, written.leading_field.as_ref().map(ToString::to_string));
        if value.ty.is_number() {
            let unit = self.read_literal(&format!("1 {}", unit.as_deref().unwrap_or("second")), Type::INTERVAL)?;
            return self.operator("*", vec![value, unit], at);
        }
        let last = written.last_field.as_ref().and_then(|field| IntervalField::named(&field.to_string()));
        let ty = match (unit.as_deref().and_then(IntervalField::named), last) {
            (None, _) => Type::INTERVAL,
            (Some(only), None) => Type::interval(only, only),
            (Some(first), Some(last)) if first < last && (first < IntervalField::Day) == (last < IntervalField::Day) => {
                Type::interval(first, last)
            }
            (_, Some(last)) => return Err(syntax_error(&last.name())),
        };
        let digits = written.fractional_seconds_precision.or(written.leading_precision);
        self.cast(value, digits.map_or(ty, |digits| ty.with_second_digits(u8::try_from(digits).unwrap_or(u8::MAX))))
    }

    pub(super) fn written_cast(&mut self, kind: &CastKind, written: &ast::Expr, data_type: &DataType) -> Result<Expr> {
        let ty = self.type_name(data_type)?;
        let mut value = match without_parentheses(written) {
            // The type decides that of the elements, which need have no common type, or may be missing.
            ast::Expr::Array(array) if ty.element(self.catalog).is_some() => {
                self.array(&array.elem, Some(ty.base(self.catalog)))?.at(start(written))
            }
            _ => self.expr(written)?,
        };
        let at = value.at;
        if matches!(kind, CastKind::TryCast | CastKind::SafeCast) {
            let args = vec![self.resolve_unknown(value)?, Expr::null(ty.base(self.catalog))];
            value = self.call("quire_try_cast", args, at)?;
        }
        // An error points to the cast, not to its operand.
        if !self.can_coerce(value.ty, ty, CastContext::Explicit) {
            value.at = if *kind == CastKind::DoubleColon { positions::end(written).unwrap_or(at) } else { at.back("CAST(".len()) };
        }
        self.cast(value, ty)
    }

    /// Binds the expression `value COLLATE name`.
    pub(super) fn collated(&mut self, value: Expr, name: &ast::ObjectName) -> Result<Expr> {
        let at = QualifiedName::of(name)?.at.back("COLLATE ".len());
        if !value.ty.is_collatable(self.catalog) {
            return Err(at.error(sqlstate::DATATYPE_MISMATCH, format!("collations are not supported by type {}", self.shown(value.ty))));
        }
        let collation = self.text_names().collation(name).map_err(|error| at.locate(error))?;
        self.check_qualifier(&QualifiedName::of(name)?)?;
        self.collations.has_seen_collation = true;
        Ok(Expr { at: value.at, ty: value.ty, kind: ExprKind::Collate(Box::new(value), collation) })
    }
}
