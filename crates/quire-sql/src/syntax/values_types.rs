//! VALUES of which some rows say what Arrow's types do not: `VALUES (1.5::numeric(12,2)), (NULL)`.
//!
//! A `numeric(12,2)` is a decimal to Arrow, a `uuid` bytes; what they are besides is noted with them, and the planner takes no list in which one
//! row has a note and another has none, or another one.

use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, BinaryOperator, DataType, Expr, UnaryOperator, Value, Values};
use quire_functions::functions::{kindred, written_scale};
use quire_types::SqlType;

use crate::syntax::ast::{call, is_row};
use crate::syntax::casts::{ast_type, cast, cast_parts, cast_to};
use crate::syntax::column_names::is_column;
use crate::syntax::expressions::{binary, null, taken};
use crate::syntax::type_names::{roomy, sql_type};
use crate::syntax::type_operators::UNNOTED;
use crate::syntax::user_calls::may_vary;

/// More rows are data that a program has written out, and to plan a query for each would take longer than all the rest.
const QUERIES_MAX: usize = 64;

static BOOLEAN: DataType = DataType::Boolean;
static INTERVAL: DataType = DataType::Interval { fields: None, precision: None };

/// What a row says of its column's type.
#[derive(Clone, Copy, PartialEq)]
enum Said {
    /// A type with a note.
    Noted(SqlType),
    Null,
    /// A literal in quotes, which has the type of the others.
    Quoted,
    /// A type without a note.
    Plain,
    /// That is known when it is planned.
    Unknown,
}

/// Has the rows of each column say the same where they can. A type that is the only one is that of NULLs, and of literals in quotes if they are
/// not to be cut to its length. Of several, as of several lengths, the column is none.
pub(crate) fn agree(values: &mut Values) {
    let columns = values.rows.iter().map(|row| row.len()).min().unwrap_or_default();
    for column in 0..columns {
        if let Some(data_type) = of_object_ids(values, column).or_else(|| of_floats(values, column)) {
            values.rows.iter_mut().for_each(|row| row[column] = cast(row[column].clone(), data_type.clone()));
            continue;
        }
        let has_long = values.rows.iter().any(|row| is_exact(&row[column])) || has_wide_among_others(values, column);
        if has_long || have_other_digits(values, column) || would_be_rounded(values, column) {
            let numbers = values.rows.iter_mut().map(|row| &mut row[column]).filter(|item| of_item(item).0 != Said::Null);
            for item in numbers {
                let number = if is_quoted(item) { cast_to(item.clone(), SqlType::NUMERIC) } else { item.clone() };
                *item = call("quire_exact", vec![number]);
            }
            continue;
        }
        let said: Vec<Said> = values.rows.iter().map(|row| of_item(&row[column]).0).collect();
        if let Some(data_type) = of_read(values, column) {
            let ty = sql_type(&data_type);
            for (row, said) in values.rows.iter_mut().zip(&said) {
                let is_other = of_item(&row[column]).1.is_some_and(|own| sql_type(own) != ty);
                if is_other || matches!(said, Said::Quoted | Said::Null) {
                    row[column] = cast(row[column].clone(), data_type.clone());
                }
            }
            continue;
        }
        // A table's columns are noted with their numbers, too.
        if values.rows.len() > 1 && values.rows.iter().any(|row| is_column(&row[column])) {
            let items = values.rows.iter_mut().map(|row| &mut row[column]).filter(|item| !matches!(item, Expr::Value(_)));
            items.for_each(without_note);
            continue;
        }
        let Some(first) = said.iter().position(|said| matches!(said, Said::Noted(_))) else { continue };
        if said.iter().all(|other| *other == said[first]) || said.contains(&Said::Unknown) {
            continue;
        }
        let one_type =
            said.iter().all(|other| *other == said[first] || *other == Said::Null || *other == Said::Quoted && is_whole(said[first]));
        let Some(data_type) = of_item(&values.rows[first][column]).1.cloned() else { continue };
        for (row, said) in values.rows.iter_mut().zip(&said) {
            let item = &mut row[column];
            match said {
                Said::Null | Said::Quoted if one_type => *item = cast(item.clone(), data_type.clone()),
                // It gives what it is given, without a note.
                Said::Noted(SqlType::Numeric { .. } | SqlType::Exact(_) | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Name)
                    if !one_type =>
                {
                    *item = call("coalesce", vec![item.clone()])
                }
                _ => {}
            }
        }
    }
}

