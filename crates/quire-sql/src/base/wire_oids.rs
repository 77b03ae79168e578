//! Postgres' numbers for types.

use quire_types::{SqlType, TypeId};

use crate::base::result::WireType;
use crate::values;

/// The type of oids.
pub const OID: u32 = 26;

/// The type of names.
pub const NAME: u32 = 19;

/// Oids of what users define begin here.
const FIRST_USER_OID: u32 = 16_384;

/// (oid, typlen, typmod)
pub fn description(ty: WireType) -> (u32, i16, i32) {
    match ty {
        WireType::Scalar(ty) => (values::oid_of(ty), values::typlen(ty), values::typmod(ty)),
        WireType::Array(ty) => (values::oid_of(ty.array()), -1, values::typmod(ty)),
        WireType::Vector(SqlType::Int2) => (22, -1, -1),
        WireType::Vector(_) => (30, -1, -1),
        WireType::Oid => (OID, 4, -1),
        WireType::Oids => (1028, -1, -1),
        WireType::Name => (NAME, 64, -1),
        WireType::Names => (1003, -1, -1),
        WireType::QuotedChar => (18, 1, -1),
        WireType::Unknown => (25, -1, -1),
    }
}

/// The type that a client names by oid for a parameter; `None` for 0 (infer it) and for types that are not known here.
pub fn parameter_type(oid: u32) -> Option<WireType> {
    match oid {
        0 | 705 => None,
        OID => Some(WireType::Oid),
        1028 => Some(WireType::Oids),
        NAME => Some(WireType::Name),
        1003 => Some(WireType::Names),
        18 => Some(WireType::QuotedChar),
        // What it is, the session knows.
        FIRST_USER_OID.. if oid.is_multiple_of(2) => Some(WireType::Scalar(SqlType::Enum(TypeId(oid)))),
        FIRST_USER_OID.. => Some(WireType::Array(SqlType::Enum(TypeId(oid - 1)))),
        _ => values::sql_type_of_oid(oid).map(WireType::of),
    }
}
