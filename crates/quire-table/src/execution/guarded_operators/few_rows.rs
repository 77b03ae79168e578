//! A product gives a batch for each row of one side, which may have a handful of rows; so may those of [`super::copied_arrays`].
//! Those above take their time for each batch, and count the whole page that its texts are in for each. So such batches are put together.

use std::task::Poll;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, stream};
use quire_types::{bytes_of_rows, compact};

/// A batch of so many rows is worth its while; of fewer, so many are put together.
const FEW: usize = 256;
const ROWS_MAX: usize = 4096;
/// Or so many bytes.
const BYTES_MAX: usize = 1 << 20;

/// The same rows in the same order. Those that have come never wait for others.
pub(super) fn together(mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    // What has ended a run of small batches, and comes behind them.
    let mut behind: Option<Option<Result<RecordBatch>>> = None;
    let batches = stream::poll_fn(move |context| {
        if let Some(next) = behind.take() {
            return Poll::Ready(next);
        }
        let (mut small, mut count, mut bytes) = (vec![], 0, 0);
        while count < ROWS_MAX && bytes < BYTES_MAX && behind.is_none() {
            match rows.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(batch))) if batch.num_rows() < FEW && bytes_of_rows(&batch) < BYTES_MAX => {
                    count += batch.num_rows().max(1);
                    bytes += bytes_of_rows(&batch);
                    small.push(batch);
                }
                other if small.is_empty() => return other,
                Poll::Ready(next) => behind = Some(next),
                Poll::Pending => break,
            }
        }
        // With texts of its own: it would list the page of each batch, and whoever takes rows from it goes through that list.
        Poll::Ready(Some(concat_batches(&rows.schema(), &small).and_then(|all| compact(&all)).map_err(Into::into)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}
