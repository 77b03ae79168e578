//! On which rows cursors stand, for `WHERE CURRENT OF`.
//!
//! Only a cursor that locks its rows reads their ids, so others cannot tell.

use arrow::array::AsArray;
use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_types::TableId;

use crate::transaction::locks::row_handles::RowHandle;

/// Where a cursor stands that locks rows.
#[derive(Debug)]
pub(crate) struct CursorPlace {
    /// So many of the last columns of the cursor's rows are row handles.
    handles: usize,
    /// The table and the id of each locked row that the current row is made of. Empty before the first row and behind the last.
    pub(crate) rows: Mutex<Vec<(TableId, u64)>>,
}

impl CursorPlace {
    /// Before the first row.
    pub(crate) fn new(handles: usize) -> CursorPlace {
        CursorPlace { handles, rows: Mutex::default() }
    }

    /// The cursor has moved.
    pub(crate) fn stand_on(&self, row: Option<&RecordBatch>) {
        let rows_of = |row: &RecordBatch| -> Vec<(TableId, u64)> {
            let columns = &row.columns()[row.num_columns() - self.handles..];
            let handles = columns.iter().filter_map(|column| RowHandle::read(column.as_binary_view_opt()?.value(0)));
            handles.map(|handle| (handle.table, handle.row)).collect()
        };
        *self.rows.lock() = row.map(rows_of).unwrap_or_default();
    }
}
