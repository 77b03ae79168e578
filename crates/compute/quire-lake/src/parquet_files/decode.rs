//! In a child process: decodes rows of a chunk, converts them to their column's type, and packs them.
//!
//! Integers, dates, decimals and repetitive texts that need no conversion are decoded directly to their packed form. All other values pass
//! through the Parquet library and the conversions of COPY, which also find every error.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, RecordBatch, StringViewArray};
use arrow::buffer::Buffer;
use arrow::compute::concat;
use arrow::datatypes::{DataType, FieldRef, Schema, UInt8Type, UInt16Type};
use bytes::Bytes;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::basic::CompressionCodec;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use quire_copy::assigned;
use quire_files::footers::{LosslessFooter, with_row_count};
use quire_segment::{ForeignChunk, narrow_width, pack, repeat_enough, unpack};
use quire_types::{ColumnDef, ColumnId, Datum, SqlType, bytes_of, compact};
use quire_values::TimeContext;
use serde::{Deserialize, Serialize};

use super::arrays::to_parts;
use super::blocks::Blocks;
use super::bounds::ORDINARY_DAYS;
use super::footer::{FileFooter, Leaf};
use crate::readers::{JobError, MESSAGE_BYTES_MAX, Pull};

/// The most rows that the library decodes at a time, and (below) their approximate size. They are converted within a processor's cache.
const BATCH_ROWS: u64 = 8192;
const BATCH_BYTES: u64 = 8 << 20;
/// The most digits of a decimal that 64 bits always hold.
const NARROW_DIGITS_MAX: u8 = 18;

/// All that a child needs to know about the rows that it is to decode.
#[derive(Serialize, Deserialize)]
pub(super) struct ChunkRequest {
    /// A footer with the column's schema.
    schema: Bytes,
    leaves: Vec<Leaf>,
    group_rows: u64,
    uncompressed_bytes: u64,
    /// The bytes in which the chunk's numbers fit if its bounds are true.
    width: Option<usize>,
    first_row: usize,
    /// The number of rows of each page.
    lengths: Vec<usize>,
    name: String,
    ty: SqlType,
    digits: Option<u8>,
}

impl ChunkRequest {
    /// In the node: returns the serialized request for adjacent slices of a chunk.
    pub(super) fn of(
        footer: &FileFooter,
        row_group: usize,
        column: usize,
        slices: &[Range<u64>],
        to: &ColumnDef,
    ) -> Result<Vec<u8>, JobError> {
        let group = &footer.row_groups[row_group];
        let chunk = &group.chunks[column];
        assert!(slices.windows(2).all(|pair| pair[0].end == pair[1].start), "slices are adjacent");
        assert!(slices.iter().all(|slice| !slice.is_empty() && slice.end <= group.rows), "slices have rows of the row group");
        let number = |bound: &Option<Datum>| match bound {
            Some(Datum::Int(number)) => Some(*number),
            Some(Datum::Decimal(number)) => i64::try_from(*number).ok(),
            _ => None,
        };
        let request = ChunkRequest {
            schema: footer.columns[column].schema.clone().map_err(JobError::Damaged)?,
            leaves: chunk.leaves.to_vec(),
            group_rows: group.rows,
            uncompressed_bytes: chunk.uncompressed_bytes,
            width: number(&chunk.bounds.0).zip(number(&chunk.bounds.1)).map(|(min, max)| narrow_width(min, max)),
            first_row: slices.first().map_or(0, |slice| slice.start as usize),
            lengths: slices.iter().map(|slice| (slice.end - slice.start) as usize).collect(),
            name: to.name.clone(),
            ty: to.ty,
            digits: to.digits,
        };
        rmp_serde::to_vec(&request).map_err(JobError::damaged)
    }

    fn rows(&self) -> Range<usize> {
        self.first_row..self.first_row + self.lengths.iter().sum::<usize>()
    }
}

