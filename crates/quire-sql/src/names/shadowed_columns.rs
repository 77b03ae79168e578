//! Results that are called as a column of FROM is: `SELECT *, coalesce(v, 0) AS v … ORDER BY v IS NULL`.
//!
//! Within an expression of ORDER BY such a name means the column, and the planner would take the result; beside `*` it would know neither.
//! So there the columns are written with their relations.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, NamedWindowDefinition, NamedWindowExpr, OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    Statement, VisitorMut,
};
use quire_walk::VisitMut;

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::syntax::column_names::{is_column, parts};
use crate::syntax::grouping::by_position;
use crate::syntax::identifiers::fold;

/// Does so in all queries of a statement whose relations have their schemas.
pub(super) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    if statement.visit(&mut Search).is_break() {
        let _: ControlFlow<()> = statement.visit(&mut Shadowed(Written::new(resolver)));
    }
}

/// The names of results that are no column of that name.
pub(super) fn aliases(select: &Select) -> Vec<String> {
    let alias = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { expr, alias } => Some(fold(alias)).filter(|alias| parts(expr).last() != Some(alias)),
        _ => None,
    };
    select.projection.iter().filter_map(alias).collect()
}

fn is_wildcard(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
}

fn may_shadow(query: &Query) -> bool {
    let SetExpr::Select(select) = query.body.as_ref() else { return false };
    let computes = |order: &OrderByKind| matches!(order, OrderByKind::Expressions(keys) if keys.iter().any(|key| !is_column(&key.expr)));
    (select.projection.iter().any(is_wildcard) || query.order_by.as_ref().is_some_and(|order| computes(&order.kind)))
        && !aliases(select).is_empty()
}

/// Stops where there may be one.
struct Search;

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if may_shadow(query) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

struct Shadowed<'a>(Written<'a>);

impl VisitorMut for Shadowed<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0.enter(query);
        if may_shadow(query) {
            self.tell_apart(query);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0.leave();
        ControlFlow::Continue(())
    }
}

impl Shadowed<'_> {
    /// Relations whose columns are not known from the text and the catalog are left to the planner.
    fn tell_apart(&mut self, query: &mut Query) {
        let SetExpr::Select(select) = query.body.as_mut() else { return };
        let Some(columns) = self.0.columns_in(&select.from) else { return };
        let aliases = aliases(select);
        let shadowed: Vec<(String, Expr)> = columns.iter().filter(|(name, _)| aliases.contains(name)).cloned().collect();
        if shadowed.is_empty() {
            return;
        }
        let spelled = |item: SelectItem| {
            let relation = match &item {
                SelectItem::Wildcard(_) => None,
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    name.0.last().and_then(|part| part.as_ident()).map(fold)
                }
                _ => return vec![item],
            };
            let meant = columns.iter().filter(|(_, column)| relation.is_none() || parts(column).first() == relation.as_ref());
            let items: Vec<SelectItem> = meant.map(|(_, column)| SelectItem::UnnamedExpr(column.clone())).collect();
            if items.is_empty() { vec![item] } else { items }
        };
        select.projection = std::mem::take(&mut select.projection).into_iter().flat_map(spelled).collect();
        // ORDER BY may name them.
        for NamedWindowDefinition(_, window) in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(spec) = window {
                let keys = spec.partition_by.iter_mut().chain(spec.order_by.iter_mut().map(|key| &mut key.expr));
                keys.for_each(|key| self.0.name_columns(key, &shadowed));
            }
        }
        let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) else { return };
        for key in keys.iter_mut().map(|key| &mut key.expr) {
            let mut written = key.clone();
            if !matches!(key, Expr::Identifier(_)) {
                self.0.name_columns(&mut written, &shadowed);
            }
            if written != *key && !by_position(key, &select.projection) {
                *key = written;
            }
        }
    }
}
