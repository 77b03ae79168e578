//! SQL types, and the Arrow types that their values have.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};

use crate::{Digits, Element, Figure, RangeOver, Reg, TypeId, VectorKind, is_range};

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

/// The prefix of an enum's internal type name. The id follows.
pub(crate) const ENUM: &str = "enum:";
/// The prefix of a composite type's internal name. The id follows.
pub(crate) const COMPOSITE: &str = "composite:";
/// The stored width of an `inet`: family, network, prefix length and address. The bytes sort in address order.
pub const INET_BYTES: i32 = 34;
/// The stored width of a `cidr`: an `inet` without the address.
pub const CIDR_BYTES: i32 = 18;
/// The stored width of a `macaddr`.
pub const MACADDR_BYTES: i32 = 6;
/// The stored width of a `macaddr8`.
pub const MACADDR8_BYTES: i32 = 8;
/// The stored width of a `timetz`.
pub const TIMETZ_BYTES: i32 = 12;
/// The stored width of a `tid`: block, offset and one padding byte, because each fixed width identifies one type.
pub const TID_BYTES: i32 = 7;
/// The stored width of a `money`, including a sign byte so that the bytes sort by amount. Each fixed width identifies one type.
pub const MONEY_BYTES: i32 = 9;

/// A SQL data type. Several SQL types may share one Arrow type (text, varchar, json).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum SqlType {
    Bool,
    /// The SQL type `smallint`.
    Int2,
    /// The SQL type `integer`.
    Int4,
    /// The SQL type `bigint`.
    Int8,
    /// The SQL type `real`.
    Float4,
    /// The SQL type `double precision`.
    Float8,
    /// The SQL type `numeric(precision, scale)` with a precision of at most 38.
    Numeric {
        /// The total number of decimal digits, 1 to 38.
        precision: u8,
        /// The number of digits after the decimal point, 0 to `precision`.
        scale: i8,
    },
    Text,
    /// The SQL type `varchar(n)`; `None` if no length is declared.
    Varchar(Option<u32>),
    /// The SQL type `char(n)`. Stored without trailing blanks, which comparisons ignore, and padded on output.
    Char(u32),
    Bytea,
    Date,
    /// The SQL type `time without time zone`, in microseconds.
    Time,
    /// The SQL type `timestamp without time zone`, in microseconds.
    Timestamp,
    /// The SQL type `timestamp with time zone`, in microseconds UTC.
    Timestamptz,
    Interval,
    /// The SQL type `uuid`, stored as canonical text, which sorts like the binary form.
    Uuid,
    /// The SQL type `json`, stored as the input text.
    Json,
    /// A user-defined enum type. A value is stored as its label.
    Enum(TypeId),
    /// A composite type or a relation's row type. A value is stored as the row's text in the default style. It is an Arrow struct when
    /// built from its fields or about to be returned as a result.
    Composite(TypeId),
    /// The SQL type `jsonb`, stored as PostgreSQL's output text.
    Jsonb,
    /// The SQL type `jsonpath`, stored as PostgreSQL's output text.
    Jsonpath,
    /// The SQL type `inet`: an IP address with its network.
    Inet,
    /// The SQL type `cidr`: an IP network.
    Cidr,
    Macaddr,
    Macaddr8,
    /// The extension type `citext`: case-insensitive text.
    Citext,
    /// The extension type `hstore`: key-value pairs, stored as PostgreSQL's output text.
    Hstore,
    /// The extension type `ltree`: a path of dot-separated labels. A dot sorts before any label, so byte order is value order.
    Ltree,
    /// The extension type `lquery`: a pattern for `ltree` paths, stored as PostgreSQL's output text.
    Lquery,
    /// The extension type `ltxtquery`: a condition on `ltree` labels, stored as PostgreSQL's output text.
    Ltxtquery,
    /// The SQL type `tsvector`: lexemes with positions, stored as PostgreSQL's output text.
    Tsvector,
    /// The SQL type `tsquery`: lexemes joined by operators, stored as PostgreSQL's output text.
    Tsquery,
    /// The SQL type `bit(n)`, stored as a string of digits. Literals and operator results have no length.
    Bit(Option<u32>),
    /// The SQL type `bit varying(n)`, stored as a string of digits.
    Varbit(Option<u32>),
    /// The SQL type `time with time zone`.
    Timetz,
    Money,
    /// A one-dimensional array type with the lower bound 1, such as `integer[]`.
    Array(Element),
    /// Arbitrary-precision `numeric`, including NaN and infinities. Used if no precision is declared or the precision does not fit into 128
    /// bits.
    Exact(Option<Digits>),
    /// A range type, such as `int4range`.
    Range(RangeOver),
    /// A multirange type, such as `int4multirange`: a set of disjoint ranges.
    Multirange(RangeOver),
    /// A geometric type such as `point`, stored as PostgreSQL's output text.
    Figure(Figure),
    /// The SQL type `oid`: an unsigned 32-bit object identifier.
    Oid,
    /// The SQL type `tid`: a row's location, as in the column `ctid`.
    Tid,
    /// The SQL type `name`: an identifier of at most 63 bytes.
    Name,
    /// The single-byte SQL type `"char"`.
    QuotedChar,
    /// The pseudo-type `void`, for functions without a result. No column has this type.
    Void,
    /// An oid alias type such as `regclass`, which is parsed and printed as an object name.
    Reg(Reg),
    /// The SQL type `xml`, stored as the input text.
    Xml,
    /// A type of the extension `vector`, with its dimensions if they are declared.
    Vector(VectorKind, Option<u32>),
    /// The SQL type `bpchar`: `char` without a length. Stored with its trailing blanks, which comparisons ignore.
    Bpchar,
}

