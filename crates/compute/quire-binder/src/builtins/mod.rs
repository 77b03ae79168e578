//! The types, casts, operators and functions of PostgreSQL 15 and of the extensions that Quire has.
//!
//! `scripts/builtins.sh` writes the tables from a server's catalogs. Only the `own_*.tsv` and `later_functions.tsv`, which has functions of
//! PostgreSQL 16 to 18, are written by hand.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::LazyLock;

use quire_types::function_properties::Properties;

use crate::Type;
use crate::tree::{CastContext, Volatility};

/// The name of pgvector's extension. Unlike the functions of other extensions, its functions exist only in a database that has created it.
pub const VECTOR: &str = "vector";

/// The functions of [`VECTOR`] whose names DataFusion also has, for arrays.
pub const VECTOR_NAMES_FOR_ARRAYS: [&str; 2] = ["cosine_distance", "inner_product"];

/// The name of the extension for ranked text search with BM25.
pub const PG_TEXTSEARCH: &str = "pg_textsearch";

/// A built-in type, as a row of `pg_type` describes it.
#[derive(Debug)]
pub struct TypeInfo {
    pub ty: Type,
    pub name: &'static str,
    /// `typtype`: `b` for a base type, `p` for a pseudo-type, `r` for a range, `m` for a multirange.
    pub kind: u8,
    /// The type's category letter, `pg_type.typcategory`.
    pub category: u8,
    pub is_preferred: bool,
    /// The element type that a subscript yields. Only types of category `A` are true arrays.
    pub element: Option<Type>,
    pub array: Option<Type>,
    /// For a range or multirange type: the types of the bounds, of the range and of the multirange.
    pub range: Option<[Type; 3]>,
}

/// A built-in cast, as a row of `pg_cast` describes it.
#[derive(Debug)]
pub struct CastInfo {
    pub context: CastContext,
    /// Whether the cast is binary-coercible in PostgreSQL: both types have the same representation there.
    pub is_binary: bool,
    pub volatility: Volatility,
}

/// The kind of a function: scalar, aggregate, ordered-set aggregate or window function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FunctionKind {
    Scalar,
    Aggregate,
    /// An ordered-set aggregate, such as `percentile_cont(0.5) WITHIN GROUP (ORDER BY x)`. The last argument of its signature is the sort
    /// key.
    OrderedSet,
    /// A hypothetical-set aggregate, such as `rank(3) WITHIN GROUP (ORDER BY x)`.
    Hypothetical,
    Window,
}

/// One overload of a built-in function, as a row of `pg_proc` describes it.
#[derive(Debug)]
pub struct Signature {
    pub name: &'static str,
    pub arguments: Vec<Type>,
    pub result: Type,
    pub kind: FunctionKind,
    pub volatility: Volatility,
    pub properties: Properties,
    pub is_strict: bool,
    pub returns_set: bool,
    /// The element type of the function's last argument, if that argument is VARIADIC.
    pub variadic: Option<Type>,
    /// The names of the function's arguments, or empty if they are unnamed.
    pub names: Vec<&'static str>,
    /// The default values of the function's last arguments, as literal text.
    pub defaults: Vec<&'static str>,
    /// The names and types of the function's OUT arguments.
    pub columns: Vec<(&'static str, Type)>,
    pub extension: Option<&'static str>,
    /// The function's oid in PostgreSQL, or 0 for the functions of extensions and Quire's own, and for later ones.
    pub oid: u32,
    /// Whether the function came with PostgreSQL 16 or later. A trusted user's function may win over it.
    pub is_later: bool,
    /// Whether the function takes only the calls that no user's function can take, even a function of an untrusted role.
    pub always_yields: bool,
}

impl Signature {
    /// Whether the function is newer than the databases that may have a user's function of its name. The bare name then does not prove that
    /// the built-in one is meant.
    pub fn is_late_addition(&self) -> bool {
        self.is_later || self.always_yields
    }
}

/// One overload of a built-in operator, as a row of `pg_operator` describes it.
#[derive(Debug)]
pub struct Operator {
    pub name: &'static str,
    /// The operand types: one for a prefix operator, and otherwise two.
    pub operands: Vec<Type>,
    pub result: Type,
    pub function: &'static Signature,
    /// The operator's oid in PostgreSQL, or 0 for the operators of extensions.
    pub oid: u32,
}

/// Implements equality and hashing by address for the rows of the static tables, each of which exists only once.
macro_rules! identified_by_address {
    ($($row:ty),*) => {$(
        impl PartialEq for $row {
            fn eq(&self, other: &Self) -> bool {
                std::ptr::eq(self, other)
            }
        }

        impl Eq for $row {}

        impl Hash for $row {
            fn hash<H: Hasher>(&self, state: &mut H) {
                std::ptr::hash(self, state);
            }
        }
    )*};
}

identified_by_address!(Signature, Operator);

/// Returns all built-in types, sorted by oid.
pub fn types() -> &'static [TypeInfo] {
    static ALL: LazyLock<Vec<TypeInfo>> =
        LazyLock::new(|| rows(include_str!("types.tsv")).chain(rows(include_str!("own_types.tsv"))).map(read_type).collect());
    &ALL
}

