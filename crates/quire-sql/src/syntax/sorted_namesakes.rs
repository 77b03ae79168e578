//! `(SELECT lower(t.x) AS x FROM t ORDER BY t.x)`: the planner sorts with the column beside the result, and would not tell them apart. A
//! statement's own results get other names in `column_names`; those of a query within it are named by one more query around it.

use datafusion::sql::sqlparser::ast::{Query, SelectItem, SetExpr};

use crate::syntax::column_names::{column_name, marked, order_by_names, parts, sorted_columns};
use crate::syntax::expressions::{column, quoted};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;

pub(super) fn tell_apart(query: &mut Query) {
    let sorted = sorted_columns(query);
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    let is_namesake = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { expr, alias } => sorted.contains(&fold(alias)) && parts(expr).last() != Some(&fold(alias)),
        _ => false,
    };
    if sorted.is_empty() || !query.locks.is_empty() || !select.projection.iter().any(is_namesake) {
        return;
    }
    let name = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)),
        _ => None,
    };
    let Some(names) = select.projection.iter().map(name).collect::<Option<Vec<String>>>() else { return };
    let mut renamed = vec![];
    for (at, item) in select.projection.iter_mut().enumerate().filter(|(_, item)| is_namesake(item)) {
        if let SelectItem::ExprWithAlias { alias, .. } = item {
            *alias = marked(&names[at], at);
            renamed.push((names[at].clone(), alias.clone()));
        }
    }
    order_by_names(query, &renamed);
    let inner = |at: usize| format!("quire:sorted{at}");
    let rows = queries::derived(queries::take(query), quoted("quire:sorted"), (0..names.len()).map(|at| quoted(inner(at))).collect());
    let items = names.into_iter().enumerate().map(|(at, name)| queries::item(column(inner(at)), name));
    *query = *queries::select(items.collect(), vec![rows], None);
}
