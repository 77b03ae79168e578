//! `pg_depend`, which tools use to order definitions.

use std::collections::BTreeSet;

use quire_binder::text_objects::is_named_in;
use quire_binder::tree::{Body, HiddenColumn, Query, Relation, Source, walk};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::text_search::{Template, UNACCENT};
use quire_types::{
    AttributeDef, Catalog, Collation, ColumnId, ConstraintKind, FunctionBody, FunctionType, Generated, SqlType, TableDef, TableId,
    TextObjectKind, TypeId, TypeKind, ViewDef,
};

use crate::base::builtin::{CRON_DUMPED, CRON_OTHERS, EXTENSIONS as EXTENSIONS_BUILT_IN, PG_CRON};
use crate::names::dependencies::relations_named;
use crate::names::extension_types;
use crate::names::functions::{makes_ranges, value_type};
use crate::names::materialized_views::relation_of;
use crate::names::user_calls;
use crate::names::user_types::row_relation;
use crate::pg_catalog::definitions;
use crate::pg_catalog::objects::constraints::{attribute_number, referenced_index};
use crate::pg_catalog::objects::event_triggers::PG_EVENT_TRIGGER;
use crate::pg_catalog::objects::extensions;
use crate::pg_catalog::objects::foreign::{self, SERVERS, WRAPPER_OID, WRAPPERS};
use crate::pg_catalog::objects::text_objects;
use crate::pg_catalog::rows::{Row, count, oid, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{
    composite_class_oid, constraint_oid, default_oid, domain_not_null_oid, extension_oid, index_oid, not_null_oid, rule_oid,
};
use crate::postgres::operator_classes::{METHODS_OF_EXTENSIONS, method_oid};

/// The oid of `pg_class`, which marks an object as a relation in `pg_depend`.
const CLASSES: i64 = 1259;
const DEFAULTS: i64 = 2604;
const RULES: i64 = 2618;
const TYPES: i64 = 1247;
const FUNCTIONS: i64 = 1255;
const CONSTRAINTS: i64 = 2606;
const SCHEMAS: i64 = 2615;
const EXTENSIONS: i64 = 3079;
const OPERATOR_CLASSES: i64 = 2616;
const OPERATOR_FAMILIES: i64 = 2753;
const ACCESS_METHODS: i64 = 2601;

/// The address of an object in `pg_depend`: the oid of its catalog, its own oid, and a column number or 0.
type ObjectAddress = (i64, i64, usize);

fn row(thing: ObjectAddress, on: ObjectAddress, kind: &str) -> Row {
    Row::from([
        ("classid", oid(thing.0)),
        ("objid", oid(thing.1)),
        ("objsubid", count(thing.2)),
        ("refclassid", oid(on.0)),
        ("refobjid", oid(on.1)),
        ("refobjsubid", count(on.2)),
        ("deptype", text(kind)),
    ])
}

/// Returns the objects that a stored SQL text depends on: the user-defined functions, types and relations that it names, and the sequences
/// that it takes values from.
fn named_in(sql: &str, catalog: &Catalog) -> Vec<ObjectAddress> {
    let is_there = |id: TableId| catalog.tables.contains_key(&id) || catalog.views.contains_key(&id) || catalog.sequences.contains_key(&id);
    let mut things: Vec<ObjectAddress> =
        relations_named(sql).into_iter().filter(|id| is_there(*id)).map(|id| (CLASSES, id.0.into(), 0)).collect();
    // Stored names of functions and types are quoted, and contain a colon.
    for name in sql.split('"').skip(1).step_by(2).filter(|name| name.contains(':')) {
        let digits = name.split(':').nth(1).map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default());
        let Some(id) = digits.and_then(|digits| digits.parse::<u32>().ok()) else { continue };
        if name.starts_with(user_calls::PREFIX) {
            things.push((FUNCTIONS, id.into(), 0));
        } else if catalog.types.get(TypeId(id)).is_some() {
            things.push((TYPES, id.into(), 0));
        }
    }
    things.extend(
        catalog.own_text_objects().filter(|object| is_named_in(sql, object.oid)).map(|object| text_object(object.kind(), object.oid)),
    );
    things.sort_unstable();
    things.dedup();
    things
}

