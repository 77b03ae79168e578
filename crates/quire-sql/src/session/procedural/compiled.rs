//! Expressions of PL/pgSQL that depend only on their variables, the settings and the time. They are compiled once, and computed
//! without a query.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::physical_expr::PhysicalExpr;
use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Column, Expr, ExprKind, Function, Volatility};
use quire_binder::{Options, Type};
use quire_plpgsql::{Datum, Value};
use quire_types::{Catalog, RoleId, SqlType};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::settings::Planning;
use crate::base::wire_values::{as_shown, as_stored};
use crate::lower::row_expressions;
use crate::planner::binding::Bind;
use crate::planner::parameters::{Parameters, is_anonymous};
use crate::planner::statement_context::StatementContext;
use crate::session::procedural::values::from_array;
use crate::table::unique_key::arrow_error;

/// Functions that are not immutable, and yet read nothing that a statement of the function could change unnoticed.
const OF_SETTINGS_AND_TIME: &str = "age array_to_json array_to_string clock_timestamp concat concat_ws current_date current_time \
    current_timestamp date_part date_trunc extract format gen_random_uuid json_build_array json_build_object jsonb_build_array \
    jsonb_build_object localtime localtimestamp now quote_literal quote_nullable row_to_json statement_timestamp to_char to_date to_json \
    to_jsonb to_number to_timestamp transaction_timestamp";

/// A compiled expression, or the finding that it needs a query; and the conditions under which that holds.
pub(crate) struct Compiled {
    /// The types of the parameters; `None` if their values are compiled in, as those of anonymous rows are.
    types: Option<Vec<Type>>,
    planning: Arc<Planning>,
    catalog: Arc<Catalog>,
    /// Set if the expression names a user's object, for which the role needs a right.
    role: Option<RoleId>,
    /// Set if the expression is not immutable: when the transaction and the statement began.
    began: Option<(i64, i64)>,
    program: Option<Program>,
}

struct Program {
    /// The parameters that are the columns of `schema`.
    inputs: Vec<(usize, SqlType)>,
    schema: SchemaRef,
    physical: Arc<dyn PhysicalExpr>,
    result: SqlType,
}

impl Compiled {
    pub(crate) fn is_for(&self, parameters: &Parameters, statement: &StatementContext) -> bool {
        self.types.as_ref() == Some(&parameters.types)
            && Arc::ptr_eq(&self.planning, &statement.in_force().planning)
            && statement.cell.with(|scope| Arc::ptr_eq(&self.catalog, &scope.catalog))
            && self.began.is_none_or(|then| then == began(statement))
            && self.role.is_none_or(|then| statement.cell.identity().is_ok_and(|now| now.current == then))
    }
}

fn began(statement: &StatementContext) -> (i64, i64) {
    (statement.cell.moments.transaction(), statement.cell.moments.statement())
}

/// Whether a node may read or change what the transaction has.
fn needs_query(expr: &Expr) -> bool {
    let ExprKind::Call(call) = &expr.kind else { return false };
    let is_listed = || matches!(call.function, Function::Builtin(known) if OF_SETTINGS_AND_TIME.split(' ').any(|name| name == known.name));
    call.function.volatility() != Volatility::Immutable && !is_listed()
}

impl StatementContext {
    /// Compiles the `SELECT expression` that `bind` yields.
    pub(crate) fn compiled(&self, parameters: &Parameters, bind: Bind<'_>) -> Result<Compiled, SqlError> {
        let (env, catalog) = (parameters.environment(&self.cell), self.cell.catalog());
        let mut binder = parameters.binder(&env, Options { expands: true, ..Options::default() });
        let mut statement = bind(&mut binder)?;
        let (types, planning) = (Some(parameters.types.clone()), self.in_force().planning.clone());
        let mut compiled = Compiled { types, planning, catalog: catalog.clone(), role: None, began: None, program: None };
        let Some(expr) = statement.simple_expression().filter(|expr| !expr.any(&mut needs_query)) else { return Ok(compiled) };
        compiled.began = (expr.volatility(&catalog) != Volatility::Immutable || env.has_transient_literal()).then(|| began(self));
        let held = |ty: Type| ty.sql_type(&catalog).unwrap_or(SqlType::Text);

        if parameters.types.iter().any(|ty| is_anonymous(*ty)) {
            parameters.substitute(&mut statement, &env)?;
            compiled.types = None;
        }
        let (mut inputs, mut columns) = (vec![], vec![]);
        statement.walk_mut(&mut replacing(|expr| {
            let ExprKind::Parameter(place) = expr.kind else { return None };
            inputs.push((place, held(expr.ty)));
            columns.push(Column { id: binder.new_id(), name: format!("${}", columns.len() + 1), ty: expr.ty, origin: None });
            columns.last().map(Column::expr)
        }));
        let findings = binder.finish();
        if !findings.dependencies.is_empty() || !findings.privileges.is_empty() {
            self.allows_bound(&findings)?;
            compiled.role = Some(self.cell.identity()?.current);
        }
        let expr = statement.simple_expression().expect("only parameters have been replaced");
        let physical = row_expressions::compile(&self.context.state_ref().read(), &self.cell, expr, &columns)?;
        let schema = Arc::new(Schema::new(columns.iter().map(|column| held(column.ty).field(&column.name, true)).collect::<Vec<_>>()));
        Ok(Compiled { program: Some(Program { inputs, schema, physical, result: held(expr.ty) }), ..compiled })
    }

    /// The expression's value; `None` if it has to run as a query.
    pub(crate) fn compute(&self, compiled: &Compiled, parameters: &Parameters) -> Result<Option<Value>, SqlError> {
        let Some(Program { inputs, schema, physical, result }) = &compiled.program else { return Ok(None) };
        let arrays = inputs.iter().zip(schema.fields()).map(|((place, held), field)| match &parameters.values[*place] {
            value if value.data_type() == field.data_type() => Ok(value.clone()),
            value => as_stored(value, *held, &self.statement_home()),
        });
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(schema.clone(), arrays.collect::<Result<_, _>>()?, &options).map_err(arrow_error)?;
        let computed = physical.evaluate(&row).and_then(|value| value.into_array(1)).map_err(datafusion_error)?;
        Ok(Some(match from_array(&computed, 0, *result) {
            value if !matches!(value.datum, Datum::Other(_)) && !matches!(result, SqlType::Composite(_)) => value,
            _ => from_array(&as_shown(&computed, *result, &self.statement_home())?, 0, *result),
        }))
    }
}
