//! The catalogs' rows that do not depend on what users define: types, functions, operators and so on. `scripts/builtins.sh` writes them.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, StringViewArray, new_null_array};
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use parking_lot::Mutex;
use quire_functions::functions::sql_error;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::postgres::relations::{Column, Relation};

macro_rules! tables {
    ($($name:ident)*) => { &[$((stringify!($name), include_str!(concat!("rows/", stringify!($name), ".tsv")))),*] };
}

const TABLES: &[(&str, &str)] = tables! {
    keywords keywords_18 pg_aggregate pg_am pg_amop pg_amproc pg_cast pg_collation pg_conversion pg_description pg_language pg_opclass
    pg_operator pg_opfamily pg_proc pg_range pg_tablespace pg_ts_config pg_ts_dict pg_ts_parser pg_ts_template pg_type
};

/// Returns the column names of a system catalog's built-in rows, and then the fields of each row.
fn lines(table: &str) -> impl Iterator<Item = std::str::Split<'static, char>> + use<> {
    let text = TABLES.iter().find(|(name, _)| *name == table).map_or("", |(_, text)| *text);
    let later = if table == "pg_proc" { include_str!("rows/later_functions.tsv") } else { "" };
    text.lines().skip(1).chain(later.lines().skip(1)).map(|line| line.split('\t'))
}

/// Returns the texts in one column of a system catalog's built-in rows; none if the catalog lacks the column.
pub(crate) fn texts(table: &str, column: &str) -> impl Iterator<Item = &'static str> + use<> {
    let mut lines = lines(table);
    let place = lines.next().and_then(|mut header| header.position(|name| name == column));
    lines.filter_map(move |mut fields| fields.nth(place?))
}

/// Returns each row's oid and its text in one column of a fixed catalog table.
pub(crate) fn by_oid(table: &str, column: &str) -> impl Iterator<Item = (i64, &'static str)> + use<> {
    texts(table, "oid").map(|oid| oid.parse().expect("the script writes oids as numbers")).zip(texts(table, column))
}

/// Returns a system relation's fixed rows as a cached batch, if it has any.
pub(crate) fn batch(relation: &'static Relation) -> Result<Option<RecordBatch>> {
    static CACHE: LazyLock<Mutex<HashMap<(i64, PostgresVersion), RecordBatch>>> = LazyLock::new(Mutex::default);
    if let Some(batch) = CACHE.lock().get(&(relation.oid, relation.version)) {
        return Ok(Some(batch.clone()));
    }
    let lines: Vec<Vec<&str>> = lines(relation.name).map(Iterator::collect).collect();
    let Some((header, rows)) = lines.split_first() else { return Ok(None) };
    let schema = relation.arrow();
    let columns =
        relation.columns.iter().zip(schema.fields()).map(|(column, field)| match header.iter().position(|name| *name == column.name) {
            Some(place) => parsed(column, field.data_type(), rows.iter().map(|row| row[place])),
            None => Ok(new_null_array(field.data_type(), rows.len())),
        });
    let batch = RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?)?;
    CACHE.lock().insert((relation.oid, relation.version), batch.clone());
    Ok(Some(batch))
}

fn parsed<'t>(column: &Column, data_type: &DataType, texts: impl Iterator<Item = &'t str>) -> Result<ArrayRef> {
    let texts: StringViewArray = match column.is_vector() {
        true => texts.map(|text| Some(format!("{{{}}}", text.replace(' ', ",")))).collect(),
        false => texts.map(|text| (column.not_null || !text.is_empty()).then_some(text)).collect(),
    };
    let (texts, ty): (ArrayRef, _) = (Arc::new(texts), SqlType::of_arrow(data_type).unwrap_or(SqlType::Text));
    quire_values::cast_to(&texts, &SqlType::Text.field("", true), ty, &TimeContext::unknown()).map_err(sql_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_is_read() -> Result<()> {
        for version in PostgresVersion::ALL {
            let batches = crate::postgres::relations::all(version).iter().map(batch).collect::<Result<Vec<_>>>()?;
            assert_eq!(batches.iter().flatten().count(), TABLES.len() - 2, "all but the lists of keywords are relations");
        }
        Ok(())
    }
}