fn text_object(kind: TextObjectKind, id: u32) -> ObjectAddress {
    (text_objects::class_of(kind), id.into(), 0)
}

/// The collation of a column or a domain, if a user has defined it.
fn user_collation(collation: Option<&Collation>) -> Option<ObjectAddress> {
    collation.filter(|own| own.builtin_name().is_none()).map(|own| text_object(TextObjectKind::Collation, own.oid))
}

/// Returns the `pg_depend` address of a column's type or a domain's base type, if that type is user-defined.
fn user_type(ty: SqlType, domain: Option<TypeId>) -> Option<ObjectAddress> {
    domain.or_else(|| ty.of_user()).or_else(|| row_relation(ty).map(TypeId::of_rows)).map(|id| (TYPES, id.0.into(), 0))
}

/// Returns the rows of `pg_depend`. Relations depend on their schemas, sequences on the columns that own them, row types on tables, tables
/// on their parents, columns and domains on their types, indexes and constraints on tables and keys, views on what they read, types and
/// operator classes on their extensions, and every definition on what its text names.
pub(crate) fn rows(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let lists_not_null = seen.version == PostgresVersion::V18;
    let mut rows = vec![];
    for sequence in seen.listed.sequences.values() {
        let Some((table, column)) = sequence.owner.and_then(|(table, column)| Some((catalog.tables.get(&table)?, column))) else {
            continue;
        };
        let Some(at) = table.columns.iter().position(|known| known.id == column) else { continue };
        let is_identity = matches!(table.columns[at].generated, Some(Generated::Identity { .. }));
        let kind = if is_identity { "i" } else { "a" };
        rows.push(row((CLASSES, sequence.id.0.into(), 0), (CLASSES, table.id.0.into(), at + 1), kind));
    }
    for table in seen.listed.tables.values() {
        // A function that gives a table's rows comes after the table.
        let rows_of = (TYPES, TypeId::of_rows(table.id).0.into(), 0);
        rows.push(row(rows_of, (CLASSES, table.id.0.into(), 0), "i"));
        // By this row dumps find the materialized views that others read.
        rows.push(row((CLASSES, table.id.0.into(), 0), (SCHEMAS, table.schema.0.into(), 0), "n"));
        rows.extend(table.foreign.iter().map(|own| row((CLASSES, table.id.0.into(), 0), (SERVERS, own.server.0.into(), 0), "n")));
        // A partition goes with the table above it.
        let kind = if table.is_partition() { "a" } else { "n" };
        let parents = table.inheritance.parents.iter();
        rows.extend(parents.map(|parent| row((CLASSES, table.id.0.into(), 0), (CLASSES, parent.0.into(), 0), kind)));
        for (at, column) in table.columns.iter().enumerate() {
            let own = (CLASSES, table.id.0.into(), at + 1);
            if column.refuses_null() && lists_not_null {
                rows.push(row((CONSTRAINTS, not_null_oid(table, at), 0), own, "a"));
            }
            rows.extend(user_type(column.ty, column.domain).map(|ty| row(own, ty, "n")));
            rows.extend(user_collation(column.collation.as_ref()).map(|collation| row(own, collation, "n")));
            let generated = if let Some(Generated::Stored(sql)) = &column.generated { Some(sql) } else { None };
            let Some(sql) = generated.or(column.default.as_ref()) else { continue };
            let thing = (DEFAULTS, default_oid(table, at), 0);
            rows.push(row(thing, own, if generated.is_some() { "i" } else { "a" }));
            rows.extend(named_in(sql, catalog).into_iter().map(|named| row(thing, named, "n")));
        }
        rows.extend(of_constraints(table, seen));
    }
    for ty in catalog.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Composite(_))) {
        let class = composite_class_oid(ty.id);
        rows.push(row((CLASSES, class, 0), (TYPES, ty.id.0.into(), 0), "i"));
        let of_user = |attribute: &AttributeDef| {
            let oid = || attribute.ty.of_user().map(|_| quire_values::oid_of(attribute.ty));
            attribute.domain.map(|domain| domain.0).or_else(oid).filter(|_| !attribute.is_dropped)
        };
        let users = (1..).zip(ty.attributes()).filter_map(|(number, attribute)| Some((number, of_user(attribute)?)));
        rows.extend(users.map(|(number, oid)| row((CLASSES, class, number), (TYPES, oid.into(), 0), "n")));
    }
    for ty in seen.listed.types.0.values() {
        let TypeKind::Domain(domain) = &ty.kind else { continue };
        if domain.not_null && lists_not_null {
            rows.push(row((CONSTRAINTS, domain_not_null_oid(ty.id), 0), (TYPES, ty.id.0.into(), 0), "a"));
        }
        let texts = domain.default.iter().chain(domain.checks.iter().map(|(_, sql)| sql));
        let needed = texts
            .flat_map(|sql| named_in(sql, catalog))
            .chain(user_type(domain.ty, domain.over))
            .chain(user_collation(domain.collation.as_ref()));
        rows.extend(needed.map(|thing| row((TYPES, ty.id.0.into(), 0), thing, "n")));
    }
    for range in catalog.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Range(_))) {
        rows.push(row((TYPES, range.id.multirange().0.into(), 0), (TYPES, range.id.0.into(), 0), "i"));
        let domain = catalog.types.domain_of_bounds(range.sql_type());
        rows.extend(domain.map(|domain| row((TYPES, range.id.0.into(), 0), (TYPES, domain.0.into(), 0), "n")));
    }
    for view in definitions::views_with_defaults(seen) {
        for (at, sql) in view.columns.iter().enumerate().filter_map(|(at, column)| Some((at, column.default.as_ref()?))) {
            let thing = (DEFAULTS, default_oid(&view, at), 0);
            rows.push(row(thing, (CLASSES, view.id.0.into(), at + 1), "a"));
            rows.extend(named_in(sql, catalog).into_iter().map(|named| row(thing, named, "n")));
        }
    }
    for view in seen.listed_queries() {
        let id = relation_of(view).0;
        let rule = (RULES, rule_oid(id), 0);
        rows.push(row(rule, (CLASSES, id.into(), 0), "i"));
        rows.extend(view.reads.iter().map(|read| row(rule, (CLASSES, read.id.0.into(), 0), "n")));
        rows.extend(named_in(&view.sql, catalog).into_iter().chain(keys_grouped_by(view, seen)).map(|thing| row(rule, thing, "n")));
        rows.extend(view.rows_in().is_none().then(|| row((CLASSES, id.into(), 0), (SCHEMAS, view.schema.0.into(), 0), "n")));
    }
    for function in seen.listed.functions.0.values() {
        let thing: ObjectAddress = (FUNCTIONS, function.id.0.into(), 0);
        let of_user = function.types().filter(|ty| ty.of_user().is_some() || ty.relation().is_some());
        rows.extend(of_user.map(|ty| {
            let id: i64 = match ty {
                FunctionType::Value(_, Some(domain)) => domain.0.into(),
                ty => quire_values::oid_of(value_type(ty)).into(),
            };
            row(thing, (TYPES, id, 0), "n")
        }));
        // Dumps leave out what comes with a range.
        let made_with = function.returns.of_user().filter(|_| makes_ranges(function));
        rows.extend(made_with.map(|ty| row(thing, (TYPES, ty.0.into(), 0), "i")));
        rows.extend(
            function
                .given()
                .filter_map(|argument| argument.default.as_ref())
                .flat_map(|sql| named_in(sql, catalog))
                .map(|named| row(thing, named, "n")),
        );
        if let FunctionBody::Parsed { sql, reads } = &function.body {
            rows.extend(named_in(sql, catalog).into_iter().filter(|named| *named != thing).map(|named| row(thing, named, "n")));
            rows.extend(reads.iter().map(|read| row(thing, (CLASSES, read.id.0.into(), 0), "n")));
        }
    }
    for trigger in catalog.event_triggers_of(catalog.database) {
        rows.push(row((PG_EVENT_TRIGGER, trigger.id.into(), 0), (FUNCTIONS, trigger.function.0.into(), 0), "n"));
    }
    // Dumps leave out what an extension brings.
    let extension = |name: &str| (EXTENSIONS, EXTENSIONS_BUILT_IN.iter().position(|known| known.name == name).map_or(0, extension_oid), 0);
    for (ty, _) in extension_types::all(catalog) {
        rows.extend([ty, ty.array()].map(|own| {
            row((TYPES, quire_values::oid_of(own).into(), 0), extension(extension_types::extension_of(ty).unwrap_or_default()), "e")
        }));
    }
    for (class, _) in extensions::brought(catalog) {
        let things = [(OPERATOR_CLASSES, class.oid, 0), (OPERATOR_FAMILIES, class.own_family(), 0)];
        rows.extend(class.extension().into_iter().flat_map(|name| things.map(|thing| row(thing, extension(name), "e"))));
    }
    if catalog.extension("unaccent").is_some() {
        let brought = [text_object(TextObjectKind::Dictionary, UNACCENT), (text_objects::TEMPLATES, Template::Unaccent as i64, 0)];
        rows.extend(brought.map(|thing| row(thing, extension("unaccent"), "e")));
    }
    for object in catalog.own_text_objects() {
        let mut needed: BTreeSet<ObjectAddress> = object.dictionaries().map(|id| text_object(TextObjectKind::Dictionary, id)).collect();
        needed.insert((SCHEMAS, object.schema.0.into(), 0));
        rows.extend(needed.into_iter().map(|thing| row(text_object(object.kind(), object.oid), thing, "n")));
    }
    rows.extend(catalog.own_servers().map(|server| row((SERVERS, server.id.0.into(), 0), (WRAPPERS, WRAPPER_OID, 0), "n")));
    if foreign::lists_wrapper(catalog) {
        // `pg_dump` writes every wrapper that is not part of an extension, and this is the only extension that every database has.
        rows.push(row((WRAPPERS, WRAPPER_OID, 0), (EXTENSIONS, extensions::PLPGSQL_OID, 0), "e"));
    }
    rows.extend(members_of_pg_cron(catalog).into_iter().map(|thing| row(thing, extension(PG_CRON), "e")));
    for (method, name) in METHODS_OF_EXTENSIONS.into_iter().filter(|(_, name)| catalog.extension(name).is_some()) {
        rows.push(row((ACCESS_METHODS, method_oid(method), 0), extension(name), "e"));
    }
    rows
}

