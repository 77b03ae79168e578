//! Range and multirange types, and their Arrow representation.
//!
//! Values are bytes that sort in value order. Arrow has no named types, and field metadata is lost in a plan. So each range type is a
//! struct with one field, whose name is part of the struct's type.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray, StructArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Field, Fields};

use crate::{Element, SqlType, TypeId};

/// The prefix of a user-defined range type's internal name. The id follows, then the subtype in angle brackets.
pub(crate) const RANGE: &str = "range:";
/// The prefix of a user-defined multirange type's internal name.
pub(crate) const MULTIRANGE: &str = "ranges:";

/// The prefix of the name of the struct field that holds a range's bytes. No user column has such a name.
const COLUMN: &str = "quire:";

/// The subtype of a range, which identifies the range type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum RangeOver {
    /// The subtype `integer`, of `int4range`.
    Int4,
    /// The subtype `bigint`, of `int8range`.
    Int8,
    /// The subtype `numeric`, of `numrange`.
    Numeric,
    /// The subtype `timestamp`, of `tsrange`.
    Timestamp,
    /// The subtype `timestamptz`, of `tstzrange`.
    Timestamptz,
    /// The subtype `date`, of `daterange`.
    Date,
    /// A user-defined range type from CREATE TYPE … AS RANGE.
    User {
        /// The id of the user-defined range type.
        range: TypeId,
        /// The type of the range's bounds.
        element: Element,
    },
}

impl RangeOver {
    /// The subtypes of all built-in range types.
    pub const ALL: [RangeOver; 6] =
        [RangeOver::Int4, RangeOver::Int8, RangeOver::Numeric, RangeOver::Timestamp, RangeOver::Timestamptz, RangeOver::Date];

    /// Returns the type of the range's bounds.
    pub fn element(self) -> SqlType {
        match self {
            RangeOver::Int4 => SqlType::Int4,
            RangeOver::Int8 => SqlType::Int8,
            RangeOver::Numeric => SqlType::NUMERIC,
            RangeOver::Timestamp => SqlType::Timestamp,
            RangeOver::Timestamptz => SqlType::Timestamptz,
            RangeOver::Date => SqlType::Date,
            RangeOver::User { element, .. } => element.ty(),
        }
    }

    /// Returns the name of a built-in range type, or `anyrange` for a user-defined one, whose name is in the catalog.
    pub fn range_name(self) -> &'static str {
        match self {
            RangeOver::Int4 => "int4range",
            RangeOver::Int8 => "int8range",
            RangeOver::Numeric => "numrange",
            RangeOver::Timestamp => "tsrange",
            RangeOver::Timestamptz => "tstzrange",
            RangeOver::Date => "daterange",
            RangeOver::User { .. } => "anyrange",
        }
    }

    /// Returns the name of a built-in multirange type, or `anymultirange` for a user-defined one.
    pub fn multirange_name(self) -> &'static str {
        match self {
            RangeOver::Int4 => "int4multirange",
            RangeOver::Int8 => "int8multirange",
            RangeOver::Numeric => "nummultirange",
            RangeOver::Timestamp => "tsmultirange",
            RangeOver::Timestamptz => "tstzmultirange",
            RangeOver::Date => "datemultirange",
            RangeOver::User { .. } => "anymultirange",
        }
    }
}

/// The built-in range and multirange types, with their names and cached Arrow types.
static TYPES: LazyLock<Vec<(SqlType, &'static str, DataType)>> = LazyLock::new(|| {
    let both = |over: RangeOver| {
        let (range, multirange) = (over.range_name(), over.multirange_name());
        [(SqlType::Range(over), range, arrow_of(range)), (SqlType::Multirange(over), multirange, arrow_of(multirange))]
    };
    RangeOver::ALL.into_iter().flat_map(both).collect()
});

fn arrow_of(name: &str) -> DataType {
    DataType::Struct(vec![Field::new(format!("{COLUMN}{name}"), DataType::LargeBinary, true)].into())
}

