//! Rows of [`RowValue`]s in one allocation.

use crate::base::row_value::RowValue;

/// Rows of values, all of equal width, in one allocation. The width may be 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct ValueRows {
    values: Vec<RowValue>,
    width: usize,
    len: usize,
}

impl ValueRows {
    /// Creates an empty list of rows of `width` values each.
    #[inline]
    pub(crate) fn new(width: usize) -> ValueRows {
        ValueRows { values: vec![], width, len: 0 }
    }

    /// The number of rows.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no row.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The row at a position.
    #[inline]
    pub(crate) fn row(&self, at: usize) -> &[RowValue] {
        &self.values[at * self.width..][..self.width]
    }

    /// Returns the row at a position, for modification.
    #[inline]
    pub(crate) fn row_mut(&mut self, at: usize) -> &mut [RowValue] {
        &mut self.values[at * self.width..][..self.width]
    }

    /// The rows in their order.
    #[inline]
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &[RowValue]> + DoubleEndedIterator + Clone {
        (0..self.len).map(|at| self.row(at))
    }

    /// Appends a row.
    #[inline]
    pub(crate) fn push(&mut self, row: impl IntoIterator<Item = RowValue>) {
        self.values.extend(row);
        self.len += 1;
        assert!(self.values.len() == self.len * self.width, "a row has a value for each column");
    }

    /// Keeps only the first `rows` rows.
    #[inline]
    pub(crate) fn truncate(&mut self, rows: usize) {
        self.len = self.len.min(rows);
        self.values.truncate(self.len * self.width);
    }

    /// All values, row after row.
    #[inline]
    pub(crate) fn values(&self) -> &[RowValue] {
        &self.values
    }

    /// All values, row after row.
    #[inline]
    pub(crate) fn into_values(self) -> Vec<RowValue> {
        self.values
    }
}
