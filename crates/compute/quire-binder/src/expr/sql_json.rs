//! Binds the constructors and the predicate of SQL/JSON as calls of internal functions, whose arguments
//! [`quire_types::json::sql_json`] describes.

use quire_error::sqlstate;
use quire_syntax::calls::plain_arguments;
use quire_syntax::marks::{self, JsonPart};
use quire_syntax::parse;
use quire_types::json::sql_json::{FORMATTED, JsonFunction, JsonOption, JsonOptions, RETURNED};
use sqlparser::ast;

use super::{only_word, syntax_error};
use crate::calls::precedence::wins_over_later;
use crate::names::{position, schemas};
use crate::tree::walk::Node;
use crate::tree::{Expr, ExprKind, Position};
use crate::{Binder, Result, SqlError, Type};

/// The query that JSON_ARRAY of a query stands for, with placeholders for the aggregate and for that query.
const ARRAY_OF_QUERY: &str = "SELECT a FROM (SELECT NULL) AS q (a)";

pub(super) fn json_options(options: JsonOptions) -> Expr {
    Expr::integer(options.0, Type::INT8)
}

fn mismatch(at: Position, message: impl Into<String>) -> SqlError {
    at.error(sqlstate::DATATYPE_MISMATCH, message)
}

impl Binder<'_> {
    /// Binds a call that stands for AT LOCAL or a construct of SQL/JSON. Returns `None` for any other call.
    pub(super) fn marked_call(&mut self, call: &ast::Function) -> Result<Option<Expr>> {
        use JsonFunction as F;
        let at = position(&call.name);
        if marks::is_escape(&call.name) {
            return Err(at.locate(syntax_error(&"ESCAPE")));
        }
        if let Some(value) = marks::at_local(call) {
            let value = self.expr(value)?;
            return self.keyword_call("timezone", vec![value], at).map(Some);
        }
        let Some((function, parts)) = self.json_parts(call)? else { return Ok(None) };
        let Some((own, parts)) = parts.split_first() else { return Err(syntax_error(&")")) };
        let value = match (function, parts) {
            (F::Exists | F::Value | F::Query, [document, path, variables @ ..]) => {
                self.json_path_call(function, own, [document, path], variables, call)
            }
            (F::Array, [query]) if own.options.has(JsonOption::Query) => self.json_array_of_query(own, query, at),
            (F::Json | F::Scalar | F::Serialize | F::ArrayAgg | F::Is, [_]) | (F::ObjectAgg, [_, _]) | (F::Object | F::Array, _) => {
                self.json_constructor(function, own, parts, call)
            }
            (_, [_, _, ..]) => Err(syntax_error(&",")),
            _ => Err(syntax_error(&")")),
        };
        value.map(Some).map_err(|error| at.locate(error))
    }

    /// Returns the SQL/JSON construct that a call stands for, and its parts. A call without clauses is such a construct unless a user's
    /// function has its name.
    pub(super) fn json_parts<'s>(&self, call: &'s ast::Function) -> Result<Option<(JsonFunction, Vec<JsonPart<'s>>)>> {
        let ast::FunctionArguments::List(list) = &call.args else { return Ok(None) };
        if let Some(function) = marks::json_function(&call.name) {
            let parts = plain_arguments(&list.args)?.into_iter().map(marks::json_part).collect::<Result<Vec<_>>>()?;
            return Ok(Some((function, parts)));
        }
        let word = only_word(&call.name).filter(|word| word.quote_style.is_none() && list.duplicate_treatment.is_none());
        let Some(function) = word.and_then(|word| JsonFunction::named(&word.value)) else { return Ok(None) };
        let is_construct = match function {
            JsonFunction::Is | JsonFunction::Table | JsonFunction::ObjectAgg => false,
            JsonFunction::Object => list.args.is_empty(),
            _ => true,
        };
        // A stored definition calls a user's function by its id.
        let is_of_user = !self.options.is_stored
            && schemas(self.catalog, self.env.search_path(), None)
                .into_iter()
                .flat_map(|schema| self.catalog.functions.0.values_of(schema))
                .any(|def| def.name == function.name() && wins_over_later(self.env, def));
        let (Ok(values), true) = (plain_arguments(&list.args), is_construct && !is_of_user) else { return Ok(None) };
        let parts = values.into_iter().map(|value| JsonPart { value: Some(value), ..JsonPart::default() });
        Ok(Some((function, [JsonPart::default()].into_iter().chain(parts).collect())))
    }

    fn json_constructor(&mut self, function: JsonFunction, own: &JsonPart, parts: &[JsonPart], call: &ast::Function) -> Result<Expr> {
        use JsonFunction as F;
        let (at, mut values, mut has_jsonb) = (position(&call.name), vec![], false);
        for part in parts {
            let value = self.json_operand(part)?;
            self.check_json_operand(function, own.options, part, &value)?;
            has_jsonb |= value.ty.base(self.catalog).is(Type::JSONB);
            values.push(self.with_json_format(value, part.options)?);
        }
        let ty = match (self.json_returning(own)?, function) {
            (Some(ty), _) => ty,
            (None, F::Is) => Type::BOOL,
            (None, F::Serialize) => Type::TEXT,
            (None, F::Object | F::Array | F::ObjectAgg | F::ArrayAgg) if has_jsonb => Type::JSONB,
            (None, _) => Type::JSON,
        };
        let (base, shown) = (ty.base(self.catalog), self.shown(ty));
        let is_serial = base.category(self.catalog) == b'S' || base.is(Type::BYTEA);
        if function == F::Serialize && !is_serial {
            let error = mismatch(at, format!("cannot use type {shown} in RETURNING clause of JSON_SERIALIZE()"));
            return Err(error.with_hint("Try returning a string type or bytea."));
        }
        if function != F::Is && !is_serial && !matches!(base, Type::JSON | Type::JSONB) {
            return Err(at.error(sqlstate::CANNOT_COERCE, format!("cannot cast type json to {shown}")));
        }
        values.splice(0..0, [json_options(own.options), Expr::null(ty)]);
        let value = self.internal_call(function.internal_name(), values, call)?;
        self.json_returned(value, ty)
    }

    /// Checks the type of the operand of JSON, JSON_SERIALIZE or IS JSON, which is read as JSON text.
    fn check_json_operand(&self, function: JsonFunction, own: JsonOptions, part: &JsonPart, value: &Expr) -> Result<()> {
        let (base, shown, at) = (value.ty.base(self.catalog), self.shown(value.ty), value.at);
        let is_text = base.category(self.catalog) == b'S' || base.is(Type::BYTEA);
        let is_other = !is_text && !matches!(base, Type::JSON | Type::JSONB) && !part.options.has(JsonOption::Format);
        Err(match function {
            JsonFunction::Json if !is_text && own.has(JsonOption::UniqueKeys) => {
                mismatch(at, "cannot use non-string types with WITH UNIQUE KEYS clause")
            }
            JsonFunction::Json if is_other => at.error(sqlstate::CANNOT_COERCE, format!("cannot cast type {shown} to json")),
            JsonFunction::Serialize if is_other => mismatch(at, "cannot use non-string types with implicit FORMAT JSON clause"),
            JsonFunction::Is if is_other => mismatch(at, format!("cannot use type {shown} in IS JSON predicate")),
            _ => return Ok(()),
        })
    }

    /// Binds the expression of a part of an SQL/JSON construct. A literal without a type is a text.
    pub(super) fn json_operand(&mut self, part: &JsonPart) -> Result<Expr> {
        let value = self.expr(part.value.ok_or_else(|| syntax_error(&")"))?)?;
        self.resolve_unknown(value)
    }

    /// Applies FORMAT JSON to a value, if the options have it.
    pub(super) fn with_json_format(&mut self, value: Expr, options: JsonOptions) -> Result<Expr> {
        let (base, at) = (value.ty.base(self.catalog), value.at);
        if (options.has(JsonOption::Utf8) || options.has(JsonOption::WideEncoding)) && !base.is(Type::BYTEA) {
            return Err(mismatch(at, "JSON ENCODING clause is only allowed for bytea input type"));
        }
        if !options.has(JsonOption::Format) || matches!(base, Type::JSON | Type::JSONB) {
            return Ok(value);
        }
        if base.category(self.catalog) != b'S' && !base.is(Type::BYTEA) {
            return Err(mismatch(at, "cannot use non-string types with explicit FORMAT JSON clause"));
        }
        refuse_wide_encoding(options)?;
        self.keyword_call(FORMATTED, vec![json_options(options), Expr::null(Type::JSON), value], at)
    }

    /// Resolves the type after RETURNING or of a column of JSON_TABLE, and checks its FORMAT.
    pub(super) fn json_returning(&mut self, part: &JsonPart) -> Result<Option<Type>> {
        let Some(written) = part.ty else { return Ok(None) };
        let (ty, options) = (self.type_name(written)?, part.options);
        if ty.category(self.catalog) == b'P' {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "returning pseudo-types is not supported in SQL/JSON functions"));
        }
        if (options.has(JsonOption::Utf8) || options.has(JsonOption::WideEncoding)) && !ty.base(self.catalog).is(Type::BYTEA) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot set JSON encoding for non-bytea output types"));
        }
        refuse_wide_encoding(options).map(|()| Some(ty))
    }

    /// Converts the result of an SQL/JSON construct's internal function to the type that the construct returns.
    pub(super) fn json_returned(&mut self, value: Expr, ty: Type) -> Result<Expr> {
        if value.ty == ty {
            return Ok(value);
        }
        let at = value.at;
        self.note_collation_of(ty);
        Ok(Expr { ty, ..self.keyword_call(RETURNED, vec![value], at)? })
    }

    /// Binds `JSON_ARRAY(query)` as a subquery that calls JSON_ARRAYAGG over the query's rows.
    fn json_array_of_query(&mut self, own: &JsonPart, query: &JsonPart, at: Position) -> Result<Expr> {
        let malformed = || syntax_error(&"SELECT");
        let (Some(ast::Expr::Subquery(rows)), Some(ast::Statement::Query(mut outer))) = (query.value, parse::parse(ARRAY_OF_QUERY)?.pop())
        else {
            return Err(malformed());
        };
        let not_one_column = || at.error(sqlstate::SYNTAX_ERROR, "subquery must return only one column");
        if rows.body.as_select().is_some_and(|select| select.projection.is_empty()) {
            return Err(not_one_column());
        }
        let ast::SetExpr::Select(select) = outer.body.as_mut() else { return Err(malformed()) };
        let select = select.as_mut();
        let (Some(ast::SelectItem::UnnamedExpr(element)), Some(ast::TableFactor::Derived { subquery, .. })) =
            (select.projection.first_mut(), select.from.first_mut().map(|from| &mut from.relation))
        else {
            return Err(malformed());
        };
        let aggregate = marks::json_array_aggregate(own, &JsonPart { value: Some(&*element), ..*query });
        *element = aggregate;
        subquery.clone_from(rows);
        let (value, mut width) = (self.scalar_subquery(&outer)?, None);
        if let ExprKind::Subquery(bound, _) = &value.kind {
            bound.walk(&mut |node| {
                if let Node::Relation(relation) = node {
                    width.get_or_insert(relation.columns.len());
                }
                width.is_none()
            });
        }
        if width == Some(1) { Ok(value.at(at)) } else { Err(not_one_column()) }
    }
}

fn refuse_wide_encoding(options: JsonOptions) -> Result<()> {
    if options.has(JsonOption::WideEncoding) {
        let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "unsupported JSON encoding");
        return Err(error.with_hint("Only UTF8 JSON encoding is supported."));
    }
    Ok(())
}
