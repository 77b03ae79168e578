//! Morsels: the units of work that a scan's partitions take from a shared queue.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::datatypes::{
    DataType, Date32Type, Int8Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use arrow::record_batch::RecordBatch;
use quire_types::{RowId, RowIds, RowSet, SegmentMeta};

use crate::ScanError;

/// A scan's unit of work: a row group or part of one, or a batch of rows in memory.
#[derive(Clone, Debug)]
pub(crate) enum Morsel {
    /// Rows of a row group of a segment.
    RowGroup {
        /// The segment that contains the row group.
        segment: Arc<SegmentMeta>,
        /// The index of the row group in its segment.
        row_group: usize,
        /// The number of the segment's rows before this row group.
        first_row: u64,
        /// The key range of the row group that the morsel covers.
        part: Part,
    },
    /// A batch of delta rows or of the transaction's own rows.
    Rows {
        /// The batch of rows in memory.
        rows: RecordBatch,
        /// The row id of the batch's first row. The others follow consecutively.
        first: RowId,
        /// The positions of the rows to read, in order, or `None` for all rows as stored.
        positions: Option<UInt32Array>,
    },
}

/// A key range within a row group that is sorted by the key. The ranges of one row group are adjacent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// The inclusive lower bound of the key, or `None` in the row group's first range.
    pub from: Option<i64>,
    /// The exclusive upper bound of the key, or `None` in the row group's last range.
    pub below: Option<i64>,
}

impl Morsel {
    /// Returns one unit of scan work (a morsel) for each row group of a segment.
    pub(crate) fn row_groups(segment: &Arc<SegmentMeta>) -> impl Iterator<Item = Morsel> + '_ {
        let mut first_row = 0;
        segment.row_groups.iter().enumerate().map(move |(row_group, meta)| {
            let morsel = Morsel::RowGroup { segment: segment.clone(), row_group, first_row, part: Part::ALL };
            first_row += u64::from(meta.rows);
            morsel
        })
    }

    /// Returns an upper bound on the number of rows in the morsel.
    pub(crate) fn rows(&self) -> usize {
        match self {
            Morsel::RowGroup { segment, row_group, .. } => segment.row_groups[*row_group].rows as usize,
            Morsel::Rows { rows, positions, .. } => positions.as_ref().map_or(rows.num_rows(), Array::len),
        }
    }

    /// Adds the rows of `next` if it is the following part of the same row group, or has more positions of the same batch. Returns whether
    /// it did.
    pub(crate) fn extend_by(&mut self, next: &Morsel) -> bool {
        match (self, next) {
            (Morsel::RowGroup { segment, row_group, part, .. }, Morsel::RowGroup { segment: of, row_group: group, part: after, .. })
                if segment.id == of.id && *row_group == *group && part.below.is_some() && part.below == after.from =>
            {
                part.below = after.below;
                true
            }
            (Morsel::Rows { first, positions: Some(positions), .. }, Morsel::Rows { first: of, positions: Some(more), .. })
                if *first == *of =>
            {
                let both: Vec<u32> = positions.values().iter().chain(more.values().iter()).copied().collect();
                *positions = UInt32Array::from(both);
                true
            }
            _ => false,
        }
    }

    /// Whether the morsel is a whole row group or the first part of one.
    pub(crate) fn begins_row_group(&self) -> bool {
        matches!(self, Morsel::RowGroup { part, .. } if part.is_first())
    }
}

impl Part {
    /// The range that covers all rows of a row group, whether or not it is sorted.
    pub(crate) const ALL: Part = Part { from: None, below: None };

    /// Whether this is the first or only range of its row group. Counters of row groups are updated only for that range.
    pub(crate) fn is_first(self) -> bool {
        self.from.is_none()
    }

