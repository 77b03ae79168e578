//! COPY TO files: writes a statement's rows as one file, or as the files of a folder.
//!
//! One file is filled at a time. `upload` compresses it and sends it to storage while it is being filled.

mod upload;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use quire_copy::{Compression, CopyEncoder, CopyOptions, CopyPart, PartitionedRows};
use quire_error::{SqlError, sqlstate};
use quire_files::partition_folder;
use quire_types::FileError;
use quire_values::{Style, TimeContext};

use self::upload::{Completion, Upload};
use crate::address::Address;
use crate::errors::file_error;
use crate::lake::Lake;

/// The size at which a folder's next file begins. It gives the readers of a large result work to share, and few files to list.
const FILE_BYTES: u64 = 256 << 20;
/// The most files that storage may still be completing while the next one is filled. This hides the latency of many small files.
const COMPLETING_FILES_MAX: usize = 8;
/// The empty file that tells the readers of a folder that it is complete.
const SUCCESS: &str = "_SUCCESS";

/// The file or folder of a COPY TO, which did not exist when it was checked.
pub struct CopyTarget {
    lake: Arc<Lake>,
    location: String,
    /// The path of the file, or that of the folder with a slash at its end. It is empty for the location itself.
    path: String,
    options: CopyOptions,
}

impl CopyTarget {
    /// Checks that a COPY may write at an address. Fails with 42501 for a read-only location, and with 58P02 if a file is in the way.
    pub async fn check(lake: &Arc<Lake>, address: Address, options: CopyOptions) -> Result<CopyTarget, SqlError> {
        let Address { location, url, path, is_writable } = address;
        if !is_writable {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("location \"{location}\" is not writable")));
        }
        if path.contains(['*', '?', '[']) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "the address of COPY TO cannot contain *, ? or ["));
        }
        let target = CopyTarget { lake: lake.clone(), location, path, options };
        if !target.is_folder() && !target.options.partition_by.is_empty() {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "COPY PARTITION_BY needs a folder")
                .with_hint("End the address with a slash."));
        }
        let is_taken = match lake.client.list_files(&target.location, &target.path).await {
            Ok(files) => !files.is_empty(),
            Err(FileError::TooMany(_)) => true,
            Err(error) => return Err(file_error(error)),
        };
        if is_taken {
            let what = if target.is_folder() { "has files" } else { "exists" };
            return Err(SqlError::new(sqlstate::DUPLICATE_FILE, format!("\"{url}{}\" already {what}", target.path))
                .with_hint("COPY never replaces files. Write to another address."));
        }
        Ok(target)
    }

    fn is_folder(&self) -> bool {
        self.path.is_empty() || self.path.ends_with('/')
    }
}

/// Writes the files of one COPY TO. Dropping it abandons those that are not complete.
pub struct FileWriter {
    target: CopyTarget,
    /// The columns of the rows; once they are partitioned, those that stay in the files.
    schema: Schema,
    style: Style,
    time_context: TimeContext<'static>,
    /// Is told of the bytes and rows that have just been written.
    on_progress: Box<dyn Fn(u64, u64) + Send + Sync>,
    open: Option<OpenFile>,
    completing: VecDeque<Completion>,
    /// The number of files that have been begun in each folder.
    file_counts: HashMap<String, usize>,
    has_left_files: bool,
    row_count: u64,
}

struct OpenFile {
    encoder: CopyEncoder,
    upload: Upload,
}

impl FileWriter {
    pub fn new(
        target: CopyTarget,
        schema: Schema,
        style: Style,
        time_context: TimeContext<'static>,
        on_progress: Box<dyn Fn(u64, u64) + Send + Sync>,
    ) -> FileWriter {
        FileWriter {
            target,
            schema,
            style,
            time_context,
            on_progress,
            open: None,
            completing: VecDeque::new(),
            file_counts: HashMap::new(),
            has_left_files: false,
            row_count: 0,
        }
    }

    /// Whether a file may have become visible, so that the statement must not run again.
    pub fn has_left_files(&self) -> bool {
        self.has_left_files
    }

