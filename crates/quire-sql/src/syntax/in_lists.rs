//! IN with rows, and with what DataFusion takes for another value than PostgreSQL does.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Query, SelectItem, TableWithJoins,
    UnaryOperator, Value,
};
use quire_functions::functions::CAST;

use crate::syntax::ast::{call, has_subquery};
use crate::syntax::column_names::{derived_names, name_apart};
use crate::syntax::expressions::{case, not, null, taken};
use crate::syntax::mentioned_columns::names_column;
use crate::syntax::outer_values::Given;
use crate::syntax::{function_forms, queries};

/// The rows among which one is looked for, and what their columns are called with a number.
pub(crate) const ROWS: &str = "quire:rows";

/// `(a, b) IN (SELECT …)` in a condition as EXISTS of an equal row, and NOT IN as NOT EXISTS of one that may be equal: that is true in the same
/// cases, and where it is not, there is no telling false from NULL in a condition.
pub(super) fn rows_among(condition: &mut Expr) {
    match condition {
        Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            rows_among(left);
            rows_among(right);
        }
        Expr::Nested(inner) => rows_among(inner),
        Expr::InSubquery { expr, subquery, negated } => {
            let Some(items) = function_forms::row_items(expr) else { return };
            let (rows, equal) = compared_rows(items, &BinaryOperator::Eq, queries::take(subquery));
            let found = if *negated { Expr::IsNotFalse(Box::new(equal)) } else { equal };
            *condition = Expr::Exists { subquery: queries::any(rows, found), negated: *negated };
        }
        _ => {}
    }
}

/// Rows as a relation, and their columns.
fn as_relation(width: usize, mut rows: Box<Query>) -> (TableWithJoins, Vec<Expr>) {
    name_apart(&mut rows.body);
    let names: Vec<Ident> = (0..width).map(|i| Ident::with_quote('"', format!("{ROWS}{i}"))).collect();
    let columns = names.iter().cloned().map(Expr::Identifier).collect();
    (queries::derived(rows, Ident::with_quote('"', ROWS), names), columns)
}

/// Rows as a relation, and how these items compare with one of them.
fn compared_rows(items: Vec<Expr>, op: &BinaryOperator, rows: Box<Query>) -> (TableWithJoins, Expr) {
    let (rows, columns) = as_relation(items.len(), rows);
    (rows, function_forms::compared_items(items, op, columns))
}

/// The items as a subquery can have them: what is computed may be an aggregate, a window function or a key of groups.
fn from_within(items: Vec<Expr>) -> (Vec<Expr>, Given) {
    let mut given = Given::default();
    let items = items.into_iter().map(|item| match item {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_) => item,
        computed => given.take(computed),
    });
    (items.collect(), given)
}

/// `(a, b) IN (SELECT …)` where a value is asked for.
pub(super) fn whether_among(items: Vec<Expr>, rows: Box<Query>, negated: bool) -> Expr {
    whether_any(items, &BinaryOperator::Eq, rows, (true, !negated))
}

/// `answer` if the comparison is `decides` for some row, unknown if that cannot be told of one, and else the opposite.
fn whether_any(items: Vec<Expr>, op: &BinaryOperator, rows: Box<Query>, (decides, answer): (bool, bool)) -> Expr {
    let (items, given) = from_within(items);
    let (rows, holds) = compared_rows(items, op, rows);
    let any = |value: Expr| call("bool_or", vec![value]);
    let truth = |truth: bool| Expr::Value(Value::Boolean(truth).into());
    let decided = if decides { holds.clone() } else { not(holds.clone()) };
    let found = case([(any(decided), truth(answer)), (any(Expr::IsNull(Box::new(holds))), null())], Some(truth(!answer)));
    given.beside(Expr::Subquery(queries::select(vec![SelectItem::UnnamedExpr(found)], vec![rows], None)))
}

