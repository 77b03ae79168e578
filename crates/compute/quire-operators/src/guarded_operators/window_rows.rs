//! Counts the memory of the input rows of DataFusion's window operators, and sizes their batches.
//!
//! These operators buffer rows without reserving memory. So rows are counted as they go in and come out, and the query fails when the node
//! has no more memory.
//!
//! With each batch, DataFusion 55.2 (`BoundedWindowAggExec`) copies and searches all rows that wait for the end of their frame. A million
//! peers would take quadratic time, so a batch gets as many rows as are waiting.
//!
//! DataFusion treats a frame that ends at an offset before the current row as complete. But the frame of a row whose key is null, infinite
//! or NaN contains all such rows, so no batch ends among them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_types::bytes_of_rows;

/// The factor for a window operator's memory: it holds its rows and results twice, in pieces and concatenated.
const COPIES: usize = 2;
/// The estimated size of a window function's result for one row, which is usually a number.
const FOUND_BYTES: usize = 8;

/// How long a window operator buffers an input row.
#[derive(Clone, Copy, Debug)]
pub(super) enum Retention {
    /// The window operator keeps its input rows until it has returned all of them.
    All,
    /// The window operator buffers an input row only until it has returned that row.
    Some,
}

impl Retention {
    pub(super) fn of(node: &dyn ExecutionPlan) -> Option<Retention> {
        if node.is::<WindowAggExec>() {
            Some(Retention::All)
        } else if node.is::<BoundedWindowAggExec>() {
            Some(Retention::Some)
        } else {
            None
        }
    }
}

/// The memory accounts of a window operator, by partition.
pub(super) type Accounts = Arc<Mutex<HashMap<usize, Arc<Account>>>>;

pub(super) struct Account {
    keeps: Retention,
    /// The number of result columns that the window operator adds.
    found: usize,
    reserved: MemoryReservation,
    rows: AtomicUsize,
    rows_given: AtomicUsize,
    bytes: AtomicUsize,
}

impl Account {
    pub(super) fn new(keeps: Retention, found: usize, reserved: MemoryReservation) -> Account {
        Account { keeps, found, reserved, rows: AtomicUsize::new(0), rows_given: AtomicUsize::new(0), bytes: AtomicUsize::new(0) }
    }

    /// Returns the number of rows that the window operator has read and not yet returned.
    fn waiting(&self) -> usize {
        self.rows.load(Ordering::Relaxed).saturating_sub(self.rows_given.load(Ordering::Relaxed))
    }

    fn taken(&self, batch: &RecordBatch) -> Result<()> {
        self.rows.fetch_add(batch.num_rows(), Ordering::Relaxed);
        let bytes: usize = bytes_of_rows(batch);
        self.bytes.fetch_add(bytes + self.found * FOUND_BYTES * batch.num_rows(), Ordering::Relaxed);
        self.reserved.try_resize(self.held())
    }

    pub(super) fn given(&self, batch: &RecordBatch) {
        self.rows_given.fetch_add(batch.num_rows(), Ordering::Relaxed);
        self.reserved.resize(self.held().min(self.reserved.size()));
    }

    fn held(&self) -> usize {
        let (rows, bytes) = (self.rows.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed));
        let kept = match self.keeps {
            Retention::All => rows,
            Retention::Some => self.waiting(),
        };
        (COPIES as u128 * bytes as u128 * kept as u128 / rows.max(1) as u128) as usize
    }
}

/// Returns the sort keys of a window's RANGE frames that end before the current row.
pub(super) fn keys_of_earlier_frames(node: &dyn ExecutionPlan) -> Vec<Arc<dyn PhysicalExpr>> {
    let functions = node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr).unwrap_or_default();
    let ends_earlier =
        |frame: &WindowFrame| frame.units == WindowFrameUnits::Range && matches!(frame.end_bound, WindowFrameBound::Preceding(_));
    let earlier = functions.iter().filter(|function| ends_earlier(function.get_window_frame()));
    earlier.filter_map(|function| function.order_by().first()).map(|key| key.expr.clone()).collect()
}

/// Whether one of the keys is null, infinite or NaN in the batch's last row.
fn ends_beyond_distances(batch: &RecordBatch, keys: &[Arc<dyn PhysicalExpr>]) -> Result<bool> {
    let Some(last) = batch.num_rows().checked_sub(1) else { return Ok(true) };
    for key in keys {
        let is_beyond = match ScalarValue::try_from_array(&key.evaluate(&batch.slice(last, 1))?.into_array(1)?, 0)? {
            ScalarValue::Float32(Some(key)) => !key.is_finite(),
            ScalarValue::Float64(Some(key)) => !key.is_finite(),
            key => key.is_null(),
        };
        if is_beyond {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Wraps a window operator's input to count its rows against the memory limit and to enlarge its batches. `keys` come from
/// [`keys_of_earlier_frames`].
pub(super) fn counted(
    rows: SendableRecordBatchStream,
    account: Arc<Account>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let batches = stream::try_unfold((rows.fuse(), account, keys), |(mut rows, account, keys)| async move {
        let wanted = if matches!(account.keeps, Retention::Some) { account.waiting() } else { 0 };
        let (mut parts, mut count, mut is_open) = (vec![], 0, true);
        while (is_open || count < wanted)
            && let Some(batch) = rows.try_next().await?
        {
            account.taken(&batch)?;
            count += batch.num_rows();
            is_open = ends_beyond_distances(&batch, &keys)?;
            parts.push(batch);
        }
        let batch = if parts.len() > 1 { Some(concat_batches(&parts[0].schema(), &parts)?) } else { parts.pop() };
        Ok(batch.map(|batch| (batch, (rows, account, keys))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}
