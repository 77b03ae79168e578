//! CALL of a procedure: its arguments are computed, and it runs in the statement's transaction.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, new_null_array};
use arrow::datatypes::{DataType, Field};
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, SelectItem, Statement};
use futures::{StreamExt, stream};
use quire_types::{ArgumentDef, ArgumentMode, Catalog, ColumnDef, ColumnId, FIELD_SQL_TYPE, FunctionDef, FunctionKind, SqlType, TypeId};
use quire_walk::visit_expressions;

use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, ParamValue, WireType};
use crate::dml::response::Response;
use crate::names::function_calls::put_in_place;
use crate::names::functions::{takes, value_type};
use crate::names::resolver::Resolver;
use crate::names::user_function::FunctionCall;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::bound_parameters::{self, parameter_number};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

/// The types of parameters, and the columns of the result if there is one.
type DescribedCall = (Vec<WireType>, Option<Arc<Vec<OutputColumn>>>);

/// A CALL with values for its parameters.
pub(crate) fn with_values(call: &Expr, types: &[WireType], given: &[ParamValue]) -> Result<Expr, SqlError> {
    let Expr::Function(function) = call else { return Ok(call.clone()) };
    match bound_parameters::with_values(Statement::Call(function.clone()), types, given)? {
        Statement::Call(function) => Ok(Expr::Function(function)),
        _ => Err(SqlError::internal("a CALL has become something else")),
    }
}

fn columns_of(procedure: &FunctionDef) -> Vec<OutputColumn> {
    let column = |result: &ArgumentDef| OutputColumn {
        name: result.name.clone().unwrap_or_else(|| "column".into()),
        ty: WireType::of(value_type(result.ty)),
        table_oid: 0,
        column_number: 0,
        digits: None,
    };
    procedure.results().map(column).collect()
}

/// The arguments of a CALL, each with the one that the procedure declares for it. Those that are OUT may all be left out.
fn places<'a>(procedure: &'a FunctionDef, args: &'a [FunctionArg]) -> impl Iterator<Item = (Option<&'a ArgumentDef>, &'a FunctionArg)> {
    let has_all = args.len() == procedure.arguments.len();
    let mut in_turn = procedure.arguments.iter().filter(move |declared| has_all || declared.mode != ArgumentMode::Out);
    args.iter().map(move |given| match given {
        FunctionArg::Named { name, .. } => (procedure.arguments.iter().find(|declared| declared.name.as_ref() == Some(&fold(name))), given),
        _ => (in_turn.next(), given),
    })
}

impl StatementContext {
    /// The procedure that a CALL means, and what that is given.
    fn procedure(&self, call: &Expr, catalog: &Catalog) -> Result<(Arc<FunctionDef>, Vec<FunctionArg>), SqlError> {
        let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = call else {
            return Err(SqlError::syntax("CALL needs a procedure with its arguments"));
        };
        let path = self.search_path();
        let resolver = Resolver { catalog, search_path: &path };
        // PostgreSQL wants something in the places of OUT arguments, and looks at none of it.
        let fits = |function: &FunctionDef| function.arguments.len() == list.args.len() || takes(function, list.args.len());
        let is_procedure = |function: &FunctionDef| function.kind == FunctionKind::Procedure && fits(function);
        let found = resolver.functions(name, is_procedure)?.into_iter().next();
        let Some(procedure) = found else {
            if resolver.functions(name, fits)?.is_empty() {
                return Err(SqlError::new("42883", format!("procedure {name} does not exist"))
                    .with_hint("No procedure matches the given name and argument types. You might need to add explicit type casts."));
            }
            return Err(SqlError::new("42809", format!("{name} is not a procedure")).with_hint("To call a function, use SELECT."));
        };
        let taken =
            places(&procedure, &list.args).filter(|(declared, _)| declared.is_none_or(|declared| declared.mode != ArgumentMode::Out));
        let mut args = taken.map(|(_, given)| given.clone()).collect();
        put_in_place(&procedure, &mut args)?;
        Ok((procedure, args))
    }

    /// For each result of a CALL: the number of the parameter that stands in its place, if one does.
    pub(crate) fn result_parameters(&self, call: &Expr) -> Result<Vec<Option<usize>>, SqlError> {
        let (procedure, _) = self.procedure(call, &self.cell.catalog())?;
        let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = call else { return Ok(vec![]) };
        let number = |result: &ArgumentDef| {
            let (_, given) =
                places(&procedure, &list.args).find(|(declared, _)| declared.is_some_and(|declared| std::ptr::eq(declared, result)))?;
            let (FunctionArg::Unnamed(FunctionArgExpr::Expr(given)) | FunctionArg::Named { arg: FunctionArgExpr::Expr(given), .. }) = given
            else {
                return None;
            };
            parameter_number(given)
        };
        Ok(procedure.results().map(number).collect())
    }

