//! PostgreSQL's OIDs, names, lengths and modifiers of types, as in `pg_type`.

use quire_types::{Digits, Figure, RangeOver, Reg, SqlType, VectorKind};

/// Returns PostgreSQL's OID for a type.
pub fn oid_of(ty: SqlType) -> u32 {
    match ty {
        SqlType::Bool => 16,
        SqlType::Bytea => 17,
        SqlType::Int8 => 20,
        SqlType::Int2 => 21,
        SqlType::Int4 => 23,
        SqlType::Text => 25,
        SqlType::Json => 114,
        SqlType::Float4 => 700,
        SqlType::Float8 => 701,
        SqlType::Char(_) | SqlType::Bpchar => 1042,
        SqlType::Varchar(_) => 1043,
        SqlType::Date => 1082,
        SqlType::Time => 1083,
        SqlType::Timestamp => 1114,
        SqlType::Timestamptz => 1184,
        SqlType::Interval => 1186,
        SqlType::Numeric { .. } | SqlType::Exact(_) => 1700,
        SqlType::Uuid => 2950,
        SqlType::Enum(id) | SqlType::Composite(id) => id.0,
        SqlType::Jsonb => 3802,
        SqlType::Jsonpath => 4072,
        SqlType::Xml => 142,
        SqlType::Cidr => 650,
        SqlType::Macaddr => 829,
        SqlType::Macaddr8 => 774,
        SqlType::Inet => 869,
        SqlType::Range(RangeOver::User { range, .. }) => range.0,
        SqlType::Multirange(RangeOver::User { range, .. }) => range.multirange().0,
        SqlType::Range(over) => RANGES.iter().find(|(of, ..)| *of == over).map_or(0, |(_, range, _)| *range),
        SqlType::Multirange(over) => RANGES.iter().find(|(of, ..)| *of == over).map_or(0, |(.., multirange)| *multirange),
        SqlType::Citext => 13_980,
        SqlType::Hstore => 13_982,
        SqlType::Ltree => 14_000,
        SqlType::Lquery => 14_002,
        SqlType::Ltxtquery => 14_004,
        SqlType::Vector(VectorKind::Single, _) => 14_010,
        SqlType::Vector(VectorKind::Half, _) => 14_012,
        SqlType::Vector(VectorKind::Sparse, _) => 14_014,
        SqlType::Tsvector => 3614,
        SqlType::Tsquery => 3615,
        SqlType::Bit(_) => 1560,
        SqlType::Varbit(_) => 1562,
        SqlType::Timetz => 1266,
        SqlType::Money => 790,
        SqlType::QuotedChar => 18,
        SqlType::Name => 19,
        SqlType::Oid => 26,
        SqlType::Reg(reg) => REGS.iter().find(|(of, _)| *of == reg).map_or(0, |(_, oid)| *oid),
        SqlType::Tid => 27,
        SqlType::Void => 2278,
        SqlType::Figure(figure) => FIGURES.iter().find(|(of, ..)| *of == figure).map_or(0, |(_, oid, _)| *oid),
        SqlType::Array(element) => {
            if let SqlType::Enum(id) | SqlType::Composite(id) = element.ty() {
                return id.of_arrays();
            }
            if let (Some(range), Some(RangeOver::User { .. })) = (element.ty().of_user(), element.ty().range_over()) {
                return range.of_arrays();
            }
            let element = oid_of(element.ty());
            ARRAYS.iter().find(|(of, ..)| *of == element).map_or(0, |(_, array, _)| *array)
        }
    }
}

