//! Packed pages: decoded pages held in memory in fewer bits than their type has.
//!
//! In Arrow a numeric takes 128 bits, and a text 128 bits beside its bytes. For TPC-H's lineitem that is most of the memory and of the read
//! time. Most keys and dates need only a half or a quarter of their bits, too. So a decoded page holds numerics, integers of each size and
//! dates in the narrowest integer type that fits them all, and repetitive texts as dictionary codes. A scan unpacks one slice at a time,
//! within a core's cache, and evaluates a predicate on a dictionary column once per entry.
//!
//! Only these types are packed. Other arrays keep their column's Arrow type, and unpacking returns them unchanged.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::types::{
    ArrowDictionaryKeyType, Date32Type, Decimal128Type, Int8Type, Int16Type, Int32Type, Int64Type, UInt8Type, UInt16Type,
};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, DictionaryArray, PrimitiveArray, StringViewArray, UInt32Array};
use arrow::buffer::{NullBuffer, ScalarBuffer};
use arrow::compute::take;
use arrow::datatypes::{ArrowNativeType, DataType};
use arrow::error::ArrowError;

/// The minimum number of rows in a page for dictionary packing to pay off.
const DICTIONARY_ROWS_MIN: usize = 1024;
/// The minimum number of rows per dictionary entry. With fewer, a dictionary saves little.
const ROWS_PER_ENTRY: usize = 8;
/// The maximum number of dictionary entries with which a decoded page is kept dictionary-encoded in memory.
const ENTRIES_MAX: usize = 1 << 16;
/// The number of values that are converted to a narrower integer type at a time, so that they stay in a core's L1 cache.
const PART_ROWS: usize = 4096;

/// Packs an array into narrower integers or a dictionary, if possible. [`unpack`] reverses this.
pub fn pack(array: ArrayRef) -> ArrayRef {
    let packed = match array.data_type() {
        DataType::Decimal128(..) => narrowed(array.as_primitive()),
        DataType::Int64 => narrowed_integers(array.as_primitive::<Int64Type>().values(), array.nulls()),
        DataType::Int32 => narrowed_integers(array.as_primitive::<Int32Type>().values(), array.nulls()),
        DataType::Int16 => narrowed_integers(array.as_primitive::<Int16Type>().values(), array.nulls()),
        DataType::Date32 => narrowed_integers(array.as_primitive::<Date32Type>().values(), array.nulls()),
        DataType::Utf8View => with_dictionary(array.as_string_view()),
        _ => None,
    };
    packed.unwrap_or(array)
}

/// Converts a packed page, or a slice of one, back to the column's Arrow type.
pub fn unpack(array: &ArrayRef, data_type: &DataType) -> Result<ArrayRef, ArrowError> {
    Ok(match (array.data_type(), data_type) {
        (stored, wanted) if stored == wanted => array.clone(),
        (DataType::Int8, DataType::Decimal128(..)) => widened::<Int8Type, Decimal128Type>(array, data_type),
        (DataType::Int16, DataType::Decimal128(..)) => widened::<Int16Type, Decimal128Type>(array, data_type),
        (DataType::Int32, DataType::Decimal128(..)) => widened::<Int32Type, Decimal128Type>(array, data_type),
        (DataType::Int64, DataType::Decimal128(..)) => widened::<Int64Type, Decimal128Type>(array, data_type),
        (DataType::Int8, DataType::Int64) => widened::<Int8Type, Int64Type>(array, data_type),
        (DataType::Int16, DataType::Int64) => widened::<Int16Type, Int64Type>(array, data_type),
        (DataType::Int32, DataType::Int64) => widened::<Int32Type, Int64Type>(array, data_type),
        (DataType::Int8, DataType::Int32) => widened::<Int8Type, Int32Type>(array, data_type),
        (DataType::Int16, DataType::Int32) => widened::<Int16Type, Int32Type>(array, data_type),
        (DataType::Int8, DataType::Int16) => widened::<Int8Type, Int16Type>(array, data_type),
        (DataType::Int8 | DataType::Int16 | DataType::Int32, DataType::Date32) => {
            let days = unpack(array, &DataType::Int32)?;
            Arc::new(days.as_primitive::<Int32Type>().reinterpret_cast::<Date32Type>())
        }
        (DataType::Dictionary(..), DataType::Utf8View) => {
            let dictionary = array.as_any_dictionary();
            take(dictionary.values(), dictionary.keys(), None)?
        }
        // For example a page from before the column changed its type. The caller sees the array's real type.
        _ => array.clone(),
    })
}

