//! Tracks the current row of cursors, for `WHERE CURRENT OF`.
//!
//! Only a cursor that locks its rows reads their ids, so other cursors have no known position.

use arrow::array::AsArray;
use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quire_types::TableId;

use crate::transaction::locks::row_handles::RowHandle;

/// The current row of a cursor that locks its rows, for `WHERE CURRENT OF`.
#[derive(Debug)]
pub(crate) struct CursorPosition {
    /// The number of trailing columns in a cursor's rows that identify the locked table rows.
    handles: usize,
    /// The table and row id of each locked row that makes up the cursor's current row. Empty before the first row and after the last.
    pub(crate) rows: Mutex<Vec<(TableId, u64)>>,
}

impl CursorPosition {
    /// Creates a cursor position before the first row. `handles` is the number of trailing result columns that identify table rows, for
    /// WHERE CURRENT OF.
    pub(crate) fn new(handles: usize) -> CursorPosition {
        CursorPosition { handles, rows: Mutex::default() }
    }

    /// Records the cursor's new current row; `None` if the cursor is not on a row.
    pub(crate) fn set_current_row(&self, row: Option<&RecordBatch>) {
        let rows_of = |row: &RecordBatch| -> Vec<(TableId, u64)> {
            let columns = &row.columns()[row.num_columns() - self.handles..];
            let handles = columns.iter().filter_map(|column| RowHandle::read(column.as_binary_view_opt()?.value(0)));
            handles.map(|handle| (handle.table, handle.row)).collect()
        };
        *self.rows.lock() = row.map(rows_of).unwrap_or_default();
    }
}