/// The built-in array types as (element OID, array OID, array type name).
const ARRAYS: [(u32, u32, &str); 70] = [
    (16, 1000, "_bool"),
    (17, 1001, "_bytea"),
    (18, 1002, "_char"),
    (19, 1003, "_name"),
    (26, 1028, "_oid"),
    (27, 1010, "_tid"),
    (24, 1008, "_regproc"),
    (2202, 2207, "_regprocedure"),
    (2205, 2210, "_regclass"),
    (2206, 2211, "_regtype"),
    (4089, 4090, "_regnamespace"),
    (4096, 4097, "_regrole"),
    (3734, 3735, "_regconfig"),
    (3769, 3770, "_regdictionary"),
    (600, 1017, "_point"),
    (601, 1018, "_lseg"),
    (602, 1019, "_path"),
    (603, 1020, "_box"),
    (604, 1027, "_polygon"),
    (628, 629, "_line"),
    (718, 719, "_circle"),
    (20, 1016, "_int8"),
    (21, 1005, "_int2"),
    (23, 1007, "_int4"),
    (25, 1009, "_text"),
    (114, 199, "_json"),
    (142, 143, "_xml"),
    (650, 651, "_cidr"),
    (700, 1021, "_float4"),
    (701, 1022, "_float8"),
    (774, 775, "_macaddr8"),
    (790, 791, "_money"),
    (829, 1040, "_macaddr"),
    (869, 1041, "_inet"),
    (1042, 1014, "_bpchar"),
    (1043, 1015, "_varchar"),
    (1082, 1182, "_date"),
    (1083, 1183, "_time"),
    (1114, 1115, "_timestamp"),
    (1184, 1185, "_timestamptz"),
    (1186, 1187, "_interval"),
    (1266, 1270, "_timetz"),
    (1560, 1561, "_bit"),
    (1562, 1563, "_varbit"),
    (1700, 1231, "_numeric"),
    (2950, 2951, "_uuid"),
    (3614, 3643, "_tsvector"),
    (3615, 3645, "_tsquery"),
    (3802, 3807, "_jsonb"),
    (3904, 3905, "_int4range"),
    (3906, 3907, "_numrange"),
    (3908, 3909, "_tsrange"),
    (3910, 3911, "_tstzrange"),
    (3912, 3913, "_daterange"),
    (3926, 3927, "_int8range"),
    (4072, 4073, "_jsonpath"),
    (4451, 6150, "_int4multirange"),
    (4532, 6151, "_nummultirange"),
    (4533, 6152, "_tsmultirange"),
    (4534, 6153, "_tstzmultirange"),
    (4535, 6155, "_datemultirange"),
    (4536, 6157, "_int8multirange"),
    (13_980, 13_981, "_citext"),
    (13_982, 13_983, "_hstore"),
    (14_000, 14_001, "_ltree"),
    (14_002, 14_003, "_lquery"),
    (14_004, 14_005, "_ltxtquery"),
    (14_010, 14_011, "_vector"),
    (14_012, 14_013, "_halfvec"),
    (14_014, 14_015, "_sparsevec"),
];

/// The built-in range types as (subtype, range OID, multirange OID).
const RANGES: [(RangeOver, u32, u32); 6] = [
    (RangeOver::Int4, 3904, 4451),
    (RangeOver::Numeric, 3906, 4532),
    (RangeOver::Timestamp, 3908, 4533),
    (RangeOver::Timestamptz, 3910, 4534),
    (RangeOver::Date, 3912, 4535),
    (RangeOver::Int8, 3926, 4536),
];

/// The OIDs of `regclass` and the other object identifier types.
const REGS: [(Reg, u32); 8] = [
    (Reg::Proc, 24),
    (Reg::Procedure, 2202),
    (Reg::Class, 2205),
    (Reg::Type, 2206),
    (Reg::Namespace, 4089),
    (Reg::Role, 4096),
    (Reg::Config, 3734),
    (Reg::Dictionary, 3769),
];

/// The geometric types as (type, OID, value size in bytes). The size is -1 for a variable length.
const FIGURES: [(Figure, u32, i16); 7] = [
    (Figure::Point, 600, 16),
    (Figure::Lseg, 601, 32),
    (Figure::Path, 602, -1),
    (Figure::Box, 603, 32),
    (Figure::Polygon, 604, -1),
    (Figure::Line, 628, 24),
    (Figure::Circle, 718, 24),
];

