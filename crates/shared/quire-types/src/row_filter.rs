//! Pushdown requests, by which a compute node asks storage for some rows of a row group instead of whole pages.

use crate::{ColumnId, Comparison, Datum, SegmentId, SqlType, TableId};

/// The maximum number of values in one pushed-down condition. Each value costs a pass over the page.
pub const CONDITION_VALUES_MAX: usize = 64;
/// The maximum number of conditions in one filter that is pushed down to storage. The compute node evaluates any further conditions itself.
pub const CONDITIONS_MAX: usize = 64;

/// A pushdown request for some columns of the selected rows of one row group.
#[derive(Clone, Debug, PartialEq)]
pub struct RowFilter {
    pub table: TableId,
    pub segment: SegmentId,
    /// The ordinal of the row group within its segment.
    pub row_group: u32,
    /// The columns that the storage node returns. The request's conditions and order refer to them by their positions in this list.
    pub columns: Vec<(ColumnId, SqlType)>,
    /// Which rows of the row group the storage node returns: by position or by conditions.
    pub selection: Selection,
    /// The maximum number of rows to return. Beyond this limit, sending whole pages is cheaper.
    pub rows_max: u32,
}

/// The rows of a row group that a pushdown request selects.
#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    /// The rows at these ascending positions.
    At(Vec<u32>),
    /// The rows that satisfy all conditions, optionally limited to the top rows in some order.
    Where(Vec<Condition>, Option<TopRows>),
}

/// A pushed-down predicate on one column.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The tested column's position in the request's column list.
    pub column: usize,
    pub test: Test,
    /// The constants to test against, of the column's type. The condition holds if any of them matches. Empty for null tests.
    pub values: Vec<Datum>,
}

/// The predicate operators that storage can evaluate. Values are compared as Arrow compares them, and NULL passes only [`Test::Null`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Test {
    Compare(Comparison),
    Like,
    NotLike,
    Null,
    NotNull,
}

/// A pushed-down top-k limit: the first rows in the order of one column, plus all ties with the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopRows {
    /// The sort column's position in the request's column list.
    pub column: usize,
    pub descending: bool,
    pub nulls_first: bool,
    /// The number of top rows to return, not counting ties.
    pub rows: usize,
}

impl RowFilter {
    /// Whether the request only asks storage to load the columns' pages into its cache: it selects all rows and accepts none.
    pub fn is_warm_up(&self) -> bool {
        self.rows_max == 0 && self.selection == Selection::Where(vec![], None)
    }
}

impl Selection {
    /// Returns the distinct positions of the columns that the selection's conditions and order read.
    pub fn columns(&self) -> Vec<usize> {
        let Selection::Where(conditions, top) = self else { return vec![] };
        let mut columns: Vec<usize> = conditions.iter().map(|condition| condition.column).chain(top.map(|top| top.column)).collect();
        columns.sort_unstable();
        columns.dedup();
        columns
    }
}