/// Looks up a built-in type by its oid.
pub fn type_info(oid: u32) -> Option<&'static TypeInfo> {
    types().binary_search_by_key(&oid, |info| info.ty.oid).ok().map(|at| &types()[at])
}

/// Looks up a built-in type by its `pg_type` name, such as `int4` or `_text`.
pub fn type_named(name: &str) -> Option<&'static TypeInfo> {
    static BY_NAME: LazyLock<HashMap<&str, &TypeInfo>> = LazyLock::new(|| types().iter().map(|info| (info.name, info)).collect());
    BY_NAME.get(name).copied()
}

/// Looks up the built-in cast between two types. A cast from a type to itself applies a type modifier.
pub fn cast(source: Type, target: Type) -> Option<&'static CastInfo> {
    static ALL: LazyLock<Vec<((u32, u32), CastInfo)>> = LazyLock::new(|| {
        let mut all: Vec<_> = rows(include_str!("casts.tsv")).map(read_cast).collect();
        all.sort_by_key(|(types, _)| *types);
        all
    });
    ALL.binary_search_by_key(&(source.oid, target.oid), |(types, _)| *types).ok().map(|at| &ALL[at].1)
}

/// Returns all built-in functions, sorted by name.
pub fn functions() -> &'static [Signature] {
    static ALL: LazyLock<Vec<Signature>> = LazyLock::new(|| {
        let mut all: Vec<_> =
            rows(include_str!("functions.tsv")).chain(rows(include_str!("own_functions.tsv"))).map(read_function).collect();
        all.extend(rows(include_str!("later_functions.tsv")).map(|row| Signature { is_later: true, ..read_function(row) }));
        all.sort_by_key(|function| function.name);
        all
    });
    &ALL
}

/// Returns all overloads of the built-in function with this name.
pub fn functions_named(name: &str) -> &'static [Signature] {
    named(functions(), name, |function| function.name)
}

/// Looks up the built-in function that is declared with exactly these argument types.
pub fn function(name: &str, arguments: &[Type]) -> Option<&'static Signature> {
    functions_named(name).iter().find(|function| have_same_oids(&function.arguments, arguments))
}

/// Returns all built-in operators, sorted by name.
pub fn operators() -> &'static [Operator] {
    static ALL: LazyLock<Vec<Operator>> = LazyLock::new(|| {
        let mut all: Vec<_> =
            rows(include_str!("operators.tsv")).chain(rows(include_str!("own_operators.tsv"))).map(read_operator).collect();
        all.sort_by_key(|operator| operator.name);
        all
    });
    &ALL
}

/// Returns all overloads of the built-in operator with this symbol.
pub fn operators_named(name: &str) -> &'static [Operator] {
    named(operators(), name, |operator| operator.name)
}

/// Looks up the built-in operator that is declared with exactly these operand types.
pub fn operator(name: &str, operands: &[Type]) -> Option<&'static Operator> {
    operators_named(name).iter().find(|operator| have_same_oids(&operator.operands, operands))
}

