//! What a compute node asks storage for in place of pages: some rows of a row group.

use crate::{ColumnId, Comparison, Datum, SegmentId, SqlType, TableId};

/// Values in one condition: each costs a pass over the page.
pub const CONDITION_VALUES_MAX: usize = 64;
/// Conditions of one filter.
pub const CONDITIONS_MAX: usize = 64;

/// Some columns of the rows that a selection leaves of a row group.
#[derive(Clone, Debug, PartialEq)]
pub struct RowFilter {
    /// The table.
    pub table: TableId,
    /// Its segment.
    pub segment: SegmentId,
    /// The row group's ordinal.
    pub row_group: u32,
    /// The columns to send. A selection names them by their positions in this list.
    pub columns: Vec<(ColumnId, SqlType)>,
    /// Which rows.
    pub selection: Selection,
    /// For more rows than these, whole pages are cheaper.
    pub rows_max: u32,
}

/// Which rows of a row group are wanted.
#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    /// The rows at these positions, which ascend.
    At(Vec<u32>),
    /// The rows that satisfy all conditions, and of those perhaps only the first.
    Where(Vec<Condition>, Option<TopRows>),
}

/// A test of one column.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The column's position.
    pub column: usize,
    /// The test.
    pub test: Test,
    /// Of the column's type. The condition holds if the test holds for one of them. None for the tests of NULL.
    pub values: Vec<Datum>,
}

/// The tests that storage knows. Values are compared as Arrow compares them, and NULL passes only [`Test::Null`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Test {
    Compare(Comparison),
    Like,
    NotLike,
    Null,
    NotNull,
}

/// The first rows in the order of a column, and all rows that tie with the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopRows {
    /// The column's position.
    pub column: usize,
    /// The direction.
    pub descending: bool,
    /// Where NULLs are.
    pub nulls_first: bool,
    /// How many rows.
    pub rows: usize,
}

impl Selection {
    /// The positions of the columns that it reads, each once.
    pub fn columns(&self) -> Vec<usize> {
        let Selection::Where(conditions, top) = self else { return vec![] };
        let mut columns: Vec<usize> = conditions.iter().map(|condition| condition.column).chain(top.map(|top| top.column)).collect();
        columns.sort_unstable();
        columns.dedup();
        columns
    }
}
