//! Relations, their columns, types and defaults: `pg_class`, `pg_attribute`, `pg_attrdef`, `pg_type`, `pg_namespace`.
//!
//! Each kind of relation adds its rows in a function of its own.

use std::sync::Arc;

use arrow::array::{AsArray, Float32Array, Int32Array};
use arrow::datatypes::{Float32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use quire_binder::Type;
use quire_lake::options::of_column;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{
    AttributeDef, Catalog, ColumnDef, ColumnId, ConstraintKind, Generated, IndexForm, RightsTarget, SchemaId, SqlType, TableDef, TableId,
    TypeDef, TypeId, TypeKind, ViewCheck, ViewDef,
};

use crate::base::builtin::{INFORMATION_SCHEMA, OWNER, PG_CATALOG, SYSTEM_SCHEMAS, TEMP_SCHEMA};
use crate::lower::definitions::index_column_names;
use crate::lower::shown_expressions::Node;
use crate::names::extension_types;
use crate::names::inherited::constraints_below;
use crate::names::materialized_views::{owner, plain_views};
use crate::pg_catalog::access;
use crate::pg_catalog::definitions;
use crate::pg_catalog::functions::sizes::table_blocks;
use crate::pg_catalog::objects::{domains, foreign, indexes, partitions, types};
use crate::pg_catalog::row_cache::has_foreign_key;
use crate::pg_catalog::rows::{Row, count, int, oid, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::planner::sequence_relation;
use crate::postgres::builtin_types;
use crate::postgres::oids::{composite_class_oid, default_oid, index_oid, row_type_oid};
use crate::postgres::operator_classes::method_oid;
use crate::postgres::relations::{self, Relation};

/// The oid of the access method `heap` in `pg_am`.
const HEAP: i64 = 2;
/// The oid of the collation `default`.
pub(super) const DEFAULT_COLLATION: i64 = 100;
/// The oid of the collation `C`.
const C_COLLATION: i64 = 950;

fn class(id: i64, name: &str, schema: SchemaId, kind: &str, columns: usize) -> Row {
    Row::from([
        ("oid", oid(id)),
        ("relname", text(name)),
        ("relnamespace", oid(schema.0)),
        ("relowner", oid(OWNER)),
        ("relkind", text(kind)),
        ("relpersistence", text(if schema == TEMP_SCHEMA { "t" } else { "p" })),
        ("relreplident", text("n")),
        ("relispopulated", truth(true)),
        ("relnatts", count(columns)),
        ("relfilenode", oid(if kind == "v" { 0 } else { id })),
        ("reltuples", ScalarValue::Float32(Some(if kind == "v" { 0.0 } else { -1.0 }))),
    ])
}

/// Returns the `pg_class` rows of user-defined relations.
pub(crate) fn classes(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let materialized: Vec<_> = catalog.views.values().filter_map(|view| Some((owner(view)?, view.options))).collect();
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        let mut row = owned(table_class(seen, table), table.id, seen);
        if let Some((_, options)) = materialized.iter().find(|(id, _)| *id == table.id) {
            row.insert("relispopulated", truth(!options.unpopulated));
            options.refresh_every_ms.into_iter().for_each(|ms| row.insert("reloptions", texts([refresh_option(ms)])));
            row.insert("relkind", text("m"));
            row.insert("relhasrules", truth(true));
        }
        rows.push(row);
        let has_children = !table.inheritance.children.is_empty();
        let parent = catalog.parents(table).next().filter(|_| table.is_partition());
        let inherited = parent.map(|parent| constraints_below(parent, table)).unwrap_or_default();
        for (ordinal, name, _) in table.indexes() {
            let kind = &table.constraints[ordinal as usize].kind;
            let columns = indexes::column_types(table, kind).len();
            let mut row = class(index_oid(table, ordinal as usize), name, table.schema, "i", columns);
            row.insert("relam", oid(method_oid(indexes::method(kind))));
            if table.is_partitioned() {
                row.extend(Row::from([("relkind", text("I")), ("relfilenode", oid(0)), ("relhassubclass", truth(has_children))]));
            }
            row.insert("relispartition", truth(inherited.contains(&Some(ordinal as usize))));
            row.insert("relowner", access::owner(catalog, RightsTarget::Relation(table.id)));
            if let Some(form) = kind.index_form().filter(|form| !form.options.is_empty()) {
                let options = indexes::shown_options(catalog, form);
                row.insert("reloptions", texts(options.iter().map(|(name, value)| format!("{name}={value}"))));
            }
            rows.push(row);
        }
    }
    rows.extend(plain_views(seen.listed).map(|view| owned(view_class(view), view.id, seen)));
    rows.extend(composites(catalog));
    let columns = sequence_relation::COLUMNS.len();
    rows.extend(seen.listed.sequences.values().map(|s| owned(class(s.id.0.into(), &s.name, s.schema, "S", columns), s.id, seen)));
    rows
}

/// Returns the option `refresh_every` as `pg_class.reloptions` shows it, in the largest unit that divides it.
fn refresh_option(ms: u64) -> String {
    let units = [(3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let (size, unit) = units.into_iter().find(|(size, _)| ms.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("refresh_every={} {unit}", ms / size)
}

/// Adds a relation's owner and ACL to its `pg_class` row.
fn owned(mut row: Row, id: TableId, seen: &VisibleCatalog<'_>) -> Row {
    let (catalog, target) = (seen.catalog, RightsTarget::Relation(id));
    row.insert("relowner", access::owner(catalog, target));
    access::rights_in_version(catalog, target, seen.version).into_iter().for_each(|rights| row.insert("relacl", rights));
    row
}

fn table_class(seen: &VisibleCatalog<'_>, table: &TableDef) -> Row {
    let mut row = class(table.id.0.into(), &table.name, table.schema, "r", table.columns.len());
    let is_check = |kind: &ConstraintKind| matches!(kind, ConstraintKind::Check(_));
    row.insert("reltype", oid(row_type_oid(table.id.0)));
    row.insert("relam", oid(HEAP));
    row.insert("relreplident", text(char::from(table.replica_identity.letter())));
    row.insert("relrowsecurity", truth(table.row_security.enabled));
    row.insert("relforcerowsecurity", truth(table.row_security.forced));
    row.insert("relhasindex", truth(table.indexes().next().is_some()));
    row.insert("relhassubclass", truth(!table.inheritance.children.is_empty()));
    row.insert("relispartition", truth(table.is_partition()));
    if table.is_partitioned() {
        row.extend(Row::from([("relkind", text("p")), ("relam", oid(0)), ("relfilenode", oid(0))]));
    }
    if table.is_foreign() {
        row.extend(Row::from([("relkind", text("f")), ("relam", oid(0)), ("relfilenode", oid(0)), ("relreplident", text("n"))]));
    }
    if let Some(bound) = partitions::bound_definition(seen, table) {
        row.insert("relpartbound", text(bound));
    }
    row.insert("relchecks", count(table.constraints.iter().filter(|c| is_check(&c.kind)).count()));
    // A foreign key is two triggers on either side.
    row.insert("relhastriggers", truth(has_foreign_key(seen.catalog, table) || seen.catalog.triggers_on(table.id).next().is_some()));
    row
}

/// Returns `pg_class` rows with `reltuples` and `relpages` set to the tables' current sizes.
pub(crate) fn with_sizes(rows: &RecordBatch, seen: &VisibleCatalog<'_>) -> Result<RecordBatch> {
    let schema = rows.schema();
    let number = |name: &str| Ok::<_, DataFusionError>(schema.index_of(name)?);
    let (oids, of_rows, of_pages) = (number("oid")?, number("reltuples")?, number("relpages")?);
    let table = |oid: Option<i64>| seen.catalog.tables.get(&TableId(u32::try_from(oid?).ok()?)).filter(|table| !table.is_foreign());
    let tables: Vec<_> = rows.column(oids).as_primitive::<Int64Type>().iter().map(table).collect();
    let mut columns = rows.columns().to_vec();
    let counts = tables.iter().zip(columns[of_rows].as_primitive::<Float32Type>()).map(|(table, other)| match table {
        Some(table) => Some(seen.view.tables.get(&table.id).map_or(0, |rows| rows.row_count()) as f32),
        None => other,
    });
    columns[of_rows] = Arc::new(counts.collect::<Float32Array>());
    let pages = tables.iter().map(|table| table.map_or(0, |table| i32::try_from(table_blocks(seen.view, table)).unwrap_or(i32::MAX)));
    columns[of_pages] = Arc::new(Int32Array::from_iter_values(pages));
    Ok(RecordBatch::try_new(schema, columns)?)
}

fn view_class(view: &ViewDef) -> Row {
    let mut row = class(view.id.0.into(), &view.name, view.schema, "v", view.columns.len());
    row.insert("reltype", oid(row_type_oid(view.id.0)));
    row.insert("relhasrules", truth(true));
    let options = [("security_barrier", view.options.security_barrier), ("security_invoker", view.options.security_invoker)];
    let mut set: Vec<String> = options.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| format!("{name}=true")).collect();
    set.extend(view.options.check.map(|check| format!("check_option={}", if check == ViewCheck::Local { "local" } else { "cascaded" })));
    if !set.is_empty() {
        row.insert("reloptions", texts(set));
    }
    row
}

/// Returns the `pg_class` rows of the system relations.
pub(crate) fn system_classes(version: PostgresVersion) -> Vec<Row> {
    let of = |relation: &Relation| {
        let mut row = class(relation.oid, relation.name, schema_of(relation), relation.kind, relation.columns.len());
        match relation.kind {
            "v" => row.insert("relhasrules", truth(true)),
            _ => row.insert("relam", oid(HEAP)),
        };
        row
    };
    relations::all(version).iter().map(of).collect()
}

fn schema_of(relation: &Relation) -> SchemaId {
    if relation.schema == "pg_catalog" { PG_CATALOG } else { INFORMATION_SCHEMA }
}

fn attribute(relation: i64, number: usize, name: &str, not_null: bool) -> Row {
    Row::from([
        ("attrelid", oid(relation)),
        ("attname", text(name)),
        ("attnum", count(number)),
        ("atttypmod", int(-1)),
        ("attnotnull", truth(not_null)),
        ("attislocal", truth(true)),
        ("attstattarget", int(-1)),
        ("attcacheoff", int(-1)),
    ])
}

fn typed_attribute(relation: i64, number: usize, name: &str, ty: SqlType, not_null: bool) -> Row {
    let mut row = attribute(relation, number, name, not_null);
    let type_oid = i64::from(quire_values::oid_of(ty));
    row.insert("atttypid", oid(type_oid));
    row.insert("atttypmod", int(quire_values::typmod(ty)));
    row.insert("attlen", int(quire_values::typlen(ty)));
    if let Some(info) = builtin_types::by_oid(type_oid) {
        row.insert("attstorage", text(&info.storage));
        row.insert("attalign", text(&info.align));
        row.insert("attbyval", truth(info.by_value));
    }
    if let SqlType::Enum(_) = ty {
        row.extend(Row::from([("attstorage", text("p")), ("attalign", text("i")), ("attbyval", truth(true))]));
    }
    if extension_types::extension_of(ty).is_some() {
        row.extend(Row::from([("attstorage", text(extension_types::storage(ty))), ("attalign", text("i")), ("attbyval", truth(false))]));
    }
    if let SqlType::Composite(_) = ty.element().unwrap_or(ty) {
        row.extend(Row::from([("attstorage", text("x")), ("attalign", text("d")), ("attbyval", truth(false))]));
    }
    row.insert("attndims", int(i32::from(ty.element().is_some())));
    if matches!(ty.element().unwrap_or(ty), SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Citext) {
        row.insert("attcollation", oid(DEFAULT_COLLATION));
    }
    row
}

/// Returns the `pg_attribute` rows of user-defined relations.
pub(crate) fn attributes(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        rows.extend(system_columns(table.id.0.into()));
        for (i, column) in table.columns.iter().enumerate() {
            let mut row = column_attribute(catalog, table.id.0.into(), i + 1, column);
            let has_default = column.default.is_some() && !domains::gives_default(catalog, column);
            row.insert("atthasdef", truth(has_default || matches!(column.generated, Some(Generated::Stored(_)))));
            row.insert("atthasmissing", truth(column.missing.is_some()));
            if let Some(options) = table.foreign.as_ref().and_then(|own| own.columns.get(&column.id)) {
                row.insert("attfdwoptions", foreign::option_array(&of_column(options)));
            }
            let above = catalog.parents(table).filter(|parent| parent.column_index(&column.name).is_some()).count();
            if above > 0 {
                row.insert("attinhcount", count(above));
                row.insert("attislocal", truth(!table.is_partition() && table.inheritance.own_columns.contains(&column.id)));
            }
            if let Some(Generated::Identity { always, .. }) = &column.generated {
                row.insert("attidentity", text(if *always { "a" } else { "d" }));
            }
            if let Some(Generated::Stored(_)) = &column.generated {
                row.insert("attgenerated", text(if column.is_virtual && seen.version != PostgresVersion::V15 { "v" } else { "s" }));
            }
            if column.not_null.not_valid && seen.version != PostgresVersion::V15 {
                row.insert("attnotnull", truth(true));
            }
            access::rights_on(catalog, RightsTarget::Column(table.id, column.id))
                .into_iter()
                .for_each(|rights| row.insert("attacl", rights));
            rows.push(row);
        }
        for (ordinal, ..) in table.indexes() {
            let (index, kind) = (index_oid(table, ordinal as usize), &table.constraints[ordinal as usize].kind);
            let form = kind.index_form().cloned().unwrap_or_else(|| IndexForm::over(kind.index_columns().unwrap_or_default()));
            let columns = index_column_names(seen.cell, table, &form).into_iter().zip(indexes::column_types(table, kind));
            rows.extend((1..).zip(columns).map(|(number, (name, ty))| typed_attribute(index, number, &name, ty, false)));
        }
    }
    for sequence in seen.listed.sequences.values() {
        let columns = sequence_relation::COLUMNS.iter().enumerate();
        rows.extend(columns.map(|(i, (name, ty))| typed_attribute(sequence.id.0.into(), i + 1, name, *ty, true)));
    }
    rows.extend(parts_of_composites(catalog));
    for view in plain_views(seen.listed) {
        for (number, column) in (1..).zip(definitions::view_columns(seen, view)) {
            let mut row = column_attribute(catalog, view.id.0.into(), number as usize, &column);
            row.insert("atthasdef", truth(column.default.is_some()));
            access::rights_on(catalog, RightsTarget::Column(view.id, ColumnId(number)))
                .into_iter()
                .for_each(|rights| row.insert("attacl", rights));
            rows.push(row);
        }
    }
    in_version(rows, seen.version)
}

/// Adapts rows of `pg_attribute` to a version: in PostgreSQL 18 the default statistics target is NULL.
fn in_version(mut rows: Vec<Row>, version: PostgresVersion) -> Vec<Row> {
    if version == PostgresVersion::V18 {
        for row in &mut rows {
            row.insert("attstattarget", ScalarValue::Int64(None));
        }
    }
    rows
}

/// Returns the `pg_attribute` rows of the system relations.
pub(crate) fn system_attributes(version: PostgresVersion) -> Vec<Row> {
    let mut rows = vec![];
    for relation in relations::all(version) {
        for (i, column) in relation.columns.iter().enumerate() {
            let mut row = attribute(relation.oid, i + 1, column.name, column.not_null);
            row.extend(of_system_type(column.ty));
            rows.push(row);
        }
    }
    in_version(rows, version)
}

/// Returns the `pg_attribute` columns that describe a built-in type.
fn of_system_type(name: &str) -> Row {
    let Some(info) = builtin_types::by_name(name) else { return Row::from([]) };
    Row::from([
        ("atttypid", oid(info.oid)),
        ("attlen", int(info.len)),
        ("attstorage", text(&info.storage)),
        ("attalign", text(&info.align)),
        ("attbyval", truth(info.by_value)),
        // Catalogs are sorted byte by byte.
        ("attcollation", oid(if info.collation == 0 { 0 } else { C_COLLATION })),
    ])
}

/// Returns the `pg_attribute` rows of a table's system columns, which have negative numbers.
fn system_columns(table: i64) -> impl Iterator<Item = Row> {
    let columns = [("ctid", "tid"), ("xmin", "xid"), ("cmin", "cid"), ("xmax", "xid"), ("cmax", "cid"), ("tableoid", "oid")];
    (1..).zip(columns).map(move |(number, (name, ty)): (i32, _)| {
        let mut row = attribute(table, 0, name, true);
        row.extend(Row::from([("attnum", int(-number)), ("attstattarget", int(0))]));
        row.extend(of_system_type(ty));
        row
    })
}

/// Returns the rows of `pg_attrdef`.
pub(crate) fn defaults(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let mut rows = vec![];
    let views = definitions::views_with_defaults(seen);
    for table in seen.listed.tables.values().map(|table| &**table).chain(&views) {
        for (i, column) in table.columns.iter().enumerate() {
            let has_own = column.default.is_some() && !domains::gives_default(seen.catalog, column);
            if !has_own && !matches!(column.generated, Some(Generated::Stored(_))) {
                continue;
            }
            rows.push(Row::from([
                ("oid", oid(default_oid(table, i))),
                ("adrelid", oid(table.id.0)),
                ("adnum", count(i + 1)),
                ("adbin", Node::ColumnDefault.of(table.id.0, i)),
            ]));
        }
    }
    rows
}

/// Returns the `pg_type` rows for each relation's row type and its array type.
pub(crate) fn row_types(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let tables = seen.listed.tables.values().map(|t| (t.id, t.schema, &t.name));
    let views = plain_views(seen.listed).map(|v| (v.id, v.schema, &v.name));
    let rows = |(id, schema, name): (TableId, SchemaId, &String)| {
        let ty = TypeId::of_rows(id);
        let common = |type_oid: u32, name: String| {
            Row::from([
                ("oid", oid(type_oid)),
                ("typname", text(name)),
                ("typnamespace", oid(schema.0)),
                ("typowner", access::owner(catalog, RightsTarget::Relation(id))),
                ("typisdefined", truth(true)),
                ("typdelim", text(",")),
                ("typsubscript", text("-")),
                ("typmodin", text("-")),
                ("typmodout", text("-")),
                ("typanalyze", text("-")),
                ("typalign", text("d")),
                ("typtypmod", int(-1)),
            ])
        };
        let (mut row, mut arrays) = (common(ty.0, name.clone()), common(ty.of_arrays(), format!("_{name}")));
        row.insert("typarray", oid(ty.of_arrays()));
        row.extend(types::of_rows(id.0.into()));
        arrays.extend(types::of_arrays(ty));
        [row, arrays]
    };
    tables.chain(views).flat_map(rows).collect()
}

/// Returns the `pg_class` rows of composite types.
fn composites(catalog: &Catalog) -> Vec<Row> {
    let of_type = |ty: &Arc<TypeDef>| {
        let TypeKind::Composite(attributes) = &ty.kind else { return None };
        let mut row = class(composite_class_oid(ty.id), &ty.name, ty.schema, "c", attributes.len());
        row.insert("reltype", oid(ty.id.0));
        row.insert("relowner", access::owner(catalog, RightsTarget::Type(ty.id)));
        row.insert("relfilenode", oid(0));
        Some(row)
    };
    catalog.types.0.values().filter_map(of_type).collect()
}

/// Returns the `pg_attribute` rows of composite types. Dropped attributes keep their positions.
fn parts_of_composites(catalog: &Catalog) -> Vec<Row> {
    let of_type = |ty: &Arc<TypeDef>| {
        let class = composite_class_oid(ty.id);
        let row = |(number, attribute): (usize, &AttributeDef)| {
            let mut row = typed_attribute(class, number, &attribute.name, attribute.ty, false);
            if let Some(domain) = attribute.domain {
                row.insert("atttypid", oid(domain.0));
                row.insert("atttypmod", int(-1));
            }
            if attribute.is_dropped {
                row.insert("attname", text(format!("........pg.dropped.{number}........")));
                row.insert("atttypid", oid(0));
                row.insert("attisdropped", truth(true));
            }
            row
        };
        (1..).zip(ty.attributes()).map(row).collect::<Vec<_>>()
    };
    catalog.types.0.values().flat_map(of_type).collect()
}

/// Returns the rows of `pg_namespace`.
pub(crate) fn namespaces(catalog: &Catalog) -> Vec<Row> {
    let user = catalog.schemas.values().map(|s| (s.id, s.name.as_str()));
    let row = |(id, name): (SchemaId, &str)| {
        let target = RightsTarget::Schema(id);
        let mut row = Row::from([("oid", oid(id.0)), ("nspname", text(name)), ("nspowner", access::owner(catalog, target))]);
        access::rights_on(catalog, target).into_iter().for_each(|rights| row.insert("nspacl", rights));
        row
    };
    SYSTEM_SCHEMAS.into_iter().chain(user).map(row).collect()
}

/// Builds a column's `pg_attribute` row, including its domain and type modifier.
fn column_attribute(catalog: &Catalog, relation: i64, number: usize, column: &ColumnDef) -> Row {
    let (mut row, ty) = (typed_attribute(relation, number, &column.name, column.ty, !column.nullable), Type::of_column(column, catalog));
    column.collation.iter().for_each(|collation| row.insert("attcollation", oid(collation.oid)));
    if column.domain.is_some() || column.digits.is_some() {
        row.insert("atttypid", oid(ty.oid));
        row.insert("atttypmod", int(ty.modifier));
    }
    row
}