/// Returns the schema, relations and functions of pg_cron, if it is installed.
fn members_of_pg_cron(catalog: &Catalog) -> Vec<ObjectAddress> {
    let Some(schema) = catalog.extension(PG_CRON) else { return vec![] };
    let mut members = vec![(SCHEMAS, schema.0.into(), 0)];
    for name in CRON_DUMPED.into_iter().chain(CRON_OTHERS) {
        let (table, view) = (catalog.table_by_name(schema, name), catalog.view_by_name(schema, name));
        let relation = table.map(|table| table.id).or(view.map(|view| view.id));
        let relation = relation.or_else(|| Some(catalog.sequence_by_name(schema, name)?.id));
        members.extend(relation.map(|id| (CLASSES, i64::from(id.0), 0)));
        let functions = catalog.functions.0.values().filter(|function| function.schema == schema && function.name == name);
        members.extend(functions.map(|function| (FUNCTIONS, i64::from(function.id.0), 0)));
    }
    members
}

/// Returns the primary keys that a view groups by. The view depends on them because it may select other columns of their tables.
fn keys_grouped_by(view: &ViewDef, seen: &VisibleCatalog<'_>) -> Vec<ObjectAddress> {
    let Some(query) = view.sql.contains("GROUP BY").then(|| definitions::view_query(seen.cell, view)).flatten() else { return vec![] };
    let (mut determined, mut keys) = (vec![], vec![]);
    query.walk(&mut |node| {
        match node {
            walk::Node::Query(Query { body: Body::Select(select), .. }) => {
                determined
                    .extend(select.grouping.iter().flat_map(|grouping| &grouping.determined).filter_map(|(_, column)| column.as_column()));
            }
            walk::Node::Relation(Relation { id, columns, source: Source::Table(table), .. })
                if columns.iter().map(|column| column.id).chain([HiddenColumn::WholeRow.id(*id)]).any(|id| determined.contains(&id)) =>
            {
                let key = table.def.constraints.iter().position(|constraint| matches!(constraint.kind, ConstraintKind::PrimaryKey(_)));
                keys.extend(key.map(|key| (CONSTRAINTS, constraint_oid(&table.def, key), 0)));
            }
            _ => {}
        }
        true
    });
    keys
}

