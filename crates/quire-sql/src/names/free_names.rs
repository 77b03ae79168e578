//! Names in a part of a statement that no subquery within the part has a meaning for: they mean something of the query around it.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Distinct, Expr, Function, FunctionArg, FunctionArguments, GroupByExpr, Ident, JoinConstraint, OrderBy, OrderByKind, Query,
    Select, SelectItem, SetExpr, TableFactor, TableFunctionArgs, TableWithJoins, VisitorMut,
};
use quire_walk::VisitMut;

use crate::names::join_using::Written;
use crate::names::whole_rows::name_of;
use crate::syntax::ast::constraint_mut;
use crate::syntax::column_names::{column_name, item_name};
use crate::syntax::identifiers::fold;
use crate::syntax::outer_columns::keys_in;

/// Some relations of a FROM.
#[derive(Clone, Default)]
struct Scope {
    relations: Vec<String>,
    columns: Vec<String>,
    /// Whether the text and the catalog do not tell the columns of one.
    has_unknown: bool,
}

impl Scope {
    fn add(&mut self, other: Scope) {
        self.relations.extend(other.relations);
        self.columns.extend(other.columns);
        self.has_unknown |= other.has_unknown;
    }
}

/// Calls `each` with all such names of columns, by themselves or with a relation's. A result of a subquery keeps its name, whatever is put there.
pub(super) fn for_each(within: &mut impl VisitMut, written: &mut Written<'_>, each: &mut dyn FnMut(&mut Expr)) {
    FreeNames { written, each, hidden: vec![], others: HashSet::new(), selects: vec![], orders: vec![] }.over(within);
}

/// The names that a key of ORDER BY, GROUP BY or DISTINCT ON takes for a result, and for no column from outside.
pub(super) fn own_results(select: &Select) -> Vec<String> {
    select.projection.iter().filter(|item| !matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(_)))).filter_map(item_name).collect()
}

/// Whether a key is one of these names, by itself.
pub(super) fn is_among(key: &Expr, results: &[String]) -> bool {
    matches!(key, Expr::Identifier(name) if results.contains(&fold(name)))
}

/// Whether a relation may read those before it.
pub(super) fn may_be_lateral(factor: &TableFactor) -> bool {
    !matches!(factor, TableFactor::Table { args: None, .. } | TableFactor::Derived { lateral: false, .. } | TableFactor::NestedJoin { .. })
}

struct FreeNames<'a, 'b> {
    written: &'a mut Written<'b>,
    each: &'a mut dyn FnMut(&mut Expr),
    /// What the subqueries under way have, innermost last.
    hidden: Vec<Scope>,
    /// Where the names are that are still to come and no columns: those of results, fields and arguments.
    others: HashSet<*const Expr>,
    /// Of the selects under way: FROM, which has been visited, and the names of the results.
    selects: Vec<(Vec<TableWithJoins>, Vec<Option<String>>)>,
    /// Of the queries under way: ORDER BY, which is visited last, and their [`own_results`].
    orders: Vec<(Option<OrderBy>, Vec<String>)>,
}

impl FreeNames<'_, '_> {
    fn over(&mut self, within: &mut impl VisitMut) {
        let _: ControlFlow<()> = within.visit(self);
    }

    fn seeing(&mut self, scope: Scope, within: &mut impl VisitMut) {
        self.hidden.push(scope);
        self.over(within);
        self.hidden.pop();
    }

    /// What a FROM has. With `visits` its parts are visited, each with what it sees of the others.
    fn scope(&mut self, from: &mut [TableWithJoins], visits: bool) -> Scope {
        let mut all = Scope::default();
        for table in from {
            let own = self.joined(table, &[&all], visits);
            all.add(own);
        }
        all
    }

    fn joined(&mut self, table: &mut TableWithJoins, before: &[&Scope], visits: bool) -> Scope {
        let mut own = self.relation(&mut table.relation, before, visits);
        for join in &mut table.joins {
            let right = self.relation(&mut join.relation, &[before, &[&own]].concat(), visits);
            own.add(right);
            if let (true, Some(JoinConstraint::On(condition))) = (visits, constraint_mut(&mut join.join_operator)) {
                self.seeing(own.clone(), condition);
            }
        }
        own
    }

