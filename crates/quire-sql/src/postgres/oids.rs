//! Oids of objects, and objects by their oids.

use quire_error::quoted;
use quire_types::{Catalog, DatabaseId, FIRST_DATABASE, SchemaId, TableDef, TableId, TypeId};

use crate::base::builtin::SYSTEM_SCHEMAS;
use crate::postgres::relations;

/// A database.
pub(crate) fn database_oid(id: DatabaseId) -> i64 {
    if id == FIRST_DATABASE.0 { FIRST_DATABASE_OID } else { id.0.into() }
}

/// The database with this oid, if one may have it.
pub(crate) fn database_of_oid(oid: i64) -> Option<DatabaseId> {
    if oid == FIRST_DATABASE_OID { Some(FIRST_DATABASE.0) } else { u32::try_from(oid).ok().map(DatabaseId) }
}

/// The last below those of what users make.
const FIRST_DATABASE_OID: i64 = 16_383;

/// An index, be it a constraint's or not.
pub(crate) fn index_oid(table: &TableDef, ordinal: usize) -> i64 {
    derived(table.id.0, ordinal, 1)
}

pub(crate) fn constraint_oid(table: &TableDef, ordinal: usize) -> i64 {
    derived(table.id.0, ordinal, 2)
}

pub(crate) fn default_oid(table: &TableDef, column: usize) -> i64 {
    derived(table.id.0, column, 3)
}

/// The rule that gives a view's rows.
pub(crate) fn rule_oid(view: u32) -> i64 {
    derived(view, 0, 5)
}

/// A label of an enum.
pub(crate) fn label_oid(ty: TypeId, place: usize) -> i64 {
    derived(ty.0, place, 6)
}

/// A CHECK of a domain.
pub(crate) fn domain_check_oid(ty: TypeId, ordinal: usize) -> i64 {
    derived(ty.0, ordinal, 7)
}

/// What `pg_class` has for a composite type.
pub(crate) fn composite_class_oid(ty: TypeId) -> i64 {
    derived(ty.0, 0, 9)
}

/// An extension, by its place among those that are built in.
pub(crate) fn extension_oid(place: usize) -> i64 {
    derived(0, place, 8)
}

/// The type of a relation's rows (`pg_class.reltype`).
pub(crate) fn row_type_oid(relation: u32) -> i64 {
    TypeId::of_rows(TableId(relation)).0.into()
}

/// Set in no id that is handed out.
const ABOVE_IDS: u32 = 1 << 31;

/// oids of things that have no id of their own: stable while the definition that they are part of is. The kinds 4 and 10 are relations' row types
/// and the arrays of these, which `quire_types` derives.
fn derived(relation: u32, ordinal: usize, kind: u32) -> i64 {
    let mixed = relation ^ (ordinal as u32).wrapping_mul(0x9E37_79B1) ^ kind.wrapping_mul(0x85EB_CA6B);
    i64::from(mixed | ABOVE_IDS)
}

/// A system relation by its bare name.
pub(crate) fn system_class_oid(name: &str) -> Option<i64> {
    relations::find("pg_catalog", name).map(|r| r.oid)
}

pub(crate) fn namespace_by_oid(catalog: &Catalog, oid: i64) -> Option<String> {
    let id = SchemaId(u32::try_from(oid).ok()?);
    let system = SYSTEM_SCHEMAS.iter().find(|(system, _)| *system == id).map(|(_, name)| name.to_string());
    system.or_else(|| catalog.schemas.get(&id).map(|s| quoted(&s.name)))
}

pub(crate) fn schema_name(catalog: &Catalog, id: SchemaId) -> String {
    catalog.schemas.get(&id).map(|s| s.name.clone()).unwrap_or_default()
}
