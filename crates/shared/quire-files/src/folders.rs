//! The columns that Spark, DuckDB and pandas write only into a file's path, as in `sales/year=2023/country=DE/0.parquet`.

use chrono::NaiveDate;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quire_types::SqlType;

/// The folder value that Hive writes for NULL.
pub const NULL_FOLDER: &str = "__HIVE_DEFAULT_PARTITION__";
/// The folder value that DuckDB writes for NULL.
const DUCKDB_NULL: &str = "NULL";
/// The characters that a folder's name has percent-encoded.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Returns the `key=value` folders in a path or URL, outermost first, still percent-encoded.
pub fn raw_partition_keys(path: &str) -> Vec<(&str, &str)> {
    let mut names = vec![];
    for name in path.rsplit_once('/').map_or("", |(folders, _)| folders).split('/') {
        match name {
            "" | "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    names.into_iter().filter_map(|name| name.split_once('=')).filter(|(key, _)| !key.is_empty()).collect()
}

/// Decodes a folder's key or value. Returns `None` if the result is no text that SQL allows.
pub fn folder_text(encoded: &str) -> Option<String> {
    Some(percent_decode_str(encoded).decode_utf8().ok().filter(|decoded| !decoded.contains('\0'))?.into_owned())
}

/// Returns the keys and values of the `key=value` folders in a path, outermost first. A name that does not decode is taken as it is.
pub fn partition_keys(path: &str) -> Vec<(String, Option<String>)> {
    let text = |encoded: &str| folder_text(encoded).unwrap_or_else(|| encoded.to_string());
    let decoded = |(key, value): (&str, &str)| (text(key), (value != NULL_FOLDER && value != DUCKDB_NULL).then(|| text(value)));
    raw_partition_keys(path).into_iter().map(decoded).collect()
}

/// Returns the name of the folder for a key's value, from which [`partition_keys`] reads the same key and value.
pub fn partition_folder(key: &str, value: Option<&str>) -> String {
    let value = match value {
        None => NULL_FOLDER.to_string(),
        // An encoded first letter keeps the text apart from NULL.
        Some(text @ (NULL_FOLDER | DUCKDB_NULL)) => format!("%{:02X}{}", text.as_bytes()[0], &text[1..]),
        Some(text) => utf8_percent_encode(text, ENCODED).to_string(),
    };
    format!("{}={value}", utf8_percent_encode(key, ENCODED))
}

/// Chooses the type of a column from its folders' values: `bigint`, `date` or `boolean` if all values are written as such, else `text`.
pub fn partition_type<'a>(values: impl Iterator<Item = &'a str>) -> SqlType {
    let type_of = |value: &str| match value {
        "true" | "false" => SqlType::Bool,
        // A code such as 00501 would lose its zeros, but months and days are often written with one.
        _ if value.parse::<i64>().is_ok_and(|number| number.to_string() == value || format!("{number:02}") == value) => SqlType::Int8,
        _ if NaiveDate::parse_from_str(value, "%Y-%m-%d").is_ok_and(|date| date.to_string() == value) => SqlType::Date,
        _ => SqlType::Text,
    };
    values.map(type_of).reduce(|one, other| if one == other { one } else { SqlType::Text }).unwrap_or(SqlType::Text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_is_one_folder_and_comes_back() {
        for value in [None, Some(""), Some("a/../b"), Some("NULL"), Some(NULL_FOLDER), Some("50% é=*?"), Some("..")] {
            let folder = partition_folder("a=/b", value);
            assert!(!folder.contains(['/', '*', '?']), "{folder}");
            assert_eq!(partition_keys(&format!("t/{folder}/x=1.parquet")), [("a=/b".to_string(), value.map(String::from))]);
        }
        assert_eq!(partition_keys("a=NULL/b=%ff/f"), [("a".to_string(), None), ("b".to_string(), Some("%ff".to_string()))]);
    }

    #[test]
    fn a_type_loses_nothing() {
        let check = |values: &[&str], ty: SqlType| assert_eq!(partition_type(values.iter().copied()), ty, "{values:?}");
        check(&["01", "12", "-3"], SqlType::Int8);
        check(&["00501", "10001"], SqlType::Text);
        check(&["+1"], SqlType::Text);
        check(&["2024-02-29"], SqlType::Date);
        check(&["2024-02-29", "2023-02-29"], SqlType::Text);
        check(&["true", "false"], SqlType::Bool);
        check(&[], SqlType::Text);
    }
}
