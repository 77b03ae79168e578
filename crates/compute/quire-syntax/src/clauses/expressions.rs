//! The forms of expressions, and the clauses of calls, windows, sort keys and types.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::{
    AccessExpr, Array, ArrayElemTypeDef, CaseWhen, CastKind, CeilFloorKind, CharLengthUnits, CharacterLength, DataType, DateTimeField,
    DuplicateTreatment, ExactNumberInfo, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause,
    FunctionArgumentList, FunctionArguments, InTarget, Interval, NullTreatment, OrderByExpr, OrderByOptions, OrderBySort, Subscript,
    TypedString, Value, WindowFrame, WindowSpec, WindowType,
};

use crate::clauses::{refuse, syntax_error};

/// The window functions that take their value from one row. DataFusion implements IGNORE NULLS for these and for `array_agg`.
const PICK_ROW: [&str; 5] = ["lag", "lead", "first_value", "last_value", "nth_value"];

/// Rejects an expression node that is syntax of another database. The caller's tree traversal visits its operands, and the binder rejects
/// unknown operators and kinds of constants.
pub(super) fn expression(expr: &Expr) -> Result<(), SqlError> {
    match expr {
        Expr::Identifier(_)
        | Expr::CompoundIdentifier(_)
        | Expr::Value(_)
        | Expr::Nested(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsUnknown(_)
        | Expr::IsNotUnknown(_)
        | Expr::IsDistinctFrom(_, _)
        | Expr::IsNotDistinctFrom(_, _)
        | Expr::IsNormalized { expr: _, form: _, negated: _ }
        | Expr::Between { expr: _, negated: _, low: _, high: _ }
        | Expr::BinaryOp { left: _, op: _, right: _ }
        | Expr::UnaryOp { op: _, expr: _ }
        | Expr::Like { negated: _, any: _, expr: _, pattern: _, escape_char: _ }
        | Expr::ILike { negated: _, any: _, expr: _, pattern: _, escape_char: _ }
        | Expr::SimilarTo { negated: _, expr: _, pattern: _, escape_char: _ }
        | Expr::AnyOp { left: _, compare_op: _, right: _, is_some: _ }
        | Expr::AllOp { left: _, compare_op: _, right: _ }
        | Expr::AtTimeZone { timestamp: _, time_zone: _ }
        | Expr::Extract { field: _, syntax: _, expr: _ }
        | Expr::Position { expr: _, r#in: _ }
        | Expr::Substring { expr: _, substring_from: _, substring_for: _, special: _, shorthand: _ }
        | Expr::Trim { trim_where: _, trim_what: _, expr: _, trim_characters: _ }
        | Expr::Overlay { expr: _, overlay_what: _, overlay_from: _, overlay_for: _ }
        | Expr::Collate { expr: _, collation: _ }
        | Expr::Exists { subquery: _, negated: _ }
        | Expr::Subquery(_)
        | Expr::GroupingSets(_)
        | Expr::Cube(_)
        | Expr::Rollup(_)
        | Expr::Tuple(_)
        | Expr::Array(Array { elem: _, named: _ })
        | Expr::Wildcard(_)
        | Expr::QualifiedWildcard(_, _) => Ok(()),
        Expr::Case { case_token: _, end_token: _, operand: _, conditions, else_result: _ } => {
            conditions.iter().try_for_each(|CaseWhen { condition: _, result: _ }| Ok(()))
        }
        Expr::CompoundFieldAccess { root: _, access_chain } => access_chain.iter().try_for_each(access),
        Expr::Function(function) => call(function),
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon | CastKind::TryCast | CastKind::SafeCast,
            expr: _,
            data_type: ty,
            format,
        } => {
            refuse(&[(format.is_some(), "FORMAT")])?;
            data_type(ty)
        }
        Expr::TypedString(TypedString { data_type: ty, value: _, uses_odbc_syntax: _ }) => data_type(ty),
        Expr::Interval(constant) => interval(constant),
        Expr::Ceil { expr: _, field } | Expr::Floor { expr: _, field } => match field {
            CeilFloorKind::DateTimeField(field) => refuse(&[(*field != DateTimeField::NoDateTime, "TO")]),
            CeilFloorKind::Scale(_) => {
                Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "functions ceil and floor with two arguments do not exist"))
            }
        },
        Expr::Convert { is_try: _, expr: _, data_type: _, charset: _, target_before_value: _, styles: _ } => {
            Err(SqlError::unsupported("CONVERT"))
        }
        Expr::RLike { negated: _, expr: _, pattern: _, regexp } => Err(syntax_error(if *regexp { "REGEXP" } else { "RLIKE" })),
        Expr::In { expr: _, target, negated: _, global } => match target {
            InTarget::List(_) | InTarget::Subquery(_) => refuse(&[(*global, "GLOBAL")]),
            InTarget::Unnest(_) => Err(syntax_error("UNNEST")),
            InTarget::Table { name, args: _ } => Err(syntax_error(name)),
        },
        other => Err(syntax_error(other)),
    }
}

