//! SQL types, and the Arrow types that their values have.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};

use crate::{Digits, Element, Figure, RangeOver, Reg, TypeId, is_range};

/// Metadata key on an Arrow field: the SQL type, in the form [`SqlType::name`] prints, where Arrow cannot tell.
pub const FIELD_SQL_TYPE: &str = "quire.sql_type";
/// Metadata key on an Arrow field of a system catalog: the column's type in PostgreSQL (`oid`, `name`, `char`, `int2vector`, …).
pub const FIELD_CATALOG_TYPE: &str = "quire.catalog_type";
/// Metadata key on an Arrow field: the column's id.
pub const FIELD_COLUMN_ID: &str = "quire.column_id";

/// Whether a field is an `int2vector` or `oidvector` of a system catalog. Subscripts of these types begin at 0.
pub fn is_catalog_vector(field: &Field) -> bool {
    field.metadata().get(FIELD_CATALOG_TYPE).is_some_and(|ty| matches!(ty.as_str(), "int2vector" | "oidvector"))
}

/// Before the id, in the name of an enum.
pub(crate) const ENUM: &str = "enum:";
/// Before the id, in the name of a composite type.
pub(crate) const COMPOSITE: &str = "composite:";
/// Bytes of an `inet` as it is kept: family, network, length of its prefix, address. They sort as addresses do.
pub const INET_BYTES: i32 = 34;
/// Bytes of a `cidr`: those of an `inet` without the address.
pub const CIDR_BYTES: i32 = 18;
/// Bytes of a `macaddr`.
pub const MACADDR_BYTES: i32 = 6;
/// Bytes of a `macaddr8`.
pub const MACADDR8_BYTES: i32 = 8;
/// Bytes of a `timetz`.
pub const TIMETZ_BYTES: i32 = 12;
/// Bytes of a `tid`: a block, a row within it, and one for nothing, since each width is of one type.
pub const TID_BYTES: i32 = 7;
/// Bytes of a `money`: one for the sign, so that they sort as amounts do. Each width is of one type.
pub const MONEY_BYTES: i32 = 9;

/// A column's type as SQL knows it. Two SQL types may share one Arrow type (text, varchar, json).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum SqlType {
    /// boolean
    Bool,
    /// smallint
    Int2,
    /// integer
    Int4,
    /// bigint
    Int8,
    /// real
    Float4,
    /// double precision
    Float8,
    /// numeric(precision, scale), precision at most 38.
    Numeric {
        /// Digits in all, 1 to 38.
        precision: u8,
        /// Digits after the point, 0 to `precision`.
        scale: i8,
    },
    /// text
    Text,
    /// varchar(n); without a length it is `None`
    Varchar(Option<u32>),
    /// char(n): kept without trailing blanks, which do not count in comparisons, and padded when shown
    Char(u32),
    /// bytea
    Bytea,
    /// date
    Date,
    /// time without time zone, microseconds
    Time,
    /// timestamp without time zone, microseconds
    Timestamp,
    /// timestamp with time zone, microseconds UTC
    Timestamptz,
    /// interval
    Interval,
    /// uuid, kept in its canonical text form, which sorts as the bytes do
    Uuid,
    /// json, kept as the text that was given
    Json,
    /// One that CREATE TYPE … AS ENUM made: kept as the value's label
    Enum(TypeId),
    /// One that CREATE TYPE … AS (…) made, or that of a relation's rows: kept as the row's text in the default style. A struct where it is about
    /// to leave as a result, and where it was made of its parts.
    Composite(TypeId),
    /// jsonb, kept in the form in which PostgreSQL prints it
    Jsonb,
    /// jsonpath, kept likewise
    Jsonpath,
    /// inet: an address, with the network that it is in
    Inet,
    /// cidr: a network
    Cidr,
    /// macaddr
    Macaddr,
    /// macaddr8
    Macaddr8,
    /// citext, of the extension: text that is compared without regard to case
    Citext,
    /// hstore, of the extension: keys with texts, kept in the form in which PostgreSQL prints them
    Hstore,
    /// ltree, of the extension: labels with dots between them. A dot sorts before any label, so the bytes give the order.
    Ltree,
    /// lquery: a pattern of such paths, kept as PostgreSQL prints it
    Lquery,
    /// ltxtquery: a condition on their labels, likewise
    Ltxtquery,
    /// tsvector: words with their places, likewise
    Tsvector,
    /// tsquery: words with operators between them, likewise
    Tsquery,
    /// bit(n), kept as its digits; without a length what literals and operators give
    Bit(Option<u32>),
    /// bit varying(n), kept likewise
    Varbit(Option<u32>),
    /// time with time zone
    Timetz,
    /// money
    Money,
    /// An array of one dimension, whose first element has the number 1: `integer[]`
    Array(Element),
    /// numeric with all the digits that were written, NaN and infinities: without a precision, or with one that 128 bits have no room for
    Exact(Option<Digits>),
    /// int4range and its kind: all values between two
    Range(RangeOver),
    /// int4multirange and its kind: ranges with something between them
    Multirange(RangeOver),
    /// point and its kind, kept in the form in which PostgreSQL prints them
    Figure(Figure),
    /// oid: the number of something that the catalogs name, of 32 bits without a sign
    Oid,
    /// tid: where a row is, as the column `ctid` says it
    Tid,
    /// name: text of at most 63 bytes, as names in the catalogs are
    Name,
    /// "char": text of one byte
    QuotedChar,
    /// void: what a function gives that gives nothing. Never a column's.
    Void,
    /// regclass and its kind: an oid that is read and shown as a name
    Reg(Reg),
}

