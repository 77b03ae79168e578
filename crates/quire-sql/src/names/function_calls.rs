//! Calls of functions that users define, in syntax trees: by id, so that a kept text means the same whatever they are called later.
//!
//! Such a call's name has two parts: the id, which the planner asks for, and the function's own name, by which columns are called.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, ObjectNamePart, Spanned, Value,
};
use quire_types::{ArgumentMode, Catalog, FunctionDef, FunctionId, FunctionKind, SchemaId, SqlType};
use quire_walk::visit_expressions_mut;

use crate::SqlError;
use crate::names::functions::{Given, choose, takes};
use crate::names::resolver::Resolver;
use crate::postgres::builtin_functions;
use crate::syntax::aggregates;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::function_forms::VARIADIC_MARK;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::type_names::sql_type;
use crate::syntax::user_calls::{AGGREGATE, PREFIX, called};

/// Defaults of arguments may call functions whose defaults do, so many deep: one may call its own function.
const DEFAULTS_MAX: usize = 8;

/// Gives a call the id of the function that it means, and its arguments their places. What is built in is left alone.
pub(crate) fn resolve(call: &mut Function, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    resolve_within(call, resolver, 0)
}

/// Likewise of a call in so many defaults of arguments.
fn resolve_within(call: &mut Function, resolver: &Resolver<'_>, defaults: usize) -> Result<(), SqlError> {
    if resolver.catalog.functions.0.is_empty() || called(&call.name).is_some() {
        return Ok(());
    }
    let name = call.name.clone();
    // An array in the place of the variadic arguments is taken for them as it is.
    if let FunctionArguments::List(list) = &mut call.args
        && let [others @ .., FunctionArg::Named { name: mark, arg, .. }] = list.args.as_slice()
        && mark.value == VARIADIC_MARK
    {
        let plain = [others, &[FunctionArg::Unnamed(arg.clone())]].concat();
        if meant_with(&name, &plain, resolver)?.is_some() {
            list.args = plain;
        }
    }
    let Some(function) = meant(&name, &call.args, resolver)? else { return no_procedure(call, resolver) };
    if !matches!(function.kind, FunctionKind::Aggregate(_)) {
        aggregates::refuse_clauses(call, &function.name)?;
    }
    if let FunctionArguments::List(list) = &mut call.args {
        let given = list.args.len();
        put_in_place(&function, &mut list.args)?;
        if list.args.len() > given {
            if defaults == DEFAULTS_MAX {
                return Err(SqlError::new("54001", "stack depth limit exceeded"));
            }
            for argument in &mut list.args {
                let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument else { continue };
                let resolved = visit_expressions_mut(argument, |expr| match expr {
                    Expr::Function(call) => {
                        resolve_within(call, resolver, defaults + 1).map_or_else(ControlFlow::Break, ControlFlow::Continue)
                    }
                    _ => ControlFlow::Continue(()),
                });
                resolved.break_value().map_or(Ok(()), Err)?;
            }
        }
    }
    call.name = lasting_name(&function, name.span());
    Ok(())
}

/// 42809 where a call means a procedure.
fn no_procedure(call: &Function, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    let FunctionArguments::List(list) = &call.args else { return Ok(()) };
    let Ok((schema, name)) = split(&call.name) else { return Ok(()) };
    let is_builtin = schema.is_none() && builtin_functions::takes(&name, list.args.len());
    let procedures = |function: &FunctionDef| function.is_procedure() && takes(function, list.args.len());
    if is_builtin || resolver.functions(&call.name, procedures)?.is_empty() {
        return Ok(());
    }
    Err(SqlError::new("42809", format!("{name} is a procedure")).with_hint("To call a procedure, use CALL."))
}

/// A function's name as syntax trees keep it.
pub(crate) fn lasting_name(function: &FunctionDef, span: datafusion::sql::sqlparser::tokenizer::Span) -> ObjectName {
    let part = |text: String| {
        let mut ident = Ident::with_quote('"', text);
        ident.span = span;
        ObjectNamePart::Identifier(ident)
    };
    ObjectName(vec![part(called_as(function)), part(function.name.clone())])
}

/// What the planner calls a function.
pub(crate) fn called_as(function: &FunctionDef) -> String {
    let suffix = if matches!(function.kind, FunctionKind::Aggregate(_)) { AGGREGATE } else { "" };
    format!("{PREFIX}{}{suffix}", function.id)
}

/// The function that a call means, or one of several of its name and number of arguments: the types of these are known later.
pub(crate) fn meant(name: &ObjectName, args: &FunctionArguments, resolver: &Resolver<'_>) -> Result<Option<Arc<FunctionDef>>, SqlError> {
    let args = match args {
        FunctionArguments::List(list) => list.args.as_slice(),
        FunctionArguments::None => &[],
        FunctionArguments::Subquery(_) => return Ok(None),
    };
    meant_with(name, args, resolver)
}

