//! Holds rows in memory so that those of a few groups can be replaced quickly.

use std::collections::BTreeSet;
use std::ops::Bound;

use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use arrow::row::RowConverter;

use crate::row_counts::{ROW_OVERHEAD_BYTES, converter_of, decode_rows};

/// Distinct rows whose leading columns name their group. They are held in Arrow's row format, where a row begins with the bytes of these
/// columns.
pub struct GroupRows {
    schema: SchemaRef,
    converter: RowConverter,
    /// The number of the leading columns, and their converter.
    width: usize,
    group_converter: RowConverter,
    rows: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl GroupRows {
    /// Holds rows whose first `width` columns name their group.
    pub fn of(rows: &RecordBatch, width: usize) -> Result<GroupRows, ArrowError> {
        let schema = rows.schema();
        let converter = converter_of(schema.fields(), rows.num_columns())?;
        let group_converter = converter_of(schema.fields(), width)?;
        let mut held = GroupRows { schema, converter, width, group_converter, rows: BTreeSet::new(), bytes: 0 };
        held.add(rows)?;
        Ok(held)
    }

    pub fn add(&mut self, rows: &RecordBatch) -> Result<(), ArrowError> {
        for row in self.converter.convert_columns(rows.columns())?.iter() {
            if self.rows.insert(row.data().into()) {
                self.bytes += row.data().len() + ROW_OVERHEAD_BYTES;
            }
        }
        Ok(())
    }

    /// Removes and returns the rows of the groups that the leading columns of `groups` name.
    pub fn take_groups(&mut self, groups: &[RecordBatch]) -> Result<RecordBatch, ArrowError> {
        let mut taken = vec![];
        for batch in groups {
            if self.width == 0 {
                self.take_prefixed(&[], &mut taken);
                continue;
            }
            for group in self.group_converter.convert_columns(&batch.columns()[..self.width])?.iter() {
                self.take_prefixed(group.data(), &mut taken);
            }
        }
        decode_rows(&self.converter, &self.schema, taken.iter().map(|row| &**row).collect())
    }

    fn take_prefixed(&mut self, prefix: &[u8], taken: &mut Vec<Box<[u8]>>) {
        let first = taken.len();
        let later = self.rows.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        taken.extend(later.take_while(|row| row.starts_with(prefix)).cloned());
        for row in &taken[first..] {
            self.rows.remove(row);
            self.bytes -= row.len() + ROW_OVERHEAD_BYTES;
        }
    }

    pub fn used_bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row_counts::tests::{batch_of, sorted_rows};

    #[test]
    fn a_group_is_taken_whole_and_once() -> Result<(), ArrowError> {
        let mut held = GroupRows::of(&batch_of(&[&[Some(1), Some(1), None, Some(2)], &[10, 11, 12, 13].map(Some)]), 1)?;
        let taken = held.take_groups(&[batch_of(&[&[Some(1), None, Some(1), Some(7)]])])?;
        assert_eq!(sorted_rows(&taken), [[None, Some(12)], [Some(1), Some(10)], [Some(1), Some(11)]]);
        assert_eq!(sorted_rows(&held.take_groups(&[batch_of(&[&[Some(1), Some(2)]])])?), [[Some(2), Some(13)]]);
        assert_eq!(held.used_bytes(), 0);
        Ok(())
    }

    #[test]
    fn without_keys_all_rows_are_one_group() -> Result<(), ArrowError> {
        let rows = batch_of(&[&[Some(1), Some(2)]]);
        assert_eq!(sorted_rows(&GroupRows::of(&rows, 0)?.take_groups(&[rows.slice(0, 1)])?), [[Some(1)], [Some(2)]]);
        Ok(())
    }
}
