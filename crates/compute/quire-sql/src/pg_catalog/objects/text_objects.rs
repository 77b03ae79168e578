//! Collations and the objects of text search in the catalogs, beside the fixed rows.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::Int64Type;
use quire_binder::text_objects::TextNames;
use quire_settings::locale;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::text_search::{DictionaryDef, PARSER, Template, UNACCENT, builtin_configurations};
use quire_types::{BuiltinLocale, Catalog, Collation, SqlType, TextObject, TextObjectDef, TextObjectKind};

use crate::SqlError;
use crate::base::builtin::{OWNER, PG_CATALOG};
use crate::pg_catalog::functions::udf::{argument, read_as};
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::transaction::scope::ScopeCell;

/// The oid of `pg_ts_template`.
pub(super) const TEMPLATES: i64 = 3764;
/// PostgreSQL's id for the encoding UTF8, as in `pg_collation.collencoding`.
const UTF8: i64 = 6;

/// Returns the oid of the system catalog that lists collations, or text search objects of the given kind.
pub(super) fn class_of(kind: TextObjectKind) -> i64 {
    match kind {
        TextObjectKind::Collation => 3456,
        TextObjectKind::Configuration => 3602,
        TextObjectKind::Dictionary => 3600,
    }
}

/// An object's oid, name, schema and owner.
type Identity<'a> = (u32, &'a str, u32, u32);

fn identity(object: &TextObject) -> Identity<'_> {
    (object.oid, &object.name, object.schema.0, object.owner.0)
}

/// Returns the `pg_collation` rows of the built-in collations that the fixed rows lack, and of the user-defined collations.
pub(crate) fn collations(catalog: &Catalog, version: PostgresVersion) -> Vec<Row> {
    let builtin = Collation::builtins().iter().filter_map(|(name, rules)| {
        let identity = (rules.oid, name.as_str(), PG_CATALOG.0, OWNER);
        match BuiltinLocale::of_predefined(rules) {
            Some(locale) => Some(of_builtin_provider(identity, rules, locale, version)),
            None => rules.is_linguistic().then(|| collation(identity, rules, [locale::of_builtin(rules).as_str(); 2])),
        }
    });
    let of_users = catalog.own_text_objects().filter_map(|object| match (&object.def, BuiltinLocale::of_definition(&object.def)) {
        (TextObjectDef::Collation { rules, .. }, Some(locale)) => Some(of_builtin_provider(identity(object), rules, locale, version)),
        (TextObjectDef::Collation { rules, collate, ctype }, None) => Some(collation(identity(object), rules, [collate, ctype])),
        _ => None,
    });
    builtin.chain(of_users).collect()
}

/// Returns the row of a collation of the provider `builtin`. The clients of PostgreSQL 15 fail on that provider, and are shown libc.
fn of_builtin_provider(identity: Identity<'_>, rules: &Collation, locale: BuiltinLocale, version: PostgresVersion) -> Row {
    if version == PostgresVersion::V15 {
        return collation(identity, rules, [locale.name(); 2]);
    }
    let (id, name, schema, owner) = identity;
    Row::from([
        ("oid", oid(id)),
        ("collname", text(name)),
        ("collnamespace", oid(schema)),
        ("collowner", oid(owner)),
        ("collprovider", text("b")),
        ("collisdeterministic", truth(true)),
        ("collencoding", int(UTF8)),
        ("colllocale", text(locale.name())),
    ])
}

fn collation((id, name, schema, owner): Identity<'_>, rules: &Collation, [collate, ctype]: [&str; 2]) -> Row {
    let mut row = Row::from([("oid", oid(id)), ("collname", text(name)), ("collnamespace", oid(schema)), ("collowner", oid(owner))]);
    row.insert("collisdeterministic", truth(rules.is_deterministic));
    row.extend(match rules.is_icu {
        true => Row::from([
            ("collprovider", text("i")),
            ("collencoding", int(-1)),
            ("colliculocale", text(collate)),
            ("colllocale", text(collate)),
        ]),
        false => Row::from([
            ("collprovider", text("c")),
            ("collencoding", int(UTF8)),
            ("collcollate", text(collate)),
            ("collctype", text(ctype)),
        ]),
    });
    row
}