/// Returns the built-in type with this OID, without a modifier.
pub fn sql_type_of_oid(oid: u32) -> Option<SqlType> {
    Some(match oid {
        16 => SqlType::Bool,
        17 => SqlType::Bytea,
        20 => SqlType::Int8,
        21 => SqlType::Int2,
        23 => SqlType::Int4,
        25 => SqlType::Text,
        114 => SqlType::Json,
        700 => SqlType::Float4,
        701 => SqlType::Float8,
        1042 => SqlType::Bpchar,
        1043 => SqlType::Varchar(None),
        1082 => SqlType::Date,
        1083 => SqlType::Time,
        1114 => SqlType::Timestamp,
        1184 => SqlType::Timestamptz,
        1186 => SqlType::Interval,
        1700 => SqlType::NUMERIC,
        2278 => SqlType::Void,
        2950 => SqlType::Uuid,
        3802 => SqlType::Jsonb,
        4072 => SqlType::Jsonpath,
        142 => SqlType::Xml,
        650 => SqlType::Cidr,
        829 => SqlType::Macaddr,
        774 => SqlType::Macaddr8,
        869 => SqlType::Inet,
        13_980 => SqlType::Citext,
        13_982 => SqlType::Hstore,
        14_000 => SqlType::Ltree,
        14_002 => SqlType::Lquery,
        14_004 => SqlType::Ltxtquery,
        14_010 => SqlType::Vector(VectorKind::Single, None),
        14_012 => SqlType::Vector(VectorKind::Half, None),
        14_014 => SqlType::Vector(VectorKind::Sparse, None),
        3614 => SqlType::Tsvector,
        3615 => SqlType::Tsquery,
        1560 => SqlType::Bit(None),
        1562 => SqlType::Varbit(None),
        1266 => SqlType::Timetz,
        790 => SqlType::Money,
        18 => SqlType::QuotedChar,
        19 => SqlType::Name,
        26 => SqlType::Oid,
        27 => SqlType::Tid,
        _ if let Some((reg, _)) = REGS.iter().find(|(_, of)| *of == oid) => SqlType::Reg(*reg),
        600..=604 | 628 | 718 => SqlType::Figure(FIGURES.iter().find(|(_, of, _)| *of == oid)?.0),
        _ => match RANGES.iter().find(|(_, range, multirange)| [*range, *multirange].contains(&oid)) {
            Some((over, range, _)) if *range == oid => SqlType::Range(*over),
            Some((over, ..)) => SqlType::Multirange(*over),
            None => {
                let (element, ..) = ARRAYS.iter().find(|(_, array, _)| *array == oid)?;
                sql_type_of_oid(*element)?.array()
            }
        },
    })
}