fn access(step: &AccessExpr) -> Result<(), SqlError> {
    match step {
        AccessExpr::Dot(_) | AccessExpr::Subscript(Subscript::Index { index: _ }) => Ok(()),
        AccessExpr::Subscript(Subscript::Slice { lower_bound: _, upper_bound: _, stride }) => refuse(&[(stride.is_some(), ":")]),
    }
}

fn interval(interval: &Interval) -> Result<(), SqlError> {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    let Interval { value, leading_field, leading_precision, last_field, fractional_seconds_precision } = interval;
    // After a number the binder reads every unit. After a string only the standard's six fields are read.
    let is_string = matches!(value.as_ref(), Expr::Value(constant) if !matches!(constant.value, Value::Number(_, _)));
    let mut fields = leading_field.iter().chain(last_field);
    if is_string && let Some(field) = fields.find(|field| !matches!(field, Year | Month | Day | Hour | Minute | Second)) {
        return Err(syntax_error(field).with_hint("Write the unit inside the quotes, as in INTERVAL '2 weeks'."));
    }
    // Only seconds have a precision, and only one.
    refuse(&[(leading_precision.is_some() && (*leading_field != Some(Second) || fractional_seconds_precision.is_some()), "(")])
}

fn call(function: &Function) -> Result<(), SqlError> {
    let Function { name, uses_odbc_syntax: _, parameters, args, filter: _, null_treatment, over, within_group } = function;
    refuse(&[(!matches!(parameters, FunctionArguments::None), "(")])?;
    let is_one_of = |names: &[&str]| {
        name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| names.iter().any(|known| name.value.eq_ignore_ascii_case(known)))
    };
    let picks_row = over.is_some() && is_one_of(&PICK_ROW);
    match null_treatment {
        None | Some(NullTreatment::RespectNulls) => {}
        Some(NullTreatment::IgnoreNulls) => refuse(&[(!picks_row && !is_one_of(&["array_agg"]), "IGNORE")])?,
    }
    match args {
        FunctionArguments::None | FunctionArguments::Subquery(_) => {}
        FunctionArguments::List(FunctionArgumentList { duplicate_treatment, args, clauses }) => {
            if picks_row && *duplicate_treatment == Some(DuplicateTreatment::Distinct) {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "DISTINCT is not implemented for window functions"));
            }
            args.iter().try_for_each(argument)?;
            clauses.iter().try_for_each(argument_clause)?;
        }
    }
    within_group.iter().try_for_each(sort_key)?;
    match over {
        None | Some(WindowType::NamedWindow(_)) => Ok(()),
        Some(WindowType::WindowSpec(spec)) => window(spec),
    }
}

