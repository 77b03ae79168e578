//! `unnest(addresses)` in FROM, of an array of rows: each part of a row is a column.

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, SelectItem, SetExpr, TableAlias, TableFactor, TableFunctionArgs, TableWithJoins,
};
use quire_types::SqlType;

use crate::syntax::ast::call;
use crate::syntax::casts::cast_to;
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::syntax::set_returning::is_constant_value;
use crate::syntax::type_names::sql_type;

const UNNEST: &str = "unnest";
/// What the items of the array are called within the query that takes its place, and what each of them is.
const ITEMS: &str = "quire:unnested";
const ITEM: &str = "quire:item";

/// The only array that a relation is the items of, unless it is written as one of other things than rows.
pub(super) fn array_of(factor: &TableFactor) -> Option<&Expr> {
    let array = match factor {
        TableFactor::UNNEST { array_exprs, .. } if array_exprs.len() == 1 => array_exprs.first()?,
        TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. } | TableFactor::Function { name, args, .. } => {
            let [FunctionArg::Unnamed(FunctionArgExpr::Expr(array))] = args.as_slice() else { return None };
            (fold(name.0.last()?.as_ident()?) == UNNEST).then_some(array)?
        }
        _ => return None,
    };
    let is_of_others = match array {
        Expr::Cast { data_type, .. } => sql_type(data_type).is_ok_and(|ty| !matches!(ty.element(), Some(SqlType::Composite(_)))),
        Expr::Array(items) => items.elem.iter().all(|item| matches!(item, Expr::Value(_))),
        _ => false,
    };
    (!is_of_others).then_some(array)
}

/// The query that such a relation is, where the items are rows of that type and with these parts.
pub(super) fn query_of(factor: &TableFactor, ty: SqlType, parts: &[String]) -> Option<TableFactor> {
    let (TableFactor::UNNEST { alias, with_ordinality, .. }
    | TableFactor::Table { alias, with_ordinality, .. }
    | TableFactor::Function { alias, with_ordinality, .. }) = factor
    else {
        return None;
    };
    let array = array_of(factor)?;
    let items = queries::select(vec![queries::item(call(UNNEST, vec![array.clone()]), ITEM)], vec![], None);
    let items = queries::derived(items, Ident::with_quote('"', ITEMS), vec![]);
    let row = cast_to(Expr::Identifier(Ident::with_quote('"', ITEM)), ty);
    let columns = parts.iter().map(|part| queries::item(queries::attribute(row.clone(), part), part));
    let number = with_ordinality.then(|| queries::item(queries::row_number(), "ordinality"));
    let subquery = queries::select(columns.chain(number).collect(), vec![items], None);
    let own = || TableAlias { explicit: true, name: Ident::with_quote('"', UNNEST), columns: vec![], at: None };
    Some(TableFactor::Derived {
        lateral: !is_constant_value(array),
        subquery,
        alias: Some(alias.clone().unwrap_or_else(own)),
        sample: None,
    })
}

/// Of such a query the type of its rows. With their numbers they are of none.
pub(super) fn row_type(factor: &TableFactor) -> Option<SqlType> {
    let TableFactor::Derived { subquery, .. } = factor else { return None };
    let SetExpr::Select(select) = subquery.body.as_ref() else { return None };
    let [TableWithJoins { relation: TableFactor::Derived { alias: Some(items), .. }, .. }] = select.from.as_slice() else { return None };
    let SelectItem::ExprWithAlias { expr: Expr::CompoundFieldAccess { root, .. }, .. } = select.projection.last()? else { return None };
    let Expr::Nested(row) = root.as_ref() else { return None };
    let Expr::Cast { data_type, .. } = row.as_ref() else { return None };
    sql_type(data_type).ok().filter(|_| items.name.value == ITEMS)
}
