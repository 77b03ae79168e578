//! Parses PL/pgSQL functions, and runs them for the statements that call them.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use quire_binder::Type;
use quire_error::sqlstate;
use quire_plpgsql::{Argument, Call, Datum, Kind, Mode, ReturnValue, Signature, Value};
use quire_syntax::work_limit::as_one_text;
use quire_types::{ArgumentMode, FunctionBody, FunctionDef, FunctionKind, FunctionType, SqlType, is_range};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::names::functions::{is_polymorphic, shown_type, signature, value_type};
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::procedural::errors::outer;
use crate::session::procedural::host::SessionHost;
use crate::session::procedural::types::{SessionParseContext, described, in_call};
use crate::session::procedural::values::{RECORD, type_of};

/// Parses the body of a PL/pgSQL function. `checks` enables the checks of CREATE FUNCTION.
pub(crate) fn read(statement: &StatementContext, function: &FunctionDef, checks: bool) -> Result<quire_plpgsql::Function, SqlError> {
    let FunctionBody::Text(body) = &function.body else { return Err(SqlError::internal("a function in PL/pgSQL has no text")) };
    let (catalog, path, collation) = (statement.cell.catalog(), statement.search_path(), function.call_collation.as_ref());
    let ty = |declared: FunctionType| match Type::of_function(declared) {
        Type::ANY => Err(SqlError::unsupported(format!("type {} in PL/pgSQL", shown_type(&catalog, &path, declared)))),
        // CREATE FUNCTION knows no call yet, and checks the body with `text` for the polymorphic types.
        _ if is_polymorphic(declared) => Ok(described(Type::of(value_type(declared)), &catalog, &path)),
        ty => Ok(described(ty, &catalog, &path)),
    };
    let argument = |argument: &quire_types::ArgumentDef| {
        let mode = match argument.mode {
            ArgumentMode::In => Mode::In,
            ArgumentMode::Out => Mode::Out,
            ArgumentMode::InOut => Mode::InOut,
            ArgumentMode::Variadic => Mode::Variadic,
            ArgumentMode::Table => Mode::Table,
        };
        Ok(Argument { name: argument.name.clone(), mode, ty: in_call(ty(argument.ty)?, collation) })
    };
    let kind = match function.kind {
        FunctionKind::Procedure => Kind::Procedure,
        _ if function.returns == FunctionType::TRIGGER => Kind::Trigger,
        _ if function.returns == FunctionType::EVENT_TRIGGER => Kind::EventTrigger,
        _ if function.returns_set => Kind::SetOf,
        _ => Kind::Function,
    };
    // `function` may have the types of a call in the places of polymorphic ones.
    let declared = catalog.functions.get(function.id).filter(|_| !checks).map_or(function, AsRef::as_ref);
    let signature = Signature {
        name: signature(&catalog, &path, declared),
        is_polymorphic: is_polymorphic(declared.returns),
        arguments: function.arguments.iter().map(argument).collect::<Result<_, SqlError>>()?,
        returns: ty(if kind == Kind::EventTrigger { FunctionType::VOID } else { function.returns })?,
        kind,
    };
    let parse = |signature: &Signature| {
        as_one_text(|| quire_plpgsql::parse(body, signature, &SessionParseContext { statement, checks, collation })).map_err(outer)
    };
    if kind != Kind::EventTrigger {
        return parse(&signature);
    }
    let parsed = match function.arguments.is_empty() {
        true => parse(&signature),
        false => Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "event trigger functions cannot have declared arguments")),
    };
    match parsed {
        // Lenient SQL accepts arguments and a value after RETURN.
        Err(error) if !statement.cell.settings().lock().in_force().planning.style.strict_sql => {
            parse(&Signature { returns: ty(function.returns)?, ..signature }).map_err(|_| error)
        }
        parsed => parsed,
    }
}