impl SqlType {
    /// `numeric` without a precision.
    pub const NUMERIC: SqlType = SqlType::Exact(None);

    /// Returns the array type of this type. An array type is returned unchanged, since types do not record dimensions.
    pub fn array(self) -> SqlType {
        SqlType::Array(Element::of(self))
    }

    /// The type of an array's elements.
    pub fn element(self) -> Option<SqlType> {
        if let SqlType::Array(element) = self { Some(element.ty()) } else { None }
    }

    /// Returns the type with `text` in place of `bpchar`, as definitions have it that were stored below level 11 of the log.
    pub fn bpchar_as_text(self) -> SqlType {
        match self {
            SqlType::Bpchar => SqlType::Text,
            SqlType::Array(element) => element.ty().bpchar_as_text().array(),
            other => other,
        }
    }

    /// Whether the type is `bpchar` or an array of it, whose values keep trailing blanks that comparisons ignore.
    pub fn has_blanks(self) -> bool {
        self.element().unwrap_or(self) == SqlType::Bpchar
    }

    /// Returns the id of the user-defined type, if this is such a type or an array of one.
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
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Uuid | SqlType::Enum(_) => {
                DataType::Utf8View
            }
            SqlType::Composite(_) | SqlType::Figure(_) | SqlType::Name | SqlType::QuotedChar | SqlType::Void => DataType::Utf8View,
            SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Citext | SqlType::Hstore => DataType::Utf8View,
            SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Tsvector | SqlType::Tsquery => DataType::Utf8View,
            SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery | SqlType::Xml => DataType::Utf8View,
            SqlType::Bytea | SqlType::Vector(..) => DataType::BinaryView,
            SqlType::Date => DataType::Date32,
            SqlType::Time => DataType::Time64(TimeUnit::Microsecond),
            SqlType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            SqlType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::from("UTC"))),
            SqlType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            // No other SQL type maps to this Arrow type, so the Arrow type alone identifies the encoding.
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

    /// Returns the type's name without length or precision, such as `character varying[]`.
    pub fn unbounded_name(self) -> String {
        match self {
            SqlType::Array(element) => format!("{}[]", element.ty().unbounded_name()),
            SqlType::Bpchar => "character".into(),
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
            SqlType::Bpchar => "bpchar".into(),
            SqlType::Bytea => "bytea".into(),
            SqlType::Date => "date".into(),
            SqlType::Time => "time without time zone".into(),
            SqlType::Timestamp => "timestamp without time zone".into(),
            SqlType::Timestamptz => "timestamp with time zone".into(),
            SqlType::Interval => "interval".into(),
            SqlType::Uuid => "uuid".into(),
            SqlType::Json => "json".into(),
            // Users may rename the type, so its name replaces the id only when shown to users.
            SqlType::Enum(id) => format!("{ENUM}{id}"),
            SqlType::Composite(TypeId::RECORD) => "record".into(),
            SqlType::Composite(id) => format!("{COMPOSITE}{id}"),
            SqlType::Jsonb => "jsonb".into(),
            SqlType::Jsonpath => "jsonpath".into(),
            SqlType::Xml => "xml".into(),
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
            SqlType::Vector(kind, None) => kind.name().into(),
            SqlType::Vector(kind, Some(n)) => format!("{}({n})", kind.name()),
        }
    }

    /// Parses a type name that [`SqlType::name`] returned; `None` for any other text.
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
            ("bpchar", None) => SqlType::Bpchar,
            ("bytea", None) => SqlType::Bytea,
            ("date", None) => SqlType::Date,
            ("time without time zone", None) => SqlType::Time,
            ("timestamp without time zone", None) => SqlType::Timestamp,
            ("timestamp with time zone", None) => SqlType::Timestamptz,
            ("interval", None) => SqlType::Interval,
            ("uuid", None) => SqlType::Uuid,
            ("json", None) => SqlType::Json,
            ("jsonb", None) => SqlType::Jsonb,
            ("xml", None) => SqlType::Xml,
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
            (name, None) if let Some(kind) = VectorKind::named(name) => SqlType::Vector(kind, None),
            (name, Some(n)) => SqlType::Vector(VectorKind::named(name)?, Some(number(n)?)),
            (name, None) => match (name.strip_prefix(ENUM), name.strip_prefix(COMPOSITE)) {
                (Some(id), _) => SqlType::Enum(TypeId(id.parse().ok()?)),
                (_, Some(id)) => SqlType::Composite(TypeId(id.parse().ok()?)),
                (None, None) => (Figure::named(name).map(SqlType::Figure))
                    .or_else(|| Reg::named(name).map(SqlType::Reg))
                    .or_else(|| SqlType::range_named(name))?,
            },
        })
    }

    /// Builds an Arrow field of this type, with the SQL type in its metadata.
    pub fn field(self, name: &str, nullable: bool) -> Field {
        Field::new(name, self.arrow(), nullable).with_metadata([(FIELD_SQL_TYPE.to_string(), self.name())].into_iter().collect())
    }

    /// Builds a nullable Arrow field for a computed value. The metadata has the SQL type only if the Arrow type does not imply it, because
    /// the rows of VALUES must have equal metadata.
    pub fn computed_field(self, name: &str) -> Field {
        match SqlType::of_arrow(&self.arrow()) == Some(self) {
            true => Field::new(name, self.arrow(), true),
            false => self.field(name, true),
        }
    }

    /// Returns a field's SQL type from its metadata, or else the nearest type for its Arrow type. `None` for nested lists, structs and
    /// other types that no column can have.
    pub fn of_field(field: &Field) -> Option<SqlType> {
        field
            .metadata()
            .get(FIELD_SQL_TYPE)
            .and_then(|name| SqlType::parse_name(name))
            .filter(|t| t.arrow() == *field.data_type())
            .or_else(|| SqlType::of_arrow(field.data_type()))
    }

    /// Returns the composite type of an Arrow struct field, or the array type for a list of structs; `None` for any other field.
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

    /// Whether the type is represented as Arrow text but is not `text`, so that a field's metadata must name the type.
    pub fn is_noted_text(self) -> bool {
        self.is_document()
            || matches!(
                self,
                SqlType::Varchar(_)
                    | SqlType::Char(_)
                    | SqlType::Bpchar
                    | SqlType::Uuid
                    | SqlType::Enum(_)
                    | SqlType::Composite(_)
                    | SqlType::Citext
            )
            || matches!(self, SqlType::Name | SqlType::QuotedChar | SqlType::Void)
    }

    /// Whether values are stored as text in a type-specific format, but operators and functions do not treat them as text.
    pub fn is_document(self) -> bool {
        matches!(self, SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Hstore | SqlType::Tsvector | SqlType::Tsquery)
            || matches!(self, SqlType::Figure(_) | SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery | SqlType::Xml)
            || self.is_bits()
    }

    /// Whether the type is represented as Arrow text but has operators of its own.
    pub fn is_text_with_own_operators(self) -> bool {
        self.is_document() || self == SqlType::Citext
    }

    /// Whether an array of this type looks like an array of text, bigint or bytea in Arrow, so that field metadata must name its elements.
    pub fn is_noted_in_arrays(self) -> bool {
        self.is_text_with_own_operators()
            || matches!(
                self,
                SqlType::Uuid | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Oid | SqlType::Reg(_) | SqlType::Vector(..)
            )
    }

    /// Whether the type is a character type that accepts any text as input, possibly after truncation or padding.
    pub fn is_read_as_text(self) -> bool {
        matches!(self, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Name | SqlType::QuotedChar)
    }

    /// Whether values, or the elements of arrays, have a collation.
    pub fn is_collatable(self) -> bool {
        matches!(
            self.element().unwrap_or(self),
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Name | SqlType::Citext
        )
    }

    /// Whether values are strings of bits.
    pub fn is_bits(self) -> bool {
        matches!(self, SqlType::Bit(_) | SqlType::Varbit(_))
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
    use crate::{Element, Figure, RangeOver, Reg, TypeId, VectorKind};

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
            SqlType::Bpchar,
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
            SqlType::Xml,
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
            SqlType::Vector(VectorKind::Single, Some(3)),
            SqlType::Vector(VectorKind::Half, None),
            SqlType::Vector(VectorKind::Sparse, Some(1_000_000_000)),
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
