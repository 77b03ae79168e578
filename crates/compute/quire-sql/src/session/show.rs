//! SHOW, and the conversion of SET's values to text.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringViewArray};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use futures::stream::{self, StreamExt};
use quire_error::{quoted, sqlstate};
use quire_settings::parameter::{Kind, Parameter};
use quire_settings::parameters::parameter;
use quire_settings::settings::IN_HOT_STANDBY;
use quire_syntax::identifiers::fold;
use quire_types::SqlType;
use quire_values::Style;
use sqlparser::ast::{Expr, Ident, UnaryOperator, Value};

use crate::SqlError;
use crate::base::result::{OutputColumn, Rows, Run};
use crate::base::wire_type::WireType;
use crate::dml::response::Response;
use crate::session::connection::Session;

/// Converts the syntax tree of a setting's value to text.
pub(crate) fn setting_text(value: &Expr) -> String {
    match value {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => text.clone(),
            other => other.to_string(),
        },
        Expr::Identifier(ident) => ident.value.clone(),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => format!("-{}", setting_text(expr)),
        other => other.to_string(),
    }
}

/// Returns the text that SET assigns to a parameter, or `None` for DEFAULT.
pub(crate) fn setting_value(name: &str, values: &[Expr]) -> Result<Option<String>, SqlError> {
    let parameter = parameter(name);
    match values {
        [Expr::Identifier(word)] if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("default") => Ok(None),
        // Each value is a schema name, whatever characters it contains.
        values if parameter.is_some_and(|p| matches!(p.kind, Kind::Schemas)) => {
            let name = |value: &Expr| match value {
                Expr::Identifier(ident) => quoted(&fold(ident)),
                value => quoted(&setting_text(value)),
            };
            Ok(Some(values.iter().map(name).collect::<Vec<String>>().join(", ")))
        }
        [one] => Ok(Some(setting_text(one))),
        values if parameter.is_none_or(Parameter::is_list) => Ok(Some(values.iter().map(setting_text).collect::<Vec<String>>().join(", "))),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("SET {name} takes only one argument"))),
    }
}

fn setting_name(variable: &[Ident]) -> String {
    let words: Vec<String> = variable.iter().map(|i| i.value.to_lowercase()).collect();
    match words.join(" ").as_str() {
        "transaction isolation level" => "transaction_isolation".into(),
        "time zone" => "timezone".into(),
        "session authorization" => "session_authorization".into(),
        _ => words.join("."),
    }
}

/// Whether SHOW asks for a parameter by which clients tell a standby from a primary. Its value is that of the node's last snapshot.
pub(crate) fn tells_of_standby(variable: &[Ident]) -> bool {
    matches!(setting_name(variable).as_str(), IN_HOT_STANDBY | "transaction_read_only")
}

pub(crate) fn text_column(name: &str) -> OutputColumn {
    OutputColumn { name: name.to_string(), ty: WireType::of(SqlType::Text), table_oid: 0, column_number: 0, collation: None }
}

/// Returns the result columns of SHOW.
pub(crate) fn columns(variable: &[Ident]) -> Vec<OutputColumn> {
    let name = setting_name(variable);
    if name == "all" {
        return ["name", "setting", "description"].map(text_column).to_vec();
    }
    vec![text_column(&quire_settings::settings::display_name(&name))]
}

/// Runs SHOW name or SHOW ALL.
pub(crate) fn variable(session: &Session, variable: &[Ident]) -> Result<Response, SqlError> {
    let name = setting_name(variable);
    if name == "all" {
        let all = session.statement.settings.lock().all();
        let names: Vec<&str> = all.iter().map(|(n, _)| n.as_str()).collect();
        let values: Vec<&str> = all.iter().map(|(_, v)| v.as_str()).collect();
        let about: Vec<String> = names.iter().map(|name| parameter(name).map(Parameter::description).unwrap_or_default()).collect();
        return text_rows(columns(variable), vec![names, values, about.iter().map(String::as_str).collect()], "SHOW");
    }
    let value = session.statement.settings.lock().shown(&name)?;
    text_rows(columns(variable), vec![vec![&value]], "SHOW")
}

pub(crate) fn text_rows(columns: Vec<OutputColumn>, values: Vec<Vec<&str>>, tag: &'static str) -> Result<Response, SqlError> {
    let fields: Vec<Field> = columns.iter().map(|c| Field::new(&c.name, DataType::Utf8View, true)).collect();
    let arrays = values.into_iter().map(|v| Arc::new(StringViewArray::from_iter_values(v)) as ArrayRef).collect();
    let batch = RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(|e| SqlError::internal(e.to_string()))?;
    let stream = stream::once(async { Ok(batch) }).boxed();
    Ok(Response::Rows(Rows { columns: Arc::new(columns), style: Style::default(), stream, tag, counted: false, run: Run::default() }))
}
