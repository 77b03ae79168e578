//! How the values of each type are compared and ordered.
//!
//! Executors compare bytes. Some values are equal although their bytes differ (`1.0` and `1`, `1 day` and `24 hours`), and some types have
//! an order of their own. Such values are compared by keys. [`SqlType::key_rule`] decides which key a type has; plans compute it for
//! columns, and row programs for single values.

use crate::{SqlType, TypeId};

/// What a key is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Tests for equality, as in joins, groups and DISTINCT.
    Equality,
    /// Sorts, and comparisons such as `<`.
    Order,
    /// The last key of a sort, which may put equal values in any order.
    LastOrder,
}

/// What the key of a value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRule {
    /// The value itself. A text that is held with the trailing blanks of a `bpchar` loses them first.
    Value,
    /// The number in canonical form: floats have one zero and one NaN, and numerics have no trailing zeros.
    Number,
    /// The length of the interval.
    Interval,
    /// The position of the label in this enum.
    Label(TypeId),
    /// Bytes that a function of the type derives from the value, such as the lower case of a `citext`.
    Derived,
    /// The bounds of the range or multirange, with numerics in canonical form.
    Bounds,
    /// The keys of the array's elements, which have this type, and then the array's dimensions.
    Elements(SqlType),
    /// The keys of the fields of this composite type, in order.
    Fields(TypeId),
    /// PostgreSQL defines no order for the type.
    Incomparable,
}

impl SqlType {
    /// The key by which values of the type are compared for one purpose.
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
            Jsonb | Citext | Hstore | Tsvector | Tsquery => KeyRule::Derived,
            Range(_) | Multirange(_) => KeyRule::Bounds,
            Array(element) => KeyRule::Elements(element.ty()),
            Composite(id) => KeyRule::Fields(id),
            Json | Jsonpath | Lquery | Ltxtquery | Figure(_) => KeyRule::Incomparable,
        }
    }

    /// Whether values are compared by [derived](KeyRule::Derived) keys.
    pub fn has_keys(self) -> bool {
        matches!(self.key_rule(KeyKind::Order), KeyRule::Derived)
    }

    /// Whether values are stored as text but not compared as that text: they have derived keys, or no order at all.
    pub fn has_own_order(self) -> bool {
        matches!(self.key_rule(KeyKind::Order), KeyRule::Derived | KeyRule::Incomparable)
    }
}
