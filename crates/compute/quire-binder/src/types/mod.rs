//! PostgreSQL's types, and their mapping to the types in which Quire stores values.

mod collations;
mod comparable;
mod lookup;
mod modifiers;
mod names;
pub(crate) mod polymorphism;

use std::sync::{Arc, LazyLock};

pub(crate) use lookup::TypeName;
pub use modifiers::IntervalField;
use quire_types::{Catalog, ColumnDef, Figure, FunctionType, RangeOver, Reg, SqlType, TypeDef, TypeId, TypeKind, VectorKind};

use crate::builtins::{PG_TEXTSEARCH, VECTOR, type_info, type_named};

/// A PostgreSQL type with its modifier, such as `numeric(15, 2)`. The modifier of an array applies to its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Type {
    pub oid: u32,
    /// The type modifier, PostgreSQL's `typmod`, or -1 for none. For a `record` it is meaningful only to the [`crate::Binder`] that made
    /// it.
    pub modifier: i32,
}

macro_rules! constants {
    ($($name:ident $oid:literal)*) => {
        impl Type {
            $(pub const $name: Type = Type::new($oid);)*
        }
    };
}

constants! {
    BOOL 16 BYTEA 17 CHAR 18 NAME 19 INT8 20 INT2 21 INT2VECTOR 22 INT4 23 REGPROC 24 TEXT 25 OID 26 TID 27 XID 28 CID 29 OIDVECTOR 30
    JSON 114 XML 142 PG_NODE_TREE 194 POINT 600 LSEG 601 PATH 602 BOX 603 POLYGON 604 LINE 628 CIDR 650 FLOAT4 700 FLOAT8 701
    UNKNOWN 705 CIRCLE 718 MACADDR8 774 MONEY 790 MACADDR 829 INET 869 ACLITEM 1033 BPCHAR 1042 VARCHAR 1043 DATE 1082 TIME 1083
    TIMESTAMP 1114 TIMESTAMPTZ 1184 INTERVAL 1186 TIMETZ 1266 BIT 1560 VARBIT 1562 NUMERIC 1700 REFCURSOR 1790 REGPROCEDURE 2202
    REGOPER 2203 REGOPERATOR 2204 REGCLASS 2205 REGTYPE 2206 RECORD 2249 CSTRING 2275 VOID 2278 TRIGGER 2279 INTERNAL 2281 UUID 2950
    TXID_SNAPSHOT 2970 PG_LSN 3220 TSVECTOR 3614 TSQUERY 3615 REGCONFIG 3734 REGDICTIONARY 3769 JSONB 3802 JSONPATH 4072
    REGNAMESPACE 4089 REGROLE 4096 REGCOLLATION 4191 PG_SNAPSHOT 5038 XID8 5069 CITEXT 13980 HSTORE 13982
    VECTOR 14010 HALFVEC 14012 SPARSEVEC 14014 BM25QUERY 14016 PG_DDL_COMMAND 32

    ANY 2276 ANYARRAY 2277 ANYELEMENT 2283 ANYNONARRAY 2776 ANYENUM 3500 ANYRANGE 3831 ANYMULTIRANGE 4537 ANYCOMPATIBLE 5077
    ANYCOMPATIBLEARRAY 5078 ANYCOMPATIBLENONARRAY 5079 ANYCOMPATIBLERANGE 5080 ANYCOMPATIBLEMULTIRANGE 4538

    BOOL_ARRAY 1000 INT2_ARRAY 1005 INT4_ARRAY 1007 TEXT_ARRAY 1009 BPCHAR_ARRAY 1014 INT8_ARRAY 1016 FLOAT8_ARRAY 1022 OID_ARRAY 1028
    NUMERIC_ARRAY 1231 RECORD_ARRAY 2287
}

