//! Columns to a Parquet file for other programs: Parquet's own types where it has them, and else the value's text.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeBinaryArray, ListArray, RecordBatch, StringViewArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowWriter, ArrowWriterOptions};
use parquet::basic::{Compression, LogicalType, Repetition};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use quire_error::{SqlError, sqlstate};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ROW_GROUP_ROWS, SqlType, VectorKind, list_items};
use quire_values::{Arrays, TimeContext, cast_to, write_binary, write_text};

/// The memory at which the Parquet writer flushes a row group, which it buffers until then.
const ROW_GROUP_BYTES: usize = 64 << 20;

pub(crate) struct ParquetEncoder {
    writer: ArrowWriter<Vec<u8>>,
    schema: SchemaRef,
    types: Vec<SqlType>,
}

fn parquet_error(error: ParquetError) -> SqlError {
    SqlError::internal(format!("cannot write Parquet: {error}"))
}

impl ParquetEncoder {
    pub(crate) fn new(names: &[String], types: &[SqlType]) -> Result<ParquetEncoder, SqlError> {
        if names.is_empty() {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "a Parquet file needs a column"));
        }
        let schema =
            Arc::new(Schema::new(names.iter().zip(types).map(|(name, ty)| Field::new(name, file_type(*ty), true)).collect::<Vec<_>>()));
        let writer = || {
            let plain = ArrowSchemaConverter::new().convert(&schema)?;
            let fields =
                plain.root_schema().get_fields().iter().zip(types).map(|(field, ty)| annotated(field, *ty)).collect::<Result<_, _>>()?;
            let annotated = SchemaDescriptor::new(Arc::new(Type::group_type_builder("schema").with_fields(fields).build()?));
            let properties =
                WriterProperties::builder().set_compression(Compression::SNAPPY).set_max_row_group_row_count(Some(ROW_GROUP_ROWS));
            let options =
                ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true).with_parquet_schema(annotated);
            ArrowWriter::try_new_with_options(vec![], schema.clone(), options)
        };
        Ok(ParquetEncoder { writer: writer().map_err(parquet_error)?, schema, types: types.to_vec() })
    }

    /// Encodes rows as Parquet, and returns the bytes of the file that are ready.
    pub(crate) fn encode(&mut self, rows: &RecordBatch) -> Result<Vec<u8>, SqlError> {
        let columns = rows.columns().iter().zip(&self.types).map(|(values, ty)| in_file(values, *ty)).collect::<Result<_, _>>()?;
        self.writer.write(&RecordBatch::try_new(self.schema.clone(), columns).map_err(arrow_error)?).map_err(parquet_error)?;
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

fn file_type(ty: SqlType) -> DataType {
    match ty {
        SqlType::Bool | SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid | SqlType::Float4 | SqlType::Float8 => ty.arrow(),
        SqlType::Bytea | SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => ty.arrow(),
        SqlType::Numeric { precision, scale } if (0..=precision as i8).contains(&scale) => ty.arrow(),
        SqlType::Uuid => DataType::FixedSizeBinary(16),
        SqlType::Vector(VectorKind::Single | VectorKind::Half, _) => file_type(SqlType::Float4.array()),
        // A list of lists would be read back as an array with two dimensions.
        SqlType::Array(element) if matches!(element.ty(), SqlType::Vector(..)) => DataType::Utf8View,
        SqlType::Array(element) => DataType::List(Arc::new(Field::new("element", file_type(element.ty()), true))),
        _ => DataType::Utf8View,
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

fn in_file(values: &ArrayRef, ty: SqlType) -> Result<ArrayRef, SqlError> {
    let written = |write: fn(&ArrayRef, usize, SqlType, &mut Vec<u8>)| {
        (0..values.len()).map(move |row| {
            let mut bytes = vec![];
            values.is_valid(row).then(|| write(values, row, ty, &mut bytes)).map(|()| bytes)
        })
    };
    Ok(match (file_type(ty), ty) {
        (DataType::List(field), SqlType::Array(element)) => {
            let arrays = Arrays::of(values.as_list());
            if !arrays.are_plain() {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "a list in Parquet has one dimension, and begins at 1")
                    .with_hint("Cast the array to text."));
            }
            let (offsets, items) =
                (OffsetBuffer::from_lengths(arrays.lists.offsets().lengths()), in_file(&list_items(&arrays.lists), element.ty())?);
            Arc::new(ListArray::try_new(field, offsets, items, values.nulls().cloned()).map_err(arrow_error)?)
        }
        (DataType::List(_), SqlType::Vector(..)) => {
            let floats = SqlType::Float4.array();
            in_file(&cast_to(values, &ty.field("", true), floats, &TimeContext::unknown())?, floats)?
        }
        (DataType::FixedSizeBinary(bytes), _) => {
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(written(write_binary), bytes).map_err(arrow_error)?)
        }
        (DataType::Utf8View, _) if !matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar) => Arc::new(
            written(write_text).map(|text| text.map(|text| String::from_utf8_lossy(&text).into_owned())).collect::<StringViewArray>(),
        ),
        (file_type, _) => cast(values, &file_type).map_err(arrow_error)?,
    })
}
