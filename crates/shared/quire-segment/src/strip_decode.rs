//! Decodes a single strip as if it were a whole column chunk.

use std::sync::Arc;

use arrow::array::ArrayRef;
use bytes::Bytes;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use parquet::column::page::{PageIterator, PageReader};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use quire_types::{SegmentMeta, SqlType};

use crate::decode::{guarded, in_type};
use crate::{Footer, SegmentError, Strip};

/// Decodes one checksum-verified Parquet data page of a row group to the same array type as [`crate::decode`].
pub fn decode_strip(
    footer: &Footer,
    segment: &SegmentMeta,
    row_group: usize,
    strip: &Strip,
    ty: SqlType,
    bytes: Bytes,
) -> Result<ArrayRef, SegmentError> {
    let ordinal = segment.column_ordinal(strip.read.page.column).ok_or_else(wrong)?;
    decode_one(footer, &OneStrip::new(footer, row_group, strip.rows.len(), bytes, None), ordinal, ty)
}

pub(crate) fn decode_one(footer: &Footer, strip: &OneStrip<'_>, ordinal: usize, ty: SqlType) -> Result<ArrayRef, SegmentError> {
    let reader = &footer.reader;
    let array = guarded("strip", || {
        let mask = ProjectionMask::leaves(reader.parquet_schema(), [ordinal]);
        let levels = parquet_to_arrow_field_levels(reader.parquet_schema(), mask, Some(reader.schema().fields()))?;
        // Ask for one more row, to detect a strip that is too long.
        let batch = ParquetRecordBatchReader::try_new_with_row_groups(&levels, strip, strip.rows + 1, None)?.next().ok_or_else(wrong)??;
        Ok(batch.column(0).clone())
    })?;
    if array.len() != strip.rows {
        return Err(wrong());
    }
    in_type(&array, ty)
}

fn wrong() -> SegmentError {
    SegmentError::Inconsistent("a strip is not as its directory says".into())
}

pub(crate) struct OneStrip<'a> {
    metadata: &'a ParquetMetaData,
    row_group: usize,
    rows: usize,
    /// The bytes of a Parquet data page, preceded by its dictionary page if there is one.
    bytes: Bytes,
}

impl<'a> OneStrip<'a> {
    pub(crate) fn new(footer: &'a Footer, row_group: usize, rows: usize, strip: Bytes, dictionary: Option<Bytes>) -> OneStrip<'a> {
        let bytes = match dictionary {
            Some(dictionary) => [dictionary, strip].concat().into(),
            None => strip,
        };
        OneStrip { metadata: footer.reader.metadata(), row_group, rows, bytes }
    }

    pub(crate) fn pages(&self, ordinal: usize) -> Result<SerializedPageReader<Bytes>, ParquetError> {
        let whole = self.metadata.row_group(self.row_group).column(ordinal);
        let chunk = ColumnChunkMetaData::builder(whole.column_descr_ptr()).set_compression(whole.compression());
        let chunk = chunk.set_total_compressed_size(self.bytes.len() as i64).build()?;
        SerializedPageReader::new(Arc::new(self.bytes.clone()), &chunk, self.rows, None)
    }
}

impl RowGroups for OneStrip<'_> {
    fn num_rows(&self) -> usize {
        self.rows
    }

    fn column_chunks(&self, ordinal: usize) -> Result<Box<dyn PageIterator>, ParquetError> {
        Ok(Box::new(OneChunk(Some(Box::new(self.pages(ordinal)?)))))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(std::iter::once(self.metadata.row_group(self.row_group)))
    }

    fn metadata(&self) -> &ParquetMetaData {
        self.metadata
    }
}

struct OneChunk(Option<Box<dyn PageReader>>);

impl Iterator for OneChunk {
    type Item = Result<Box<dyn PageReader>, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageIterator for OneChunk {}
