//! Precision and scale of numerics beyond 38 digits.

use crate::SqlType;

/// What a `numeric(precision, scale)` says that does not fit into 128 bits, or has its point outside its digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Digits {
    /// Digits in all, 1 to 1000.
    pub precision: u16,
    /// Digits after the point, -1000 to 1000; below 0 so many before it are zeros.
    pub scale: i16,
}

/// What a `numeric` without a precision was kept as before there was a type for all its digits. Its name is still theirs.
const FORMERLY: SqlType = SqlType::Numeric { precision: 38, scale: 9 };
/// The name under which that type is stored.
const WITH_ALL_DIGITS: &str = "exact numeric";

impl SqlType {
    /// The name under which a column's type is stored: what [`SqlType::name`] prints, but for a `numeric` without a precision, which was another type
    /// when the first of them were stored.
    pub fn stored_name(self) -> String {
        match self {
            SqlType::NUMERIC => WITH_ALL_DIGITS.into(),
            FORMERLY => "numeric".into(),
            ty => ty.name(),
        }
    }

    /// The inverse of [`SqlType::stored_name`].
    pub fn parse_stored_name(name: &str) -> Option<SqlType> {
        match name {
            WITH_ALL_DIGITS => Some(SqlType::NUMERIC),
            "numeric" => Some(FORMERLY),
            name => SqlType::parse_name(name),
        }
    }

    /// `numeric(precision, scale)`: in 128 bits if they have room for it.
    pub fn numeric(precision: u16, scale: i16) -> SqlType {
        match (u8::try_from(precision), i8::try_from(scale)) {
            (Ok(precision @ 1..=38), Ok(scale)) if (0..=precision as i8).contains(&scale) => SqlType::Numeric { precision, scale },
            _ => SqlType::Exact(Some(Digits { precision, scale })),
        }
    }
}
