//! Calls of functions that wait, lock, or stop others: their arguments get the types that PostgreSQL gives them.

use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, SelectItem, SetExpr, Statement, Value,
};
use quire_functions::functions::CAST;
use quire_optimizer::is_advisory;
use quire_types::SqlType;

use crate::syntax::casts::cast_to;

/// Waits for as long as its argument says, by that argument's type.
pub(crate) const SLEEP: &str = "pg_sleep";
/// The same, and keeps no thread meanwhile. Where a query calls it, it is called for every row, whether or not the row's value is asked for.
pub(crate) const AWAITED_SLEEP: &str = "quire_sleep";

/// What is called, what it is for the planner, and the types of its arguments.
static CALLS: LazyLock<[(&str, &str, Vec<SqlType>); 8]> = LazyLock::new(|| {
    let same = |name: &'static str, types: Vec<SqlType>| (name, name, types);
    [
        same(SLEEP, vec![SqlType::Float8]),
        ("pg_sleep_for", SLEEP, vec![SqlType::Interval]),
        ("pg_sleep_until", SLEEP, vec![SqlType::Timestamptz]),
        same("pg_cancel_backend", vec![SqlType::Int4]),
        same("pg_terminate_backend", vec![SqlType::Int4, SqlType::Int8]),
        same("pg_blocking_pids", vec![SqlType::Int4]),
        same("pg_safe_snapshot_blocking_pids", vec![SqlType::Int4]),
        same("pg_isolation_test_session_is_blocked", vec![SqlType::Int4, SqlType::Int4.array()]),
    ]
});

fn name(function: &Function) -> Option<&Ident> {
    function.name.0.last()?.as_ident()
}

fn known(function: &Function) -> Option<(&'static str, &'static [SqlType])> {
    let name = name(function)?;
    let found = CALLS.iter().find(|(called, ..)| name.value.eq_ignore_ascii_case(called))?;
    Some((found.1, found.2.as_slice()))
}

/// The arguments of such a call with their types.
pub(crate) fn typed_arguments(function: &Function) -> impl Iterator<Item = (&Expr, SqlType)> {
    let args = match &function.args {
        FunctionArguments::List(list) => list.args.as_slice(),
        _ => &[],
    };
    let locks = name(function).is_some_and(|name| is_advisory(&name.value.to_ascii_lowercase()));
    let types: &'static [SqlType] = match known(function) {
        Some((_, types)) => types,
        None if locks && args.len() == 2 => &[SqlType::Int4, SqlType::Int4],
        None if locks => &[SqlType::Int8],
        None => &[],
    };
    args.iter().zip(types).filter_map(|(arg, ty)| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some((expr, *ty)),
        _ => None,
    })
}

/// Brings such a call to the planner's form. Columns have their names by then.
pub(crate) fn rewrite(expr: &mut Expr) {
    let Expr::Function(function) = expr else { return };
    let Some((planned, types)) = known(function) else { return };
    let is_renamed = name(function).is_some_and(|name| !name.value.eq_ignore_ascii_case(planned));
    let FunctionArguments::List(list) = &mut function.args else { return };
    for (arg, ty) in list.args.iter_mut().zip(types) {
        // What has a type already may be a call that was renamed.
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg
            && (is_renamed || !is_cast(arg))
        {
            let value = std::mem::replace(arg, Expr::Value(Value::Null.into()));
            *arg = cast_to(value, *ty);
        }
    }
    if is_renamed {
        function.name = vec![Ident::new(planned)].into();
    }
}

fn is_cast(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { .. } => true,
        Expr::Function(function) => name(function).is_some_and(|name| name.value == CAST),
        _ => false,
    }
}

/// `SELECT pg_sleep(…)` without a table: nobody's thread waits for it.
pub(crate) fn awaited(statement: &mut Statement) {
    let Statement::Query(query) = statement else { return };
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    if !select.from.is_empty() || select.selection.is_some() {
        return;
    }
    for item in &mut select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
        let Expr::Function(function) = expr else { continue };
        // A wrong number of arguments is told by the function.
        let has_one = matches!(&function.args, FunctionArguments::List(list) if list.args.len() == 1);
        if !has_one || known(function).is_none_or(|(planned, _)| planned != SLEEP) {
            continue;
        }
        let shown = name(function).map(|name| name.value.to_ascii_lowercase()).unwrap_or_default();
        rewrite(expr);
        if let Expr::Function(function) = expr {
            function.name = vec![Ident::new(AWAITED_SLEEP)].into();
        }
        if let SelectItem::UnnamedExpr(expr) = item {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', shown) };
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::sql::sqlparser::ast::{Expr, SelectItem, SetExpr, Statement};

    use super::{awaited, rewrite};
    use crate::syntax::parse::parse;

    fn statement(sql: &str) -> Statement {
        parse(sql).expect("a statement").remove(0)
    }

    fn rewritten(call: &str) -> String {
        let Statement::Query(query) = statement(&format!("SELECT {call}")) else { return String::new() };
        let SetExpr::Select(mut select) = *query.body else { return String::new() };
        let Some(SelectItem::UnnamedExpr(expr @ Expr::Function(_))) = select.projection.first_mut() else { return String::new() };
        rewrite(expr);
        let once = expr.to_string();
        rewrite(expr);
        assert_eq!(expr.to_string(), once, "nothing changes when it is done again");
        once
    }

    #[test]
    fn arguments_have_their_types() {
        assert_eq!(rewritten("pg_sleep_for('1 s')"), "pg_sleep(CAST('1 s' AS INTERVAL))");
        assert_eq!(rewritten("PG_SLEEP($1)"), "PG_SLEEP(CAST($1 AS DOUBLE PRECISION))");
        assert_eq!(rewritten("pg_terminate_backend(pid, 5)"), "pg_terminate_backend(CAST(pid AS INT), CAST(5 AS BIGINT))");
        assert_eq!(rewritten("lower('X')"), "lower('X')");
    }

    #[test]
    fn only_a_sleep_without_a_table_is_awaited() {
        let told = |sql: &str| {
            let mut statement = statement(sql);
            awaited(&mut statement);
            statement.to_string()
        };
        assert_eq!(told("SELECT pg_sleep(1), 2"), "SELECT quire_sleep(CAST(1 AS DOUBLE PRECISION)) AS \"pg_sleep\", 2");
        for sql in
            ["SELECT pg_sleep(1) FROM t", "SELECT CASE WHEN a THEN pg_sleep(1) END", "SELECT pg_cancel_backend(1)", "SELECT pg_sleep()"]
        {
            assert_eq!(told(sql), sql);
        }
    }
}
