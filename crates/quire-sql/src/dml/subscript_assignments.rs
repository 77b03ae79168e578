//! `SET a[2] = 5` and `SET j['key'] = '1'`: the column's new value is made of the one that it has, or that another assignment gives it.

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Value};
use quire_functions::functions::SET_ATTRIBUTE;
use quire_types::{ColumnDef, SqlType};

use crate::SqlError;
use crate::syntax::ast::{call, is_default};
use crate::syntax::casts::cast_to;
use crate::syntax::tokens_subscripts::{PART, SLICE};

/// Gives an array with another item in a place: array, item, and the item's numbers.
pub(crate) const SET_ITEM: &str = "quire_set_item";
/// Gives an array with other items in several places: array, items, which bounds are given, and these.
const SET_SLICE: &str = "quire_set_slice";
/// Gives a document with another value in a place: document, value, and the keys and numbers on the way to it.
const SET_MEMBER: &str = "quire_jsonb_assign";
/// Gives pairs with others: both.
const SET_PAIR: &str = "hs_concat";

/// Whether a value says what is set in a part of a column; see `tokens_subscripts`.
pub(crate) fn is_part(value: &Expr) -> bool {
    arguments(value, &[PART, SLICE]).is_some()
}

/// Whether it is a column's with such a part set.
pub(crate) fn is_changed_in_part(value: &Expr) -> bool {
    arguments(value, &[SET_ITEM, SET_SLICE, SET_MEMBER, SET_PAIR, SET_ATTRIBUTE]).is_some()
}

/// `SET c.street = 'x'`: a value of a composite type with another part, which may be a part of a part. 42804 for a column of another type.
pub(crate) fn with_attribute(
    value: Expr,
    column: &ColumnDef,
    path: Vec<String>,
    table: &Ident,
    before: Option<Expr>,
) -> Result<Expr, SqlError> {
    let SqlType::Composite(_) = column.ty else {
        let (field, name, ty) = (path.first().map_or("", String::as_str), &column.name, column.ty.unbounded_name());
        let message = format!("cannot assign to field \"{field}\" of column \"{name}\" because its type {ty} is not a composite type");
        return Err(SqlError::new("42804", message));
    };
    if is_default(&value) {
        return Err(SqlError::new("0A000", "cannot set a subfield to DEFAULT"));
    }
    let text = |text: String| Expr::Value(Value::SingleQuotedString(text).into());
    let before = before.unwrap_or_else(|| Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', &column.name)]));
    let path = path.into_iter().map(text);
    Ok(call(SET_ATTRIBUTE, [before, value].into_iter().chain(path).chain([text(column.ty.name())]).collect()))
}

/// What a call of one of these functions is given, and which it is.
fn arguments<'a>(value: &'a Expr, names: &[&'static str]) -> Option<(&'static str, Vec<&'a Expr>)> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = value else { return None };
    let name = name.0.last()?.as_ident()?.value.as_str();
    let name = names.iter().find(|known| **known == name)?;
    let given = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    Some((name, given.collect::<Option<_>>()?))
}

/// Has a part of the column set in `before`, which is the row's own value where there is no other.
pub(crate) fn set_within(value: &mut Expr, column: &ColumnDef, table: &Ident, before: Option<Expr>) -> Result<(), SqlError> {
    let Some((kind, given)) = arguments(value, &[PART, SLICE]) else { return Ok(()) };
    let given: Vec<Expr> = given.into_iter().cloned().collect();
    let before = before.unwrap_or_else(|| Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', &column.name)]));
    *value = changed(column.ty, kind, given, before)?;
    Ok(())
}

/// A value of that type with a part set: `given` is as in [`PART`] and [`SLICE`].
pub(crate) fn changed(ty: SqlType, kind: &str, given: Vec<Expr>, before: Expr) -> Result<Expr, SqlError> {
    Ok(match (ty, kind) {
        (SqlType::Jsonb, SLICE) => return Err(SqlError::new("42804", "jsonb subscript does not support slices")),
        (SqlType::Jsonb, _) => with_member(before, given),
        (SqlType::Hstore, PART) if given.len() == 2 => with_pair(before, given),
        (SqlType::Hstore, _) => return Err(SqlError::new("0A000", "hstore allows only one subscript")),
        (SqlType::Array(_), _) => {
            let (mut places, mut arguments) = (given, vec![before]);
            arguments.extend(places.pop());
            // Before the bounds of slices stands which of them are given.
            let numbers = places.split_off(usize::from(kind == SLICE).min(places.len()));
            arguments.extend(places);
            arguments.extend(numbers.into_iter().map(|number| cast_to(number, SqlType::Int4)));
            call(if kind == PART { SET_ITEM } else { SET_SLICE }, arguments)
        }
        _ => {
            let message = format!("cannot subscript type {} because it does not support subscripting", ty.name());
            return Err(SqlError::new("42804", message));
        }
    })
}

/// A document with another value where the subscripts lead.
fn with_member(before: Expr, mut steps: Vec<Expr>) -> Expr {
    let new = steps.pop().unwrap_or_else(|| Expr::Value(Value::Null.into()));
    // Where there is nothing yet a number makes an array, and a key an object.
    let is_number = matches!(steps.first(), Some(Expr::Value(value)) if matches!(value.value, Value::Number(..)));
    let empty = Expr::Value(Value::SingleQuotedString(if is_number { "[]" } else { "{}" }.into()).into());
    let mut arguments = vec![call("coalesce", vec![before, cast_to(empty, SqlType::Jsonb)]), cast_to(new, SqlType::Jsonb)];
    arguments.extend(steps.into_iter().map(|step| cast_to(step, SqlType::Text)));
    call(SET_MEMBER, arguments)
}

/// Pairs with another value for a key.
fn with_pair(before: Expr, pair: Vec<Expr>) -> Expr {
    let empty = cast_to(Expr::Value(Value::SingleQuotedString(String::new()).into()), SqlType::Hstore);
    let pair = call("hstore", pair.into_iter().map(|part| cast_to(part, SqlType::Text)).collect());
    call(SET_PAIR, vec![call("coalesce", vec![before, empty]), pair])
}

/// The types of parameters that stand for a place, or for what comes there.
pub(crate) fn parameters(value: &Expr, column: SqlType) -> Vec<(&Expr, SqlType)> {
    let Some((kind, mut places)) = arguments(value, &[PART, SLICE]) else { return vec![] };
    let Some(given) = places.pop() else { return vec![] };
    let (place, whole) = match column {
        SqlType::Jsonb => (SqlType::Text, column),
        SqlType::Hstore => (SqlType::Text, SqlType::Text),
        _ if kind == PART => (SqlType::Int4, column.element().unwrap_or(column)),
        _ => (SqlType::Int4, column),
    };
    let places = places.into_iter().skip(usize::from(kind == SLICE));
    places.map(|at| (at, place)).chain([(given, whole)]).collect()
}
