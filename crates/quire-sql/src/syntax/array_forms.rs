//! Arrays as the planner has to see them: subscripts that count together, and `ARRAY[…]` of columns.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{AccessExpr, BinaryOperator, DataType, Expr, Subscript, Value};
use quire_functions::functions::{ITEMS, SLICES, SUBSCRIPTS};
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions, visit_expressions_mut};

use crate::syntax::ast::{call, number};
use crate::syntax::function_forms;
use crate::syntax::type_names::{second_digits, sql_type};

/// The operator by which `operators` makes an array of what the call before it is given. The planner has forgotten the queries further out where it
/// plans an array by itself, and finds none of their columns.
pub(crate) const ARRAY: [&str; 2] = ["quire", "array"];

/// The operators for IS DISTINCT FROM and its negation, where one side is a literal in quotes: a comparison by the planner's rules finds no type for an
/// array and a text.
pub(crate) const DISTINCT: [&str; 2] = ["quire", "distinct"];
pub(crate) const NOT_DISTINCT: [&str; 2] = ["quire", "not distinct"];

/// Whether `by_operator` changes it.
pub(crate) fn needs_operator(expr: &Expr) -> bool {
    let is_column = |expr: &Expr| matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    let found = |expr: &Expr| if is_column(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    match expr {
        Expr::Array(array) => array.elem.iter().any(|item| visit_expressions(item, found).is_break()),
        Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => !is_quoted(left) || !is_quoted(right),
        _ => false,
    }
}

fn is_quoted(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)))
}

/// Has arrays of columns and such comparisons planned by the operators. What looks for them in the syntax tree has to come before.
pub(crate) fn by_operator(tree: &mut impl VisitMut) {
    let _: ControlFlow<()> = visit_expressions_mut(tree, |expr| {
        if needs_operator(expr) {
            let null = Expr::Value(Value::Null.into());
            let (name, left, right) = match std::mem::replace(expr, null) {
                Expr::Array(array) => (ARRAY, Box::new(call(ITEMS, array.elem)), Box::new(number(0))),
                Expr::IsDistinctFrom(left, right) => (DISTINCT, left, right),
                Expr::IsNotDistinctFrom(left, right) => (NOT_DISTINCT, left, right),
                other => {
                    *expr = other;
                    return ControlFlow::Continue(());
                }
            };
            let op = BinaryOperator::PGCustomBinaryOperator(name.map(str::to_string).to_vec());
            *expr = Expr::BinaryOp { left, op, right };
        }
        ControlFlow::Continue(())
    });
}

/// `ARRAY[NULL, x::inet]`: NULL is of the type that another item is cast to, which the planner would not find out of all types. So is a constant in
/// quotes if there is nothing but those and casts to that type, and that has no length or digits to cut it to.
pub(crate) fn type_nulls(expr: &mut Expr) {
    let Expr::Array(array) = expr else { return };
    let is_null = |item: &Expr| matches!(item, Expr::Value(value) if value.value == Value::Null);
    let Some(cast) = array.elem.iter().find(|item| matches!(item, Expr::Cast { .. })).cloned() else { return };
    let Expr::Cast { data_type: wanted, .. } = &cast else { return };
    let is_of_type = |item: &Expr| matches!(item, Expr::Cast { data_type, .. } if data_type == wanted);
    let is_one_type = !is_limited(wanted) && array.elem.iter().all(|item| is_null(item) || is_quoted(item) || is_of_type(item));
    for item in array.elem.iter_mut().filter(|item| is_null(item) || is_one_type && is_quoted(item)) {
        let value = std::mem::replace(item, cast.clone());
        if let Expr::Cast { expr, .. } = item {
            **expr = value;
        }
    }
}

fn is_limited(data_type: &DataType) -> bool {
    use SqlType::{Bit, Char, Exact, Numeric, Varbit, Varchar};
    let has_limit = |ty| matches!(ty, Varchar(Some(_)) | Char(_) | Numeric { .. } | Exact(Some(_)) | Bit(Some(_)) | Varbit(Some(_)));
    second_digits(data_type).is_some() || sql_type(data_type).is_ok_and(has_limit)
}

/// `a[i][j]` and `a[i:j]` with one subscript that is a call with all of them.
pub(crate) fn with_one_subscript(chain: &mut Vec<AccessExpr>) {
    let mut several: Vec<Subscript> = vec![];
    let mut joined = vec![];
    for access in std::mem::take(chain) {
        match access {
            AccessExpr::Subscript(subscript) if !function_forms::is_attribute(&subscript) => several.push(subscript),
            other => {
                joined.extend(one_of(std::mem::take(&mut several)));
                joined.push(other);
            }
        }
    }
    joined.extend(one_of(several));
    *chain = joined;
}

fn one_of(mut subscripts: Vec<Subscript>) -> Option<AccessExpr> {
    let is_slice = |subscript: &Subscript| matches!(subscript, Subscript::Slice { .. });
    let index = match subscripts.len() {
        0 => return None,
        1 if !is_slice(&subscripts[0]) => return subscripts.pop().map(AccessExpr::Subscript),
        _ if subscripts.iter().any(is_slice) => slices(subscripts),
        _ => call(SUBSCRIPTS, subscripts.into_iter().filter_map(|subscript| bounds(subscript).1).collect()),
    };
    Some(AccessExpr::Subscript(Subscript::Index { index }))
}

/// A call that says which bounds are given, and these.
fn slices(subscripts: Vec<Subscript>) -> Expr {
    let (mut given, mut arguments) = (String::new(), vec![]);
    for subscript in subscripts {
        let (lower, upper) = bounds(subscript);
        for (bound, letter) in [(lower, 'l'), (upper, 'u')] {
            given.push(if bound.is_some() { letter } else { '-' });
            arguments.extend(bound);
        }
    }
    arguments.insert(0, Expr::Value(Value::SingleQuotedString(given).into()));
    call(SLICES, arguments)
}

/// Of what is no slice beside slices, the numbers up to it are meant.
fn bounds(subscript: Subscript) -> (Option<Expr>, Option<Expr>) {
    match subscript {
        Subscript::Index { index } => (Some(number(1)), Some(index)),
        Subscript::Slice { lower_bound, upper_bound, .. } => (lower_bound, upper_bound),
    }
}
