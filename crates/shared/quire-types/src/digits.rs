//! Precision and scale of numerics beyond 38 digits.

use crate::SqlType;

/// The precision and scale of a `numeric` type that does not fit into 128 bits, or whose scale is negative or above the precision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Digits {
    /// The total number of decimal digits, 1 to 1000.
    pub precision: u16,
    /// The number of digits after the decimal point, -1000 to 1000. A negative scale rounds to that many zeros before the point.
    pub scale: i16,
}

/// The type that older versions used for a `numeric` without a precision. The stored name `numeric` still means this type.
const FORMERLY: SqlType = SqlType::Numeric { precision: 38, scale: 9 };
/// The stored name of the arbitrary-precision numeric type.
const WITH_ALL_DIGITS: &str = "exact numeric";

impl SqlType {
    /// Returns the name under which a column's type is stored. The name equals [`SqlType::name`] except for a `numeric` without a
    /// precision, which older versions stored as a different type.
    pub fn stored_name(self) -> String {
        match self {
            SqlType::NUMERIC => WITH_ALL_DIGITS.into(),
            FORMERLY => "numeric".into(),
            ty => ty.name(),
        }
    }

    /// Parses a type name that [`SqlType::stored_name`] returned.
    pub fn parse_stored_name(name: &str) -> Option<SqlType> {
        match name {
            WITH_ALL_DIGITS => Some(SqlType::NUMERIC),
            "numeric" => Some(FORMERLY),
            name => SqlType::parse_name(name),
        }
    }

    /// Returns the type `numeric(precision, scale)`, as a 128-bit decimal if the values fit.
    pub fn numeric(precision: u16, scale: i16) -> SqlType {
        match (u8::try_from(precision), i8::try_from(scale)) {
            (Ok(precision @ 1..=38), Ok(scale)) if (0..=precision as i8).contains(&scale) => SqlType::Numeric { precision, scale },
            _ => SqlType::Exact(Some(Digits { precision, scale })),
        }
    }
}
