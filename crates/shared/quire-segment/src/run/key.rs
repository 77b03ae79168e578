//! The keys of runs: bytes that sort as an index's values do. No key is the beginning of another one with as many parts.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, IntervalMonthDayNanoType, IntervalUnit};
use bytes::Buf;
use quire_types::interval::comparison_key;
use quire_types::{IndexKey, SqlType};

use super::malformed;
use crate::SegmentError;
use crate::plain::Values;

/// The length at which a segment's index truncates its keys, which keeps its root block small.
pub const KEY_BYTES_MAX: usize = 1024;

// Each part begins with one of these.
const NULL_FIRST: u8 = 0;
const PRESENT: u8 = 1;
const NULL_LAST: u8 = 2;
/// The byte that terminates a string or an array in an index key.
const END: u8 = 0;
/// The escape byte for strings within an encoded index key. This byte and [`END`] are written as the escape followed by their value plus
/// one.
const ESCAPE: u8 = 1;
/// The size of the display scale at the end of an encoded numeric, which equal numbers need not share.
const SCALE_BYTES: usize = 2;

/// Whether [`KeyOrder`] encodes equal values of a type as the same index key bytes. Values of other types must be normalized first, which
/// needs SQL evaluation.
pub fn has_direct_keys(ty: SqlType) -> bool {
    !ty.has_keys() && !matches!(ty, SqlType::Composite(_) | SqlType::Array(_) | SqlType::Range(_) | SqlType::Multirange(_))
}

/// Turns a key prefix into the smallest byte string above all keys with that prefix.
#[inline]
pub fn key_successor(prefix: &mut Vec<u8>) {
    while prefix.pop_if(|last| *last == u8::MAX).is_some() {}
    match prefix.last_mut() {
        Some(last) => *last += 1,
        None => prefix.push(u8::MAX),
    }
}

/// The sort order of one part of an index key. Its methods append a part to a key, or read one from the front.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyOrder {
    pub descending: bool,
    pub nulls_first: bool,
}

impl KeyOrder {
    /// The order that an index declares for a key.
    pub fn of(key: &IndexKey) -> KeyOrder {
        KeyOrder { descending: key.descending, nulls_first: key.nulls_first }
    }

    /// Appends a NULL key part.
    #[inline]
    pub fn null(self, out: &mut Vec<u8>) {
        out.push(if self.nulls_first { NULL_FIRST } else { NULL_LAST });
    }

    /// Appends the marker byte that every non-null key part begins with.
    #[inline]
    pub fn not_null(self, out: &mut Vec<u8>) {
        out.push(PRESENT);
    }

