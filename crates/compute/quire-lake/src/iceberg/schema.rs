//! The fields of a table's current schema, and what the earlier schemas say about the files that were written with them.

use std::collections::{BTreeMap, BTreeSet};

use quire_error::{SqlError, sqlstate};
use quire_types::{ColumnDef, ForeignColumn, SqlType};
use serde_json::Value;

/// The greatest precision of Iceberg's decimals.
const PRECISION_MAX: u8 = 38;
const LIST_HINT: &str = "Define the foreign table with a list of columns that leaves this one out.";

/// A top-level field.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Field {
    pub(super) id: i32,
    pub(super) name: String,
    pub(super) ty: FieldType,
    /// The names that the field may have in a file without field ids.
    pub(super) file_names: Vec<String>,
    pub(super) default: InitialDefault,
    /// Whether the field has structs whose members are not the same by name as by id in all files. Files are read by name below the top.
    has_changed_members: bool,
}

/// An Iceberg type, as far as a reader tells them apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FieldType {
    /// A type without parts, as the SQL type that holds its values.
    Plain(SqlType),
    /// A timestamp in nanoseconds, of which SQL keeps the microseconds.
    Nanoseconds(SqlType),
    /// A struct, list or map, as an array or as `jsonb`.
    Nested(SqlType),
    /// A type that cannot be read, such as `variant`, or one that contains it.
    Unreadable(String),
}

/// A field's value in the files that were written before it was added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InitialDefault {
    Null,
    /// In PostgreSQL's text form.
    Text(String),
    /// A struct, list or map.
    Nested,
}

impl InitialDefault {
    pub(super) fn as_text(&self) -> Option<&String> {
        if let InitialDefault::Text(text) = self { Some(text) } else { None }
    }
}

impl Field {
    /// Returns the type of the column that is inferred from the field.
    pub(super) fn sql_type(&self) -> Result<SqlType, SqlError> {
        match &self.ty {
            FieldType::Plain(ty) | FieldType::Nanoseconds(ty) | FieldType::Nested(ty) => Ok(*ty),
            FieldType::Unreadable(ty) => Err(self.unsupported(&format!("the type {ty}"))),
        }
    }

    pub(super) fn is_nested(&self) -> bool {
        matches!(self.ty, FieldType::Nested(_))
    }

    /// Fails if a scan would give wrong values for the field.
    pub(super) fn check_readable(&self) -> Result<(), SqlError> {
        self.sql_type()?;
        if self.has_changed_members {
            return Err(self.unsupported("a nested field that was renamed, dropped, or added with a default"));
        }
        if self.default == InitialDefault::Nested {
            return Err(self.unsupported("the default of a struct, list or map"));
        }
        Ok(())
    }

    fn unsupported(&self, what: &str) -> SqlError {
        SqlError::unsupported(format!("in Iceberg column \"{}\", {what}", self.name)).with_hint(LIST_HINT)
    }
}

/// Finds the field that a foreign table's column reads: by its id, by its name, or else by its name in any case.
pub(super) fn field_of<'a>(fields: &'a [Field], column: &ColumnDef, options: Option<&ForeignColumn>) -> Result<&'a Field, SqlError> {
    let missing = |detail: String| {
        SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{}\" does not exist in the Iceberg table", column.name))
            .with_detail(detail)
            .with_hint("Drop the column from the foreign table, or create the foreign table again.")
    };
    if let Some(id) = options.and_then(|options| options.field_id) {
        return fields.iter().find(|field| field.id == id).ok_or_else(|| missing(format!("The current schema has no field with id {id}.")));
    }
    let name = options.and_then(|options| options.name.as_deref()).unwrap_or(column.name.as_str());
    if let Some(field) = fields.iter().find(|field| field.name == name) {
        return Ok(field);
    }
    let lower = name.to_lowercase();
    let mut similar = fields.iter().filter(|field| field.name.to_lowercase() == lower);
    let field = similar.next().ok_or_else(|| missing(format!("The current schema has no field named \"{name}\".")))?;
    if similar.next().is_some() {
        let message = format!("column \"{}\" matches several columns of the Iceberg table", column.name);
        return Err(SqlError::new(sqlstate::AMBIGUOUS_COLUMN, message).with_hint("Give the exact name in the option \"column_name\"."));
    }
    Ok(field)
}

/// Parses the current schema. `history` has all schemas of the table.
///
/// A field's `file_names` are those that it has had and no other field has, which serves tables without a name mapping.
pub(super) fn current_fields(current: &Value, history: impl Iterator<Item = Result<Value, String>>) -> Result<Vec<Field>, String> {
    let mut fields = BTreeMap::new();
    let mut ids_by_name: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for (position, json) in struct_fields(current)?.iter().enumerate() {
        let (id, name) = id_and_name(json)?;
        let ty = field_type(&json["type"])?;
        let default = initial_default(&json["initial-default"], &ty);
        let field = Field { id, name: name.to_string(), ty, file_names: vec![], default, has_changed_members: false };
        if fields.insert(id, (position, field, members(&json["type"])?)).is_some() {
            return Err(format!("the schema has two fields with id {id}"));
        }
        ids_by_name.entry(name.to_string()).or_default().insert(id);
    }
    for schema in history {
        let schema = schema?;
        for json in struct_fields(&schema)? {
            let (id, name) = id_and_name(json)?;
            ids_by_name.entry(name.to_string()).or_default().insert(id);
            if let Some((_, field, now)) = fields.get_mut(&id) {
                field.has_changed_members |= !is_read_alike(&members(&json["type"])?, now);
            }
        }
    }
    for (name, ids) in ids_by_name.into_iter().filter(|(_, ids)| ids.len() == 1) {
        if let Some((_, field, _)) = ids.first().and_then(|id| fields.get_mut(id)) {
            field.file_names.push(name);
        }
    }
    let ordered: BTreeMap<usize, Field> = fields.into_values().map(|(position, field, _)| (position, field)).collect();
    Ok(ordered.into_values().collect())
}

