//! The text of a view, a policy or a function as it must be written today to mean what it meant when that was made:
//! a dump is restored by its text, and tables
//! and columns may have been renamed or added since.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, JoinConstraint, ObjectName, Query, Select, SelectItem, SetExpr, Statement, TableAlias,
    TableAliasColumnDef, TableFactor, Visitor, VisitorMut,
};
use quire_types::{Catalog, ColumnDef, TableDef, ViewDef, ViewRead};
use quire_walk::{Visit, VisitMut, visit_expressions_mut, visit_relations};

use crate::SqlError;
use crate::names::join_using::{Written, result_names};
use crate::names::resolver::Resolver;
use crate::names::view_references::name_anew;
use crate::names::{function_relations, whole_rows};
use crate::syntax::ast::constraint;
use crate::syntax::column_names::leading_select;
use crate::syntax::expressions::{column, column_of, quoted};
use crate::syntax::identifiers::{fold, split};
use crate::syntax::modifying_ctes::changes_within;
use crate::syntax::queries;
use crate::syntax::user_calls;

/// Who reads the query.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Wildcards {
    /// One who writes them out, by the columns that there were.
    WrittenOut,
    /// One who prints them as they are.
    Kept,
}

/// The query with its relations by their present names, known within it by those that they had.
pub(crate) fn with_relations(mut query: Query, reads: &[ViewRead], catalog: &Catalog, wildcards: Wildcards) -> Query {
    if wildcards == Wildcards::Kept {
        let _: ControlFlow<()> = VisitMut::visit(&mut query, &mut WrittenBack);
    }
    rename(&mut query, reads, catalog, wildcards);
    query
}

fn rename<T: Visit + VisitMut>(part: &mut T, reads: &[ViewRead], catalog: &Catalog, wildcards: Wildcards) {
    let mut said = Said::default();
    let _: ControlFlow<()> = Visit::visit(part, &mut said);
    said.takes_all &= wildcards == Wildcards::Kept;
    let _: ControlFlow<()> = VisitMut::visit(part, &mut Renamed { reads, catalog, said });
}

/// Likewise a statement of a function's body. One that changes rows knows columns by their present names only: see [`check_columns`].
pub(crate) fn in_statement(statement: &mut Statement, reads: &[ViewRead], catalog: &Catalog) {
    match statement {
        Statement::Query(query) if changes_within(query).is_empty() => rename(query.as_mut(), reads, catalog, Wildcards::Kept),
        other => name_anew(other, reads, catalog),
    }
}

/// 0A000 for such a statement that changes rows, if a name in it has come to mean another column.
pub(crate) fn check_columns(statement: &Statement, reads: &[ViewRead], catalog: &Catalog) -> Result<(), SqlError> {
    if matches!(statement, Statement::Query(query) if changes_within(query).is_empty()) {
        return Ok(());
    }
    for (read, table) in reads.iter().filter_map(|read| Some((read, catalog.tables.get(&read.id)?))) {
        for column in table.columns.iter().filter(|column| name_then(read, column) != Some(&column.name)) {
            let mut said = Said::default();
            let _: ControlFlow<()> = Visit::visit(statement, &mut said);
            let was_another = read.columns.iter().any(|(_, then)| *then == column.name);
            let is_word = || {
                statement.to_string().split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case(&column.name))
            };
            if said.names.contains(&column.name) || was_another && is_word() {
                let message = format!("\"{}\" has become another column of \"{}\" since the function was created", column.name, table.name);
                return Err(SqlError::new("0A000", message).with_hint("Create the function again, with OR REPLACE."));
            }
        }
    }
    Ok(())
}