/// Whether a column may have values of several types, of which the text does not tell all: `VALUES (price), (sqrt(2)), (0)`. The planner would
/// make numerics of floats, and refuse NULL beside a table's `jsonb` and `'2025-01-01'` beside `now()`. Queries under UNION ALL meet as they should.
pub(crate) fn may_be_mixed(values: &Values) -> bool {
    let columns = values.rows.first().map_or(0, |row| row.len());
    let may_mix = |column: usize| {
        let items = || values.rows.iter().map(|row| &row[column]);
        items().any(|item| is_column(item) || has_fractions(item))
            || items().any(|item| of_item(item).0 == Said::Unknown) && items().all(may_be_number)
            || items().any(is_quoted) && items().any(|item| of_item(item).0 == Said::Unknown && !matches!(item, Expr::Value(_)))
    };
    // Those queries run at the same time.
    let is_in_turn = || values.rows.iter().flat_map(|row| row.iter()).any(may_vary);
    (2..=QUERIES_MAX).contains(&values.rows.len())
        && values.rows.iter().all(|row| row.len() == columns)
        && (0..columns).any(may_mix)
        && !is_in_turn()
}

/// `ARRAY[1.5]`, which would get the digits of other rows.
fn has_fractions(item: &Expr) -> bool {
    let is_fraction =
        |item: &Expr| matches!(item, Expr::Value(value) if matches!(&value.value, Value::Number(digits, _) if digits.contains('.')));
    matches!(item, Expr::Array(array) if array.elem.iter().any(|item| is_fraction(item) || has_fractions(item)))
}

fn may_be_number(item: &Expr) -> bool {
    use SqlType::{Exact, Float4, Float8, Int2, Int4, Int8, Numeric};
    match (item, of_item(item).1) {
        (_, Some(ty)) => matches!(sql_type(ty), Ok(Float4 | Float8 | Int2 | Int4 | Int8 | Numeric { .. } | Exact(_))),
        (Expr::Value(value), _) => matches!(value.value, Value::Number(..) | Value::Null),
        (Expr::Function(call), _) => !is_row(&call.name),
        _ => !matches!(item, Expr::Array(_) | Expr::Tuple(_)),
    }
}

/// `VALUES (ARRAY['a'::citext]), (NULL)`: whose the items are is noted of an array once it is planned.
pub(crate) fn arrays_without_notes(values: &mut Values) {
    if values.rows.len() > 1 {
        let items = values.rows.iter_mut().flat_map(|row| row.iter_mut());
        items.filter(|item| matches!(item, Expr::Array(_))).for_each(without_note);
        values.rows.iter_mut().flat_map(|row| row.iter_mut()).filter(|item| is_choice(item)).for_each(array_without_note);
    }
}

fn is_choice(item: &Expr) -> bool {
    match item {
        Expr::Case { .. } => true,
        Expr::Function(call) => {
            ["coalesce", "nullif", "greatest", "least"].iter().any(|name| call.name.to_string().eq_ignore_ascii_case(name))
        }
        _ => false,
    }
}

/// `coalesce` gives what it is given without one, but for documents and some arrays.
fn without_note(item: &mut Expr) {
    *item = call("coalesce", vec![taken(item)]);
    array_without_note(item);
}

fn array_without_note(item: &mut Expr) {
    *item = binary(taken(item), BinaryOperator::PGCustomBinaryOperator(UNNOTED.map(str::to_string).to_vec()), null());
}

fn is_quoted(item: &Expr) -> bool {
    matches!(item, Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)))
}

