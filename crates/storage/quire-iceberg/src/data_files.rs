//! Iceberg data files as manifests describe them, and writers for the Parquet files that are not segments.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Int64Array, ListArray, RecordBatch, StringViewArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use parquet::arrow::arrow_writer::{ArrowWriter, ArrowWriterOptions};
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use quire_segment::field_ids::with_field_id;
use quire_types::{ColumnDef, ColumnId, Datum, PageMeta, SegmentMeta, SqlType};

use crate::columns::list_element;
use crate::numerics::{numeric_decimal, numeric_text};
use crate::vectors::{float_lists, sparse_text};
use crate::{IcebergError, is_converted};

/// The field id that Iceberg reserves for the file path in a position delete file.
const FILE_PATH: u32 = 2_147_483_546;
const POSITION: u32 = 2_147_483_545;

/// An Iceberg data file or position delete file, with its statistics.
#[derive(Debug, Default)]
pub struct DataFile {
    /// The file's URL.
    pub path: String,
    /// The number of rows in the file.
    pub rows: u64,
    /// The file's size.
    pub bytes: u64,
    /// The number of nulls in each column, by field id.
    pub(crate) nulls: Vec<(u32, u64)>,
    /// By field id, the lower and the upper bound in Iceberg's binary form.
    pub(crate) bounds: Vec<(u32, [Vec<u8>; 2])>,
}

impl DataFile {
    /// Describes a data file without column statistics.
    pub fn new(path: String, rows: u64, bytes: u64) -> DataFile {
        DataFile { path, rows, bytes, ..DataFile::default() }
    }

    /// Adds the null counts and bounds of the segment that the file's rows come from, so that readers can skip the file.
    /// `field_ids` has the id under which each of the segment's `columns` is published.
    pub fn with_statistics(mut self, segment: &SegmentMeta, columns: &[ColumnDef], field_ids: &BTreeMap<ColumnId, ColumnId>) -> DataFile {
        for column in columns.iter().filter(|column| list_element(column.ty, column.id.0).is_none()) {
            let Some(ordinal) = segment.column_ordinal(column.id) else { continue };
            let pages = || segment.row_groups.iter().filter_map(|group| Some((group.rows, group.pages.get(ordinal)?)));
            let field = field_ids[&column.id].0;
            self.nulls.push((field, pages().map(|(_, page)| u64::from(page.nulls)).sum()));
            self.bounds.extend(
                bounds(column.ty, pages().filter(|(rows, page)| page.nulls < *rows).map(|(_, page)| page)).map(|bounds| (field, bounds)),
            );
        }
        self
    }
}

/// The bounds of pages that have values, for the types that Quire and Iceberg order alike.
fn bounds<'a>(ty: SqlType, pages: impl Iterator<Item = &'a PageMeta>) -> Option<[Vec<u8>; 2]> {
    let ordered = |bound: &Option<Datum>| {
        Some(match (ty, bound.as_ref()?) {
            (SqlType::Int2 | SqlType::Int4 | SqlType::Date, Datum::Int(value)) => {
                (i128::from(*value), (*value as i32).to_le_bytes().to_vec())
            }
            (SqlType::Int8 | SqlType::Timestamp | SqlType::Timestamptz, Datum::Int(value)) => {
                (i128::from(*value), value.to_le_bytes().to_vec())
            }
            (SqlType::Numeric { .. }, Datum::Decimal(value)) => {
                let needless_bytes = (value.leading_zeros().max(value.leading_ones()) - 1) / 8;
                (*value, value.to_be_bytes()[needless_bytes as usize..].to_vec())
            }
            (SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_), Datum::Text(text)) => (0, text.as_bytes().to_vec()),
            _ => return None,
        })
    };
    let all: Vec<_> = pages.flat_map(|page| [&page.min, &page.max]).map(ordered).collect::<Option<_>>()?;
    Some([all.iter().min()?.1.clone(), all.iter().max()?.1.clone()])
}

/// Writes a table's rows as a Parquet file with the types that Iceberg readers expect.
pub struct DataWriter {
    schema: SchemaRef,
    types: Vec<SqlType>,
    writer: ArrowWriter<Vec<u8>>,
}

