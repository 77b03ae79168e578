//! Converts statement results for PL/pgSQL: the first row with a count, or a source of all rows.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use quire_error::sqlstate;
use quire_kit::threads;
use quire_operators::phases;
use quire_plpgsql::{Column, Columns, Direction, Error, Outcome, RowSource, Value};
use quire_types::Catalog;

use crate::SqlError;
use crate::base::result::{OutputColumn, Rows, ValueResult};
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::response::Response;
use crate::session::procedural::errors::inner;
use crate::session::procedural::values::from_result;
use crate::transaction::cursor_rows::{CursorMove, CursorRows, fetch_stream};

/// The number of rows converted to typed PL/pgSQL values at a time. The conversion doubles their size.
const TYPED_ROWS_MAX: usize = 256;

pub(super) fn columns_of(columns: &[OutputColumn]) -> Columns {
    columns
        .iter()
        .map(|column| Column { name: column.name.as_str().into(), ty: column.ty.stored(), collation: column.collation.clone() })
        .collect()
}

/// Converts a row to owned, typed PL/pgSQL values, because a variable may outlive the page that its value was read from.
fn typed(row: &[RowValue], columns: &[Column]) -> Vec<Value> {
    row.iter().zip(columns).map(|(value, column)| Value::of(column.ty, value.clone().into_owned())).collect()
}

fn converted(batch: &RecordBatch, row: usize, columns: &[Column], catalog: &Arc<Catalog>) -> Result<Vec<Value>, Error> {
    batch.columns().iter().zip(columns).map(|(array, column)| from_result(array, row, column.ty, catalog).map_err(inner)).collect()
}

/// Returns a statement's batches as a stream, computed on the query threads unless they are already in memory.
fn stream(rows: Rows) -> BoxStream<'static, Result<RecordBatch, SqlError>> {
    if rows.run.is_at_hand { rows.stream } else { threads::stream_on_workers("result", phases::carried(rows.stream)).boxed() }
}

pub(super) fn outcome_of_values(result: &ValueResult, columns: Columns, rows_max: usize) -> Outcome {
    let row = result.rows.iter().next().filter(|_| rows_max > 0).map(|row| typed(row, &columns));
    Outcome { columns: Some(columns), row, count: result.rows.len() as u64, is_select: result.tag == "SELECT" }
}

pub(super) async fn outcome_of_rows(rows: Rows, rows_max: usize, catalog: Arc<Catalog>) -> Result<Outcome, Error> {
    let (columns, is_select) = (columns_of(&rows.columns), rows.tag == "SELECT");
    let (mut batches, mut row, mut count) = (stream(rows), None, 0);
    while let Some(batch) = batches.next().await {
        let batch = batch.map_err(inner)?;
        if row.is_none() && rows_max > 0 && batch.num_rows() > 0 {
            row = Some(converted(&batch, 0, &columns, &catalog)?);
        }
        count += batch.num_rows();
        if is_select && (1..=count).contains(&rows_max) {
            count = rows_max;
            break;
        }
    }
    Ok(Outcome { columns: Some(columns), row, count: count as u64, is_select })
}

pub(super) fn outcome_without_rows(response: &Response) -> Result<Outcome, Error> {
    let count = match response {
        Response::Count(_, count) => *count,
        Response::Complete(tag) => tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0),
        Response::CopyIn(_) | Response::CopyOut(_) => {
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot COPY to/from client in PL/pgSQL"));
        }
        _ => 0,
    };
    Ok(Outcome { count, ..Outcome::default() })
}

/// A PL/pgSQL row source over rows that are all in memory.
pub(super) struct InMemoryRows {
    pub(super) columns: Columns,
    pub(super) rows: ValueRows,
    pub(super) taken: usize,
}

impl RowSource for InMemoryRows {
    fn columns(&self) -> Columns {
        self.columns.clone()
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>> {
        let places = self.taken..self.rows.len().min(self.taken + TYPED_ROWS_MAX);
        self.taken = places.end;
        async move { Ok(places.map(|place| typed(self.rows.row(place), &self.columns)).collect()) }.boxed()
    }
}

/// A PL/pgSQL row source that pulls batches from a stream on demand.
pub(super) struct StreamedRows {
    columns: Columns,
    batches: BoxStream<'static, Result<RecordBatch, SqlError>>,
    catalog: Arc<Catalog>,
}

impl StreamedRows {
    pub(super) fn boxed(rows: Rows, catalog: Arc<Catalog>) -> Box<dyn RowSource> {
        Box::new(StreamedRows { columns: columns_of(&rows.columns), batches: stream(rows), catalog })
    }
}

impl RowSource for StreamedRows {
    fn columns(&self) -> Columns {
        self.columns.clone()
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>> {
        async move {
            while let Some(batch) = self.batches.next().await {
                let batch = batch.map_err(inner)?;
                if batch.num_rows() > 0 {
                    return (0..batch.num_rows()).map(|row| converted(&batch, row, &self.columns, &self.catalog)).collect();
                }
            }
            Ok(vec![])
        }
        .boxed()
    }
}

/// A PL/pgSQL row source that advances a cursor one row at a time, so that `WHERE CURRENT OF` sees the current row.
pub(super) struct SteppedCursor {
    pub(super) columns: Columns,
    pub(super) rows: Arc<CursorRows>,
    pub(super) catalog: Arc<Catalog>,
}

impl RowSource for SteppedCursor {
    fn columns(&self) -> Columns {
        self.columns.clone()
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>> {
        let next = fetch_stream(self.rows.clone(), CursorMove::Forward(1), self.columns.len());
        let batches = threads::stream_on_workers("result", next).boxed();
        let mut one = StreamedRows { columns: self.columns.clone(), batches, catalog: self.catalog.clone() };
        async move { one.next().await }.boxed()
    }
}

pub(super) fn wanted(direction: Direction) -> CursorMove {
    let towards = |count: i64| match count {
        0.. => CursorMove::Forward(count as usize),
        _ => CursorMove::Backward(count.unsigned_abs() as usize),
    };
    match direction {
        Direction::Forward(count) => towards(count),
        Direction::Backward(count) => towards(-count),
        Direction::Absolute(number) => CursorMove::Absolute(number),
        Direction::Relative(count) => CursorMove::Relative(count),
        Direction::ForwardAll => CursorMove::Forward(usize::MAX),
        Direction::BackwardAll => CursorMove::Backward(usize::MAX),
    }
}
