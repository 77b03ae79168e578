//! Writes and reads the marks for SQL/JSON and AT LOCAL.

use quire_error::SqlError;
use quire_types::json::sql_json::{JsonFunction, JsonOptions};
use sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Value,
};

use super::{JSON_TABLE, KEYWORDS};
use crate::calls::plain_argument;
use crate::identifiers::{idents, is_named, syntax_error};

/// One part of an SQL/JSON construct. The first part has the construct's own clauses. Each other part is a value, a path, a variable or a
/// column of JSON_TABLE. In a mark, an expression that is not written is NULL.
#[derive(Clone, Copy, Default)]
pub struct JsonPart<'a> {
    pub options: JsonOptions,
    pub name: Option<&'a str>,
    /// The type after RETURNING, or a column's type.
    pub ty: Option<&'a DataType>,
    pub value: Option<&'a Expr>,
    /// The expressions after DEFAULT, for ON EMPTY and for ON ERROR.
    pub defaults: [Option<&'a Expr>; 2],
}

/// A [`JsonPart`] while it is being parsed.
#[derive(Default)]
pub(crate) struct ParsedJsonPart {
    pub(crate) options: JsonOptions,
    pub(crate) name: Option<String>,
    pub(crate) ty: Option<DataType>,
    pub(crate) value: Option<Expr>,
    pub(crate) defaults: [Option<Expr>; 2],
}

impl ParsedJsonPart {
    pub(crate) fn into_mark(self) -> Expr {
        let null = || Expr::value(Value::Null);
        let typed = |data_type| Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(null()), data_type, format: None };
        let options = Expr::value(Value::Number(self.options.0.to_string(), false));
        let name = self.name.map(|name| Expr::value(Value::SingleQuotedString(name)));
        let [on_empty, on_error] = self.defaults;
        let fields = [Some(options), name, self.ty.map(typed), self.value, on_empty, on_error];
        Expr::Tuple(fields.into_iter().map(|field| field.unwrap_or_else(null)).collect())
    }
}

/// Builds a call with positional arguments and without clauses.
pub(crate) fn plain_call(name: Vec<Ident>, args: Vec<Expr>) -> Function {
    let args = args.into_iter().map(|value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value))).collect();
    Function {
        name: ObjectName::from(name),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: vec![] }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    }
}

/// Builds the call that stands for the construct with this keyword.
pub(crate) fn keyword_call(keyword: Ident, args: Vec<Expr>) -> Function {
    plain_call(vec![Ident::with_quote_and_span('"', keyword.span, KEYWORDS), keyword], args)
}

/// Builds the call of JSON_ARRAYAGG with these clauses and this element.
pub fn json_array_aggregate(own: &JsonPart<'_>, element: &JsonPart<'_>) -> Expr {
    let mark = |part: &JsonPart<'_>| {
        ParsedJsonPart { options: part.options, ty: part.ty.cloned(), value: part.value.cloned(), ..ParsedJsonPart::default() }.into_mark()
    };
    Expr::Function(keyword_call(Ident::new(JsonFunction::ArrayAgg.name()), vec![mark(own), mark(element)]))
}

fn keyword_of(name: &ObjectName) -> Option<&str> {
    let mut parts = idents(name);
    parts.next().filter(|mark| mark.value == KEYWORDS)?;
    parts.next().map(|keyword| keyword.value.as_str())
}

/// Returns the operand of AT LOCAL, if a call stands for that.
pub fn at_local(call: &Function) -> Option<&Expr> {
    let (Some("timezone"), FunctionArguments::List(list)) = (keyword_of(&call.name), &call.args) else { return None };
    plain_argument(list.args.first()?)
}

/// Returns the SQL/JSON construct that a call with this name stands for. Its arguments are then read with [`json_part`].
pub fn json_function(name: &ObjectName) -> Option<JsonFunction> {
    JsonFunction::named(keyword_of(name)?)
}

/// Whether a table function with this name stands for JSON_TABLE. Its only argument is then the call of [`JsonFunction::Table`].
pub fn is_json_table(function: &ObjectName) -> bool {
    is_named(function, JSON_TABLE)
}

/// Reads an argument of a call for which [`json_function`] finds a construct.
pub fn json_part(argument: &Expr) -> Result<JsonPart<'_>, SqlError> {
    fn constant(expr: &Expr) -> Option<&str> {
        match expr {
            Expr::Value(written) if let Value::Number(text, _) | Value::SingleQuotedString(text) = &written.value => Some(text),
            _ => None,
        }
    }
    let Expr::Tuple(fields) = argument else { return Err(syntax_error(argument)) };
    let [options, name, ty, value, on_empty, on_error] = fields.as_slice() else { return Err(syntax_error(argument)) };
    Ok(JsonPart {
        options: JsonOptions(constant(options).and_then(|bits| bits.parse().ok()).ok_or_else(|| syntax_error(options))?),
        name: constant(name),
        ty: if let Expr::Cast { data_type, .. } = ty { Some(data_type) } else { None },
        value: Some(value),
        defaults: [Some(on_empty), Some(on_error)],
    })
}
