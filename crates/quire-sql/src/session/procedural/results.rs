//! What statements give, as functions take it: a few rows at once, or one after the other.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use quire_kit::threads;
use quire_plpgsql::{Direction, Error, Outcome, RowSource, Value};

use crate::SqlError;
use crate::base::result::{OutputColumn, Rows};
use crate::dml::response::Response;
use crate::session::procedural::errors::inner;
use crate::session::procedural::values::from_array;
use crate::transaction::cursor_rows::{CursorRows, Wanted, wanted_rows};

/// Rows as values, of the columns' types.
pub(super) fn converted(batch: &RecordBatch, columns: &[OutputColumn], rows_max: usize) -> Vec<Vec<Value>> {
    let row = |row: usize| batch.columns().iter().zip(columns).map(|(array, column)| from_array(array, row, column.ty.stored())).collect();
    (0..batch.num_rows().min(rows_max)).map(row).collect()
}

pub(super) fn names(columns: &[OutputColumn]) -> Vec<Arc<str>> {
    columns.iter().map(|column| column.name.as_str().into()).collect()
}

/// The rows of a statement, made where statements run.
pub(super) fn stream(rows: Rows) -> BoxStream<'static, Result<RecordBatch, SqlError>> {
    if rows.run.is_at_hand { rows.stream } else { threads::stream_apart("result", rows.stream).boxed() }
}

pub(super) async fn outcome(response: Response, rows_max: usize) -> Result<Outcome, Error> {
    match response {
        Response::Rows(rows) => {
            let (columns, is_select) = (rows.columns.clone(), rows.tag == "SELECT");
            let types = columns.iter().map(|column| column.ty.stored()).collect();
            let mut outcome = Outcome { columns: Some(names(&columns)), types, is_select, ..Outcome::default() };
            let mut batches = stream(rows);
            while let Some(batch) = batches.next().await {
                let batch = batch.map_err(inner)?;
                outcome.count += batch.num_rows() as u64;
                let wanted = rows_max - outcome.rows.len();
                outcome.rows.extend(converted(&batch, &columns, wanted));
                if is_select && rows_max > 0 && outcome.rows.len() == rows_max {
                    // Nobody asks for the others.
                    outcome.count = outcome.rows.len() as u64;
                    break;
                }
            }
            Ok(outcome)
        }
        Response::Complete(tag) => {
            let count = tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
            Ok(Outcome { count, ..Outcome::default() })
        }
        Response::Empty => Ok(Outcome::default()),
        Response::CopyIn(_) | Response::CopyOut(_) => Err(Error::new("0A000", "cannot COPY to/from client in PL/pgSQL")),
    }
}

/// Rows that come as they are asked for.
pub(super) struct Streamed {
    pub(super) names: Vec<Arc<str>>,
    pub(super) columns: Arc<Vec<OutputColumn>>,
    pub(super) batches: BoxStream<'static, Result<RecordBatch, SqlError>>,
}

impl Streamed {
    pub(super) fn boxed(rows: Rows) -> Box<dyn RowSource> {
        let columns = rows.columns.clone();
        Box::new(Streamed { names: names(&columns), columns, batches: stream(rows) })
    }
}

impl RowSource for Streamed {
    fn columns(&self) -> &[Arc<str>] {
        &self.names
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>> {
        async move {
            while let Some(batch) = self.batches.next().await {
                let batch = batch.map_err(inner)?;
                if batch.num_rows() > 0 {
                    return Ok(converted(&batch, &self.columns, usize::MAX));
                }
            }
            Ok(vec![])
        }
        .boxed()
    }
}

/// Rows of a cursor on each of which it stands while that is looked at: `WHERE CURRENT OF` may ask.
pub(super) struct Stepped {
    pub(super) names: Vec<Arc<str>>,
    pub(super) columns: Arc<Vec<OutputColumn>>,
    pub(super) rows: Arc<CursorRows>,
}

impl RowSource for Stepped {
    fn columns(&self) -> &[Arc<str>] {
        &self.names
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>> {
        let next = wanted_rows(self.rows.clone(), Wanted::Forward(1), self.columns.len());
        let mut next = threads::stream_apart("result", next).boxed();
        async move {
            match next.next().await {
                Some(row) => Ok(converted(&row.map_err(inner)?, &self.columns, 1)),
                None => Ok(vec![]),
            }
        }
        .boxed()
    }
}

pub(super) fn wanted(direction: Direction) -> Wanted {
    let towards = |count: i64| match count {
        0.. => Wanted::Forward(count as usize),
        _ => Wanted::Backward(count.unsigned_abs() as usize),
    };
    match direction {
        Direction::Forward(count) => towards(count),
        Direction::Backward(count) => towards(-count),
        Direction::Absolute(number) => Wanted::Absolute(number),
        Direction::Relative(count) => Wanted::Relative(count),
        Direction::ForwardAll => Wanted::Forward(usize::MAX),
        Direction::BackwardAll => Wanted::Backward(usize::MAX),
    }
}