pub(crate) fn meant_with(name: &ObjectName, args: &[FunctionArg], resolver: &Resolver<'_>) -> Result<Option<Arc<FunctionDef>>, SqlError> {
    if let Some(id) = called(name) {
        return Ok(resolver.catalog.functions.get(id).cloned());
    }
    let Ok((schema, bare)) = split(name) else { return Ok(None) };
    if schema.is_none() && builtin_functions::takes(&bare, args.len()) {
        return Ok(None);
    }
    let names: Vec<String> = args.iter().filter_map(argument_name).collect();
    let fits = |function: &FunctionDef| {
        let has = |name: &String| function.given().any(|argument| argument.name.as_ref() == Some(name));
        function.kind != FunctionKind::Procedure && takes(function, args.len()) && names.iter().all(has)
    };
    let found = resolver.functions(name, fits)?;
    // Constants tell their types already; a text that is kept calls the function that is meant.
    let given: Vec<Given> = args.iter().map(|argument| Given { ty: constant_type(argument) }).collect();
    let is_certain = found.len() > 1 && given.iter().any(|given| given.ty.is_some());
    let nearest = if is_certain { choose(&found, &given).ok().flatten().cloned() } else { None };
    Ok(nearest.or_else(|| found.into_iter().next()))
}

/// The type of a number, a truth value or a cast to a type that is built in.
fn constant_type(argument: &FunctionArg) -> Option<SqlType> {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument else { return None };
    match expr {
        Expr::Cast { data_type, .. } => sql_type(data_type).ok(),
        Expr::Value(value) => match &value.value {
            Value::Boolean(_) => Some(SqlType::Bool),
            Value::Number(digits, _) if digits.parse::<i32>().is_ok() => Some(SqlType::Int4),
            Value::Number(digits, _) if digits.parse::<i64>().is_ok() => Some(SqlType::Int8),
            Value::Number(..) => Some(SqlType::NUMERIC),
            _ => None,
        },
        _ => None,
    }
}

fn argument_name(argument: &FunctionArg) -> Option<String> {
    match argument {
        FunctionArg::Named { name, .. } => Some(fold(name)),
        _ => None,
    }
}

/// Brings arguments by name to their places, with the defaults of those between them.
pub(crate) fn put_in_place(function: &FunctionDef, args: &mut Vec<FunctionArg>) -> Result<(), SqlError> {
    let parameters: Vec<_> = function.given().collect();
    let first = args.iter().position(|argument| argument_name(argument).is_some()).unwrap_or(args.len());
    let is_variadic = parameters.last().is_some_and(|last| last.mode == ArgumentMode::Variadic);
    if first == args.len() && (args.len() >= parameters.len() || is_variadic) {
        return Ok(());
    }
    let mut places: Vec<Option<FunctionArg>> = vec![None; parameters.len()];
    for (at, argument) in std::mem::take(args).into_iter().enumerate() {
        let (place, argument) = match argument {
            FunctionArg::Named { name, arg, .. } => {
                let name = fold(&name);
                (parameters.iter().position(|parameter| parameter.name.as_ref() == Some(&name)), FunctionArg::Unnamed(arg))
            }
            _ if at > first => return Err(SqlError::syntax("positional argument cannot follow named argument")),
            other => (Some(at), other),
        };
        let free = place.and_then(|place| places.get_mut(place)).filter(|place| place.is_none());
        *free.ok_or_else(|| SqlError::syntax("argument name used more than once"))? = Some(argument);
    }
    for (place, parameter) in places.into_iter().zip(parameters) {
        let default = || -> Result<FunctionArg, SqlError> {
            let missing = || SqlError::new("42883", format!("function {} has no default for one of its arguments", function.name));
            let default = parameter.default.as_deref().ok_or_else(missing)?;
            Ok(FunctionArg::Unnamed(FunctionArgExpr::Expr(parse_sql_expression(default)?)))
        };
        args.push(place.map_or_else(default, Ok)?);
    }
    Ok(())
}

/// A text with the functions' names in the places where it has their ids.
pub(crate) fn named(catalog: &Catalog, path: &[String], text: String) -> String {
    let marker = format!("\"{PREFIX}");
    if !text.contains(&marker) {
        return text;
    }
    let (mut out, mut rest) = (String::new(), text.as_str());
    while let Some(at) = rest.find(&marker) {
        out.push_str(&rest[..at]);
        let after = &rest[at + marker.len()..];
        let Some((id, after)) = after.split_once('"') else { break };
        // The name of then stands behind it, in quotes.
        let after = after.strip_prefix(".\"").and_then(|name| name.split_once('"')).map_or(after, |(_, after)| after);
        let found = id.strip_suffix(AGGREGATE).unwrap_or(id).parse().ok().and_then(|id| catalog.functions.get(FunctionId(id)));
        out.push_str(&found.map_or_else(|| id.to_string(), |function| shown_name(catalog, path, function)));
        rest = after;
    }
    out.push_str(rest);
    out
}

/// A function's name, with its schema when the search path does not find it.
pub(crate) fn shown_name(catalog: &Catalog, path: &[String], function: &FunctionDef) -> String {
    placed(catalog, path, function.schema, &function.name)
}

/// Likewise of anything in a schema.
pub(crate) fn placed(catalog: &Catalog, path: &[String], schema: SchemaId, name: &str) -> String {
    let name = quire_functions::quoted(name);
    let is_found = path.iter().filter_map(|schema| catalog.schema_by_name(schema)).any(|found| found.id == schema);
    match catalog.schemas.get(&schema).filter(|_| !is_found) {
        Some(schema) => format!("{}.{name}", quire_functions::quoted(&schema.name)),
        None => name,
    }
}

/// Whether a kept text calls the function.
pub(crate) fn calls(text: &str, function: FunctionId) -> bool {
    [format!("\"{PREFIX}{function}\""), format!("\"{PREFIX}{function}{AGGREGATE}\"")].iter().any(|name| text.contains(name))
}
