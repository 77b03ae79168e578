//! The PostgreSQL type of a result column.

use arrow::datatypes::{DataType, Field};
use quire_types::{FIELD_CATALOG_TYPE, FIELD_SQL_TYPE, SqlType};

use crate::base::result::WireType;

/// The wire's type for a field of a plan.
pub(crate) fn wire_type(field: &Field) -> WireType {
    let catalog_type = field.metadata().get(FIELD_CATALOG_TYPE).map(String::as_str);
    match (catalog_type, field.data_type()) {
        (Some("oid"), DataType::Int64) => return WireType::Oid,
        (Some("name"), DataType::Utf8 | DataType::Utf8View) => return WireType::Name,
        (Some("char"), DataType::Utf8 | DataType::Utf8View) => return WireType::QuotedChar,
        (Some("int2vector"), DataType::List(_)) => return WireType::Vector(SqlType::Int2),
        (Some("oidvector"), DataType::List(_)) => return WireType::Vector(SqlType::Int8),
        _ => {}
    }
    if let Some(ty) = SqlType::of_rows(field) {
        return WireType::of(ty);
    }
    match field.data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) | DataType::ListView(item) => {
            let noted = field.metadata().contains_key(FIELD_SQL_TYPE);
            match SqlType::of_field(field).and_then(SqlType::element).or_else(|| SqlType::of_field(item)) {
                Some(SqlType::Numeric { scale, .. }) if !noted => WireType::Array(SqlType::Numeric { precision: 38, scale }),
                item => WireType::Array(item.unwrap_or(SqlType::Text)),
            }
        }
        // Counts are never negative and never near the end of a bigint.
        DataType::UInt64 => WireType::Scalar(SqlType::Int8),
        // A computed numeric has no precision of its own to announce.
        DataType::Decimal128(_, scale) if *scale >= 0 && !field.metadata().contains_key(FIELD_SQL_TYPE) => {
            WireType::Scalar(SqlType::Numeric { precision: 38, scale: *scale })
        }
        _ => WireType::Scalar(SqlType::of_field(field).unwrap_or(SqlType::Text)),
    }
}
