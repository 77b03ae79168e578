//! The result of executing a statement.

use std::sync::Arc;

use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use quire_node::cancel::Lifetime;
use quire_operators::guarded_operators::are_small;

use crate::base::result::{CopyOut, Rows, ValueResult, output_columns};
use crate::dml::returning::ChangeOutcome;
use crate::planner::statement_context::StatementContext;

/// The result of executing a statement: rows, a command tag, or the start of a COPY.
pub enum Response {
    /// A stream of result rows.
    Rows(Rows),
    /// Result rows that are already computed, as values in memory.
    Values(ValueResult),
    /// A result without rows: the command (`INSERT`, `UPDATE`) and the number of rows that it changed.
    Count(&'static str, u64),
    /// A result without rows: the complete command tag (`CREATE TABLE`, `BEGIN`).
    Complete(String),
    /// The client is to send data: COPY FROM STDIN.
    CopyIn(Box<crate::dml::copy_in::CopyIn>),
    /// The server sends data: COPY TO STDOUT.
    CopyOut(CopyOut),
    /// The result of an empty query string.
    Empty,
}

impl Response {
    /// Ties the response's stream of rows or COPY data, if it has one, to the statement's lifetime.
    pub(crate) fn within(self, lifetime: Lifetime) -> Response {
        match self {
            Response::Rows(mut rows) => {
                rows.run.lifetime = Some(lifetime);
                Response::Rows(rows)
            }
            Response::CopyOut(mut copy) => {
                copy.stream = lifetime.give(copy.stream, false);
                Response::CopyOut(copy)
            }
            other => other,
        }
    }
}

/// Builds the response to an INSERT, UPDATE, DELETE or MERGE: its row count, or the rows of its RETURNING.
pub(crate) fn change_result(cx: &StatementContext, ChangeOutcome { what, count, returned, .. }: ChangeOutcome) -> Response {
    let Some((columns, rows)) = returned else {
        return Response::Count(what, count);
    };
    let is_small = are_small(rows.iter());
    let schema = rows.first().map_or_else(|| Arc::new(Schema::empty()), RecordBatch::schema);
    let stream = Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::iter(rows.into_iter().map(Ok))));
    Response::Rows(cx.rows(output_columns(&columns, &cx.cell.catalog()), stream, what, true).at_hand(is_small))
}
