//! Statements as which the steps of a function run, with the values of its variables.

use datafusion::sql::sqlparser::ast::{Declare, DeclareType, Expr, Statement, Value as Literal};
use quire_plpgsql::{Datum, Error, Part, Prepared, Query, Scalar, Sql, Value};

use crate::SqlError;
use crate::dml::subscript_assignments;
use crate::session::procedural::bound_values::expression;
use crate::session::procedural::sql_text::{Origin, Text};
use crate::session::procedural::types::data_type;
use crate::syntax::bound_parameters::replace;
use crate::syntax::casts::{ast_type, cast};
use crate::syntax::expressions::quoted;
use crate::syntax::parse::TextSource;
use crate::syntax::pg_statement::Command;
use crate::syntax::tokens_subscripts::{PART, SLICE};

/// What was prepared of a function's SQL.
pub(super) fn text_in(prepared: &Prepared) -> Result<&Text, Error> {
    prepared.plan.downcast_ref::<Text>().ok_or_else(|| Error::new("XX000", "SQL was not prepared here"))
}

/// A statement with its values.
pub(super) fn bound(query: Query<'_>, values: &[Value]) -> Result<(Command, Origin), Error> {
    let read;
    let text = match query {
        Query::Prepared(prepared) => text_in(prepared)?,
        Query::Text(sql) => {
            read = Text::read(sql, Sql::Statement, TextSource::User)?;
            &read
        }
    };
    Ok((text.bound(values)?, text.origin.clone()))
}

/// `SELECT expression`
pub(super) fn selected(expr: Expr) -> Result<(Command, Origin), Error> {
    let text = Text::read("$1", Sql::Expression, TextSource::Stored)?;
    let Command::Sql(statement) = text.command() else { return Err(Error::new("XX000", "a query has got lost")) };
    let mut statement = statement.clone();
    replace(statement.as_mut(), |_| expr.clone());
    Ok((Command::Sql(statement), text.origin.clone()))
}

pub(super) fn cast_to_named(value: &Value, to: &Scalar) -> Result<Expr, SqlError> {
    let data_type = if to.has_own_cast { data_type(&to.name)? } else { ast_type(to.ty) };
    let given = match value.datum {
        Datum::Null => Expr::Value(Literal::Null.into()),
        _ => expression(value)?,
    };
    Ok(cast(given, data_type))
}

/// DECLARE of a query with its values.
pub(super) fn declared(name: &str, query: Query<'_>, values: &[Value], scroll: Option<bool>) -> Result<(Command, Origin), Error> {
    let no_query = || Error::new("42P11", "cannot open non-SELECT query as cursor");
    let (command, origin) = bound(query, values)?;
    let Command::Sql(statement) = command else { return Err(no_query()) };
    let Statement::Query(query) = *statement else { return Err(no_query()) };
    let declare = Declare {
        names: vec![quoted(name)],
        data_type: None,
        assignment: None,
        declare_type: Some(DeclareType::Cursor),
        binary: None,
        sensitive: None,
        scroll,
        hold: None,
        for_query: Some(query),
    };
    Ok((Command::Sql(Box::new(Statement::Declare { stmts: vec![declare] })), origin))
}

/// What a part of a value is replaced by, as an expression.
pub(super) fn replaced(whole: &Value, ty: &Scalar, parts: &[Part], with: &Value) -> Result<Expr, SqlError> {
    let is_slice = parts.iter().any(|part| matches!(part, Part::Slice(..)));
    let (mut places, mut bounds) = (vec![], String::new());
    let one = Value::int4(1);
    for part in parts {
        let given = match part {
            Part::Index(at) if at.is_null() => {
                return Err(SqlError::new("22004", "array subscript in assignment must not be null"));
            }
            Part::Index(at) if is_slice => vec![(Some(&one), 'l'), (Some(at), 'u')],
            Part::Index(at) => vec![(Some(at), 'i')],
            Part::Slice(from, to) => vec![(from.as_ref(), 'l'), (to.as_ref(), 'u')],
            Part::Field(name) => {
                return Err(SqlError::unsupported(format!("assignment to field \"{name}\" of a part of a variable")));
            }
        };
        for (bound, letter) in given {
            bounds.push(if bound.is_some() { letter } else { '-' });
            places.extend(bound.map(expression).transpose()?);
        }
    }
    if is_slice {
        places.insert(0, expression(&Value::text(bounds))?);
    }
    places.push(match (&with.datum, ty.ty.element()) {
        (Datum::Row(_), Some(item)) => cast(expression(with)?, ast_type(item)),
        _ => expression(with)?,
    });
    subscript_assignments::changed(ty.ty, if is_slice { SLICE } else { PART }, places, expression(whole)?)
}
