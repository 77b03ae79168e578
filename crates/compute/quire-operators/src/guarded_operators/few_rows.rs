//! Concatenates very small batches.
//!
//! A cross join returns a batch for each row of one side, which may have a handful of rows, and so may the operators of
//! [`super::copied_arrays`]. The operators above have a cost for each batch, and count the whole page that holds its texts for each.

use std::task::Poll;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, stream};
use quire_types::{bytes_of_rows, compact};

/// Batches with fewer rows than this are concatenated, up to [`ROWS_MAX`] rows.
const FEW: usize = 256;
const ROWS_MAX: usize = 4096;
/// The size in bytes at which the concatenation of small batches stops.
const BYTES_MAX: usize = 1 << 20;

/// Concatenates the small batches of a stream, keeping the order of rows. Rows that have arrived never wait for more. No
/// concatenation has more than `batch_rows` rows, since the query's batch size bounds the memory of its functions.
pub(super) fn together(mut rows: SendableRecordBatchStream, batch_rows: usize) -> SendableRecordBatchStream {
    let schema = rows.schema();
    // What has ended a run of small batches, and comes behind them.
    let mut behind: Option<Option<Result<RecordBatch>>> = None;
    let batches = stream::poll_fn(move |context| {
        if let Some(next) = behind.take() {
            return Poll::Ready(next);
        }
        let (mut small, mut count, mut bytes) = (vec![], 0, 0);
        while count < ROWS_MAX.min(batch_rows) && bytes < BYTES_MAX && behind.is_none() {
            let few = FEW.min(batch_rows - count + 1);
            match rows.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(batch))) if batch.num_rows() < few && bytes_of_rows(&batch) < BYTES_MAX => {
                    count += batch.num_rows().max(1);
                    bytes += bytes_of_rows(&batch);
                    small.push(batch);
                }
                other if small.is_empty() => return other,
                Poll::Ready(next) => behind = Some(next),
                Poll::Pending => break,
            }
        }
        // Compacted, or the batch would list the page of each part, and every operator that takes rows from it would go through that list.
        Poll::Ready(Some(concat_batches(&rows.schema(), &small).and_then(|all| compact(&all)).map_err(Into::into)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}
