//! Binds JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE as calls of internal functions, whose arguments
//! [`quire_types::json::sql_json`] describes.

use std::collections::HashSet;
use std::slice::Iter;

use quire_error::sqlstate;
use quire_syntax::marks::JsonPart;
use quire_types::json::quoted;
use quire_types::json::sql_json::{ENTRY_WIDTH, JsonBehavior, JsonEvent, JsonFunction, JsonOption, JsonOptions};
use sqlparser::ast;

use super::sql_json::json_options;
use super::syntax_error;
use crate::names::position;
use crate::tree::{CastContext, Constant, Expr, ExprKind};
use crate::{Binder, Result, SqlError, Type};

/// The entries of a path of JSON_TABLE and of all that it contains, and the columns among them.
#[derive(Default)]
struct TableEntries {
    args: Vec<Expr>,
    columns: Vec<(String, Type)>,
}

fn no_value() -> Expr {
    Expr::null(Type::TEXT)
}

/// Builds an entry without a result: a variable, a path that selects rows, or the end of a list of columns.
fn plain_entry(options: JsonOptions, name: Option<&str>, value: Expr, path: Expr) -> [Expr; ENTRY_WIDTH] {
    let name = name.map_or_else(no_value, |name| Expr::text(name, Type::TEXT));
    [json_options(options), name, no_value(), value, path, no_value(), no_value()]
}

/// Checks that an entry of this kind may have its behaviors and its QUOTES clause.
fn check_clauses(kind: JsonOption, options: JsonOptions, column: Option<&str>) -> Result<()> {
    use JsonBehavior as B;
    let (allowed, listed, function, columns): (&[B], _, _, _) = match kind {
        JsonOption::Exists => {
            (&[B::Error, B::True, B::False, B::Unknown], "ERROR, TRUE, FALSE, or UNKNOWN", "JSON_EXISTS()", "EXISTS columns")
        }
        JsonOption::Value => (&[B::Error, B::Null, B::Default], "ERROR, NULL, or DEFAULT expression", "JSON_VALUE()", "scalar columns"),
        _ => (
            &[B::Error, B::Null, B::EmptyArray, B::EmptyObject, B::Default],
            "ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression",
            "JSON_QUERY()",
            "formatted columns",
        ),
    };
    if options.has_wrapper() && options.has(JsonOption::OmitQuotes) {
        return Err(SqlError::syntax("SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used"));
    }
    if kind == JsonOption::Value && options.has(JsonOption::Format) {
        return Err(SqlError::syntax("cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()"));
    }
    let is_refused = |event: &JsonEvent| options.behavior(*event).is_some_and(|behavior| !allowed.contains(&behavior));
    let Some(event) = JsonEvent::ALL.into_iter().find(is_refused).map(JsonEvent::words) else { return Ok(()) };
    let (of_column, place) = column.map_or((String::new(), function), |name| (format!(" for column \"{name}\""), columns));
    Err(SqlError::syntax(format!("invalid {event} behavior{of_column}"))
        .with_detail(format!("Only {listed} is allowed in {event} for {place}.")))
}

