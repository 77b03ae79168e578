//! `pg_index`, and the SQL text of indexes. Indexes come from PRIMARY KEY and UNIQUE constraints, and from CREATE INDEX.

use quire_binder::Clause;
use quire_binder::deparse::looks_like_call;
use quire_binder::stored::Site;
use quire_binder::text_objects::TextNames;
use quire_error::quoted;
use quire_types::{
    Catalog, ConstraintKind, Deferrable, IndexForm, IndexKey, IndexMethod, KeyPart, SqlType, TEXT_CONFIG, TableDef, TextObjectKind,
};

use crate::lower::definitions::collation_of;
use crate::lower::environment::SessionEnvironment;
use crate::lower::shown_expressions::{self, Node};
use crate::names::function_calls::placed;
use crate::pg_catalog::objects::constraints::{attribute_number, column_list};
use crate::pg_catalog::objects::extensions;
use crate::pg_catalog::row_cache::RelationRef;
use crate::pg_catalog::rows::{Row, count, numbers, oid, oids, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::index_oid;
use crate::postgres::operator_classes::{class_named, default_class, method_name, method_oid};
use crate::transaction::scope::ScopeCell;

/// The oid of the collation `default`.
const DEFAULT_COLLATION: i64 = 100;

/// Returns the key columns and expressions of an index or an index-backed constraint.
fn keys(kind: &ConstraintKind) -> Vec<IndexKey> {
    match kind.index_form() {
        Some(form) => form.keys.clone(),
        None => kind.index_columns().unwrap_or_default().iter().map(|id| IndexKey::new(KeyPart::Column(*id))).collect(),
    }
}

pub(super) fn method(kind: &ConstraintKind) -> IndexMethod {
    kind.index_form().map(|form| form.method).unwrap_or_default()
}

pub(super) fn type_of(table: &TableDef, key: &IndexKey) -> SqlType {
    match &key.part {
        KeyPart::Column(id) => table.column(*id).map_or(SqlType::Text, |column| column.ty),
        KeyPart::Expression { ty, .. } => *ty,
    }
}

/// Returns the types of an index's columns: the keys, then the INCLUDE columns.
pub(super) fn column_types(table: &TableDef, kind: &ConstraintKind) -> Vec<SqlType> {
    let included = kind.index_form().into_iter().flat_map(|form| &form.included);
    let included = included.filter_map(|id| table.column(*id)).map(|column| column.ty);
    keys(kind).iter().map(|key| type_of(table, key)).chain(included).collect()
}

pub(crate) fn collation(table: &TableDef, key: &IndexKey) -> i64 {
    let ty = type_of(table, key);
    if let Some(collation) = key.effective_collation(table) {
        return collation.oid.into();
    }
    let known = crate::postgres::builtin_types::by_oid(quire_values::oid_of(ty).into());
    known.map_or(0, |known| if known.collation == 0 { 0 } else { DEFAULT_COLLATION })
}

pub(crate) fn class_oid(table: &TableDef, method: i64, key: &IndexKey) -> i64 {
    let ty = type_of(table, key);
    let named = key.class.as_ref().and_then(|name| class_named(method, name, ty)).map(|(class, _)| class);
    named.or_else(|| default_class(method, ty)).map_or(0, |class| class.oid)
}

/// Returns the rows of `pg_index`.
pub(crate) fn indexes(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for (ordinal, ..) in table.indexes() {
            let kind = &table.constraints[ordinal as usize].kind;
            let (keys, method) = (keys(kind), method_oid(method(kind)));
            let form = kind.index_form();
            let included = form.map_or(&[][..], |form| form.included.as_slice());
            let number = |key: &IndexKey| match &key.part {
                KeyPart::Column(id) => attribute_number(table, *id),
                KeyPart::Expression { .. } => 0,
            };
            let option = |key: &IndexKey| i16::from(key.descending) | i16::from(key.nulls_first) << 1;
            let mut row = Row::from([
                ("indexrelid", oid(index_oid(table, ordinal as usize))),
                ("indrelid", oid(table.id.0)),
                ("indnatts", count(keys.len() + included.len())),
                ("indnkeyatts", count(keys.len())),
                ("indisunique", truth(kind.is_unique())),
                ("indnullsnotdistinct", truth(form.is_some_and(|form| form.nulls_not_distinct))),
                ("indisexclusion", truth(kind.exclusion().is_some())),
                ("indisprimary", truth(matches!(kind, ConstraintKind::PrimaryKey(_)))),
                ("indimmediate", truth(table.constraints[ordinal as usize].deferrable == Deferrable::Not)),
                ("indisclustered", truth(table.constraints[ordinal as usize].is_clustered)),
                ("indisreplident", truth(table.constraints[ordinal as usize].is_replica_identity)),
                ("indisvalid", truth(true)),
                ("indisready", truth(true)),
                ("indislive", truth(true)),
                ("indkey", numbers(keys.iter().map(number).chain(included.iter().map(|id| attribute_number(table, *id))))),
                ("indcollation", oids(keys.iter().map(|key| collation(table, key)))),
                ("indclass", oids(keys.iter().map(|key| class_oid(table, method, key)))),
                ("indoption", numbers(keys.iter().map(option))),
            ]);
            if keys.iter().any(|key| number(key) == 0) {
                row.insert("indexprs", Node::IndexKeys.of(table.id.0, ordinal as usize));
            }
            if form.is_some_and(|form| form.predicate.is_some()) {
                row.insert("indpred", Node::Condition.of(table.id.0, ordinal as usize));
            }
            rows.push(row);
        }
    }
    rows
}

