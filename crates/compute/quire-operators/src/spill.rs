//! The spill files of joins, aggregations, sorts and windows. Each batch is packed by itself (`packing`), so batches can be read in any
//! order, and one file serves all parts of an operator's rows (`parts`).
//!
//! The files come from DataFusion's disk manager, which enforces the limits of temporary files. A file is removed with its last batch.

mod packing;
pub(crate) mod parts;

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::{DiskManager, SendableRecordBatchStream, SpillFile, SpillWriter, TaskContext};
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use quire_types::bytes_of_rows;

use crate::sort::check_cancelled;

/// The size at which a spill file is closed. A window's moving frame then frees disk space as it goes, and 100 GiB need only 400 open
/// files.
const FILE_BYTES: u64 = 256 << 20;

/// A writer of batches to spill files.
pub(crate) struct Spill {
    disk: Arc<DiskManager>,
    metrics: SpillMetrics,
    open: Mutex<Option<OpenFile>>,
}

struct OpenFile {
    file: Arc<dyn SpillFile>,
    writer: Box<dyn SpillWriter>,
    length: u64,
}

/// A batch in a spill file.
#[derive(Clone)]
pub(crate) struct SpilledBatch {
    file: Arc<dyn SpillFile>,
    offset: u64,
    length: usize,
    schema: SchemaRef,
    pub(crate) rows: usize,
    /// The size of the rows in memory.
    pub(crate) bytes: usize,
}

impl Spill {
    pub(crate) fn new(context: &TaskContext, metrics: SpillMetrics) -> Spill {
        Spill { disk: context.runtime_env().disk_manager.clone(), metrics, open: Mutex::default() }
    }

    pub(crate) fn write(&self, batch: &RecordBatch) -> Result<SpilledBatch> {
        check_cancelled()?;
        let packed = packing::pack(batch)?;
        let (file, offset) = self.append(&packed)?;
        self.metrics.spilled_bytes.add(packed.len());
        self.metrics.spilled_rows.add(batch.num_rows());
        Ok(SpilledBatch { file, offset, length: packed.len(), schema: batch.schema(), rows: batch.num_rows(), bytes: bytes_of_rows(batch) })
    }

    /// Appends bytes to the open file, and returns that file with their offset.
    fn append(&self, bytes: &[u8]) -> Result<(Arc<dyn SpillFile>, u64)> {
        let mut current = self.open.lock();
        let mut open = match current.take() {
            Some(open) => open,
            None => {
                let file = self.disk.create_tmp_file("the rows of a query")?;
                self.metrics.spill_file_count.add(1);
                OpenFile { writer: file.open_writer()?, file, length: 0 }
            }
        };
        open.writer.write_all(bytes)?;
        open.writer.flush()?;
        let place = (open.file.clone(), open.length);
        open.length += bytes.len() as u64;
        if open.length < FILE_BYTES {
            *current = Some(open);
        } else {
            open.writer.finish()?;
        }
        Ok(place)
    }
}

impl SpilledBatch {
    pub(crate) fn read(&self) -> Result<RecordBatch> {
        check_cancelled()?;
        let file = File::open(self.file.path().ok_or_else(|| internal_datafusion_err!("a spill file has no path"))?)?;
        let mut packed = vec![0; self.length];
        file.read_exact_at(&mut packed, self.offset)?;
        packing::unpack(&packed, &self.schema, self.rows)
    }
}

/// Streams spilled batches in order. The stream yields to other tasks before each batch.
pub(crate) fn read_in_order(schema: SchemaRef, batches: Vec<SpilledBatch>) -> SendableRecordBatchStream {
    let read = stream::iter(batches).then(|batch| async move {
        tokio::task::yield_now().await;
        batch.read()
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, read))
}

pub(crate) fn count_rows(batches: &[SpilledBatch]) -> usize {
    batches.iter().map(|batch| batch.rows).sum()
}