/// The storage type of each built-in non-array type that has its own representation, without modifiers.
static STORAGE_TYPES: LazyLock<Vec<(Type, SqlType)>> = LazyLock::new(|| {
    use SqlType::*;
    let by_name = |name: &str| type_named(name).expect("PostgreSQL has each built-in type").ty;
    let renamed = [
        (Type::INT4, Int4),
        (Type::INT8, Int8),
        (Type::TEXT, Text),
        (Type::BOOL, Bool),
        (Type::NUMERIC, Exact(None)),
        (Type::VARCHAR, Varchar(None)),
        (Type::BPCHAR, Bpchar),
        (Type::INT2, Int2),
        (Type::FLOAT4, Float4),
        (Type::FLOAT8, Float8),
        (Type::TIME, Time),
        (Type::TIMETZ, Timetz),
        (Type::TIMESTAMP, Timestamp),
        (Type::TIMESTAMPTZ, Timestamptz),
        (Type::VARBIT, Varbit(None)),
        (Type::CHAR, QuotedChar),
    ];
    let others = [Date, Interval, Uuid, Json, Jsonb, Jsonpath, Bytea, Oid, Name, Inet, Cidr, Macaddr, Macaddr8, Citext, Hstore]
        .into_iter()
        .chain([Tsvector, Tsquery, Ltree, Lquery, Ltxtquery, Xml, Bit(None), Money, Tid, Void, Composite(TypeId::RECORD)])
        .chain(self::Reg::ALL.map(SqlType::Reg))
        .chain(self::Figure::ALL.map(SqlType::Figure))
        .chain(RangeOver::ALL.into_iter().flat_map(|over| [Range(over), Multirange(over)]));
    renamed.into_iter().chain(others.map(|held| (by_name(&held.name()), held))).collect()
});

impl Type {
    pub const fn new(oid: u32) -> Type {
        Type { oid, modifier: -1 }
    }

    /// Returns the type without its modifier.
    pub const fn plain(self) -> Type {
        Type::new(self.oid)
    }

    pub const fn with_modifier(self, modifier: i32) -> Type {
        Type { oid: self.oid, modifier }
    }

    /// Whether two types have the same oid, ignoring their modifiers.
    pub const fn is(self, other: Type) -> bool {
        self.oid == other.oid
    }

    pub fn of(held: SqlType) -> Type {
        match held {
            SqlType::Numeric { precision, scale } => Type::numeric(precision.into(), scale.into()),
            SqlType::Exact(Some(digits)) => Type::numeric(digits.precision, digits.scale),
            SqlType::Varchar(Some(length)) => Type::VARCHAR.with_length(length),
            SqlType::Char(length) => Type::BPCHAR.with_length(length),
            SqlType::Bit(Some(length)) => Type::BIT.with_length(length),
            SqlType::Varbit(Some(length)) => Type::VARBIT.with_length(length),
            SqlType::Vector(kind, dimensions) => Type::of_vectors(kind).with_modifier(dimensions.map_or(-1, |count| count as i32)),
            SqlType::Enum(id) | SqlType::Composite(id) | SqlType::Range(RangeOver::User { range: id, .. }) => Type::new(id.0),
            SqlType::Multirange(RangeOver::User { range, .. }) => Type::new(range.multirange().0),
            // Only `void` has no arrays, and its values are texts.
            SqlType::Array(element) => Type::of(element.ty()).array_of_scalar().unwrap_or(Type::TEXT_ARRAY),
            _ => STORAGE_TYPES.iter().find(|(_, known)| *known == held).expect("the table has all other types").0,
        }
    }

    fn of_vectors(kind: VectorKind) -> Type {
        match kind {
            VectorKind::Single => Type::VECTOR,
            VectorKind::Half => Type::HALFVEC,
            VectorKind::Sparse => Type::SPARSEVEC,
        }
    }

    /// Returns which of `vector`, `halfvec` and `sparsevec` the type is, if any.
    pub fn vector_kind(self) -> Option<VectorKind> {
        VectorKind::ALL.into_iter().find(|kind| self.is(Type::of_vectors(*kind)))
    }

    /// Returns the declared type of a value: the domain if there is one, and otherwise the type for the storage type.
    pub fn of_declared(held: SqlType, domain: Option<TypeId>) -> Type {
        domain.map_or_else(|| Type::of(held), |domain| Type::new(domain.0))
    }

    /// Returns the domain of an array column's elements. The catalog stores it as the domain of an array column, where that domain is not
    /// itself an array.
    pub fn element_domain(column: &ColumnDef, catalog: &Catalog) -> Option<TypeId> {
        column
            .domain
            .filter(|id| column.ty.element().is_some() && catalog.types.get(*id).is_some_and(|def| def.sql_type().element().is_none()))
    }

    pub fn of_column(column: &ColumnDef, catalog: &Catalog) -> Type {
        if let Some(domain) = Type::element_domain(column, catalog) {
            return Type::new(domain.of_arrays());
        }
        let ty = Type::of_declared(column.ty, column.domain);
        column
            .digits
            .filter(|_| column.domain.is_none())
            .map_or(ty, |digits| ty.with_modifier(column.ty.element().map_or(ty, Type::of).with_column_digits(digits).modifier))
    }

    /// Converts the declared type of a function's argument or result to a type without modifier.
    pub fn of_function(declared: FunctionType) -> Type {
        match declared {
            FunctionType::Value(held, domain) => Type::of_declared(held, domain).plain(),
            FunctionType::System(oid) => Type::new(oid),
        }
    }

