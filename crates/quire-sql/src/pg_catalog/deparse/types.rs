//! The types that PostgreSQL gives the parts of an expression, as far as they can be told without planning it. A type that is written and is not
//! the right one would make another expression of it, so where one is not certain there is none.

use quire_types::SqlType;

use crate::names::extension_types::operator_of;

/// What is known of an expression's type.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ty {
    /// A quoted literal, which takes the type of what it meets.
    Literal,
    Of(SqlType),
    /// Not known, or none of ours.
    Other,
}

/// Each becomes those behind it by itself.
const NUMBERS: [SqlType; 6] = [SqlType::Int2, SqlType::Int4, SqlType::Int8, SqlType::NUMERIC, SqlType::Float4, SqlType::Float8];

pub(super) fn base(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) => SqlType::Varchar(None),
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Bit(_) => SqlType::Bit(None),
        SqlType::Varbit(_) => SqlType::Varbit(None),
        other => other,
    }
}

pub(super) fn is_text(ty: SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_))
}

fn rank(ty: SqlType) -> Option<usize> {
    NUMBERS.iter().position(|number| *number == base(ty))
}

/// Whether a value of one type is taken for one of the other without a word.
pub(super) fn widens(from: SqlType, to: SqlType) -> bool {
    base(from) == base(to) || is_text(from) && is_text(to) || rank(from).zip(rank(to)).is_some_and(|(from, to)| from < to)
}

/// The type of values of which one is chosen, or that make an array: the first that all become. Literals alone are texts.
pub(super) fn common(types: impl Iterator<Item = Ty>) -> Option<SqlType> {
    let known = types.filter(|ty| *ty != Ty::Literal).map(|ty| if let Ty::Of(ty) = ty { Some(ty) } else { None });
    let known = known.collect::<Option<Vec<SqlType>>>()?;
    known.iter().copied().chain([SqlType::Text]).find(|to| known.iter().all(|from| widens(*from, *to)))
}

/// The types that an operator's operands are cast to; `None` leaves one as it is.
pub(super) fn operand_types(operator: &str, left: Ty, right: Ty) -> (Option<SqlType>, Option<SqlType>) {
    let is_varying = |ty: SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_));
    let is_integer = |ty: SqlType| matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
    let is_float = |ty: SqlType| matches!(ty, SqlType::Float4 | SqlType::Float8);
    let is_numeric = |ty: SqlType| base(ty) == SqlType::NUMERIC;
    let both = |ty: SqlType| (Some(ty), Some(ty));
    // A pattern sees the blanks at the end of a `char(n)`.
    let as_text = |ty: SqlType| (is_varying(ty) || is_text(ty) && operator == "||").then_some(SqlType::Text);
    match (left, right) {
        (Ty::Other, Ty::Literal) if is_pattern(operator) => (None, Some(SqlType::Text)),
        (Ty::Other, Ty::Of(b)) => (None, as_text(b)),
        (Ty::Of(a), Ty::Other) => (as_text(a), None),
        (Ty::Other, _) | (_, Ty::Other) => (None, None),
        (Ty::Literal, Ty::Literal) => both(SqlType::Text),
        (Ty::Of(a), Ty::Literal) => (as_text(a), beside(operator, a, false)),
        (Ty::Literal, Ty::Of(b)) => (beside(operator, b, true), as_text(b)),
        (Ty::Of(SqlType::Array(_)), _) | (_, Ty::Of(SqlType::Array(_))) => (None, None),
        // What is no text is put behind one as it is.
        (Ty::Of(a), Ty::Of(b)) if operator == "||" || is_varying(a) && is_varying(b) => (as_text(a), as_text(b)),
        (Ty::Of(a), Ty::Of(b)) if is_numeric(a) && is_integer(b) => (None, Some(SqlType::NUMERIC)),
        (Ty::Of(a), Ty::Of(b)) if is_integer(a) && is_numeric(b) => (Some(SqlType::NUMERIC), None),
        (Ty::Of(a), Ty::Of(b)) if is_float(a) && (is_integer(b) || is_numeric(b)) => (None, Some(SqlType::Float8)),
        (Ty::Of(a), Ty::Of(b)) if is_float(b) && (is_integer(a) || is_numeric(a)) => (Some(SqlType::Float8), None),
        _ => (None, None),
    }
}

