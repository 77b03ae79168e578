//! Oids of the functions and languages that are built in.

use std::collections::HashMap;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;

use crate::postgres::{fixed_rows, relations};

/// The oid of the function of that name; of several, of one of them.
pub(super) fn function_oid(name: &str) -> Option<i64> {
    if name == "-" { Some(0) } else { functions_named(name.strip_prefix("pg_catalog.").unwrap_or(name)).first().copied() }
}

/// The oids of all that have that name, the least first.
pub(super) fn functions_named(name: &str) -> &'static [i64] {
    static OIDS: LazyLock<HashMap<&'static str, Vec<i64>>> = LazyLock::new(|| {
        let mut oids: HashMap<&str, Vec<i64>> = HashMap::new();
        function_names().iter().for_each(|(oid, name)| oids.entry(name).or_default().push(*oid));
        oids.values_mut().for_each(|oids| oids.sort_unstable());
        oids
    });
    OIDS.get(name).map_or(&[], Vec::as_slice)
}

pub(super) fn function_by_oid(oid: i64) -> Option<String> {
    function_names().get(&oid).cloned()
}

fn function_names() -> &'static HashMap<i64, String> {
    static NAMES: LazyLock<HashMap<i64, String>> = LazyLock::new(|| {
        let batch = relations::find("pg_catalog", "pg_proc").and_then(|r| fixed_rows::batch(r).ok().flatten());
        let read = batch.as_ref().and_then(|batch| {
            let oids = batch.column_by_name("oid")?.as_primitive_opt::<Int64Type>()?;
            let names = batch.column_by_name("proname")?.as_string_opt::<i32>()?;
            Some((0..batch.num_rows()).map(|row| (oids.value(row), names.value(row).to_string())).collect())
        });
        read.unwrap_or_default()
    });
    &NAMES
}

/// The oid of a language.
pub(super) fn language_oid(name: &str) -> Option<i64> {
    let languages = fixed_rows::batch(relations::find("pg_catalog", "pg_language")?).ok()??;
    let names = languages.column_by_name("lanname")?.as_string_opt::<i32>()?;
    let oids = languages.column_by_name("oid")?.as_primitive_opt::<Int64Type>()?;
    names.iter().position(|known| known == Some(name)).map(|row| oids.value(row))
}