    /// What a CALL takes, of which `given` is known, and the columns that it gives.
    pub(crate) fn described_call(&self, call: &Expr, given: &[Option<WireType>]) -> Result<DescribedCall, SqlError> {
        let (procedure, args) = self.procedure(call, &self.cell.catalog())?;
        let mut count = given.len();
        let _: ControlFlow<()> = visit_expressions(call, |expr| {
            count = count.max(parameter_number(expr).unwrap_or(0));
            ControlFlow::Continue(())
        });
        let mut types = given.to_vec();
        types.resize(count, None);
        for (argument, declared) in args.iter().zip(procedure.given()) {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument
                && let Some(ty) = parameter_number(expr).and_then(|number| types.get_mut(number.checked_sub(1)?))
            {
                ty.get_or_insert(WireType::of(value_type(declared.ty)));
            }
        }
        let parameters = types.into_iter().map(|ty| ty.unwrap_or(WireType::of(SqlType::Text))).collect();
        let columns = columns_of(&procedure);
        Ok((parameters, (!columns.is_empty()).then(|| Arc::new(columns))))
    }

    /// Whether a CALL is of a procedure that may end transactions: not one that runs as its owner, or with parameters of its own.
    pub(crate) fn may_end_transaction(&self, call: &Expr) -> bool {
        let found = self.procedure(call, &self.cell.catalog());
        found.is_ok_and(|(found, _)| found.language == "plpgsql" && !found.security_definer && found.settings.is_empty())
    }

    pub(crate) async fn call_procedure(&mut self, call: &Expr, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let (call, columns) = self.planned_call(call, transaction).await?;
        let given = self.call(call, transaction).await?;
        self.called(columns, &given)
    }

    /// What a CALL runs, and the columns of its result.
    pub(crate) async fn planned_call(
        &mut self,
        call: &Expr,
        transaction: &mut Transaction,
    ) -> Result<(FunctionCall, Arc<Vec<OutputColumn>>), SqlError> {
        let (procedure, args) = self.procedure(call, transaction.catalog())?;
        let columns = Arc::new(columns_of(&procedure));
        let arguments = self.arguments(&procedure, args, transaction).await?;
        let results: Vec<&ArgumentDef> = procedure.results().collect();
        let gives = match results.as_slice() {
            [] => SqlType::Text.field("call", true),
            results => {
                let fields = results.iter().map(|result| value_type(result.ty).field(result.name.as_deref().unwrap_or("column"), true));
                let noted = [(FIELD_SQL_TYPE.to_string(), SqlType::Composite(TypeId::RECORD).name())].into();
                Field::new("call", DataType::Struct(fields.collect()), true).with_metadata(noted)
            }
        };
        Ok((FunctionCall { function: procedure, arguments, gives: Arc::new(gives), rows: 1 }, columns))
    }

    /// What the client is told of a CALL.
    pub(crate) fn called(&self, columns: Arc<Vec<OutputColumn>>, given: &ArrayRef) -> Result<Response, SqlError> {
        if columns.is_empty() {
            return Ok(Response::Complete("CALL".into()));
        }
        let row = given.as_struct_opt().ok_or_else(|| SqlError::internal("a procedure gave no row"))?;
        let rows = RecordBatch::from(row.clone());
        let rows = Box::pin(RecordBatchStreamAdapter::new(rows.schema(), stream::iter([Ok(rows)])));
        Ok(Response::Rows(self.rows(columns, rows, "CALL", false)))
    }

    /// The values of a call's arguments, of the types that the procedure declares.
    async fn arguments(
        &mut self,
        procedure: &FunctionDef,
        args: Vec<FunctionArg>,
        transaction: &mut Transaction,
    ) -> Result<Vec<ArrayRef>, SqlError> {
        let mut exprs = vec![];
        for argument in args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument else {
                return Err(SqlError::syntax("CALL needs values as arguments"));
            };
            exprs.push(expr);
        }
        if exprs.is_empty() {
            return Ok(vec![]);
        }
        let values = queries::select(exprs.into_iter().map(SelectItem::UnnamedExpr).collect(), vec![], None);
        let values = self.resolve(Statement::Query(values))?;
        self.authorize(&values, transaction).await?;
        let planned = query::plan(&self.context, values).await?;
        let (_, mut rows) = self.start(&planned, transaction).await?;
        let row = rows.next().await.ok_or_else(|| SqlError::internal("arguments have no row"))?.map_err(datafusion_error)?;
        let home = self.statement_home();
        let parameters = procedure.given().enumerate().map(|(at, parameter)| {
            let ty = value_type(parameter.ty);
            if at >= row.num_columns() {
                return Ok(new_null_array(&ty.arrow(), 1));
            }
            let column = ColumnDef::new(ColumnId(0), "argument", ty);
            Ok(values::coerce(row.column(at).clone(), row.schema().field(at), &column, &procedure.name, &home)?)
        });
        parameters.collect()
    }
}
