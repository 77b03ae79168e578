//! Looks up built-in types by oid and name, and formats type names.

use std::collections::HashMap;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::datatypes::{Int16Type, Int64Type};
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_types::Catalog;

use crate::postgres::{fixed_rows, relations};

/// The properties of a built-in type, from its row of `pg_type`.
pub(crate) struct TypeInfo {
    pub(crate) oid: i64,
    pub(crate) name: String,
    pub(crate) len: i16,
    pub(crate) by_value: bool,
    pub(crate) align: String,
    pub(crate) storage: String,
    pub(crate) collation: i64,
    element: i64,
}

/// All built-in types, read from the fixed rows of `pg_type`.
static TYPES: LazyLock<Vec<TypeInfo>> = LazyLock::new(|| {
    let batch = relations::find("pg_catalog", "pg_type").and_then(|r| fixed_rows::batch(r).ok().flatten());
    batch.as_ref().and_then(read).unwrap_or_default()
});

fn read(batch: &RecordBatch) -> Option<Vec<TypeInfo>> {
    let number = |name: &str| batch.column_by_name(name).and_then(|c| c.as_primitive_opt::<Int64Type>());
    let word = |name: &str| batch.column_by_name(name).and_then(|c| c.as_string_view_opt());
    let (oid, element, collation) = (number("oid")?, number("typelem")?, number("typcollation")?);
    let (name, align, storage) = (word("typname")?, word("typalign")?, word("typstorage")?);
    let len = batch.column_by_name("typlen")?.as_primitive_opt::<Int16Type>()?;
    let by_value = batch.column_by_name("typbyval")?.as_boolean_opt()?;
    let rows = (0..batch.num_rows()).map(|row| TypeInfo {
        oid: oid.value(row),
        name: name.value(row).to_string(),
        len: len.value(row),
        by_value: by_value.value(row),
        align: align.value(row).to_string(),
        storage: storage.value(row).to_string(),
        collation: collation.value(row),
        element: element.value(row),
    });
    Some(rows.collect())
}

pub(crate) fn by_oid(oid: i64) -> Option<&'static TypeInfo> {
    static BY_OID: LazyLock<HashMap<i64, &'static TypeInfo>> = LazyLock::new(|| TYPES.iter().map(|t| (t.oid, t)).collect());
    BY_OID.get(&oid).copied()
}

pub(crate) fn by_name(name: &str) -> Option<&'static TypeInfo> {
    static BY_NAME: LazyLock<HashMap<&'static str, &'static TypeInfo>> =
        LazyLock::new(|| TYPES.iter().map(|t| (t.name.as_str(), t)).collect());
    BY_NAME.get(name).copied()
}

/// Implements `format_type`. A modifier of `None` means that none was given, and -1 that the type has none.
pub(crate) fn format_type(catalog: &Catalog, path: &[String], oid: i64, modifier: Option<i32>) -> String {
    let ty = Type::new(oid as u32);
    // The binder does not know the types of the catalogs' own rows.
    match (by_oid(oid).filter(|_| quire_binder::builtins::type_info(ty.oid).is_none()), modifier) {
        _ if oid == 0 => "-".to_string(),
        (Some(info), _) => by_oid(info.element).map_or_else(|| info.name.clone(), |element| format!("{}[]", element.name)),
        (None, Some(modifier)) if ty.is_builtin() => ty.with_modifier(modifier.max(-1)).full_name(catalog, path),
        _ => ty.visible_name(catalog, path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_written_as_postgres_writes_them() {
        let catalog = Catalog::default();
        let cases = [
            (23, Some(-1), "integer"),
            (1043, Some(34), "character varying(30)"),
            (1042, None, "character"),
            (1042, Some(-1), "bpchar"),
            (1042, Some(5), "character(1)"),
            (1700, Some(524_294), "numeric(8,2)"),
            (1007, None, "integer[]"),
            (18, None, "\"char\""),
            (1184, Some(3), "timestamp(3) with time zone"),
            (2205, None, "regclass"),
            (0, None, "-"),
            (999_999, None, "???"),
        ];
        for (oid, modifier, expected) in cases {
            assert_eq!(format_type(&catalog, &[], oid, modifier), expected, "{oid} {modifier:?}");
        }
    }
}
