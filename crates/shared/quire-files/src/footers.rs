//! Finds, mends and decodes the footers of other writers' Parquet files.
//!
//! The library allocates and recurses as far as a footer says, so a server calls [`LosslessFooter::decode`] only in a child process.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef, TimeUnit};
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::{ConvertedType, Type as Physical};
use parquet::errors::ParquetError;
use parquet::file::metadata::{FileMetaData, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader};
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, Type, TypePtr};

mod faults;
pub use faults::without_faults;

/// The size of a Parquet file's end: the footer's length, and `PAR1`.
pub const TAIL_BYTES: usize = 8;
/// The reason to give for a file in which [`footer_range`] finds nothing.
pub const NO_FOOTER: &str = "it has no footer, so it may be cut off";
/// The size of a Parquet interval: months, days and milliseconds.
pub const INTERVAL_BYTES: i32 = 12;
/// The deepest nesting of groups that a Parquet schema may have. Readers of its values recurse through as many levels.
const LEVELS_MAX: usize = 48;

/// Returns the place of the footer in a file of `file_bytes` that ends with `tail`, or `None` if it does not end as a Parquet file does.
pub fn footer_range(tail: &[u8], file_bytes: u64) -> Option<Range<u64>> {
    let length = u32::from_le_bytes(*tail.strip_suffix(b"PAR1")?.last_chunk::<4>()?);
    let end = file_bytes.checked_sub(TAIL_BYTES as u64)?;
    Some(end.checked_sub(u64::from(length))?..end)
}

/// Returns the sum of the rows of a footer's row groups. Some writers leave the footer's own count at zero.
pub fn counted_rows(footer: &ParquetMetaData) -> i64 {
    footer.row_groups().iter().fold(0, |sum: i64, group| sum.saturating_add(group.num_rows()))
}

/// Replaces a footer's row count. The library returns no batch that is longer than this count.
pub fn with_row_count(footer: ParquetMetaData, rows: i64) -> ParquetMetaData {
    let file = footer.file_metadata();
    let file = FileMetaData::new(file.version(), rows, None, file.key_value_metadata().cloned(), file.schema_descr_ptr(), None);
    ParquetMetaData::new(file, footer.into_builder().take_row_groups())
}

/// A decoded footer, with Arrow types in which no value loses information.
pub struct LosslessFooter {
    /// The footer, whose schema has intervals as raw bytes.
    pub metadata: ParquetMetaData,
    /// The top-level columns, without empty groups.
    pub columns: Vec<LosslessColumn>,
}

/// A top-level column of a [`LosslessFooter`].
pub struct LosslessColumn {
    /// The field as which the library should read the column.
    pub field: FieldRef,
    /// The column's type as the file has it.
    pub written: TypePtr,
    /// The positions of the column's leaves among those of the file.
    pub leaves: Range<usize>,
}

impl LosslessFooter {
    /// Decodes the bytes that [`footer_range`] has found.
    pub fn decode(footer: &[u8]) -> Result<LosslessFooter, ParquetError> {
        let written = ParquetMetaDataReader::decode_schema(footer)?;
        let plain = Arc::new(SchemaDescriptor::new(with_plain_intervals(&written.root_schema_ptr(), 0)?));
        let options = ParquetMetaDataOptions::new().with_schema(plain.clone());
        let metadata = ParquetMetaDataReader::decode_metadata_with_options(footer, Some(&options))?;
        // The Arrow schema that a writer has left in the footer does not fit raw intervals.
        let has_intervals = written.columns().iter().any(|leaf| leaf.converted_type() == ConvertedType::INTERVAL);
        let hints = if has_intervals { None } else { metadata.file_metadata().key_value_metadata() };
        let schema = parquet_to_arrow_schema(&plain, hints)?;
        let roots = leaves_by_root(&written);
        if roots.len() != schema.fields().len() {
            return Err(ParquetError::General("its schema has a map without values".into()));
        }
        let mut columns = vec![];
        for (field, leaves) in schema.fields().iter().zip(roots) {
            let field = wanted(field, &mut written.columns()[leaves.clone()].iter());
            columns.push(LosslessColumn { field, written: written.get_column_root_ptr(leaves.start), leaves });
        }
        Ok(LosslessFooter { metadata, columns })
    }
}

