//! Encodes rows as a Parquet segment.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Field};
use bytes::Bytes;
use parking_lot::Mutex;
use quire_types::{
    ColumnId, PAGE_BYTES_MAX, ROW_GROUP_ROWS, ROW_ID_COLUMN, ROW_ID_FIELD, SegmentId, SegmentMeta, SqlType, TableDef, list_items,
    range_bytes,
};

use crate::assemble::write_file;
use crate::encode_column::{EncodedColumn, encode_column};
use crate::field_ids::{self, with_field_id};
use crate::filter::{EncodedFilter, is_dense};
use crate::run::{CodeRun, EncodedRun, KeyOrder, PlainRun, RUN_ROWS_MIN};
use crate::sort::{clustering, sorted_prefix};
use crate::strips::StripSize;
use crate::{KeySpan, SegmentError, interval, lists};

/// The Parquet metadata key that holds the segment's format version.
pub(crate) const FORMAT_KEY: &str = "quire.format";
/// The newest segment format version, which is also assumed for files without one.
pub(crate) const FORMAT: u32 = 1;
/// The number of row groups that a segment of a clustered table has at least, so that bounds also prune most of a small segment.
const CLUSTERED_GROUPS_MIN: usize = 8;
/// The size below which row groups are not divided for that purpose, since a scan has a cost for each.
const CLUSTERED_GROUP_ROWS_MIN: usize = 8192;

/// The options for encoding a segment.
#[derive(Clone, Copy, Debug, Default)]
pub struct EncodeOptions {
    /// Whether the rows' last column is [`ROW_ID_FIELD`] (Int64, the bits of the row id), for rows that got their ids before they were
    /// sorted.
    pub row_ids: bool,
    /// Whether the rows arrived in another order than that of the clustering key, so that other segments probably overlap this one.
    pub is_scattered: bool,
    /// The [`KeySpan::generation`] of a segment of a clustered table.
    pub generation: u32,
}

/// A segment, ready to upload.
#[derive(Clone, Debug)]
pub struct EncodedSegment<File = Bytes> {
    /// The Parquet file.
    pub bytes: File,
    /// The segment's manifest entry. The term and the row id base are filled in later.
    pub meta: SegmentMeta,
}

/// Encodes rows as a Parquet segment. The rows must have the table's schema and should be sorted by its clustering key; the file records by
/// which prefix of the key they are.
pub fn encode(table: &TableDef, rows: &RecordBatch, id: SegmentId, options: EncodeOptions) -> Result<EncodedSegment, SegmentError> {
    let encoder = Encoder::new(table, rows.clone(), options)?;
    encoder.encode_columns()?;
    encoder.finish(id)
}

/// A segment's rows, whose columns are loaded one at a time, so that they need not be in memory together.
pub struct LazyRows {
    pub count: usize,
    /// The [`logical_bytes`] of each column, or an estimate.
    pub bytes: Vec<usize>,
    /// Loads the column at a position. It may be called several times for one column.
    pub load: Box<dyn Fn(usize) -> Result<ArrayRef, SegmentError> + Send + Sync>,
}

/// The work on one index of a segment.
enum IndexWork {
    /// The encoder builds the index's run and its Bloom filter.
    Run(PlainRun),
    /// The run was built elsewhere, and the encoder builds its Bloom filter.
    FilterOfRun(EncodedRun),
    /// The rows are sorted in the index's order, and the encoder builds their Bloom filter.
    FilterOfOrder(PlainRun),
    /// The encoder builds the codes of a vector index.
    Codes(CodeRun),
}

/// Encodes a segment in steps, so that several threads can each encode some of its columns.
pub struct Encoder {
    pub(crate) table: TableDef,
    pub(crate) rows: LazyRows,
    pub(crate) options: EncodeOptions,
    pub(crate) columns: Vec<FileColumn>,
    pub(crate) group_rows: usize,
    /// The positions of the columns that no thread has started to encode. The widest is taken first, so that the threads end together.
    waiting: Mutex<Vec<usize>>,
    encoded: Mutex<Vec<Option<EncodedColumn>>>,
    /// The positions of the columns that the rows are sorted by.
    pub(crate) sorted_by: Vec<usize>,
    pub(crate) key_span: Option<KeySpan>,
    pub(crate) strip_size: StripSize,
    /// The work on indexes that no thread has started.
    waiting_indexes: Mutex<Vec<IndexWork>>,
    pub(crate) runs: Mutex<Vec<EncodedRun>>,
    pub(crate) filters: Mutex<Vec<EncodedFilter>>,
}

impl Encoder {
    /// Creates an encoder for rows that have the table's schema and are sorted by its clustering key.
    pub fn new(table: &TableDef, rows: RecordBatch, options: EncodeOptions) -> Result<Encoder, SegmentError> {
        let (count, bytes) = (rows.num_rows(), rows.columns().iter().map(logical_bytes).collect());
        Encoder::lazy(table, LazyRows { count, bytes, load: Box::new(move |at| Ok(rows.column(at).clone())) }, options)
    }

