//! Columns to a Parquet file for other programs.

use std::sync::Arc;

use arrow::array::RecordBatch;
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowWriter, ArrowWriterOptions};
use parquet::basic::{Compression as Codec, LogicalType, Repetition};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use quire_error::SqlError;
use quire_types::{ROW_GROUP_ROWS, SqlType};

use crate::file_columns::FileColumns;
use crate::options::{Compression, CopyFormat};

/// The memory at which the Parquet writer flushes a row group, which it buffers until then.
const ROW_GROUP_BYTES: usize = 64 << 20;

pub(crate) struct ParquetEncoder {
    writer: ArrowWriter<Vec<u8>>,
    columns: FileColumns,
}

fn parquet_error(error: ParquetError) -> SqlError {
    SqlError::internal(format!("cannot write Parquet: {error}"))
}

impl ParquetEncoder {
    pub(crate) fn new(names: &[String], types: &[SqlType], compression: Option<Compression>) -> Result<ParquetEncoder, SqlError> {
        let codec = match compression {
            Some(Compression::Snappy) | None => Codec::SNAPPY,
            Some(Compression::None) => Codec::UNCOMPRESSED,
            Some(Compression::Gzip) => Codec::GZIP(Default::default()),
            Some(Compression::Zstd) => Codec::ZSTD(Default::default()),
        };
        let columns = FileColumns::new(names, types, CopyFormat::Parquet)?;
        let writer = || {
            let plain = ArrowSchemaConverter::new().convert(&columns.schema)?;
            let fields =
                plain.root_schema().get_fields().iter().zip(types).map(|(field, ty)| annotated(field, *ty)).collect::<Result<_, _>>()?;
            let annotated = SchemaDescriptor::new(Arc::new(Type::group_type_builder("schema").with_fields(fields).build()?));
            let properties = WriterProperties::builder().set_compression(codec).set_max_row_group_row_count(Some(ROW_GROUP_ROWS));
            let options =
                ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true).with_parquet_schema(annotated);
            ArrowWriter::try_new_with_options(vec![], columns.schema.clone(), options)
        };
        Ok(ParquetEncoder { writer: writer().map_err(parquet_error)?, columns })
    }

    /// Encodes rows as Parquet, and returns the bytes of the file that are ready.
    pub(crate) fn encode(&mut self, rows: &RecordBatch) -> Result<Vec<u8>, SqlError> {
        self.writer.write(&self.columns.convert(rows)?).map_err(parquet_error)?;
        if self.writer.memory_size() > ROW_GROUP_BYTES {
            self.writer.flush().map_err(parquet_error)?;
        }
        Ok(std::mem::take(self.writer.inner_mut()))
    }

    /// Finishes the Parquet file, and returns its remaining bytes.
    pub(crate) fn finish(self) -> Result<Vec<u8>, SqlError> {
        self.writer.into_inner().map_err(parquet_error)
    }
}

/// Adds the logical types UUID and JSON, which Arrow cannot express, to a field of the Parquet schema.
fn annotated(field: &TypePtr, ty: SqlType) -> Result<TypePtr, ParquetError> {
    let logical = match ty.element().unwrap_or(ty) {
        SqlType::Uuid => LogicalType::Uuid,
        SqlType::Json | SqlType::Jsonb => LogicalType::Json,
        _ => return Ok(field.clone()),
    };
    Ok(Arc::new(match field.as_ref() {
        Type::GroupType { basic_info, fields } => Type::GroupType {
            basic_info: basic_info.clone(),
            fields: fields.iter().map(|field| annotated(field, ty)).collect::<Result<_, _>>()?,
        },
        Type::PrimitiveType { physical_type, type_length, .. } => {
            let leaf = Type::primitive_type_builder(field.name(), *physical_type).with_length(*type_length);
            leaf.with_repetition(Repetition::OPTIONAL).with_logical_type(Some(logical)).build()?
        }
    }))
}