/// Whether all of a column are numbers as they are written, NULLs, or casts to numerics and integers, and of different digits after the point: each shows its own.
/// Beside a cast literals in quotes are numerics, too, of which one may be NaN.
fn have_other_digits(values: &Values, column: usize) -> bool {
    let is_cast = |item: &Expr| matches!(cast_parts(item), Some((_, Some(SqlType::NUMERIC))));
    let is_typed = |item: &Expr| matches!(item, Expr::TypedString(typed) if sql_type(&typed.data_type) == Ok(SqlType::NUMERIC));
    let has_casts = values.rows.len() > 1 && values.rows.iter().any(|row| is_cast(&row[column]));
    fn digits(item: &Expr) -> Option<Option<i8>> {
        match item {
            Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr: inner } => digits(inner),
            Expr::Value(value) => match &value.value {
                Value::Number(text, _) => Some(written_scale(text)),
                Value::Null => Some(None),
                _ => None,
            },
            _ => match cast_parts(item)?.1? {
                // It has as many as its value.
                SqlType::NUMERIC => Some(Some(-1)),
                SqlType::Numeric { scale, .. } => Some(Some(scale)),
                SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => Some(Some(0)),
                _ => None,
            },
        }
    }
    let has_fractions = values.rows.iter().any(|row| digits(&row[column]).flatten().is_some_and(|digits| digits > 0));
    let of_item = |item: &Expr| match item {
        _ if has_casts && (is_quoted(item) || is_typed(item)) => Some(None),
        // The planner would round it to the digits of the others.
        _ if has_fractions && is_quoted(item) => Some(Some(-1)),
        _ => digits(item),
    };
    let Some(digits) = values.rows.iter().map(|row| of_item(&row[column])).collect::<Option<Vec<_>>>() else { return false };
    let mut known = digits.into_iter().flatten();
    has_casts || known.next().is_some_and(|first| known.any(|other| other != first))
}

/// Whether a numeric of more digits than 128 bits have room for stands beside numbers of another type.
fn has_wide_among_others(values: &Values, column: usize) -> bool {
    let items = || values.rows.iter().map(|row| &row[column]).filter(|item| of_item(item).0 != Said::Null);
    let wide = items().map(|item| of_item(item).0).find(|said| matches!(said, Said::Noted(SqlType::Exact(_))));
    wide.is_some_and(|wide| {
        items().any(|item| of_item(item).0 != wide) && items().all(|item| may_be_number(item) && of_item(item).0 != Said::Unknown)
    })
}

/// Whether literals in quotes stand beside numerics with digits, and nothing else but numbers and NULLs: the planner would give them those digits.
fn would_be_rounded(values: &Values, column: usize) -> bool {
    let items = || values.rows.iter().map(|row| of_item(&row[column]).0).filter(|said| *said != Said::Null);
    let has_digits = |said: Said| matches!(said, Said::Noted(SqlType::Numeric { .. } | SqlType::Exact(_)));
    let is_number = |item: &Expr| of_item(item).0 != Said::Unknown && (is_quoted(item) || may_be_number(item));
    items().any(has_digits) && items().any(|said| said == Said::Quoted) && values.rows.iter().all(|row| is_number(&row[column]))
}

/// The type of a column in which an item is cast to `oid` and others are not: `(1::oid), (2)`.
fn of_object_ids(values: &Values, column: usize) -> Option<DataType> {
    let is_oid = |item: &Expr| of_item(item).1.is_some_and(|ty| sql_type(ty) == Ok(SqlType::Oid));
    let oids = values.rows.iter().filter(|row| is_oid(&row[column])).count();
    (oids > 0 && oids < values.rows.len()).then(|| ast_type(SqlType::Oid))
}

/// The type of a column in which other numbers stand beside floats: `(0.1::real), (0.2)`. The planner would make numerics of them.
fn of_floats(values: &Values, column: usize) -> Option<DataType> {
    use SqlType::{Exact, Float4, Float8, Int2, Int4, Int8, Numeric};
    let mut types = vec![];
    for row in &values.rows {
        let (said, data_type) = of_item(&row[column]);
        let ty = data_type.and_then(|ty| sql_type(ty).ok());
        if said == Said::Unknown || ty.is_some_and(|ty| !matches!(ty, Float4 | Float8 | Int2 | Int4 | Int8 | Numeric { .. } | Exact(_))) {
            return None;
        }
        types.push((ty, data_type));
    }
    let float = |wanted: SqlType| types.iter().find(|(ty, _)| *ty == Some(wanted));
    let (found, data_type) = float(Float8).or_else(|| float(Float4))?;
    let is_mixed = types.iter().any(|(ty, _)| ty != found);
    data_type.filter(|_| is_mixed).cloned()
}

