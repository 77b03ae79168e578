//! Analyses the query of a materialized view, and chooses how the view follows the changes of its tables.

use std::collections::HashSet;

use quire_binder::tree::walk::Node;
use quire_binder::tree::{Body, ExprKind, Grouping, HiddenColumn, Id, Query, Select};
use quire_types::Catalog;

use crate::joins::{JoinedTable, has_one_form, joined_tables};
use crate::kept_sums::KeptSums;
use crate::shown_sums::ShownSums;
use crate::sums::column_showing;

/// A query over filters and joins of tables, with or without groups.
pub struct Shape {
    /// The query's SELECT, with only the targets that are columns of the view.
    pub(crate) select: Select,
    pub tables: Vec<JoinedTable>,
    /// For each grouping key, the index of the view's column that shows it. `None` if a key is not shown, or the query has no groups.
    pub(crate) key_columns: Option<Vec<usize>>,
    pub method: Method,
}

/// How the changes of a query's input become changes of the view.
pub enum Method {
    /// The query has no groups, so its input's changes are the view's.
    Rows,
    /// The changes are added to the counts and sums in the view's rows.
    ShownSums(ShownSums),
    /// The changes are added to counts and sums that the node keeps, from which the view's rows follow.
    KeptSums(KeptSums),
    /// The touched groups are recomputed, for this reason.
    Groups(&'static str),
}

impl Shape {
    /// Analyses a query that has [`Sources`](crate::Sources). The error is the reason why it has to be recomputed as a whole.
    pub fn of(query: &Query, catalog: &Catalog) -> Result<Shape, &'static str> {
        let Body::Select(select) = &query.body else { return Err("the query is not a single SELECT") };
        let mut select = Select::clone(select);
        select.targets.truncate(query.columns.len());
        if query.limit.is_some() || query.offset.is_some() || select.distinct.is_some() || !select.windows.is_empty() {
            return Err("the query has LIMIT, OFFSET, DISTINCT or a window function");
        }
        if select.targets.is_empty() {
            return Err("the view has no columns");
        }
        let read = if query.with.is_empty() { read_columns(&select) } else { None };
        let read = read.ok_or("the query has WITH, a subquery or a set-returning function")?;
        let tables = joined_tables(&select.from, &read, catalog)?;
        if tables.iter().any(|joined| HiddenColumn::ALL.iter().any(|hidden| read.contains(&hidden.id(joined.relation.id)))) {
            return Err("the query reads a system column or a whole row");
        }
        let Some(grouping) = &select.grouping else { return Ok(Shape { select, tables, key_columns: None, method: Method::Rows }) };
        if !grouping.sets.is_empty() {
            return Err("the query has grouping sets");
        }
        if !grouping.keys.iter().all(|(_, key)| has_one_form(key.ty, catalog)) {
            return Err("a GROUP BY key has a type whose equal values may differ");
        }
        let key_columns: Option<Vec<usize>> = grouping.keys.iter().map(|(id, _)| column_showing(&select, *id)).collect();
        let method = match (ShownSums::of(&select, grouping, &tables), KeptSums::of(grouping, &tables, catalog)) {
            (Some(sums), _) if key_columns.is_some() => Method::ShownSums(sums),
            (_, Ok(sums)) => Method::KeptSums(sums),
            (_, Err(_)) if key_columns.is_none() => return Err("a GROUP BY key is not a column of the view"),
            (_, Err(_)) if grouping.keys.is_empty() => {
                return Err("the query has one group, whose aggregates cannot be computed from changes");
            }
            (_, Err(reason)) => Method::Groups(reason),
        };
        Ok(Shape { select, tables, key_columns, method })
    }

    /// Returns the number of GROUP BY keys if the view shows them all, so that its rows can be found by them.
    pub fn shown_key_count(&self) -> Option<usize> {
        self.key_columns.as_ref().map(Vec::len)
    }

    /// Returns the query's grouping, which is empty if it has none.
    pub(crate) fn grouping(&self) -> Grouping {
        self.select.grouping.clone().unwrap_or_default()
    }
}

/// Returns the ids of the columns that a SELECT reads, or `None` if it has a subquery or a set-returning function.
fn read_columns(select: &Select) -> Option<HashSet<Id>> {
    let mut read = HashSet::new();
    let mut is_nested = false;
    select.walk(&mut |node| {
        if let Node::Expr(expr) = node {
            read.extend(expr.as_column());
            is_nested |= matches!(expr.kind, ExprKind::Subquery(..));
            is_nested |= matches!(&expr.kind, ExprKind::Call(call) if call.function.returns_set());
        }
        true
    });
    (!is_nested).then_some(read)
}
