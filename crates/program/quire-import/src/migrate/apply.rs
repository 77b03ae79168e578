//! Collects the changes of one table in a [`Batch`], and writes the batch to the target.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::SinkExt;
use pg_walstream::{ColumnData, ColumnInfo, TupleData};
use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::types::{ToSql, Type};

use super::batch::{self, Batch, Row};
use super::catalog::{Column, Table};
use super::copy;
use super::history::{self, Origin};
use super::replication::malformed;
use super::session::{Session, list, literal};
use crate::connect::{explained, quoted};

/// The maximum number of key values in one DELETE. Quire accepts about 6,000 conditions in a statement.
const KEY_VALUES_MAX: usize = 1000;
const MISSING: &str = "a row that the source has changed is missing in Quire";

pub(super) enum Change {
    Insert(TupleData),
    /// An updated row. The source sends `old` only if the key has changed or is stored out of line, or with REPLICA IDENTITY FULL.
    Update {
        old: Option<Box<TupleData>>,
        new: TupleData,
    },
    Delete(TupleData),
    Truncate,
}

pub(super) struct Writer {
    pub(super) table: Table,
    /// The columns whose values the source sends: all but the generated ones.
    columns: Vec<Column>,
    /// The indexes in `columns` of the columns that identify a row: the key columns, or all if there is no key.
    identity: Vec<usize>,
    has_key: bool,
    /// Where each of `columns` is in the rows of the stream. `None` while the stream's columns are unknown or do not fit.
    origins: Option<Vec<Origin>>,
    batch: Batch,
}

impl Writer {
    pub(super) fn new(table: Table) -> Writer {
        let columns: Vec<Column> = table.sent().cloned().collect();
        let has_key = columns.iter().any(|column| column.is_key);
        let identity = (0..columns.len()).filter(|at| !has_key || columns[*at].is_key).collect();
        Writer { table, columns, identity, has_key, origins: None, batch: Batch::default() }
    }

    /// Takes note of the columns that the stream's rows of this table have from here on.
    pub(super) fn describe(&mut self, sent: &[ColumnInfo]) {
        self.origins = history::origins(&self.table, sent);
    }

    pub(super) fn fits_stream(&self) -> bool {
        self.origins.is_some()
    }

    /// Returns a row of the stream with the columns that the table has now.
    fn fitted(&self, sent: &TupleData) -> Result<TupleData> {
        let each = |origin: &Origin| match origin {
            Origin::Sent(at) => sent.columns.get(*at).cloned(),
            Origin::Constant(Some(text)) => Some(ColumnData::text(text.clone().into_bytes())),
            Origin::Constant(None) => Some(ColumnData::null()),
        };
        let columns = self.origins.as_ref().and_then(|origins| origins.iter().map(each).collect::<Option<Vec<_>>>());
        columns.map(TupleData::new).with_context(|| malformed("a row has other columns"))
    }

    /// Buffers a replicated row change for the target table. Returns an upper bound on the bytes by which the buffer has grown.
    pub(super) async fn add(&mut self, target: &Session, change: &Change) -> Result<usize> {
        let (old, new) = match change {
            Change::Insert(new) => (None, Some(new)),
            Change::Update { old, new } => (Some(old.as_deref().unwrap_or(new)), Some(new)),
            Change::Delete(old) => (Some(old), None),
            Change::Truncate => {
                self.batch.truncate();
                return Ok(0);
            }
        };
        let (old, new) = (old.map(|old| self.fitted(old)).transpose()?, new.map(|new| self.fitted(new)).transpose()?);
        let (old, new) = (old.as_ref(), new.as_ref());
        let (mut bytes, mut before) = (0, None);
        if let Some(old) = old {
            let identity: Row = self.identity.iter().map(|at| value(&old.columns[*at])).collect::<Result<_>>()?;
            bytes += batch::bytes(&identity);
            before = self.batch.delete(&identity);
            // The source does not send a large (TOAST) value that an update has left unchanged.
            if before.is_none() && new.is_some_and(|new| new.columns.iter().any(ColumnData::is_unchanged)) {
                before = Some(if self.has_key { self.stored_row(target, &identity).await? } else { identity });
            }
        }
        if let Some(new) = new {
            let row = completed(new, before)?;
            let identity = self.identity.iter().map(|at| row[*at].clone()).collect();
            bytes += batch::bytes(&identity) + batch::bytes(&row);
            self.batch.insert(identity, row);
        }
        Ok(bytes)
    }

    async fn stored_row(&self, target: &Session, key: &Row) -> Result<Row> {
        let columns = list(self.columns.iter().map(|column| quoted(&column.name)));
        let query = format!("SELECT {columns} FROM ONLY {} WHERE {}", self.table.sql_name(), self.has_keys(std::slice::from_ref(key)));
        for message in target.client.simple_query(&query).await.map_err(explained)? {
            if let SimpleQueryMessage::Row(row) = message {
                return (0..self.columns.len()).map(|at| Ok(row.try_get(at)?.map(str::to_string))).collect();
            }
        }
        bail!(MISSING)
    }

