//! A window's spill files. Each batch is an Arrow IPC stream of its own, so that frames can read the batches in any order.
//!
//! The files come from DataFusion's disk manager, which enforces the limits of temporary files. A file is removed with its last batch.

use std::fs::File;
use std::io::{BufReader, Seek, SeekFrom, Write};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::{DiskManager, SpillFile, SpillWriter};
use datafusion::physical_plan::metrics::SpillMetrics;
use quire_types::compact;

use crate::sort::check_cancelled;

/// The size at which a window's spill file is closed. A moving frame then frees disk space as it goes, and 100 GiB need only 400 open
/// files.
const FILE_BYTES: u64 = 256 << 20;

pub(super) struct Spill {
    disk: Arc<DiskManager>,
    metrics: SpillMetrics,
    open: Option<OpenFile>,
}

struct OpenFile {
    file: Arc<dyn SpillFile>,
    writer: Box<dyn SpillWriter>,
    length: u64,
}

pub(super) struct SpilledBatch {
    file: Arc<dyn SpillFile>,
    offset: u64,
}

impl Spill {
    pub(super) fn new(disk: Arc<DiskManager>, metrics: SpillMetrics) -> Spill {
        Spill { disk, metrics, open: None }
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<SpilledBatch> {
        check_cancelled()?;
        let mut encoder = StreamWriter::try_new(vec![], batch.schema_ref())?;
        encoder.write(&compact(batch)?)?;
        let bytes = encoder.into_inner()?;
        let mut open = match self.open.take() {
            Some(open) => open,
            None => {
                let file = self.disk.create_tmp_file("the rows of a window")?;
                self.metrics.spill_file_count.add(1);
                OpenFile { writer: file.open_writer()?, file, length: 0 }
            }
        };
        open.writer.write_all(&bytes)?;
        open.writer.flush()?;
        self.metrics.spilled_bytes.add(bytes.len());
        self.metrics.spilled_rows.add(batch.num_rows());
        let spilled = SpilledBatch { file: open.file.clone(), offset: open.length };
        open.length += bytes.len() as u64;
        if open.length < FILE_BYTES {
            self.open = Some(open);
        } else {
            open.writer.finish()?;
        }
        Ok(spilled)
    }
}

impl SpilledBatch {
    pub(super) fn read(&self) -> Result<RecordBatch> {
        check_cancelled()?;
        let mut file = File::open(self.file.path().ok_or_else(|| internal_datafusion_err!("a spill file has no path"))?)?;
        file.seek(SeekFrom::Start(self.offset))?;
        let batch = StreamReader::try_new(BufReader::new(file), None)?.next().transpose()?;
        batch.ok_or_else(|| internal_datafusion_err!("a spill file lacks a batch"))
    }
}