/// Likewise a policy's condition, which reads its own table first.
pub(crate) fn in_policy(condition: &mut Expr, reads: &[ViewRead], table: &TableDef, catalog: &Catalog) {
    let Some(own) = reads.first() else { return };
    let own_column = |then: &str| Some(&table.column(own.columns.iter().find(|(_, name)| name == then)?.0)?.name);
    let is_hidden = visit_relations(&*condition, |name| match split(name) {
        Ok((_, name)) if name == own.name => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    let _: ControlFlow<()> = visit_expressions_mut(condition, |expr| {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [relation, name] = parts.as_slice()
            && let Some(now) = own_column(&fold(name)).filter(|_| fold(relation) == own.name && is_hidden.is_continue())
            && (table.name != own.name || *now != fold(name))
        {
            *expr = column_of(&quoted(&table.name), now);
        }
        ControlFlow::Continue(())
    });
    rename(condition, reads, catalog, Wildcards::Kept);
    let renamed = own
        .columns
        .iter()
        .filter_map(|(_, then)| Some((then.clone(), column_of(&quoted(&table.name), own_column(then).filter(|now| *now != then)?))));
    Written::new(&Resolver { catalog, search_path: &[] }).name_columns(condition, &renamed.collect::<Vec<_>>());
}

/// The query with the names of the view's columns.
pub(crate) fn with_names(mut query: Query, view: &ViewDef, resolver: &Resolver<'_>) -> Query {
    let wanted: Vec<&String> = view.columns.iter().map(|(name, _)| name).collect();
    let given = result_names(&query, resolver).unwrap_or_default();
    // A function may have another name by now, too, and so a result that is called after it.
    let is_named = |item: &SelectItem| {
        matches!(item, SelectItem::ExprWithAlias { .. } | SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)))
    };
    let are_named = leading_select(&mut query.body).is_some_and(|select| select.projection.iter().all(is_named));
    if given.iter().eq(wanted.iter().copied()) && (are_named || !view.sql.contains(user_calls::PREFIX)) {
        return query;
    }
    let is_sorted = query.order_by.is_some();
    let has_names_unused = |select: &&mut Select| {
        let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        let are_values = select.projection.iter().all(|item| matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }));
        are_values && !is_sorted && !is_grouped && !matches!(select.distinct, Some(Distinct::On(_)))
    };
    let is_nested = matches!(query.body.as_ref(), SetExpr::Query(_));
    if let Some(select) = leading_select(&mut query.body).filter(has_names_unused).filter(|_| !is_nested) {
        for (item, name) in select.projection.iter_mut().zip(wanted) {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                *item = queries::item(expr.clone(), name);
            }
        }
        return query;
    }
    let relation = quoted(&view.name);
    let items = wanted.iter().map(|name| SelectItem::UnnamedExpr(column_of(&relation, *name))).collect();
    let rows = queries::derived(Box::new(query), relation, wanted.into_iter().map(quoted).collect());
    *queries::select(items, vec![rows], None)
}

/// Undoes what only our planner would understand.
struct WrittenBack;

impl VisitorMut for WrittenBack {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        function_relations::write_back(factor);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        whole_rows::write_back(expr);
        ControlFlow::Continue(())
    }
}

/// What of a query may come to mean a column that was added.
#[derive(Default)]
struct Said {
    /// Columns without their relation.
    names: HashSet<String>,
    /// `*`, or NATURAL JOIN.
    takes_all: bool,
}

impl Visitor for Said {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        let mut joins = select.from.iter().flat_map(|table| &table.joins);
        self.takes_all |= joins.any(|join| matches!(constraint(&join.join_operator), Some(JoinConstraint::Natural)))
            || select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Identifier(name) = expr {
            self.names.insert(fold(name));
        }
        ControlFlow::Continue(())
    }
}

struct Renamed<'a> {
    reads: &'a [ViewRead],
    catalog: &'a Catalog,
    said: Said,
}

fn name_then<'a>(read: &'a ViewRead, column: &ColumnDef) -> Option<&'a String> {
    read.columns.iter().find(|(id, _)| *id == column.id).map(|(_, name)| name)
}