/// Decodes the rows that a serialized [`ChunkRequest`] names, and returns the parts of their pages. `first_block` begins the chunk.
pub(crate) fn decode_chunk(request: &[u8], first_block: Bytes, pull: Pull) -> Result<Vec<Buffer>, JobError> {
    let request: ChunkRequest = rmp_serde::from_slice(request).map_err(JobError::damaged)?;
    let decoder = ChunkDecoder::new(request, first_block, pull).map_err(JobError::damaged)?;
    let pages = match decoder.packed_directly()? {
        Some(rows) => decoder.cut_into_pages(&rows)?,
        None => decoder.pages_by_library()?,
    };
    to_parts(&pages, &decoder.to.ty.arrow())
}

struct ChunkDecoder {
    request: ChunkRequest,
    /// The footer of a file that has only this chunk.
    metadata: Arc<ParquetMetaData>,
    field: FieldRef,
    blocks: Blocks,
    to: ColumnDef,
}

impl ChunkDecoder {
    fn new(request: ChunkRequest, first_block: Bytes, pull: Pull) -> Result<ChunkDecoder, ParquetError> {
        let unfit = || ParquetError::General("a column chunk does not fit the schema".into());
        let LosslessFooter { metadata, mut columns } = LosslessFooter::decode(&request.schema)?;
        let schema = metadata.file_metadata().schema_descr_ptr();
        let mut chunks = vec![];
        for (column, leaf) in schema.columns().iter().zip(&request.leaves) {
            let codec = CompressionCodec::VARIANTS.iter().find(|codec| **codec as u8 == leaf.codec).ok_or_else(unfit)?;
            let chunk = ColumnChunkMetaData::builder(column.clone()).set_compression_codec(*codec);
            // The library finds a dictionary page by its header.
            let chunk = chunk.set_data_page_offset(leaf.range.start as i64);
            chunks.push(chunk.set_total_compressed_size((leaf.range.end - leaf.range.start) as i64).build()?);
        }
        let rows = request.group_rows as i64;
        let group = RowGroupMetaData::builder(schema).set_num_rows(rows).set_column_metadata(chunks).build()?;
        Ok(ChunkDecoder {
            metadata: Arc::new(with_row_count(metadata.into_builder().add_row_group(group).build(), rows)),
            field: columns.pop().ok_or_else(unfit)?.field,
            blocks: Blocks::new(request.leaves.iter().map(|leaf| leaf.range.clone()), first_block, pull),
            to: ColumnDef { digits: request.digits, ..ColumnDef::new(ColumnId(1), request.name.as_str(), request.ty) },
            request,
        })
    }

    /// Decodes all wanted rows to one packed array. Returns `None` if that takes the library.
    fn packed_directly(&self) -> Result<Option<ArrayRef>, JobError> {
        let allowed = unchanged_numbers(self.field.data_type(), self.to.ty);
        let are_texts = *self.field.data_type() == DataType::Utf8View && self.to.ty.arrow() == DataType::Utf8View;
        if allowed.is_none() && !are_texts {
            return Ok(None);
        }
        let stored = self.metadata.row_group(0).column(0);
        let pages = SerializedPageReader::new(Arc::new(self.blocks.clone()), stored, self.request.group_rows as usize, None);
        let mut pages = pages.map_err(JobError::damaged)?;
        let chunk = ForeignChunk { pages: &mut pages, column: stored.column_descr(), rows: self.request.rows() };
        let Some(allowed) = allowed else {
            let page_rows = self.request.lengths.iter().copied().max().unwrap_or(0);
            return Ok(chunk.texts(page_rows).map_err(JobError::damaged)?.and_then(|(codes, entries)| self.coded_texts(&codes, entries)));
        };
        let widest = narrow_width(*allowed.start(), *allowed.end());
        let numbers = chunk.numbers(self.request.width.map_or(widest, |width| width.min(widest)), allowed).map_err(JobError::damaged)?;
        Ok(if self.request.width.is_some() { numbers } else { numbers.map(pack) })
    }

    /// Converts the entries of a dictionary. Returns `None` if one does not convert, which is an error only if a row has it.
    fn coded_texts(&self, codes: &ArrayRef, entries: StringViewArray) -> Option<ArrayRef> {
        let entries: ArrayRef = Arc::new(entries);
        let entries = assigned(&entries, &self.to, &TimeContext::unknown()).ok()?;
        let coded: ArrayRef = match codes.as_primitive_opt::<UInt8Type>() {
            Some(codes) => Arc::new(DictionaryArray::try_new(codes.clone(), entries).ok()?),
            None => Arc::new(DictionaryArray::try_new(codes.as_primitive::<UInt16Type>().clone(), entries).ok()?),
        };
        Some(coded)
    }

