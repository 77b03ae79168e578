//! Names of a function's parameters in its statements, which a column of the same name hides.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, FromTable, Ident, Query, Select, Statement, TableFactor, TableObject, TableWithJoins, Value, VisitorMut,
};
use quire_types::FunctionDef;
use quire_walk::VisitMut;

use crate::names::resolver::Resolver;
use crate::names::{rows_in_changes, whole_rows};
use crate::syntax::column_names::derived_names;
use crate::syntax::identifiers::{fold, split};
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
        resolver,
        scopes: vec![],
        relations: vec![rows_in_changes::relation_names(statement)],
        withs: vec![],
    };
    let changed = match &*statement {
        Statement::Update(update) => parameters.relation(&update.table),
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            from.iter().chain(delete.using.iter().flatten()).flat_map(|from| parameters.relation(from)).collect()
        }
        Statement::Insert(insert) if insert.on.is_some() || insert.returning.is_some() => match &insert.table {
            TableObject::TableName(name) => parameters.columns(name),
            _ => vec![],
        },
        _ => vec![],
    };
    parameters.scopes.push(changed);
    let _: ControlFlow<()> = statement.visit(&mut parameters);
}

fn parameter(place: usize) -> Expr {
    Expr::Value(Value::Placeholder(format!("${}", place + 1)).into())
}

struct Parameters<'a> {
    function: String,
    names: Vec<Option<String>>,
    resolver: &'a Resolver<'a>,
    /// Columns of the selects under way.
    scopes: Vec<Vec<String>>,
    /// What the relations of the statement, and of those selects, are called.
    relations: Vec<Vec<String>>,
    /// WITH queries with their columns.
    withs: Vec<(String, Vec<String>)>,
}

impl Parameters<'_> {
    fn columns(&self, name: &datafusion::sql::sqlparser::ast::ObjectName) -> Vec<String> {
        if let Ok((None, bare)) = split(name)
            && let Some((_, columns)) = self.withs.iter().rev().find(|(with, _)| *with == bare)
        {
            return columns.clone();
        }
        if let Ok(Some(table)) = self.resolver.find_table(name) {
            return table.columns.iter().map(|column| column.name.clone()).collect();
        }
        let view = self.resolver.find_view(name).ok().flatten();
        view.map(|view| view.columns.iter().map(|(name, _)| name.clone()).collect()).unwrap_or_default()
    }

    fn relation(&self, from: &TableWithJoins) -> Vec<String> {
        let factors = std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation));
        factors.flat_map(|factor| self.factor(factor)).collect()
    }

    fn factor(&self, factor: &TableFactor) -> Vec<String> {
        let (mut columns, alias) = match factor {
            TableFactor::Table { name, alias, args: None, .. } => (self.columns(name), alias),
            TableFactor::Derived { subquery, alias, .. } => (derived_names(&subquery.body).unwrap_or_default(), alias),
            TableFactor::NestedJoin { table_with_joins, alias } => (self.relation(table_with_joins), alias),
            TableFactor::Table { alias, .. } | TableFactor::Function { alias, .. } | TableFactor::UNNEST { alias, .. } => (vec![], alias),
            _ => return vec![],
        };
        for (at, column) in alias.iter().flat_map(|alias| &alias.columns).enumerate() {
            match columns.get_mut(at) {
                Some(named) => *named = fold(&column.name),
                None => columns.push(fold(&column.name)),
            }
        }
        columns
    }

    fn place(&self, name: &Ident) -> Option<usize> {
        let name = fold(name);
        self.names.iter().position(|parameter| parameter.as_ref() == Some(&name))
    }
}

impl VisitorMut for Parameters<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for with in query.with.iter().flat_map(|with| &with.cte_tables) {
            let named: Vec<String> = with.alias.columns.iter().map(|column| fold(&column.name)).collect();
            let columns = if named.is_empty() { derived_names(&with.query.body).unwrap_or_default() } else { named };
            self.withs.push((fold(&with.alias.name), columns));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.relations.push(whole_rows::relation_names(select));
        self.scopes.push(select.from.iter().flat_map(|from| self.relation(from)).collect());
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.relations.pop();
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        // `r.x`: a part of a parameter that is a row.
        if let Expr::CompoundIdentifier(parts) = &*expr
            && let [row, part] = parts.as_slice()
            && fold(row) != self.function
            && !self.relations.iter().flatten().any(|relation| *relation == fold(row))
            && let Some(place) = self.place(row)
        {
            *expr = queries::attribute(parameter(place), &fold(part));
            return ControlFlow::Continue(());
        }
        let place = match &*expr {
            Expr::Identifier(name) if !self.scopes.iter().flatten().any(|column| *column == fold(name)) => self.place(name),
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [function, name] if fold(function) == self.function => self.place(name),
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