    /// Creates an encoder like [`Encoder::new`], which loads each column when it needs the column.
    pub fn lazy(table: &TableDef, rows: LazyRows, options: EncodeOptions) -> Result<Encoder, SegmentError> {
        let columns = file_columns(table, options);
        if columns.len() != rows.bytes.len() {
            return Err(SegmentError::Inconsistent(format!("{} columns given for {} of the table", rows.bytes.len(), columns.len())));
        }
        let mut waiting: Vec<usize> = (0..columns.len()).collect();
        waiting.sort_unstable_by_key(|position| rows.bytes[*position]);
        let mut sorted_by = clustering(table);
        let keys: Vec<ArrayRef> = sorted_by.iter().map(|at| (rows.load)(*at)).collect::<Result<_, _>>()?;
        let mut sorted_ids: Vec<ColumnId> = sorted_by.iter().map(|at| columns[*at].id).collect();
        let key_span = || KeySpan::of(&sorted_ids.iter().copied().zip(keys.iter().cloned()).collect::<Vec<_>>(), options.generation);
        let key_span = (table.is_clustered() && !keys.is_empty()).then(key_span).transpose()?;
        sorted_by.truncate(sorted_prefix(&keys)?);
        sorted_ids.truncate(sorted_by.len());
        let runs = PlainRun::wanted(table, rows.count as u64, &sorted_ids);
        let order = PlainRun::of_order(table, &sorted_ids).filter(|_| rows.count as u64 >= RUN_ROWS_MIN);
        let codes = CodeRun::wanted(table, rows.count as u64).into_iter();
        Ok(Encoder {
            table: table.clone(),
            group_rows: row_group_rows(table, &rows),
            strip_size: StripSize::of(rows.count, runs.len()),
            encoded: Mutex::new(columns.iter().map(|_| None).collect()),
            waiting: Mutex::new(waiting),
            waiting_indexes: Mutex::new(
                order
                    .map(IndexWork::FilterOfOrder)
                    .into_iter()
                    .chain(runs.into_iter().map(IndexWork::Run))
                    .chain(codes.map(IndexWork::Codes))
                    .collect(),
            ),
            runs: Mutex::default(),
            filters: Mutex::default(),
            rows,
            options,
            columns,
            sorted_by,
            key_span,
        })
    }

    /// Adds prebuilt index runs (each index's sorted keys) to the segment, beside those over bare columns that the encoder builds.
    pub fn with_runs(mut self, runs: Vec<EncodedRun>) -> Encoder {
        if !runs.is_empty() {
            self.strip_size = StripSize::of(self.rows.count, runs.len());
        }
        self.waiting_indexes.get_mut().extend(runs.iter().cloned().map(IndexWork::FilterOfRun));
        Encoder { runs: Mutex::new(runs), ..self }
    }

    /// Encodes a segment's index data and columns until none is left. Any number of threads may call this at once.
    pub fn encode_columns(&self) -> Result<(), SegmentError> {
        let next_index = || self.waiting_indexes.lock().pop();
        while let Some(work) = next_index() {
            let filter = self.encode_index(work)?;
            self.filters.lock().extend(filter);
        }
        let next = || self.waiting.lock().pop();
        while let Some(position) = next() {
            let encoded = encode_column(&self.columns[position], &(self.rows.load)(position)?, self.group_rows, self.strip_size)?;
            self.encoded.lock()[position] = Some(encoded);
        }
        Ok(())
    }

    /// Builds an index's run if it needs one, and returns its Bloom filter unless bounds prune as well.
    fn encode_index(&self, work: IndexWork) -> Result<Option<EncodedFilter>, SegmentError> {
        // A dense first part leaves nothing to a filter, except to check whole keys that are unique.
        let checks_whole_keys = |index: &PlainRun| index.columns.len() > 1 && index.is_unique(&self.table);
        match work {
            IndexWork::FilterOfRun(run) => EncodedFilter::of_run(&run, None),
            IndexWork::Codes(codes) => {
                let run = codes.encode(&self.column(codes.index.column)?)?;
                self.runs.lock().push(run);
                Ok(None)
            }
            IndexWork::FilterOfOrder(order) => {
                let parts = self.key_columns(&order)?;
                let is_useful = !is_dense(&parts[0].0) || self.options.is_scattered && checks_whole_keys(&order);
                is_useful.then(|| EncodedFilter::of_sorted(order.id, &parts)).transpose()
            }
            IndexWork::Run(index) => {
                let parts = self.key_columns(&index)?;
                let run = index.encode_parts(&parts)?;
                self.runs.lock().push(run.clone());
                let is_useful = !is_dense(&parts[0].0) || checks_whole_keys(&index);
                if is_useful { EncodedFilter::of_run(&run, parts.first().filter(|_| parts.len() > 1)) } else { Ok(None) }
            }
        }
    }