    fn cut_into_pages(&self, rows: &ArrayRef) -> Result<Vec<ArrayRef>, JobError> {
        let mut pages = vec![];
        let mut first = 0;
        for length in &self.request.lengths {
            let page = rows.slice(first, *length);
            first += length;
            // A row group's last page may be too short for the dictionary.
            let is_short = page.as_any_dictionary_opt().is_some_and(|coded| !repeat_enough(coded.values().len(), *length));
            pages.push(if is_short { unpack(&page, &DataType::Utf8View).map_err(JobError::damaged)? } else { page });
        }
        Ok(pages)
    }

    fn pages_by_library(&self) -> Result<Vec<ArrayRef>, JobError> {
        let mut batches = self.batches().map_err(JobError::damaged)?;
        let mut pages = vec![];
        let mut bytes = 0;
        // The converted rows that no page has yet.
        let mut left: Option<ArrayRef> = None;
        for length in &self.request.lengths {
            let mut parts = vec![];
            let mut lacking = *length;
            while lacking > 0 {
                let values = left.take().map_or_else(|| self.next_values(&mut batches), Ok)?;
                let part = values.slice(0, lacking.min(values.len()));
                left = (part.len() < values.len()).then(|| values.slice(part.len(), values.len() - part.len()));
                lacking -= part.len();
                bytes += bytes_of(&part);
                if bytes > MESSAGE_BYTES_MAX {
                    return Err(JobError::TooLarge);
                }
                parts.push(part);
            }
            pages.push(packed_page(&parts).map_err(JobError::damaged)?);
        }
        Ok(pages)
    }

    fn batches(&self) -> Result<ParquetRecordBatchReader, ParquetError> {
        let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(vec![self.field.clone()])));
        let metadata = ArrowReaderMetadata::try_new(self.metadata.clone(), options)?;
        let row_bytes = (self.request.uncompressed_bytes / self.request.group_rows).max(1);
        let rows = self.request.rows();
        ParquetRecordBatchReaderBuilder::new_with_metadata(self.blocks.clone(), metadata)
            .with_batch_size((BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS) as usize)
            .with_offset(rows.start)
            .with_limit(rows.len())
            .build()
    }

    /// Decodes and converts the next batch.
    fn next_values(&self, batches: &mut ParquetRecordBatchReader) -> Result<ArrayRef, JobError> {
        let batch = batches.next().ok_or_else(|| JobError::damaged("its pages have fewer rows than its row group counts"))?;
        assigned(batch.map_err(JobError::damaged)?.column(0), &self.to, &TimeContext::unknown()).map_err(JobError::damaged)
    }
}

/// Joins converted values to a packed page that has only its own bytes, and no whole pages of the file.
fn packed_page(parts: &[ArrayRef]) -> Result<ArrayRef, arrow::error::ArrowError> {
    let page = pack(concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<&dyn Array>>())?);
    Ok(compact(&RecordBatch::try_from_iter_with_nullable([("", page, true)])?)?.column(0).clone())
}

/// Returns the stored numbers of the type `from` that a column of the type `to` holds as they are. `None` if there are none.
fn unchanged_numbers(from: &DataType, to: SqlType) -> Option<RangeInclusive<i64>> {
    match (from, to) {
        (DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64, SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => {
            let greatest = i64::MAX >> (64 - 8 * from.primitive_width()?.min(to.arrow().primitive_width()?));
            Some(-greatest - 1..=greatest)
        }
        (DataType::Date32, SqlType::Date) => Some(-ORDINARY_DAYS..=ORDINARY_DAYS),
        (
            DataType::Decimal32(stored, stored_scale)
            | DataType::Decimal64(stored, stored_scale)
            | DataType::Decimal128(stored, stored_scale),
            SqlType::Numeric { precision, scale },
        ) if *stored_scale == scale => {
            let greatest = 10i64.pow(u32::from(precision.min(*stored).min(NARROW_DIGITS_MAX))) - 1;
            Some(-greatest..=greatest)
        }
        _ => None,
    }
}
