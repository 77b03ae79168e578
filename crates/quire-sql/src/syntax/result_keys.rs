//! Which keys of ORDER BY and DISTINCT ON mean a column of the result. To PostgreSQL parentheses are nothing: `(1)` is a position, and `(x)`
//! a result's name, where the planner takes them for a constant and for a column of FROM. The result of `x::text` is called `x`, which the
//! planner does not know. `x COLLATE "C"` is an expression of FROM's columns, and would be a result's name once COLLATE is gone.
//!
//! Only the text can tell: later, parameters and rewrites make such keys, too.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Distinct, Expr, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, Value, VisitorMut};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::TokenWithSpan;
use quire_walk::VisitMut;

use crate::syntax::ambiguous_names::is_same;
use crate::syntax::ast::without_parentheses;
use crate::syntax::column_names::{column_name, is_column};
use crate::syntax::expressions::{nested, quoted, taken};
use crate::syntax::grouping::meant;
use crate::syntax::identifiers::fold;
use crate::syntax::words::keyword;

/// Whether a text may have such keys.
pub(super) fn may_have(tokens: &[TokenWithSpan]) -> bool {
    tokens.iter().any(|token| matches!(keyword(Some(token)), Keyword::ORDER | Keyword::DISTINCT))
}

/// Writes them so that the planner reads them as PostgreSQL does.
pub(super) fn respell(statement: &mut Statement) {
    let _: ControlFlow<()> = statement.visit(&mut Keys);
}

struct Keys;

impl VisitorMut for Keys {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
            let items = if let SetExpr::Select(select) = query.body.as_mut() { select.projection.as_mut_slice() } else { &mut [] };
            respell_keys(keys.iter_mut().map(|key| &mut key.expr), items);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            respell_keys(keys.iter_mut(), &mut select.projection);
        }
        ControlFlow::Continue(())
    }
}

fn respell_keys<'a>(keys: impl Iterator<Item = &'a mut Expr>, items: &mut [SelectItem]) {
    let mut names = HashSet::new();
    for key in keys {
        respell_key(key, items);
        if let Expr::Identifier(name) = key {
            names.insert(fold(name));
        }
    }
    if names.is_empty() {
        return;
    }
    for item in items {
        if let SelectItem::UnnamedExpr(expr) = item
            && !is_column(expr)
            && let Some(name) = names.get(&column_name(expr))
        {
            *item = SelectItem::ExprWithAlias { expr: taken(expr), alias: quoted(name) };
        }
    }
}

fn respell_key(key: &mut Expr, items: &[SelectItem]) {
    let bare = without_parentheses(key);
    let may_mean_result = match bare {
        Expr::Value(value) => matches!(value.value, Value::Number(..)),
        other => matches!(other, Expr::Identifier(_)),
    };
    if may_mean_result {
        *key = bare.clone();
    } else if let Expr::Collate { expr: name, .. } = &*key
        && matches!(name.as_ref(), Expr::Identifier(_))
        && let result = meant(name, items)
        && !is_same(result, name)
        && result != &*key
        && let Expr::Collate { expr: name, .. } = key
    {
        **name = nested(taken(name));
    }
}