impl SqlType {
    /// `numeric` without a precision.
    pub const NUMERIC: SqlType = SqlType::Exact(None);

    /// Arrays of this type; of an array the type itself, which says nothing of dimensions.
    pub fn array(self) -> SqlType {
        SqlType::Array(Element::of(self))
    }

    /// The type of an array's elements.
    pub fn element(self) -> Option<SqlType> {
        if let SqlType::Array(element) = self { Some(element.ty()) } else { None }
    }

    /// The type of a user's that values, or the elements of an array, are of.
    pub fn of_user(self) -> Option<TypeId> {
        match self.element().unwrap_or(self) {
            SqlType::Enum(id) | SqlType::Composite(id) => Some(id).filter(|id| id.is_defined()),
            SqlType::Range(RangeOver::User { range, .. }) => Some(range),
            SqlType::Multirange(RangeOver::User { range, .. }) => Some(range.multirange()),
            _ => None,
        }
    }

    /// The Arrow type of a decoded column.
    pub fn arrow(self) -> DataType {
        match self {
            SqlType::Bool => DataType::Boolean,
            SqlType::Int2 => DataType::Int16,
            SqlType::Int4 => DataType::Int32,
            SqlType::Int8 | SqlType::Oid | SqlType::Reg(_) => DataType::Int64,
            SqlType::Float4 => DataType::Float32,
            SqlType::Float8 => DataType::Float64,
            SqlType::Numeric { precision, scale } => DataType::Decimal128(precision, scale),
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Uuid | SqlType::Enum(_) => DataType::Utf8View,
            SqlType::Composite(_) | SqlType::Figure(_) | SqlType::Name | SqlType::QuotedChar | SqlType::Void => DataType::Utf8View,
            SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Citext | SqlType::Hstore => DataType::Utf8View,
            SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Tsvector | SqlType::Tsquery => DataType::Utf8View,
            SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery => DataType::Utf8View,
            SqlType::Bytea => DataType::BinaryView,
            SqlType::Date => DataType::Date32,
            SqlType::Time => DataType::Time64(TimeUnit::Microsecond),
            SqlType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            SqlType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::from("UTC"))),
            SqlType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            // Of this Arrow type nothing else is, so that it says by itself what the bytes are.
            SqlType::Exact(_) => DataType::LargeBinary,
            SqlType::Inet => DataType::FixedSizeBinary(INET_BYTES),
            SqlType::Cidr => DataType::FixedSizeBinary(CIDR_BYTES),
            SqlType::Macaddr => DataType::FixedSizeBinary(MACADDR_BYTES),
            SqlType::Range(_) | SqlType::Multirange(_) => self.range_arrow(),
            SqlType::Macaddr8 => DataType::FixedSizeBinary(MACADDR8_BYTES),
            SqlType::Timetz => DataType::FixedSizeBinary(TIMETZ_BYTES),
            SqlType::Money => DataType::FixedSizeBinary(MONEY_BYTES),
            SqlType::Tid => DataType::FixedSizeBinary(TID_BYTES),
            SqlType::Array(element) => DataType::List(Arc::new(Field::new("item", element.ty().arrow(), true))),
        }
    }

    /// The type without length and digits: `character varying[]`.
    pub fn unbounded_name(self) -> String {
        match self {
            SqlType::Array(element) => format!("{}[]", element.ty().unbounded_name()),
            ty => {
                let name = ty.name();
                name.split('(').next().unwrap_or(&name).to_string()
            }
        }
    }

    /// The type's name as `format_type` prints it: `numeric(15,2)`, `character varying(44)`.
    pub fn name(self) -> String {
        match self {
            SqlType::Bool => "boolean".into(),
            SqlType::Int2 => "smallint".into(),
            SqlType::Int4 => "integer".into(),
            SqlType::Int8 => "bigint".into(),
            SqlType::Float4 => "real".into(),
            SqlType::Float8 => "double precision".into(),
            SqlType::Numeric { precision, scale } => format!("numeric({precision},{scale})"),
            SqlType::Exact(None) => "numeric".into(),
            SqlType::Exact(Some(Digits { precision, scale })) => format!("numeric({precision},{scale})"),
            SqlType::Text => "text".into(),
            SqlType::Varchar(None) => "character varying".into(),
            SqlType::Varchar(Some(n)) => format!("character varying({n})"),
            SqlType::Char(n) => format!("character({n})"),
            SqlType::Bytea => "bytea".into(),
            SqlType::Date => "date".into(),
            SqlType::Time => "time without time zone".into(),
            SqlType::Timestamp => "timestamp without time zone".into(),
            SqlType::Timestamptz => "timestamp with time zone".into(),
            SqlType::Interval => "interval".into(),
            SqlType::Uuid => "uuid".into(),
            SqlType::Json => "json".into(),
            // Users may rename it: who shows it to them puts its name there.
            SqlType::Enum(id) => format!("{ENUM}{id}"),
            SqlType::Composite(TypeId::RECORD) => "record".into(),
            SqlType::Composite(id) => format!("{COMPOSITE}{id}"),
            SqlType::Jsonb => "jsonb".into(),
            SqlType::Jsonpath => "jsonpath".into(),
            SqlType::Inet => "inet".into(),
            SqlType::Cidr => "cidr".into(),
            SqlType::Macaddr => "macaddr".into(),
            SqlType::Range(_) | SqlType::Multirange(_) => self.range_name(),
            SqlType::Macaddr8 => "macaddr8".into(),
            SqlType::Citext => "citext".into(),
            SqlType::Hstore => "hstore".into(),
            SqlType::Ltree => "ltree".into(),
            SqlType::Lquery => "lquery".into(),
            SqlType::Ltxtquery => "ltxtquery".into(),
            SqlType::Tsvector => "tsvector".into(),
            SqlType::Tsquery => "tsquery".into(),
            SqlType::Bit(None) => "bit".into(),
            SqlType::Bit(Some(n)) => format!("bit({n})"),
            SqlType::Varbit(None) => "bit varying".into(),
            SqlType::Varbit(Some(n)) => format!("bit varying({n})"),
            SqlType::Timetz => "time with time zone".into(),
            SqlType::Money => "money".into(),
            SqlType::Array(element) => format!("{}[]", element.ty().name()),
            SqlType::Figure(figure) => figure.name().into(),
            SqlType::Oid => "oid".into(),
            SqlType::Reg(reg) => reg.name().into(),
            SqlType::Tid => "tid".into(),
            SqlType::Name => "name".into(),
            SqlType::QuotedChar => "\"char\"".into(),
            SqlType::Void => "void".into(),
        }
    }

    /// The inverse of [`SqlType::name`]; `None` for anything it never prints.
    pub fn parse_name(name: &str) -> Option<SqlType> {
        if let Some(element) = name.strip_suffix("[]") {
            return SqlType::parse_name(element).filter(|element| element.element().is_none()).map(SqlType::array);
        }
        let (base, args) = match name.split_once('(') {
            Some((base, rest)) => (base, Some(rest.strip_suffix(')')?)),
            None => (name, None),
        };
        let number = |s: &str| s.trim().parse::<u32>().ok();
        Some(match (base, args) {
            ("boolean", None) => SqlType::Bool,
            ("smallint", None) => SqlType::Int2,
            ("integer", None) => SqlType::Int4,
            ("bigint", None) => SqlType::Int8,
            ("real", None) => SqlType::Float4,
            ("double precision", None) => SqlType::Float8,
            ("numeric", None) => SqlType::NUMERIC,
            ("numeric", Some(args)) => {
                let (precision, scale) = args.split_once(',')?;
                SqlType::numeric(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
            }
            ("text", None) => SqlType::Text,
            ("character varying", None) => SqlType::Varchar(None),
            ("character varying", Some(n)) => SqlType::Varchar(Some(number(n)?)),
            ("character", Some(n)) => SqlType::Char(number(n)?),
            ("bytea", None) => SqlType::Bytea,
            ("date", None) => SqlType::Date,
            ("time without time zone", None) => SqlType::Time,
            ("timestamp without time zone", None) => SqlType::Timestamp,
            ("timestamp with time zone", None) => SqlType::Timestamptz,
            ("interval", None) => SqlType::Interval,
            ("uuid", None) => SqlType::Uuid,
            ("json", None) => SqlType::Json,
            ("jsonb", None) => SqlType::Jsonb,
            ("jsonpath", None) => SqlType::Jsonpath,
            ("inet", None) => SqlType::Inet,
            ("cidr", None) => SqlType::Cidr,
            ("macaddr", None) => SqlType::Macaddr,
            ("macaddr8", None) => SqlType::Macaddr8,
            ("citext", None) => SqlType::Citext,
            ("hstore", None) => SqlType::Hstore,
            ("ltree", None) => SqlType::Ltree,
            ("lquery", None) => SqlType::Lquery,
            ("ltxtquery", None) => SqlType::Ltxtquery,
            ("tsvector", None) => SqlType::Tsvector,
            ("tsquery", None) => SqlType::Tsquery,
            ("bit", None) => SqlType::Bit(None),
            ("bit", Some(n)) => SqlType::Bit(Some(number(n)?)),
            ("bit varying", None) => SqlType::Varbit(None),
            ("bit varying", Some(n)) => SqlType::Varbit(Some(number(n)?)),
            ("time with time zone", None) => SqlType::Timetz,
            ("money", None) => SqlType::Money,
            ("record", None) => SqlType::Composite(TypeId::RECORD),
            ("oid", None) => SqlType::Oid,
            ("tid", None) => SqlType::Tid,
            ("name", None) => SqlType::Name,
            ("void", None) => SqlType::Void,
            ("\"char\"", None) => SqlType::QuotedChar,
            (name, None) => match (name.strip_prefix(ENUM), name.strip_prefix(COMPOSITE)) {
                (Some(id), _) => SqlType::Enum(TypeId(id.parse().ok()?)),
                (_, Some(id)) => SqlType::Composite(TypeId(id.parse().ok()?)),
                (None, None) => (Figure::named(name).map(SqlType::Figure))
                    .or_else(|| Reg::named(name).map(SqlType::Reg))
                    .or_else(|| SqlType::range_named(name))?,
            },
            _ => return None,
        })
    }

    /// An Arrow field of this type that remembers the SQL type.
    pub fn field(self, name: &str, nullable: bool) -> Field {
        Field::new(name, self.arrow(), nullable).with_metadata([(FIELD_SQL_TYPE.to_string(), self.name())].into_iter().collect())
    }

    /// Likewise one of what is computed, which remembers the type only where Arrow's does not say it: rows of VALUES must remember the same.
    pub fn computed_field(self, name: &str) -> Field {
        match SqlType::of_arrow(&self.arrow()) == Some(self) {
            true => Field::new(name, self.arrow(), true),
            false => self.field(name, true),
        }
    }

    /// The SQL type of a field: what [`SqlType::field`] noted, else the nearest for its Arrow type.
    /// `None` for lists of lists, structs and other types that no column can have.
    pub fn of_field(field: &Field) -> Option<SqlType> {
        field
            .metadata()
            .get(FIELD_SQL_TYPE)
            .and_then(|name| SqlType::parse_name(name))
            .filter(|t| t.arrow() == *field.data_type())
            .or_else(|| SqlType::of_arrow(field.data_type()))
    }

    /// The type of a field of rows that were made of their parts, or of arrays of such: `None` for any other.
    pub fn of_rows(field: &Field) -> Option<SqlType> {
        match field.data_type() {
            DataType::Struct(_) if !is_range(field.data_type()) => {
                let noted = field.metadata().get(FIELD_SQL_TYPE).and_then(|name| SqlType::parse_name(name));
                Some(noted.filter(|ty| matches!(ty, SqlType::Composite(_))).unwrap_or(SqlType::Composite(TypeId::RECORD)))
            }
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
                SqlType::of_rows(item).map(SqlType::array)
            }
            _ => None,
        }
    }

    /// The nearest SQL type that can hold every value of an Arrow type (the type of `CREATE TABLE AS` columns).
    pub fn of_arrow(data_type: &DataType) -> Option<SqlType> {
        Some(match data_type {
            DataType::Boolean => SqlType::Bool,
            DataType::Int8 | DataType::Int16 | DataType::UInt8 => SqlType::Int2,
            DataType::Int32 | DataType::UInt16 => SqlType::Int4,
            DataType::Int64 | DataType::UInt32 => SqlType::Int8,
            DataType::UInt64 => SqlType::Numeric { precision: 20, scale: 0 },
            DataType::Float16 | DataType::Float32 => SqlType::Float4,
            DataType::Float64 => SqlType::Float8,
            DataType::Decimal32(p, s) | DataType::Decimal64(p, s) | DataType::Decimal128(p, s) if *s >= 0 => {
                SqlType::Numeric { precision: *p, scale: *s }
            }
            DataType::Decimal256(p, s) if *s >= 0 => SqlType::Numeric { precision: (*p).min(38), scale: *s },
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null => SqlType::Text,
            DataType::Dictionary(_, value) => return SqlType::of_arrow(value),
            DataType::Binary | DataType::BinaryView => SqlType::Bytea,
            DataType::LargeBinary => SqlType::NUMERIC,
            DataType::FixedSizeBinary(INET_BYTES) => SqlType::Inet,
            DataType::FixedSizeBinary(CIDR_BYTES) => SqlType::Cidr,
            DataType::FixedSizeBinary(MACADDR_BYTES) => SqlType::Macaddr,
            DataType::FixedSizeBinary(MACADDR8_BYTES) => SqlType::Macaddr8,
            DataType::FixedSizeBinary(TIMETZ_BYTES) => SqlType::Timetz,
            DataType::FixedSizeBinary(MONEY_BYTES) => SqlType::Money,
            DataType::FixedSizeBinary(TID_BYTES) => SqlType::Tid,
            DataType::FixedSizeBinary(_) => SqlType::Bytea,
            DataType::Date32 | DataType::Date64 => SqlType::Date,
            DataType::Time32(_) | DataType::Time64(_) => SqlType::Time,
            DataType::Timestamp(_, None) => SqlType::Timestamp,
            DataType::Timestamp(_, Some(_)) => SqlType::Timestamptz,
            DataType::Interval(_) | DataType::Duration(_) => SqlType::Interval,
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) | DataType::ListView(item) => {
                SqlType::of_field(item).filter(|item| item.element().is_none())?.array()
            }
            DataType::Struct(fields) => return SqlType::range_of_struct(fields),
            _ => return None,
        })
    }

    /// Whether Arrow's type is that of text, and a field notes which other type it is.
    pub fn is_noted_text(self) -> bool {
        self.is_document()
            || matches!(
                self,
                SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Uuid | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Citext
            )
            || matches!(self, SqlType::Name | SqlType::QuotedChar | SqlType::Void)
    }

    /// Whether values are kept as text, in a form of their type, and are none to operators and functions.
    pub fn is_document(self) -> bool {
        matches!(self, SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Hstore | SqlType::Tsvector | SqlType::Tsquery)
            || matches!(self, SqlType::Figure(_) | SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery)
            || self.is_bits()
    }

    /// Whether Arrow's type is that of text, and operators mean something else for values of this one.
    pub fn goes_by_note(self) -> bool {
        self.is_document() || self == SqlType::Citext
    }

    /// Whether an array of such values is to Arrow one of texts or bigints, and what makes one has to note whose it is.
    pub fn is_noted_in_arrays(self) -> bool {
        self.goes_by_note() || matches!(self, SqlType::Uuid | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Oid | SqlType::Reg(_))
    }

    /// Whether values may be equal and be kept in different bytes, or are ordered otherwise than these are, or not at all.
    pub fn has_own_order(self) -> bool {
        self.is_document() && !self.is_bits() && self != SqlType::Ltree || self == SqlType::Citext
    }

    /// Whether any text is a value, or becomes one as it comes into a column.
    pub fn is_read_as_text(self) -> bool {
        matches!(self, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Name | SqlType::QuotedChar)
    }

    /// Whether values, or the elements of arrays, have a collation.
    pub fn is_collatable(self) -> bool {
        matches!(self.element().unwrap_or(self), SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Name | SqlType::Citext)
    }

    /// Whether values are strings of bits.
    pub fn is_bits(self) -> bool {
        matches!(self, SqlType::Bit(_) | SqlType::Varbit(_))
    }

    /// Whether values are compared by keys that are made of them.
    pub fn has_keys(self) -> bool {
        matches!(self, SqlType::Jsonb | SqlType::Citext | SqlType::Hstore | SqlType::Tsvector | SqlType::Tsquery)
    }

    /// True when min/max bounds are kept for pages of this type.
    pub fn has_bounds(self) -> bool {
        let has_none = matches!(self, SqlType::Bytea | SqlType::Interval | SqlType::Array(_) | SqlType::Composite(_));
        !has_none && self.range_over().is_none() && !self.has_own_order()
    }
}

