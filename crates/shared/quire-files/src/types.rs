//! Chooses the SQL type for a column of another writer's Parquet file.

use arrow::datatypes::DataType;
use parquet::basic::{ConvertedType, LogicalType};
use parquet::schema::types::Type;
use quire_types::SqlType;

/// Returns the SQL type that holds all values of a Parquet column. Uses the Parquet type `stored` to recognize UUID, JSON and intervals,
/// which Arrow may report as bytes and text. A list of scalars is an array, and other nested values are `jsonb`.
pub fn sql_type(data_type: &DataType, mut stored: &Type) -> SqlType {
    use DataType::*;
    while stored.is_group()
        && let [only] = stored.get_fields()
    {
        stored = only;
    }
    let info = stored.get_basic_info();
    match data_type {
        Dictionary(_, values) => sql_type(values, stored),
        RunEndEncoded(_, values) => sql_type(values.data_type(), stored),
        List(item) | LargeList(item) | FixedSizeList(item, _) | ListView(item) | LargeListView(item) => {
            if item.data_type().is_nested() {
                SqlType::Jsonb
            } else {
                sql_type(item.data_type(), stored).array()
            }
        }
        Decimal32(precision, scale) | Decimal64(precision, scale) | Decimal128(precision, scale) | Decimal256(precision, scale) => {
            SqlType::numeric(u16::from(*precision), i16::from(*scale))
        }
        Struct(_) | Map(..) | Union(..) => SqlType::Jsonb,
        _ if info.logical_type_ref() == Some(&LogicalType::Uuid) => SqlType::Uuid,
        _ if info.converted_type() == ConvertedType::JSON => SqlType::Jsonb,
        _ if info.converted_type() == ConvertedType::ENUM => SqlType::Text,
        _ if info.converted_type() == ConvertedType::INTERVAL => SqlType::Interval,
        Boolean => SqlType::Bool,
        Int8 | Int16 | UInt8 => SqlType::Int2,
        Int32 | UInt16 => SqlType::Int4,
        Int64 | UInt32 => SqlType::Int8,
        UInt64 => SqlType::Numeric { precision: 20, scale: 0 },
        Float16 | Float32 => SqlType::Float4,
        Float64 => SqlType::Float8,
        Date32 | Date64 => SqlType::Date,
        Time32(_) | Time64(_) => SqlType::Time,
        Timestamp(_, None) => SqlType::Timestamp,
        Timestamp(_, Some(_)) => SqlType::Timestamptz,
        Duration(_) | Interval(_) => SqlType::Interval,
        Binary | LargeBinary | BinaryView | FixedSizeBinary(_) => SqlType::Bytea,
        Utf8 | LargeUtf8 | Utf8View | Null => SqlType::Text,
    }
}
