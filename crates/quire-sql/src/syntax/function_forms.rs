//! Forms of SQL that are calls of functions: EXTRACT, AT TIME ZONE, OVERLAPS, SUBSTRING and their kind, operators that the planner
//! lacks, and arguments by name.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CeilFloorKind, DateTimeField, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectNamePart, Subscript, TableFactor, UnaryOperator, Value,
};
use quire_functions::functions;
use quire_types::SqlType;

use crate::SqlError;
use crate::postgres::operators;
use crate::syntax::array_forms;
use crate::syntax::array_subqueries::array_of_rows;
use crate::syntax::ast::{call, is_row};
use crate::syntax::balanced_conditions::chain;
use crate::syntax::casts::{cast_to, typed_cast};
use crate::syntax::expressions::{self};
use crate::syntax::identifiers::fold;
use crate::syntax::mentioned_columns::names_column;
use crate::syntax::named_arguments::put_in_place;
use crate::syntax::type_operators::{type_argument, unnested};
use crate::syntax::user_calls::may_vary;

/// Begins the text of the subscript that `(c).zip` is to the planner; see `planner::composites`.
pub(crate) const ATTRIBUTE: &str = "quire:attribute:";
/// What `.*` behind a row is to the parser: the name of a part.
pub(crate) const ALL_ATTRIBUTES: &str = "quire:all";

/// What VARIADIC before an argument is to the parser: its name.
pub(crate) const VARIADIC_MARK: &str = "quire:variadic";

/// The operator that is made a call of its function.
const STARTS_WITH: &str = "^@";

/// `make_interval`'s arguments by name.
const INTERVAL_PARTS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

