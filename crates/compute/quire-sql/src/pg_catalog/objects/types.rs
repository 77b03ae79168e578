//! Types that users define: their rows of `pg_type`, those of their arrays, and `pg_enum`.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use quire_types::{Catalog, RightsTarget, SchemaId, SqlType, TypeDef, TypeId, TypeKind};

use crate::SqlError;
use crate::names::extension_types;
use crate::names::user_types::{row_relation, shown};
use crate::pg_catalog::access;
use crate::pg_catalog::functions::udf::{argument, wrong_argument};
use crate::pg_catalog::objects::classes::DEFAULT_COLLATION;
use crate::pg_catalog::objects::{domains, ranges};
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{composite_class_oid, label_oid, schema_name};
use crate::transaction::scope::ScopeCell;

/// Returns the `pg_type` rows of user-defined and extension types, and of their array types.
pub(crate) fn rows(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let of_users = seen.listed.types.with_system_domains().flat_map(|ty| [row(seen, ty), array_row(catalog, ty)]);
    of_users.chain(extension_types::all(catalog).flat_map(|(ty, schema)| of_extension(seen, ty, schema))).collect()
}

/// Returns the `pg_type` rows of an extension's type and its array type.
fn of_extension(seen: &VisibleCatalog<'_>, ty: SqlType, schema: SchemaId) -> [Row; 2] {
    let name = ty.name();
    let is_text = ty == SqlType::Citext;
    let stem = if ty == SqlType::Ltxtquery { "ltxtq" } else { name.as_str() };
    let function = |what: &str| text(format!("{stem}{}{what}", if is_text { "" } else { "_" }));
    let of_type = Row::from([
        ("typlen", int(-1)),
        ("typbyval", truth(false)),
        ("typtype", text("b")),
        ("typcategory", text(if is_text { "S" } else { "U" })),
        ("typinput", function("in")),
        ("typoutput", function("out")),
        ("typreceive", function("recv")),
        ("typsend", function("send")),
        ("typstorage", text(extension_types::storage(ty))),
        ("typcollation", oid(if is_text { DEFAULT_COLLATION } else { 0 })),
    ]);
    let reads_modifier = if matches!(ty, SqlType::Vector(..)) { function("typmod_in") } else { text("-") };
    let def = TypeDef { id: TypeId(quire_values::oid_of(ty)), schema, name, kind: TypeKind::Enum(vec![]) };
    let (mut row, mut arrays) = (row(seen, &def), array_row(seen.catalog, &def));
    row.extend(of_type);
    row.insert("typmodin", reads_modifier.clone());
    arrays.insert("typmodin", reads_modifier);
    arrays.insert("typcollation", oid(if is_text { DEFAULT_COLLATION } else { 0 }));
    [row, arrays]
}

fn common(catalog: &Catalog, ty: &TypeDef, id: u32, name: String) -> Row {
    Row::from([
        ("oid", oid(id)),
        ("typname", text(name)),
        ("typnamespace", oid(ty.schema.0)),
        ("typowner", access::owner(catalog, RightsTarget::Type(ty.id))),
        ("typisdefined", truth(true)),
        ("typdelim", text(",")),
        ("typmodin", text("-")),
        ("typmodout", text("-")),
        ("typtypmod", int(-1)),
        ("typalign", text("i")),
    ])
}

fn row(seen: &VisibleCatalog<'_>, ty: &TypeDef) -> Row {
    let catalog = seen.catalog;
    let mut row = common(catalog, ty, ty.id.0, ty.name.clone());
    row.insert("typarray", oid(ty.id.of_arrays()));
    row.insert("typsubscript", text("-"));
    row.insert("typanalyze", text("-"));
    access::rights_on(catalog, RightsTarget::Type(ty.id)).into_iter().for_each(|rights| row.insert("typacl", rights));
    match &ty.kind {
        TypeKind::Enum(_) => row.extend(Row::from([
            ("typlen", int(4)),
            ("typbyval", truth(true)),
            ("typtype", text("e")),
            ("typcategory", text("E")),
            ("typinput", text("enum_in")),
            ("typoutput", text("enum_out")),
            ("typreceive", text("enum_recv")),
            ("typsend", text("enum_send")),
            ("typstorage", text("p")),
        ])),
        TypeKind::Domain(domain) => row.extend(domains::type_row(seen, ty, domain)),
        TypeKind::Composite(_) => row.extend(of_rows(composite_class_oid(ty.id))),
        TypeKind::Range(range) => row.extend(ranges::type_row("range", range.element)),
        TypeKind::Multirange(element) => row.extend(ranges::type_row("multirange", *element)),
    }
    row
}

