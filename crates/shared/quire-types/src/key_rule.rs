//! How the values of each type are compared and ordered.
//!
//! Executors compare bytes. Some values are equal although their bytes differ (`1.0` and `1`, `1 day` and `24 hours`), and some types have
//! an order of their own. Such values are compared by keys. [`SqlType::key_rule`] decides which key a type has; plans compute it for
//! columns, and row programs for single values.

use crate::{SqlType, TypeId};

/// The purpose for which values are compared: equality or ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Values are tested for equality, as in joins, groups and DISTINCT.
    Equality,
    /// Values are ordered, for sorts and for comparisons such as `<`.
    Order,
    /// The last key of a sort, which may put equal values in any order.
    LastOrder,
}

/// How a value is turned into its comparison key, whose bytes compare as the SQL type requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRule {
    /// A value is its own comparison key.
    Value,
    /// Numbers are compared in canonical form: floats have one zero and one NaN, and numerics have no trailing zeros.
    Number,
    /// Intervals are compared by their total length.
    Interval,
    /// Values of this enum type are compared by the positions of their labels.
    Label(TypeId),
    /// Values are compared by bytes that a function of the type derives from them, such as the lower case of a `citext`.
    Derived,
    /// Ranges and multiranges are compared by their bounds, with numerics in canonical form.
    Bounds,
    /// Arrays are compared by their elements, which have this type, and then by their dimensions.
    Elements(SqlType),
    /// Values of this composite type are compared field by field, in order.
    Fields(TypeId),
    /// PostgreSQL defines no order for the type.
    Incomparable,
}

impl SqlType {
    /// Returns how values of the type are normalized before they are compared for equality or order.
    #[inline]
    pub fn key_rule(self, kind: KeyKind) -> KeyRule {
        use SqlType::*;
        match self {
            Bool | Int2 | Int4 | Int8 | Numeric { .. } | Money | Oid | Reg(_) | Tid | Void => KeyRule::Value,
            Text | Varchar(_) | Char(_) | Name | QuotedChar | Bytea | Bit(_) | Varbit(_) | Uuid | Ltree => KeyRule::Value,
            Date | Time | Timetz | Timestamp | Timestamptz | Inet | Cidr | Macaddr | Macaddr8 => KeyRule::Value,
            // The bytes of numerics are in the order of their values.
            Exact(_) if kind == KeyKind::LastOrder => KeyRule::Value,
            Exact(_) | Float4 | Float8 => KeyRule::Number,
            Interval => KeyRule::Interval,
            Enum(_) if kind == KeyKind::Equality => KeyRule::Value,
            Enum(id) => KeyRule::Label(id),
            Jsonb | Bpchar | Citext | Hstore | Tsvector | Tsquery | Vector(..) => KeyRule::Derived,
            Range(_) | Multirange(_) => KeyRule::Bounds,
            Array(element) => KeyRule::Elements(element.ty()),
            Composite(id) => KeyRule::Fields(id),
            Json | Jsonpath | Lquery | Ltxtquery | Xml | Figure(_) => KeyRule::Incomparable,
        }
    }

    /// Whether values are compared by [bytes derived from them](KeyRule::Derived), such as the lower case of a `citext`.
    pub fn has_keys(self) -> bool {
        matches!(self.key_rule(KeyKind::Order), KeyRule::Derived)
    }

    /// Whether values are not compared as their stored text or bytes: they are compared by bytes derived from these, or have no order at
    /// all.
    pub fn has_own_order(self) -> bool {
        matches!(self.key_rule(KeyKind::Order), KeyRule::Derived | KeyRule::Incomparable)
    }
}