    /// Appends a boolean, integer, date or time to an index key, as bytes that sort in the key column's direction.
    #[inline]
    pub fn int(self, value: i64, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.int_key(value));
    }

    #[inline]
    pub(super) fn int_key(self, value: i64) -> [u8; 9] {
        let mut key = [PRESENT; 9];
        key[1..].copy_from_slice(&(value ^ if self.descending { i64::MAX } else { i64::MIN }).to_be_bytes());
        key
    }

    /// Appends a float as a key part. Both zeros are equal, and all NaNs are equal and sort highest.
    #[inline]
    pub fn float(self, value: f64, out: &mut Vec<u8>) {
        let bits = if value.is_nan() { i64::MAX } else { (value + 0.0).to_bits().cast_signed() };
        self.int(if bits < 0 { bits ^ i64::MAX } else { bits }, out);
    }

    /// Appends an unscaled decimal as a key part.
    #[inline]
    pub fn decimal(self, value: i128, out: &mut Vec<u8>) {
        out.push(PRESENT);
        out.extend_from_slice(&(value ^ if self.descending { i128::MAX } else { i128::MIN }).to_be_bytes());
    }

    /// Appends a text or byte string as a key part.
    #[inline]
    pub fn bytes(self, value: &[u8], out: &mut Vec<u8>) {
        self.bytes_prefix(value, out);
        out.push(END ^ self.mask());
    }

    /// Appends the unterminated key bytes that all strings with this prefix begin with.
    #[inline]
    pub fn bytes_prefix(self, prefix: &[u8], out: &mut Vec<u8>) {
        out.push(PRESENT);
        let start = out.len();
        if prefix.iter().fold(u8::MAX, |least, byte| least.min(*byte)) > ESCAPE {
            out.extend_from_slice(prefix);
        } else {
            escape(prefix, out);
        }
        if self.descending {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// Appends one value of an unpacked Arrow array as a key part. The keys of SQL arrays preserve equality but not order.
    pub fn value(self, array: &dyn Array, row: usize, out: &mut Vec<u8>) -> Result<(), SegmentError> {
        Part::of(array, self).write(row, out)
    }

    /// Consumes a key part that [`KeyOrder::int`] wrote; `None` for NULL.
    #[inline]
    pub fn read_int(self, key: &mut &[u8]) -> Result<Option<i64>, SegmentError> {
        if key.try_get_u8().map_err(|_| malformed("key"))? != PRESENT {
            return Ok(None);
        }
        Ok(Some(key.try_get_i64().map_err(|_| malformed("key"))? ^ if self.descending { i64::MAX } else { i64::MIN }))
    }

    #[inline]
    fn mask(self) -> u8 {
        if self.descending { u8::MAX } else { 0 }
    }
}

fn escape(value: &[u8], out: &mut Vec<u8>) {
    for &byte in value {
        match byte {
            END | ESCAPE => out.extend_from_slice(&[ESCAPE, byte + 1]),
            _ => out.push(byte),
        }
    }
}

/// A column whose values become one part of each index key.
struct Part<'a> {
    array: &'a dyn Array,
    order: KeyOrder,
    nulls: Option<&'a NullBuffer>,
    /// The column's values if their type is a frequent one, downcast once for all rows.
    values: Option<Values<'a>>,
}

