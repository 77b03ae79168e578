//! WITH RECURSIVE: the planner wants both terms alike to the last note on a column, where Postgres wants one type.
//!
//! A column of a table is noted to be that table's, and NOT NULL; what is computed from it is neither. So the columns that the terms select
//! are made values that are no table's, and those of the first may be NULL. A numeric in the first is one of any precision, as it is in Postgres, so
//! that the steps keep their digits.

pub(crate) mod form;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Ident, ObjectName, Query, Select, SelectItem, SetExpr, SetOperator, Value, With};
use quire_functions::functions::{FIRST_TERM, NEXT_TERM};
use quire_walk::visit_relations;

use crate::syntax::ast::call;
use crate::syntax::casts::type_number;
use crate::syntax::column_names::{derived_names, name_apart};
use crate::syntax::expressions::{column, quoted};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::syntax::set_returning::makes_rows;

/// Makes the terms of recursive queries alike.
pub(crate) fn separate(with: &mut With) {
    if !with.recursive {
        return;
    }
    for cte in &mut with.cte_tables {
        let name = fold(&cte.alias.name);
        let Query { body, .. } = cte.query.as_mut();
        let SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } = body.as_mut() else { continue };
        let (first, next) = (bare(left), bare(right));
        if !reads(next, &name) {
            continue;
        }
        if let Some(names) = derived_names(next).filter(|_| !is_list(next) && !has_quoted(next)) {
            select_from(next, names.len());
        }
        let SetExpr::Select(recursive) = &*next else { continue };
        let (stars, columns) = (wildcards(recursive), recursive.projection.len());
        let compares = recursive.distinct.is_some() || !matches!(&recursive.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        if stars.is_empty() && !is_list(first) {
            let listed = Some(cte.alias.columns.iter().map(|column| fold(&column.name)).collect::<Vec<_>>());
            if let Some(names) = derived_names(first).or(listed).filter(|names| names.len() == columns) {
                select_as(first, &names);
            }
        }
        // Both items of a column are changed or none: what a wildcard gives stays as it is.
        if stars != first.as_select().map(wildcards).unwrap_or_default() || compares && !stars.is_empty() {
            continue;
        }
        if compares {
            select_from(next, columns);
        }
        match first {
            SetExpr::Select(select) => select.projection.iter_mut().for_each(first_item),
            SetExpr::Values(values) if values.rows.len() == 1 => values.rows[0].iter_mut().for_each(|item| value(item, FIRST_TERM)),
            _ => {}
        }
        if let SetExpr::Select(recursive) = next {
            recursive.projection.iter_mut().enumerate().for_each(next_item);
        }
    }
}

/// A term without its parentheses.
fn bare(term: &mut SetExpr) -> &mut SetExpr {
    let is_bare = |query: &Query| query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
    if !matches!(term, SetExpr::Query(query) if is_bare(query)) {
        return term;
    }
    match term {
        SetExpr::Query(query) => bare(&mut query.body),
        other => other,
    }
}

/// Whether a term names each of its items, and is not sorted, limited, or made of several queries.
fn is_list(term: &SetExpr) -> bool {
    match term {
        SetExpr::Select(select) => wildcards(select).is_empty(),
        other => matches!(other, SetExpr::Values(_)),
    }
}

/// Whether a term selects a literal in quotes, which has the first term's type only where no other select stands around it.
fn has_quoted(term: &SetExpr) -> bool {
    let is_quoted = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(Expr::Value(literal)) | SelectItem::ExprWithAlias { expr: Expr::Value(literal), .. } => {
            matches!(literal.value, Value::SingleQuotedString(_))
        }
        _ => false,
    };
    match term {
        SetExpr::Query(query) => has_quoted(&query.body),
        SetExpr::Select(select) => select.projection.iter().any(is_quoted),
        _ => false,
    }
}

fn reads(term: &SetExpr, name: &str) -> bool {
    let is_it = |relation: &ObjectName| matches!(relation.0.as_slice(), [part] if part.as_ident().is_some_and(|own| fold(own) == name));
    visit_relations(term, |relation| if is_it(relation) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// The places of those among a select's items.
fn wildcards(select: &Select) -> Vec<usize> {
    let is_one = |item: &SelectItem| !matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. });
    select.projection.iter().enumerate().filter(|(_, item)| is_one(item)).map(|(at, _)| at).collect()
}

/// Puts a select around a term that compares what it selects: there its items need their types.
fn select_from(term: &mut SetExpr, columns: usize) {
    name_apart(term);
    let names: Vec<String> = (0..columns).map(|at| format!("quire:step{at}")).collect();
    let rows = queries::derived(queries::query(term.clone()), quoted("quire:step"), names.iter().cloned().map(quoted).collect());
    *term = *queries::select(names.into_iter().map(|name| SelectItem::UnnamedExpr(column(name))).collect(), vec![rows], None).body;
}

/// Likewise around a first term that is no plain list of items, with the names of its columns.
fn select_as(term: &mut SetExpr, names: &[String]) {
    select_from(term, names.len());
    let SetExpr::Select(select) = term else { return };
    for (item, name) in select.projection.iter_mut().zip(names) {
        if let SelectItem::UnnamedExpr(expr) = item {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(name) };
        }
    }
    name_apart(term);
}

/// What the first term selects gives the result its names.
fn first_item(item: &mut SelectItem) {
    match item {
        SelectItem::ExprWithAlias { expr, .. } if !makes_rows(expr) => value(expr, FIRST_TERM),
        SelectItem::UnnamedExpr(expr) => {
            let name = match &*expr {
                Expr::Identifier(name) => Some(name.clone()),
                Expr::CompoundIdentifier(parts) => parts.last().cloned(),
                _ => None,
            };
            if let Some(alias) = name {
                value(expr, FIRST_TERM);
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
        _ => {}
    }
}

/// Whether a value is of a type of its own: other literals than numbers with a fraction take that of the first term. What gives rows is left
/// to who makes rows of it.
fn has_type(expr: &Expr) -> bool {
    match expr {
        Expr::Value(literal) => matches!(&literal.value, Value::Number(digits, _) if digits.parse::<i64>().is_err()),
        expr => !makes_rows(expr),
    }
}

fn next_item((position, item): (usize, &mut SelectItem)) {
    match item {
        SelectItem::ExprWithAlias { expr, .. } if has_type(expr) => value(expr, NEXT_TERM),
        SelectItem::UnnamedExpr(expr) if has_type(expr) => {
            value(expr, NEXT_TERM);
            let alias = Ident::with_quote('"', format!("{NEXT_TERM}:{position}"));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
        _ => {}
    }
}

fn value(expr: &mut Expr, function: &str) {
    type_number(expr);
    *expr = call(function, vec![expr.clone()]);
}