fn struct_fields(ty: &Value) -> Result<&[Value], String> {
    ty["fields"].as_array().map(Vec::as_slice).ok_or_else(|| "a struct has no list of fields".to_string())
}

fn id_and_name(field: &Value) -> Result<(i32, &str), String> {
    let id = field["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    id.zip(field["name"].as_str()).ok_or_else(|| "a field has no valid id or name".to_string())
}

/// The fields of all structs within a type, by id.
#[derive(Default)]
struct Members<'a> {
    names: BTreeMap<i32, &'a str>,
    /// The ids of those with an initial default.
    with_default: Vec<i32>,
}

fn members(ty: &Value) -> Result<Members<'_>, String> {
    let mut found = Members::default();
    let mut open = vec![ty];
    while let Some(ty) = open.pop() {
        open.extend(["element", "key", "value"].into_iter().filter_map(|part| ty.get(part)));
        for field in ty["fields"].as_array().into_iter().flatten() {
            let (id, name) = id_and_name(field)?;
            found.names.insert(id, name);
            if !field["initial-default"].is_null() {
                found.with_default.push(id);
            }
            open.push(&field["type"]);
        }
    }
    Ok(found)
}

/// Whether a file of an earlier schema has only members of the current one, under the same names, and lacks only members that are NULL.
fn is_read_alike(earlier: &Members<'_>, current: &Members<'_>) -> bool {
    earlier.names.iter().all(|(id, name)| current.names.get(id).is_some_and(|now| **now == **name))
        && current.with_default.iter().all(|id| earlier.names.contains_key(id))
}

/// Parses a type. The parser of JSON has limited its depth.
fn field_type(ty: &Value) -> Result<FieldType, String> {
    if let Some(name) = ty.as_str() {
        return Ok(primitive(name).unwrap_or_else(|| FieldType::Unreadable(name.to_string())));
    }
    let kind = ty["type"].as_str().ok_or("a field has no valid type")?;
    let parts = match kind {
        "list" => vec![&ty["element"]],
        "map" => vec![&ty["key"], &ty["value"]],
        "struct" => struct_fields(ty)?.iter().map(|field| &field["type"]).collect(),
        _ => return Ok(FieldType::Unreadable(kind.to_string())),
    };
    let mut whole = SqlType::Jsonb;
    for part in parts {
        match field_type(part)? {
            FieldType::Unreadable(name) => return Ok(FieldType::Unreadable(name)),
            FieldType::Plain(element) | FieldType::Nanoseconds(element) if kind == "list" => whole = element.array(),
            _ => {}
        }
    }
    Ok(FieldType::Nested(whole))
}

fn primitive(name: &str) -> Option<FieldType> {
    let name = name.to_ascii_lowercase();
    let (name, arguments) = name.split_once(['(', '[']).unwrap_or((name.as_str(), ""));
    Some(FieldType::Plain(match name.trim() {
        "boolean" => SqlType::Bool,
        "int" => SqlType::Int4,
        "long" => SqlType::Int8,
        "float" => SqlType::Float4,
        "double" => SqlType::Float8,
        "decimal" => decimal(arguments)?,
        "date" => SqlType::Date,
        "time" => SqlType::Time,
        "timestamp" => SqlType::Timestamp,
        "timestamptz" => SqlType::Timestamptz,
        "timestamp_ns" => return Some(FieldType::Nanoseconds(SqlType::Timestamp)),
        "timestamptz_ns" => return Some(FieldType::Nanoseconds(SqlType::Timestamptz)),
        // No file has a value of the type `unknown`.
        "string" | "unknown" => SqlType::Text,
        "uuid" => SqlType::Uuid,
        // Shapes are in the well-known binary form.
        "binary" | "fixed" | "geometry" | "geography" => SqlType::Bytea,
        _ => return None,
    }))
}

fn decimal(arguments: &str) -> Option<SqlType> {
    let (precision, scale) = arguments.strip_suffix(')')?.split_once(',')?;
    let precision: u8 = precision.trim().parse().ok()?;
    let scale: i8 = scale.trim().parse().ok()?;
    ((1..=PRECISION_MAX).contains(&precision) && (0..=precision as i8).contains(&scale)).then_some(SqlType::Numeric { precision, scale })
}

/// Converts a single value of Iceberg's JSON. PostgreSQL reads its dates, times and decimals as they are.
fn initial_default(value: &Value, ty: &FieldType) -> InitialDefault {
    match value {
        Value::Null => InitialDefault::Null,
        Value::Array(_) | Value::Object(_) => InitialDefault::Nested,
        Value::String(hex) if *ty == FieldType::Plain(SqlType::Bytea) => InitialDefault::Text(format!("\\x{hex}")),
        Value::String(text) => InitialDefault::Text(text.clone()),
        Value::Bool(_) | Value::Number(_) => InitialDefault::Text(value.to_string()),
    }
}