fn have_same_oids(left: &[Type], right: &[Type]) -> bool {
    left.iter().map(|ty| ty.oid).eq(right.iter().map(|ty| ty.oid))
}

fn named<T>(sorted: &'static [T], name: &str, name_of: fn(&T) -> &str) -> &'static [T] {
    let rest = &sorted[sorted.partition_point(|row| name_of(row) < name)..];
    &rest[..rest.partition_point(|row| name_of(row) == name)]
}

/// Splits a tab-separated table into rows of `N` fields, skipping comments and the header. A row may omit empty trailing fields.
fn rows<const N: usize>(table: &'static str) -> impl Iterator<Item = [&'static str; N]> {
    table.lines().filter(|line| !line.is_empty() && !line.starts_with("# ")).skip(1).map(|line| {
        let mut fields = line.split('\t');
        std::array::from_fn(|_| fields.next().unwrap_or_default())
    })
}

fn listed(field: &'static str) -> impl Iterator<Item = &'static str> {
    field.split_terminator(',').map(str::trim)
}

fn known_type(name: &str) -> Type {
    type_named(name).unwrap_or_else(|| unreachable!("a table of built-ins names the unknown type {name}")).ty
}

fn volatility(letter: &str) -> Volatility {
    match letter {
        "s" => Volatility::Stable,
        "v" => Volatility::Volatile,
        _ => Volatility::Immutable,
    }
}

fn read_type([oid, name, kind, category, preferred, element, array, subtype, range, multirange]: [&'static str; 10]) -> TypeInfo {
    let ty = |oid: &str| oid.parse().ok().map(Type::new);
    TypeInfo {
        ty: ty(oid).expect("each type has an oid"),
        name,
        kind: kind.as_bytes()[0],
        category: category.as_bytes()[0],
        is_preferred: preferred == "t",
        element: ty(element),
        array: ty(array),
        range: ty(subtype).and_then(|subtype| Some([subtype, ty(range)?, ty(multirange)?])),
    }
}

fn read_cast([source, target, context, method, letter]: [&'static str; 5]) -> ((u32, u32), CastInfo) {
    let context = match context {
        "i" => CastContext::Implicit,
        "a" => CastContext::Assignment,
        _ => CastContext::Explicit,
    };
    ((known_type(source).oid, known_type(target).oid), CastInfo { context, is_binary: method == "b", volatility: volatility(letter) })
}

fn read_function([name, arguments, result, flags, variadic, names, defaults, columns, extension, oid]: [&'static str; 10]) -> Signature {
    let constant = |sql: &'static str| sql.split_once("::").map_or(sql, |(literal, _)| literal).trim_matches('\'');
    Signature {
        name,
        arguments: listed(arguments).map(known_type).collect(),
        result: known_type(result),
        kind: match &flags[..1] {
            "a" => FunctionKind::Aggregate,
            "o" => FunctionKind::OrderedSet,
            "h" => FunctionKind::Hypothetical,
            "w" => FunctionKind::Window,
            _ => FunctionKind::Scalar,
        },
        volatility: volatility(&flags[1..2]),
        properties: Properties::of(name),
        is_strict: flags.contains('!'),
        returns_set: flags.contains('*'),
        variadic: listed(variadic).map(known_type).next(),
        names: listed(names).collect(),
        defaults: listed(defaults).map(constant).collect(),
        columns: listed(columns).filter_map(|column| column.split_once(':')).map(|(name, ty)| (name, known_type(ty))).collect(),
        extension: listed(extension).next(),
        oid: oid.parse().unwrap_or(0),
        is_later: false,
        always_yields: flags.contains('?'),
    }
}

fn read_operator([name, operands, result, function_name, oid]: [&'static str; 5]) -> Operator {
    let operands: Vec<Type> = listed(operands).map(known_type).collect();
    // A few operators share the function of a type with the same bytes.
    let function = function(function_name, &operands).or_else(|| functions_named(function_name).first());
    let function = function.expect("each operator has a function");
    Operator { name, operands, result: known_type(result), function, oid: oid.parse().unwrap_or(0) }
}