/// The columns by which `information_schema` names a collation.
pub(crate) fn collation_columns(catalog: &Catalog, collation: u32) -> Row {
    let (schema, name) = TextNames { catalog, path: &[] }.parts(TextObjectKind::Collation, collation).unwrap_or_default();
    Row::from([("collation_catalog", text(catalog.own_name())), ("collation_schema", text(schema)), ("collation_name", text(name))])
}

/// Returns the rows of `information_schema.collations`.
pub(crate) fn standard_collations(catalog: &Catalog) -> Vec<Row> {
    let of_users = catalog.own_text_objects().filter(|object| object.kind() == TextObjectKind::Collation).map(|object| object.oid);
    let row = |collation| {
        let mut row = collation_columns(catalog, collation);
        row.extend(Row::from([("pad_attribute", text("NO PAD")), ("character_set_name", text("UTF8"))]));
        row
    };
    Collation::builtins().iter().map(|(_, rules)| rules.oid).chain(of_users).map(row).collect()
}

/// Returns the `pg_ts_config` rows of user-defined text search configurations.
pub(crate) fn configurations(catalog: &Catalog) -> Vec<Row> {
    let row = |(id, name, schema, owner): Identity<'_>| {
        Row::from([
            ("oid", oid(id)),
            ("cfgname", text(name)),
            ("cfgnamespace", oid(schema)),
            ("cfgowner", oid(owner)),
            ("cfgparser", oid(PARSER)),
        ])
    };
    catalog.own_text_objects().filter(|object| object.kind() == TextObjectKind::Configuration).map(|object| row(identity(object))).collect()
}

/// Returns the rows of `pg_ts_config_map`.
pub(crate) fn mappings(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for id in builtin_configurations().map(|(id, _)| id).chain(catalog.own_text_objects().map(|object| object.oid)) {
        for (token, dictionaries) in catalog.configuration(id).unwrap_or_default() {
            rows.extend((1..).zip(dictionaries).map(|(number, dictionary): (i32, u32)| {
                Row::from([
                    ("mapcfg", oid(id)),
                    ("maptokentype", int(token as u8)),
                    ("mapseqno", int(number)),
                    ("mapdict", oid(dictionary)),
                ])
            }));
        }
    }
    rows
}

/// Returns the `pg_ts_dict` rows of user-defined dictionaries and of the extension `unaccent`.
pub(crate) fn dictionaries(catalog: &Catalog) -> Vec<Row> {
    let row = |(id, name, schema, owner): Identity<'_>| {
        let DictionaryDef { template, options } = catalog.dictionary(id)?;
        let mut row = Row::from([("oid", oid(id)), ("dictname", text(name)), ("dictnamespace", oid(schema)), ("dictowner", oid(owner))]);
        row.insert("dicttemplate", oid(template as u32));
        if !options.is_empty() {
            row.insert(
                "dictinitoption",
                text(options.iter().map(|(name, value)| format!("{name} = '{value}'")).collect::<Vec<_>>().join(", ")),
            );
        }
        Some(row)
    };
    let unaccent = catalog.extension("unaccent").map(|schema| (UNACCENT, "unaccent", schema.0, OWNER));
    unaccent.into_iter().chain(catalog.own_text_objects().map(|object| identity(object))).filter_map(row).collect()
}

/// Returns the `pg_ts_template` row for `unaccent`, if that template is installed or in use.
pub(crate) fn templates(catalog: &Catalog) -> Vec<Row> {
    let schema = catalog.extension("unaccent").unwrap_or(PG_CATALOG);
    let is_used =
        catalog.own_text_objects().any(|object| catalog.dictionary(object.oid).is_some_and(|def| def.template == Template::Unaccent));
    let row = Row::from([("oid", oid(Template::Unaccent as u32)), ("tmplname", text("unaccent")), ("tmplnamespace", oid(schema.0))]);
    if schema != PG_CATALOG || is_used { vec![row] } else { vec![] }
}

/// Implements `pg_collation_is_visible`, `pg_ts_config_is_visible` and `pg_ts_dict_is_visible`.
pub(crate) fn is_visible(kind: TextObjectKind, cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let (catalog, path, oids) = (cell.catalog(), cell.settings().lock().search_path(), read_as(argument(args, 0)?, SqlType::Oid)?);
    let names = TextNames { catalog: &catalog, path: &path };
    Ok(Arc::new(oids.as_primitive::<Int64Type>().iter().map(|id| names.is_visible(kind, id? as u32)).collect::<BooleanArray>()))
}