    /// Converts the type to the form in which the catalog stores it for a function, without modifiers.
    pub fn in_declaration(self, catalog: &Catalog) -> FunctionType {
        // Declarations store these by oid, although columns can have them too.
        const BY_OID: [Type; 5] = [Type::VOID, Type::NAME, Type::OID, Type::BPCHAR, Type::BPCHAR_ARRAY];
        let Some(held) = self.base(catalog).plain().sql_type(catalog) else { return FunctionType::System(self.oid) };
        let is_held_as_itself = Type::of(held).is(self) || !self.is_builtin();
        match self.is_domain(catalog) {
            // The values of a `char(n)` are held without trailing blanks, and so are texts.
            true if self.base(catalog).modifier >= 0 => FunctionType::Value(held.bpchar_as_text(), Some(TypeId(self.oid))),
            true => FunctionType::Value(held, Some(TypeId(self.oid))),
            false if is_held_as_itself && !BY_OID.contains(&self.plain()) && !matches!(held, SqlType::Reg(_)) => {
                FunctionType::Value(held, None)
            }
            false => FunctionType::System(self.oid),
        }
    }

    /// Returns the type in which Quire stores values of this type, or `None` if Quire has no such values.
    pub fn sql_type(self, catalog: &Catalog) -> Option<SqlType> {
        Some(match self.plain() {
            Type::NUMERIC => self.digits().map_or(SqlType::NUMERIC, |(precision, scale)| SqlType::numeric(precision, scale)),
            Type::VARCHAR => SqlType::Varchar(self.length()),
            Type::BPCHAR => self.length().map_or(SqlType::Bpchar, SqlType::Char),
            Type::BIT => SqlType::Bit(self.length()),
            Type::VARBIT => SqlType::Varbit(self.length()),
            _ if let Some(kind) = self.vector_kind() => SqlType::Vector(kind, self.dimensions()),
            Type::XID | Type::XID8 | Type::CID => SqlType::Int8,
            Type::REGOPER | Type::REGOPERATOR | Type::REGCOLLATION => SqlType::Oid,
            // Some columns of the system catalogs are of type `anyarray`.
            Type::ANYARRAY => SqlType::Text.array(),
            Type::UNKNOWN | Type::CSTRING | Type::PG_DDL_COMMAND => SqlType::Text,
            plain if let Some((_, held)) = STORAGE_TYPES.iter().find(|(known, _)| *known == plain) => *held,
            _ if let Some(def) = self.definition(catalog) => def.sql_type(),
            _ if let Some(element) = self.element(catalog) => element.sql_type(catalog)?.array(),
            _ if self.is_row(catalog) => SqlType::Composite(TypeId(self.oid)),
            _ => return type_info(self.oid).filter(|info| info.kind != b'p').map(|_| SqlType::Text),
        })
    }

    /// Whether a definition that has the storage type `held` holds values of this type unchanged. A definition from below level 11 of the
    /// log has `text` for `bpchar`.
    pub fn is_held_as(self, held: SqlType, catalog: &Catalog) -> bool {
        self.sql_type(catalog).is_some_and(|own| own == held || own.bpchar_as_text() == held)
    }

    /// Returns the catalog definition of a type that CREATE TYPE or CREATE DOMAIN made.
    pub fn definition(self, catalog: &Catalog) -> Option<&Arc<TypeDef>> {
        if self.is_builtin() { None } else { catalog.types.get(TypeId(self.oid)) }
    }

    /// Whether PostgreSQL or one of its extensions defines the type. The domains of `information_schema` count as user-defined.
    pub fn is_builtin(self) -> bool {
        /// The lowest oid of a user-defined object.
        const USER_OID_MIN: u32 = 16_384;
        self.oid < USER_OID_MIN && !quire_types::is_system_domain(self.oid)
    }

    pub fn is_domain(self, catalog: &Catalog) -> bool {
        self.definition(catalog).is_some_and(|def| def.domain().is_some())
    }

    /// Returns the base type of a domain with its modifier, or else the type itself.
    pub fn base(self, catalog: &Catalog) -> Type {
        self.definition(catalog).and_then(|def| def.domain()).map_or(self, |domain| Type::of(domain.ty))
    }