    /// Writes the batched changes to the target table, in the caller's transaction.
    pub(super) async fn flush(&mut self, target: &Session) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        if batch.is_truncated {
            copy::empty(target, &self.table).await?;
        }
        let mut deleted = 0;
        if self.has_key {
            for keys in batch.deleted.chunks(KEY_VALUES_MAX.div_ceil(self.identity.len())) {
                deleted +=
                    target.execute(&format!("DELETE FROM ONLY {} WHERE {}", self.table.sql_name(), self.has_keys(keys)), &[]).await?;
            }
        } else if !batch.deleted.is_empty() {
            deleted = self.delete_equal_rows(target, &batch.deleted).await?;
        }
        ensure!(deleted == batch.deleted.len() as u64, MISSING);
        let mut lines = batch.into_lines().peekable();
        if lines.peek().is_some() {
            let mut sink = copy::start(target, &self.table).await?;
            for line in lines {
                sink.feed(Bytes::from(line)).await.map_err(explained)?;
            }
            sink.as_mut().finish().await.map_err(explained)?;
        }
        Ok(())
    }

    /// Builds an SQL condition that matches the rows with these keys, in a form for which Quire uses an index.
    fn has_keys(&self, keys: &[Row]) -> String {
        let names: Vec<String> = self.identity.iter().map(|at| quoted(&self.columns[*at].name)).collect();
        let each = |(at, name)| match keys {
            [key] => format!("{name} = {}", constant(key, at)),
            _ => format!("{name} IN ({})", list(keys.iter().map(|key| constant(key, at)))),
        };
        let mut conditions: Vec<String> = names.iter().enumerate().map(each).collect();
        if names.len() > 1 && keys.len() > 1 {
            let rows = keys.iter().map(|key| format!("({})", list((0..key.len()).map(|at| constant(key, at)))));
            conditions.push(format!("({}) IN ({})", names.join(", "), list(rows)));
        }
        conditions.join(" AND ")
    }

    /// Deletes one equal row from the target for each of `rows`, in one scan. Rows are compared as text, because `json` has no equality and
    /// 1.0 equals 1.00.
    async fn delete_equal_rows(&self, target: &Session, rows: &[Row]) -> Result<u64> {
        let name = self.table.sql_name();
        let each =
            |text: &dyn Fn(usize, &Column) -> String| list(self.columns.iter().zip(1..).map(|(column, number)| text(number, column)));
        let stored = each(&|_, column| format!("{}::text", quoted(&column.name)));
        let sent = each(&|number, column| format!("c{number}::{}::text", column.type_name));
        let (arrays, aliases) = (each(&|number, _| format!("${number}::text[]")), each(&|number, _| format!("c{number}")));
        let bounds = self.bounds(rows);
        let statement = format!(
            "DELETE FROM ONLY {name} WHERE ctid IN (SELECT id FROM (
                SELECT id, copies, row_number() OVER (PARTITION BY stored.whole) AS number
                FROM (SELECT ctid AS id, ARRAY[{stored}]::text AS whole FROM ONLY {name} WHERE true{bounds}) AS stored
                JOIN (SELECT ARRAY[{sent}]::text AS whole, count(*) AS copies FROM unnest({arrays}) AS u ({aliases}) GROUP BY 1) AS sent
                ON stored.whole = sent.whole) AS numbered WHERE number <= copies)"
        );
        let values: Vec<Vec<&Option<String>>> = (0..self.columns.len()).map(|at| rows.iter().map(|row| &row[at]).collect()).collect();
        let parameters: Vec<&(dyn ToSql + Sync)> = values.iter().map(|column| column as _).collect();
        target.execute(&statement, &parameters).await
    }

    /// Builds BETWEEN conditions for the ranges that `rows` have in integer columns, so that a scan can skip most other rows.
    fn bounds(&self, rows: &[Row]) -> String {
        let is_integer = |column: &Column| [Type::INT4.oid(), Type::INT8.oid()].contains(&column.type_oid);
        let bound = |(at, column): (usize, &Column)| {
            let values: Vec<i64> = rows.iter().map(|row| row[at].as_ref()?.parse().ok()).collect::<Option<_>>()?;
            Some(format!(" AND {} BETWEEN '{}' AND '{}'", quoted(&column.name), values.iter().min()?, values.iter().max()?))
        };
        self.columns.iter().enumerate().filter(|(_, column)| is_integer(column)).filter_map(bound).collect()
    }
}

fn constant(row: &Row, at: usize) -> String {
    row[at].as_deref().map_or_else(|| "NULL".to_string(), literal)
}

fn value(sent: &ColumnData) -> Result<Option<String>> {
    if sent.is_null() {
        return Ok(None);
    }
    sent.as_string().filter(|_| sent.is_text()).map(Some).with_context(|| malformed("a value is missing or is no UTF-8 text"))
}

/// Returns the new row of an insert or update, with the unchanged values that the source did not send taken from the row `before`.
fn completed(new: &TupleData, mut before: Option<Row>) -> Result<Row> {
    let each = |(at, sent): (usize, &ColumnData)| match &mut before {
        Some(before) if sent.is_unchanged() => Ok(before[at].take()),
        _ => value(sent),
    };
    new.columns.iter().enumerate().map(each).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchanged_value_never_becomes_null() -> Result<()> {
        let new = TupleData::new(vec![ColumnData::text(b"2".to_vec()), ColumnData::unchanged(), ColumnData::null()]);
        let before = ["1", "large", "gone"].map(|text| Some(text.to_string())).to_vec();
        assert_eq!(completed(&new, Some(before))?, [Some("2".into()), Some("large".into()), None]);
        assert!(completed(&new, None).is_err());
        Ok(())
    }
}
