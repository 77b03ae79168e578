//! Functions about transactions: `quire_txn_id()`, `quire_txn_status(id)`, and those of row locks and cursors.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_binder::tree::CURRENT_OF;
use quire_client::StorageClient;
use quire_error::sqlstate;
use quire_scan::OWN_BATCH_ROWS;
use quire_types::{TableId, TxnId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::functions::udf::{of_session, text_of, truths, wrong_argument};
use crate::transaction::pending_write::RowVersion;
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>, client: &StorageClient) {
    let id = of_session("quire_txn_id", DataType::Utf8, cell, |cell, _, rows| {
        let scope = cell.get();
        scope.locks.keep_id(|| cell.open_sessions().show_transaction(scope.txn_id));
        Ok(Arc::new(StringArray::from(vec![shown(scope.txn_id); rows])))
    });
    context.register_udf(id);
    context.register_udf(of_session(CURRENT_OF, DataType::Boolean, cell, current_of));
    let signature = Signature::string(1, Volatility::Volatile);
    let status = TransactionStatus { client: client.clone(), cell: cell.clone(), signature };
    context.register_udf(AsyncScalarUDF::new(Arc::new(status)).into_scalar_udf());
}

/// Implements `quire_current_of(cursor, table, row ids)`: whether each row is the one that the cursor is positioned on.
fn current_of(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let [names, tables, ids] = args else { return Err(SqlError::unsupported("WHERE CURRENT OF in this place")) };
    if rows == 0 {
        return Ok(truths(vec![]));
    }
    let tables = cast(tables, &DataType::Int64).map_err(wrong_argument)?;
    let table = TableId(tables.as_primitive::<Int64Type>().value(0) as u32);
    let names = text_of(names)?;
    let current = row_under(cell, names.as_string::<i32>().value(0), table)?;
    Ok(truths(ids.as_primitive::<Int64Type>().values().iter().map(|id| Some(*id as u64) == current).collect()))
}

/// Returns the id of the row of `table` that a cursor is positioned on, or `None` if the row is deleted or in another partition.
fn row_under(cell: &ScopeCell, cursor: &str, table: TableId) -> Result<Option<u64>, SqlError> {
    let listed = cell.listed.cursors.lock();
    let found =
        listed.get(cursor).ok_or_else(|| SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{cursor}\" does not exist")))?;
    let Some(place) = &found.place else {
        return Err(SqlError::unsupported("WHERE CURRENT OF a cursor without FOR UPDATE").with_hint("Declare it FOR UPDATE."));
    };
    let scope = cell.get();
    let called = scope.catalog.tables.get(&table).map(|table| table.name.clone()).unwrap_or_default();
    let rows = place.rows.lock().clone();
    let of_table: Vec<u64> = rows.iter().filter(|(of, _)| *of == table).map(|(_, id)| *id).collect();
    let wrong =
        |what: &str| Err(SqlError::new(sqlstate::INVALID_CURSOR_STATE, format!("cursor \"{cursor}\" {what} to table \"{called}\"")));
    let root = |id: &TableId| scope.catalog.tables.get(id).map(|table| scope.catalog.ancestors(table).last().map_or(*id, |top| top.id));
    let id = match of_table.as_slice() {
        [id] => *id,
        [] if rows.is_empty() => {
            return Err(SqlError::new(sqlstate::INVALID_CURSOR_STATE, format!("cursor \"{cursor}\" is not positioned on a row")));
        }
        // The cursor stands on a row of another partition.
        [] if rows.iter().any(|(of, _)| root(of) == root(&table)) => return Ok(None),
        [] => return wrong("does not have a FOR UPDATE/SHARE reference"),
        _ => return wrong("has multiple FOR UPDATE/SHARE references"),
    };
    let version = match scope.own.of(table) {
        // The rows that the transaction has buffered have no stable ids.
        _ if id >= OWN_BATCH_ROWS => RowVersion::Unknown,
        Some(write) => write.version_of(id),
        None => RowVersion::At(id),
    };
    match version {
        RowVersion::At(id) => Ok(Some(id)),
        RowVersion::Deleted => Ok(None),
        RowVersion::Unknown => {
            let what = format!("WHERE CURRENT OF a row of \"{called}\" that the transaction itself has written or changed");
            Err(SqlError::unsupported(what).with_hint("Name the row by its key."))
        }
    }
}

/// Formats a transaction id as 32 hexadecimal digits.
fn shown(id: TxnId) -> String {
    format!("{:032x}", id.0)
}

/// The function `quire_txn_status`, which looks up a transaction's outcome in the log.
struct TransactionStatus {
    client: StorageClient,
    cell: Arc<ScopeCell>,
    signature: Signature,
}

impl TransactionStatus {
    async fn status(&self, id: &str) -> Result<&'static str, SqlError> {
        let malformed = || SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid transaction id: \"{id}\""));
        if id.len() != 32 || !id.bytes().all(|c| c.is_ascii_hexdigit()) {
            return Err(malformed());
        }
        let id = TxnId(u128::from_str_radix(id, 16).map_err(|_| malformed())?);
        if id == self.cell.get().txn_id {
            return Ok("in progress");
        }
        Box::pin(self.cell.open_sessions().transaction_status(&self.client, id)).await.map_err(client_error)
    }
}

impl std::fmt::Debug for TransactionStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for TransactionStatus {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for TransactionStatus {}

impl std::hash::Hash for TransactionStatus {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}

impl ScalarUDFImpl for TransactionStatus {
    fn name(&self) -> &str {
        "quire_txn_status"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(DataFusionError::Internal("quire_txn_status waits for an answer".into()))
    }
}

impl TransactionStatus {
    fn statuses(&self, args: ScalarFunctionArgs) -> BoxFuture<'_, Result<ColumnarValue>> {
        async move {
            let ids = args.args[0].to_array(args.number_rows)?;
            let ids = cast(&ids, &DataType::Utf8)?;
            let mut out = vec![];
            for id in ids.as_string::<i32>() {
                out.push(match id {
                    Some(id) => Some(self.status(id).await.map_err(|e| DataFusionError::External(Box::new(e)))?),
                    None => None,
                });
            }
            Ok(ColumnarValue::Array(Arc::new(StringArray::from(out))))
        }
        .boxed()
    }
}

impl AsyncScalarUDFImpl for TransactionStatus {
    fn invoke_async_with_args<'s, 'f>(&'s self, args: ScalarFunctionArgs) -> BoxFuture<'f, Result<ColumnarValue>>
    where
        's: 'f,
    {
        self.statuses(args)
    }
}
