//! What the columns of relations are called in a statement as it was written, before its names are resolved.

use datafusion::sql::sqlparser::ast::{
    FunctionArg, ObjectName, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor, TableWithJoins, With,
};

use crate::names::function_calls::meant_with;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::row_types::factors;
use crate::names::rows_in_changes::returned;
use crate::names::{function_relations, whole_rows};
use crate::postgres::relations;
use crate::syntax::column_names::{derived_names, item_name};
use crate::syntax::identifiers::{fold, split};

/// As far as the text and the catalog tell. What is wrong with a name is said when it is resolved: here it has no columns.
pub(super) struct Columns<'a> {
    resolver: &'a Resolver<'a>,
    /// WITH queries with their columns.
    withs: Vec<(String, Vec<String>)>,
}

impl<'a> Columns<'a> {
    pub(super) fn new(resolver: &'a Resolver<'a>) -> Columns<'a> {
        Columns { resolver, withs: vec![] }
    }

    /// From now on these queries are known.
    pub(super) fn enter(&mut self, with: &With) {
        for query in &with.cte_tables {
            let columns = renamed(self.of_query(&query.query.body), Some(&query.alias));
            self.withs.push((fold(&query.alias.name), columns));
        }
    }

    pub(super) fn of_relation(&self, name: &ObjectName) -> Vec<String> {
        let Ok((schema, bare)) = split(name) else { return vec![] };
        if let Some((_, columns)) = self.withs.iter().rev().find(|(with, _)| schema.is_none() && *with == bare) {
            return columns.clone();
        }
        if let Some(relation) = relations::find(schema.as_deref().unwrap_or("pg_catalog"), &bare) {
            return relation.columns.iter().map(|column| column.name.to_string()).collect();
        }
        if let Ok(Some(table)) = self.resolver.find_table(name) {
            return table.columns.iter().map(|column| column.name.clone()).collect();
        }
        let view = self.resolver.find_view(name).ok().flatten();
        view.map(|view| view.columns.iter().map(|(name, _)| name.clone()).collect()).unwrap_or_default()
    }

    pub(super) fn of_from(&self, from: &[TableWithJoins]) -> Vec<String> {
        let relations = from.iter().flat_map(|table| std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation)));
        relations.flat_map(|factor| self.of_factor(factor)).collect()
    }

    pub(super) fn of_factor(&self, factor: &TableFactor) -> Vec<String> {
        let (columns, alias) = match factor {
            TableFactor::Table { name, alias, args: None, .. } => (self.of_relation(name), alias),
            TableFactor::Derived { subquery, alias, .. } => (self.of_query(&subquery.body), alias),
            TableFactor::NestedJoin { table_with_joins, alias } => (self.of_from(std::slice::from_ref(table_with_joins)), alias),
            TableFactor::Table { name, alias, args: Some(args), .. } => (self.of_call(factor, name, &args.args), alias),
            TableFactor::Function { name, alias, args, .. } => (self.of_call(factor, name, args), alias),
            TableFactor::UNNEST { alias, .. } => (whole_rows::name_of(factor).into_iter().collect(), alias),
            _ => return vec![],
        };
        renamed(columns, alias.as_ref())
    }

    /// Of a function in FROM. Where it names none, its value is called as the relation is.
    fn of_call(&self, factor: &TableFactor, name: &ObjectName, args: &[FunctionArg]) -> Vec<String> {
        let named = match meant_with(name, args, self.resolver) {
            Ok(Some(function)) => function_relations::columns(&function, self.resolver.catalog)
                .or_else(|| Some(vec![function.results().next()?.name.clone()?])),
            _ => Written::new(self.resolver).columns_of(factor).map(|columns| columns.into_iter().map(|(name, _)| name).collect()),
        };
        named.unwrap_or_else(|| whole_rows::name_of(factor).into_iter().collect())
    }

    pub(super) fn of_query(&self, body: &SetExpr) -> Vec<String> {
        match body {
            SetExpr::Select(select) => self.of_items(&select.projection, &select.from),
            SetExpr::Query(query) => self.of_query(&query.body),
            SetExpr::SetOperation { left, .. } => self.of_query(left),
            SetExpr::Insert(change) | SetExpr::Update(change) | SetExpr::Delete(change) => {
                returned(change, self.resolver).map(|(items, tables)| self.of_items(items, &tables)).unwrap_or_default()
            }
            other => derived_names(other).unwrap_or_default(),
        }
    }

    fn of_items(&self, items: &[SelectItem], from: &[TableWithJoins]) -> Vec<String> {
        let of_item = |item: &SelectItem| match item {
            SelectItem::Wildcard(_) => self.of_from(from),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                let relation = name.0.last().and_then(|part| part.as_ident()).map(fold);
                let meant = factors(from).into_iter().filter(|factor| whole_rows::name_of(factor) == relation);
                meant.flat_map(|factor| self.of_factor(factor)).collect()
            }
            other => item_name(other).into_iter().collect(),
        };
        items.iter().flat_map(of_item).collect()
    }
}

fn renamed(columns: Vec<String>, alias: Option<&TableAlias>) -> Vec<String> {
    let mut names: Vec<String> = alias.iter().flat_map(|alias| &alias.columns).map(|column| fold(&column.name)).collect();
    names.extend(columns.into_iter().skip(names.len()));
    names
}