impl DataWriter {
    /// A writer of these columns, each of which has an Iceberg type and is [`crate::as_published`].
    pub fn new(columns: &[ColumnDef]) -> Result<DataWriter, IcebergError> {
        let fields = columns.iter().map(|column| published_field(&column.name, column.ty, column.id.0));
        DataWriter::of(fields.collect(), columns.iter().map(|column| column.ty).collect())
    }

    fn of(fields: Vec<Field>, types: Vec<SqlType>) -> Result<DataWriter, IcebergError> {
        let schema = Arc::new(Schema::new(fields));
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
        Ok(DataWriter { writer: ArrowWriter::try_new_with_options(vec![], schema.clone(), options)?, schema, types })
    }

    /// Writes one row group of stored values.
    pub fn write(&mut self, columns: &[ArrayRef]) -> Result<(), IcebergError> {
        let typed = columns.iter().zip(&self.types).zip(self.schema.fields());
        let columns = typed.map(|((values, ty), field)| published(values, *ty, field)).collect::<Result<_, _>>()?;
        self.writer.write(&RecordBatch::try_new(self.schema.clone(), columns)?)?;
        Ok(self.writer.flush()?)
    }

    /// Finishes the Parquet file and returns its bytes.
    pub fn finish(self) -> Result<Bytes, IcebergError> {
        Ok(self.writer.into_inner()?.into())
    }
}

fn published_field(name: &str, ty: SqlType, id: u32) -> Field {
    let data_type = match list_element(ty, id) {
        Some((element, id)) => DataType::List(Arc::new(published_field("element", element, id))),
        None if is_converted(ty) => DataType::Utf8View,
        None => ty.arrow(),
    };
    with_field_id(Field::new(name, data_type, true), id)
}

fn published(values: &ArrayRef, ty: SqlType, field: &Field) -> Result<ArrayRef, IcebergError> {
    if let (SqlType::Vector(kind, _), Some(vectors)) = (ty, values.as_binary_view_opt()) {
        return match field.data_type() {
            DataType::List(element) => float_lists(vectors, kind, element),
            _ => Ok(Arc::new(vectors.iter().map(|stored| sparse_text(stored?)).collect::<StringViewArray>())),
        };
    }
    Ok(match (values.as_list_opt::<i32>(), field.data_type(), values.as_binary_opt::<i64>()) {
        (Some(lists), DataType::List(element), _) => Arc::new(ListArray::try_new(
            element.clone(),
            lists.offsets().clone(),
            published(lists.values(), ty.element().unwrap_or(ty), element)?,
            lists.nulls().cloned(),
        )?),
        // A value that does not fit becomes NULL. Only a deleted row has one, because the scale is chosen by all live rows.
        (_, DataType::Decimal128(precision, scale), Some(numerics)) => {
            let decimals: Decimal128Array = numerics.iter().map(|bytes| numeric_decimal(bytes?, *scale)).collect();
            Arc::new(decimals.with_precision_and_scale(*precision, *scale)?)
        }
        (.., Some(numerics)) => Arc::new(numerics.iter().map(|bytes| bytes.map(numeric_text)).collect::<StringViewArray>()),
        _ => values.clone(),
    })
}

/// Builds the position delete file at `path` for ascending row positions of a data file.
pub fn position_deletes(path: String, of: &DataFile, positions: &[i64]) -> Result<(DataFile, Bytes), IcebergError> {
    let field = |name, data_type, id| with_field_id(Field::new(name, data_type, false), id);
    let fields = vec![field("file_path", DataType::Utf8View, FILE_PATH), field("pos", DataType::Int64, POSITION)];
    let mut writer = DataWriter::of(fields, vec![SqlType::Text, SqlType::Int8])?;
    let one = StringViewArray::from(vec![of.path.as_str()]);
    let paths = arrow::compute::take(&one, &Int64Array::from(vec![0; positions.len()]), None)?;
    writer.write(&[paths, Arc::new(Int64Array::from(positions.to_vec()))])?;
    let bytes = writer.finish()?;
    // By equal bounds a reader knows to which file the deletes apply.
    let bounds = vec![(FILE_PATH, [of.path.as_bytes().to_vec(), of.path.as_bytes().to_vec()])];
    Ok((DataFile { bounds, ..DataFile::new(path, positions.len() as u64, bytes.len() as u64) }, bytes))
}
