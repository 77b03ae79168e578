//! Extensions: `pg_extension`, `pg_available_extensions` and their comments.

use datafusion::common::ScalarValue;
use quire_types::{Catalog, IndexMethod, SchemaId};

use crate::base::builtin::{CRON_DUMPED, EXTENSIONS, Extension, OWNER, PG_CATALOG, PG_CRON, PLPGSQL};
use crate::pg_catalog::rows::{Row, count, oid, oids, text, texts, truth};
use crate::postgres::oids::extension_oid;
use crate::postgres::operator_classes::{METHODS_OF_EXTENSIONS, OperatorClass, method_name, method_oid, of_extension};

/// The oid of the catalog `pg_extension`.
const PG_EXTENSION: i64 = 3079;

/// The oid of the extension `plpgsql`. It is below the first oid of users' objects, so dumps leave it out.
pub(super) const PLPGSQL_OID: i64 = 13_970;

/// Lists the installed extensions with their oids and schemas.
fn installed(catalog: &Catalog) -> impl Iterator<Item = (&'static Extension, i64, u32)> {
    EXTENSIONS.iter().enumerate().filter_map(|(at, extension)| match catalog.extension(extension.name) {
        Some(_) if extension.name == PG_CRON => Some((extension, extension_oid(at), PG_CATALOG.0)),
        Some(schema) => Some((extension, extension_oid(at), schema.0)),
        None => (extension.name == PLPGSQL).then_some((extension, PLPGSQL_OID, PG_CATALOG.0)),
    })
}

fn is_relocatable(extension: &Extension) -> bool {
    ![PLPGSQL, PG_CRON].contains(&extension.name)
}

/// Returns the rows of `pg_extension`.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    let row = |(extension, id, schema): (&Extension, i64, u32)| {
        let mut row = Row::from([
            ("oid", oid(id)),
            ("extname", text(extension.name)),
            ("extowner", catalog.extension_owner(extension.name).map_or(oid(OWNER), |owner| oid(owner.0))),
            ("extnamespace", oid(schema)),
            ("extrelocatable", truth(is_relocatable(extension))),
            ("extversion", text(extension.version)),
        ]);
        if let Some(cron) = catalog.extension(PG_CRON).filter(|_| extension.name == PG_CRON) {
            let relation = |name: &str| {
                catalog.table_by_name(cron, name).map(|table| table.id).or_else(|| Some(catalog.sequence_by_name(cron, name)?.id))
            };
            let dumped: Vec<i64> = CRON_DUMPED.into_iter().filter_map(relation).map(|id| id.0.into()).collect();
            row.insert("extcondition", texts(vec![String::new(); dumped.len()]));
            row.insert("extconfig", oids(dumped));
        }
        row
    };
    installed(catalog).map(row).collect()
}

/// Returns the `pg_am` rows that installed extensions add.
pub(crate) fn access_methods(catalog: &Catalog) -> Vec<Row> {
    let row = |(own, _): (IndexMethod, &str)| {
        Row::from([("oid", oid(method_oid(own))), ("amhandler", text("-")), ("amname", text(method_name(own))), ("amtype", text("i"))])
    };
    METHODS_OF_EXTENSIONS.into_iter().filter(|(_, name)| catalog.extension(name).is_some()).map(row).collect()
}

/// Returns the `pg_opclass` rows that installed extensions add.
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

/// Returns the `pg_opfamily` rows that installed extensions add: one family for each operator class, with the same name.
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

/// Lists the operator classes of the installed extensions, with their schemas.
pub(super) fn brought(catalog: &Catalog) -> impl Iterator<Item = (OperatorClass, SchemaId)> {
    let there = EXTENSIONS.iter().filter_map(|extension| Some((extension.name, catalog.extension(extension.name)?)));
    there.flat_map(|(name, schema)| of_extension(name).into_iter().map(move |class| (class, schema)))
}

/// Returns the `pg_description` rows of the installed extensions.
pub(crate) fn descriptions(catalog: &Catalog) -> impl Iterator<Item = Row> {
    installed(catalog).map(|(extension, id, _)| {
        Row::from([("objoid", oid(id)), ("classoid", oid(PG_EXTENSION)), ("objsubid", count(0)), ("description", text(extension.comment))])
    })
}

/// Returns the rows of `pg_available_extensions`.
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

/// Returns the rows of `pg_available_extension_versions`: one version of each extension.
pub(crate) fn versions(catalog: &Catalog) -> Vec<Row> {
    let row = |extension: &Extension| {
        Row::from([
            ("name", text(extension.name)),
            ("version", text(extension.version)),
            ("installed", truth(installed(catalog).any(|(other, ..)| other.name == extension.name))),
            ("relocatable", truth(is_relocatable(extension))),
            ("comment", text(extension.comment)),
        ])
    };
    EXTENSIONS.iter().map(row).collect()
}
