//! Text files as a table of DataFusion. Each partition streams a share of the files, and reads no further than its consumer asks.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use bytes::Bytes;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::source_as_provider;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, TableScan, TableType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use quire_error::SqlError;
use quire_types::FileInfo;

use crate::Lake;
use crate::text_files::rows::{FileRows, Layout};

/// The most partitions of a scan. Each holds some megabytes for each of its open files, which the memory pool does not count.
const PARTITIONS_MAX: usize = 16;
/// How many of a partition's files are asked for their first piece at once, so that small files do not each cost a round trip.
const OPENED_FILES_MAX: usize = 3;

type Batches = BoxStream<'static, Result<RecordBatch, SqlError>>;

/// Whether a scan reads CSV or JSON files, which only the session's node can do.
pub fn is_text_scan(scan: &TableScan) -> bool {
    source_as_provider(&scan.source).is_ok_and(|provider| provider.downcast_ref::<TextFiles>().is_some())
}

#[derive(Clone)]
pub(super) struct TextFiles {
    lake: Arc<Lake>,
    location: Arc<str>,
    files: Arc<[FileInfo]>,
    layout: Arc<Layout>,
    schema: SchemaRef,
}

impl TextFiles {
    pub(super) fn new(lake: Arc<Lake>, location: &str, files: Vec<FileInfo>, layout: Layout) -> TextFiles {
        TextFiles { lake, location: location.into(), files: files.into(), schema: layout.schema(), layout: Arc::new(layout) }
    }
}

impl fmt::Debug for TextFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} text files of {}", self.files.len(), self.location)
    }
}

#[async_trait]
impl TableProvider for TextFiles {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let read: Arc<[usize]> = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect()).into();
        let schema = Arc::new(self.schema.project(&read)?);
        let count = state.config().target_partitions().min(self.files.len()).clamp(1, PARTITIONS_MAX);
        let mut partitions: Vec<Arc<dyn PartitionStream>> = vec![];
        for first in 0..count {
            partitions.push(Arc::new(Share { table: self.clone(), first, step: count, read: read.clone(), schema: schema.clone() }));
        }
        Ok(Arc::new(StreamingTableExec::try_new(schema, partitions, None, None, false, limit)?))
    }
}

/// The files of one partition: from the one at `first` on, every `step`th.
#[derive(Clone, Debug)]
struct Share {
    table: TextFiles,
    first: usize,
    step: usize,
    /// The positions of the columns that the query reads, of which `schema` consists.
    read: Arc<[usize]>,
    schema: SchemaRef,
}

impl Share {
    /// Waits for a file's first piece, and returns the file's batches.
    fn open(&self, position: usize) -> BoxFuture<'static, Result<Batches, SqlError>> {
        let file = &self.table.files[position];
        let rows = FileRows::new(self.table.layout.clone(), &file.path, &self.read, self.schema.clone()).map(Box::new);
        let mut pieces = self.table.lake.file_bytes(&self.table.location, file);
        async move {
            let mut rows = rows?;
            let first = pieces.next().await.transpose()?;
            rows.push(first.as_deref())?;
            Ok(stream::try_unfold(OpenFile { rows, pieces }, OpenFile::next_batch).boxed())
        }
        .boxed()
    }
}

impl PartitionStream for Share {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let share = self.clone();
        let positions = (self.first..self.table.files.len()).step_by(self.step);
        let batches = stream::iter(positions).map(move |position| share.open(position)).buffered(OPENED_FILES_MAX).try_flatten();
        let batches = batches.map_err(|error: SqlError| DataFusionError::External(Box::new(error)));
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), batches))
    }
}

struct OpenFile {
    rows: Box<FileRows>,
    pieces: BoxStream<'static, Result<Bytes, SqlError>>,
}

impl OpenFile {
    async fn next_batch(mut self) -> Result<Option<(RecordBatch, OpenFile)>, SqlError> {
        loop {
            if let Some(batch) = self.rows.next_batch()? {
                return Ok(Some((batch, self)));
            }
            if self.rows.is_complete() {
                return Ok(None);
            }
            let piece = self.pieces.next().await.transpose()?;
            self.rows.push(piece.as_deref())?;
        }
    }
}
