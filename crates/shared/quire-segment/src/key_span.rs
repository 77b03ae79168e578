//! The first and last key of a segment of a clustered table, by which compaction finds segments that overlap.

use std::fmt::Write;

use arrow::array::{Array, ArrayRef};
use quire_types::ColumnId;

use crate::{KeyOrder, SegmentError};

/// The Parquet metadata key that has the key span of a segment of a clustered table.
pub(crate) const SPAN_KEY: &str = "quire.span";
/// The length at which the keys of a span are truncated.
const KEY_BYTES_MAX: usize = 64;

/// The order of a segment's rows, and the range of its keys in that order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySpan {
    /// The clustering columns for which the rows were sorted.
    pub columns: Vec<ColumnId>,
    /// How often the rows have been merged with overlapping full segments.
    pub generation: u32,
    /// The first row's key, in bytes that sort as the rows do. Columns from the first one with a nested type on are left out.
    pub first: Vec<u8>,
    pub last: Vec<u8>,
}

impl KeySpan {
    /// Returns the span of rows that are sorted by these columns.
    pub(crate) fn of(columns: &[(ColumnId, ArrayRef)], generation: u32) -> Result<KeySpan, SegmentError> {
        let key = |is_last: bool| -> Result<Vec<u8>, SegmentError> {
            let mut key = vec![];
            for (_, values) in columns.iter().take_while(|(_, values)| !values.data_type().is_nested() && !values.is_empty()) {
                KeyOrder::default().value(values.as_ref(), if is_last { values.len() - 1 } else { 0 }, &mut key)?;
            }
            key.truncate(KEY_BYTES_MAX);
            Ok(key)
        };
        Ok(KeySpan { columns: columns.iter().map(|(id, _)| *id).collect(), generation, first: key(false)?, last: key(true)? })
    }

    /// Formats the span for the footer: column ids, generation, and both keys in hexadecimal.
    pub(crate) fn written(&self) -> String {
        let mut text = self.columns.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(",");
        text += &format!(" {}", self.generation);
        for key in [&self.first, &self.last] {
            text.push(' ');
            key.iter().for_each(|byte| write!(text, "{byte:02x}").expect("writing to a string does not fail"));
        }
        text
    }

    /// Parses a span from the text of [`KeySpan::written`].
    pub(crate) fn parse(text: &str) -> Result<KeySpan, SegmentError> {
        let key = |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect::<Option<_>>();
        let parse = || {
            let [columns, generation, first, last] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
            let columns = columns.split(',').map(|id| id.parse().ok().map(ColumnId)).collect::<Option<_>>()?;
            Some(KeySpan { columns, generation: generation.parse().ok()?, first: key(first)?, last: key(last)? })
        };
        parse().ok_or_else(|| SegmentError::Inconsistent(format!("{SPAN_KEY} is {text:?}")))
    }
}