/// Returns a type's internal name, as in `pg_type.typname`.
pub fn type_name(ty: SqlType) -> &'static str {
    match ty {
        SqlType::Bool => "bool",
        SqlType::Bytea => "bytea",
        SqlType::Int8 => "int8",
        SqlType::Int2 => "int2",
        SqlType::Int4 => "int4",
        SqlType::Text => "text",
        SqlType::Json => "json",
        SqlType::Float4 => "float4",
        SqlType::Float8 => "float8",
        SqlType::Char(_) | SqlType::Bpchar => "bpchar",
        SqlType::Varchar(_) => "varchar",
        SqlType::Date => "date",
        SqlType::Time => "time",
        SqlType::Timestamp => "timestamp",
        SqlType::Timestamptz => "timestamptz",
        SqlType::Interval => "interval",
        SqlType::Numeric { .. } | SqlType::Exact(_) => "numeric",
        SqlType::Uuid => "uuid",
        // The enum's real name is in the catalog.
        SqlType::Enum(_) => "anyenum",
        SqlType::Composite(_) => "record",
        SqlType::Jsonb => "jsonb",
        SqlType::Jsonpath => "jsonpath",
        SqlType::Xml => "xml",
        SqlType::Cidr => "cidr",
        SqlType::Macaddr => "macaddr",
        SqlType::Macaddr8 => "macaddr8",
        SqlType::Inet => "inet",
        SqlType::Range(over) => over.range_name(),
        SqlType::Multirange(over) => over.multirange_name(),
        SqlType::Citext => "citext",
        SqlType::Hstore => "hstore",
        SqlType::Ltree => "ltree",
        SqlType::Lquery => "lquery",
        SqlType::Ltxtquery => "ltxtquery",
        SqlType::Vector(kind, _) => kind.name(),
        SqlType::Tsvector => "tsvector",
        SqlType::Tsquery => "tsquery",
        SqlType::Bit(_) => "bit",
        SqlType::Varbit(_) => "varbit",
        SqlType::Timetz => "timetz",
        SqlType::Money => "money",
        SqlType::QuotedChar => "char",
        SqlType::Name => "name",
        SqlType::Oid => "oid",
        SqlType::Reg(reg) => reg.name(),
        SqlType::Tid => "tid",
        SqlType::Void => "void",
        SqlType::Figure(figure) => figure.name(),
        SqlType::Array(_) => {
            let oid = oid_of(ty);
            ARRAYS.iter().find(|(_, array, _)| *array == oid).map_or("", |(.., name)| name)
        }
    }
}

/// Returns `pg_type.typlen`: the size of a value in bytes, or -1 for a variable length.
pub fn typlen(ty: SqlType) -> i16 {
    match ty {
        SqlType::Bool => 1,
        SqlType::Int2 => 2,
        SqlType::Int4 | SqlType::Float4 | SqlType::Date | SqlType::Enum(_) => 4,
        SqlType::Int8
        | SqlType::Float8
        | SqlType::Money
        | SqlType::Macaddr8
        | SqlType::Time
        | SqlType::Timestamp
        | SqlType::Timestamptz => 8,
        SqlType::Interval | SqlType::Uuid => 16,
        SqlType::Macaddr | SqlType::Tid => 6,
        SqlType::Timetz => 12,
        SqlType::Numeric { .. } | SqlType::Exact(_) | SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bytea => -1,
        SqlType::Bpchar | SqlType::Range(_) | SqlType::Multirange(_) | SqlType::Composite(_) => -1,
        SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Inet | SqlType::Cidr | SqlType::Array(_) => -1,
        SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery | SqlType::Xml | SqlType::Vector(..) => -1,
        SqlType::Citext | SqlType::Hstore | SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Tsvector | SqlType::Tsquery => -1,
        SqlType::QuotedChar => 1,
        SqlType::Oid | SqlType::Reg(_) | SqlType::Void => 4,
        SqlType::Name => 64,
        SqlType::Figure(figure) => FIGURES.iter().find(|(of, ..)| *of == figure).map_or(-1, |(.., bytes)| *bytes),
    }
}

/// Returns a type's modifier as in `atttypmod`, or -1 if it has none.
pub fn typmod(ty: SqlType) -> i32 {
    match ty {
        // The greatest precision stands for computed values, and for stored numerics that were declared without a precision.
        SqlType::Numeric { precision: 38, .. } => -1,
        SqlType::Numeric { precision, scale } => ((i32::from(precision) << 16) | i32::from(scale)) + 4,
        // The scale may be negative and has 11 bits.
        SqlType::Exact(Some(Digits { precision, scale })) => ((i32::from(precision) << 16) | (i32::from(scale) & 0x7FF)) + 4,
        SqlType::Varchar(Some(n)) | SqlType::Char(n) => n as i32 + 4,
        SqlType::Bit(Some(n)) | SqlType::Varbit(Some(n)) | SqlType::Vector(_, Some(n)) => n as i32,
        SqlType::Array(element) => typmod(element.ty()),
        _ => -1,
    }
}
