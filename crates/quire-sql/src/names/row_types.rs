//! The types of rows and of arrays of rows, as far as a statement's text and the catalog tell: of columns, casts, parts of other rows and the like.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SelectItem, SetExpr, Subscript,
    TableAlias, TableFactor, TableWithJoins,
};
use quire_types::{SqlType, TypeId};

use crate::names::functions::value_type;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::whole_rows::name_of;
use crate::syntax::column_names::item_name;
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::sql_type;
use crate::syntax::user_calls::called;

/// Functions that give an array like their first argument. `ARRAY(SELECT …)` has become the second.
const OF_ARRAYS: [&str; 6] = ["coalesce", "quire_array", "array_append", "array_cat", "array_remove", "array_replace"];

/// What tells them at a place in a statement.
pub(super) struct RowTypes<'a> {
    pub(super) resolver: &'a Resolver<'a>,
    /// The WITH queries in sight by their names. Each sees those before it.
    pub(super) queries: &'a [(String, Query)],
}

impl RowTypes<'_> {
    /// The type of an expression that sees these relations, the nearest first.
    pub(super) fn type_of(&self, from: &[&TableFactor], expr: &Expr) -> Option<SqlType> {
        let relation = |name: String| from.iter().find(|factor| name_of(factor).as_ref() == Some(&name));
        match expr {
            Expr::Nested(inner) | Expr::BinaryOp { left: inner, op: BinaryOperator::StringConcat, .. } => self.type_of(from, inner),
            Expr::Cast { data_type, .. } => sql_type(data_type).ok(),
            Expr::Identifier(name) => from.iter().find_map(|factor| self.column_type(factor, &fold(name))).or_else(|| {
                Some(Written::new(self.resolver).row_type(relation(fold(name))?)).filter(|ty| *ty != SqlType::Composite(TypeId::RECORD))
            }),
            Expr::CompoundIdentifier(parts) => {
                let [.., name, column] = parts.as_slice() else { return None };
                self.column_type(relation(fold(name))?, &fold(column))
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                access_chain.iter().try_fold(self.type_of(from, root)?, |ty, access| self.type_of_part(ty, access))
            }
            Expr::Case { conditions, else_result, .. } => {
                conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).find_map(|result| self.type_of(from, result))
            }
            Expr::Array(items) => items.elem.iter().find_map(|item| self.type_of(from, item)).map(array_of),
            Expr::Function(call) => self.type_of_call(from, call),
            Expr::Subquery(query) => self.result_type(query, None),
            _ => None,
        }
    }

    fn type_of_part(&self, ty: SqlType, access: &AccessExpr) -> Option<SqlType> {
        match (ty, access) {
            (SqlType::Composite(id), AccessExpr::Dot(Expr::Identifier(name))) => {
                let attributes = self.resolver.catalog.attributes(id)?;
                attributes.iter().find(|attribute| attribute.name == fold(name) && !attribute.is_dropped).map(|attribute| attribute.ty)
            }
            (ty, AccessExpr::Subscript(Subscript::Slice { .. })) => Some(ty),
            (ty, AccessExpr::Subscript(Subscript::Index { .. })) => ty.element(),
            _ => None,
        }
    }

    fn type_of_call(&self, from: &[&TableFactor], call: &Function) -> Option<SqlType> {
        if let Some(function) = called(&call.name).and_then(|id| self.resolver.catalog.functions.get(id))
            && value_type(function.returns).of_user().is_some()
        {
            return Some(value_type(function.returns));
        }
        let given = match &call.args {
            FunctionArguments::List(list) => list.args.iter().find_map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => self.type_of(from, argument),
                _ => None,
            })?,
            FunctionArguments::Subquery(_) | FunctionArguments::None => return None,
        };
        match fold(call.name.0.last()?.as_ident()?).as_str() {
            "unnest" => given.element(),
            "array_agg" => Some(array_of(given)),
            // Most others that take a row give it, too.
            name => (OF_ARRAYS.contains(&name) || matches!(given, SqlType::Composite(_))).then_some(given),
        }
    }

    /// The names of a row's parts.
    pub(super) fn parts_of(&self, ty: SqlType) -> Option<Vec<String>> {
        let SqlType::Composite(id) = ty else { return None };
        let attributes = self.resolver.catalog.attributes(id)?;
        Some(attributes.iter().filter(|attribute| !attribute.is_dropped).map(|attribute| attribute.name.clone()).collect())
    }

    fn column_type(&self, factor: &TableFactor, column: &str) -> Option<SqlType> {
        let place = |alias: &Option<TableAlias>| {
            alias.as_ref().and_then(|alias| alias.columns.iter().position(|named| fold(&named.name) == column))
        };
        match factor {
            TableFactor::Table { name, alias, args: None, .. } if name.0.len() == 1 => {
                let called = fold(name.0[0].as_ident()?);
                let at = self.queries.iter().rposition(|(name, _)| *name == called)?;
                let before = RowTypes { resolver: self.resolver, queries: &self.queries[..at] };
                before.result_type(&self.queries[at].1, Some((column, place(alias))))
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
            Some((_, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. })) => self.type_of(&factors(&select.from), expr),
            // Behind a wildcard.
            _ => factors(&select.from).into_iter().find_map(|factor| self.column_type(factor, column?.0)),
        }
    }
}

/// An array of arrays is of their type.
fn array_of(item: SqlType) -> SqlType {
    item.element().unwrap_or(item).array()
}

/// The relations of a FROM, those within parentheses, too.
pub(super) fn factors(from: &[TableWithJoins]) -> Vec<&TableFactor> {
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
