//! `pg_opclass`: by which operators an access method compares values of a type.

use std::sync::LazyLock;

use arrow::array::{Array, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_binder::{Type, builtins};
use quire_types::{IndexMethod, SqlType};

use crate::base::builtin::{BLOOM, BTREE_GIST, LTREE, PG_TEXTSEARCH, PG_TRGM, VECTOR};
use crate::postgres::{fixed_rows, relations};

const TEXT: i64 = 25;
const INET: i64 = 869;
const ANY_ARRAY: i64 = 2277;
const ANY_ENUM: i64 = 3500;
const ANY_RANGE: i64 = 3831;
const ANY_MULTIRANGE: i64 = 4537;
const RECORD: i64 = 2249;
/// The oid of the access method `bloom`, which as part of an extension has no fixed oid in PostgreSQL.
const BLOOM_METHOD: i64 = 13_969;
const BM25_METHOD: i64 = 13_797;
const IVFFLAT_METHOD: i64 = 13_798;
const HNSW_METHOD: i64 = 13_799;
const BIT: i64 = 1560;
const TSVECTOR: i64 = 3614;
/// The oid of the type `ltree`.
const PATH: i64 = 14_000;
const PATHS: i64 = 14_001;
/// The oids of the types `vector`, `halfvec` and `sparsevec`.
const SINGLES: i64 = 14_010;
const HALVES: i64 = 14_012;
const SPARSE: i64 = 14_014;

/// The index access methods that extensions provide, with the names of these extensions.
pub(crate) const METHODS_OF_EXTENSIONS: [(IndexMethod, &str); 4] =
    [(IndexMethod::Bloom, BLOOM), (IndexMethod::Ivfflat, VECTOR), (IndexMethod::Hnsw, VECTOR), (IndexMethod::Bm25, PG_TEXTSEARCH)];

pub(crate) struct OperatorClass {
    pub(crate) oid: i64,
    pub(crate) name: String,
    pub(crate) method: i64,
    pub(crate) input: i64,
    pub(crate) is_default: bool,
}

static ALL: LazyLock<Vec<OperatorClass>> =
    LazyLock::new(|| read().unwrap_or_default().into_iter().chain(OF_EXTENSIONS.iter().flat_map(|(name, _)| of_extension(name))).collect());

/// The operator classes of each extension: their names, access methods and input types.
const OF_EXTENSIONS: [(&str, &[(&str, IndexMethod, i64)]); 5] = [
    (PG_TRGM, &[("gin_trgm_ops", IndexMethod::Gin, TEXT), ("gist_trgm_ops", IndexMethod::Gist, TEXT)]),
    (
        BTREE_GIST,
        &[
            ("gist_bool_ops", IndexMethod::Gist, 16),
            ("gist_bytea_ops", IndexMethod::Gist, 17),
            ("gist_int8_ops", IndexMethod::Gist, 20),
            ("gist_int2_ops", IndexMethod::Gist, 21),
            ("gist_int4_ops", IndexMethod::Gist, 23),
            ("gist_text_ops", IndexMethod::Gist, TEXT),
            ("gist_oid_ops", IndexMethod::Gist, 26),
            ("gist_cidr_ops", IndexMethod::Gist, 650),
            ("gist_float4_ops", IndexMethod::Gist, 700),
            ("gist_float8_ops", IndexMethod::Gist, 701),
            ("gist_macaddr8_ops", IndexMethod::Gist, 774),
            ("gist_cash_ops", IndexMethod::Gist, 790),
            ("gist_macaddr_ops", IndexMethod::Gist, 829),
            ("gist_inet_ops", IndexMethod::Gist, INET),
            ("gist_bpchar_ops", IndexMethod::Gist, 1042),
            ("gist_date_ops", IndexMethod::Gist, 1082),
            ("gist_time_ops", IndexMethod::Gist, 1083),
            ("gist_timestamp_ops", IndexMethod::Gist, 1114),
            ("gist_timestamptz_ops", IndexMethod::Gist, 1184),
            ("gist_interval_ops", IndexMethod::Gist, 1186),
            ("gist_timetz_ops", IndexMethod::Gist, 1266),
            ("gist_bit_ops", IndexMethod::Gist, BIT),
            ("gist_vbit_ops", IndexMethod::Gist, 1562),
            ("gist_numeric_ops", IndexMethod::Gist, 1700),
            ("gist_uuid_ops", IndexMethod::Gist, 2950),
            ("gist_enum_ops", IndexMethod::Gist, ANY_ENUM),
        ],
    ),
    (
        LTREE,
        &[
            ("ltree_ops", IndexMethod::Btree, PATH),
            ("gist_ltree_ops", IndexMethod::Gist, PATH),
            ("gist__ltree_ops", IndexMethod::Gist, PATHS),
        ],
    ),
    (
        VECTOR,
        &[
            ("vector_ops", IndexMethod::Btree, SINGLES),
            ("vector_l2_ops", IndexMethod::Ivfflat, SINGLES),
            ("vector_ip_ops", IndexMethod::Ivfflat, SINGLES),
            ("vector_cosine_ops", IndexMethod::Ivfflat, SINGLES),
            ("vector_l2_ops", IndexMethod::Hnsw, SINGLES),
            ("vector_ip_ops", IndexMethod::Hnsw, SINGLES),
            ("vector_cosine_ops", IndexMethod::Hnsw, SINGLES),
            ("vector_l1_ops", IndexMethod::Hnsw, SINGLES),
            ("halfvec_ops", IndexMethod::Btree, HALVES),
            ("halfvec_l2_ops", IndexMethod::Ivfflat, HALVES),
            ("halfvec_ip_ops", IndexMethod::Ivfflat, HALVES),
            ("halfvec_cosine_ops", IndexMethod::Ivfflat, HALVES),
            ("halfvec_l2_ops", IndexMethod::Hnsw, HALVES),
            ("halfvec_ip_ops", IndexMethod::Hnsw, HALVES),
            ("halfvec_cosine_ops", IndexMethod::Hnsw, HALVES),
            ("halfvec_l1_ops", IndexMethod::Hnsw, HALVES),
            ("bit_hamming_ops", IndexMethod::Ivfflat, BIT),
            ("bit_hamming_ops", IndexMethod::Hnsw, BIT),
            ("bit_jaccard_ops", IndexMethod::Hnsw, BIT),
            ("sparsevec_ops", IndexMethod::Btree, SPARSE),
            ("sparsevec_l2_ops", IndexMethod::Hnsw, SPARSE),
            ("sparsevec_ip_ops", IndexMethod::Hnsw, SPARSE),
            ("sparsevec_cosine_ops", IndexMethod::Hnsw, SPARSE),
            ("sparsevec_l1_ops", IndexMethod::Hnsw, SPARSE),
        ],
    ),
    (PG_TEXTSEARCH, &[("text_bm25_ops", IndexMethod::Bm25, TEXT)]),
];

/// The first oid of the operator classes of extensions, which have no fixed oids in PostgreSQL. Their families' oids follow after
/// [`CLASSES_MAX`].
const FIRST_OF_EXTENSIONS: i64 = 13_800;

/// The number of oids that are reserved for the operator classes of extensions.
const CLASSES_MAX: i64 = 64;

/// Returns the operator classes that an extension provides.
pub(crate) fn of_extension(name: &str) -> Vec<OperatorClass> {
    let numbered =
        (FIRST_OF_EXTENSIONS..).zip(OF_EXTENSIONS.iter().flat_map(|(of, classes)| classes.iter().map(move |class| (*of, class))));
    numbered
        .filter(|(_, (of, _))| *of == name)
        .map(|(oid, (_, (class, method, input)))| OperatorClass {
            oid,
            name: (*class).to_string(),
            method: method_oid(*method),
            input: *input,
            // For PostgreSQL's types, an index that names no class has PostgreSQL's own; see [`crate::ddl::indexes::index_forms::has_class`].
            is_default: name == LTREE
                || matches!(method, IndexMethod::Btree | IndexMethod::Bm25)
                || (*method, *class) == (IndexMethod::Ivfflat, "vector_l2_ops"),
        })
        .collect()
}

impl OperatorClass {
    fn takes(&self, ty: SqlType) -> bool {
        self.input == compared_as(ty)
            || self.input == PATHS && ty.element() == Some(SqlType::Ltree)
            || matches!(ty, SqlType::Varbit(_)) && self.input == BIT && self.extension() == Some(VECTOR)
    }

    /// Returns the extension that provides this operator class, if any.
    pub(crate) fn extension(&self) -> Option<&'static str> {
        let at = usize::try_from(self.oid - FIRST_OF_EXTENSIONS).ok()?;
        OF_EXTENSIONS.iter().flat_map(|(name, classes)| classes.iter().map(|_| *name)).nth(at)
    }

    /// Returns the oid of the operator family of an extension's class. Each such class has its own family.
    pub(crate) fn own_family(&self) -> i64 {
        self.oid + CLASSES_MAX
    }
}

