//! `(home).*` in a select list: the parts of a row, each as a column.
//!
//! Which parts there are depends on the row's type, which is found here for columns, casts, parts of other rows and the like. What is not found is
//! left as it is, and the planner refuses it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Query, Select, SelectItem, SetExpr, Statement,
    TableAlias, TableFactor, TableWithJoins, VisitorMut,
};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::names::function_relations;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::whole_rows::name_of;
use crate::syntax::column_names::item_name;
use crate::syntax::function_forms::ALL_ATTRIBUTES;
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::sql_type;
use crate::syntax::user_calls::called;

/// Whether an expression is all parts of a row.
pub(crate) fn is_spread(expr: &Expr) -> bool {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else { return false };
    matches!(access_chain.last(), Some(AccessExpr::Dot(Expr::Identifier(name))) if name.value == ALL_ATTRIBUTES)
}

/// Writes them out in all queries of a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let _: ControlFlow<()> = statement.visit(&mut SpreadRows { resolver, written: Written::new(resolver), queries: vec![] });
}

struct SpreadRows<'a> {
    resolver: &'a Resolver<'a>,
    written: Written<'a>,
    /// WITH queries in sight by their names, innermost last.
    queries: Vec<Vec<(String, Query)>>,
}

impl VisitorMut for SpreadRows<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        self.queries.push(ctes.map(|cte| (fold(&cte.alias.name), cte.query.as_ref().clone())).collect());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.written.leave();
        self.queries.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let is_found = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(expr) if is_spread(expr));
        if !select.projection.iter().any(is_found) {
            return ControlFlow::Continue(());
        }
        let mut items = vec![];
        for item in std::mem::take(&mut select.projection) {
            match &item {
                SelectItem::UnnamedExpr(expr) if is_spread(expr) => match self.columns_of(select, expr) {
                    Some(columns) => items.extend(columns),
                    None => items.push(item),
                },
                _ => items.push(item),
            }
        }
        select.projection = items;
        ControlFlow::Continue(())
    }
}