    /// Writes all rows, and returns their number when all files are complete.
    pub async fn write_all(&mut self, mut batches: BoxStream<'static, Result<RecordBatch, SqlError>>) -> Result<u64, SqlError> {
        let path = self.target.path.clone();
        if self.target.options.partition_by.is_empty() {
            while let Some(rows) = batches.try_next().await? {
                self.write_rows(&path, rows).await?;
            }
        } else {
            Box::pin(self.write_partitioned(batches)).await?;
        }
        if self.file_counts.is_empty() {
            self.open = Some(self.begin_file(&path).await?);
        }
        self.end_file().await?;
        while let Some(completion) = self.completing.pop_front() {
            completion.await?;
        }
        if self.target.is_folder() {
            let success = Upload::new(&self.target.lake, &self.target.location, format!("{path}{SUCCESS}"), Compression::None)?;
            success.finish().await?.await?;
        }
        Ok(self.row_count)
    }

    async fn write_partitioned(&mut self, mut batches: BoxStream<'static, Result<RecordBatch, SqlError>>) -> Result<(), SqlError> {
        let mut partitions = PartitionedRows::new(&self.schema, &self.target.options.partition_by)?;
        self.schema = self.schema.project(partitions.kept_columns()).map_err(|error| SqlError::internal(error.to_string()))?;
        // Columns that do not fit the options fail now, not after all rows.
        self.new_encoder()?;
        while let Some(rows) = batches.try_next().await? {
            partitions.push(&rows)?;
            if partitions.is_full() {
                self.write_partitions(&mut partitions).await?;
            }
        }
        self.write_partitions(&mut partitions).await
    }

    async fn write_partitions(&mut self, partitions: &mut PartitionedRows) -> Result<(), SqlError> {
        for partition in partitions.take()? {
            let mut folder = self.target.path.clone();
            for (key, value) in self.target.options.partition_by.iter().zip(&partition.values) {
                folder.push_str(&partition_folder(key, value.as_deref()));
                folder.push('/');
            }
            for piece in partition.pieces {
                let rows = partitions.read(piece)?;
                self.write_rows(&folder, rows).await?;
            }
            self.end_file().await?;
        }
        Ok(())
    }

    /// Adds rows to the open file. `path` is the folder of the next file, or the target's only file.
    async fn write_rows(&mut self, path: &str, mut rows: RecordBatch) -> Result<(), SqlError> {
        while rows.num_rows() > 0 {
            let mut open = match self.open.take() {
                Some(open) => open,
                None => self.begin_file(path).await?,
            };
            let part = open.encoder.encode(&rows)?;
            self.write_part(&mut open.upload, &part).await?;
            rows = rows.slice(part.rows, rows.num_rows() - part.rows);
            let is_full = self.target.is_folder() && open.upload.stored_bytes() >= FILE_BYTES;
            self.open = Some(open);
            if is_full {
                self.end_file().await?;
            }
        }
        Ok(())
    }

    async fn write_part(&mut self, upload: &mut Upload, part: &CopyPart) -> Result<(), SqlError> {
        upload.write(part).await?;
        self.row_count += part.rows as u64;
        (self.on_progress)(part.data_bytes as u64, part.rows as u64);
        Ok(())
    }

    fn new_encoder(&self) -> Result<CopyEncoder, SqlError> {
        CopyEncoder::new(self.target.options.clone(), &self.schema, self.style, self.time_context.clone())
    }

    async fn begin_file(&mut self, path: &str) -> Result<OpenFile, SqlError> {
        let count = self.file_counts.entry(path.to_string()).or_default();
        let path = if self.target.is_folder() { format!("{path}part-{count:05}.{}", self.target.options.extension()) } else { path.into() };
        *count += 1;
        let mut encoder = self.new_encoder()?;
        let mut upload = Upload::new(&self.target.lake, &self.target.location, path, self.target.options.file_compression())?;
        let header = encoder.header()?;
        self.write_part(&mut upload, &header).await?;
        Ok(OpenFile { encoder, upload })
    }

    /// Ends the open file, if there is one. Storage completes it in the background.
    async fn end_file(&mut self) -> Result<(), SqlError> {
        let Some(OpenFile { mut encoder, mut upload }) = self.open.take() else { return Ok(()) };
        let trailer = encoder.finish()?;
        self.write_part(&mut upload, &trailer).await?;
        self.has_left_files = true;
        let completion = upload.finish().await?;
        self.completing.push_back(completion);
        if self.completing.len() > COMPLETING_FILES_MAX
            && let Some(oldest) = self.completing.pop_front()
        {
            oldest.await?;
        }
        Ok(())
    }
}
