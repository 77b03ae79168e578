//! `SELECT a AS x, b AS x … ORDER BY x`: a name that several columns of the result have says nothing. The planner would take the first.

use datafusion::sql::sqlparser::ast::{Distinct, Expr, Ident, OrderByKind, Query, Select, SelectItem, SetExpr};

use crate::SqlError;
use crate::syntax::column_names::{is_column, item_name, may_be_one, parts};
use crate::syntax::identifiers::fold;

/// 42702 for such a name in ORDER BY or DISTINCT ON. What a wildcard brings is not known here.
pub(crate) fn check(query: &Query) -> Result<(), SqlError> {
    let Some(select) = leading(&query.body) else { return Ok(()) };
    if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) {
        keys.iter().try_for_each(|key| check_key(&key.expr, select, "ORDER BY"))?;
    }
    match &select.distinct {
        Some(Distinct::On(keys)) => keys.iter().try_for_each(|key| check_key(key, select, "DISTINCT ON")),
        _ => Ok(()),
    }
}

fn leading(body: &SetExpr) -> Option<&Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::Query(query) => leading(&query.body),
        SetExpr::SetOperation { left, .. } => leading(left),
        _ => None,
    }
}

fn check_key(key: &Expr, select: &Select, clause: &str) -> Result<(), SqlError> {
    let Expr::Identifier(name) = key else { return Ok(()) };
    let mut meant = select.projection.iter().filter(|item| is_called(item, name)).filter_map(value);
    let Some(first) = meant.next() else { return Ok(()) };
    match meant.all(|other| is_same(first, other)) {
        true => Ok(()),
        false => Err(SqlError::new("42702", format!("{clause} \"{}\" is ambiguous", fold(name))).at_span(name.span)),
    }
}

fn is_called(item: &SelectItem, name: &Ident) -> bool {
    item_name(item).is_some_and(|own| own == fold(name))
}

fn value(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// `t.x` and `x` may be one column.
pub(super) fn is_same(a: &Expr, b: &Expr) -> bool {
    a == b || is_column(a) && is_column(b) && may_be_one(&parts(a), &parts(b))
}

#[cfg(test)]
mod tests {
    use datafusion::sql::sqlparser::ast::Statement;

    use super::check;
    use crate::syntax::parse;

    #[test]
    fn a_name_of_several_columns_is_refused() {
        let code = |sql: &str| {
            let Statement::Query(query) = parse::parse(sql).expect("a statement").remove(0) else { unreachable!("a query") };
            check(&query).err().map(|error| error.code)
        };
        for sql in [
            "SELECT a AS x, b AS x FROM t ORDER BY x",
            "SELECT t.a, u.a FROM t, u ORDER BY a",
            "SELECT count(a), count(b) FROM t ORDER BY count",
            "SELECT 1 AS x, 2 AS x UNION SELECT 3, 4 ORDER BY x",
            "SELECT DISTINCT ON (x) a AS x, b AS x FROM t",
        ] {
            assert_eq!(code(sql), Some("42702"), "{sql}");
        }
        for sql in [
            "SELECT t.a, a FROM t ORDER BY a",
            "SELECT a AS x, a AS x FROM t ORDER BY x",
            "SELECT a AS x, b AS x FROM t ORDER BY 1",
            "SELECT a AS x, b AS x FROM t ORDER BY x + 1",
            "SELECT a AS x, b AS y FROM t ORDER BY x",
        ] {
            assert_eq!(code(sql), None, "{sql}");
        }
    }
}
