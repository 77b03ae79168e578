//! The types of result columns and parameters, as they are reported to clients.

use quire_binder::Type;
use quire_types::{Catalog, SqlType};

/// Types that have four bytes on the wire, as `oid` has.
const LIKE_OID: [Type; 2] = [Type::XID, Type::CID];
/// The types that are reported to clients as `text`, because Quire stores them as text and lacks their binary formats.
const ANNOUNCED_AS_TEXT: [Type; 4] = [Type::BM25QUERY, Type::PG_LSN, Type::PG_SNAPSHOT, Type::TXID_SNAPSHOT];

/// The type of a result column or parameter.
///
/// The Arrow column has exactly the type of [`WireType::stored`], with two exceptions. Composite values in a result are structs, whose
/// fields carry their SQL types. A value of `regclass` or a similar type may be a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WireType {
    /// The SQL type of a result column or parameter, as the binder has resolved it.
    pub(crate) bound: Type,
    /// The type oid that is reported to clients.
    pub oid: u32,
    /// The oid in the header of a binary array; 0 if the type is no array.
    pub element_oid: u32,
    stored: SqlType,
}

impl WireType {
    pub(crate) fn new(ty: Type, catalog: &Catalog) -> WireType {
        let (base, stored) = (ty.base(catalog), ty.sql_type(catalog).unwrap_or(SqlType::Text));
        let element = stored.element().map(|held| base.element(catalog).unwrap_or_else(|| Type::of(held)));
        let scalar = element.unwrap_or(base);
        if ANNOUNCED_AS_TEXT.contains(&scalar) {
            return WireType { bound: ty, ..WireType::of(stored) };
        }
        let stored = match element {
            Some(_) if LIKE_OID.contains(&scalar) => SqlType::Oid.array(),
            None if LIKE_OID.contains(&scalar) => SqlType::Oid,
            _ => stored,
        };
        WireType { bound: ty, oid: ty.oid, element_oid: element.map_or(0, |element| element.oid), stored }
    }

    /// Returns the wire type for the values of a table column of the type `stored`.
    pub fn of(stored: SqlType) -> WireType {
        let bound = Type::of(stored);
        WireType { bound, oid: bound.oid, element_oid: stored.element().map_or(0, quire_values::oid_of), stored }
    }

    /// Returns the SQL type in which Quire represents the values of this result column or parameter.
    pub fn stored(self) -> SqlType {
        self.stored
    }

    /// Returns the type modifier, PostgreSQL's `typmod`.
    pub fn modifier(self) -> i32 {
        if self.bound.is(Type::RECORD) || self.element_oid == Type::RECORD.oid { -1 } else { self.bound.modifier }
    }

    /// Whether the type is an array whose text has no braces, and whose subscripts begin at 0.
    pub fn is_vector(self) -> bool {
        matches!(self.bound, Type::INT2VECTOR | Type::OIDVECTOR)
    }
}