impl Session {
    /// Runs a PL/pgSQL function with one row of arguments. A record is returned as the list of its fields, and a set as the list of its
    /// rows.
    pub(crate) async fn run_plpgsql(
        &mut self,
        function: &Arc<FunctionDef>,
        arguments: &[RowValue],
        gives: &FieldRef,
    ) -> Result<RowValue, SqlError> {
        if function.returns == FunctionType::EVENT_TRIGGER {
            return Err(only_as_trigger());
        }
        let read = self.read_function(function, None)?;
        let arguments =
            arguments.iter().zip(function.given()).map(|(value, declared)| Value::of(value_type(declared.ty), value.clone())).collect();
        let returned = self.call_plpgsql(&read, Call { arguments, ..Call::default() }).await?;
        self.returned_value(returned, function, gives)
    }

    fn returned_value(&mut self, returned: ReturnValue, function: &FunctionDef, gives: &Field) -> Result<RowValue, SqlError> {
        let mut host = SessionHost::new(self);
        match (returned, gives.data_type()) {
            (ReturnValue::Value(_), _) if function.returns == FunctionType::VOID && !function.is_procedure() => Ok(RowValue::text("")),
            (ReturnValue::Value(value), _) => host.result(value, &ResultForm::of(function, gives)),
            (ReturnValue::Rows(rows), DataType::List(row)) => {
                let form = ResultForm::of(function, row);
                rows.into_iter().map(|row| host.result(row, &form)).collect::<Result<_, _>>().map(RowValue::list)
            }
            (ReturnValue::Rows(_), _) => Err(SqlError::internal("a set is a list")),
            (ReturnValue::Row(_), _) => Err(only_as_trigger()),
        }
    }
}

fn only_as_trigger() -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "trigger functions can only be called as triggers")
}

/// The form in which the caller of a PL/pgSQL function expects one result value.
enum ResultForm {
    /// A value of the function's declared type, to which the interpreter has already cast it.
    Declared,
    /// A record with fields of these types.
    Fields(Vec<SqlType>),
    /// A record returned as text, because the caller does not know its fields.
    Text,
    /// A record returned as JSON, because the caller builds a document of it and does not know its fields.
    Json,
}

impl ResultForm {
    fn of(function: &FunctionDef, field: &Field) -> ResultForm {
        match field.data_type() {
            DataType::Struct(fields) if !is_range(field.data_type()) => {
                ResultForm::Fields(fields.iter().map(|field| type_of(field)).collect())
            }
            _ if function.returns == FunctionType::RECORD && SqlType::of_field(field) == Some(SqlType::Json) => ResultForm::Json,
            _ if function.returns == FunctionType::RECORD => ResultForm::Text,
            _ => ResultForm::Declared,
        }
    }
}

impl SessionHost<'_> {
    fn result(&mut self, value: Value, form: &ResultForm) -> Result<RowValue, SqlError> {
        let fields: Result<Vec<RowValue>, SqlError> = match (form, &value.datum) {
            (_, Datum::Null) | (ResultForm::Text, _) => return self.stored(&value, RECORD),
            (ResultForm::Json, _) => return self.json_of(&value),
            (ResultForm::Declared, Datum::Single(single)) => return Ok(single.clone()),
            (ResultForm::Declared, Datum::Row(row)) => row.fields.iter().map(|(_, field)| self.stored(field, field.ty)).collect(),
            (ResultForm::Fields(types), Datum::Single(_)) => types.iter().take(1).map(|ty| self.stored(&value, *ty)).collect(),
            (ResultForm::Fields(types), Datum::Row(row)) if row.fields.len() == types.len() => {
                row.fields.iter().zip(types).map(|((_, field), ty)| self.stored(field, *ty)).collect()
            }
            (ResultForm::Fields(types), Datum::Row(row)) => {
                let (given, expected) = (row.fields.len(), types.len());
                let detail = format!("Number of returned columns ({given}) does not match expected column count ({expected}).");
                Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "returned record type does not match expected record type")
                    .with_detail(detail))
            }
        };
        fields.map(RowValue::list)
    }
}
