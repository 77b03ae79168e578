//! Writes a page of integers or texts as a Parquet column chunk.
//!
//! The library's writer would find the dictionary and the bounds again, value by value. It writes the other types, and all headers.

use std::ops::Range;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType, Type as PhysicalType};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::file::metadata::{ColumnChunkMetaData, OffsetIndexBuilder, PageEncodingStats};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use quire_types::Datum;

use crate::bounds::Bounds;
use crate::dictionary::Dictionary;
use crate::plain::Values;
use crate::strips::{STRIP_BYTES, StripSize};
use crate::{SegmentError, delta, hybrid, plain};

/// Compression must save one part in this many, or decompressing would cost more than the bytes. Large data pages of texts are always
/// compressed.
const SAVED_ONE_IN: usize = 8;
/// The number of Parquet data pages stored uncompressed, without trying, after a page that compressed poorly.
const UNTRIED_STRIPS: usize = 15;
/// The number of entries up to which integers keep their dictionary, even if their differences would be smaller.
const SMALL_DICTIONARY_MAX: usize = 256;
/// The most bytes of a Parquet page's header.
const HEADER_BYTES: usize = 32;

/// A column chunk whose offsets count from its own first byte.
pub(crate) struct Chunk {
    pub(crate) bytes: Bytes,
    pub(crate) closed: ColumnCloseResult,
}

/// How a chunk's values are encoded.
#[derive(Clone, Copy)]
enum Coding<'a> {
    Plain,
    Delta,
    Dictionary(&'a Dictionary),
}

/// A Parquet page before compression.
struct Body {
    /// The page's place in [`ChunkWriter::bodies`].
    bytes: Range<usize>,
    page_type: PageType,
    encoding: Encoding,
    /// The rows of a data page, or the entries of a dictionary.
    count: usize,
}

/// Writes the chunks of one column, with the same buffers for all.
pub(crate) struct ChunkWriter {
    column: ColumnDescPtr,
    size: StripSize,
    /// The encoded values of a data page.
    values: Vec<u8>,
    /// The integers of a data page that is delta-encoded.
    integers: Vec<i64>,
    /// The chunk's Parquet pages before compression, one after the other.
    bodies: Vec<u8>,
}

impl ChunkWriter {
    pub(crate) fn new(column: ColumnDescPtr, size: StripSize) -> ChunkWriter {
        ChunkWriter { column, size, values: vec![], integers: vec![], bodies: vec![] }
    }