pub(crate) fn rewrite(expr: &mut Expr) -> Result<(), SqlError> {
    let null = || Expr::Value(Value::Null.into());
    let taken = |expr: &mut Box<Expr>| std::mem::replace(expr.as_mut(), null());
    if let Some(among) = among_rows(expr) {
        *expr = among;
        return Ok(());
    }
    match expr {
        Expr::Extract { field, expr: value, .. } => {
            let unit = match field {
                DateTimeField::Custom(name) => name.value.clone(),
                other => other.to_string(),
            };
            *expr = call("extract", vec![text(unit.to_lowercase()), taken(value)]);
        }
        Expr::CompoundFieldAccess { access_chain, .. } => array_forms::with_one_subscript(access_chain),
        Expr::AtTimeZone { timestamp, time_zone } => {
            *expr = call("timezone", vec![taken(time_zone), taken(timestamp)]);
        }
        Expr::Substring { expr: value, substring_from, substring_for, shorthand, .. } => {
            // `substr` takes no patterns.
            for count in substring_from.iter_mut().chain(substring_for.iter_mut()).filter(|_| *shorthand) {
                if matches!(count.as_ref(), Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_))) {
                    **count = typed_cast(taken(count), SqlType::Int4);
                }
            }
            let mut arguments = vec![taken(value)];
            match (substring_from, substring_for) {
                (Some(from), length) => {
                    arguments.push(numbered(taken(from)));
                    arguments.extend(length.as_mut().map(|l| numbered(taken(l))));
                }
                (None, Some(length)) => arguments.extend([numbered(number("1")), numbered(taken(length))]),
                (None, None) => {}
            }
            *expr = call("substring", arguments);
        }
        Expr::Overlay { expr: value, overlay_what, overlay_from, overlay_for } => {
            let mut arguments = vec![taken(value), taken(overlay_what), numbered(taken(overlay_from))];
            arguments.extend(overlay_for.as_mut().map(|length| numbered(taken(length))));
            *expr = call("overlay", arguments);
        }
        Expr::Ceil { expr: value, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
            *expr = call("ceil", vec![numbered(taken(value))]);
        }
        Expr::Floor { expr: value, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
            *expr = call("floor", vec![numbered(taken(value))]);
        }
        Expr::UnaryOp { op, expr: value } => {
            let name = match op {
                UnaryOperator::PGSquareRoot => "sqrt",
                UnaryOperator::PGCubeRoot => "cbrt",
                UnaryOperator::PGAbs => "abs",
                UnaryOperator::BitwiseNot => "quire_not_bits",
                UnaryOperator::PGPrefixFactorial => "tsquery_not",
                UnaryOperator::DoubleAt => "point",
                UnaryOperator::AtDashAt => "length",
                UnaryOperator::Hash => "npoints",
                UnaryOperator::QuestionDash => "ishorizontal",
                UnaryOperator::QuestionPipe => "isvertical",
                _ => return Ok(()),
            };
            let value = if name == "sqrt" { typed_cast(taken(value), SqlType::Float8) } else { numbered(taken(value)) };
            *expr = call(name, vec![value]);
        }
        Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => {
            let (Some(mut one), Some(mut other)) = (row_items(left), row_items(right)) else { return Ok(()) };
            for (side, name) in [(&one, "left"), (&other, "right")] {
                if side.len() != 2 {
                    return Err(SqlError::syntax(format!("wrong number of parameters on {name} side of OVERLAPS expression")));
                }
            }
            let arguments = one.drain(..).chain(other.drain(..)).collect();
            *expr = call("overlaps", arguments);
        }
        Expr::BinaryOp { left, op: BinaryOperator::PGStartsWith, right } => *expr = call("starts_with", vec![taken(left), taken(right)]),
        Expr::Like { any, negated, expr: value, pattern, .. } => {
            let like = |value, pattern| Expr::Like { negated: *negated, any: false, expr: value, pattern, escape_char: None };
            let op = if *negated { BinaryOperator::PGNotLikeMatch } else { BinaryOperator::PGLikeMatch };
            if let Some(alternatives) = like_each(value, pattern, *any, op, like) {
                *expr = alternatives;
            }
        }
        Expr::ILike { any, negated, expr: value, pattern, .. } => {
            let like = |value, pattern| Expr::ILike { negated: *negated, any: false, expr: value, pattern, escape_char: None };
            let op = if *negated { BinaryOperator::PGNotILikeMatch } else { BinaryOperator::PGILikeMatch };
            if let Some(alternatives) = like_each(value, pattern, *any, op, like) {
                *expr = alternatives;
            }
        }
        Expr::AnyOp { left, compare_op, right, .. } if !matches!(right.as_ref(), Expr::Subquery(_)) => {
            let (left, right) = (taken(left), taken(right));
            *expr = quantified(left, compare_op, right, true);
        }
        Expr::AllOp { left, compare_op, right } if !matches!(right.as_ref(), Expr::Subquery(_)) => {
            let (left, right) = (taken(left), taken(right));
            *expr = quantified(left, compare_op, right, false);
        }
        Expr::IsNormalized { expr: value, form, negated } => {
            let form = form.map_or_else(|| "NFC".to_string(), |form| form.to_string());
            let is_normalized = call("is_normalized", vec![taken(value), text(form)]);
            *expr = match negated {
                true => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(is_normalized) },
                false => is_normalized,
            };
        }
        // A row is NULL when all of it is, and not NULL when none of it is.
        Expr::IsNull(row) | Expr::IsNotNull(row) => {
            let Some(items) = row_items(row) else { return Ok(()) };
            let null = matches!(expr, Expr::IsNull(_));
            let check = |item: Expr| if null { Expr::IsNull(Box::new(item)) } else { Expr::IsNotNull(Box::new(item)) };
            *expr = all_of(items.into_iter().map(check), BinaryOperator::And);
        }
        Expr::BinaryOp { left, op, right } if is_comparison(op) => {
            let (Some(one), Some(other)) = (row_items(left), row_items(right)) else { return Ok(()) };
            if one.len() != other.len() {
                return Err(SqlError::syntax("unequal number of entries in row expressions"));
            }
            if one.is_empty() {
                return Err(SqlError::new("0A000", "cannot compare rows of zero length"));
            }
            *expr = compared_items(one, op, other);
        }
        Expr::Function(function) => match cast_of(function) {
            Some((value, ty)) => *expr = cast_to(value, ty),
            None => {
                arguments(function)?;
                if let Some(operation) = operation(function) {
                    *expr = operation;
                }
            }
        },
        _ => {}
    }
    Ok(())
}

