//! PostgreSQL's functions of transaction ids and snapshots, and the system column `xmin`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array, StringArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_kit::task;
use quire_table::row_places::xmin;
use quire_types::{RowId, SqlType, TableId, Xid, XidStatus};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::functions::udf::{Body, argument, read_as, register_all, repeat};
use crate::transaction::scope::ScopeCell;
use crate::transaction::session_calls::transaction_number;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("txid_current", DataType::Int64, |cell, _, rows| own_id(cell, rows, true)),
        ("txid_current_if_assigned", DataType::Int64, |cell, _, rows| own_id(cell, rows, is_assigned(cell))),
        ("txid_current_snapshot", DataType::Utf8, |cell, _, rows| {
            Ok(repeat(Some(&cell.with(|scope| scope.view.xids.snapshot(scope.view.lsn))), rows))
        }),
        ("txid_status", DataType::Utf8, statuses),
        ("quire_xid_age", DataType::Int32, ages),
        ("quire_row_xmin", DataType::Int64, xmins),
    ];
    register_all(context, cell, functions);
}

fn own_id(cell: &ScopeCell, rows: usize, is_wanted: bool) -> Result<ArrayRef, SqlError> {
    let id = (is_wanted && rows > 0).then(|| transaction_number(cell)).transpose()?;
    Ok(Arc::new(Int64Array::from(vec![id; rows])))
}

/// Whether the transaction would have an id in PostgreSQL, which assigns one at the first write.
fn is_assigned(cell: &ScopeCell) -> bool {
    cell.with(|scope| scope.locks.own_xid().is_some_and(|own| own.get().is_some()) || !scope.own.is_empty())
}

fn numbers(args: &[ArrayRef], position: usize) -> Result<Int64Array, SqlError> {
    Ok(read_as(argument(args, position)?, SqlType::Int8)?.as_primitive::<Int64Type>().clone())
}

/// Implements `txid_status`. As in PostgreSQL, the answer is that of the present, and not of the statement's snapshot.
fn statuses(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let now = match scope.locks.client() {
        Some(client) => task::wait(client.snapshot()).map_err(client_error)?,
        None => scope.view,
    };
    let status = |id: Option<i64>| -> Result<Option<&str>, SqlError> {
        let Some(xid) = id.map(|id| Xid(id.cast_unsigned())) else { return Ok(None) };
        if xid >= now.xids.next(now.lsn) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("transaction ID {} is in the future", xid.0)));
        }
        Ok(match now.xids.status(xid) {
            XidStatus::InProgress => Some("in progress"),
            XidStatus::Aborted => Some("aborted"),
            XidStatus::Committed => Some("committed"),
            // PostgreSQL's reserved ids are 0 for none, and two that have always committed.
            XidStatus::Forgotten => (1..Xid::FIRST.0).contains(&xid.0).then_some("committed"),
        })
    };
    Ok(Arc::new(numbers(args, 0)?.iter().map(status).collect::<Result<StringArray, _>>()?))
}

/// Implements `age(xid)`. The catalogs have reserved ids where PostgreSQL's show how near a wraparound is, and those ids never grow old.
fn ages(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let next = cell.with(|scope| scope.view.xids.next(scope.view.lsn)).short();
    let age = |id: i64| if id.cast_unsigned() < Xid::FIRST.0 { 0 } else { next.wrapping_sub(id as u32).cast_signed() };
    Ok(Arc::new(numbers(args, 0)?.iter().map(|id| id.map(age)).collect::<Int32Array>()))
}

/// Implements `quire_row_xmin(table, row id)`.
fn xmins(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let tables = numbers(args, 0)?;
    let ids = numbers(args, 1)?;
    let xids = cell.with(|scope| scope.target_view.as_ref().unwrap_or(&scope.view).xids.clone());
    let of = |row| ids.is_valid(row).then(|| xmin(&xids, TableId(tables.value(row) as u32), RowId(ids.value(row).cast_unsigned())));
    Ok(Arc::new((0..rows).map(of).collect::<Int64Array>()))
}
