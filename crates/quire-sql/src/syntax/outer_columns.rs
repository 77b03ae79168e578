//! Columns of relations of a query further out: `EXISTS (SELECT 1 FROM member WHERE member.team = team.id)`.
//!
//! Where a relation of the subquery has a column of that relation's name, the planner takes `team.id` for a field of the column. A name of three
//! parts can only be schema, relation and column, and of relations without a schema the planner asks none.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, TableAlias, TableFactor,
    TableWithJoins, Visitor, VisitorMut,
};
use quire_walk::{Visit, VisitMut, visit_expressions};

use crate::syntax::ast::has_subquery;
use crate::syntax::column_names::{item_name, parts, sorted_columns};
use crate::syntax::expressions::{case, nested, null, taken};
use crate::syntax::function_forms::all_of;
use crate::syntax::grouping::meant;
use crate::syntax::identifiers::fold;
use crate::syntax::queries;

/// The schema that is written for a relation without one.
const OUTER: &str = "quire:outer";

/// What a relation is called.
pub(crate) struct Called {
    name: String,
    /// `None` if the planner knows it without one.
    schema: Option<String>,
}

/// What the relations of a select are called.
pub(crate) fn relations(select: &Select) -> Vec<Called> {
    let mut names = vec![];
    select.from.iter().for_each(|table| gather(table, &mut names));
    names
}

/// Only their names.
pub(super) fn relation_names(select: &Select) -> Vec<String> {
    relations(select).into_iter().map(|called| called.name).collect()
}

/// Whether a relation has columns that are written with the name of one of these.
pub(crate) fn names_any(within: &TableFactor, tables: &[TableWithJoins]) -> bool {
    let mut names = vec![];
    tables.iter().for_each(|table| gather(table, &mut names));
    let is_theirs = |parts: &[Ident]| matches!(parts, [.., relation, _] if names.iter().any(|called| called.name == fold(relation)));
    let found = visit_expressions(within, |expr| match expr {
        Expr::CompoundIdentifier(parts) if is_theirs(parts) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

fn gather(table: &TableWithJoins, names: &mut Vec<Called>) {
    for factor in std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation)) {
        match factor {
            TableFactor::Table { name, alias, .. } => {
                let own = name.0.last().and_then(|part| part.as_ident()).filter(|_| alias.is_none());
                let schema = || name.0.iter().nth_back(1).and_then(|part| part.as_ident()).map(fold);
                names.extend(own.map(|own| Called { name: fold(own), schema: schema() }));
                names.extend(called(alias.as_ref()));
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                gather(table_with_joins, names);
                names.extend(called(alias.as_ref()));
            }
            TableFactor::Derived { alias, .. } | TableFactor::Function { alias, .. } | TableFactor::UNNEST { alias, .. } => {
                names.extend(called(alias.as_ref()));
            }
            _ => {}
        }
    }
}

fn called(alias: Option<&TableAlias>) -> Option<Called> {
    alias.map(|alias| Called { name: fold(&alias.name), schema: None })
}

/// Writes a column's name in three parts, if its relation is one of a select around the innermost.
pub(crate) fn name(expr: &mut Expr, relations: &[Vec<Called>]) {
    let (Expr::CompoundIdentifier(parts), Some((inner, outer))) = (expr, relations.split_last()) else { return };
    let [relation, _] = parts.as_slice() else { return };
    let name = fold(relation);
    let is_it = |called: &&Called| called.name == name;
    // The innermost of that name is meant.
    if let (None, Some(meant)) = (inner.iter().find(is_it), outer.iter().rev().flatten().find(is_it)) {
        let mut schema = Ident::with_quote('"', meant.schema.as_deref().unwrap_or(OUTER));
        schema.span = relation.span;
        parts.insert(0, schema);
    }
}

/// `LATERAL (SELECT t.x FROM u ORDER BY u.x)`: a column from outside is a result like one that is computed, which has to be told from its namesake.
pub(crate) fn as_computed(query: &mut Query) {
    let sorted = sorted_columns(query);
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    let own = relations(select);
    for item in &mut select.projection {
        // One that has been told from a namesake stays so.
        let called = if let SelectItem::ExprWithAlias { alias, .. } = item { Some(fold(alias)) } else { item_name(item) };
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
            && let [relation, name] = parts(expr).as_slice()
            && called.as_ref() == Some(name)
            && sorted.contains(name)
            && !own.iter().any(|called| called.name == *relation)
        {
            *item = queries::item(nested(taken(expr)), name.clone());
        }
    }
}

/// Whether a column is of the only relation of a select, as far as its name tells.
pub(crate) fn is_of_only_table(column: &Expr, select: &Select) -> bool {
    let ([TableWithJoins { relation: TableFactor::Table { .. }, joins }], own) = (select.from.as_slice(), relations(select)) else {
        return false;
    };
    joins.is_empty()
        && match parts(column).as_slice() {
            [] => false,
            [_] => true,
            [.., relation, _] => own.iter().any(|called| called.name == *relation),
        }
}

/// `SELECT name FROM team ORDER BY (SELECT count(*) FROM member WHERE member.team = team.id)`: the planner sorts by columns of FROM that are no results
/// only if the key names them by itself. So it does, in a condition that is never true. What `is_value` says to be computed outside reads none,
/// nor does a key of GROUP BY.
pub(crate) fn name_in_order(query: &mut Query, is_value: fn(&Expr) -> bool) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) = (query.body.as_ref(), &mut query.order_by)
    else {
        return;
    };
    if select.distinct.is_some() {
        return;
    }
    let grouped = if let GroupByExpr::Expressions(grouped, _) = &select.group_by { grouped.as_slice() } else { &[] };
    let grouped: Vec<&Expr> =
        grouped.iter().flat_map(keys_in).map(|key| meant(key, &select.projection)).filter(|key| has_subquery(key)).collect();
    let is_value = |expr: &Expr| is_value(expr) || grouped.contains(&expr);
    for key in keys {
        let mut within = Within { outer: relations(select), inner: vec![], found: vec![], is_value: &is_value, values: 0 };
        let _: ControlFlow<()> = Visit::visit(&key.expr, &mut within);
        if within.found.is_empty() {
            continue;
        }
        let is_neither = |column| Expr::IsNull(Box::new(Expr::Nested(Box::new(Expr::IsNull(Box::new(column))))));
        let never = all_of(within.found.into_iter().map(is_neither), BinaryOperator::Or);
        key.expr = case([(never, null())], Some(taken(&mut key.expr)));
    }
}