impl SqlType {
    /// Returns the subtype of a range or multirange type.
    pub fn range_over(self) -> Option<RangeOver> {
        if let SqlType::Range(over) | SqlType::Multirange(over) = self { Some(over) } else { None }
    }

    /// Returns the internal name of a range or multirange type. A user-defined type is named by its id.
    pub(crate) fn range_name(self) -> String {
        match self {
            SqlType::Range(RangeOver::User { range, element }) => format!("{RANGE}{range}<{}>", element.ty().name()),
            SqlType::Multirange(RangeOver::User { range, element }) => format!("{MULTIRANGE}{range}<{}>", element.ty().name()),
            SqlType::Range(over) => over.range_name().into(),
            ty => ty.range_over().map_or("", RangeOver::multirange_name).into(),
        }
    }

    pub(crate) fn range_named(name: &str) -> Option<SqlType> {
        let of_user = |kind: &str| {
            let (range, element) = name.strip_prefix(kind)?.strip_suffix('>')?.split_once('<')?;
            Some(RangeOver::User { range: TypeId(range.parse().ok()?), element: Element::kept(SqlType::parse_name(element)?) })
        };
        let built_in = TYPES.iter().find(|(_, of, _)| *of == name).map(|(ty, ..)| *ty);
        built_in.or_else(|| of_user(RANGE).map(SqlType::Range)).or_else(|| of_user(MULTIRANGE).map(SqlType::Multirange))
    }

    pub(crate) fn range_arrow(self) -> DataType {
        let built_in = TYPES.iter().find(|(ty, ..)| *ty == self);
        built_in.map_or_else(|| arrow_of(&self.range_name()), |(.., arrow)| arrow.clone())
    }

    /// Returns the range or multirange type that an Arrow struct represents, if any.
    pub(crate) fn range_of_struct(fields: &Fields) -> Option<SqlType> {
        let [field] = fields.as_ref() else { return None };
        SqlType::range_named(field.name().strip_prefix(COLUMN)?).filter(|_| *field.data_type() == DataType::LargeBinary)
    }
}

/// Whether an Arrow type represents ranges or multiranges.
pub fn is_range(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Struct(fields) if SqlType::range_of_struct(fields).is_some())
}

/// Returns the encoded values of a range or multirange column; `None` for any other column.
pub fn range_bytes(column: &ArrayRef) -> Option<LargeBinaryArray> {
    let ranges = column.as_struct_opt().filter(|_| is_range(column.data_type()))?;
    let (offsets, values, nulls) = ranges.column(0).as_binary_opt::<i64>()?.clone().into_parts();
    // Selection kernels may leave a child value under a NULL struct.
    Some(LargeBinaryArray::new(offsets, values, NullBuffer::union(nulls.as_ref(), ranges.nulls())))
}

/// Wraps encoded values as a column of the range or multirange type `ty`.
pub fn range_column(ty: SqlType, bytes: LargeBinaryArray) -> ArrayRef {
    let DataType::Struct(fields) = ty.range_arrow() else { unreachable!("ranges are structs") };
    let nulls = bytes.nulls().cloned();
    Arc::new(StructArray::new(fields, vec![Arc::new(bytes)], nulls))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_from_a_column() {
        let bytes = LargeBinaryArray::from(vec![Some(b"a".as_slice()), None, Some(b"")]);
        let column = range_column(SqlType::Range(RangeOver::Date), bytes.clone());
        assert_eq!(SqlType::of_arrow(column.data_type()), Some(SqlType::Range(RangeOver::Date)));
        assert_eq!(range_bytes(&column), Some(bytes.clone()));
        assert_eq!(range_bytes(&column.slice(1, 2)), Some(bytes.slice(1, 2)));
        assert_eq!(range_bytes(&(Arc::new(bytes) as ArrayRef)), None);
    }
}
