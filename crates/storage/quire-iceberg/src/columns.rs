//! Which tables and columns are published, and with which of Iceberg's types.

use quire_segment::field_ids;
use quire_types::{Catalog, ColumnDef, ColumnId, SqlType, TableDef, VectorKind};
use serde_json::{Value, json};

/// Returns the reason why a table is not published as Iceberg; `None` if it is published.
pub fn table_omission(table: &TableDef, catalog: &Catalog) -> Option<&'static str> {
    let is_unpopulated = || catalog.views.values_of(table.schema).any(|view| view.options.unpopulated && view.rows_in() == Some(table.id));
    if table.row_security.enabled || catalog.ancestors(table).iter().any(|above| above.row_security.enabled) {
        Some("the table, because it or its parent has row-level security")
    } else if !table.has_only_own_rows() && !table.is_partitioned() {
        Some("the table, because it has children, which are published by themselves")
    } else if is_unpopulated() {
        Some("the materialized view, because it is not populated")
    } else {
        None
    }
}

/// A column's type in Iceberg's JSON; `None` if only Quire can read the stored values.
pub fn iceberg_type(column: &ColumnDef) -> Option<Value> {
    field_type(column.ty, column.id.0)
}

fn field_type(ty: SqlType, field_id: u32) -> Option<Value> {
    let Some((element, id)) = list_element(ty, field_id) else { return primitive(ty) };
    Some(json!({ "type": "list", "element-id": id, "element": field_type(element, id)?, "element-required": false }))
}

/// Returns the type and the field id of a field's elements, if the field is published as a list. Arrays and dense vectors are.
pub(crate) fn list_element(ty: SqlType, field_id: u32) -> Option<(SqlType, u32)> {
    let element = if matches!(ty, SqlType::Vector(VectorKind::Single | VectorKind::Half, _)) { SqlType::Float4 } else { ty.element()? };
    Some((element, field_ids::of_element(ColumnId(field_id))))
}

/// Whether values of this type must be converted for Iceberg, so that a segment with them is published as a copy.
pub fn is_converted(ty: SqlType) -> bool {
    matches!(ty.element().unwrap_or(ty), SqlType::Exact(_) | SqlType::Vector(..))
}

/// Whether a column's values decide its published type. An arbitrary-precision numeric is published as a decimal or as text.
pub fn is_measured(ty: SqlType) -> bool {
    matches!(ty.element().unwrap_or(ty), SqlType::Exact(_))
}

fn primitive(ty: SqlType) -> Option<Value> {
    Some(json!(match ty {
        SqlType::Bool => "boolean",
        SqlType::Int2 | SqlType::Int4 => "int",
        SqlType::Int8 | SqlType::Oid => "long",
        SqlType::Float4 => "float",
        SqlType::Float8 => "double",
        SqlType::Numeric { precision, scale } =>
            return (0..=precision as i8).contains(&scale).then(|| json!(format!("decimal({precision}, {scale})"))),
        SqlType::Bytea => "binary",
        SqlType::Date => "date",
        SqlType::Time => "time",
        SqlType::Timestamp => "timestamp",
        SqlType::Timestamptz => "timestamptz",
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Name | SqlType::QuotedChar | SqlType::Citext => "string",
        SqlType::Bpchar | SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery | SqlType::Xml => "string",
        SqlType::Uuid | SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Hstore | SqlType::Enum(_) => "string",
        SqlType::Tsvector | SqlType::Tsquery | SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Figure(_) | SqlType::Exact(_) => "string",
        SqlType::Vector(VectorKind::Sparse, _) => "string",
        SqlType::Interval | SqlType::Timetz | SqlType::Money | SqlType::Range(_) | SqlType::Multirange(_) => return None,
        SqlType::Inet | SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 | SqlType::Tid | SqlType::Reg(_) | SqlType::Void =>
            return None,
        // The stored text of a composite value keeps dropped attributes and lacks added ones.
        SqlType::Composite(_) => return None,
        // These are lists.
        SqlType::Array(_) | SqlType::Vector(..) => return None,
    }))
}