pub(super) fn argument(argument: &FunctionArg) -> Result<(), SqlError> {
    match argument {
        FunctionArg::Named { name: _, arg: _, operator: FunctionArgOperator::Space } => Err(SqlError::unsupported("XMLPARSE")),
        FunctionArg::Unnamed(value) | FunctionArg::Named { name: _, arg: value, operator: _ } => match value {
            FunctionArgExpr::Expr(_) | FunctionArgExpr::QualifiedWildcard(_) | FunctionArgExpr::Wildcard => Ok(()),
            FunctionArgExpr::WildcardWithOptions(options) => Err(syntax_error(options)),
        },
        FunctionArg::ExprNamed { name: _, arg: _, operator } => Err(syntax_error(operator)),
    }
}

fn argument_clause(clause: &FunctionArgumentClause) -> Result<(), SqlError> {
    match clause {
        FunctionArgumentClause::OrderBy(keys) => keys.iter().try_for_each(sort_key),
        // PostgreSQL has these since version 16.
        FunctionArgumentClause::JsonNullClause(_) | FunctionArgumentClause::JsonReturningClause(_) => Err(SqlError::unsupported(clause)),
        other => Err(syntax_error(other)),
    }
}

pub(super) fn window(window: &WindowSpec) -> Result<(), SqlError> {
    let WindowSpec {
        window_name: _,
        partition_by: _,
        order_by,
        window_frame: None | Some(WindowFrame { units: _, start_bound: _, end_bound: _ }),
    } = window;
    order_by.iter().try_for_each(sort_key)
}

pub(super) fn sort_key(key: &OrderByExpr) -> Result<(), SqlError> {
    let OrderByExpr { expr: _, options: OrderByOptions { sort, nulls_first: _ }, with_fill } = key;
    match sort {
        None | Some(OrderBySort::Asc | OrderBySort::Desc) => refuse(&[(with_fill.is_some(), "WITH")]),
        // `rewrite::expressions` has turned `USING <` and `USING >` into directions.
        Some(OrderBySort::Using(operator)) => Err(SqlError::unsupported(format!("ORDER BY … USING {operator}"))),
    }
}

/// Rejects the type modifiers that the binder would ignore. The binder rejects the types that Quire lacks.
pub(super) fn data_type(mut ty: &DataType) -> Result<(), SqlError> {
    use DataType as T;
    // The size of an array has no effect in PostgreSQL either.
    while let T::Array(ArrayElemTypeDef::SquareBracket(item, _)) = ty {
        ty = item;
    }
    // `tokens::array_types` has rewritten ARRAY after the name of a type.
    if let T::Array(ArrayElemTypeDef::Qualified(item, _)) = ty {
        return Err(SqlError::unsupported(ty).with_hint(format!("Write {item}[].")));
    }
    if let T::SmallInt(width) | T::Int(width) | T::Integer(width) | T::BigInt(width) | T::Int2(width) | T::Int4(width) | T::Int8(width) = ty
    {
        return refuse(&[(width.is_some(), "(")]);
    }
    if let T::Varchar(length) | T::CharacterVarying(length) | T::CharVarying(length) | T::Char(length) | T::Character(length) = ty {
        return match length {
            None | Some(CharacterLength::IntegerLength { length: _, unit: None | Some(CharLengthUnits::Characters) }) => Ok(()),
            Some(CharacterLength::IntegerLength { length: _, unit: Some(CharLengthUnits::Octets) }) => Err(syntax_error("OCTETS")),
            // `varchar(MAX)` is `varchar`, which has no limit.
            Some(CharacterLength::Max) => refuse(&[(matches!(ty, T::Char(_) | T::Character(_)), "MAX")]),
        };
    }
    if let T::Float(precision) = ty {
        return match precision {
            ExactNumberInfo::Precision(0) => {
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "precision for type float must be at least 1 bit"))
            }
            ExactNumberInfo::Precision(bits) if *bits > 53 => {
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "precision for type float must be less than 54 bits"))
            }
            ExactNumberInfo::None | ExactNumberInfo::Precision(_) => Ok(()),
            ExactNumberInfo::PrecisionAndScale(_, _) => Err(syntax_error(",")),
        };
    }
    refuse(&[(matches!(ty, T::Double(digits) if *digits != ExactNumberInfo::None), "(")])
}
