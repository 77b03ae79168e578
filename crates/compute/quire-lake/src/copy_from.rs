//! COPY FROM files: decodes them one after the other into batches for one table.
//!
//! `loaded_files` decides which files are new, for the option SKIP_LOADED.

mod loaded_files;

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use bytes::Bytes;
use quire_copy::{CopyDecoder, CopyFormat, CopyOptions, FirstRow};
use quire_error::SqlError;
use quire_files::partition_keys;
use quire_kit::cancel;
use quire_syntax::statements::copy::CopyStatement;
use quire_types::{ColumnDef, FileInfo, TableDef};
use quire_values::{ColumnBuilder, TimeContext, with_digits};

pub use self::loaded_files::{LoadedFiles, OwnStatement};
use crate::address::Address;
use crate::errors::{FILES_MAX, no_match, too_many_files};
use crate::file_bytes::{Content, StoredPieces};
use crate::lake::Lake;

/// The requests to storage that run at once, for 1 MiB or one small file each. At 20 ms each they bring 1,600 files a second.
const READS_AHEAD: usize = 32;
/// The bytes that are decoded between two checks for a full batch. A few bytes may stand for a wide row.
const DECODED_BYTES: usize = 32 << 10;

/// What a COPY FROM reads, and for which columns.
pub struct CopySource {
    pub statement: CopyStatement,
    pub client_encoding: Option<String>,
    pub time_context: TimeContext<'static>,
    pub table: Arc<TableDef>,
    /// The table positions of the columns that the statement copies.
    pub targets: Vec<usize>,
    pub address: Address,
    /// The files, in the order of their paths.
    pub files: Vec<FileInfo>,
}

impl CopySource {
    /// Fails with 58P01 if there is no file, and with 54000 if there are too many.
    pub fn check_file_count(&self) -> Result<(), SqlError> {
        match self.files.len() {
            0 => Err(no_match(&self.address.location, &self.address.path)),
            1..=FILES_MAX => Ok(()),
            _ => Err(too_many_files().with_hint("Load the files in several statements, each with a narrower path.")),
        }
    }

    /// Returns the names of the columns that the `key=value` folders of any file can fill.
    pub fn folder_columns(&self) -> HashSet<&str> {
        let values = self.files.iter().flat_map(|file| self.folder_values(file));
        values.map(|(position, _)| self.table.columns[position].name.as_str()).collect()
    }

    /// Returns the table positions and the texts of the values in a file's folders. Of two folders with one key, the inner one counts.
    fn folder_values(&self, file: &FileInfo) -> Vec<(usize, Option<String>)> {
        let mut values: Vec<(usize, Option<String>)> = vec![];
        for (key, value) in partition_keys(&file.path) {
            let position = self.table.column_index(&key).or_else(|| self.table.column_index(&key.to_lowercase()));
            if let Some(position) = position.filter(|position| self.targets.contains(position) || is_plain(&self.table.columns[*position]))
            {
                values.retain(|(earlier, _)| *earlier != position);
                values.push((position, value));
            }
        }
        values
    }
}

fn is_plain(column: &ColumnDef) -> bool {
    column.generated.is_none() && !column.is_virtual
}

/// Consecutive rows of one file.
pub struct FileBatch {
    /// The table positions of the batch's columns.
    pub targets: Vec<usize>,
    pub rows: RecordBatch,
    /// The row and the column of each field that asks for its column's default.
    pub defaults: Vec<(usize, usize)>,
    /// The number of stored bytes that have been read since the last batch.
    pub stored_bytes: u64,
}

/// The rows of all files of a COPY FROM.
pub struct FileRows {
    lake: Arc<Lake>,
    source: CopySource,
    stored: StoredPieces,
    /// The position of the current file in the source's list.
    position: usize,
    open: Option<OpenFile>,
    skipped_rows: u64,
    notices: Vec<String>,
}

struct OpenFile {
    content: Content,
    /// What the content's `unread_bytes` was at the last batch.
    unread_bytes: u64,
    /// Bytes of the content that have not been decoded.
    piece: Bytes,
    decoder: CopyDecoder,
    stage: Stage,
    /// The table positions of the decoded columns, and then of the `constants`.
    targets: Vec<usize>,
    /// The values of the file's folders, each as an array of one row.
    constants: Vec<ArrayRef>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Reading,
    /// The decoder has all bytes, and may have more rows.
    Draining,
    Done,
}

impl FileRows {
    pub fn new(lake: &Arc<Lake>, source: CopySource) -> FileRows {
        let stored = lake.stored_pieces(&source.address.location, source.files.clone(), READS_AHEAD);
        FileRows { lake: lake.clone(), source, stored, position: 0, open: None, skipped_rows: 0, notices: vec![] }
    }

    /// Returns the next batch, which may be empty, or `None` after the last file.
    pub async fn next_batch(&mut self) -> Result<Option<FileBatch>, SqlError> {
        if let Some(ended) = self.open.take_if(|open| open.stage == Stage::Done) {
            self.skipped_rows = ended.decoder.skipped_rows();
            self.position += 1;
        }
        let Some(file) = self.source.files.get(self.position).cloned() else { return Ok(None) };
        let mut open = match self.open.take() {
            Some(open) => open,
            None => Box::pin(self.open_file(&file)).await?,
        };
        let batch = match open.next_rows(&mut self.stored).await {
            Ok(rows) => open.batch_of(rows, &self.source.table).map_err(arrow_error),
            Err(error) => Err(error.on_table(&self.source.table)),
        };
        let url = &self.source.address.url;
        self.notices.extend(open.decoder.take_notices().into_iter().map(|notice| format!("{notice} in file \"{url}{}\"", file.path)));
        self.open = Some(open);
        batch.map(Some)
    }