/// Whether an item is a numeric that 128 bits have no room for, which has another type than those that they have.
fn is_exact(item: &Expr) -> bool {
    let is_long = |expr: &Expr| match expr {
        Expr::Value(value) => match &value.value {
            Value::Number(text, _) | Value::SingleQuotedString(text) => written_scale(text).is_none(),
            _ => false,
        },
        _ => false,
    };
    match item {
        Expr::Value(value) if matches!(value.value, Value::Number(..)) => is_long(item),
        Expr::Nested(inner) => is_exact(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => is_exact(expr),
        _ => match cast_parts(item) {
            Some((inner, Some(SqlType::NUMERIC))) => is_long(inner),
            _ => false,
        },
    }
}

/// The type of a column of dates, truths, arrays and their kind, of which others than the first may be written in quotes alone:
/// `(date '2025-01-01'), ('2025-01-02')`. What one row is cut or rounded to does not hold for the others.
fn of_read(values: &Values, column: usize) -> Option<DataType> {
    let items = || values.rows.iter().map(|row| of_item(&row[column]));
    let types = || items().filter_map(|(_, ty)| ty).map(sql_type);
    let ty = types().next()?.ok()?;
    if types().any(|other| other.is_ok_and(|other| other != ty)) {
        let all: Vec<SqlType> = types().collect::<Result<_, _>>().ok()?;
        // Each kind of bits becomes the other, and the first one stays.
        let of_bits = all.iter().all(|ty| ty.is_bits()).then(|| roomy(ty));
        if let Some(common) = of_bits.or_else(|| kindred(&all.iter().map(|ty| ty.arrow()).collect::<Vec<_>>())) {
            return Some(ast_type(common));
        }
    }
    let is_read = match ty {
        SqlType::Date | SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz | SqlType::Interval | SqlType::Bool => {
            true
        }
        SqlType::Array(_) | SqlType::Inet | SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 | SqlType::Money | SqlType::Tid => true,
        SqlType::Bytea | SqlType::Bit(_) | SqlType::Varbit(_) => true,
        _ => ty.range_over().is_some(),
    };
    if !is_read || !types().all(|other| other.map(roomy) == Ok(roomy(ty))) {
        return None;
    }
    if types().all(|other| other == Ok(ty)) && items().all(|(said, _)| said != Said::Quoted) {
        return items().find_map(|(_, data_type)| data_type.cloned());
    }
    Some(match ty.element() {
        Some(SqlType::Varchar(_)) => DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(DataType::Varchar(None)), None)),
        _ => ast_type(roomy(ty)),
    })
}

/// Whether a type takes any text as it is.
fn is_whole(said: Said) -> bool {
    matches!(said, Said::Noted(ty) if ty.goes_by_note() || matches!(ty, SqlType::Uuid | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Reg(_) | SqlType::Varchar(None)))
}

/// What an item says, and the type that it names.
fn of_item(item: &Expr) -> (Said, Option<&DataType>) {
    match item {
        Expr::Nested(inner) => of_item(inner),
        Expr::Cast { data_type, .. } => (of_type(data_type), Some(data_type)),
        Expr::Interval(_) => (Said::Plain, Some(&INTERVAL)),
        Expr::TypedString(typed) => (of_type(&typed.data_type), Some(&typed.data_type)),
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } if matches!(expr.as_ref(), Expr::Value(_)) => {
            (Said::Plain, None)
        }
        Expr::Value(value) => match &value.value {
            Value::Null => (Said::Null, None),
            Value::SingleQuotedString(_) => (Said::Quoted, None),
            Value::Placeholder(_) => (Said::Unknown, None),
            Value::Boolean(_) => (Said::Plain, Some(&BOOLEAN)),
            _ => (Said::Plain, None),
        },
        _ => (Said::Unknown, None),
    }
}

fn of_type(data_type: &DataType) -> Said {
    match sql_type(data_type) {
        Ok(ty) if ty.is_noted_text() || matches!(ty, SqlType::Reg(_)) => Said::Noted(ty),
        Ok(ty @ SqlType::Numeric { precision, .. }) if precision < 38 => Said::Noted(ty),
        Ok(ty @ SqlType::Exact(Some(_))) => Said::Noted(ty),
        Ok(_) => Said::Plain,
        Err(_) => Said::Unknown,
    }
}
