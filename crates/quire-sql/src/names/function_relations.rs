//! Functions that users define, in FROM: what they give becomes the rows and columns of a query in their place.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArguments, Ident, SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs,
    TableWithJoins, Value,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quire_types::{Catalog, FunctionDef, FunctionType, SqlType, TypeId};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::names::function_calls::{lasting_name, meant_with, put_in_place};
use crate::names::functions::value_type;
use crate::names::resolver::Resolver;
use crate::names::typed_arguments::ARGUMENT;
use crate::syntax::ast::{call, call_with};
use crate::syntax::mentioned_columns::argument_names_column;
use crate::syntax::queries;
use crate::syntax::user_calls::called;

/// What the rows of a function are called within that query, and what each of them is.
const ROWS: &str = "quire:rows";
const ROW: &str = "quire:row";

/// The query that gives a function's rows, where the function is a user's.
pub(crate) fn write_out(factor: &mut TableFactor, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    if resolver.catalog.functions.0.is_empty() {
        return Ok(());
    }
    let (name, args, alias, ordinality) = match &*factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => (name, &args.args, alias, *with_ordinality),
        TableFactor::Function { name, args, alias, with_ordinality, .. } => (name, args, alias, *with_ordinality),
        _ => return Ok(()),
    };
    let Some(function) = meant_with(name, args, resolver)? else { return Ok(()) };
    let mut args = args.clone();
    put_in_place(&function, &mut args)?;
    let lateral = args.iter().any(argument_names_column);
    let result = call_with(lasting_name(&function, Span::empty()), args);
    let result = if function.returns_set { call("unnest", vec![result]) } else { result };
    let mut alias = alias.clone().unwrap_or_else(|| TableAlias {
        explicit: true,
        name: Ident::with_quote('"', &function.name),
        columns: vec![],
        at: None,
    });
    let rows_of = |value: Expr, name: &str, from| {
        let rows = queries::select(vec![queries::item(value, name)], from, None);
        queries::derived(rows, Ident::with_quote('"', ROWS), vec![])
    };
    let column = |name: &str| Expr::Identifier(Ident::with_quote('"', name));
    let (mut items, rows): (Vec<SelectItem>, _) = match columns(&function, resolver.catalog) {
        Some(columns) => {
            let parts = columns.iter().map(|name| queries::item(queries::attribute(column(ROW), name), name)).collect();
            let rows = rows_of(result, ROW, vec![]);
            // Out of a list a row comes as its text.
            let rows = match value_type(function.returns) {
                ty @ SqlType::Composite(id) if id != TypeId::RECORD && function.returns_set => {
                    let text = |text: String| Expr::Value(Value::SingleQuotedString(text).into());
                    let typed = call(ARGUMENT, vec![column(ROW), text(ty.name()), text(String::new())]);
                    rows_of(typed, ROW, vec![rows])
                }
                _ => rows,
            };
            (parts, rows)
        }
        None => {
            if alias.columns.is_empty() {
                // The only column is called as the relation is.
                let name = function.results().next().and_then(|result| result.name.clone()).filter(|_| function.results().count() == 1);
                let name = name.map_or_else(|| alias.name.clone(), |name| Ident::with_quote('"', name));
                alias.columns.push(TableAliasColumnDef { name, data_type: None });
                if ordinality {
                    alias.columns.push(TableAliasColumnDef { name: Ident::new("ordinality"), data_type: None });
                }
            }
            (vec![SelectItem::UnnamedExpr(column(&function.name))], rows_of(result, &function.name, vec![]))
        }
    };
    if ordinality {
        items.push(queries::item(queries::row_number(), "ordinality"));
    }
    alias.columns.iter_mut().for_each(|column| column.data_type = None);
    *factor = TableFactor::Derived { lateral, subquery: queries::select(items, vec![rows], None), alias: Some(alias), sample: None };
    Ok(())
}

/// Makes such a query the call again, for who shows a definition.
pub(crate) fn write_back(factor: &mut TableFactor) {
    let TableFactor::Derived { subquery, alias, .. } = &*factor else { return };
    let SetExpr::Select(select) = subquery.body.as_ref() else { return };
    let is_rows = |alias: &TableAlias| alias.name.value == ROWS;
    let [TableWithJoins { relation: rows @ TableFactor::Derived { alias: Some(inner), .. }, .. }] = select.from.as_slice() else { return };
    if !is_rows(inner) || alias.as_ref().is_some_and(is_rows) {
        return;
    }
    let found = visit_expressions(rows, |expr| match expr {
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if called(name).is_some() => {
            ControlFlow::Break((name.clone(), list.args.clone()))
        }
        _ => ControlFlow::Continue(()),
    });
    let ControlFlow::Break((function, arguments)) = found else { return };
    let is_numbered = select.projection.last() == Some(&queries::item(queries::row_number(), "ordinality"));
    let mut call = queries::table(function, None).relation;
    if let TableFactor::Table { args, alias: own, with_ordinality, .. } = &mut call {
        (*args, *own, *with_ordinality) = (Some(TableFunctionArgs { args: arguments, settings: None }), alias.clone(), is_numbered);
    }
    *factor = call;
}

/// The columns of what a function gives, if it gives rows with several parts.
pub(crate) fn columns(function: &FunctionDef, catalog: &Catalog) -> Option<Vec<String>> {
    let results: Vec<_> = function.results().collect();
    if function.returns == FunctionType::RECORD && results.len() > 1 {
        let name = |(at, result): (usize, &&quire_types::ArgumentDef)| result.name.clone().unwrap_or_else(|| format!("column{}", at + 1));
        return Some(results.iter().enumerate().map(name).collect());
    }
    let SqlType::Composite(id) = value_type(function.returns) else { return None };
    row_columns(id, catalog)
}

fn row_columns(id: TypeId, catalog: &Catalog) -> Option<Vec<String>> {
    if let Some(relation) = id.relation() {
        let table = catalog.tables.get(&relation).map(|table| table.columns.iter().map(|column| column.name.clone()).collect());
        return table.or_else(|| Some(catalog.views.get(&relation)?.columns.iter().map(|(name, _)| name.clone()).collect()));
    }
    let attributes = catalog.types.get(id)?.attributes();
    Some(attributes.iter().filter(|attribute| !attribute.is_dropped).map(|attribute| attribute.name.clone()).collect())
}
