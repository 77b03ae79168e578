//! Row handles: one binary value with everything that a locking clause needs to lock a row, computed where the row is scanned.
//!
//! A handle consists of the table id, the row id, and the row's [key](super::row_locks::row_key) in Arrow's row format. So rows of
//! partitions with different keys can pass through a union, sort or join in one column.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryViewBuilder};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::common::cast::as_int64_array;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility};
use quire_binder::tree::{LockWait, RowLock};
use quire_client::IfLocked;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_table::page_reader::PageColumns;
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows, row_key};
use crate::transaction::row_keys::RowKey;
use crate::transaction::scope::{Scope, ScopeCell};

/// The name prefix of the hidden columns that identify the rows to lock.
pub(crate) const HANDLE_COLUMN: &str = "quire:lock:";

/// Returns the unique key by which a table's rows are locked, if the table has one.
pub(crate) fn locking_key(table: &TableDef) -> Result<Option<UniqueKey>, SqlError> {
    let wanted = row_key(table);
    let key = table.certain_keys().find(|(ordinal, ..)| Some(*ordinal) == wanted);
    key.map(|(ordinal, name, columns)| UniqueKey::over(table, ordinal, name, columns)).transpose()
}

impl RowKey {
    /// Returns the table's [`locking_key`], by which its rows are locked, for use with single values.
    pub(crate) fn locking(table: &TableDef) -> Result<Option<RowKey>, SqlError> {
        Ok(locking_key(table)?.map(|key| RowKey::new(table, key)))
    }
}

/// A decoded row handle: the table, row id and key that are needed to lock a row.
#[derive(Clone, Copy)]
pub(crate) struct RowHandle<'a> {
    pub(crate) table: TableId,
    pub(crate) row: u64,
    key: &'a [u8],
}

impl RowHandle<'_> {
    pub(crate) fn read(bytes: &[u8]) -> Option<RowHandle<'_>> {
        let (table, rest) = bytes.split_first_chunk::<4>()?;
        let (row, key) = rest.split_first_chunk::<8>()?;
        Some(RowHandle { table: TableId(u32::from_le_bytes(*table)), row: u64::from_le_bytes(*row), key })
    }
}

/// Locks the rows that a query has found, given the table, row id and key of each.
#[derive(Clone)]
pub(crate) struct RowLocker {
    pub(crate) lock: RowLock,
    pub(crate) cell: Arc<ScopeCell>,
    scope: Scope,
}

impl RowLocker {
    pub(crate) fn new(lock: RowLock, cell: &Arc<ScopeCell>) -> RowLocker {
        RowLocker { lock, cell: cell.clone(), scope: cell.get().without_own_rows() }
    }

    /// Locks rows of one table by their handles, until `enough` are locked. Returns for each examined row whether it was locked, like
    /// [`Scope::lock_for_clause`].
    pub(crate) async fn lock_handles(&self, handles: &[RowHandle<'_>], enough: usize) -> Result<Vec<bool>, SqlError> {
        let Some(first) = handles.first() else { return Ok(vec![]) };
        let table = self.scope.catalog.tables.get(&first.table).ok_or_else(|| SqlError::internal("the table of a row to lock is gone"))?;
        let ids: Vec<u64> = handles.iter().map(|handle| handle.row).collect();
        let key = locking_key(table)?;
        let keys = match &key {
            Some(key) => FoundKeys::Columns(key, key_columns(table, key, handles)?),
            None => FoundKeys::None,
        };
        self.scope.lock_for_clause(&FoundRows { table, ids: &ids, keys }, self.lock, enough, self.cell.source()).await
    }
}

fn key_columns(table: &TableDef, key: &UniqueKey, handles: &[RowHandle<'_>]) -> Result<RecordBatch, SqlError> {
    let fields: Vec<Field> =
        key.positions.iter().map(|at| Field::new(&table.columns[*at].name, table.columns[*at].ty.arrow(), true)).collect();
    let converter =
        RowConverter::new(fields.iter().map(|field| SortField::new(field.data_type().clone())).collect()).map_err(arrow_error)?;
    let parser = converter.parser();
    let columns = converter.convert_rows(handles.iter().map(|handle| parser.parse(handle.key))).map_err(arrow_error)?;
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(arrow_error)
}

impl Scope {
    /// Locks rows in order for a locking clause such as FOR UPDATE, until `enough` are locked. Returns for each examined row whether it was
    /// locked.
    pub(crate) async fn lock_for_clause(
        &self,
        found: &FoundRows<'_>,
        lock: RowLock,
        enough: usize,
        source: &PageColumns,
    ) -> Result<Vec<bool>, SqlError> {
        let if_locked = match lock.wait {
            LockWait::Wait => IfLocked::Wait,
            LockWait::NoWait => IfLocked::Fail,
            LockWait::SkipLocked => return Box::pin(self.lock_free_rows(found, lock.mode, enough, source)).await,
        };
        let rows = found.ids.len().min(enough);
        Box::pin(self.lock_rows(&found.slice(0, rows), lock.mode, if_locked, source)).await?;
        Ok(vec![true; rows])
    }
}

impl fmt::Debug for RowLocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RowLocker").field(&self.lock).finish()
    }
}

/// Compares only the requested lock, because all row lockers of one plan have the same snapshot and transaction.
impl PartialEq for RowLocker {
    fn eq(&self, other: &Self) -> bool {
        self.lock == other.lock
    }
}

impl Eq for RowLocker {}

impl Hash for RowLocker {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.lock.hash(state);
    }
}

/// The scalar function that builds row handles from a table's row ids and the columns of its [`locking_key`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct MakeHandles {
    table: TableId,
    signature: Signature,
}

impl MakeHandles {
    pub(crate) fn new(table: TableId) -> MakeHandles {
        MakeHandles { table, signature: Signature::variadic_any(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for MakeHandles {
    fn name(&self) -> &str {
        "quire_row_handle"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::BinaryView)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let columns = call.args.iter().map(|arg| arg.to_array(call.number_rows)).collect::<Result<Vec<ArrayRef>>>()?;
        let (ids, key) = (as_int64_array(&columns[0])?, &columns[1..]);
        let fields = key.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let keys = if key.is_empty() { None } else { Some(RowConverter::new(fields)?.convert_columns(key)?) };
        let (mut handles, mut bytes) = (BinaryViewBuilder::with_capacity(call.number_rows), Vec::<u8>::new());
        for (at, id) in ids.values().iter().enumerate() {
            bytes.clear();
            bytes.extend_from_slice(&self.table.0.to_le_bytes());
            bytes.extend_from_slice(&id.to_le_bytes());
            if let Some(keys) = &keys {
                bytes.extend_from_slice(keys.row(at).data());
            }
            handles.append_value(&bytes);
        }
        Ok(ColumnarValue::Array(Arc::new(handles.finish())))
    }
}