/// `(c).zip` as `(c)['zip']`, which the planner has a place for. Names at the beginning belong to that of a column: `t.c[1].zip`.
pub(crate) fn attributes_as_subscripts(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    let mut is_name = matches!(root.as_ref(), Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    for access in access_chain {
        is_name &= matches!(access, AccessExpr::Dot(_));
        if let AccessExpr::Dot(Expr::Identifier(name)) = access
            && !is_name
        {
            *access = AccessExpr::Subscript(Subscript::Index { index: text(format!("{ATTRIBUTE}{}", fold(name))) });
        }
    }
}

/// Whether a subscript is the name of a part.
pub(crate) fn is_attribute(subscript: &Subscript) -> bool {
    let Subscript::Index { index: Expr::Value(value) } = subscript else { return false };
    matches!(&value.value, Value::SingleQuotedString(name) if name.starts_with(ATTRIBUTE))
}

/// `date(x)` is a cast: PostgreSQL takes a type's name for a function of one argument.
fn cast_of(function: &mut Function) -> Option<(Expr, SqlType)> {
    const TYPES: [(&str, SqlType); 6] = [
        ("date", SqlType::Date),
        ("int2", SqlType::Int2),
        ("int4", SqlType::Int4),
        ("int8", SqlType::Int8),
        ("float4", SqlType::Float4),
        ("float8", SqlType::Float8),
    ];
    let [ObjectNamePart::Identifier(name)] = function.name.0.as_slice() else { return None };
    let FunctionArguments::List(list) = &mut function.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(value))] = list.args.as_mut_slice() else { return None };
    let name = fold(name);
    let (_, ty) = TYPES.iter().find(|(known, _)| *known == name)?;
    Some((std::mem::replace(value, Expr::Value(Value::Null.into())), *ty))
}

/// `jsonb_contains(a, b)` is `a @> b`: behind each operator is a function.
fn operation(function: &Function) -> Option<Expr> {
    let FunctionArguments::List(list) = &function.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(left)), FunctionArg::Unnamed(FunctionArgExpr::Expr(right))] = list.args.as_slice()
    else {
        return None;
    };
    let name = fold(function.name.0.last()?.as_ident()?);
    let operator = operators::served_by(&name).filter(|operator| !functions::is_ours(&name) && operator.name != STARTS_WITH)?;
    let op = expressions::operator(&operator.name)?;
    // A constant in quotes is of the type that the function takes.
    let typed = |argument: &Expr, ty: Option<SqlType>| match (argument, ty) {
        (Expr::Value(value), Some(ty)) if matches!(value.value, Value::SingleQuotedString(_)) => typed_cast(argument.clone(), ty),
        _ => argument.clone(),
    };
    let (left_type, right_type) = operator.operands().unzip();
    let operation = Expr::BinaryOp { left: Box::new(typed(left, left_type)), op, right: Box::new(typed(right, right_type)) };
    Some(Expr::Nested(Box::new(operation)))
}

/// `(a, b) IS DISTINCT FROM (c, d)` by its items, before these are planned.
pub(crate) fn distinct_rows(expr: &mut Expr) -> Result<(), SqlError> {
    let (left, right, is_distinct) = match &*expr {
        Expr::IsDistinctFrom(left, right) => (left, right, true),
        Expr::IsNotDistinctFrom(left, right) => (left, right, false),
        _ => return Ok(()),
    };
    let (Some(one), Some(other)) = (row_items(left), row_items(right)) else { return Ok(()) };
    if one.len() != other.len() {
        return Err(SqlError::syntax("unequal number of entries in row expressions"));
    }
    let pairs = one.into_iter().zip(other).map(|(left, right)| match is_distinct {
        true => Expr::IsDistinctFrom(Box::new(left), Box::new(right)),
        false => Expr::IsNotDistinctFrom(Box::new(left), Box::new(right)),
    });
    *expr = all_of(pairs.collect::<Vec<_>>().into_iter(), if is_distinct { BinaryOperator::Or } else { BinaryOperator::And });
    Ok(())
}

/// The items of `(a, b)` or `ROW (a, b)`, in any number of parentheses.
pub(crate) fn row_items(expr: &Expr) -> Option<Vec<Expr>> {
    match expr {
        Expr::Tuple(items) => Some(items.clone()),
        Expr::Nested(inner) => row_items(inner),
        Expr::Function(Function { name, args: FunctionArguments::List(list), over: None, .. }) if is_row(name) => {
            let item = |argument: &FunctionArg| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(item)) => Some(item.clone()),
                _ => None,
            };
            list.args.iter().map(item).collect()
        }
        _ => None,
    }
}

/// `(a, b) BETWEEN (1, 1) AND (5, 5)` as its two comparisons, which are NULL where an item that decides is.
pub(super) fn rows_between(expr: &mut Expr) {
    let Expr::Between { expr: row, negated, low, high } = expr else { return };
    if row_items(row).is_some() && !may_vary(row) {
        let compared = |op, end: &mut Expr| expressions::binary(row.as_ref().clone(), op, expressions::taken(end));
        let within = expressions::nested(expressions::both(compared(BinaryOperator::GtEq, low), compared(BinaryOperator::LtEq, high)));
        *expr = if *negated { expressions::not(within) } else { within };
    }
}

