//! In a child process: turns a Parquet footer into the description that the node keeps.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use bytes::Bytes;
use parquet::arrow::{ARROW_SCHEMA_META_KEY, encode_arrow_schema};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataWriter, RowGroupMetaData};
use parquet::schema::types::{SchemaDescriptor, Type};
use quire_files::footers::{LosslessColumn, LosslessFooter, TAIL_BYTES, without_faults};
use quire_files::types::sql_type;

use super::bounds::of_statistics;
use super::footer::{Chunk, FileColumn, FileFooter, FileRowGroup, Leaf};
use crate::readers::JobError;

/// Returns the serialized [`FileFooter`] for the bytes of a Parquet footer.
pub(crate) fn describe_footer(footer: &[u8]) -> Result<Vec<u8>, JobError> {
    let mended = without_faults(footer);
    let footer = LosslessFooter::decode(mended.as_deref().unwrap_or(footer)).map_err(JobError::damaged)?;
    let mut row_groups = vec![];
    for group in footer.metadata.row_groups().iter().filter(|group| group.num_rows() != 0) {
        let file = footer.metadata.file_metadata();
        let chunks = footer.columns.iter().map(|column| chunk(file, group, column)).collect::<Result<_, _>>()?;
        row_groups.push(FileRowGroup { rows: unsigned(group.num_rows())?, chunks });
    }
    rmp_serde::to_vec(&FileFooter { columns: footer.columns.iter().map(file_column).collect(), row_groups }).map_err(JobError::damaged)
}

fn unsigned(number: i64) -> Result<u64, JobError> {
    u64::try_from(number).map_err(|_| JobError::damaged("its footer has a negative count or offset"))
}

fn file_column(column: &LosslessColumn) -> FileColumn {
    let info = column.written.get_basic_info();
    FileColumn {
        name: column.field.name().clone(),
        field_id: info.has_id().then(|| info.id()),
        inferred: sql_type(column.field.data_type(), &column.written),
        schema: own_schema(column).map_err(|error| format!("its Parquet type is not supported ({error})")),
    }
}

/// Returns a footer that describes only this column. It has an Arrow schema only if that changes the type, as for a duration, since that
/// would be most of its size.
fn own_schema(column: &LosslessColumn) -> Result<Bytes, ParquetError> {
    let plain = schema_footer(column, None)?;
    if LosslessFooter::decode(&plain)?.columns.first().is_some_and(|read| read.field.data_type() == column.field.data_type()) {
        return Ok(plain);
    }
    let hint = encode_arrow_schema(&Schema::new(vec![column.field.clone()]));
    schema_footer(column, Some(vec![KeyValue::new(ARROW_SCHEMA_META_KEY.to_string(), hint)]))
}

fn schema_footer(column: &LosslessColumn, pairs: Option<Vec<KeyValue>>) -> Result<Bytes, ParquetError> {
    let root = Type::group_type_builder("m").with_fields(vec![column.written.clone()]).build()?;
    let file = FileMetaData::new(1, 0, None, pairs, Arc::new(SchemaDescriptor::new(Arc::new(root))), None);
    let mut bytes: Vec<u8> = vec![];
    ParquetMetaDataWriter::new(&mut bytes, &ParquetMetaData::new(file, vec![])).finish()?;
    bytes.truncate(bytes.len() - TAIL_BYTES);
    Ok(bytes.into())
}

fn chunk(file: &FileMetaData, group: &RowGroupMetaData, column: &LosslessColumn) -> Result<Chunk, JobError> {
    let stored = group.columns().get(column.leaves.clone()).ok_or_else(|| JobError::damaged("a row group does not fit the schema"))?;
    let leaves: Box<[Leaf]> = stored.iter().map(leaf).collect::<Result<_, _>>()?;
    let start = leaves.iter().map(|leaf| leaf.range.start).min().unwrap_or(0);
    let end = leaves.iter().map(|leaf| leaf.range.end).max().unwrap_or(0);
    let uncompressed_bytes = stored.iter().fold(0, |sum: u64, leaf| sum.saturating_add(leaf.uncompressed_size().max(0) as u64));
    let data_type = column.field.data_type();
    // The statistics of a nested column are about its leaves.
    let statistics = if data_type.is_nested() { None } else { stored[0].statistics() };
    let nulls = match data_type {
        DataType::Null => Some(unsigned(group.num_rows())?),
        _ if !column.written.is_optional() => Some(0),
        _ => statistics.and_then(|statistics| statistics.null_count_opt()),
    };
    let bounds = statistics.and_then(|statistics| of_statistics(statistics, data_type, file, column.leaves.start));
    Ok(Chunk { range: start..end, uncompressed_bytes, nulls, bounds: bounds.unwrap_or_default(), leaves })
}

fn leaf(stored: &ColumnChunkMetaData) -> Result<Leaf, JobError> {
    if stored.file_path().is_some_and(|path| !path.is_empty()) {
        return Err(JobError::damaged("its column chunks are in other files"));
    }
    let start = unsigned(stored.dictionary_page_offset().unwrap_or(stored.data_page_offset()))?;
    Ok(Leaf { range: start..start + unsigned(stored.compressed_size())?, codec: stored.compression_codec() as u8 })
}
