//! Decodes a strip, as if it were all that its column has.

use std::sync::Arc;

use arrow::array::ArrayRef;
use bytes::Bytes;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use parquet::column::page::{PageIterator, PageReader};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use quire_types::{SegmentMeta, SqlType};

use crate::decode::{guarded, in_type};
use crate::{Footer, SegmentError, Strip};

/// The rows of a strip of that row group, as [`crate::decode`] gives them. The bytes' checksum has been verified.
pub fn decode_strip(
    footer: &Footer,
    segment: &SegmentMeta,
    row_group: usize,
    strip: &Strip,
    ty: SqlType,
    bytes: Bytes,
) -> Result<ArrayRef, SegmentError> {
    let wrong = || SegmentError::Inconsistent(format!("strip {} is not as its directory says", strip.read.page));
    let ordinal = segment.column_ordinal(strip.read.page.column).ok_or_else(wrong)?;
    let (reader, rows) = (&footer.reader, strip.rows.len());
    let array = guarded("strip", || {
        let mask = ProjectionMask::leaves(reader.parquet_schema(), [ordinal]);
        let levels = parquet_to_arrow_field_levels(reader.parquet_schema(), mask, Some(reader.schema().fields()))?;
        let source = OneStrip { metadata: reader.metadata(), row_group, rows, bytes };
        // One more, to see that there is none.
        let batch = ParquetRecordBatchReader::try_new_with_row_groups(&levels, &source, rows + 1, None)?.next().ok_or_else(wrong)??;
        Ok(batch.column(0).clone())
    })?;
    if array.len() != rows {
        return Err(wrong());
    }
    in_type(&array, ty)
}

struct OneStrip<'a> {
    metadata: &'a ParquetMetaData,
    row_group: usize,
    rows: usize,
    bytes: Bytes,
}

impl RowGroups for OneStrip<'_> {
    fn num_rows(&self) -> usize {
        self.rows
    }

    fn column_chunks(&self, ordinal: usize) -> Result<Box<dyn PageIterator>, ParquetError> {
        let whole = self.metadata.row_group(self.row_group).column(ordinal).clone();
        let chunk = whole.into_builder().set_data_page_offset(0).set_total_compressed_size(self.bytes.len() as i64).build()?;
        let pages = SerializedPageReader::new(Arc::new(self.bytes.clone()), &chunk, self.rows, None)?;
        Ok(Box::new(OneChunk(Some(Box::new(pages)))))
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
