//! Lowers `pg_input_is_valid` and `pg_input_error_info`, which try a type's input function and its domain constraints on each text.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, StringViewArray};
use arrow::datatypes::DataType;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use quire_binder::{Environment, Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::{sql_error, time_context_of};
use quire_syntax::dialect::PgDialect;
use quire_types::SqlType;
use quire_values::{TimeContext, parse_text};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use crate::lower::domain_checks::DomainChecks;
use crate::lower::environment::SessionEnvironment;
use crate::lower::value::sql_type_of;
use crate::lower::{Lowering, Value};

/// What came of one row's text: `None` for NULL, otherwise whether the type accepts it.
type Verdict = Option<Result<()>>;

/// The columns of `pg_input_error_info`, each with the function that takes it from an error.
const COLUMNS: [(&str, fn(&SqlError) -> Option<&str>); 4] = [
    ("message", |error| Some(error.message.as_str())),
    ("detail", |error| error.detail.as_deref()),
    ("hint", |error| error.hint.as_deref()),
    ("sql_error_code", |error| Some(error.code)),
];

pub(super) fn is_valid(this: &mut Lowering<'_>, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let truths = |verdicts: &[Verdict]| -> ArrayRef {
        Arc::new(verdicts.iter().map(|verdict| verdict.as_ref().map(|verdict| verdict.is_ok())).collect::<BooleanArray>())
    };
    tried(this, name, &args, ty, Box::new(truths))
}

pub(super) fn error_info(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    args[0] = this.shared(args[0].clone(), COLUMNS.len())?;
    let mut fields = vec![];
    for (column, part) in COLUMNS {
        let texts = move |verdicts: &[Verdict]| -> ArrayRef {
            Arc::new(verdicts.iter().map(|verdict| part(verdict.as_ref()?.as_ref().err()?)).collect::<StringViewArray>())
        };
        fields.push((column.to_string(), tried(this, &format!("{name}_{column}"), &args, Type::TEXT, Box::new(texts))?));
    }
    this.row(fields, ty)
}

/// Builds the call that tries the first argument as a value of the type that the second names. `report` makes the result of the verdicts.
fn tried(
    this: &Lowering<'_>,
    name: &str,
    args: &[Value],
    result: Type,
    report: Box<dyn Fn(&[Verdict]) -> ArrayRef + Send + Sync>,
) -> Result<Value> {
    let field = this.field_of(result)?;
    if args[1].is_null() {
        return Value::null(result, field);
    }
    let written = args[1].as_literal().and_then(|constant| constant.try_as_str()).flatten();
    let ty = named_type(this, written.ok_or_else(|| SqlError::unsupported("a check of input whose type name is not a constant"))?)?;
    let (held, checks) = (sql_type_of(this.field_of(ty)?.as_ref()), DomainChecks::of(this.state, this.cell, ty)?);
    let config = this.state.config_options().clone();
    let run = move |args: &[ColumnarValue]| -> datafusion::common::Result<ColumnarValue> {
        let texts = arrow::compute::cast(&args[0].to_array(1)?, &DataType::Utf8View)?;
        let time_context = time_context_of(&config);
        let verdicts = texts.as_string_view().iter().map(|text| text.map(|text| verdict(text, held, &checks, &time_context)).transpose());
        Ok(ColumnarValue::Array(report(&verdicts.collect::<Result<Vec<Verdict>>>().map_err(sql_error)?)))
    };
    let takes = args.iter().map(|arg| arg.data_type().clone()).collect();
    let function = create_udf(&format!("quire_{name}"), takes, field.data_type().clone(), Volatility::Stable, Arc::new(run));
    // The type's name stays an argument, so that calls for different types differ.
    Ok(Value::new(function.call(args.iter().map(|arg| arg.expr.clone()).collect()), result, field))
}

fn named_type(this: &Lowering<'_>, name: &str) -> Result<Type> {
    let invalid = || SqlError::new(sqlstate::SYNTAX_ERROR, format!("invalid type name \"{name}\""));
    let mut parser = Parser::new(&PgDialect).try_with_sql(name).map_err(|_| invalid())?;
    let written = parser.parse_data_type().map_err(|_| invalid())?;
    if parser.peek_token().token != Token::EOF {
        return Err(invalid());
    }
    Type::named(&written, &this.catalog, SessionEnvironment::new(this.cell).search_path())
}

/// Tries one text. The inner error says why it is no value of the type; the outer one is a failure of the attempt, such as a cancel.
fn verdict(text: &str, held: SqlType, checks: &DomainChecks, time_context: &TimeContext<'_>) -> Result<Result<()>> {
    let parsed = parse_text(held, text, time_context);
    quire_kit::cancel::check()?;
    match parsed.map(|value| checks.check(&value)) {
        Err(error) => Ok(Err(error.into())),
        Ok(Err(error)) if error.code != sqlstate::CHECK_VIOLATION && error.code != sqlstate::NOT_NULL_VIOLATION => Err(error),
        Ok(checked) => Ok(checked),
    }
}