fn narrowed(values: &PrimitiveArray<Decimal128Type>) -> Option<ArrayRef> {
    let mut narrow = NarrowNumbers::new(values.len());
    for part in values.values().chunks(PART_ROWS) {
        let part: Vec<i64> = part.iter().map(|value| i64::try_from(*value)).collect::<Result<_, _>>().ok()?;
        narrow.extend(&part);
    }
    Some(narrow.finish(values.nulls().cloned()))
}

/// Copies integers to the narrowest type that fits them all. Returns `None` if that is no narrower than their own.
fn narrowed_integers<T: ArrowNativeType + Into<i64>>(values: &ScalarBuffer<T>, nulls: Option<&NullBuffer>) -> Option<ArrayRef> {
    let mut narrow = NarrowNumbers::new(values.len());
    for part in values.chunks(PART_ROWS) {
        narrow.extend(part);
    }
    Some(narrow.finish(nulls.cloned())).filter(|narrow| narrow.data_type().primitive_width() < Some(size_of::<T>()))
}

/// A builder that stores integers in the narrowest type that fits them all.
struct NarrowNumbers {
    rows: usize,
    numbers: Numbers,
}

enum Numbers {
    Int8(Vec<i8>),
    Int16(Vec<i16>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
}

impl NarrowNumbers {
    /// Creates an empty builder with capacity for `rows` integers.
    fn new(rows: usize) -> NarrowNumbers {
        NarrowNumbers { rows, numbers: Numbers::Int8(Vec::with_capacity(rows)) }
    }

    /// Appends values, first widening the storage to fit all of them. Meant for a few thousand values at a time.
    fn extend<T: Copy + Into<i64>>(&mut self, values: &[T]) {
        // A negative number needs as many bits as its complement.
        let used = values.iter().fold(0, |bits: u64, value| bits | sign_less((*value).into()));
        self.widen(65 - used.leading_zeros());
        match &mut self.numbers {
            Numbers::Int8(numbers) => numbers.extend(values.iter().map(|value| (*value).into() as i8)),
            Numbers::Int16(numbers) => numbers.extend(values.iter().map(|value| (*value).into() as i16)),
            Numbers::Int32(numbers) => numbers.extend(values.iter().map(|value| (*value).into() as i32)),
            Numbers::Int64(numbers) => numbers.extend(values.iter().map(|value| (*value).into())),
        }
    }

    /// Widens the stored integers to a type of at least `bits` bits.
    fn widen(&mut self, bits: u32) {
        let rows = self.rows;
        self.numbers = match (&self.numbers, bits) {
            (Numbers::Int8(numbers), 9..=16) => Numbers::Int16(copied(numbers, rows)),
            (Numbers::Int8(numbers), 17..=32) => Numbers::Int32(copied(numbers, rows)),
            (Numbers::Int16(numbers), 17..=32) => Numbers::Int32(copied(numbers, rows)),
            (Numbers::Int8(numbers), 33..) => Numbers::Int64(copied(numbers, rows)),
            (Numbers::Int16(numbers), 33..) => Numbers::Int64(copied(numbers, rows)),
            (Numbers::Int32(numbers), 33..) => Numbers::Int64(copied(numbers, rows)),
            _ => return,
        };
    }