/// Formats an index key as in CREATE INDEX, without its collation, operator class and order.
fn shown_key(cell: &ScopeCell, table: &TableDef, key: &IndexKey, pretty: bool) -> String {
    let KeyPart::Expression { sql, .. } = &key.part else {
        let KeyPart::Column(id) = &key.part else { return String::new() };
        return column_list(table, &[*id]);
    };
    let env = SessionEnvironment::new(cell);
    let shown = Site::Table(table, Clause::IndexExpression)
        .read(&env, sql)
        .and_then(|key| Ok((key.shown(&env, pretty)?, looks_like_call(&key.expr))));
    let (shown, is_call) = shown.unwrap_or_else(|_| (sql.clone(), false));
    if is_call { shown } else { format!("({shown})") }
}

/// Formats each key of an index, without its collation, operator class and order.
pub(crate) fn shown_keys(cell: &ScopeCell, table: &TableDef, form: &IndexForm, pretty: bool) -> Vec<String> {
    form.keys.iter().map(|key| shown_key(cell, table, key, pretty)).collect()
}

/// Formats an index key with its collation, operator class and order.
fn whole_key(seen: &VisibleCatalog<'_>, table: &TableDef, key: &IndexKey, pretty: bool) -> String {
    let mut shown = shown_key(seen.cell, table, key, pretty);
    let is_derived = || collation_of(seen.cell, table, &key.part).is_ok_and(|derived| derived == key.collation);
    if let Some(collation) = key.collation.as_ref().filter(|_| !is_derived()) {
        shown += &format!(" COLLATE {}", seen.text_names().shown(TextObjectKind::Collation, collation.oid));
    }
    if let Some(class) = &key.class {
        let brought = extensions::brought(seen.catalog).find(|(known, _)| known.name == *class);
        shown += &format!(
            " {}",
            brought.map_or_else(|| quoted(class).to_string(), |(_, schema)| placed(seen.catalog, seen.path, schema, class))
        );
    }
    shown
        + match (key.descending, key.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        }
}

/// Implements `pg_get_indexdef`: the whole CREATE INDEX statement if `column` is 0, otherwise that 1-based column.
pub(crate) fn index_definition(seen: &VisibleCatalog<'_>, oid: i64, column: i64, pretty: bool) -> Option<String> {
    let Some(RelationRef::Index(table, ordinal)) = seen.known.relation(seen.catalog, oid) else { return None };
    let table = seen.catalog.tables.get(&table)?;
    if column == 0 {
        return Some(definition_of_index(seen, table, ordinal, pretty));
    }
    let kind = &table.constraints.get(ordinal)?.kind;
    let keys = keys(kind);
    let included = kind.index_form().map(|form| form.included.clone()).unwrap_or_default();
    let Some(place) = usize::try_from(column - 1).ok() else { return Some(String::new()) };
    Some(match (keys.get(place), place.checked_sub(keys.len()).and_then(|place| included.get(place))) {
        (Some(key), _) => shown_key(seen.cell, table, key, pretty),
        (None, Some(id)) => column_list(table, &[*id]),
        (None, None) => String::new(),
    })
}

