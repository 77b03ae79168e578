//! Oids of objects, and objects by their oids.

use quire_error::quoted;
use quire_types::{Catalog, DatabaseId, FIRST_DATABASE, RoleId, SchemaId, TableDef, TableId, TypeId};

use crate::base::builtin::SYSTEM_SCHEMAS;

/// Returns the oid of a database.
pub(crate) fn database_oid(id: DatabaseId) -> i64 {
    if id == FIRST_DATABASE.0 { FIRST_DATABASE_OID } else { id.0.into() }
}

/// Returns the database id that an oid stands for, if it is in range.
pub(crate) fn database_of_oid(oid: i64) -> Option<DatabaseId> {
    if oid == FIRST_DATABASE_OID { Some(FIRST_DATABASE.0) } else { u32::try_from(oid).ok().map(DatabaseId) }
}

/// The oid of the first database: the last one below those of user-defined objects.
const FIRST_DATABASE_OID: i64 = 16_383;

/// Returns the oid of a table's index, whether or not it belongs to a constraint.
pub(crate) fn index_oid(table: &TableDef, ordinal: usize) -> i64 {
    derived(table.id.0, ordinal, 1)
}

pub(crate) fn constraint_oid(table: &TableDef, ordinal: usize) -> i64 {
    derived(table.id.0, ordinal, 2)
}

pub(crate) fn default_oid(table: &TableDef, column: usize) -> i64 {
    derived(table.id.0, column, 3)
}

/// Returns the oid of the rewrite rule that defines a view.
pub(crate) fn rule_oid(view: u32) -> i64 {
    derived(view, 0, 5)
}

/// Returns the oid of an enum's label.
pub(crate) fn label_oid(ty: TypeId, place: usize) -> i64 {
    derived(ty.0, place, 6)
}

/// Returns the oid of a domain's CHECK constraint.
pub(crate) fn domain_check_oid(ty: TypeId, ordinal: usize) -> i64 {
    derived(ty.0, ordinal, 7)
}

/// Returns the oid of a composite type's row in `pg_class`.
pub(crate) fn composite_class_oid(ty: TypeId) -> i64 {
    derived(ty.0, 0, 9)
}

/// Returns the oid of an extension, given its position among the built-in extensions.
pub(crate) fn extension_oid(place: usize) -> i64 {
    derived(0, place, 8)
}

/// Returns the oid of the NOT NULL constraint of the column at this place.
pub(crate) fn not_null_oid(table: &TableDef, column: usize) -> i64 {
    derived(table.id.0, column, 11)
}

/// Returns the oid of a domain's NOT NULL constraint.
pub(crate) fn domain_not_null_oid(ty: TypeId) -> i64 {
    derived(ty.0, 0, 12)
}

/// Returns the oid of a role's membership in a group.
pub(crate) fn membership_oid(group: RoleId, member: RoleId) -> i64 {
    derived(group.0, member.0 as usize, 13)
}

/// Returns the oid of a relation's row type (`pg_class.reltype`).
pub(crate) fn row_type_oid(relation: u32) -> i64 {
    TypeId::of_rows(TableId(relation)).0.into()
}

/// The bit that is set in all oids that are derived by hashing, such as an index's, and in no allocated id.
const ABOVE_IDS: u32 = 1 << 31;

/// Whether an oid is derived by hashing, and so is no id of a table, view or sequence.
pub(crate) fn is_derived(oid: i64) -> bool {
    oid >= i64::from(ABOVE_IDS)
}

/// Derives an oid for an object without an id of its own, by hashing its relation, ordinal and kind. The oid is stable while the definition
/// that contains the object is. The kinds 4 and 10 are taken by relations' row types and their arrays, which `quire_types` derives.
fn derived(relation: u32, ordinal: usize, kind: u32) -> i64 {
    let mixed = relation ^ (ordinal as u32).wrapping_mul(0x9E37_79B1) ^ kind.wrapping_mul(0x85EB_CA6B);
    i64::from(mixed | ABOVE_IDS)
}

/// Returns the table or type from which an oid of this kind is derived, supposing that the object has this ordinal in it.
fn derived_from(oid: i64, ordinal: usize, kind: u32) -> u32 {
    (oid ^ derived(0, ordinal, kind)) as u32
}

/// Returns the table that an oid is derived from, if it is that of an index with this ordinal.
pub(crate) fn table_of_index(oid: i64, ordinal: usize) -> TableId {
    TableId(derived_from(oid, ordinal, 1))
}

/// Returns the table that an oid is derived from, if it is that of a constraint with this ordinal.
pub(crate) fn table_of_constraint(oid: i64, ordinal: usize) -> TableId {
    TableId(derived_from(oid, ordinal, 2))
}

/// Returns the table that an oid is derived from, if it is that of the NOT NULL constraint of the column at this place.
pub(crate) fn table_of_not_null(oid: i64, column: usize) -> TableId {
    TableId(derived_from(oid, column, 11))
}

pub(crate) fn namespace_by_oid(catalog: &Catalog, oid: i64) -> Option<String> {
    let id = SchemaId(u32::try_from(oid).ok()?);
    let system = SYSTEM_SCHEMAS.iter().find(|(system, _)| *system == id).map(|(_, name)| name.to_string());
    system.or_else(|| catalog.schemas.get(&id).map(|s| quoted(&s.name)))
}

pub(crate) fn schema_name(catalog: &Catalog, id: SchemaId) -> String {
    let of_system = || SYSTEM_SCHEMAS.iter().find(|(known, _)| *known == id).map(|(_, name)| *name);
    catalog.schemas.get(&id).map(|schema| schema.name.as_str()).or_else(of_system).unwrap_or_default().to_string()
}
