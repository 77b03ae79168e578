//! Casts, and values as literals of their types.

use arrow::array::Array;
use datafusion::sql::sqlparser::ast::{
    self, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, UnaryOperator, Value,
};
use quire_functions::functions::CAST;
use quire_types::{RangeOver, SqlType};

use crate::syntax::ast::call;
use crate::syntax::expressions::{nested, taken, text_literal};
use crate::syntax::type_names::sql_type;
use crate::values;

/// A value as a literal of its type.
pub(crate) fn scalar_literal(array: &arrow::array::ArrayRef, row: usize, ty: SqlType) -> Expr {
    if array.is_null(row) {
        return cast_to(Expr::Value(Value::Null.into()), ty);
    }
    let mut text = Vec::new();
    // Without the blanks that a `char(n)` is shown with.
    values::write_text(array, row, if matches!(ty, SqlType::Char(_)) { SqlType::Text } else { ty }, &mut text);
    let text = String::from_utf8_lossy(&text).into_owned();
    match ty {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => integer(&text),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) => Expr::Value(Value::SingleQuotedString(text).into()),
        SqlType::Bool => Expr::Value(Value::Boolean(text == "t").into()),
        _ => cast_to(Expr::Value(Value::SingleQuotedString(text).into()), ty),
    }
}

pub(crate) fn integer(text: &str) -> Expr {
    let number = |digits: &str| Expr::Value(Value::Number(digits.to_string(), false).into());
    match text.strip_prefix('-') {
        Some(digits) => Expr::Nested(Box::new(Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(number(digits)) })),
        None => number(text),
    }
}

pub(crate) fn cast_to(expr: Expr, ty: SqlType) -> Expr {
    cast(expr, ast_type(ty))
}

pub(crate) fn null_array(item: SqlType) -> Expr {
    cast_to(Expr::Value(Value::Null.into()), item.array())
}

pub(crate) fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None }
}

/// `quire_cast(expr, 'type')`.
pub(crate) fn typed_cast(expr: Expr, ty: SqlType) -> Expr {
    call(CAST, vec![expr, text_literal(ty.name())])
}

/// What a cast is of, and the type if it is one of those that are known.
pub(crate) fn cast_parts(expr: &Expr) -> Option<(&Expr, Option<SqlType>)> {
    match expr {
        Expr::Cast { expr: inner, data_type, .. } => Some((inner.as_ref(), sql_type(data_type).ok())),
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if name.to_string() == CAST => {
            match list.args.as_slice() {
                [FunctionArg::Unnamed(FunctionArgExpr::Expr(inner)), FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(ty)))] => {
                    Some((inner, SqlType::parse_name(&ty.clone().into_string()?)))
                }
                _ => None,
            }
        }
        _ => None,
    }
}

/// The integer that a literal says, if it fits.
pub(crate) fn integer_literal(expr: &Expr) -> Option<i32> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Number(digits, _) => digits.parse().ok(),
            _ => None,
        },
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => integer_literal(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match expr.as_ref() {
            Expr::Value(value) => match &value.value {
                Value::Number(digits, _) => format!("-{digits}").parse().ok(),
                _ => None,
            },
            other => integer_literal(other)?.checked_neg(),
        },
        _ => None,
    }
}

/// An integer literal is an integer when it fits; the planner would make it a bigint.
pub(crate) fn type_number(expr: &mut Expr) {
    if integer_literal(expr).is_some() {
        let number = nested(taken(expr));
        *expr = cast_to(number, SqlType::Int4);
    }
}

/// A type that a user defined, by its lasting name.
pub(crate) fn user_type(name: &str) -> DataType {
    DataType::Custom(ObjectName::from(vec![Ident::with_quote('"', name)]), vec![])
}

pub(crate) fn ast_type(ty: SqlType) -> DataType {
    use ast::{ExactNumberInfo, TimezoneInfo};
    match ty {
        SqlType::Bool => DataType::Boolean,
        SqlType::Int2 => DataType::SmallInt(None),
        SqlType::Int4 => DataType::Int(None),
        SqlType::Int8 => DataType::BigInt(None),
        SqlType::Float4 => DataType::Real,
        SqlType::Float8 => DataType::DoublePrecision,
        SqlType::Numeric { precision, scale } => {
            DataType::Numeric(ExactNumberInfo::PrecisionAndScale(u64::from(precision), i64::from(scale)))
        }
        SqlType::Exact(None) => DataType::Numeric(ExactNumberInfo::None),
        SqlType::Exact(Some(digits)) => {
            DataType::Numeric(ExactNumberInfo::PrecisionAndScale(u64::from(digits.precision), i64::from(digits.scale)))
        }
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) => DataType::Text,
        SqlType::Bytea => DataType::Bytea,
        SqlType::Date => DataType::Date,
        SqlType::Time => DataType::Time(None, TimezoneInfo::None),
        SqlType::Timetz => DataType::Time(None, TimezoneInfo::WithTimeZone),
        SqlType::Timestamp => DataType::Timestamp(None, TimezoneInfo::None),
        SqlType::Timestamptz => DataType::Timestamp(None, TimezoneInfo::WithTimeZone),
        SqlType::Interval => DataType::Interval { fields: None, precision: None },
        SqlType::Uuid => DataType::Uuid,
        SqlType::Json => DataType::JSON,
        SqlType::Enum(_) | SqlType::Composite(_) => user_type(&ty.name()),
        SqlType::Range(RangeOver::User { .. }) | SqlType::Multirange(RangeOver::User { .. }) => user_type(&ty.name()),
        SqlType::Jsonb => DataType::JSONB,
        SqlType::Jsonpath
        | SqlType::Inet
        | SqlType::Cidr
        | SqlType::Macaddr
        | SqlType::Macaddr8
        | SqlType::Citext
        | SqlType::Hstore
        | SqlType::Money
        | SqlType::Tid
        | SqlType::Tsvector
        | SqlType::Tsquery
        | SqlType::Range(_)
        | SqlType::Multirange(_)
        | SqlType::Figure(_)
        | SqlType::Oid
        | SqlType::Reg(_)
        | SqlType::Void
        | SqlType::Name => DataType::Custom(ast::ObjectName::from(vec![ast::Ident::new(ty.name())]), vec![]),
        // In quotes it has no length; without them and without a length it is one bit.
        SqlType::Bit(None) => user_type("bit"),
        SqlType::QuotedChar => user_type("char"),
        SqlType::Bit(length) => DataType::Bit(length.map(u64::from)),
        SqlType::Varbit(length) => DataType::BitVarying(length.map(u64::from)),
        SqlType::Array(item) => DataType::Array(ast::ArrayElemTypeDef::SquareBracket(Box::new(ast_type(item.ty())), None)),
    }
}