/// `(a, b) < (SELECT x, y …)`, and the same with ANY or ALL, item by item.
pub(super) fn row_beside_rows(expr: &mut Expr) {
    let (left, op, right, is_any) = match expr {
        Expr::BinaryOp { left, op, right } => (left, &*op, right, None),
        // These two are IN and NOT IN.
        Expr::AnyOp { compare_op: BinaryOperator::Eq, .. } | Expr::AllOp { compare_op: BinaryOperator::NotEq, .. } => return,
        Expr::AnyOp { left, compare_op, right, .. } => (left, &*compare_op, right, Some(true)),
        Expr::AllOp { left, compare_op, right } => (left, &*compare_op, right, Some(false)),
        _ => return,
    };
    let (Expr::Subquery(rows), true) = (right.as_mut(), function_forms::is_comparison(op)) else { return };
    // One column may be a row itself.
    let is_one = || derived_names(&rows.body).is_some_and(|names| names.len() == 1);
    let Some(items) = function_forms::row_items(left).filter(|items| items.len() > 1 && !is_one()) else { return };
    *expr = match is_any {
        Some(is_any) => whether_any(items, op, queries::take(rows), (is_any, is_any)),
        None => {
            let (items, given) = from_within(items);
            let (rows, holds) = compared_rows(items, op, queries::take(rows));
            given.beside(Expr::Subquery(queries::select(vec![SelectItem::UnnamedExpr(holds)], vec![rows], None)))
        }
    };
}

/// `x NOT IN (1, NULL)` as `x NOT IN (1) AND x <> NULL`, and `x IN (1, y)` as `x IN (1) OR x = y`: of two lists the planner takes what the one has
/// off the other, and NULL, or a column, for a value that is not there; CASE may be a constant to it, and a list of one subquery that subquery's rows.
pub(super) fn among_constants(expr: &mut Expr) {
    if let Some(equal) = row_in_list(expr) {
        *expr = equal;
        return;
    }
    let Expr::InList { expr: value, list, negated } = expr else { return };
    let negated = *negated;
    let is_apart = |item: &Expr| (negated && is_null(item)) || names_column(item) || has_subquery(item);
    let (apart, others): (Vec<Expr>, Vec<Expr>) = std::mem::take(list).into_iter().partition(is_apart);
    if apart.is_empty() {
        *list = others;
        return;
    }
    let value = Box::new(Expr::Nested(Box::new(taken(value))));
    let among = match others.is_empty() {
        true => None,
        false => Some(Expr::InList { expr: value.clone(), list: others, negated }),
    };
    let (compared, joined) = if negated { (BinaryOperator::NotEq, BinaryOperator::And) } else { (BinaryOperator::Eq, BinaryOperator::Or) };
    let beside = |item: Expr| Expr::BinaryOp { left: value.clone(), op: compared.clone(), right: Box::new(Expr::Nested(Box::new(item))) };
    *expr = function_forms::all_of(among.into_iter().chain(apart.into_iter().map(beside)), joined);
}

/// `(a, b) IN ((1, 2), (3, 4))` as `a = 1 AND b = 2 OR a = 3 AND b = 4`, which is NULL where it cannot be told.
fn row_in_list(expr: &Expr) -> Option<Expr> {
    let Expr::InList { expr: value, list, negated } = expr else { return None };
    let items = function_forms::row_items(value)?;
    let equal = |row: &Expr| {
        let others = function_forms::row_items(row).filter(|others| others.len() == items.len())?;
        let pairs = items.iter().zip(others).map(|(item, other)| Expr::BinaryOp {
            left: Box::new(Expr::Nested(Box::new(item.clone()))),
            op: BinaryOperator::Eq,
            right: Box::new(Expr::Nested(Box::new(other))),
        });
        Some(function_forms::all_of(pairs, BinaryOperator::And))
    };
    let rows: Vec<Expr> = list.iter().map(equal).collect::<Option<_>>()?;
    let any = function_forms::all_of(rows.into_iter(), BinaryOperator::Or);
    Some(if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(any) } } else { any })
}

/// Whether it is NULL, of whatever type.
fn is_null(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(value.value, Value::Null),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_null(inner),
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if name.to_string() == CAST => {
            matches!(list.args.first(), Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(inner))) if is_null(inner))
        }
        _ => false,
    }
}