/// Returns the positions of the leaves of each top-level column that has any.
fn leaves_by_root(schema: &SchemaDescriptor) -> Vec<Range<usize>> {
    let mut roots: Vec<Range<usize>> = vec![];
    for leaf in 0..schema.num_columns() {
        match roots.last_mut() {
            Some(last) if schema.get_column_root_idx(last.start) == schema.get_column_root_idx(leaf) => last.end += 1,
            _ => roots.push(leaf..leaf + 1),
        }
    }
    roots
}

/// Returns a Parquet schema with intervals as raw bytes, since the library would drop their months.
fn with_plain_intervals(ty: &TypePtr, level: usize) -> Result<TypePtr, ParquetError> {
    Ok(match ty.as_ref() {
        _ if level > LEVELS_MAX => return Err(ParquetError::General(format!("its schema has more than {LEVELS_MAX} levels"))),
        Type::GroupType { basic_info, fields } => {
            let fields = fields.iter().map(|field| with_plain_intervals(field, level + 1)).collect::<Result<_, _>>()?;
            Arc::new(Type::GroupType { basic_info: basic_info.clone(), fields })
        }
        Type::PrimitiveType { basic_info, .. } if basic_info.converted_type() == ConvertedType::INTERVAL => {
            let bytes = Type::primitive_type_builder(ty.name(), Physical::FIXED_LEN_BYTE_ARRAY).with_length(INTERVAL_BYTES);
            Arc::new(bytes.with_repetition(basic_info.repetition()).build()?)
        }
        Type::PrimitiveType { .. } => ty.clone(),
    })
}

/// Returns a field without dictionaries, with texts in Quire's Arrow type, and with Spark's timestamps in a unit that reaches the year
/// 9999.
fn wanted(field: &FieldRef, leaves: &mut std::slice::Iter<'_, ColumnDescPtr>) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => DataType::List(wanted(item, leaves)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| wanted(field, leaves)).collect()),
        DataType::Map(entries, is_sorted) => DataType::Map(wanted(entries, leaves), *is_sorted),
        leaf => {
            match (if let DataType::Dictionary(_, values) = leaf { values } else { leaf }, leaves.next().map(|leaf| leaf.physical_type())) {
                (DataType::Timestamp(_, zone), Some(Physical::INT96)) => DataType::Timestamp(TimeUnit::Microsecond, zone.clone()),
                (DataType::Utf8 | DataType::LargeUtf8, _) => DataType::Utf8View,
                (other, _) => other.clone(),
            }
        }
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use parquet::file::writer::SerializedFileWriter;
    use parquet::schema::parser::parse_message_type;
    use quire_types::SqlType;

    use super::*;
    use crate::types::sql_type;

    #[test]
    fn a_footer_lies_within_its_file() {
        assert_eq!(footer_range(b"x\x05\0\0\0PAR1", 20), Some(7..12));
        assert_eq!(footer_range(b"\x0d\0\0\0PAR1", 20), None);
        assert_eq!(footer_range(b"\x05\0\0\0PARE", 20), None);
        assert_eq!(footer_range(b"PAR1", 4), None);
    }

    #[test]
    fn columns_have_types_that_lose_nothing() {
        let fields = "optional group a { required int32 x; required int32 y; } required int96 b; \
                      required fixed_len_byte_array(12) c (INTERVAL); required binary d (JSON);";
        let schema = Arc::new(parse_message_type(&format!("message m {{ {fields} }}")).unwrap());
        let file = SerializedFileWriter::new(vec![], schema, Default::default()).unwrap().into_inner().unwrap();
        let range = footer_range(&file, file.len() as u64).unwrap();
        let columns = LosslessFooter::decode(&file[range.start as usize..range.end as usize]).unwrap().columns;
        assert_eq!(columns.iter().map(|column| column.leaves.clone()).collect::<Vec<_>>(), [0..2, 2..3, 3..4, 4..5]);
        let types: Vec<DataType> = columns[1..].iter().map(|column| column.field.data_type().clone()).collect();
        assert_eq!(types, [DataType::Timestamp(TimeUnit::Microsecond, None), DataType::FixedSizeBinary(12), DataType::Utf8View]);
        let types: Vec<SqlType> = columns.iter().map(|column| sql_type(column.field.data_type(), &column.written)).collect();
        assert_eq!(types, [SqlType::Jsonb, SqlType::Timestamp, SqlType::Interval, SqlType::Jsonb]);
    }
}