impl SpreadRows<'_> {
    /// The columns that stand for all parts of a row.
    fn columns_of(&mut self, select: &Select, spread: &Expr) -> Option<Vec<SelectItem>> {
        let Expr::CompoundFieldAccess { root, access_chain } = spread else { return None };
        let steps = &access_chain[..access_chain.len() - 1];
        let row = match steps {
            [] => root.as_ref().clone(),
            steps => Expr::CompoundFieldAccess { root: root.clone(), access_chain: steps.to_vec() },
        };
        let column = |name: String| {
            let name = Ident::with_quote('"', name);
            let steps = steps.iter().cloned().chain([AccessExpr::Dot(Expr::Identifier(name.clone()))]).collect();
            SelectItem::ExprWithAlias { expr: Expr::CompoundFieldAccess { root: root.clone(), access_chain: steps }, alias: name }
        };
        if let Expr::Function(call) = unnested(&row)
            && let Some(function) = called(&call.name).and_then(|id| self.resolver.catalog.functions.get(id))
        {
            return Some(function_relations::columns(function, self.resolver.catalog)?.into_iter().map(column).collect());
        }
        let names = match self.type_of(select, &row) {
            Some(SqlType::Composite(id)) => {
                let attributes = self.resolver.catalog.attributes(id)?;
                attributes.iter().filter(|attribute| !attribute.is_dropped).map(|attribute| attribute.name.clone()).collect()
            }
            Some(_) => return None,
            None => self.columns_of_relation(select, &row)?,
        };
        Some(names.into_iter().map(column).collect())
    }

    /// `(t).*`
    fn columns_of_relation(&mut self, select: &Select, row: &Expr) -> Option<Vec<String>> {
        let Expr::Identifier(name) = unnested(row) else { return None };
        let factor = factors(&select.from).into_iter().find(|factor| name_of(factor).as_ref() == Some(&fold(name)))?;
        Some(self.written.columns_of(factor)?.into_iter().map(|(name, _)| name).collect())
    }

    fn type_of(&self, select: &Select, expr: &Expr) -> Option<SqlType> {
        match expr {
            Expr::Nested(inner) => self.type_of(select, inner),
            Expr::Cast { data_type, .. } => sql_type(data_type).ok(),
            Expr::Identifier(column) => factors(&select.from).into_iter().find_map(|factor| self.column_type(factor, &fold(column))),
            Expr::CompoundIdentifier(parts) => {
                let [.., relation, column] = parts.as_slice() else { return None };
                let factor = factors(&select.from).into_iter().find(|factor| name_of(factor).as_ref() == Some(&fold(relation)))?;
                self.column_type(factor, &fold(column))
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                access_chain.iter().try_fold(self.type_of(select, root)?, |ty, access| match (ty, access) {
                    (SqlType::Composite(id), AccessExpr::Dot(Expr::Identifier(name))) => {
                        let attributes = self.resolver.catalog.attributes(id)?;
                        attributes
                            .iter()
                            .find(|attribute| attribute.name == fold(name) && !attribute.is_dropped)
                            .map(|attribute| attribute.ty)
                    }
                    (ty, AccessExpr::Subscript(_)) => ty.element(),
                    _ => None,
                })
            }
            Expr::Case { conditions, else_result, .. } => {
                conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).find_map(|result| self.type_of(select, result))
            }
            // Those that give what they are given.
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                let mut arguments = list.args.iter().filter_map(|argument| match argument {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => self.type_of(select, argument),
                    _ => None,
                });
                arguments.next().filter(|ty| matches!(ty, SqlType::Composite(_)))
            }
            Expr::Subquery(query) => self.result_type(query, None),
            _ => None,
        }
    }

    fn column_type(&self, factor: &TableFactor, column: &str) -> Option<SqlType> {
        let place = |alias: &Option<TableAlias>| {
            alias.as_ref().and_then(|alias| alias.columns.iter().position(|named| fold(&named.name) == column))
        };
        match factor {
            TableFactor::Table { name, alias, args: None, .. } if name.0.len() == 1 => {
                let called = fold(name.0[0].as_ident()?);
                let (_, query) = self.queries.iter().rev().flatten().find(|(name, _)| *name == called)?;
                self.result_type(query, Some((column, place(alias))))
            }
            TableFactor::Table { name, alias, args: None, .. } => {
                let columns: Vec<(String, SqlType)> = match self.resolver.find_table(name).ok()? {
                    Some(table) => table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect(),
                    None => self.resolver.find_view(name).ok()??.columns.clone(),
                };
                let found = |at: usize, name: &str| place(alias).map_or(name == column, |place| place == at);
                columns.iter().enumerate().find(|(at, (name, _))| found(*at, name)).map(|(_, (_, ty))| *ty)
            }
            TableFactor::Derived { subquery, alias, .. } => self.result_type(subquery, Some((column, place(alias)))),
            _ => None,
        }
    }

    /// The type of a column of a query's result, by its name, or by its place where it was given another name there. Without either the first.
    fn result_type(&self, query: &Query, column: Option<(&str, Option<usize>)>) -> Option<SqlType> {
        let body = match query.body.as_ref() {
            SetExpr::SetOperation { left, .. } => left.as_ref(),
            body => body,
        };
        let select = match body {
            SetExpr::Select(select) => select,
            SetExpr::Query(query) => return self.result_type(query, column),
            _ => return None,
        };
        let is_it = |at: usize, item: &SelectItem| match column {
            None => at == 0,
            Some((_, Some(place))) => at == place,
            Some((name, None)) => item_name(item).is_some_and(|own| own == name),
        };
        let found = select.projection.iter().enumerate().find(|(at, item)| is_it(*at, item));
        match found {
            Some((_, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. })) => self.type_of(select, expr),
            // Behind a wildcard.
            _ => factors(&select.from).into_iter().find_map(|factor| self.column_type(factor, column?.0)),
        }
    }
}

fn unnested(expr: &Expr) -> &Expr {
    if let Expr::Nested(inner) = expr { unnested(inner) } else { expr }
}

/// The relations of a FROM, those within parentheses, too.
fn factors(from: &[TableWithJoins]) -> Vec<&TableFactor> {
    let mut found = vec![];
    for table in from {
        for factor in std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation)) {
            match factor {
                TableFactor::NestedJoin { table_with_joins, .. } => found.extend(factors(std::slice::from_ref(table_with_joins))),
                factor => found.push(factor),
            }
        }
    }
    found
}