    /// Takes the texts of the notices about skipped rows.
    pub fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    /// Adds the current file to an error of reading it, or of writing its last batch.
    pub fn with_file_name(&self, error: SqlError) -> SqlError {
        match self.source.files.get(self.position) {
            Some(file) => error.with_context(format!("while reading file \"{}{}\"", self.source.address.url, file.path)),
            None => error,
        }
    }

    /// Reads the beginning of a file, and decides which columns come from the file and which from its folders.
    async fn open_file(&mut self, file: &FileInfo) -> Result<OpenFile, SqlError> {
        let mut content = Content::of(file);
        let piece = content.next(&mut self.stored).await?.unwrap_or_default();
        let source = &self.source;
        let columns = &source.table.columns;
        let options = CopyOptions::of_statement(&source.statement, &file.path, source.client_encoding.as_deref())?;
        let mut values = source.folder_values(file);
        if values.iter().any(|(position, _)| source.targets.contains(position)) {
            let first = if options.format == CopyFormat::Parquet {
                let footer = self.lake.footer(&source.address.location, file).await?;
                FirstRow { names: footer.columns.iter().map(|column| column.name.clone()).collect(), field_count: None }
            } else {
                FirstRow::read(&options, &piece)?
            };
            values
                .retain(|(position, _)| !source.targets.contains(position) || !first.has_column(&columns[*position], source.targets.len()));
        }
        let mut targets = source.targets.clone();
        targets.retain(|target| values.iter().all(|(position, _)| position != target));
        let decoded = targets.iter().map(|target| columns[*target].clone()).collect();
        let mut decoder = CopyDecoder::new(options, source.table.name.clone(), decoded, source.time_context.clone())?;
        decoder.set_skipped_earlier(self.skipped_rows);
        let mut constants = vec![];
        for (position, text) in values {
            let located =
                |error: SqlError| error.with_context(format!("COPY {}, folder of column {}", source.table.name, columns[position].name));
            constants.push(parse_constant(text.as_deref(), &columns[position], &source.time_context).map_err(located)?);
            targets.push(position);
        }
        Ok(OpenFile { content, unread_bytes: file.bytes, piece, decoder, stage: Stage::Reading, targets, constants })
    }
}

impl OpenFile {
    async fn next_rows(&mut self, stored: &mut StoredPieces) -> Result<RecordBatch, SqlError> {
        while self.stage == Stage::Reading {
            cancel::check()?;
            if !self.piece.is_empty() {
                let length = self.piece.len().min(DECODED_BYTES);
                self.decoder.push(&self.piece.split_to(length))?;
                if self.decoder.has_batch() {
                    return Ok(self.decoder.take_and_reserve());
                }
            } else if let Some(piece) = self.content.next(stored).await? {
                self.piece = piece;
                // A small compressed file can keep this loop busy for long, and the statement's timeout needs its turn.
                tokio::task::yield_now().await;
            } else {
                self.decoder.finish()?;
                self.stage = Stage::Draining;
            }
        }
        cancel::check()?;
        if let Some(rows) = self.decoder.next_of_file()? {
            return Ok(rows);
        }
        self.stage = Stage::Done;
        Ok(self.decoder.take())
    }

    /// Adds the values of the folders to the rows that the decoder has just given.
    fn batch_of(&mut self, rows: RecordBatch, table: &TableDef) -> Result<FileBatch, ArrowError> {
        let (_, mut columns, count) = rows.into_parts();
        if self.stage == Stage::Done {
            // A statement that keeps its rows must not keep the spare room of each small file.
            columns.iter_mut().for_each(Array::shrink_to_fit);
        }
        for constant in &self.constants {
            columns.push(take(constant.as_ref(), &UInt32Array::from_value(0, count), None)?);
        }
        let fields = self.targets.iter().map(|target| &table.columns[*target]).map(|column| column.ty.field(&column.name, true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let rows = RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(count)))?;
        let stored_bytes = std::mem::replace(&mut self.unread_bytes, self.content.unread_bytes) - self.content.unread_bytes;
        Ok(FileBatch { targets: self.targets.clone(), rows, defaults: self.decoder.take_defaults(), stored_bytes })
    }
}

/// Parses the value of a folder as a field of its column, into an array of one row.
fn parse_constant(text: Option<&str>, column: &ColumnDef, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    let mut builder = ColumnBuilder::for_rows(column.ty, 1);
    match text {
        Some(text) => builder.append_text(text, time_context)?,
        None => builder.append_null(),
    }
    Ok(match column.digits {
        Some(digits) => with_digits(builder.finish(), column.ty, digits),
        None => builder.finish(),
    })
}

fn arrow_error(error: ArrowError) -> SqlError {
    SqlError::internal(format!("cannot build the rows of COPY: {error}"))
}