fn read() -> Option<Vec<OperatorClass>> {
    let batch = fixed_rows::batch(relations::find("pg_catalog", "pg_opclass")?).ok()??;
    let number = |name: &str| batch.column_by_name(name).and_then(|c| c.as_primitive_opt::<Int64Type>());
    let (oid, method, input) = (number("oid")?, number("opcmethod")?, number("opcintype")?);
    let names = cast(batch.column_by_name("opcname")?, &DataType::Utf8).ok()?;
    let names = names.as_string_opt::<i32>()?;
    let default = batch.column_by_name("opcdefault")?.as_boolean_opt()?;
    let class = |row: usize| OperatorClass {
        oid: oid.value(row),
        name: names.value(row).to_string(),
        method: method.value(row),
        input: input.value(row),
        is_default: default.is_valid(row) && default.value(row),
    };
    Some((0..batch.num_rows()).map(class).collect())
}

/// Returns the oid of a built-in operator between two values of a type, or 0 if only an extension's class has it.
pub(crate) fn operator_oid(name: &str, ty: SqlType) -> i64 {
    operator_between(name, ty, ty).unwrap_or_default()
}

/// `pg_operator.oid` of an operator between values of two types, if there is one.
pub(crate) fn operator_between(name: &str, left: SqlType, right: SqlType) -> Option<i64> {
    builtins::operator(name, &[left, right].map(|ty| Type::new(compared_as(ty) as u32))).map(|operator| operator.oid.into())
}