/// Formats an index's CREATE INDEX statement. The pretty form omits the table's schema where possible.
pub(crate) fn definition_of_index(seen: &VisibleCatalog<'_>, table: &TableDef, ordinal: usize, pretty: bool) -> String {
    let index = &table.constraints[ordinal];
    let on = match pretty {
        true => seen.class_name(table.id.0.into()),
        false => format!("{}.{}", quoted(&crate::postgres::oids::schema_name(seen.catalog, table.schema)), quoted(&table.name)),
    };
    let unique = if index.kind.is_unique() { "UNIQUE " } else { "" };
    let method = method_name(method(&index.kind));
    let keys: Vec<String> = keys(&index.kind).iter().map(|key| whole_key(seen, table, key, pretty)).collect();
    let rest = index.kind.index_form().map(|form| rest_of(seen, table, form, pretty)).unwrap_or_default();
    let only = if table.is_partitioned() { "ONLY " } else { "" };
    format!("CREATE {unique}INDEX {} ON {only}{on} USING {method} ({}){rest}", quoted(&index.name), keys.join(", "))
}

/// Formats an index's INCLUDE clause, such as ` INCLUDE (a, b)`, if it has one.
pub(super) fn included(table: &TableDef, form: &IndexForm) -> String {
    if form.included.is_empty() { String::new() } else { format!(" INCLUDE ({})", column_list(table, &form.included)) }
}

fn rest_of(seen: &VisibleCatalog<'_>, table: &TableDef, form: &IndexForm, pretty: bool) -> String {
    let included = included(table, form);
    let nulls = if form.nulls_not_distinct { " NULLS NOT DISTINCT" } else { "" };
    let options = options(seen.catalog, form);
    let predicate = form
        .predicate
        .as_ref()
        .map(|sql| format!(" WHERE {}", shown_expressions::condition(seen.cell, table, sql, pretty)))
        .unwrap_or_default();
    format!("{included}{nulls}{options}{predicate}")
}

/// Returns an index's storage parameters as a user writes them. A user's text search configuration always has its schema.
pub(super) fn shown_options(catalog: &Catalog, form: &IndexForm) -> Vec<(String, String)> {
    let mut options = form.options.clone();
    if let Some(index) = form.text_index()
        && let Some((_, value)) = options.iter_mut().find(|(name, _)| name == TEXT_CONFIG)
    {
        *value = TextNames { catalog, path: &[] }.shown(TextObjectKind::Configuration, index.config);
    }
    options
}

/// Formats an index's WITH clause, such as ` WITH (fillfactor='70')`, if it has one.
fn options(catalog: &Catalog, form: &IndexForm) -> String {
    let value = |value: &str| if quoted(value) == value { value.to_string() } else { format!("'{}'", value.replace('\'', "''")) };
    let options: Vec<String> =
        shown_options(catalog, form).iter().map(|(name, given)| format!("{}={}", quoted(name), value(given))).collect();
    if options.is_empty() { String::new() } else { format!(" WITH ({})", options.join(", ")) }
}

/// Formats an EXCLUDE constraint for `pg_get_constraintdef`.
pub(super) fn exclusion(seen: &VisibleCatalog<'_>, table: &TableDef, form: &IndexForm, pretty: bool) -> String {
    let keys =
        form.keys.iter().zip(&form.excluded).map(|(key, operator)| format!("{} WITH {operator}", whole_key(seen, table, key, pretty)));
    let keys: Vec<String> = keys.collect();
    let included = included(table, form);
    let predicate = form
        .predicate
        .as_ref()
        .map(|sql| format!(" WHERE ({})", shown_expressions::condition(seen.cell, table, sql, pretty)))
        .unwrap_or_default();
    format!("EXCLUDE USING {} ({}){included}{}{predicate}", method_name(form.method), keys.join(", "), options(seen.catalog, form))
}
