//! Writes a page of integers or texts as a Parquet column chunk.
//!
//! The library's writer would find the dictionary and the bounds again, value by value. It writes the other types, and all headers.

use std::ops::Range;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType, Type as PhysicalType};
use parquet::column::page::{CompressedPage, Page, PageWriteSpec, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::file::metadata::{ColumnChunkMetaData, OffsetIndexBuilder, PageEncodingStats};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use quire_types::Datum;

use crate::bounds::Bounds;
use crate::dictionary::Dictionary;
use crate::strips::{STRIP_BYTES, StripSize};
use crate::{SegmentError, hybrid, plain};

/// Compressing a small Parquet data page must save one part in this many, since the page is decompressed for a single value.
const SAVED_ONE_IN: usize = 8;
/// The number of Parquet data pages stored uncompressed, without trying, after a page that compressed poorly.
const UNTRIED_STRIPS: usize = 15;

/// A column chunk whose offsets count from its own first byte.
pub(crate) struct Chunk {
    pub(crate) bytes: Bytes,
    pub(crate) closed: ColumnCloseResult,
}

/// Writes the chunks of one column, with the same buffers for all.
pub(crate) struct ChunkWriter {
    column: ColumnDescPtr,
    size: StripSize,
    /// The encoded values of a data page.
    values: Vec<u8>,
    /// A Parquet page before compression.
    body: Vec<u8>,
    chunk: Vec<u8>,
    /// The number of further Parquet data pages to store without trying compression.
    untried: usize,
}

impl ChunkWriter {
    pub(crate) fn new(column: ColumnDescPtr, size: StripSize) -> ChunkWriter {
        ChunkWriter { column, size, values: vec![], body: vec![], chunk: vec![], untried: 0 }
    }

    pub(crate) fn write(&mut self, page: &ArrayRef, dictionary: Option<&Dictionary>, bounds: &Bounds) -> Result<Chunk, SegmentError> {
        self.chunk.clear();
        let (mut counts, mut uncompressed) = (vec![], 0);
        if let Some(dictionary) = dictionary {
            uncompressed += self.write_dictionary_page(&dictionary.entries)?.uncompressed_size;
            counts.push(PageEncodingStats { page_type: PageType::DICTIONARY_PAGE, encoding: Encoding::PLAIN, count: 1 });
        }
        let encoding = if dictionary.is_some() { Encoding::RLE_DICTIONARY } else { Encoding::PLAIN };
        let (data_offset, mut index) = (self.chunk.len(), OffsetIndexBuilder::new());
        let (mut row, mut coded) = (0, 0);
        while row < page.len() {
            let mut end = page.len().min(row + self.size.rows_max);
            self.values.clear();
            if let Some(dictionary) = dictionary {
                let present = end - row - page.nulls().map_or(0, |nulls| nulls.slice(row, end - row).null_count());
                self.values.push(dictionary.width() as u8);
                hybrid::write(&dictionary.codes[coded..coded + present], dictionary.width(), &mut self.values);
                coded += present;
            } else {
                end = self.write_plain(page, row..end)?;
            }
            let offset = self.chunk.len();
            let written = self.write_data_page(page, row..end, encoding)?;
            index.append_offset_and_size(offset as i64, written.compressed_size as i32);
            index.append_row_count((end - row) as i64);
            uncompressed += written.uncompressed_size;
            row = end;
        }
        let index = index.build();
        counts.push(PageEncodingStats { page_type: PageType::DATA_PAGE, encoding, count: index.page_locations().len() as i32 });
        let metadata = ColumnChunkMetaData::builder(self.column.clone())
            .set_compression(Compression::LZ4_RAW)
            .set_encodings(vec![Encoding::PLAIN, Encoding::RLE, encoding])
            .set_page_encoding_stats(counts)
            .set_total_compressed_size(self.chunk.len() as i64)
            .set_total_uncompressed_size(uncompressed as i64)
            .set_num_values(page.len() as i64)
            .set_dictionary_page_offset(dictionary.map(|_| 0))
            .set_data_page_offset(data_offset as i64)
            .set_statistics(statistics(self.column.physical_type(), bounds, page.null_count() as u64))
            .build()?;
        let (bytes_written, rows_written) = (self.chunk.len() as u64, page.len() as u64);
        let closed =
            ColumnCloseResult { bytes_written, rows_written, metadata, bloom_filter: None, column_index: None, offset_index: Some(index) };
        Ok(Chunk { bytes: Bytes::copy_from_slice(&self.chunk), closed })
    }

    /// Plain-encodes as many of the rows as fill one Parquet data page. Returns the first row that is left.
    fn write_plain(&mut self, page: &ArrayRef, rows: Range<usize>) -> Result<usize, SegmentError> {
        let (physical, least) = (self.column.physical_type(), rows.end.min(rows.start + self.size.rows_min));
        let end = plain::write(page, physical, rows.start..least, STRIP_BYTES, &mut self.values)?;
        if self.values.len() >= self.size.bytes {
            Ok(end)
        } else {
            plain::write(page, physical, end..rows.end, self.size.bytes, &mut self.values)
        }
    }

    fn write_dictionary_page(&mut self, entries: &ArrayRef) -> Result<PageWriteSpec, SegmentError> {
        self.body.clear();
        plain::write(entries, self.column.physical_type(), 0..entries.len(), usize::MAX, &mut self.body)?;
        let buf = lz4_flex::block::compress(&self.body).into();
        self.append(Page::DictionaryPage { buf, num_values: entries.len() as u32, encoding: Encoding::PLAIN, is_sorted: false })
    }

    /// Writes a data page: the length of its definition levels, the levels, and `self.values`.
    fn write_data_page(&mut self, page: &ArrayRef, rows: Range<usize>, encoding: Encoding) -> Result<PageWriteSpec, SegmentError> {
        let (count, mut levels) = (rows.len(), vec![]);
        match page.nulls() {
            Some(nulls) => hybrid::write(&rows.map(|row| u16::from(nulls.is_valid(row))).collect::<Vec<_>>(), 1, &mut levels),
            None => hybrid::write_run(1, count, 1, &mut levels),
        }
        self.body.clear();
        self.body.extend_from_slice(&(levels.len() as u32).to_le_bytes());
        self.body.extend_from_slice(&levels);
        self.body.extend_from_slice(&self.values);
        let buf = self.compressed_strip().into();
        let (def_level_encoding, rep_level_encoding) = (Encoding::RLE, Encoding::RLE);
        self.append(Page::DataPage { buf, num_values: count as u32, encoding, def_level_encoding, rep_level_encoding, statistics: None })
    }

    fn compressed_strip(&mut self) -> Vec<u8> {
        if self.untried > 0 {
            self.untried -= 1;
            return literal_block(&self.body);
        }
        let compressed = lz4_flex::block::compress(&self.body);
        if self.size != StripSize::LARGE && compressed.len() > self.body.len() - self.body.len() / SAVED_ONE_IN {
            self.untried = UNTRIED_STRIPS;
        }
        compressed
    }

    /// Compresses the buffered body of a Parquet page, and appends it behind the page's header.
    fn append(&mut self, page: Page) -> Result<PageWriteSpec, SegmentError> {
        let mut sink = TrackedWrite::new(&mut self.chunk);
        let written = SerializedPageWriter::new(&mut sink).write_page(CompressedPage::new(page, self.body.len()))?;
        sink.into_inner()?;
        Ok(written)
    }
}

/// Encodes bytes as an uncompressed LZ4 block: one sequence of literals, without matches.
fn literal_block(bytes: &[u8]) -> Vec<u8> {
    let mut block = Vec::with_capacity(bytes.len() + bytes.len() / 255 + 2);
    block.push((bytes.len().min(15) as u8) << 4);
    if let Some(more) = bytes.len().checked_sub(15) {
        block.resize(1 + more / 255, u8::MAX);
        block.push((more % 255) as u8);
    }
    block.extend_from_slice(bytes);
    block
}

/// Converts the manifest's bounds to Parquet statistics, for other readers of the file. Text bounds may be truncated, so they are not
/// marked as exact.
fn statistics(physical: PhysicalType, (min, max): &Bounds, nulls: u64) -> Statistics {
    let nulls = Some(nulls);
    if physical == PhysicalType::BYTE_ARRAY {
        let (min, max) = match (min, max) {
            (Some(Datum::Text(min)), Some(Datum::Text(max))) => (Some(ByteArray::from(min.as_str())), Some(ByteArray::from(max.as_str()))),
            _ => (None, None),
        };
        return Statistics::ByteArray(ValueStatistics::new(min, max, None, nulls, false).with_min_is_exact(false).with_max_is_exact(false));
    }
    let [min, max] = [min, max].map(|bound| match bound {
        Some(Datum::Int(number)) => Some(*number),
        Some(Datum::Decimal(number)) => Some(*number as i64),
        _ => None,
    });
    if physical == PhysicalType::INT32 {
        let [min, max] = [min, max].map(|bound| bound.map(|number| number as i32));
        return Statistics::Int32(ValueStatistics::new(min, max, None, nulls, false).with_backwards_compatible_min_max(true));
    }
    Statistics::Int64(ValueStatistics::new(min, max, None, nulls, false).with_backwards_compatible_min_max(true))
}
