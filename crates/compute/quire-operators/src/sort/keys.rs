//! Normalized keys, in Arrow's row format: their bytes compare as the rows do, and no key is a proper prefix of another.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::buffer::{OffsetBuffer, ScalarBuffer};
use arrow::datatypes::Schema;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use quire_types::bytes_of;

/// The most bytes of sort keys encoded for one batch. Keys are encoded before their memory is counted, and each view of one long string
/// becomes a copy.
const ENCODED_BYTES_MAX: usize = 16 << 20;

/// Whether an expression's type is neither an array nor a row. DataFusion's operators disagree on how NULLs within those compare.
pub(crate) fn is_flat(value: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    value.data_type(schema).is_ok_and(|ty| !ty.is_nested())
}

pub(crate) struct Encoder {
    order: Vec<PhysicalSortExpr>,
    /// The converter to Arrow's row format, created from the types of the first batch.
    converter: Option<RowConverter>,
}

impl Encoder {
    pub(crate) fn new(order: Vec<PhysicalSortExpr>) -> Encoder {
        Encoder { order, converter: None }
    }

    /// Encodes a batch's sort keys as comparable bytes. Returns `None` if the batch has several rows, and their keys are too long.
    pub(crate) fn encode(&mut self, batch: &RecordBatch) -> Result<Option<Keys>> {
        if self.order.is_empty() {
            return Ok(Some(Keys { offsets: OffsetBuffer::new_zeroed(batch.num_rows()), bytes: Vec::<u8>::new().into(), width: Some(0) }));
        }
        let (mut columns, mut fields) = (vec![], vec![]);
        for key in &self.order {
            let column = key.expr.evaluate(batch)?.into_array(batch.num_rows())?;
            fields.push(SortField::new_with_options(column.data_type().clone(), key.options));
            columns.push(column);
        }
        if batch.num_rows() > 1 && columns.iter().map(bytes_of).sum::<usize>() > ENCODED_BYTES_MAX {
            return Ok(None);
        }
        let converter = match &mut self.converter {
            Some(converter) => converter,
            none => none.insert(RowConverter::new(fields)?),
        };
        let (offsets, bytes, _) = converter.convert_columns(&columns)?.try_into_binary()?.into_parts();
        let width = offsets.lengths().next().filter(|first| offsets.lengths().all(|length| length == *first));
        Ok(Some(Keys { offsets, bytes: bytes.into(), width }))
    }
}

/// The encoded sort keys of consecutive rows.
pub(crate) struct Keys {
    offsets: OffsetBuffer<i32>,
    bytes: ScalarBuffer<u8>,
    /// The length of all keys, if they have one. Finding a key then costs no cache miss in `offsets`.
    width: Option<usize>,
}

impl Keys {
    pub(crate) fn rows(&self) -> usize {
        self.offsets.len() - 1
    }

    pub(super) fn size(&self) -> usize {
        size_of::<Keys>() + self.offsets.inner().inner().capacity() + self.bytes.inner().capacity()
    }

    #[inline]
    pub(crate) fn get(&self, row: usize) -> &[u8] {
        &self.bytes[self.range(row)]
    }

    #[inline]
    fn range(&self, row: usize) -> Range<usize> {
        match self.width {
            Some(width) => row * width..(row + 1) * width,
            None => self.offsets[row] as usize..self.offsets[row + 1] as usize,
        }
    }

    /// Returns the number of a row's [`words`](Keys::words).
    #[inline]
    pub(crate) fn word_count(&self, row: usize) -> usize {
        ((self.offsets[row + 1] - self.offsets[row]) as usize).div_ceil(8)
    }

    /// Returns a row's key as numbers of eight bytes, the last one padded with zeros. They compare as the key's bytes do.
    #[inline]
    pub(crate) fn words(&self, row: usize) -> impl Iterator<Item = u64> {
        let bytes: &[u8] = &self.bytes;
        let end = self.offsets[row + 1] as usize;
        (self.offsets[row] as usize..end).step_by(8).map(move |start| {
            let rest = &bytes[start..];
            let word = match rest.first_chunk::<8>() {
                Some(word) => u64::from_be_bytes(*word),
                None => rest.iter().rfold(0_u64, |word, byte| (word >> 8) | (u64::from(*byte) << 56)),
            };
            word & (u64::MAX << (8 * (start + 8).saturating_sub(end)))
        })
    }

    /// Returns up to `count` bytes, fewer than 16, of a row's key from offset `depth`, as the high bytes of a zero-padded number.
    #[inline]
    pub(super) fn word(&self, row: usize, depth: usize, count: usize) -> u128 {
        let key = self.range(row);
        let start = key.start + depth;
        let count = count.min(key.end - start);
        let rest = &self.bytes[start..];
        let mut word = [0; 16];
        match rest.first_chunk::<16>() {
            Some(bytes) => word = *bytes,
            None => word[..rest.len()].copy_from_slice(rest),
        }
        u128::from_be_bytes(word) & !(u128::MAX >> (8 * count))
    }
}