/// Returns the oid of the type whose operators compare `ty`: `text` for `varchar`, `inet` for `cidr`, and a pseudo-type for arrays, enums,
/// ranges and composites.
fn compared_as(ty: SqlType) -> i64 {
    match ty {
        SqlType::Varchar(_) => TEXT,
        SqlType::Cidr => INET,
        SqlType::Array(_) => ANY_ARRAY,
        SqlType::Enum(_) => ANY_ENUM,
        SqlType::Range(_) => ANY_RANGE,
        SqlType::Multirange(_) => ANY_MULTIRANGE,
        SqlType::Citext => TEXT,
        // The classes of an extension are called otherwise; these serve the same methods.
        SqlType::Hstore => TSVECTOR,
        SqlType::Composite(_) => RECORD,
        other => quire_values::oid_of(other).into(),
    }
}

/// Returns the oid of an index access method in `pg_am`.
pub(crate) fn method_oid(method: IndexMethod) -> i64 {
    match method {
        IndexMethod::Btree => 403,
        IndexMethod::Hash => 405,
        IndexMethod::Brin => 3580,
        IndexMethod::Gin => 2742,
        IndexMethod::Gist => 783,
        IndexMethod::Spgist => 4000,
        IndexMethod::Bloom => BLOOM_METHOD,
        IndexMethod::Hnsw => HNSW_METHOD,
        IndexMethod::Ivfflat => IVFFLAT_METHOD,
        IndexMethod::Bm25 => BM25_METHOD,
    }
}

/// Returns the name of an index access method in `pg_am`.
pub(crate) fn method_name(method: IndexMethod) -> &'static str {
    match method {
        IndexMethod::Btree => "btree",
        IndexMethod::Hash => "hash",
        IndexMethod::Brin => "brin",
        IndexMethod::Gin => "gin",
        IndexMethod::Gist => "gist",
        IndexMethod::Spgist => "spgist",
        IndexMethod::Bloom => "bloom",
        IndexMethod::Hnsw => "hnsw",
        IndexMethod::Ivfflat => "ivfflat",
        IndexMethod::Bm25 => "bm25",
    }
}

/// Returns the default operator class of a type for an access method.
pub(crate) fn default_class(method: i64, ty: SqlType) -> Option<&'static OperatorClass> {
    ALL.iter().find(|class| class.is_default && class.method == method && class.takes(ty))
}

/// Returns the operator class with this name for an access method, and whether it accepts the type.
pub(crate) fn class_named(method: i64, name: &str, ty: SqlType) -> Option<(&'static OperatorClass, bool)> {
    let class = ALL.iter().find(|class| class.method == method && class.name == name)?;
    // Releases that stored `bpchar` as `text` accepted the classes of `text` for it. None of them had `bm25`.
    Some((class, class.takes(ty) || method != BM25_METHOD && class.takes(ty.bpchar_as_text())))
}