impl Binder<'_> {
    /// Binds JSON_EXISTS, JSON_VALUE or JSON_QUERY.
    pub(super) fn json_path_call(
        &mut self,
        function: JsonFunction,
        own: &JsonPart,
        [document, path]: [&JsonPart; 2],
        variables: &[JsonPart],
        call: &ast::Function,
    ) -> Result<Expr> {
        if path.options != JsonOptions::default() || !variables.iter().all(|part| part.options.has(JsonOption::Passing)) {
            return Err(syntax_error(&","));
        }
        let (kind, usual) = match function {
            JsonFunction::Exists => (JsonOption::Exists, Type::BOOL),
            JsonFunction::Value => (JsonOption::Value, Type::TEXT),
            _ => (JsonOption::Query, Type::JSONB),
        };
        let mut args = self.json_document(document, variables)?;
        let (ty, path) = (self.json_returning(own)?.unwrap_or(usual), self.expr(path.value.ok_or_else(|| syntax_error(&")"))?)?);
        if !self.can_coerce(path.ty, Type::JSONPATH, CastContext::Explicit) {
            let message = format!("JSON path expression must be of type jsonpath, not of type {}", self.shown(path.ty));
            return Err(path.at.error(sqlstate::DATATYPE_MISMATCH, message));
        }
        let path = self.convert(path, Type::JSONPATH, CastContext::Implicit)?;
        args.extend(self.json_result_entry(kind, own, ty, path)?);
        let value = self.internal_call(function.internal_name(), args, call)?;
        self.json_returned(value, ty)
    }

    /// Binds the call that stands for JSON_TABLE, and returns it with the table's columns.
    pub(crate) fn json_table(&mut self, written: &ast::Expr) -> Result<(Expr, Vec<(String, Type)>)> {
        let ast::Expr::Function(call) = written else { return Err(syntax_error(written)) };
        let parts = self.json_parts(call)?.map(|(_, parts)| parts).unwrap_or_default();
        let [_, document, rest @ ..] = parts.as_slice() else { return Err(syntax_error(written)) };
        let (variables, rest) = rest.split_at(rest.iter().take_while(|part| part.options.has(JsonOption::Passing)).count());
        let Some((root, rest)) = rest.split_first() else { return Err(syntax_error(written)) };
        if !matches!(root.options.behavior(JsonEvent::Error), None | Some(JsonBehavior::Error | JsonBehavior::EmptyArray)) {
            let error = SqlError::syntax("invalid ON ERROR behavior");
            return Err(error.with_detail("Only EMPTY [ ARRAY ] or ERROR is allowed in the top-level ON ERROR clause."));
        }
        let mut names = HashSet::new();
        if let Some(name) = rest.iter().chain([root]).filter_map(|part| part.name).find(|name| !names.insert(*name)) {
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("duplicate JSON_TABLE column or path name: {name}")));
        }
        let mut args = self.json_document(document, variables)?;
        let entries = self.json_table_entries(root, &mut rest.iter())?;
        args.extend(entries.args);
        Ok((self.keyword_call(JsonFunction::Table.internal_name(), args, position(&call.name))?, entries.columns))
    }

    /// Binds a path of JSON_TABLE and the parts up to the end of its list of columns. Its own columns come before those of nested paths.
    #[recursive::recursive]
    fn json_table_entries(&mut self, path: &JsonPart, rest: &mut Iter<'_, JsonPart<'_>>) -> Result<TableEntries> {
        let (mut own, mut nested, mut has_ordinality) = (TableEntries::default(), TableEntries::default(), false);
        own.args.extend(plain_entry(path.options, path.name, no_value(), self.constant_json_path(path)?));
        let end = loop {
            let part = rest.next().ok_or_else(|| syntax_error(&")"))?;
            if part.options.has(JsonOption::End) {
                break part.options;
            } else if part.options.has(JsonOption::Rows) {
                let entries = self.json_table_entries(part, rest)?;
                nested.args.extend(entries.args);
                nested.columns.extend(entries.columns);
            } else if part.options.has(JsonOption::Ordinality) {
                if std::mem::replace(&mut has_ordinality, true) {
                    return Err(SqlError::syntax("only one FOR ORDINALITY column is allowed"));
                }
                own.args.extend(plain_entry(part.options, part.name, no_value(), no_value()));
                own.columns.push((part.name.unwrap_or_default().into(), Type::INT4));
            } else {
                let (ty, path) = (self.json_returning(part)?.ok_or_else(|| syntax_error(&")"))?, self.constant_json_path(part)?);
                own.args.extend(self.json_result_entry(self.json_column_kind(part.options, ty), part, ty, path)?);
                own.columns.push((part.name.unwrap_or_default().into(), ty));
            }
        };
        own.args.extend(nested.args.into_iter().chain(plain_entry(end, None, no_value(), no_value())));
        own.columns.extend(nested.columns);
        Ok(own)
    }

    /// Decides whether a column of JSON_TABLE is computed like JSON_EXISTS, JSON_QUERY or JSON_VALUE.
    fn json_column_kind(&self, options: JsonOptions, ty: Type) -> JsonOption {
        let base = ty.base(self.catalog);
        let is_nested = matches!(base, Type::JSON | Type::JSONB) || base.is_row(self.catalog) || base.element(self.catalog).is_some();
        let of_queries = [JsonOption::Query, JsonOption::Format, JsonOption::KeepQuotes, JsonOption::OmitQuotes];
        if options.has(JsonOption::Exists) {
            JsonOption::Exists
        } else if is_nested || options.has_wrapper() || of_queries.into_iter().any(|option| options.has(option)) {
            JsonOption::Query
        } else {
            JsonOption::Value
        }
    }

    /// Binds a path of JSON_TABLE. A column without a path selects the member that has the column's name.
    fn constant_json_path(&mut self, part: &JsonPart) -> Result<Expr> {
        let path = part.value.map(|written| self.expr(written)).transpose()?.unwrap_or_else(no_value);
        match (path.as_constant(), part.name) {
            (Some(Constant::Text(text)), _) if path.ty == Type::UNKNOWN => self.read_literal(text, Type::JSONPATH),
            (Some(Constant::Null), Some(name)) if part.ty.is_some() => self.read_literal(&format!("$.{}", quoted(name)), Type::JSONPATH),
            _ => {
                Err(path.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "only string constants are supported in JSON_TABLE path specification"))
            }
        }
    }

    /// Binds the document as `jsonb`, followed by an entry for each variable of PASSING.
    fn json_document(&mut self, document: &JsonPart, variables: &[JsonPart]) -> Result<Vec<Expr>> {
        let value = self.json_operand(document)?;
        let value = self.with_json_format(value, document.options)?;
        if !self.can_coerce(value.ty, Type::JSONB, CastContext::Explicit) {
            return Err(value.at.error(sqlstate::CANNOT_COERCE, format!("cannot cast type {} to jsonb", self.shown(value.ty))));
        }
        let mut args = vec![self.convert(value, Type::JSONB, CastContext::Implicit)?];
        for variable in variables {
            let value = self.json_operand(variable)?;
            args.extend(plain_entry(variable.options, variable.name, self.with_json_format(value, variable.options)?, no_value()));
        }
        Ok(args)
    }

    /// Builds the entry that computes one value of the type `ty`. `kind` says which function's rules apply.
    fn json_result_entry(&mut self, kind: JsonOption, part: &JsonPart, ty: Type, path: Expr) -> Result<[Expr; ENTRY_WIDTH]> {
        check_clauses(kind, part.options, part.name)?;
        let held = ty.sql_type(self.catalog).ok_or_else(|| SqlError::unsupported(format!("the type {}", self.shown(ty))))?;
        let mut options = part.options;
        options.set(kind);
        let [options, name, _, typed, path, ..] = plain_entry(options, part.name, Expr::null(ty), path);
        let (on_empty, on_error) = (self.json_default(part, JsonEvent::Empty, ty)?, self.json_default(part, JsonEvent::Error, ty)?);
        Ok([options, name, Expr::text(&held.name(), Type::TEXT), typed, path, on_empty, on_error])
    }

    /// Binds the expression after DEFAULT for an event, as a value of the result's base type or as `jsonb`, which the kernel converts.
    fn json_default(&mut self, part: &JsonPart, event: JsonEvent, ty: Type) -> Result<Expr> {
        let (Some(JsonBehavior::Default), Some(written)) = (part.options.behavior(event), part.defaults[event as usize]) else {
            return Ok(no_value());
        };
        let (value, base) = (self.expr(written)?, ty.base(self.catalog));
        let (from, at) = (value.ty, value.at);
        if matches!(value.kind, ExprKind::Column(_) | ExprKind::Subquery(..)) {
            let message = "can only specify a constant, non-aggregate function, or operator expression for DEFAULT";
            return Err(at.error(sqlstate::DATATYPE_MISMATCH, message));
        }
        if value.has_subquery() || value.any(&mut |inner| inner.as_column().is_some()) {
            return Err(at.error(sqlstate::DATATYPE_MISMATCH, "DEFAULT expression must not contain column references"));
        }
        if self.set_call_in(&value).is_some() {
            return Err(at.error(sqlstate::DATATYPE_MISMATCH, "DEFAULT expression must not return a set"));
        }
        if from.is(Type::JSONB) {
            return Ok(value);
        }
        // The kernel checks the result's domain, and only for a row that needs the default.
        let value = match value.kind {
            ExprKind::Cast(inner, _) if from == ty && inner.ty == base => *inner,
            kind @ ExprKind::Cast(..) if from == ty => Expr { kind, ty: base, at },
            kind => Expr { kind, ty: from, at },
        };
        // An explicit cast would cut a string or a bit string that is too long.
        let assigns = matches!(base.category(self.catalog), b'S' | b'V') || self.can_coerce(from, base, CastContext::Assignment);
        let context = if assigns { CastContext::Assignment } else { CastContext::Explicit };
        self.coerce(value, base, context)?.ok_or_else(|| {
            let (from, to) = (self.shown(from), self.shown(ty));
            at.error(sqlstate::CANNOT_COERCE, format!("cannot cast behavior expression of type {from} to {to}"))
                .with_hint(format!("You will need to explicitly cast the expression to type {to}."))
        })
    }
}
