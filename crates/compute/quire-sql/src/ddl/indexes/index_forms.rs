//! Checks that the keys of an index have operator classes, and that vectors have dimensions.

use quire_error::sqlstate;
use quire_types::{Catalog, IndexKey, IndexMethod, KeyPart, SqlType, TableDef, VectorKind};

use crate::SqlError;
use crate::base::builtin::{BTREE_GIN, BTREE_GIST};
use crate::postgres::operator_classes::{class_named, default_class, method_name, method_oid};

/// Checks that every key of a table's indexes has an operator class for its index method.
pub(crate) fn check_indexes(table: &TableDef, catalog: &Catalog) -> Result<(), SqlError> {
    let mut forms = table.constraints.iter().filter_map(|constraint| constraint.kind.index_form());
    forms.try_for_each(|form| form.keys.iter().try_for_each(|key| check_class(table, key, form.method, catalog)))
}

pub(crate) fn type_of(table: &TableDef, key: &IndexKey) -> SqlType {
    match &key.part {
        KeyPart::Column(id) => table.column(*id).map_or(SqlType::Text, |column| column.ty),
        KeyPart::Expression { ty, .. } => *ty,
    }
}

/// Checks that an index key's operator class accepts the key's type, or that the type has a default class for the method.
fn check_class(table: &TableDef, key: &IndexKey, method: IndexMethod, catalog: &Catalog) -> Result<(), SqlError> {
    let ty = type_of(table, key);
    match &key.class {
        Some(class) if class_named(method_oid(method), class, ty).is_some_and(|(_, accepts)| !accepts) => {
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("operator class \"{class}\" does not accept data type {}", ty.name())))
        }
        None if !has_class(method, ty, catalog) => Err(no_class(&ty.unbounded_name(), method_name(method))),
        _ => check_dimensions(method, ty),
    }
}

/// Checks that the key of an `hnsw` or `ivfflat` index declares its dimensions, and has no more than pgvector allows.
pub(super) fn check_dimensions(method: IndexMethod, ty: SqlType) -> Result<(), SqlError> {
    let name = method_name(method);
    let (dimensions, most) = match ty {
        _ if !method.is_for_vectors() => return Ok(()),
        SqlType::Vector(VectorKind::Single, dimensions) => (dimensions, 2000),
        SqlType::Vector(VectorKind::Half, dimensions) => (dimensions, 4000),
        SqlType::Vector(VectorKind::Sparse, dimensions) => (dimensions, VectorKind::Sparse.dimensions_max()),
        SqlType::Bit(length) => (length, 64_000),
        _ => return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("type not supported for {name} index"))),
    };
    match dimensions {
        None => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "column does not have dimensions")),
        Some(dimensions) if dimensions > most => {
            let message = format!("column cannot have more than {most} dimensions for {name} index");
            Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
        }
        Some(_) => Ok(()),
    }
}

/// Whether a type has a default operator class for an index method. `btree_gin` and `btree_gist` add classes for the types that B-trees
/// sort, and `bloom` has two of its own.
pub(crate) fn has_class(method: IndexMethod, ty: SqlType, catalog: &Catalog) -> bool {
    let has_default = |method| default_class(method_oid(method), ty).is_some();
    let is_there = |name: &str| catalog.extension(name).is_some();
    has_default(method)
        || match method {
            IndexMethod::Gin => is_there(BTREE_GIN) && has_default(IndexMethod::Btree),
            IndexMethod::Gist => is_there(BTREE_GIST) && has_default(IndexMethod::Btree),
            IndexMethod::Bloom => matches!(ty, SqlType::Int4 | SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar),
            IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Brin | IndexMethod::Spgist => false,
            IndexMethod::Hnsw | IndexMethod::Ivfflat | IndexMethod::Bm25 => false,
        }
}

/// Builds the error 42704 for a type without a default operator class.
pub(crate) fn no_class(ty: &str, method: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("data type {ty} has no default operator class for access method \"{method}\""))
        .with_hint("You must specify an operator class for the index or define a default operator class for the data type.")
}