impl<'a> Part<'a> {
    fn of(array: &'a dyn Array, order: KeyOrder) -> Part<'a> {
        Part { array, order, nulls: array.nulls(), values: Values::try_of(array) }
    }

    #[inline]
    fn write(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SegmentError> {
        match self.values {
            _ if self.nulls.is_some_and(|nulls| nulls.is_null(row)) => self.order.null(out),
            Some(Values::Int16(values)) => self.order.int(values[row].into(), out),
            Some(Values::Int32(values)) => self.order.int(values[row].into(), out),
            Some(Values::Int64(values)) => self.order.int(values[row], out),
            Some(Values::Decimal(values)) => self.order.decimal(values[row], out),
            Some(Values::Text(texts)) => self.order.bytes(texts.value(row).as_bytes(), out),
            None => return self.write_other(row, out),
        }
        Ok(())
    }

    fn write_other(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SegmentError> {
        let Part { array, order, .. } = *self;
        match array.data_type() {
            DataType::Null => order.null(out),
            DataType::Boolean => order.int(array.as_boolean().value(row).into(), out),
            DataType::Float32 => order.float(array.as_primitive::<Float32Type>().value(row).into(), out),
            DataType::Float64 => order.float(array.as_primitive::<Float64Type>().value(row), out),
            DataType::Decimal128(..) => order.decimal(array.as_primitive::<Decimal128Type>().value(row), out),
            DataType::Interval(IntervalUnit::MonthDayNano) => {
                let span = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
                order.decimal(comparison_key(span), out);
            }
            DataType::Utf8 => order.bytes(array.as_string::<i32>().value(row).as_bytes(), out),
            DataType::Binary => order.bytes(array.as_binary::<i32>().value(row), out),
            DataType::BinaryView => order.bytes(array.as_binary_view().value(row), out),
            DataType::FixedSizeBinary(_) => order.bytes(array.as_fixed_size_binary().value(row), out),
            DataType::LargeBinary => {
                let numeric = array.as_binary::<i64>().value(row);
                order.bytes(&numeric[..numeric.len().saturating_sub(SCALE_BYTES)], out);
            }
            DataType::Struct(_) if let Some(range) = quire_types::range_bytes(&array.slice(row, 1)) => order.bytes(range.value(0), out),
            DataType::List(_) => {
                let items = array.as_list::<i32>().value(row);
                let part = Part::of(items.as_ref(), KeyOrder::default());
                out.push(PRESENT);
                (0..items.len()).try_for_each(|item| part.write(item, out))?;
                out.push(END);
            }
            other => return Err(SegmentError::Inconsistent(format!("values of {other} are no keys"))),
        }
        Ok(())
    }
}

/// A list of index keys in insertion order, each with the position of its row.
#[derive(Debug, Default)]
pub struct Keys {
    bytes: Vec<u8>,
    /// Each index key's offset, length and row position. They are stored together because building the index reads them in random order.
    entries: Vec<(usize, u32, u32)>,
}

impl Keys {
    /// Builds the keys of the first `rows` rows of the columns. It downcasts a column for each row, so it suits only a few.
    pub fn of_first_rows<'a>(
        columns: impl ExactSizeIterator<Item = (&'a ArrayRef, KeyOrder)> + Clone,
        rows: usize,
    ) -> Result<Keys, SegmentError> {
        let (mut bytes, mut entries) = (Vec::with_capacity(32 * columns.len() * rows), Vec::with_capacity(rows));
        for row in 0..rows {
            let start = bytes.len();
            for (column, order) in columns.clone() {
                order.value(column.as_ref(), row, &mut bytes)?;
            }
            entries.push((start, (bytes.len() - start) as u32, row as u32));
        }
        Ok(Keys { bytes, entries })
    }

    /// Returns the number of keys.
    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the encoded bytes of the index key at position `at`.
    #[inline]
    pub fn key(&self, at: usize) -> &[u8] {
        let (start, length, _) = self.entries[at];
        &self.bytes[start..start + length as usize]
    }

    /// The position of a key's row.
    #[inline]
    pub fn position(&self, at: usize) -> u32 {
        self.entries[at].2
    }

    /// Adds an index key with the position of its row.
    #[inline]
    pub fn push(&mut self, key: &[u8], position: u32) {
        self.entries.push((self.bytes.len(), key.len() as u32, position));
        self.bytes.extend_from_slice(key);
    }

    /// Appends a key for each row of the columns, truncated to `bytes_max`. `positions` has each row's position.
    pub fn push_rows(&mut self, columns: &[(ArrayRef, KeyOrder)], positions: &[u32], bytes_max: usize) -> Result<(), SegmentError> {
        let parts: Vec<Part<'_>> = columns.iter().map(|(array, order)| Part::of(array.as_ref(), *order)).collect();
        self.entries.reserve(positions.len());
        let guessed: usize = columns.iter().map(|(array, _)| quire_types::bytes_of(array) + 5 * positions.len()).sum();
        self.bytes.reserve(guessed.min(positions.len().saturating_mul(bytes_max)));
        for (row, position) in positions.iter().enumerate() {
            let start = self.bytes.len();
            for part in &parts {
                part.write(row, &mut self.bytes)?;
            }
            self.bytes.truncate(start.saturating_add(bytes_max));
            self.entries.push((start, (self.bytes.len() - start) as u32, *position));
        }
        Ok(())
    }

    pub(super) fn sort_by_position(&mut self) {
        self.entries.sort_unstable_by_key(|(_, _, position)| *position);
    }
}

/// Truncates a key to the length that a segment's index stores.
#[inline]
pub(crate) fn cut(key: &[u8]) -> &[u8] {
    &key[..key.len().min(KEY_BYTES_MAX)]
}

/// The length of the prefix that two keys share.
#[inline]
pub(super) fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}