    fn key_columns(&self, index: &PlainRun) -> Result<Vec<(ArrayRef, KeyOrder)>, SegmentError> {
        index.columns.iter().map(|(column, order)| Ok((self.column(column.id)?, *order))).collect()
    }

    fn column(&self, id: ColumnId) -> Result<ArrayRef, SegmentError> {
        (self.rows.load)(self.columns.iter().position(|column| column.id == id).expect("an index has columns of its table"))
    }

    /// Assembles the segment file. All calls of [`Encoder::encode_columns`] must have returned.
    pub fn finish(&self, id: SegmentId) -> Result<EncodedSegment, SegmentError> {
        let EncodedSegment { bytes: parts, meta } = self.finish_in_parts(id)?;
        if let [whole] = parts.as_slice() {
            return Ok(EncodedSegment { bytes: whole.clone(), meta });
        }
        // Each part is freed as soon as it is copied.
        let mut file = Vec::with_capacity(meta.bytes as usize);
        parts.into_iter().for_each(|part| file.extend_from_slice(&part));
        Ok(EncodedSegment { bytes: file.into(), meta })
    }

    /// Assembles the segment file as consecutive parts, which avoids copying the index data that may be half of the file.
    pub fn finish_in_parts(&self, id: SegmentId) -> Result<EncodedSegment<Vec<Bytes>>, SegmentError> {
        let encoded: Option<Vec<EncodedColumn>> = self.encoded.lock().iter_mut().map(Option::take).collect();
        write_file(self, encoded.ok_or_else(|| SegmentError::Inconsistent("a column is not encoded".into()))?, id)
    }
}

#[derive(Clone)]
pub(crate) struct FileColumn {
    pub(crate) id: ColumnId,
    pub(crate) name: String,
    pub(crate) ty: SqlType,
}

impl FileColumn {
    /// Checks that values have the column's type in the file.
    pub(crate) fn check(&self, values: &ArrayRef) -> Result<(), SegmentError> {
        match values.data_type() == self.field().data_type() {
            true => Ok(()),
            false => Err(SegmentError::Inconsistent(format!("values of {} are given for column {}", values.data_type(), self.name))),
        }
    }

    pub(crate) fn field(&self) -> Field {
        let data_type = match self.ty {
            SqlType::Array(element) => {
                let element = Field::new(lists::LEAF[1], file_type(element.ty()), true);
                DataType::List(Arc::new(with_field_id(element, field_ids::of_element(self.id))))
            }
            ty => file_type(ty),
        };
        with_field_id(Field::new(&self.name, data_type, true), field_ids::of_column(self.id))
    }
}

/// Returns the Arrow type in which a non-array SQL type is written to Parquet.
fn file_type(ty: SqlType) -> DataType {
    match ty {
        SqlType::Interval => DataType::FixedSizeBinary(interval::BYTES),
        SqlType::Range(_) | SqlType::Multirange(_) => DataType::LargeBinary,
        ty => ty.arrow(),
    }
}

fn file_columns(table: &TableDef, options: EncodeOptions) -> Vec<FileColumn> {
    let columns = table.columns.iter().map(|c| FileColumn { id: c.id, name: c.name.clone(), ty: c.ty });
    let hidden = options.row_ids.then(|| FileColumn { id: ROW_ID_COLUMN, name: ROW_ID_FIELD.to_string(), ty: SqlType::Int8 });
    columns.chain(hidden).collect()
}

/// Returns the number of rows per row group: the full size, unless the widest column's page would be too large or the table is
/// clustered.
fn row_group_rows(table: &TableDef, rows: &LazyRows) -> usize {
    let per_row = rows.bytes.iter().copied().max().unwrap_or(0).div_ceil(rows.count.max(1)).max(1);
    let clustered = table.is_clustered().then(|| rows.count.div_ceil(CLUSTERED_GROUPS_MIN).max(CLUSTERED_GROUP_ROWS_MIN));
    (PAGE_BYTES_MAX / per_row).clamp(1, ROW_GROUP_ROWS).min(clustered.unwrap_or(usize::MAX))
}

/// Returns the size of an array's values, regardless of the buffers that hold them.
pub fn logical_bytes(array: &ArrayRef) -> usize {
    match array.data_type() {
        DataType::List(_) => logical_bytes(&list_items(array.as_list())) + 4 * array.len(),
        DataType::Utf8View => array.as_string_view().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::BinaryView => array.as_binary_view().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::FixedSizeBinary(width) => *width as usize * array.len(),
        DataType::LargeBinary => array.as_binary::<i64>().iter().flatten().map(|v| v.len() + 4).sum(),
        DataType::Struct(_) => range_bytes(array).iter().flatten().flatten().map(|v| v.len() + 4).sum(),
        other => other.primitive_width().unwrap_or(16) * array.len(),
    }
}
