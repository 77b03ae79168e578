//! Gives a Parquet file the table's names, and columns with one value for all rows. The file's own columns are copied as they are stored.

use std::fs::File;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use arrow::datatypes::{DataType, Field, Schema};
use parquet::arrow::{ARROW_SCHEMA_META_KEY, add_encoded_arrow_schema_to_metadata};
use parquet::basic::{ConvertedType, Repetition, Type as Physical};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;

use super::parquet_file::ParquetFile;
use super::spool::Extent;

/// The number of values that are written in one batch.
const BATCH_ROWS: usize = 8 << 10;

/// A constant column: its name, and its value as text that the server converts (`None` for NULL).
pub(super) type Constant<'a> = (&'a str, Option<String>);

/// Writes a temporary Parquet file with the columns of `file` under `names`, followed by the constant columns.
pub(super) fn appended(file: &ParquetFile, names: &[&str], constants: &[Constant]) -> Result<Extent> {
    ensure!(names.len() == file.footer.schema().fields().len(), "the file changed during the load");
    let mut writer = writer(file, names, constants)?;
    let leaves = writer.schema_descr().columns().to_vec();
    for group in file.footer.metadata().row_groups().iter().filter(|group| group.num_rows() != 0) {
        let is_counted = group.columns().iter().all(|chunk| (0..=chunk.num_values()).contains(&group.num_rows()));
        ensure!(is_counted, "the file is damaged: a row group counts more rows than it has values");
        let mut group_writer = writer.next_row_group()?;
        for (chunk, leaf) in group.columns().iter().zip(&leaves) {
            let metadata = ColumnChunkMetaData::builder(leaf.clone())
                .set_compression_codec(chunk.compression_codec())
                .set_encodings_mask(*chunk.encodings_mask())
                .set_total_compressed_size(chunk.compressed_size())
                .set_total_uncompressed_size(chunk.uncompressed_size())
                .set_num_values(chunk.num_values())
                .set_data_page_offset(chunk.data_page_offset())
                .set_dictionary_page_offset(chunk.dictionary_page_offset());
            let stored = ColumnCloseResult {
                bytes_written: chunk.compressed_size() as u64,
                rows_written: group.num_rows() as u64,
                metadata: metadata.build()?,
                bloom_filter: None,
                column_index: None,
                offset_index: None,
            };
            group_writer.append_column(&file.bytes, stored)?;
        }
        for (_, value) in constants {
            let column = group_writer.next_column()?.expect("the schema has a column for each constant");
            write_constant(column, value.as_deref(), group.num_rows() as usize)?;
        }
        group_writer.close()?;
    }
    Extent::whole(writer.into_inner()?)
}

/// Returns a column's Parquet type with another name.
fn renamed(ty: &Type, name: &str) -> parquet::errors::Result<Type> {
    let info = ty.get_basic_info();
    let (repetition, converted, logical) = (info.repetition(), info.converted_type(), info.logical_type_ref().cloned());
    match ty {
        _ if info.name() == name => Ok(ty.clone()),
        Type::PrimitiveType { physical_type, type_length, scale, precision, .. } => {
            let sized = Type::primitive_type_builder(name, *physical_type).with_length(*type_length).with_scale(*scale);
            sized.with_precision(*precision).with_repetition(repetition).with_converted_type(converted).with_logical_type(logical).build()
        }
        Type::GroupType { fields, .. } => {
            let group = Type::group_type_builder(name).with_fields(fields.clone());
            group.with_repetition(repetition).with_converted_type(converted).with_logical_type(logical).build()
        }
    }
}

fn writer(file: &ParquetFile, names: &[&str], constants: &[Constant]) -> Result<SerializedFileWriter<File>> {
    let root = file.footer.parquet_schema().root_schema();
    let (mut stored, mut fields) = (vec![], vec![]);
    for ((ty, field), name) in root.get_fields().iter().zip(file.footer.schema().fields()).zip(names) {
        stored.push(Arc::new(renamed(ty, name)?));
        fields.push(Arc::new(Field::clone(field).with_name(*name)));
    }
    for (name, _) in constants {
        let text = Type::primitive_type_builder(name, Physical::BYTE_ARRAY).with_converted_type(ConvertedType::UTF8);
        stored.push(Arc::new(text.with_repetition(Repetition::OPTIONAL).build()?));
        fields.push(Arc::new(Field::new(*name, DataType::Utf8, true)));
    }
    // The copied columns have no page indexes, and the library panics if only some columns have them.
    let mut properties =
        WriterProperties::builder().set_statistics_enabled(EnabledStatistics::None).set_offset_index_disabled(true).build();
    // Only Arrow's schema distinguishes a duration from a number.
    let pairs = file.footer.metadata().file_metadata().key_value_metadata();
    if pairs.into_iter().flatten().any(|pair| pair.key == ARROW_SCHEMA_META_KEY) {
        add_encoded_arrow_schema_to_metadata(&Schema::new(fields), &mut properties);
    }
    let schema = Type::group_type_builder(root.name()).with_fields(stored).build()?;
    let temporary = tempfile::tempfile().context("cannot create a temporary file: check TMPDIR")?;
    Ok(SerializedFileWriter::new(temporary, Arc::new(schema), Arc::new(properties))?)
}

fn write_constant(mut column: SerializedColumnWriter, value: Option<&str>, rows: usize) -> Result<()> {
    let values = value.map_or_else(Vec::new, |value| vec![ByteArray::from(value); rows.min(BATCH_ROWS)]);
    let levels = vec![i16::from(value.is_some()); rows.min(BATCH_ROWS)];
    for first in (0..rows).step_by(BATCH_ROWS) {
        let count = BATCH_ROWS.min(rows - first);
        column.typed::<ByteArrayType>().write_batch(&values[..count.min(values.len())], Some(&levels[..count]), None)?;
    }
    Ok(column.close()?)
}
