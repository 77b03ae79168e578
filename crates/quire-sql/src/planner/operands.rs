//! The operands of an operator, by whose types PostgreSQL chooses what it does, and how a plan says what was chosen.

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Placeholder, ScalarFunction};
use datafusion::logical_expr::planner::{PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, ReturnFieldArgs};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{self, REGEX_IMATCH, REGEX_MATCH, is_exact, shown_type, sql_error};
use quire_types::{RangeOver, SqlType};

use crate::SqlError;
use crate::values::is_relative;

/// Calls one of our functions by its name.
pub(super) type Call<'a> = &'a dyn Fn(&'static str, Vec<Expr>) -> Expr;

/// One operand.
pub(super) struct Side {
    pub(super) expr: Expr,
    pub(super) ty: DataType,
    pub(super) sql: Option<SqlType>,
}

impl Side {
    pub(super) fn of(expr: Expr, schema_free_type: DataType) -> Side {
        Side { sql: SqlType::of_arrow(&schema_free_type), ty: schema_free_type, expr }
    }

    /// A literal in quotes, which has no type yet.
    pub(super) fn unknown(&self) -> Option<&ScalarValue> {
        match &self.expr {
            Expr::Literal(value @ ScalarValue::Utf8(Some(_)), None) => Some(value),
            _ => None,
        }
    }

    /// The same but for the sign of a constant zero, by which the planner would tell `x = 0` from `x = -0`.
    pub(super) fn with_one_zero(self) -> Side {
        match &self.expr {
            Expr::Literal(ScalarValue::Float64(Some(value)), noted) if *value == 0.0 => {
                Side { expr: Expr::Literal(ScalarValue::Float64(Some(0.0)), noted.clone()), ..self }
            }
            _ => self,
        }
    }

    pub(super) fn is_network(&self) -> bool {
        matches!(self.sql, Some(SqlType::Inet | SqlType::Cidr))
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.ty, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(_, _))
    }

    pub(super) fn is_interval(&self) -> bool {
        matches!(self.ty, DataType::Interval(_))
    }

    pub(super) fn is_number(&self) -> bool {
        self.ty.is_numeric() || is_exact(&self.ty)
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
            && !self.sql.is_some_and(|ty| ty == SqlType::Uuid || ty.is_document())
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Arithmetic,
    Comparison,
    Concatenation,
    Bits,
    /// Of arrays and json.
    Nested,
    /// Of networks, ranges and geometric types only.
    Spans,
}

impl Kind {
    pub(super) fn of(op: &BinaryOperator) -> Option<Kind> {
        use BinaryOperator as Op;
        Some(match op {
            Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo | Op::LtDashGt => Kind::Arithmetic,
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => Kind::Comparison,
            Op::StringConcat => Kind::Concatenation,
            Op::BitwiseAnd | Op::BitwiseOr | Op::PGBitwiseXor | Op::PGBitwiseShiftLeft | Op::PGBitwiseShiftRight => Kind::Bits,
            Op::Question | Op::QuestionPipe | Op::QuestionAnd | Op::HashMinus | Op::AtQuestion | Op::AtAt => Kind::Nested,
            Op::PGOverlap | Op::AtArrow | Op::ArrowAt | Op::Arrow | Op::LongArrow | Op::HashArrow | Op::HashLongArrow => Kind::Nested,
            Op::AndLt | Op::AndGt | Op::AndLtPipe | Op::PipeAndGt | Op::LtLtPipe | Op::PipeGtGt => Kind::Spans,
            Op::LtCaret | Op::GtCaret | Op::TildeEq | Op::DoubleHash => Kind::Spans,
            Op::QuestionHash | Op::QuestionDash | Op::QuestionDashPipe | Op::QuestionDoublePipe => Kind::Spans,
            Op::Custom(name) if matches!(name.as_str(), "<<=" | ">>=" | "-|-") => Kind::Spans,
            Op::Custom(name) if functions::word_operator(name).is_some() => Kind::Arithmetic,
            _ => return None,
        })
    }
}

/// What `to_field` says of an operand but its name. That names each level of it, each with all that is below: for a sum of 200 terms, whose
/// operands are asked for one after the other, this took seconds.
pub(crate) fn operand_field(operand: &Expr, schema: &DFSchema) -> Result<FieldRef> {
    let Expr::ScalarFunction(call) = operand else { return operand.to_field(schema).map(|(_, field)| field) };
    let fields = call.args.iter().map(|arg| operand_field(arg, schema)).collect::<Result<Vec<_>>>()?;
    let values: Vec<_> = call.args.iter().map(|arg| if let Expr::Literal(value, _) = arg { Some(value) } else { None }).collect();
    let coerced = fields_with_udf(&fields, call.func.as_ref())?;
    call.func.return_field_from_args(ReturnFieldArgs { arg_fields: &coerced, scalar_arguments: &values })
}

/// Whether the session's zone, time or settings decide what a literal is.
pub(crate) fn is_of_session(value: &ScalarValue, ty: SqlType) -> bool {
    let text = value.try_as_str().flatten().unwrap_or_default();
    match ty {
        SqlType::Timestamptz | SqlType::Timetz => true,
        SqlType::Timestamp | SqlType::Date | SqlType::Time => is_relative(text),
        // By `intervalstyle` the first sign may hold for all that follows.
        SqlType::Interval => text.contains('-'),
        // The catalog says what values there are.
        SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Reg(_) => true,
        SqlType::Array(element) => is_of_session(value, element.ty()),
        SqlType::Range(over) | SqlType::Multirange(over) => !matches!(over, RangeOver::Int4 | RangeOver::Int8 | RangeOver::Numeric),
        _ => false,
    }
}

/// An operator as errors name it, with the types of its operands.
fn shown_operator(op: &BinaryOperator, left: &Side, right: &Side) -> String {
    let name = |side: &Side| side.sql.map_or_else(|| shown_type(&side.ty), SqlType::name);
    format!("{} {op} {}", name(left), name(right))
}

pub(super) fn no_choice(op: &BinaryOperator, left: &Side, right: &Side) -> datafusion::error::DataFusionError {
    let error = SqlError::new("42725", format!("operator is not unique: {}", shown_operator(op, left, right)));
    sql_error(error.with_hint("Could not choose a best candidate operator. You might need to add explicit type casts."))
}

pub(super) fn no_operator(op: &BinaryOperator, left: &Side, right: &Side) -> datafusion::error::DataFusionError {
    let message = format!("operator does not exist: {}", shown_operator(op, left, right));
    sql_error(
        SqlError::new("42883", message)
            .with_hint("No operator matches the given name and argument types. You might need to add explicit type casts."),
    )
}

/// An operation for which we have no plan, if DataFusion may have one. Of operators that it does not know it would say that they are not supported.
pub(super) fn left_to_planner(raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
    use BinaryOperator as Op;
    if !matches!(raw.op, Op::Custom(_) | Op::LtDashGt | Op::Question | Op::QuestionPipe | Op::QuestionAnd) {
        return Ok(PlannerResult::Original(raw));
    }
    let side =
        |expr: Expr| operand_field(&expr, schema).map(|field| Side { ty: field.data_type().clone(), sql: SqlType::of_field(&field), expr });
    Err(no_operator(&raw.op, &side(raw.left)?, &side(raw.right)?))
}

pub(super) fn operator_of(op: &BinaryOperator) -> Operator {
    match op {
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        _ => Operator::Eq,
    }
}

/// An operator as a function: its name, and its arguments.
pub(super) enum Planned {
    Call(&'static str, Vec<Expr>),
    Expr(Expr),
}

/// What stands right of an operator that takes parts of a document, where a parameter may say for itself what it is: a key, or a path of keys.
pub(super) fn parameter(op: &BinaryOperator, expr: Expr) -> Expr {
    use BinaryOperator as Op;
    let key = Field::new("item", DataType::Utf8View, true);
    match op {
        Op::HashArrow | Op::HashLongArrow | Op::HashMinus | Op::QuestionPipe | Op::QuestionAnd => {
            of_type(expr, Field::new("", DataType::List(key.into()), true))
        }
        _ => of_type(expr, key),
    }
}

/// A parameter that has no type yet as one of this type; anything else as it is.
pub(super) fn of_type(expr: Expr, field: Field) -> Expr {
    match expr {
        Expr::Placeholder(Placeholder { id, field: None }) => Expr::Placeholder(Placeholder::new_with_field(id, Some(field.into()))),
        other => other,
    }
}

pub(super) fn is_untyped(side: &Side) -> bool {
    side.unknown().is_some() || side.ty.is_null()
}

/// A literal in quotes as a value of a type; anything else as it is.
pub(super) fn typed(side: &Side, ty: SqlType) -> Expr {
    if matches!(side.expr, Expr::Placeholder(_)) {
        return of_type(side.expr.clone(), ty.field("", true));
    }
    if side.unknown().is_none() {
        return side.expr.clone();
    }
    let name = Expr::Literal(ScalarValue::Utf8(Some(ty.name())), None);
    Expr::ScalarFunction(ScalarFunction::new_udf(functions::cast_udf().into(), vec![side.expr.clone(), name]))
}

/// The function that `~`, `~*`, `!~` or `!~*` of texts is planned as, and whether the operator negates it.
pub(super) fn regex_function(op: &BinaryOperator, operands: [&Expr; 2], schema: &DFSchema) -> Option<(&'static str, bool)> {
    let planned = match op {
        BinaryOperator::PGRegexMatch => (REGEX_MATCH, false),
        BinaryOperator::PGRegexIMatch => (REGEX_IMATCH, false),
        BinaryOperator::PGRegexNotMatch => (REGEX_MATCH, true),
        BinaryOperator::PGRegexNotIMatch => (REGEX_IMATCH, true),
        _ => return None,
    };
    let is_of_other_type = |operand: &Expr| operand.get_type(schema).is_ok_and(|ty| !ty.is_string() && !ty.is_null());
    (!operands.into_iter().any(is_of_other_type)).then_some(planned)
}