/// Does [`name`] for ORDER BY, which sees the relations of its select and is no part of it. `around` are those further out.
pub(crate) fn name_in_keys(query: &mut Query, around: &mut Vec<Vec<Called>>) {
    if let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (query.body.as_ref(), &mut query.order_by)
    {
        around.push(relations(select));
        let _: ControlFlow<()> = keys.iter_mut().try_for_each(|key| VisitMut::visit(&mut key.expr, &mut Naming(around)));
        around.pop();
    }
}

struct Naming<'a>(&'a mut Vec<Vec<Called>>);

impl VisitorMut for Naming<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.0.push(relations(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.0.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        name(expr, self.0);
        ControlFlow::Continue(())
    }
}

/// The keys that an item of GROUP BY has.
pub(crate) fn keys_in(item: &Expr) -> Vec<&Expr> {
    match item {
        Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets) => sets.iter().flatten().collect(),
        key => vec![key],
    }
}

/// Finds the columns of some relations that the sub-queries of an expression read.
struct Within<'a> {
    outer: Vec<Called>,
    inner: Vec<Vec<Called>>,
    found: Vec<Expr>,
    is_value: &'a dyn Fn(&Expr) -> bool,
    /// How many such expressions are under way.
    values: usize,
}

impl Visitor for Within<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.inner.push(relations(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<()> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.values -= usize::from((self.is_value)(expr));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.values += usize::from((self.is_value)(expr));
        if let Expr::CompoundIdentifier(parts) = expr
            && let [relation, _] = parts.as_slice()
            && !self.inner.is_empty()
            && self.values == 0
        {
            let name = fold(relation);
            let has = |relations: &Vec<Called>| relations.iter().any(|called| called.name == name);
            if has(&self.outer) && !self.inner.iter().any(has) && !self.found.contains(expr) {
                self.found.push(expr.clone());
            }
        }
        ControlFlow::Continue(())
    }
}
