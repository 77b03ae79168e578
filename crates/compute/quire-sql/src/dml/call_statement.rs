//! CALL of a procedure: its arguments are computed, and it runs in the statement's transaction.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::FieldRef;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream;
use quire_binder::tree::{Column, Expr, ExprKind, Function, Id, Statement};
use quire_binder::{Binder, Type};
use quire_syntax::parse::ParsedStatement;
use quire_syntax::statements::routines::RoutineStatement;
use quire_syntax::statements::{Command, PgStatement};
use quire_types::{Catalog, FunctionDef};
use sqlparser::ast;

use crate::SqlError;
use crate::base::result::{OutputColumn, output_columns};
use crate::dml::response::Response;
use crate::names::functions::{instantiated, result_field};
use crate::names::user_function::FunctionCall;
use crate::planner::binding::{BoundStatement, select_values};
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The procedure of a bound CALL.
pub(crate) struct Procedure {
    function: Arc<FunctionDef>,
    /// The result columns of a CALL: the procedure's OUT and INOUT arguments, if there are any.
    pub(crate) columns: Option<Arc<Vec<OutputColumn>>>,
    result: FieldRef,
    /// The index of the parameter that the CALL passes for each output argument, if it passes a parameter there.
    pub(crate) targets: Vec<Option<usize>>,
}

/// Returns the procedure call of a CALL statement, or `None` for any other statement.
pub(crate) fn call_in(parsed: &ParsedStatement) -> Option<&ast::Expr> {
    let Command::Pg(statement) = &parsed.command else { return None };
    if let PgStatement::Routine(RoutineStatement::Call { call }) = statement.as_ref() { Some(call) } else { None }
}

impl Procedure {
    /// Resolves the procedure of a CALL, and builds the query that computes its arguments.
    pub(crate) fn bind(binder: &mut Binder<'_>, call: &ast::Expr, catalog: &Catalog) -> Result<(Procedure, Statement), SqlError> {
        let ast::Expr::Function(call) = call else { return Err(SqlError::syntax("CALL needs a procedure with its arguments")) };
        let call = binder.procedure_call(call)?;
        let Function::User(def) = &call.function else { return Err(SqlError::internal("no procedure is built in")) };
        let (mut given, mut results, mut targets): (Vec<Expr>, Vec<(String, Type)>, _) = (vec![], vec![], vec![]);
        for (declared, value) in def.arguments.iter().zip(call.args) {
            if declared.mode.is_result() {
                results.push((declared.name.clone().unwrap_or_else(|| format!("column{}", results.len() + 1)), value.ty.plain()));
                targets.push(if let ExprKind::Parameter(place) = value.without_implicit_casts().kind { Some(place) } else { None });
            }
            given.extend(declared.mode.is_given().then_some(value));
        }
        let (args, returned): (Vec<Type>, Vec<Type>) =
            (given.iter().map(|arg| arg.ty).collect(), results.iter().map(|(_, ty)| *ty).collect());
        let function = instantiated(&def.0, (&args, call.collation.as_ref()), (Type::RECORD, &returned), catalog);
        let result = Arc::new(result_field(Type::RECORD, &results, catalog));
        let columns: Vec<Column> =
            results.into_iter().map(|(name, ty)| Column { id: Id(0), name, ty, origin: None, collation: None }).collect();
        let columns = (!columns.is_empty()).then(|| output_columns(&columns, catalog));
        Ok((Procedure { function, columns, result, targets }, select_values(binder, given)))
    }

    /// Whether the procedure may COMMIT or ROLLBACK. It must be written in PL/pgSQL, and have neither SECURITY DEFINER nor its own
    /// settings.
    pub(crate) fn may_end_transaction(&self) -> bool {
        self.function.language == "plpgsql" && !self.function.security_definer && self.function.settings.is_empty()
    }
}

pub(crate) fn bind_call(cx: &StatementContext, call: &ast::Expr, parameters: &Parameters) -> Result<(Procedure, BoundStatement), SqlError> {
    let mut found = None;
    let arguments = cx.bind_with(parameters, &mut |binder| {
        let (procedure, arguments) = Procedure::bind(binder, call, &cx.cell.catalog())?;
        found = Some(procedure);
        Ok(arguments)
    })?;
    Ok((found.expect("a CALL that is bound has a procedure"), arguments))
}

pub(crate) async fn call_procedure(
    cx: &mut StatementContext,
    call: &ast::Expr,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let (call, procedure) = evaluated_call(cx, call, &cx.parameters.clone(), transaction).await?;
    let given = cx.call(call, transaction).await?;
    call_response(cx, procedure, &given)
}

/// Binds a CALL and evaluates its arguments.
pub(crate) async fn evaluated_call(
    cx: &mut StatementContext,
    call: &ast::Expr,
    parameters: &Parameters,
    transaction: &mut Transaction,
) -> Result<(FunctionCall, Procedure), SqlError> {
    cx.fetch_rights(transaction).await?;
    let (procedure, arguments) = bind_call(cx, call, parameters)?;
    let arguments = cx.evaluate_arguments(arguments, transaction).await?;
    Ok((FunctionCall { function: procedure.function.clone(), arguments, gives: procedure.result.clone(), rows: 1 }, procedure))
}

/// Builds the response to a CALL: the command tag, or one row with the output arguments.
pub(crate) fn call_response(cx: &StatementContext, procedure: Procedure, given: &ArrayRef) -> Result<Response, SqlError> {
    let Some(columns) = procedure.columns else { return Ok(Response::Complete("CALL".into())) };
    let row = given.as_struct_opt().filter(|_| given.is_valid(0)).ok_or_else(|| SqlError::internal("procedure returned null record"))?;
    let rows = RecordBatch::from(row.clone());
    let rows = Box::pin(RecordBatchStreamAdapter::new(rows.schema(), stream::iter([Ok(rows)])));
    Ok(Response::Rows(cx.rows(columns, rows, "CALL", false)))
}
