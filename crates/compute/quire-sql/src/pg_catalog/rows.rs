//! Builds the rows of system catalogs, and converts them to Arrow batches.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int16Array, Int32Array, Int64Array, StringViewBuilder, new_null_array};
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::{Result, ScalarValue};
use quire_functions::functions::cast_scalar;
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::pg_catalog::function_oids::function_oid;
use crate::postgres::relations::{Column, Relation};

/// A row of a system catalog, as named values. Unset columns are NULL if they are nullable, and otherwise have their type's zero value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Row(Vec<(&'static str, ScalarValue)>);

impl<const N: usize> From<[(&'static str, ScalarValue); N]> for Row {
    fn from(columns: [(&'static str, ScalarValue); N]) -> Row {
        Row(columns.into())
    }
}

impl Row {
    /// Sets a column, whether it was set before or not.
    pub(crate) fn insert(&mut self, name: &'static str, value: ScalarValue) {
        match self.0.iter_mut().find(|(column, _)| *column == name) {
            Some((_, old)) => *old = value,
            None => self.0.push((name, value)),
        }
    }

    /// The value of an integer column.
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        if let Some(ScalarValue::Int64(number)) = self.get(name, &mut 0) { *number } else { None }
    }

    /// Sets all columns of `other` in this row.
    pub(crate) fn extend(&mut self, other: Row) {
        other.0.into_iter().for_each(|(name, value)| self.insert(name, value));
    }

    /// Returns the row with only the named columns.
    pub(crate) fn only(mut self, names: &[&str]) -> Row {
        self.0.retain(|(column, _)| names.contains(column));
        self
    }

    /// Renames columns of the row, given pairs of old and new names.
    pub(crate) fn renamed(mut self, names: &[(&'static str, &'static str)]) -> Row {
        for (column, _) in &mut self.0 {
            if let Some((_, name)) = names.iter().find(|(old, _)| old == column) {
                *column = name;
            }
        }
        self
    }

    /// Returns a column's value. `place` caches the column's position from the previous row, since rows of one kind have the same column
    /// order.
    fn get(&self, name: &str, place: &mut usize) -> Option<&ScalarValue> {
        if self.0.get(*place).is_none_or(|(column, _)| *column != name) {
            *place = self.0.iter().position(|(column, _)| *column == name)?;
        }
        Some(&self.0[*place].1)
    }
}

pub(crate) fn text(value: impl Into<String>) -> ScalarValue {
    ScalarValue::Utf8(Some(value.into()))
}

pub(crate) fn oid(value: impl Into<i64>) -> ScalarValue {
    ScalarValue::Int64(Some(value.into()))
}

pub(crate) fn int(value: impl Into<i64>) -> ScalarValue {
    ScalarValue::Int64(Some(value.into()))
}

pub(crate) fn count(value: usize) -> ScalarValue {
    ScalarValue::Int64(i64::try_from(value).ok())
}

pub(crate) fn figure(value: u64) -> ScalarValue {
    ScalarValue::Int64(i64::try_from(value).ok())
}

pub(crate) fn truth(value: bool) -> ScalarValue {
    ScalarValue::Boolean(Some(value))
}

/// Builds an `int2[]` or `int2vector` value.
pub(crate) fn numbers(items: impl IntoIterator<Item = i16>) -> ScalarValue {
    let items: Vec<ScalarValue> = items.into_iter().map(|n| ScalarValue::Int16(Some(n))).collect();
    ScalarValue::List(ScalarValue::new_list_nullable(&items, &DataType::Int16))
}

/// Builds a `text[]` value.
pub(crate) fn texts(items: impl IntoIterator<Item = String>) -> ScalarValue {
    let items: Vec<ScalarValue> = items.into_iter().map(text).collect();
    ScalarValue::List(ScalarValue::new_list_nullable(&items, &DataType::Utf8))
}

/// Builds an `oidvector` or `oid[]` value.
pub(crate) fn oids(items: impl IntoIterator<Item = i64>) -> ScalarValue {
    let items: Vec<ScalarValue> = items.into_iter().map(oid).collect();
    ScalarValue::List(ScalarValue::new_list_nullable(&items, &DataType::Int64))
}

/// Converts catalog rows to a batch with the relation's columns.
pub(crate) fn batch(relation: &Relation, schema: &SchemaRef, rows: &[Row]) -> Result<RecordBatch> {
    let columns = relation.columns.iter().zip(schema.fields());
    let columns = columns.map(|(column, field)| array_of(column, field.data_type(), rows)).collect::<Result<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
}

fn array_of(column: &Column, data_type: &DataType, rows: &[Row]) -> Result<ArrayRef> {
    if rows.is_empty() {
        return Ok(new_null_array(data_type, 0));
    }
    let mut place = 0;
    if rows.iter().all(|row| row.get(column.name, &mut place).is_none()) && !column.not_null {
        return Ok(new_null_array(data_type, rows.len()));
    }
    if let Some(array) = plain_array(column, data_type, rows) {
        return Ok(array);
    }
    let absent = if column.not_null { zero(data_type)? } else { ScalarValue::try_from(data_type)? };
    let values = rows.iter().map(|row| match row.get(column.name, &mut place) {
        Some(value) => match SqlType::of_arrow(data_type) {
            Some(ty @ (SqlType::Inet | SqlType::Bytea | SqlType::Exact(_))) => cast_scalar(value, ty, &TimeContext::unknown()),
            _ => value.cast_to(data_type),
        },
        None => Ok(absent.clone()),
    });
    quire_scan::scalars_to_array(values.collect::<Result<Vec<_>>>()?)
}

/// Builds a text, boolean or integer column directly, without a `ScalarValue` for each row; almost all columns have these types. Returns
/// `None` for other columns.
fn plain_array(column: &Column, data_type: &DataType, rows: &[Row]) -> Option<ArrayRef> {
    let mut place = 0;
    let number = |row: &Row, place: &mut usize| match row.get(column.name, place) {
        Some(ScalarValue::Int64(value)) => Some(*value),
        // A built-in function is given by its name.
        Some(ScalarValue::Utf8(Some(name))) if column.ty == "regproc" => Some(function_oid(name).or(Some(0))),
        None => Some(column.not_null.then_some(0)),
        Some(_) => None,
    };
    match data_type {
        DataType::Utf8View => {
            let mut texts = StringViewBuilder::with_capacity(rows.len());
            for row in rows {
                match row.get(column.name, &mut place) {
                    Some(ScalarValue::Utf8(text)) => texts.append_option(text.as_deref()),
                    None => texts.append_option(column.not_null.then_some("")),
                    Some(_) => return None,
                }
            }
            Some(Arc::new(texts.finish()))
        }
        DataType::Boolean => {
            let truths = rows.iter().map(|row| match row.get(column.name, &mut place) {
                Some(ScalarValue::Boolean(truth)) => Some(*truth),
                None => Some(column.not_null.then_some(false)),
                Some(_) => None,
            });
            Some(Arc::new(BooleanArray::from(truths.collect::<Option<Vec<_>>>()?)))
        }
        DataType::Int64 => Some(Arc::new(Int64Array::from(rows.iter().map(|row| number(row, &mut place)).collect::<Option<Vec<_>>>()?))),
        DataType::Int32 => {
            let fits = |value: Option<i64>| value.map(i32::try_from).transpose().ok();
            let numbers = rows.iter().map(|row| fits(number(row, &mut place)?));
            Some(Arc::new(Int32Array::from(numbers.collect::<Option<Vec<_>>>()?)))
        }
        DataType::Int16 => {
            let fits = |value: Option<i64>| value.map(i16::try_from).transpose().ok();
            let numbers = rows.iter().map(|row| fits(number(row, &mut place)?));
            Some(Arc::new(Int16Array::from(numbers.collect::<Option<Vec<_>>>()?)))
        }
        _ => None,
    }
}

fn zero(data_type: &DataType) -> Result<ScalarValue> {
    match data_type {
        DataType::Utf8View | DataType::BinaryView => text("").cast_to(data_type),
        DataType::Boolean => Ok(truth(false)),
        DataType::List(item) => Ok(ScalarValue::List(ScalarValue::new_list_nullable(&[], item.data_type()))),
        other => ScalarValue::new_zero(other),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::common::Result;

    use super::*;
    use crate::postgres::relations::find;

    #[test]
    fn columns_without_a_value_are_null_or_zero() -> Result<()> {
        let relation = find("pg_catalog", "pg_class").ok_or_else(|| datafusion::common::exec_datafusion_err!("missing"))?;
        let rows = [
            Row::from([("oid", oid(7)), ("relname", text("a")), ("relnatts", count(3)), ("relhasindex", truth(true))]),
            Row::from([("relname", text("b")), ("reltuples", ScalarValue::Float32(Some(2.0)))]),
        ];
        let batch = batch(relation, &relation.arrow(), &rows)?;
        let value =
            |name: &str, row| -> Result<ScalarValue> { ScalarValue::try_from_array(batch.column(batch.schema().index_of(name)?), row) };
        assert_eq!((value("oid", 0)?, value("oid", 1)?), (oid(7), oid(0)));
        assert_eq!((value("relnatts", 0)?, value("relnatts", 1)?), (ScalarValue::Int16(Some(3)), ScalarValue::Int16(Some(0))));
        assert_eq!((value("relhasindex", 0)?, value("relhasindex", 1)?), (truth(true), truth(false)));
        assert_eq!((value("relkind", 0)?, value("reltuples", 1)?), (ScalarValue::new_utf8view(""), ScalarValue::Float32(Some(2.0))));
        assert!(value("relacl", 0)?.is_null());
        Ok(())
    }
}
