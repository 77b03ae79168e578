//! Extensions: `pg_extension`, `pg_available_extensions` and their comments.

use datafusion::common::ScalarValue;
use quire_types::{Catalog, IndexMethod, SchemaId};

use crate::base::builtin::{BLOOM, EXTENSIONS, Extension, OWNER, PG_CATALOG, PLPGSQL};
use crate::pg_catalog::rows::{Row, count, oid, text, truth};
use crate::postgres::oids::extension_oid;
use crate::postgres::operator_classes::{OperatorClass, method_name, method_oid, of_extension};

/// The catalog's own oid.
const PG_EXTENSION: i64 = 3079;

/// Dumps leave out what is below the first oid of users' objects.
const PLPGSQL_OID: i64 = 13_970;

/// The extensions that are there, with their oids and schemas.
fn installed(catalog: &Catalog) -> impl Iterator<Item = (&'static Extension, i64, u32)> {
    EXTENSIONS.iter().enumerate().filter_map(|(at, extension)| match catalog.extension(extension.name) {
        Some(schema) => Some((extension, extension_oid(at), schema.0)),
        None => (extension.name == PLPGSQL).then_some((extension, PLPGSQL_OID, PG_CATALOG.0)),
    })
}

/// `pg_extension`.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    let row = |(extension, id, schema): (&Extension, i64, u32)| {
        Row::from([
            ("oid", oid(id)),
            ("extname", text(extension.name)),
            ("extowner", oid(OWNER)),
            ("extnamespace", oid(schema)),
            ("extrelocatable", truth(extension.name != PLPGSQL)),
            ("extversion", text(extension.version)),
        ])
    };
    installed(catalog).map(row).collect()
}

/// `pg_am` beside what every database has.
pub(crate) fn access_methods(catalog: &Catalog) -> Vec<Row> {
    let bloom = IndexMethod::Bloom;
    let row = || {
        Row::from([("oid", oid(method_oid(bloom))), ("amhandler", text("-")), ("amname", text(method_name(bloom))), ("amtype", text("i"))])
    };
    catalog.extension(BLOOM).map(|_| row()).into_iter().collect()
}

/// `pg_opclass` likewise.
pub(crate) fn operator_classes(catalog: &Catalog) -> Vec<Row> {
    let row = |class: OperatorClass, schema: SchemaId| {
        Row::from([
            ("oid", oid(class.oid)),
            ("opcmethod", oid(class.method)),
            ("opcname", text(&class.name)),
            ("opcnamespace", oid(schema.0)),
            ("opcowner", oid(OWNER)),
            ("opcfamily", oid(class.own_family())),
            ("opcintype", oid(class.input)),
            ("opcdefault", truth(class.is_default)),
            ("opckeytype", oid(0)),
        ])
    };
    brought(catalog).map(|(class, schema)| row(class, schema)).collect()
}

/// `pg_opfamily`: each class has one of its own, by its name.
pub(crate) fn operator_families(catalog: &Catalog) -> Vec<Row> {
    let row = |class: OperatorClass, schema: SchemaId| {
        Row::from([
            ("oid", oid(class.own_family())),
            ("opfmethod", oid(class.method)),
            ("opfname", text(&class.name)),
            ("opfnamespace", oid(schema.0)),
            ("opfowner", oid(OWNER)),
        ])
    };
    brought(catalog).map(|(class, schema)| row(class, schema)).collect()
}

/// The classes of the extensions that are there, with their schemas.
pub(super) fn brought(catalog: &Catalog) -> impl Iterator<Item = (OperatorClass, SchemaId)> {
    let there = EXTENSIONS.iter().filter_map(|extension| Some((extension.name, catalog.extension(extension.name)?)));
    there.flat_map(|(name, schema)| of_extension(name).into_iter().map(move |class| (class, schema)))
}

/// What is said about them, for `pg_description`.
pub(crate) fn descriptions(catalog: &Catalog) -> impl Iterator<Item = Row> {
    installed(catalog).map(|(extension, id, _)| {
        Row::from([("objoid", oid(id)), ("classoid", oid(PG_EXTENSION)), ("objsubid", count(0)), ("description", text(extension.comment))])
    })
}

/// `pg_available_extensions`.
pub(crate) fn available(catalog: &Catalog) -> Vec<Row> {
    let row = |extension: &Extension| {
        let version = installed(catalog).any(|(other, ..)| other.name == extension.name).then(|| extension.version.to_string());
        Row::from([
            ("name", text(extension.name)),
            ("default_version", text(extension.version)),
            ("installed_version", ScalarValue::Utf8(version)),
            ("comment", text(extension.comment)),
        ])
    };
    EXTENSIONS.iter().map(row).collect()
}

/// `pg_available_extension_versions`: one of each.
pub(crate) fn versions(catalog: &Catalog) -> Vec<Row> {
    let row = |extension: &Extension| {
        Row::from([
            ("name", text(extension.name)),
            ("version", text(extension.version)),
            ("installed", truth(installed(catalog).any(|(other, ..)| other.name == extension.name))),
            ("relocatable", truth(extension.name != PLPGSQL)),
            ("comment", text(extension.comment)),
        ])
    };
    EXTENSIONS.iter().map(row).collect()
}