/// Returns the `pg_depend` rows of a table's constraints and indexes. An index depends on its table or its constraint, and a foreign key on
/// the key that it refers to. A parallel restore orders its work by these rows.
fn of_constraints(table: &TableDef, seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    let columns = |of: &TableDef, ids: &[ColumnId]| -> Vec<ObjectAddress> {
        let numbers: Vec<usize> = ids.iter().map(|id| attribute_number(of, *id) as usize).collect();
        // An index on expressions alone depends on the table as a whole.
        let numbers = if numbers.is_empty() { vec![0] } else { numbers };
        numbers.into_iter().map(|number| (CLASSES, of.id.0.into(), number)).collect()
    };
    for (ordinal, constraint) in table.constraints.iter().enumerate() {
        let (own, index) = ((CONSTRAINTS, constraint_oid(table, ordinal), 0), (CLASSES, index_oid(table, ordinal), 0));
        let dependent = if constraint.is_constraint() { own } else { index };
        let of_table = match &constraint.kind {
            ConstraintKind::Check(sql) => definitions::check_columns(seen.cell, table, sql),
            ConstraintKind::ForeignKey { columns, .. } => columns.clone(),
            kind => kind.index_columns().map(<[ColumnId]>::to_vec).unwrap_or_default(),
        };
        rows.extend(columns(table, &of_table).into_iter().map(|column| row(dependent, column, "a")));
        let check = if let ConstraintKind::Check(sql) = &constraint.kind { Some(sql.as_str()) } else { None };
        let config = constraint.kind.index_form().and_then(|form| form.option(quire_types::TEXT_CONFIG));
        let texts = constraint.kind.index_form().into_iter().flat_map(|form| form.texts()).chain(config).chain(check);
        rows.extend(texts.flat_map(|sql: &str| named_in(sql, catalog)).map(|named| row(dependent, named, "n")));
        if constraint.is_constraint() && constraint.kind.index_columns().is_some() {
            rows.push(row(index, own, "i"));
        }
        if let ConstraintKind::ForeignKey { references, referenced, .. } = &constraint.kind
            && let Some(parent) = catalog.tables.get(references)
        {
            rows.extend(columns(parent, referenced).into_iter().map(|column| row(own, column, "n")));
            rows.extend(referenced_index(parent, referenced).map(|index| row(own, (CLASSES, index, 0), "n")));
        }
    }
    rows
}
