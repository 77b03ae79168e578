//! Expressions over the columns of a row, ready to evaluate without a plan.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr as LogicalExpr;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::sql::sqlparser::ast::{Expr, ExprWithAlias, Value, ValueWithSpan};
use quire_optimizer::{simplified, value_in_turn};
use quire_types::TableDef;
use quire_walk::Walk;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::planner::{
    constant_types, dates_and_times, enum_order, equal_floats, float_casts, infinite_parts, interval_keys, time_zone_casts, type_coercion,
    untyped_literals,
};
use crate::syntax::normalize::rewrite;
use crate::syntax::planner_form;

/// An expression in the planner's form ([`crate::syntax::planner_form`]) as DataFusion has it, over some columns.
pub(crate) fn logical(state: &SessionState, expr: Expr, schema: &DFSchema) -> Result<LogicalExpr, SqlError> {
    state.create_logical_expr_from_sql_expr(ExprWithAlias { expr, alias: None }, schema).map_err(datafusion_error)
}

/// Likewise with its types resolved, and with the corrections that it would get as a part of a query.
pub(crate) fn resolved(state: &SessionState, expr: Expr, schema: &DFSchema) -> Result<LogicalExpr, SqlError> {
    enum_order::apply_to(logical(state, expr, schema)?, schema, state)
        .and_then(|expr| untyped_literals::apply_to(expr, schema))
        .and_then(|expr| constant_types::apply_to(expr, schema))
        .and_then(|expr| type_coercion::apply_to(expr, schema))
        .and_then(|expr| interval_keys::apply_to(expr, schema))
        .and_then(|expr| time_zone_casts::coerced(expr, schema, state.config_options()))
        .and_then(|expr| Ok(expr.transform_up(|expr| Ok(float_casts::nearest(expr, schema)))?.data))
        .and_then(infinite_parts::apply_to)
        .and_then(|expr| equal_floats::apply_to(expr, schema))
        .and_then(|expr| dates_and_times::apply_to(expr, schema))
        .map_err(datafusion_error)
}

/// The condition of a CHECK, from its stored text, ready to evaluate.
pub(crate) fn check(state: &SessionState, sql: &str, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>, SqlError> {
    let logical = resolved(state, planner_form::prepare_sql_expression(sql)?, schema)?;
    value_in_turn(logical).and_then(|logical| state.create_physical_expr(logical, schema)).map_err(datafusion_error)
}

/// An expression over some columns, ready to evaluate.
pub(crate) fn physical(state: &SessionState, mut expr: Expr, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>, SqlError> {
    if let Expr::Value(ValueWithSpan { value: Value::Boolean(value), .. }) = expr {
        return Ok(lit(value));
    }
    rewrite(&mut expr, true)?;
    let logical = resolved(state, expr, schema)?;
    // now() and its like exist only until they are replaced by their value.
    let simplify = SimplifyContext::builder()
        .with_schema(Arc::new(schema.clone()))
        .with_config_options(state.config_options().clone())
        .with_query_execution_start_time(state.execution_props().query_execution_start_time)
        .build();
    let simplifier = ExprSimplifier::new(simplify);
    let logical = simplified(logical, schema, &simplifier).map_err(datafusion_error)?;
    let logical = simplifier.coerce(logical, schema).and_then(value_in_turn).map_err(datafusion_error)?;
    // Functions ask the session's settings and types.
    let mut properties = state.execution_props().clone();
    properties.config_options = Some(state.config_options().clone());
    create_physical_expr(&logical, schema, &properties, &PhysicalPlanningContext::default()).map_err(datafusion_error)
}

/// Expressions over a table's columns.
pub(crate) fn over_table(state: &SessionState, table: &TableDef, values: &[Expr]) -> Result<Vec<Arc<dyn PhysicalExpr>>, SqlError> {
    if values.is_empty() {
        return Ok(vec![]);
    }
    let schema = DFSchema::try_from(table.arrow_schema_nullable().as_ref().clone()).map_err(datafusion_error)?;
    values.iter().map(|value| physical(state, value.clone(), &schema)).collect()
}
