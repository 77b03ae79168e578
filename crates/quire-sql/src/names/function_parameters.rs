//! Names of a function's parameters in its statements, which a column of the same name hides where it can be seen.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Distinct, Expr, FromTable, GroupByExpr, Ident, JoinConstraint, OrderBy, OrderByKind, Query, Select, SelectItem, Statement,
    TableFactor, TableObject, TableWithJoins, UpdateTableFromKind, Value, VisitorMut,
};
use quire_types::FunctionDef;
use quire_walk::VisitMut;

use crate::names::free_names::may_be_lateral;
use crate::names::resolver::Resolver;
use crate::names::written_columns::Columns;
use crate::names::{rows_in_changes, whole_rows};
use crate::syntax::ast::constraint_mut;
use crate::syntax::column_names::{column_name, item_name};
use crate::syntax::expressions::{quoted, taken};
use crate::syntax::identifiers::fold;
use crate::syntax::outer_columns::keys_in;
use crate::syntax::queries;

/// Puts `$1`, `$2`, … in the places of the parameters' names.
pub(crate) fn number(statement: &mut Statement, function: &FunctionDef, resolver: &Resolver<'_>) {
    let names: Vec<Option<String>> = function.given().map(|argument| argument.name.clone()).collect();
    if names.iter().all(Option::is_none) {
        return;
    }
    let mut parameters = Parameters {
        function: function.name.clone(),
        names,
        known: Columns::new(resolver),
        scopes: vec![],
        relations: vec![],
        selects: vec![],
        orders: vec![],
        others: HashSet::new(),
    };
    parameters.over(statement);
}

fn parameter(place: usize) -> Expr {
    Expr::Value(Value::Placeholder(format!("${}", place + 1)).into())
}

struct Parameters<'a> {
    function: String,
    names: Vec<Option<String>>,
    known: Columns<'a>,
    /// The columns that can be seen from here, of the statements and selects under way.
    scopes: Vec<Vec<String>>,
    /// What their relations are called.
    relations: Vec<Vec<String>>,
    /// Of the selects under way: FROM, which has been visited, and the names of the results.
    selects: Vec<(Vec<TableWithJoins>, Vec<Option<String>>)>,
    /// Of the queries under way: ORDER BY, which is visited last.
    orders: Vec<Option<OrderBy>>,
    /// Where the names are that are still to come and no values: those of results in GROUP BY and DISTINCT ON, and of fields.
    others: HashSet<*const Expr>,
}

impl Parameters<'_> {
    fn over(&mut self, within: &mut impl VisitMut) {
        let _: ControlFlow<()> = within.visit(self);
    }

    fn seeing(&mut self, columns: Vec<String>, within: &mut impl VisitMut) {
        self.scopes.push(columns);
        self.over(within);
        self.scopes.pop();
    }

    /// Visits the parts of a FROM, each with what it sees of those before it, and adds their columns to these.
    fn joined(&mut self, table: &mut TableWithJoins, before: &mut Vec<String>) {
        let first = before.len();
        self.relation(&mut table.relation, before);
        for join in &mut table.joins {
            self.relation(&mut join.relation, before);
            if let Some(JoinConstraint::On(condition)) = constraint_mut(&mut join.join_operator) {
                self.seeing(before[first..].to_vec(), condition);
            }
        }
    }

    fn relation(&mut self, factor: &mut TableFactor, before: &mut Vec<String>) {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            self.joined(table_with_joins, &mut before.clone());
        } else {
            self.seeing(if may_be_lateral(factor) { before.clone() } else { vec![] }, factor);
        }
        before.extend(self.known.of_factor(factor));
    }

    fn is_column(&self, name: &Ident) -> bool {
        self.scopes.iter().any(|columns| columns.contains(&fold(name)))
    }

    fn is_relation(&self, name: &Ident) -> bool {
        self.relations.iter().any(|relations| relations.contains(&fold(name)))
    }

    fn place(&self, name: &Ident) -> Option<usize> {
        let name = fold(name);
        self.names.iter().position(|parameter| parameter.as_ref() == Some(&name))
    }
}