#[cfg(test)]
mod tests {
    use super::SqlType;
    use crate::{Element, Figure, RangeOver, Reg, TypeId};

    #[test]
    fn every_name_parses_back() {
        let all = [
            SqlType::Bool,
            SqlType::Int2,
            SqlType::Int4,
            SqlType::Int8,
            SqlType::Float4,
            SqlType::Float8,
            SqlType::NUMERIC,
            SqlType::Numeric { precision: 15, scale: 2 },
            SqlType::Numeric { precision: 38, scale: 9 },
            SqlType::numeric(1000, 20),
            SqlType::numeric(3, 5),
            SqlType::numeric(5, -2),
            SqlType::Text,
            SqlType::Varchar(None),
            SqlType::Varchar(Some(44)),
            SqlType::Char(1),
            SqlType::Bytea,
            SqlType::Date,
            SqlType::Time,
            SqlType::Timestamp,
            SqlType::Timestamptz,
            SqlType::Interval,
            SqlType::Uuid,
            SqlType::Json,
            SqlType::Enum(TypeId(16_384)),
            SqlType::Composite(TypeId(16_386)),
            SqlType::Jsonb,
            SqlType::Jsonpath,
            SqlType::Inet,
            SqlType::Cidr,
            SqlType::Macaddr,
            SqlType::Macaddr8,
            SqlType::Citext,
            SqlType::Hstore,
            SqlType::Ltree,
            SqlType::Lquery,
            SqlType::Ltxtquery,
            SqlType::Tsvector,
            SqlType::Tsquery,
            SqlType::Bit(None),
            SqlType::Bit(Some(3)),
            SqlType::Varbit(None),
            SqlType::Varbit(Some(3)),
            SqlType::Timetz,
            SqlType::Money,
            SqlType::Oid,
            SqlType::Tid,
            SqlType::Name,
            SqlType::QuotedChar,
            SqlType::Void,
            SqlType::Range(RangeOver::User { range: TypeId(16_388), element: Element::kept(SqlType::Text) }),
            SqlType::Multirange(RangeOver::User { range: TypeId(16_388), element: Element::kept(SqlType::Int4.array()) }),
        ];
        let figures = Figure::ALL.into_iter().map(SqlType::Figure);
        let ranges = RangeOver::ALL.into_iter().flat_map(|over| [SqlType::Range(over), SqlType::Multirange(over)]);
        for ty in all.into_iter().chain(ranges).chain(figures).chain(Reg::ALL.map(SqlType::Reg)).flat_map(|ty| [ty, ty.array()]) {
            assert_eq!(SqlType::parse_name(&ty.name()), Some(ty), "{ty:?}");
            assert_eq!(SqlType::parse_stored_name(&ty.stored_name()), Some(ty), "{ty:?}");
            assert_eq!(SqlType::of_field(&ty.field("c", true)), Some(ty), "{ty:?}");
        }
        assert_eq!(SqlType::parse_name("integer[][]"), None);
        assert_eq!(SqlType::Int4.array().array(), SqlType::Int4.array());
    }
}
