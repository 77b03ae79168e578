//! The views of `information_schema` that list the parts of objects: array elements, attributes of composite types, tables of views, and
//! the columns that triggers and generated columns use.

use quire_types::{Catalog, Generated, SchemaId, SqlType, TypeKind};

use crate::names::materialized_views::{plain_tables, plain_views};
use crate::pg_catalog::definitions;
use crate::pg_catalog::information::{of_type, relation};
use crate::pg_catalog::rows::{Row, count, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::schema_name;

/// Builds a row with an object's database, schema and name, under the three given column names.
fn named(catalog: &Catalog, schema: SchemaId, name: &str, columns: [&'static str; 3]) -> Row {
    Row::from([(columns[0], text(catalog.own_name())), (columns[1], text(schema_name(catalog, schema))), (columns[2], text(name))])
}

/// Returns the rows of `information_schema.column_column_usage`: the columns that generated columns read.
pub(super) fn columns_of_generated(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        for generated in &table.columns {
            let Some(Generated::Stored(sql)) = &generated.generated else { continue };
            for read in definitions::check_columns(seen.cell, table, sql).into_iter().filter_map(|id| table.column(id)) {
                let mut row = relation(seen.catalog, table.schema, &table.name);
                row.extend(Row::from([("column_name", text(&read.name)), ("dependent_column", text(&generated.name))]));
                rows.push(row);
            }
        }
    }
    rows
}

/// Returns the rows of `information_schema.element_types`: the element types of array columns, without their lengths.
pub(super) fn element_types(catalog: &Catalog) -> Vec<Row> {
    let tables = plain_tables(catalog).map(|table| (table.schema, &table.name, table.columns.iter().map(|column| column.ty).collect()));
    let views =
        plain_views(catalog).map(|view| (view.schema, &view.name, view.columns.iter().map(|(_, ty)| *ty).collect::<Vec<SqlType>>()));
    let mut rows = vec![];
    for (schema, name, types) in tables.chain(views) {
        for (number, item) in (1..).zip(types).filter_map(|(number, ty): (usize, _)| Some((number, ty.element()?))) {
            let mut row = of_type(catalog, item).only(&["data_type", "udt_catalog", "udt_schema", "udt_name"]);
            row.extend(named(catalog, schema, name, ["object_catalog", "object_schema", "object_name"]));
            row.insert("object_type", text("TABLE"));
            row.insert("collection_type_identifier", text(number.to_string()));
            row.insert("dtd_identifier", text(format!("a{number}")));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `information_schema.attributes`: the attributes of composite types.
pub(super) fn attributes(catalog: &Catalog) -> Vec<Row> {
    const OF_PART: [(&str, &str); 3] =
        [("udt_catalog", "attribute_udt_catalog"), ("udt_schema", "attribute_udt_schema"), ("udt_name", "attribute_udt_name")];
    let mut rows = vec![];
    for ty in catalog.types.0.values() {
        for (number, attribute) in (1..).zip(ty.attributes()).filter(|(_, attribute)| !attribute.is_dropped) {
            let mut row = of_type(catalog, attribute.ty).renamed(&OF_PART);
            row.extend(named(catalog, ty.schema, &ty.name, ["udt_catalog", "udt_schema", "udt_name"]));
            row.insert("attribute_name", text(&attribute.name));
            row.insert("ordinal_position", count(number));
            row.insert("dtd_identifier", text(number.to_string()));
            row.insert("is_derived_reference_attribute", text("NO"));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `information_schema.user_defined_types`, which lists only composite types.
pub(super) fn composite_types(catalog: &Catalog) -> Vec<Row> {
    let rows = catalog.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Composite(_))).map(|ty| {
        let mut row =
            named(catalog, ty.schema, &ty.name, ["user_defined_type_catalog", "user_defined_type_schema", "user_defined_type_name"]);
        row.insert("user_defined_type_category", text("STRUCTURED"));
        row.insert("is_instantiable", text("YES"));
        row
    });
    rows.collect()
}

/// Returns the rows of `information_schema.view_table_usage`.
pub(super) fn tables_of_views(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for view in plain_views(catalog) {
        let mut ids: Vec<_> = view.reads.iter().map(|read| read.id).collect();
        ids.sort_unstable();
        ids.dedup();
        for id in ids {
            let table = catalog.tables.get(&id).map(|table| (table.schema, &table.name));
            let Some((schema, name)) = table.or_else(|| catalog.views.get(&id).map(|view| (view.schema, &view.name))) else { continue };
            let mut row = relation(catalog, schema, name);
            row.extend(named(catalog, view.schema, &view.name, ["view_catalog", "view_schema", "view_name"]));
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `information_schema.triggered_update_columns`: the columns in triggers' UPDATE OF clauses.
pub(super) fn columns_of_triggers(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for trigger in catalog.triggers.values() {
        let Some(table) = catalog.tables.get(&trigger.table) else { continue };
        for column in trigger.columns.iter().filter_map(|id| table.column(*id)) {
            let mut row = named(catalog, table.schema, &trigger.name, ["trigger_catalog", "trigger_schema", "trigger_name"]);
            row.extend(named(catalog, table.schema, &table.name, ["event_object_catalog", "event_object_schema", "event_object_table"]));
            row.insert("event_object_column", text(&column.name));
            rows.push(row);
        }
    }
    rows
}
