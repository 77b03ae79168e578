//! Runs the steps of a refresh, as row programs where they can be. DataFusion takes longer to plan a query over a few changed rows than a
//! program takes to run it.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quire_binder::tree::Id;
use quire_operators::errors::datafusion_error;
use quire_types::{SqlType, TableDef};
use quire_views::{Shape, Step};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::own_queries::{batch_of, compose_after};
use crate::dml::write_context::WriteContext;
use crate::program::prepared_query::{Inputs, PreparedQuery, QueryRows, STAGED};
use crate::transaction::state::Transaction;

/// The most steps that a view keeps compiled. A join of many tables has a step for each set of them that has changed together.
const PROGRAMS_MAX: usize = 128;

/// The steps that earlier refreshes have compiled.
pub(super) type Programs = HashMap<Step, Arc<PreparedQuery>>;

/// A running refresh of a view that can follow changes.
pub(super) struct Refresh<'a> {
    pub(super) cx: &'a mut WriteContext,
    pub(super) transaction: &'a mut Transaction,
    pub(super) table: &'a Arc<TableDef>,
    pub(super) shape: &'a Shape,
    /// The last id that the view's query uses.
    pub(super) last_id: Id,
    pub(super) programs: &'a mut Programs,
}

impl Refresh<'_> {
    /// Runs a step that reads the `staged` relations, and returns all its rows.
    pub(super) async fn run(&mut self, step: Step, staged: Vec<Vec<RecordBatch>>) -> Result<RecordBatch, SqlError> {
        self.run_limited(step, staged, None).await
    }

    /// Runs a step, and returns no more than `rows_max` of its rows.
    pub(super) async fn run_limited(
        &mut self,
        step: Step,
        staged: Vec<Vec<RecordBatch>>,
        rows_max: Option<usize>,
    ) -> Result<RecordBatch, SqlError> {
        let query = self.compile(step)?;
        let relations: Vec<&[RecordBatch]> = staged.iter().map(Vec::as_slice).collect();
        let inputs = Inputs { staged: &relations, rows_max, ..Inputs::default() };
        let values = Box::pin(query.values_with(self.cx, self.transaction, inputs)).await?;
        self.to_batch(&query, &values)
    }

    /// Starts a step that may have more rows than are needed.
    pub(super) async fn start(
        &mut self,
        step: Step,
        staged: RecordBatch,
    ) -> Result<BoxStream<'static, Result<RecordBatch, SqlError>>, SqlError> {
        let query = self.compile(step)?;
        let relations = [std::slice::from_ref(&staged)];
        let inputs = Inputs { staged: &relations, ..Inputs::default() };
        let rows = Box::pin(query.run_with(self.cx, self.transaction, inputs)).await?;
        Ok(match rows {
            QueryRows::Values(values) => stream::iter([self.to_batch(&query, &values)]).boxed(),
            QueryRows::Stream(batches) => batches.map_err(datafusion_error).boxed(),
        })
    }

    fn compile(&mut self, step: Step) -> Result<Arc<PreparedQuery>, SqlError> {
        if let Some(known) = self.programs.get(&step) {
            return Ok(known.clone());
        }
        if self.programs.len() >= PROGRAMS_MAX {
            self.programs.clear();
        }
        let query = compose_after(self.cx, self.last_id, |binder| step.query(binder, self.shape, self.table, STAGED))?;
        let query = Arc::new(PreparedQuery::new(self.cx, query));
        self.programs.insert(step, query.clone());
        Ok(query)
    }

    fn to_batch(&self, query: &PreparedQuery, values: &ValueRows) -> Result<RecordBatch, SqlError> {
        let catalog = self.cx.cell.catalog();
        let mut columns = vec![];
        for (at, column) in query.columns().iter().enumerate() {
            let ty = column.ty.sql_type(&catalog).unwrap_or(SqlType::Text);
            columns.push((Arc::new(ty.field(&column.name, true)), RowValue::array_of(values.iter().map(|row| &row[at]), ty)?));
        }
        self.cx.engine.held_rows.count_next(0, batch_of(columns, values.len())?)
    }
}