    fn finish(self, nulls: Option<NullBuffer>) -> ArrayRef {
        match self.numbers {
            Numbers::Int8(numbers) => Arc::new(PrimitiveArray::<Int8Type>::new(numbers.into(), nulls)),
            Numbers::Int16(numbers) => Arc::new(PrimitiveArray::<Int16Type>::new(numbers.into(), nulls)),
            Numbers::Int32(numbers) => Arc::new(PrimitiveArray::<Int32Type>::new(numbers.into(), nulls)),
            Numbers::Int64(numbers) => Arc::new(PrimitiveArray::<Int64Type>::new(numbers.into(), nulls)),
        }
    }
}

fn sign_less(value: i64) -> u64 {
    (value ^ (value >> 63)) as u64
}

fn copied<From: Copy, To: std::convert::From<From>>(numbers: &[From], rows: usize) -> Vec<To> {
    let mut copy = Vec::with_capacity(rows);
    copy.extend(numbers.iter().map(|number| To::from(*number)));
    copy
}

fn widened<Narrow: ArrowPrimitiveType, Wide: ArrowPrimitiveType>(array: &ArrayRef, data_type: &DataType) -> ArrayRef
where
    Narrow::Native: Into<Wide::Native>,
{
    let values = array.as_primitive::<Narrow>();
    let wide: Vec<Wide::Native> = values.values().iter().map(|value| Into::<Wide::Native>::into(*value)).collect();
    Arc::new(PrimitiveArray::<Wide>::new(wide.into(), values.nulls().cloned()).with_data_type(data_type.clone()))
}

/// Dictionary-encodes a string array; `None` if the values do not repeat enough.
fn with_dictionary(values: &StringViewArray) -> Option<ArrayRef> {
    let rows = values.len();
    if rows < DICTIONARY_ROWS_MIN || values.null_count() == rows {
        return None;
    }
    let most = entries_max(rows);
    // Equal views are equal texts. Equal texts of the same page have equal views, since the file's dictionary has each once; where it has
    // none, the worst that happens is an entry twice.
    let mut entries: HashMap<u128, u16, foldhash::fast::FixedState> = HashMap::default();
    let mut firsts: Vec<u32> = vec![];
    let mut keys: Vec<u16> = Vec::with_capacity(rows);
    let mut last: Option<(u128, u16)> = None;
    for (row, view) in values.views().iter().enumerate() {
        if values.is_null(row) {
            keys.push(0);
            continue;
        }
        let key = match last {
            Some((of, key)) if of == *view => key,
            _ => match entries.get(view) {
                Some(key) => *key,
                None => {
                    // Most columns that do not repeat are found out soon.
                    if firsts.len() == most || row < DICTIONARY_ROWS_MIN && firsts.len() > DICTIONARY_ROWS_MIN / 2 {
                        return None;
                    }
                    let key = firsts.len() as u16;
                    firsts.push(row as u32);
                    entries.insert(*view, key);
                    key
                }
            },
        };
        last = Some((*view, key));
        keys.push(key);
    }
    let entries = take(values, &UInt32Array::from(firsts), None).ok()?;
    by_number(PrimitiveArray::new(keys.into(), values.nulls().cloned()), Arc::new(entries.as_string_view().gc()))
}

/// Whether `rows` rows with `entries` distinct values repeat enough for a dictionary to save memory.
pub fn repeat_enough(entries: usize, rows: usize) -> bool {
    rows >= DICTIONARY_ROWS_MIN && (1..=entries_max(rows)).contains(&entries)
}

fn entries_max(rows: usize) -> usize {
    (rows / ROWS_PER_ENTRY).min(ENTRIES_MAX)
}

fn by_number(keys: PrimitiveArray<UInt16Type>, entries: ArrayRef) -> Option<ArrayRef> {
    match entries.len() {
        0..=256 => {
            let (_, keys, nulls) = keys.into_parts();
            let keys: Vec<u8> = keys.iter().map(|key| *key as u8).collect();
            dictionary::<UInt8Type>(PrimitiveArray::new(keys.into(), nulls), entries)
        }
        _ => dictionary::<UInt16Type>(keys, entries),
    }
}

fn dictionary<K: ArrowDictionaryKeyType>(keys: PrimitiveArray<K>, entries: ArrayRef) -> Option<ArrayRef> {
    DictionaryArray::try_new(keys, entries).ok().map(|array| Arc::new(array) as _)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use arrow::array::{Array, ArrayRef, Date32Array, Decimal128Array, Int16Array, Int32Array, Int64Array, StringViewArray};
    use arrow::datatypes::DataType;
    use proptest::prelude::*;

    use super::{pack, unpack};

    fn same_again(array: ArrayRef) -> DataType {
        let packed = pack(array.clone());
        assert_eq!(&unpack(&packed, array.data_type()).unwrap(), &array);
        let (from, rows) = (array.len() / 3, array.len() / 2);
        assert_eq!(&unpack(&packed.slice(from, rows), array.data_type()).unwrap(), &array.slice(from, rows));
        packed.data_type().clone()
    }

    fn decimals(values: Vec<Option<i128>>) -> ArrayRef {
        Arc::new(Decimal128Array::from(values).with_precision_and_scale(38, 2).unwrap())
    }

    #[test]
    fn numbers_take_as_many_bits_as_they_need() {
        let type_of = |low: i128, high: i128| same_again(decimals(vec![Some(low), None, Some(0), Some(high)]));
        assert_eq!(type_of(-128, 127), DataType::Int8);
        assert_eq!(type_of(-129, 0), DataType::Int16);
        assert_eq!(type_of(0, 128), DataType::Int16);
        assert_eq!(type_of(i128::from(i16::MIN), i128::from(i16::MAX)), DataType::Int16);
        assert_eq!(type_of(0, i128::from(i16::MAX) + 1), DataType::Int32);
        assert_eq!(type_of(i128::from(i32::MIN), i128::from(i32::MAX)), DataType::Int32);
        assert_eq!(type_of(i128::from(i32::MIN) - 1, 0), DataType::Int64);
        assert_eq!(type_of(i128::from(i64::MIN), i128::from(i64::MAX)), DataType::Int64);
        assert_eq!(type_of(0, i128::from(i64::MAX) + 1), DataType::Decimal128(38, 2));
        assert_eq!(type_of(-(10i128.pow(37)), 10i128.pow(37)), DataType::Decimal128(38, 2));
    }

    #[test]
    fn integers_and_dates_take_as_many_bits_as_they_need() {
        let types_of = |low: i32, high: i32| {
            let values = vec![Some(low), None, Some(0), Some(high)];
            let bigints: Int64Array = values.iter().map(|value| value.map(i64::from)).collect();
            let arrays: [ArrayRef; 3] =
                [Arc::new(bigints), Arc::new(Int32Array::from(values.clone())), Arc::new(Date32Array::from(values))];
            arrays.map(same_again)
        };
        assert_eq!(types_of(-128, 127), [DataType::Int8, DataType::Int8, DataType::Int8]);
        assert_eq!(types_of(-129, 32_767), [DataType::Int16, DataType::Int16, DataType::Int16]);
        assert_eq!(types_of(0, 32_768), [DataType::Int32, DataType::Int32, DataType::Date32]);
        assert_eq!(types_of(i32::MIN, i32::MAX), [DataType::Int32, DataType::Int32, DataType::Date32]);
        assert_eq!(same_again(Arc::new(Int64Array::from(vec![i64::from(i32::MIN) - 1]))), DataType::Int64);
    }

    #[test]
    fn smallints_take_a_byte_if_they_fit() {
        let type_of = |low: i16, high: i16| same_again(Arc::new(Int16Array::from(vec![Some(low), None, Some(0), Some(high)])));
        assert_eq!([type_of(-128, 127), type_of(-129, 0), type_of(0, 128)], [DataType::Int8, DataType::Int16, DataType::Int16]);
    }

    #[test]
    fn texts_that_repeat_have_a_dictionary() {
        let texts = |distinct: usize, rows: usize| -> ArrayRef {
            let text = |i: usize| (i % 7 != 3).then(|| format!("value number {} of them", i * i % distinct));
            Arc::new((0..rows).map(text).collect::<StringViewArray>())
        };
        // Built one by one, equal texts have views of their own: they are told apart, and so many entries are too many.
        assert_eq!(same_again(texts(5, 5000)), DataType::Utf8View);
        let short: ArrayRef = Arc::new((0..5000).map(|i| (i % 7 != 3).then(|| format!("v{}", i % 50))).collect::<StringViewArray>());
        assert!(matches!(same_again(short.clone()), DataType::Dictionary(key, _) if *key == DataType::UInt8));
        let many: ArrayRef = Arc::new((0..9000).map(|i| Some(format!("v{}", i % 400))).collect::<StringViewArray>());
        assert!(matches!(same_again(many), DataType::Dictionary(key, _) if *key == DataType::UInt16));
        assert_eq!(same_again(short.slice(0, 900)), DataType::Utf8View);
        assert_eq!(same_again(Arc::new(StringViewArray::new_null(5000))), DataType::Utf8View);
    }

    proptest! {
        #[test]
        fn any_number_comes_back(values in prop::collection::vec(prop::option::of((any::<i128>(), 0u32..127)), 0..50)) {
            same_again(decimals(values.into_iter().map(|value| value.map(|(value, shift)| (value >> shift) % 10i128.pow(38))).collect()));
        }

        #[test]
        fn any_integer_comes_back(values in prop::collection::vec(prop::option::of(any::<i64>()), 0..50), shift in 0u32..64) {
            let halves = || values.iter().map(|value| value.map(|value| (value >> shift) as i32));
            same_again(Arc::new(values.iter().map(|value| value.map(|value| value >> shift)).collect::<Int64Array>()));
            same_again(Arc::new(halves().collect::<Int32Array>()));
            same_again(Arc::new(halves().collect::<Date32Array>()));
        }
    }
}