    pub(crate) fn write(&mut self, page: &ArrayRef, dictionary: Option<&Dictionary>, bounds: &Bounds) -> Result<Chunk, SegmentError> {
        let bodies = self.encode_smallest(page, dictionary, bounds)?;
        let (compression, stored) = self.compress(&bodies);
        let mut sink = TrackedWrite::new(Vec::with_capacity(stored.iter().map(|stored| stored.len() + HEADER_BYTES).sum()));
        let mut index = OffsetIndexBuilder::new();
        let mut counts: Vec<PageEncodingStats> = vec![];
        let mut uncompressed = 0;
        for (body, buf) in bodies.iter().zip(stored) {
            let written = SerializedPageWriter::new(&mut sink).write_page(CompressedPage::new(body.page(buf), body.bytes.len()))?;
            uncompressed += written.uncompressed_size;
            if body.page_type == PageType::DATA_PAGE {
                index.append_offset_and_size(written.offset as i64, written.compressed_size as i32);
                index.append_row_count(body.count as i64);
            }
            match counts.iter_mut().find(|known| known.page_type == body.page_type && known.encoding == body.encoding) {
                Some(known) => known.count += 1,
                None => counts.push(PageEncodingStats { page_type: body.page_type, encoding: body.encoding, count: 1 }),
            }
        }
        let bytes = Bytes::from(sink.into_inner()?);
        let index = index.build();
        let data_offset = index.page_locations().first().map_or(0, |first| first.offset);
        let metadata = ColumnChunkMetaData::builder(self.column.clone())
            .set_compression(compression)
            .set_encodings(counts.iter().map(|count| count.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(counts)
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(uncompressed as i64)
            .set_num_values(page.len() as i64)
            .set_dictionary_page_offset((data_offset > 0).then_some(0))
            .set_data_page_offset(data_offset)
            .set_statistics(statistics(self.column.physical_type(), bounds, page.null_count() as u64))
            .build()?;
        let (bytes_written, rows_written) = (bytes.len() as u64, page.len() as u64);
        let closed =
            ColumnCloseResult { bytes_written, rows_written, metadata, bloom_filter: None, column_index: None, offset_index: Some(index) };
        Ok(Chunk { bytes, closed })
    }

    /// Encodes a page with its dictionary, unless differences are sure to be smaller. Without a dictionary, integers become differences.
    fn encode_smallest(&mut self, page: &ArrayRef, dictionary: Option<&Dictionary>, bounds: &Bounds) -> Result<Vec<Body>, SegmentError> {
        let delta_bits = match integer_bounds(bounds) {
            [Some(min), Some(max)] => delta::bits_max(self.column.physical_type(), min, max),
            _ => None,
        };
        if let Some(dictionary) = dictionary {
            let coded = self.encode(page, Coding::Dictionary(dictionary))?;
            // A bit more for each value stands for the headers of blocks. A small dictionary stays, since other engines filter by it.
            let is_larger = |bits: usize| self.bodies.len() > (page.len() - page.null_count()) * (bits + 1) / 8;
            if dictionary.entries.len() <= SMALL_DICTIONARY_MAX || !delta_bits.is_some_and(is_larger) {
                return Ok(coded);
            }
        }
        self.encode(page, if delta_bits.is_some() { Coding::Delta } else { Coding::Plain })
    }

    /// Encodes a page as Parquet pages in `self.bodies`.
    fn encode(&mut self, page: &ArrayRef, coding: Coding<'_>) -> Result<Vec<Body>, SegmentError> {
        self.bodies.clear();
        let mut bodies = vec![];
        if let Coding::Dictionary(Dictionary { entries, .. }) = coding {
            plain::write(entries, self.column.physical_type(), 0..entries.len(), usize::MAX, &mut self.bodies)?;
            let bytes = 0..self.bodies.len();
            bodies.push(Body { bytes, page_type: PageType::DICTIONARY_PAGE, encoding: Encoding::PLAIN, count: entries.len() });
        }
        let (mut row, mut coded) = (0, 0);
        while row < page.len() {
            let rows = row..page.len().min(row + self.size.rows_max);
            self.values.clear();
            let (end, encoding) = match coding {
                Coding::Dictionary(dictionary) => {
                    let present = rows.len() - page.nulls().map_or(0, |nulls| nulls.slice(row, rows.len()).null_count());
                    self.values.push(dictionary.width() as u8);
                    hybrid::write(&dictionary.codes[coded..coded + present], dictionary.width(), &mut self.values);
                    coded += present;
                    (rows.end, Encoding::RLE_DICTIONARY)
                }
                Coding::Delta => self.write_differences(page, rows)?,
                Coding::Plain => (self.write_plain(page, rows)?, Encoding::PLAIN),
            };
            bodies.push(self.write_data_page(page, row..end, encoding));
            row = end;
        }
        Ok(bodies)
    }

    /// Delta-encodes as many of the rows as would fill one plain data page, so that a lookup decodes no more. Returns the first row that is
    /// left, and the encoding.
    fn write_differences(&mut self, page: &ArrayRef, rows: Range<usize>) -> Result<(usize, Encoding), SegmentError> {
        let end = rows.end.min(rows.start + self.size.bytes / plain::width(self.column.physical_type()));
        self.integers.clear();
        Values::of(page)?.append_integers(rows.start..end, page.nulls(), &mut self.integers);
        // The encoding's header needs a first value.
        if self.integers.is_empty() {
            return Ok((end, Encoding::PLAIN));
        }
        delta::write(&self.integers, &mut self.values);
        Ok((end, Encoding::DELTA_BINARY_PACKED))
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

    /// Writes a data page: the length of its definition levels, the levels, and `self.values`.
    fn write_data_page(&mut self, page: &ArrayRef, rows: Range<usize>, encoding: Encoding) -> Body {
        let (count, mut levels) = (rows.len(), vec![]);
        match page.nulls() {
            Some(nulls) => hybrid::write(&rows.map(|row| u16::from(nulls.is_valid(row))).collect::<Vec<_>>(), 1, &mut levels),
            None => hybrid::write_run(1, count, 1, &mut levels),
        }
        let start = self.bodies.len();
        self.bodies.extend_from_slice(&(levels.len() as u32).to_le_bytes());
        self.bodies.extend_from_slice(&levels);
        self.bodies.extend_from_slice(&self.values);
        Body { bytes: start..self.bodies.len(), page_type: PageType::DATA_PAGE, encoding, count }
    }

    /// Returns the chunk's codec and its pages as they are stored. Texts always have LZ4: decoded, an uncompressed text would point into
    /// the buffer in which it arrived, and keep all of that buffer in memory.
    fn compress(&self, bodies: &[Body]) -> (Compression, Vec<Bytes>) {
        let is_text = self.column.physical_type() == PhysicalType::BYTE_ARRAY;
        let tries_all = is_text && self.size == StripSize::LARGE;
        let is_poor = |stored: usize, whole: usize| stored > whole - whole / SAVED_ONE_IN;
        let mut untried = 0;
        let mut blocks = Vec::with_capacity(bodies.len());
        for body in bodies {
            if untried > 0 {
                untried -= 1;
                blocks.push(None);
                continue;
            }
            let block = lz4_flex::block::compress(&self.bodies[body.bytes.clone()]);
            if !tries_all && body.page_type == PageType::DATA_PAGE && is_poor(block.len(), body.bytes.len()) {
                untried = UNTRIED_STRIPS;
            }
            blocks.push(Some(block));
        }
        let stored = bodies.iter().zip(&blocks).map(|(body, block)| block.as_ref().map_or(body.bytes.len(), Vec::len)).sum();
        if !is_text && is_poor(stored, self.bodies.len()) {
            return (
                Compression::UNCOMPRESSED,
                bodies.iter().map(|body| Bytes::copy_from_slice(&self.bodies[body.bytes.clone()])).collect(),
            );
        }
        let block_of = |(body, block): (&Body, Option<Vec<u8>>)| block.unwrap_or_else(|| literal_block(&self.bodies[body.bytes.clone()]));
        (Compression::LZ4_RAW, bodies.iter().zip(blocks).map(block_of).map(Bytes::from).collect())
    }
}

impl Body {
    /// Describes the page to the library, which writes its header. `buf` has the page as it is stored.
    fn page(&self, buf: Bytes) -> Page {
        let Body { encoding, count, .. } = *self;
        match self.page_type {
            PageType::DICTIONARY_PAGE => Page::DictionaryPage { buf, num_values: count as u32, encoding, is_sorted: false },
            _ => Page::DataPage {
                buf,
                num_values: count as u32,
                encoding,
                def_level_encoding: Encoding::RLE,
                rep_level_encoding: Encoding::RLE,
                statistics: None,
            },
        }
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
fn statistics(physical: PhysicalType, bounds: &Bounds, nulls: u64) -> Statistics {
    let nulls = Some(nulls);
    if physical == PhysicalType::BYTE_ARRAY {
        let (min, max) = match bounds {
            (Some(Datum::Text(min)), Some(Datum::Text(max))) => (Some(ByteArray::from(min.as_str())), Some(ByteArray::from(max.as_str()))),
            _ => (None, None),
        };
        return Statistics::ByteArray(ValueStatistics::new(min, max, None, nulls, false).with_min_is_exact(false).with_max_is_exact(false));
    }
    let [min, max] = integer_bounds(bounds);
    if physical == PhysicalType::INT32 {
        let [min, max] = [min, max].map(|bound| bound.map(|number| number as i32));
        return Statistics::Int32(ValueStatistics::new(min, max, None, nulls, false).with_backwards_compatible_min_max(true));
    }
    Statistics::Int64(ValueStatistics::new(min, max, None, nulls, false).with_backwards_compatible_min_max(true))
}

/// Returns the least and the greatest value of a page of integers, as Parquet stores them.
fn integer_bounds(bounds: &Bounds) -> [Option<i64>; 2] {
    [&bounds.0, &bounds.1].map(|bound| match bound {
        Some(Datum::Int(number)) => Some(*number),
        Some(Datum::Decimal(number)) => Some(*number as i64),
        _ => None,
    })
}