    /// Returns the element type of an array, of a vector type of the system catalogs, or of a domain over an array.
    pub fn element(self, catalog: &Catalog) -> Option<Type> {
        let ty = self.base(catalog);
        if ty.is_builtin() {
            let info = type_info(ty.oid).filter(|info| info.category == b'A' || ty.is(Type::RECORD_ARRAY))?;
            return Some(info.element?.with_modifier(ty.modifier));
        }
        let exists = |ty: &Type| ty.definition(catalog).is_some() || ty.relation(catalog).is_some();
        let element = if TypeId(ty.oid).is_defined() { ty.oid - 1 } else { TypeId::of_rows_in(ty.oid).0 };
        Some(Type::new(element)).filter(|element| exists(element) && !exists(&ty))
    }

    /// Returns the array type whose elements have this type, or `None` if this type is already an array.
    pub fn array(self, catalog: &Catalog) -> Option<Type> {
        let is_users_array = !self.is_builtin() && !self.is_domain(catalog) && self.element(catalog).is_some();
        if is_users_array { None } else { self.array_of_scalar() }
    }

    fn array_of_scalar(self) -> Option<Type> {
        match self.is_builtin() {
            true => Some(type_info(self.oid)?.array?.with_modifier(self.modifier)),
            false => Some(Type::new(TypeId(self.oid).of_arrays())),
        }
    }

    /// Returns, for a range or multirange type, the types of the bounds, of the range and of the multirange.
    pub fn range(self, catalog: &Catalog) -> Option<[Type; 3]> {
        let ty = self.base(catalog);
        let Some(def) = ty.definition(catalog) else { return type_info(ty.oid)?.range };
        let over = def.sql_type().range_over()?;
        let bounds = Type::of_declared(over.element(), catalog.types.domain_of_bounds(def.sql_type()));
        Some([bounds, Type::of(SqlType::Range(over)), Type::of(SqlType::Multirange(over))].map(|ty| ty.plain()))
    }

    /// Returns the fields of a composite type, of a relation's row type, or of a domain over either. Dropped attributes are omitted.
    pub fn attributes(self, catalog: &Catalog) -> Option<Vec<(String, Type)>> {
        let id = TypeId(self.base(catalog).oid);
        if let Some(table) = id.relation().and_then(|id| catalog.tables.get(&id)) {
            return Some(table.columns.iter().map(|column| (column.name.clone(), Type::of_column(column, catalog))).collect());
        }
        let attributes = catalog.attributes(id)?;
        let kept = attributes.iter().filter(|attribute| !attribute.is_dropped);
        Some(kept.map(|attribute| (attribute.name.clone(), Type::of_declared(attribute.ty, attribute.domain))).collect())
    }

    /// Whether the type is a row type: `record`, a composite type, or a domain over one.
    pub fn is_row(self, catalog: &Catalog) -> bool {
        self.is(Type::RECORD) || !self.is_builtin() && self.category(catalog) == b'C'
    }

    /// Whether the type itself is an enum. A domain over an enum does not count.
    pub fn is_enum(self, catalog: &Catalog) -> bool {
        self.definition(catalog).is_some_and(|def| matches!(def.kind, TypeKind::Enum(_)))
    }

    pub fn is_integer(self) -> bool {
        matches!(self, Type::INT2 | Type::INT4 | Type::INT8)
    }

    /// Whether the type is an integer type, a float or `numeric`.
    pub fn is_number(self) -> bool {
        self.is_integer() || matches!(self.plain(), Type::NUMERIC | Type::FLOAT4 | Type::FLOAT8)
    }

    /// Returns the type's `typcategory`: `S` for strings, `N` for numbers, `A` for arrays and so on. A domain has the category of its base
    /// type.
    pub fn category(self, catalog: &Catalog) -> u8 {
        let ty = self.base(catalog);
        match (type_info(ty.oid), ty.definition(catalog).map(|def| &def.kind)) {
            (Some(info), _) => info.category,
            (_, Some(TypeKind::Enum(_))) => b'E',
            (_, Some(TypeKind::Range(_) | TypeKind::Multirange(_))) => b'R',
            (_, None) if ty.element(catalog).is_some() => b'A',
            _ => b'C',
        }
    }

    /// Whether the type is the preferred type of its category in overload resolution.
    pub(crate) fn is_preferred(self) -> bool {
        type_info(self.oid).is_some_and(|info| info.is_preferred)
    }

    /// Returns the name of the extension that defines the type or its element type.
    pub fn extension(self) -> Option<&'static str> {
        let name = type_info(self.oid).filter(|_| self.oid >= Type::CITEXT.oid)?.name;
        Some(match name.trim_start_matches('_') {
            "lquery" | "ltxtquery" => "ltree",
            "halfvec" | "sparsevec" => VECTOR,
            "bm25query" => PG_TEXTSEARCH,
            own => own,
        })
    }
}
