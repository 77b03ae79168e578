//! Distinct counts: HyperLogLog sketches (Apache DataSketches), one a column and segment, merged for a table.

use std::hash::BuildHasher;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use bytes::Bytes;
use datasketches::hll::{HllSketch, HllType, HllUnion};
use quire_types::range_bytes;

use crate::bounds::number_key;

/// The base-2 logarithm of a sketch's register count. 2^11 registers give 2.3 % standard error in about 1 KB.
const LG_REGISTERS: u8 = 11;
/// The base-2 logarithm of the number of entries in the cache that skips repeated values when a HyperLogLog sketch is built. The cache
/// takes 32 KiB and fits a core's L1 cache.
const LG_LATELY: u32 = 11;

/// A cache of recently seen values, to skip duplicate sketch updates. An update costs ten times a lookup here, and most columns repeat a
/// few thousand values.
struct RecentValues {
    values: Vec<Option<u64>>,
}

impl RecentValues {
    fn new() -> RecentValues {
        RecentValues { values: vec![None; 1 << LG_LATELY] }
    }

    /// Whether a value or its hash is absent from the cache. Inserts it, evicting another value.
    fn is_new(&mut self, value: u64) -> bool {
        // Fibonacci hashing: Knuth, The Art of Computer Programming, volume 3, section 6.4.
        let place = value.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - LG_LATELY);
        self.values[place as usize].replace(value) != Some(value)
    }
}

/// Builds a HyperLogLog sketch of a column's values; empty for types that are rarely joined or grouped by.
pub fn sketch(array: &ArrayRef) -> Bytes {
    sketch_of_parts(&[array])
}

/// Builds a HyperLogLog sketch of a column that is given in several arrays.
pub(crate) fn sketch_of_parts(parts: &[&ArrayRef]) -> Bytes {
    let Ok(mut sketch) = HllSketch::new(LG_REGISTERS, HllType::Hll4) else { return Bytes::new() };
    for &array in parts {
        match array.data_type() {
            DataType::Boolean => return Bytes::new(),
            DataType::Int16 => add::<Int16Type>(&mut sketch, array, i64::from),
            DataType::Int32 => add::<Int32Type>(&mut sketch, array, i64::from),
            DataType::Int64 => add::<Int64Type>(&mut sketch, array, |v| v),
            DataType::Date32 => add::<Date32Type>(&mut sketch, array, i64::from),
            DataType::Time64(_) => add::<Time64MicrosecondType>(&mut sketch, array, |v| v),
            DataType::Timestamp(_, _) => add::<TimestampMicrosecondType>(&mut sketch, array, |v| v),
            DataType::Decimal128(_, _) => add::<Decimal128Type>(&mut sketch, array, |v| v as i64 ^ (v >> 64) as i64),
            DataType::Float32 => add::<Float32Type>(&mut sketch, array, |v| i64::from(v.to_bits())),
            DataType::Float64 => add::<Float64Type>(&mut sketch, array, |v| v.to_bits() as i64),
            DataType::Utf8View => {
                let (mut lately, hasher) = (RecentValues::new(), foldhash::fast::FixedState::default());
                for value in array.as_string_view().iter().flatten() {
                    if lately.is_new(hasher.hash_one(value)) {
                        sketch.update(value);
                    }
                }
            }
            DataType::FixedSizeBinary(_) => array.as_fixed_size_binary().iter().flatten().for_each(|value| sketch.update(value)),
            DataType::LargeBinary => add_bytes(&mut sketch, array.as_binary::<i64>().iter().flatten().map(number_key)),
            _ => match range_bytes(array) {
                Some(ranges) => add_bytes(&mut sketch, ranges.iter().flatten()),
                None => return Bytes::new(),
            },
        }
    }
    sketch.serialize().into()
}

fn add_bytes<'a>(sketch: &mut HllSketch, values: impl Iterator<Item = &'a [u8]>) {
    let (mut lately, hasher) = (RecentValues::new(), foldhash::fast::FixedState::default());
    for value in values {
        if lately.is_new(hasher.hash_one(value)) {
            sketch.update(value);
        }
    }
}

fn add<T: ArrowPrimitiveType>(sketch: &mut HllSketch, array: &ArrayRef, key: impl Fn(T::Native) -> i64) {
    let values = array.as_primitive::<T>();
    let mut lately = RecentValues::new();
    for (i, value) in values.values().iter().enumerate() {
        let value = key(*value);
        if values.is_valid(i) && lately.is_new(value as u64) {
            sketch.update(value);
        }
    }
}

/// Estimates the number of distinct values from the union of sketches; `None` if there is no sketch, or one is empty or unreadable.
pub fn distinct_estimate<'a>(sketches: impl Iterator<Item = &'a [u8]>) -> Option<f64> {
    let mut union = HllUnion::new(LG_REGISTERS).ok()?;
    let mut any = false;
    for bytes in sketches {
        if bytes.is_empty() {
            return None;
        }
        union.update(&HllSketch::deserialize(bytes).ok()?);
        any = true;
    }
    any.then(|| union.estimate())
}