fn array_row(catalog: &Catalog, ty: &TypeDef) -> Row {
    let mut row = common(catalog, ty, ty.id.of_arrays(), format!("_{}", ty.name));
    row.extend(of_arrays(ty.id));
    if let TypeKind::Composite(_) = ty.kind {
        row.insert("typalign", text("d"));
    }
    row
}

/// Returns the `pg_type` columns of a composite type whose `pg_class` entry has the oid `class`.
pub(super) fn of_rows(class: i64) -> Row {
    Row::from([
        ("typlen", int(-1)),
        ("typtype", text("c")),
        ("typcategory", text("C")),
        ("typrelid", oid(class)),
        ("typinput", text("record_in")),
        ("typoutput", text("record_out")),
        ("typreceive", text("record_recv")),
        ("typsend", text("record_send")),
        ("typalign", text("d")),
        ("typstorage", text("x")),
    ])
}

/// Returns the `pg_type` columns of the array type over `items`.
pub(super) fn of_arrays(items: TypeId) -> Row {
    Row::from([
        ("typlen", int(-1)),
        ("typtype", text("b")),
        ("typcategory", text("A")),
        ("typsubscript", text("array_subscript_handler")),
        ("typelem", oid(items.0)),
        ("typinput", text("array_in")),
        ("typoutput", text("array_out")),
        ("typreceive", text("array_recv")),
        ("typsend", text("array_send")),
        ("typanalyze", text("array_typanalyze")),
        ("typstorage", text("x")),
    ])
}

/// Returns the rows of `pg_enum`.
pub(crate) fn labels(catalog: &Catalog) -> Vec<Row> {
    let of_type = |ty: &Arc<TypeDef>| {
        let labels = ty.labels().iter().enumerate().map(|(place, label)| {
            Row::from([
                ("oid", oid(label_oid(ty.id, place))),
                ("enumtypid", oid(ty.id.0)),
                ("enumsortorder", ScalarValue::Float32(Some(place as f32 + 1.0))),
                ("enumlabel", text(label)),
            ])
        });
        labels.collect::<Vec<_>>()
    };
    catalog.types.0.values().flat_map(of_type).collect()
}

/// Finds the user-defined type that an oid denotes, and whether the oid is that of its array type.
fn by_oid(catalog: &Catalog, oid: i64) -> Option<(&Arc<TypeDef>, bool)> {
    let id = u32::try_from(oid).ok()?;
    Some((catalog.types.get(TypeId(id & !1))?, id % 2 == 1))
}

/// Implements `pg_type_is_visible`. Built-in types are always visible.
pub(crate) fn is_visible(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, path) = (cell.catalog(), cell.settings().lock().search_path());
    let oids = cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?;
    let is_visible = |oid: i64| match by_oid(&catalog, oid) {
        Some((ty, _)) => !shown(&catalog, &path, ty).contains('.') || ty.name.contains('.'),
        None => extension_types::is_visible(&catalog, &path, oid).unwrap_or(true),
    };
    Ok(Arc::new(oids.as_primitive::<Int64Type>().iter().map(|oid| oid.map(is_visible)).collect::<BooleanArray>()))
}

/// Returns the `information_schema.columns` values that describe a user-defined or extension type.
pub(crate) fn of_column(catalog: &Catalog, ty: SqlType) -> Option<Row> {
    let is_array = ty.element().is_some();
    if let Some((known, place)) = extension_types::of_type(catalog, ty) {
        return Some(Row::from([
            ("data_type", text(if is_array { "ARRAY" } else { "USER-DEFINED" })),
            ("udt_schema", text(schema_name(catalog, place))),
            ("udt_name", text(if is_array { format!("_{}", known.name()) } else { known.name() })),
        ]));
    }
    let (schema, name) = match row_relation(ty) {
        Some(id) => catalog.tables.get(&id).map(|table| (table.schema, &table.name))?,
        None => catalog.types.get(ty.of_user()?).map(|ty| (ty.schema, &ty.name))?,
    };
    Some(Row::from([
        ("data_type", text(if is_array { "ARRAY" } else { "USER-DEFINED" })),
        ("udt_schema", text(schema_name(catalog, schema))),
        ("udt_name", text(if is_array { format!("_{name}") } else { name.clone() })),
    ]))
}