/// Two rows of as many items, compared.
pub(super) fn compared_items(one: Vec<Expr>, op: &BinaryOperator, other: Vec<Expr>) -> Expr {
    let joined_by = match op {
        BinaryOperator::Eq => BinaryOperator::And,
        BinaryOperator::NotEq => BinaryOperator::Or,
        _ => return in_order(&one, &other, op).unwrap_or_else(expressions::null),
    };
    let pairs = one.into_iter().zip(other);
    all_of(pairs.map(|(left, right)| expressions::binary(expressions::nested(left), op.clone(), expressions::nested(right))), joined_by)
}

/// Rows compared by `<` or its kind: by their first items that are not equal, which gives NULL where it cannot be told whether these are.
fn in_order(one: &[Expr], other: &[Expr], op: &BinaryOperator) -> Option<Expr> {
    let strictly = match op {
        BinaryOperator::Lt | BinaryOperator::LtEq => BinaryOperator::Lt,
        _ => BinaryOperator::Gt,
    };
    let nested = |expr: Expr| Box::new(Expr::Nested(Box::new(expr)));
    let compared = |(left, right): (&Expr, &Expr), op: &BinaryOperator| Expr::BinaryOp {
        left: nested(left.clone()),
        op: op.clone(),
        right: nested(right.clone()),
    };
    let mut pairs = one.iter().zip(other).rev();
    let last = compared(pairs.next()?, op);
    let whole = pairs.fold(last, |rest, pair| {
        let equal = Expr::BinaryOp { left: nested(compared(pair, &BinaryOperator::Eq)), op: BinaryOperator::And, right: nested(rest) };
        Expr::BinaryOp { left: nested(compared(pair, &strictly)), op: BinaryOperator::Or, right: nested(equal) }
    });
    Some(*nested(whole))
}

/// The parts joined by AND or OR.
pub(crate) fn all_of(parts: impl Iterator<Item = Expr>, op: BinaryOperator) -> Expr {
    let joined = chain(parts.collect(), &op);
    Expr::Nested(Box::new(joined.unwrap_or(Expr::Value(Value::Boolean(true).into()))))
}

/// `x = ANY (SELECT …)` is `x IN (SELECT …)`, and `x <> ALL (SELECT …)` is NOT IN.
fn among_rows(expr: &Expr) -> Option<Expr> {
    let (value, rows, negated) = match expr {
        Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => (left, right, false),
        Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => (left, right, true),
        _ => return None,
    };
    match rows.as_ref() {
        Expr::Subquery(subquery) => Some(Expr::InSubquery { expr: value.clone(), subquery: subquery.clone(), negated }),
        _ => None,
    }
}

/// `x = ANY (ARRAY[a, b])` is `x IN (a, b)`; other comparisons, and other arrays, are left to a function.
pub(crate) fn quantified(value: Expr, op: &BinaryOperator, array: Expr, any: bool) -> Expr {
    let inner = match &array {
        Expr::Nested(inner) => inner.as_ref(),
        other => other,
    };
    let in_list = matches!((op, any), (BinaryOperator::Eq, true) | (BinaryOperator::NotEq, false));
    // IN computes the value anew for each item that is no constant.
    let in_list = in_list && !(may_vary(&value) && names_column(inner));
    match inner {
        Expr::Array(list) if in_list && !list.elem.is_empty() && !list.elem.iter().any(|e| matches!(e, Expr::Array(_))) => {
            Expr::InList { expr: Box::new(value), list: list.elem.clone(), negated: !any }
        }
        _ => {
            let arguments = vec![text(op.to_string()), numbered(value), array];
            call(if any { "quire_any" } else { "quire_all" }, arguments)
        }
    }
}

fn text(value: String) -> Expr {
    Expr::Value(Value::SingleQuotedString(value).into())
}

fn number(digits: &str) -> Expr {
    Expr::Value(Value::Number(digits.to_string(), false).into())
}

/// An integer literal with its type.
fn numbered(mut expr: Expr) -> Expr {
    type_argument(&mut expr);
    expr
}

/// Whether an operator is `=`, `<` or one of their kind.
pub(crate) fn is_comparison(op: &BinaryOperator) -> bool {
    use BinaryOperator as Op;
    matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq)
}

