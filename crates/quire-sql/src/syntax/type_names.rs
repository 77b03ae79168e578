//! Names of types in statements.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, GeometricTypeKind, ObjectName, ObjectNamePart, TimezoneInfo,
};
use quire_types::{Figure, Reg, SqlType, TypeId, domain_named};

use crate::SqlError;
use crate::postgres::builtin_types;
use crate::syntax::identifiers::split;
use crate::values;

/// A SQL type of the syntax tree as one of ours; 42704 or 0A000 when there is none.
pub(crate) fn sql_type(data_type: &DataType) -> Result<SqlType, SqlError> {
    let length = |l: &Option<CharacterLength>| -> Result<Option<u32>, SqlError> {
        match l {
            None | Some(CharacterLength::Max) => Ok(None),
            Some(CharacterLength::IntegerLength { length, .. }) => match u32::try_from(*length) {
                Ok(n @ 1..=10_485_760) => Ok(Some(n)),
                Ok(0) => Err(SqlError::new("22023", "length for type varchar must be at least 1")),
                _ => Err(SqlError::new("22023", "length for type varchar cannot exceed 10485760")),
            },
        }
    };
    let numeric = |info: &ExactNumberInfo| -> Result<SqlType, SqlError> {
        let (precision, scale) = match info {
            ExactNumberInfo::None => return Ok(SqlType::NUMERIC),
            ExactNumberInfo::Precision(p) => (*p, 0),
            ExactNumberInfo::PrecisionAndScale(p, s) => (*p, *s),
        };
        if !(1..=1000).contains(&precision) {
            return Err(SqlError::new("22023", format!("NUMERIC precision {precision} must be between 1 and 1000")));
        }
        if !(-1000..=1000).contains(&scale) {
            return Err(SqlError::new("22023", format!("NUMERIC scale {scale} must be between -1000 and 1000")));
        }
        Ok(SqlType::numeric(precision as u16, scale as i16))
    };
    Ok(match data_type {
        DataType::Boolean | DataType::Bool => SqlType::Bool,
        DataType::SmallInt(_) | DataType::Int2(_) => SqlType::Int2,
        DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_) => SqlType::Int4,
        DataType::BigInt(_) | DataType::Int8(_) => SqlType::Int8,
        DataType::Real | DataType::Float4 => SqlType::Float4,
        DataType::DoublePrecision | DataType::Float8 | DataType::Double(_) => SqlType::Float8,
        DataType::Float(ExactNumberInfo::Precision(1..=24)) => SqlType::Float4,
        DataType::Float(_) => SqlType::Float8,
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => numeric(info)?,
        DataType::Text => SqlType::Text,
        DataType::Varchar(l) | DataType::CharacterVarying(l) | DataType::CharVarying(l) => SqlType::Varchar(length(l)?),
        DataType::Char(l) | DataType::Character(l) => SqlType::Char(length(l)?.unwrap_or(1)),
        DataType::Bytea => SqlType::Bytea,
        DataType::Date => SqlType::Date,
        DataType::Time(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => SqlType::Time,
        DataType::Time(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => SqlType::Timetz,
        DataType::Timestamp(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => SqlType::Timestamp,
        DataType::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => SqlType::Timestamptz,
        DataType::Interval { .. } => SqlType::Interval,
        DataType::Uuid => SqlType::Uuid,
        DataType::Regclass => SqlType::Reg(Reg::Class),
        DataType::JSON => SqlType::Json,
        DataType::JSONB => SqlType::Jsonb,
        DataType::TsVector => SqlType::Tsvector,
        DataType::TsQuery => SqlType::Tsquery,
        DataType::GeometricType(kind) => SqlType::Figure(figure(kind)),
        DataType::Bit(length) => SqlType::Bit(Some(bits("bit", length.unwrap_or(1))?)),
        DataType::BitVarying(length) | DataType::VarBit(length) => {
            SqlType::Varbit(length.map(|length| bits("varbit", length)).transpose()?)
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => sql_type(item)?.array(),
        DataType::Custom(name, modifiers) => return custom_type(name, modifiers),
        other => return Err(SqlError::new("0A000", format!("type {} is not supported", other.to_string().to_lowercase()))),
    })
}

fn figure(kind: &GeometricTypeKind) -> Figure {
    match kind {
        GeometricTypeKind::Point => Figure::Point,
        GeometricTypeKind::Line => Figure::Line,
        GeometricTypeKind::LineSegment => Figure::Lseg,
        GeometricTypeKind::GeometricBox => Figure::Box,
        GeometricTypeKind::GeometricPath => Figure::Path,
        GeometricTypeKind::Polygon => Figure::Polygon,
        GeometricTypeKind::Circle => Figure::Circle,
    }
}

/// How many bits a type has room for.
fn bits(name: &str, length: u64) -> Result<u32, SqlError> {
    match u32::try_from(length) {
        Ok(n @ 1..=83_886_080) => Ok(n),
        Ok(0) => Err(SqlError::new("22023", format!("length for type {name} must be at least 1"))),
        _ => Err(SqlError::new("22023", format!("length for type {name} cannot exceed 83886080"))),
    }
}

/// Digits of a second, as `timestamp(3)` has them.
pub(crate) fn second_digits(data_type: &DataType) -> Option<u8> {
    match data_type {
        // PostgreSQL warns of more, and takes as many as there are.
        DataType::Timestamp(digits, _) | DataType::Time(digits, _) | DataType::Interval { precision: digits, .. } => {
            digits.map(|n| n.min(6) as u8)
        }
        _ => None,
    }
}

/// `timestamp(3) with time zone`
pub(crate) fn name_with_digits(ty: SqlType, digits: u8) -> String {
    let name = ty.name();
    let (first, rest) = name.split_at(name.find(' ').unwrap_or(name.len()));
    format!("{first}({digits}){rest}")
}

/// The domain that a type of the syntax tree is.
pub(crate) fn domain_of(data_type: &DataType) -> Option<TypeId> {
    let DataType::Custom(name, _) = data_type else { return None };
    let [ObjectNamePart::Identifier(name)] = name.0.as_slice() else { return None };
    domain_named(&name.value).map(|(id, _)| id)
}

/// Whether a type is `domain[]`, which is kept as an array of what the domain is over.
pub(crate) fn is_array_of_domain(data_type: &DataType) -> bool {
    let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = data_type else { return false };
    domain_of(item).is_some() || is_array_of_domain(item)
}

pub(crate) fn custom_type(name: &ObjectName, modifiers: &[String]) -> Result<SqlType, SqlError> {
    let (schema, name) = split(name)?;
    if let (None, Some((_, ty))) = (&schema, domain_named(&name)) {
        return Ok(ty);
    }
    // As `names::user_types` writes those that users define.
    let of_user = SqlType::parse_name(&name).filter(|ty| matches!(ty, SqlType::Enum(_) | SqlType::Composite(_)) || ty.of_user().is_some());
    if let (None, Some(ty)) = (&schema, of_user) {
        return Ok(ty);
    }
    if schema.as_deref().is_none_or(|s| s == "pg_catalog") {
        match (name.as_str(), modifiers.first().and_then(|m| m.parse().ok())) {
            ("bpchar", None) => return Ok(SqlType::Text),
            ("bpchar", Some(n)) => return Ok(SqlType::Char(n)),
            ("varchar", n) => return Ok(SqlType::Varchar(n)),
            ("bool", None) => return Ok(SqlType::Bool),
            ("int2", None) => return Ok(SqlType::Int2),
            ("int4", None) => return Ok(SqlType::Int4),
            ("int8", None) => return Ok(SqlType::Int8),
            ("float4", None) => return Ok(SqlType::Float4),
            ("float8", None) => return Ok(SqlType::Float8),
            ("timestamptz", None) => return Ok(SqlType::Timestamptz),
            ("timetz", None) => return Ok(SqlType::Timetz),
            ("date", None) => return Ok(SqlType::Date),
            ("time", None) => return Ok(SqlType::Time),
            ("timestamp", None) => return Ok(SqlType::Timestamp),
            ("interval", None) => return Ok(SqlType::Interval),
            ("numeric", None) => return Ok(SqlType::NUMERIC),
            ("numeric", Some(precision)) => {
                let scale = modifiers.get(1).and_then(|scale| scale.parse().ok()).unwrap_or_default();
                return sql_type(&DataType::Numeric(ExactNumberInfo::PrecisionAndScale(u64::from(precision), scale)));
            }
            ("uuid", None) => return Ok(SqlType::Uuid),
            ("bytea", None) => return Ok(SqlType::Bytea),
            ("text", None) => return Ok(SqlType::Text),
            ("name", None) => return Ok(SqlType::Name),
            ("oid", None) => return Ok(SqlType::Oid),
            ("void", None) => return Ok(SqlType::Void),
            // Without quotes it is another word to the parser.
            ("char", None) => return Ok(SqlType::QuotedChar),
            ("json", None) => return Ok(SqlType::Json),
            ("jsonb", None) => return Ok(SqlType::Jsonb),
            ("jsonpath", None) => return Ok(SqlType::Jsonpath),
            ("inet", None) => return Ok(SqlType::Inet),
            ("cidr", None) => return Ok(SqlType::Cidr),
            ("macaddr", None) => return Ok(SqlType::Macaddr),
            ("macaddr8", None) => return Ok(SqlType::Macaddr8),
            ("citext", None) => return Ok(SqlType::Citext),
            ("hstore", None) => return Ok(SqlType::Hstore),
            ("bit", None) => return Ok(SqlType::Bit(None)),
            ("varbit", None) => return Ok(SqlType::Varbit(None)),
            ("money", None) => return Ok(SqlType::Money),
            ("tid", None) => return Ok(SqlType::Tid),
            ("tsvector", None) => return Ok(SqlType::Tsvector),
            ("tsquery", None) => return Ok(SqlType::Tsquery),
            ("xml", _) => {
                return Err(SqlError::new("0A000", format!("type {name} is not supported")));
            }
            (name, None) => {
                if let Some(ty) = SqlType::parse_name(name).filter(|ty| ty.range_over().is_some() || matches!(ty, SqlType::Figure(_))) {
                    return Ok(ty);
                }
            }
            _ => {}
        }
        // As the catalogs call it: `_int4`.
        if let Some(ty) = builtin_types::oid_by_name(&name).and_then(|oid| values::sql_type_of_oid(u32::try_from(oid).ok()?))
            && modifiers.is_empty()
        {
            return Ok(ty);
        }
    }
    Err(SqlError::new("42704", format!("type \"{name}\" does not exist")))
}

/// The type of a literal beside values of a type: nothing is cut or rounded to what they, or their items, have room for.
pub(crate) fn roomy(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) if matches!(item.ty(), SqlType::Varchar(_) | SqlType::Char(_)) => SqlType::Text.array(),
        SqlType::Array(item) => roomy(item.ty()).array(),
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Bit(_) => SqlType::Bit(None),
        SqlType::Varbit(_) => SqlType::Varbit(None),
        other => other,
    }
}