    fn relation(&mut self, factor: &mut TableFactor, before: &[&Scope], visits: bool) -> Scope {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            let mut own = self.joined(table_with_joins, before, visits);
            if let Some(alias) = alias {
                own.relations = vec![fold(&alias.name)];
                own.has_unknown |= !alias.columns.is_empty();
            }
            return own;
        }
        if visits {
            let mut seen = Scope::default();
            before.iter().filter(|_| may_be_lateral(factor)).for_each(|scope| seen.add((*scope).clone()));
            self.seeing(seen, factor);
        }
        let columns = self.written.columns_of(factor);
        let has_unknown = columns.is_none();
        let columns = columns.into_iter().flatten().map(|(name, _)| name).collect();
        Scope { relations: name_of(factor).into_iter().collect(), columns, has_unknown }
    }

    fn pass_over_names(&mut self, arguments: &[FunctionArg]) {
        let name = |argument: &FunctionArg| if let FunctionArg::ExprNamed { name, .. } = argument { Some(&raw const *name) } else { None };
        self.others.extend(arguments.iter().filter_map(name));
    }
}

impl VisitorMut for FreeNames<'_, '_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        let results = if let SetExpr::Select(select) = query.body.as_ref() { own_results(select) } else { vec![] };
        self.orders.push((query.order_by.take(), results));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let results;
        (query.order_by, results) = self.orders.pop().unwrap_or_default();
        // A set operation is sorted by its results only.
        if let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
            (query.body.as_mut(), &mut query.order_by)
        {
            let is_open = |key: &&mut Expr| !matches!(key, Expr::Value(_)) && !is_among(key, &results);
            let open: Vec<&mut Expr> = keys.iter_mut().map(|key| &mut key.expr).filter(is_open).collect();
            if !open.is_empty() {
                let scope = self.scope(&mut select.from, false);
                open.into_iter().for_each(|key| self.seeing(scope.clone(), key));
            }
        }
        self.written.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut from = std::mem::take(&mut select.from);
        let scope = self.scope(&mut from, true);
        self.hidden.push(scope);
        self.selects.push((from, select.projection.iter().map(item_name).collect()));

        let results = own_results(select);
        let grouped = if let GroupByExpr::Expressions(keys, _) = &select.group_by { keys.as_slice() } else { &[] };
        let distinct = if let Some(Distinct::On(keys)) = &select.distinct { keys.as_slice() } else { &[] };
        self.others.extend(grouped.iter().flat_map(keys_in).chain(distinct).filter(|key| is_among(key, &results)).map(std::ptr::from_ref));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.hidden.pop();
        let names;
        (select.from, names) = self.selects.pop().unwrap_or_default();
        for (item, name) in select.projection.iter_mut().zip(names) {
            if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&*item, name)
                && column_name(expr) != name
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Function { args, .. } | TableFactor::Table { args: Some(TableFunctionArgs { args, .. }), .. } = factor {
            self.pass_over_names(args);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => self.pass_over_names(&list.args),
            Expr::CompoundFieldAccess { root, access_chain } => {
                let field = |access: &AccessExpr| if let AccessExpr::Dot(name) = access { Some(&raw const *name) } else { None };
                self.others.extend(access_chain.iter().filter_map(field));
                // In `t.items[1]` the first name is a relation's.
                if matches!((root.as_ref(), access_chain.first()), (Expr::Identifier(_), Some(AccessExpr::Dot(_)))) {
                    self.others.insert(&raw const **root);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_free = !self.others.remove(&(&raw const *expr))
            && match &*expr {
                Expr::Identifier(name) => self.hidden.iter().all(|scope| !scope.has_unknown && !scope.columns.contains(&fold(name))),
                Expr::CompoundIdentifier(parts) => {
                    parts.len() == 2 && self.hidden.iter().all(|scope| !scope.relations.contains(&fold(&parts[0])))
                }
                _ => false,
            };
        if is_free {
            (self.each)(expr);
        }
        ControlFlow::Continue(())
    }
}