/// `x LIKE ANY (ARRAY[a, b])` is `x LIKE a OR x LIKE b`, and with ALL, which the parser takes for a function, AND. Patterns that are not
/// written out are met by the operator `op`. `None` when it is neither ANY nor ALL.
fn like_each(value: &Expr, pattern: &Expr, any: bool, op: BinaryOperator, like: impl Fn(Box<Expr>, Box<Expr>) -> Expr) -> Option<Expr> {
    let (patterns, any) = match pattern {
        Expr::Nested(inner) if any => return like_each(value, inner, any, op, like),
        patterns if any => (patterns, true),
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
            let ([name], [FunctionArg::Unnamed(FunctionArgExpr::Expr(patterns))]) = (name.0.as_slice(), list.args.as_slice()) else {
                return None;
            };
            let name = name.as_ident().map(fold).filter(|name| name == "all" || name == "some")?;
            (patterns, name == "some")
        }
        _ => return None,
    };
    Some(match patterns {
        Expr::Array(array) if !array.elem.is_empty() && !may_vary(value) => {
            let alternatives = array.elem.iter().map(|pattern| like(Box::new(value.clone()), Box::new(pattern.clone())));
            all_of(alternatives, if any { BinaryOperator::Or } else { BinaryOperator::And })
        }
        Expr::Subquery(rows) => quantified(value.clone(), &op, array_of_rows(rows.as_ref().clone()), any),
        patterns => quantified(value.clone(), &op, patterns.clone(), any),
    })
}

/// Gives integer literals among the arguments of a function of ours their type, and named arguments their places.
fn arguments(call: &mut Function) -> Result<(), SqlError> {
    let Some(name) = call.name.0.last().and_then(|p| p.as_ident()).map(fold) else { return Ok(()) };
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    put_in_place(&name, &mut list.args)?;
    if name == "normalize"
        && let [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(form))] = list.args.as_mut_slice()
        && let Expr::Identifier(word) = form
    {
        *form = text(word.value.clone());
    }
    if name == "make_interval" && list.args.iter().any(|a| !matches!(a, FunctionArg::Unnamed(_))) {
        list.args = by_place(std::mem::take(&mut list.args))?;
    }
    if name == "pg_typeof" {
        // A constant in quotes has no type, as NULL has none.
        for argument in &mut list.args {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr @ Expr::Value(_))) = argument
                && matches!(expr, Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)))
            {
                *expr = Expr::Value(Value::Null.into());
            }
        }
    }
    if name == "unnest" {
        for argument in &mut list.args {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
                unnested(argument);
            }
        }
    }
    if functions::is_ours(&name) {
        for argument in &mut list.args {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
                type_argument(argument);
            }
        }
    }
    if let Some(FunctionArg::Named { name: mark, arg, .. }) = list.args.last_mut()
        && mark.value == VARIADIC_MARK
    {
        let array = FunctionArg::Unnamed(arg.clone());
        list.args.pop();
        list.args.insert(0, FunctionArg::Unnamed(FunctionArgExpr::Expr(text(name))));
        list.args.push(array);
        call.name = vec![Ident::new(functions::VARIADIC)].into();
    }
    Ok(())
}

fn by_place(given: Vec<FunctionArg>) -> Result<Vec<FunctionArg>, SqlError> {
    let mut parts: Vec<Expr> = INTERVAL_PARTS.iter().map(|_| number("0")).collect();
    for (position, argument) in given.into_iter().enumerate() {
        let (at, value) = match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => (Some(position), value),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => {
                (INTERVAL_PARTS.iter().position(|part| *part == fold(&name)), value)
            }
            FunctionArg::ExprNamed { name: Expr::Identifier(name), arg: FunctionArgExpr::Expr(value), .. } => {
                (INTERVAL_PARTS.iter().position(|part| *part == fold(&name)), value)
            }
            _ => (None, number("0")),
        };
        let place = at.and_then(|at| parts.get_mut(at));
        *place.ok_or_else(|| SqlError::new("42883", "function make_interval has no argument of that name"))? = value;
    }
    Ok(parts.into_iter().map(|e| FunctionArg::Unnamed(FunctionArgExpr::Expr(e))).collect())
}

/// 0A000 for what a relation in FROM may ask for and would not get.
pub(crate) fn check_factor(factor: &TableFactor) -> Result<(), SqlError> {
    match factor {
        TableFactor::Derived { sample: Some(_), .. } => {
            Err(SqlError::syntax("TABLESAMPLE clause can only be applied to tables and materialized views"))
        }
        TableFactor::JsonTable { .. } => Err(SqlError::unsupported("JSON_TABLE").with_hint("Use jsonb_to_recordset or jsonb_path_query.")),
        TableFactor::XmlTable { .. } => Err(SqlError::unsupported("XMLTABLE")),
        _ => Ok(()),
    }
}