    /// Returns the positions of the range's rows in a row group with these sorted keys.
    pub(crate) fn positions(self, keys: &ArrayRef) -> Result<Range<usize>, ScanError> {
        if self == Part::ALL {
            return Ok(0..keys.len());
        }
        let length = keys.len();
        let keys = Keys::known(keys)?;
        Ok(self.from.map_or(0, |key| keys.below(key))..self.below.map_or(length, |key| keys.below(key)))
    }
}

/// The values of an integer, date or time column, which may be packed, as a slice of their stored width.
pub(crate) enum Keys<'a> {
    Tiny(&'a [i8]),
    Small(&'a [i16]),
    Medium(&'a [i32]),
    Large(&'a [i64]),
}

impl<'a> Keys<'a> {
    /// Views a column as integers, or returns `None` for other types. NULLs are not distinguished.
    pub(crate) fn of(column: &'a ArrayRef) -> Option<Keys<'a>> {
        Some(match column.data_type() {
            DataType::Int8 => Keys::Tiny(column.as_primitive::<Int8Type>().values()),
            DataType::Int16 => Keys::Small(column.as_primitive::<Int16Type>().values()),
            DataType::Int32 => Keys::Medium(column.as_primitive::<Int32Type>().values()),
            DataType::Date32 => Keys::Medium(column.as_primitive::<Date32Type>().values()),
            DataType::Int64 => Keys::Large(column.as_primitive::<Int64Type>().values()),
            DataType::Time64(TimeUnit::Microsecond) => Keys::Large(column.as_primitive::<Time64MicrosecondType>().values()),
            DataType::Timestamp(TimeUnit::Microsecond, _) => Keys::Large(column.as_primitive::<TimestampMicrosecondType>().values()),
            _ => return None,
        })
    }

    /// Views a clustering key column as integers, and fails if it has another type.
    pub(crate) fn known(column: &'a ArrayRef) -> Result<Keys<'a>, ScanError> {
        let wrong = || ScanError::Decode { what: "the clustering key".into(), reason: format!("its type is {}", column.data_type()) };
        Keys::of(column).ok_or_else(wrong)
    }

    /// Returns the keys as 64-bit integers.
    pub(crate) fn widened(&self) -> Cow<'a, [i64]> {
        match self {
            Keys::Tiny(keys) => keys.iter().map(|key| i64::from(*key)).collect(),
            Keys::Small(keys) => keys.iter().map(|key| i64::from(*key)).collect(),
            Keys::Medium(keys) => keys.iter().map(|key| i64::from(*key)).collect(),
            Keys::Large(keys) => Cow::Borrowed(keys),
        }
    }

    /// Returns the key of one row.
    pub(crate) fn at(&self, row: usize) -> i64 {
        match self {
            Keys::Tiny(keys) => keys[row].into(),
            Keys::Small(keys) => keys[row].into(),
            Keys::Medium(keys) => keys[row].into(),
            Keys::Large(keys) => keys[row],
        }
    }

    /// Counts the keys that are less than `number`. The keys must be ascending.
    pub(crate) fn below(&self, number: i64) -> usize {
        match self {
            Keys::Tiny(keys) => keys.partition_point(|key| i64::from(*key) < number),
            Keys::Small(keys) => keys.partition_point(|key| i64::from(*key) < number),
            Keys::Medium(keys) => keys.partition_point(|key| i64::from(*key) < number),
            Keys::Large(keys) => keys.partition_point(|key| *key < number),
        }
    }
}

/// Whether any row of the segment may have been deleted.
pub(crate) fn may_have_deletes(deleted: &RowSet, segment: &SegmentMeta) -> bool {
    segment.rows > 0 && deleted.any_in(segment.row_id_min..=segment.row_id_max)
}

/// The first row id of a row group when ids are implicit.
pub(crate) fn implicit_first(segment: &SegmentMeta, first_row: u64) -> Option<RowId> {
    match segment.row_ids {
        RowIds::Base(base) => Some(RowId(base.0 + first_row)),
        RowIds::Column => None,
    }
}