/// Whether a key is, by itself, the name of one of these results.
fn means_result(key: &Expr, items: &[SelectItem]) -> bool {
    matches!(key, Expr::Identifier(name) if items.iter().any(|item| item_name(item) == Some(fold(name))))
}

impl VisitorMut for Parameters<'_> {
    type Break = ();

    /// What does not see the table that is changed comes first. It is visited again with the rest, when no more of its names are free.
    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        self.relations.push(rows_in_changes::relation_names(statement));
        let mut columns = vec![];
        let tables: Vec<&mut TableWithJoins> = match statement {
            Statement::Update(update) => {
                let others =
                    update.from.iter_mut().flat_map(|(UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from))| from);
                others.chain([&mut update.table]).collect()
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &mut delete.from;
                delete.using.iter_mut().flatten().chain(from).collect()
            }
            Statement::Insert(insert) => {
                self.over(&mut insert.source);
                if let TableObject::TableName(name) = &insert.table {
                    columns = self.known.of_relation(name);
                }
                vec![]
            }
            _ => vec![],
        };
        tables.into_iter().for_each(|table| self.joined(table, &mut columns));
        self.scopes.push(columns);
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, _: &mut Statement) -> ControlFlow<()> {
        self.relations.pop();
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        query.with.iter().for_each(|with| self.known.enter(with));
        self.orders.push(query.order_by.take());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        query.order_by = self.orders.pop().flatten();
        let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) else {
            return ControlFlow::Continue(());
        };
        let select = query.body.as_select();
        self.relations.push(select.map(whole_rows::relation_names).unwrap_or_default());
        self.scopes.push(select.map_or_else(|| self.known.of_query(&query.body), |select| self.known.of_from(&select.from)));
        for key in keys.iter_mut().filter(|key| !select.is_some_and(|select| means_result(&key.expr, &select.projection))) {
            self.over(&mut key.expr);
        }
        self.relations.pop();
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.relations.push(whole_rows::relation_names(select));
        let (mut from, mut columns) = (std::mem::take(&mut select.from), vec![]);
        from.iter_mut().for_each(|table| self.joined(table, &mut columns));
        self.scopes.push(columns);
        self.selects.push((from, select.projection.iter().map(item_name).collect()));

        let grouped = if let GroupByExpr::Expressions(keys, _) = &select.group_by { keys.as_slice() } else { &[] };
        let distinct = if let Some(Distinct::On(keys)) = &select.distinct { keys.as_slice() } else { &[] };
        let keys = grouped.iter().flat_map(keys_in).chain(distinct);
        self.others.extend(keys.filter(|key| means_result(key, &select.projection)).map(std::ptr::from_ref));
        ControlFlow::Continue(())
    }

    /// A result keeps the name that it has of a parameter.
    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.relations.pop();
        self.scopes.pop();
        let names;
        (select.from, names) = self.selects.pop().unwrap_or_default();
        for (item, name) in select.projection.iter_mut().zip(names) {
            if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&mut *item, name)
                && column_name(expr) != name
            {
                *item = SelectItem::ExprWithAlias { expr: taken(expr), alias: quoted(name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.others.remove(&(&raw const *expr)) {
            return ControlFlow::Continue(());
        }
        if let Expr::CompoundFieldAccess { access_chain, .. } = &*expr {
            let field = |access: &AccessExpr| if let AccessExpr::Dot(name) = access { Some(&raw const *name) } else { None };
            self.others.extend(access_chain.iter().filter_map(field));
        }
        // `r.x`: a part of a parameter that is a row.
        if let Expr::CompoundIdentifier(parts) = &*expr
            && let [row, part] = parts.as_slice()
            && fold(row) != self.function
            && !self.is_relation(row)
            && let Some(place) = self.place(row)
        {
            *expr = queries::attribute(parameter(place), &fold(part));
            return ControlFlow::Continue(());
        }
        let place = match &*expr {
            Expr::Identifier(name) if !self.is_column(name) => self.place(name),
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [function, name] if fold(function) == self.function && !(self.is_relation(function) && self.is_column(name)) => {
                    self.place(name)
                }
                _ => None,
            },
            _ => None,
        };
        if let Some(place) = place {
            *expr = parameter(place);
        }
        ControlFlow::Continue(())
    }
}