fn is_pattern(operator: &str) -> bool {
    matches!(operator, "~~" | "!~~" | "~~*" | "!~~*" | "~" | "~*" | "!~" | "!~*")
}

fn is_test(operator: &str) -> bool {
    matches!(operator, "=" | "<>" | "<" | "<=" | ">" | ">=" | "@>" | "<@" | "&<" | "&>" | "?" | "?|" | "?&") || is_pattern(operator)
}

/// Whether `||` joins two values of the type to a third.
fn is_joined(ty: SqlType) -> bool {
    matches!(ty, SqlType::Array(_) | SqlType::Bytea) || ty.is_document() && ty != SqlType::Json
}

fn has_members(ty: SqlType) -> bool {
    matches!(ty, SqlType::Json | SqlType::Jsonb | SqlType::Hstore)
}

/// An operator as it is written. Without its schema, one of an extension may be taken for that of `text`.
pub(super) fn spelled(operator: &str, left: Ty, right: Ty) -> String {
    const CITEXT: Ty = Ty::Of(SqlType::Citext);
    const HSTORE: Ty = Ty::Of(SqlType::Hstore);
    match (left, right) {
        (HSTORE, _) | (_, HSTORE) => operator_of(SqlType::Hstore, operator),
        (CITEXT, _) if is_pattern(operator) || right == CITEXT && is_test(operator) => operator_of(SqlType::Citext, operator),
        _ => operator.to_string(),
    }
}

fn is_moment(ty: SqlType) -> bool {
    matches!(ty, SqlType::Timestamp | SqlType::Timestamptz | SqlType::Time | SqlType::Timetz)
}

/// The type of a literal beside a value.
fn beside(operator: &str, ty: SqlType, is_first: bool) -> Option<SqlType> {
    match (operator, ty) {
        (_, SqlType::Text | SqlType::Varchar(_)) => Some(SqlType::Text),
        (_, SqlType::Char(_)) if is_pattern(operator) => Some(SqlType::Text),
        ("->" | "->>" | "?", _) => (has_members(ty) && !is_first).then_some(SqlType::Text),
        ("#>" | "#>>" | "#-" | "?|" | "?&", _) => (has_members(ty) && !is_first).then(|| SqlType::Text.array()),
        ("||", _) => Some(if is_joined(ty) { ty } else { SqlType::Text }),
        (_, SqlType::Cidr) => Some(SqlType::Inet),
        ("+", _) if is_moment(ty) => Some(SqlType::Interval),
        ("-", SqlType::Jsonb) if !is_first => Some(SqlType::Text),
        ("*" | "/", SqlType::Interval) => Some(SqlType::Float8),
        ("-", SqlType::Date | SqlType::Timestamp | SqlType::Timestamptz) | ("+" | "-", SqlType::Interval) => Some(ty),
        _ if is_test(operator) || operator == "&&" || rank(ty).is_some() || ty.range_over().is_some() => Some(ty),
        _ => None,
    }
}

/// What an operator gives for operands that have the types of [`operand_types`].
pub(super) fn result_type(operator: &str, left: Ty, right: Ty) -> Ty {
    use SqlType::{Date, Int2, Int4, Interval, Text, Timestamp, Timestamptz};
    if is_test(operator) {
        return Ty::Of(SqlType::Bool);
    }
    let (Ty::Of(a), Ty::Of(b)) = (left, right) else { return Ty::Other };
    Ty::Of(match (operator, a, b) {
        ("||", _, _) if a == b && is_joined(a) => a,
        ("||", Text, other) | ("||", other, Text) if other.element().is_none() => Text,
        ("+" | "-" | "*" | "/" | "%", _, _) if rank(a).is_some() && rank(b).is_some() => base(if widens(a, b) { b } else { a }),
        ("->" | "#>" | "#-" | "-", SqlType::Json | SqlType::Jsonb, _) => a,
        ("->>" | "#>>", _, _) | ("->", SqlType::Hstore, Text) => Text,
        ("-", Date, Date) => Int4,
        ("-", Timestamp | Timestamptz, Timestamp | Timestamptz) => Interval,
        ("+" | "-", Date, Int2 | Int4) => Date,
        ("+" | "-", Date, Interval) => Timestamp,
        ("+" | "-", _, Interval) if is_moment(a) || a == Interval => a,
        ("*" | "/", Interval, _) | ("*", _, Interval) => Interval,
        _ => return Ty::Other,
    })
}
