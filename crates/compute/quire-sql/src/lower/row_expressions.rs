//! Expressions that are evaluated without a plan: over the columns of a batch, or over none.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use quire_binder::Result;
use quire_binder::tree::{self};
use quire_operators::errors::datafusion_error;
use quire_optimizer::{short_circuit_expr, simplified};

use crate::lower::Lowering;
use crate::lower::value::is_constant;
use crate::transaction::scope::ScopeCell;

/// Compiles an expression over a batch of these columns, by position. The columns and the result are in their stored representations.
pub(crate) fn compile(
    state: &SessionState,
    cell: &ScopeCell,
    expr: &tree::Expr,
    columns: &[tree::Column],
) -> Result<Arc<dyn PhysicalExpr>> {
    let (expr, schema) = lowered(state, cell, expr, columns)?;
    physical(state, expr, schema).map_err(datafusion_error)
}

/// Compiles an expression like [`compile`], for reuse by later statements: it reads the current time when it runs.
pub(super) fn compile_for_reuse(
    state: &SessionState,
    cell: &ScopeCell,
    expr: &tree::Expr,
    columns: &[tree::Column],
) -> Result<Arc<dyn PhysicalExpr>> {
    let plan = if expr.volatility(&cell.catalog()) == tree::Volatility::Immutable { physical } else { unsimplified };
    let (expr, schema) = lowered(state, cell, expr, columns)?;
    plan(state, expr, schema).map_err(datafusion_error)
}

fn lowered(state: &SessionState, cell: &ScopeCell, expr: &tree::Expr, columns: &[tree::Column]) -> Result<(Expr, Schema)> {
    let mut lowering = Lowering::new(state, cell);
    let (mut fields, mut names) = (vec![], HashSet::new());
    for column in columns {
        // A scan recognizes the expression of an index by the names of its columns.
        let name = if names.insert(&column.name) { column.name.clone() } else { format!("{}#{}", column.name, column.id.0) };
        let value = lowering.value(Expr::Column(Column::new_unqualified(&name)), column.ty)?;
        fields.push(value.field.as_ref().clone().with_name(name));
        lowering.define(column.id, value);
    }
    let value = lowering.expr(expr)?;
    Ok((lowering.widest(value)?.expr, Schema::new(fields)))
}

pub(super) fn physical(state: &SessionState, expr: Expr, schema: Schema) -> datafusion::common::Result<Arc<dyn PhysicalExpr>> {
    let schema = Arc::new(DFSchema::try_from(schema)?);
    // The simplifier computes constants.
    let context = SimplifyContext::builder()
        .with_schema(schema.clone())
        .with_config_options(state.config_options().clone())
        .with_query_execution_start_time(state.execution_props().query_execution_start_time)
        .build();
    planned(state, simplified(expr, &schema, &ExprSimplifier::new(context))?, &schema)
}

/// Creates a physical expression without simplifying it, so that no call is replaced by its current value.
pub(super) fn unsimplified(state: &SessionState, expr: Expr, schema: Schema) -> datafusion::common::Result<Arc<dyn PhysicalExpr>> {
    planned(state, expr, &DFSchema::try_from(schema)?)
}

fn planned(state: &SessionState, expr: Expr, schema: &DFSchema) -> datafusion::common::Result<Arc<dyn PhysicalExpr>> {
    let mut properties = state.execution_props().clone();
    properties.config_options = Some(state.config_options().clone());
    create_physical_expr(&short_circuit_expr(expr, schema)?, schema, &properties, &PhysicalPlanningContext::default())
}

impl Lowering<'_> {
    /// Evaluates a bound expression, in its stored representation; `None` if the expression is not constant.
    pub(crate) fn evaluate(&mut self, expr: &tree::Expr) -> Result<Option<ScalarValue>> {
        if expr.is_volatile() || expr.has_subquery() {
            return Ok(None);
        }
        let value = self.expr(expr)?;
        match self.widest(value)?.expr {
            Expr::Literal(literal, _) => Ok(Some(literal)),
            constant if is_constant(&constant) => self.computed(constant).map(Some).map_err(datafusion_error),
            _ => Ok(None),
        }
    }

    /// Evaluates a lowered expression that is constant.
    pub(super) fn computed(&self, constant: Expr) -> datafusion::common::Result<ScalarValue> {
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &RecordBatchOptions::new().with_row_count(Some(1)))?;
        ScalarValue::try_from_array(&physical(self.state, constant, Schema::empty())?.evaluate(&row)?.into_array(1)?, 0)
    }
}