impl<'a> Renamed<'a> {
    fn read(&self, name: &ObjectName) -> Option<&'a ViewRead> {
        let (Some(schema), name) = split(name).ok()? else { return None };
        self.reads.iter().find(|read| read.schema == schema && read.name == name)
    }

    fn name_now(&self, read: &ViewRead) -> Option<[&'a String; 2]> {
        let table = self.catalog.tables.get(&read.id).map(|table| (table.schema, &table.name));
        let (schema, name) = table.or_else(|| self.catalog.views.get(&read.id).map(|view| (view.schema, &view.name)))?;
        Some([&self.catalog.schemas.get(&schema)?.name, name])
    }

    /// Whether a view has got a column by whose name the query means another.
    fn has_taken_names(&self, read: &ViewRead) -> bool {
        let columns = self.catalog.views.get(&read.id).into_iter().flat_map(|view| &view.columns);
        columns.skip(read.columns.len()).any(|(name, _)| self.said.names.contains(name))
    }

    /// What the table's columns are to be called in the query, if not all as they are.
    fn columns(&self, table: &TableDef, read: &ViewRead) -> Option<Vec<String>> {
        let is_taken = |name: &String| self.said.names.contains(name) || read.columns.iter().any(|(_, then)| then == name);
        let called = table.columns.iter().enumerate().map(|(at, column)| match name_then(read, column) {
            Some(then) => then.clone(),
            None if is_taken(&column.name) => format!("{}_{}", column.name, at + 1),
            None => column.name.clone(),
        });
        let called: Vec<String> = called.collect();
        (!called.iter().eq(table.columns.iter().map(|column| &column.name))).then_some(called)
    }
}

impl VisitorMut for Renamed<'_> {
    type Break = ();

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let TableFactor::Table { name, alias, args: None, .. } = factor else { return ControlFlow::Continue(()) };
        let Some((read, now)) = self.read(name).and_then(|read| Some((read, self.name_now(read)?))) else {
            return ControlFlow::Continue(());
        };
        let as_then = || TableAlias { explicit: true, name: quoted(&read.name), columns: vec![], at: None };
        if now != [&read.schema, &read.name] {
            *name = ObjectName::from(now.map(quoted).to_vec());
            alias.get_or_insert_with(as_then);
        }
        let Some(table) = self.catalog.tables.get(&read.id) else {
            // Of a view they are noted when it gets more.
            if !read.columns.is_empty() && (self.said.takes_all || self.has_taken_names(read)) {
                let kept = read.columns.iter().map(|(_, then)| SelectItem::UnnamedExpr(column(then)));
                let subquery = queries::select(kept.collect(), vec![queries::table(name.clone(), None)], None);
                *factor = TableFactor::Derived { lateral: false, subquery, alias: alias.take().or_else(|| Some(as_then())), sample: None };
            }
            return ControlFlow::Continue(());
        };
        if self.said.takes_all && table.columns.iter().any(|column| name_then(read, column).is_none()) {
            let kept = table.columns.iter().filter_map(|now| Some(queries::item(column(&now.name), name_then(read, now)?)));
            let subquery = queries::select(kept.collect(), vec![queries::table(name.clone(), None)], None);
            *factor = TableFactor::Derived { lateral: false, subquery, alias: alias.take().or_else(|| Some(as_then())), sample: None };
        } else if let Some(called) = self.columns(table, read) {
            let columns = &mut alias.get_or_insert_with(as_then).columns;
            let others = called.into_iter().skip(columns.len());
            columns.extend(others.map(|name| TableAliasColumnDef { name: quoted(name), data_type: None }).collect::<Vec<_>>());
        }
        ControlFlow::Continue(())
    }

    /// `schema.table.column`: the table may have an alias now.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [schema, table, _] = parts.as_slice()
            && self.read(&ObjectName::from(Vec::<Ident>::from([schema.clone(), table.clone()]))).is_some()
        {
            parts.remove(0);
        }
        ControlFlow::Continue(())
    }
}
