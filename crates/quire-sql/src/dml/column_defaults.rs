//! What DEFAULT gives: to a column that a statement leaves out, and to one that it names.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, new_null_array};
use arrow::compute::concat_batches;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::catalog::MemTable;
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::{Expr, Statement, Value};
use futures::TryStreamExt;
use quire_types::{Catalog, ColumnDef, Generated, TableDef};
use quire_walk::visit_expressions;

use crate::base::errors::datafusion_error;
use crate::names::sequence_defaults::{default_sequence, sequence_default};
use crate::planner::query;
use crate::planner::row_expressions::logical;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::is_default;
use crate::syntax::expressions::{parse_sql_expression, quoted};
use crate::syntax::user_calls::{PREFIX, is_volatile_call};
use crate::syntax::{planner_form, queries};
use crate::table::unique_key::arrow_error;
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

impl StatementContext {
    /// A column's default for so many new rows.
    pub(crate) async fn default_values(&self, table: &TableDef, column: &ColumnDef, rows: usize) -> Result<ArrayRef, SqlError> {
        let sequence = match &column.generated {
            Some(Generated::Identity { sequence, .. }) => Some(*sequence),
            _ => column.default.as_deref().and_then(default_sequence),
        };
        if let Some(sequence) = sequence {
            let values: ArrayRef = Arc::new(Int64Array::from(self.cell.next_values(sequence, rows).await?));
            let field = Field::new(&column.name, values.data_type().clone(), true);
            return Ok(values::coerce(values, &field, column, &table.name, &self.statement_home())?);
        }
        let Some(default) = &column.default else { return Ok(new_null_array(&column.ty.arrow(), rows)) };
        let array = self.without_columns(default, rows)?;
        let field = Field::new(&column.name, array.data_type().clone(), true);
        Ok(values::coerce(array, &field, column, &table.name, &self.statement_home())?)
    }

    /// The values of an expression that reads no column, for so many rows.
    pub(crate) fn without_columns(&self, sql: &str, rows: usize) -> Result<ArrayRef, SqlError> {
        let physical = self.physical(parse_sql_expression(sql)?, &DFSchema::empty())?;
        physical.evaluate(&without_columns(rows)?).and_then(|v| v.into_array(rows)).map_err(datafusion_error)
    }

    /// As [`StatementContext::complete`], with defaults that may write: their functions run in the transaction.
    pub(super) async fn complete_in(
        &mut self,
        table: &TableDef,
        targets: &[usize],
        batch: &RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<RecordBatch, SqlError> {
        let calling = calling_defaults(table, targets, transaction.catalog())?;
        if calling.is_empty() || batch.num_rows() == 0 {
            return self.complete(table, targets, batch).await;
        }
        let (positions, defaults): (Vec<usize>, Vec<Expr>) = calling.into_iter().unzip();
        let all = Box::pin(self.with_values_of(defaults, batch, transaction)).await?;
        self.complete(table, &[targets, &positions].concat(), &all).await
    }

    /// The rows with a column more for each of the defaults.
    async fn with_values_of(
        &mut self,
        defaults: Vec<Expr>,
        batch: &RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<RecordBatch, SqlError> {
        let items = defaults.into_iter().enumerate().map(|(at, default)| queries::item(default, format!("default{at}")));
        let rows = without_columns(batch.num_rows())?;
        let rows = self.cell.ephemeral.add(Arc::new(MemTable::try_new(rows.schema(), vec![vec![rows]]).map_err(datafusion_error)?));
        let values = queries::select(items.collect(), vec![rows.named(quoted("new"))], None);
        let planned = query::plan(&self.context, Statement::Query(values)).await?;
        let (_, values) = self.start(&planned, transaction).await?;
        let schema = values.schema();
        let values = concat_batches(&schema, &values.try_collect::<Vec<_>>().await.map_err(datafusion_error)?).map_err(arrow_error)?;
        let fields: Vec<_> = batch.schema_ref().fields().iter().chain(schema.fields()).cloned().collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), [batch.columns(), values.columns()].concat()).map_err(arrow_error)
    }

    /// A DEFAULT as the planner has it.
    fn default_expression(&self, default: &str) -> Result<datafusion::logical_expr::Expr, SqlError> {
        logical(&self.context.state(), planner_form::prepare_sql_expression(default)?, &DFSchema::empty())
    }

    /// Whether a DEFAULT has another value for each row.
    pub(crate) fn is_volatile(&self, default: &str) -> Result<bool, SqlError> {
        Ok(self.default_expression(default)?.is_volatile())
    }

    pub(crate) async fn default_row(&mut self, table: &TableDef, transaction: &mut Transaction) -> Result<RecordBatch, SqlError> {
        if table.columns.is_empty() {
            return Err(SqlError::unsupported("a row in a table without columns"));
        }
        self.complete_in(table, &[], &without_columns(1)?, transaction).await
    }
}

fn without_columns(rows: usize) -> Result<RecordBatch, SqlError> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options).map_err(arrow_error)
}

/// The defaults that call a volatile function of a user, of the columns that are not among `given`; with their positions.
pub(super) fn calling_defaults(table: &TableDef, given: &[usize], catalog: &Catalog) -> Result<Vec<(usize, Expr)>, SqlError> {
    let mut calling = vec![];
    for (position, column) in table.columns.iter().enumerate() {
        let Some(sql) = column.default.as_ref().filter(|sql| sql.contains(PREFIX) && !given.contains(&position)) else { continue };
        let default = parse_sql_expression(sql)?;
        let call = |expr: &Expr| if is_volatile_call(expr, catalog) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        if visit_expressions(&default, call).is_break() {
            calling.push((position, default));
        }
    }
    Ok(calling)
}

/// `DEFAULT` among VALUES stands for the column's default.
pub(crate) fn fill_default(expr: &mut Expr, column: &ColumnDef) -> Result<(), SqlError> {
    if is_default(expr) {
        *expr = match (&column.default, &column.generated) {
            (_, Some(Generated::Identity { sequence, .. })) => planner_form::prepare_sql_expression(&sequence_default(*sequence))?,
            (Some(sql), _) => planner_form::prepare_sql_expression(sql)?,
            (None, _) => Expr::Value(Value::Null.into()),
        };
    }
    Ok(())
}
