//! Masks, which have a bit for each row, and the selection of rows by a mask.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Int8Type, Int16Type, Int32Type, Int64Type, UInt8Type, UInt16Type};
use arrow::error::ArrowError;

/// The density threshold of [`positions`]: a mask with fewer than one set bit in this many rows is processed bit by bit, and otherwise byte
/// by byte.
const SPARSE_ROWS_PER_BIT: usize = 16;

/// A lookup table with the positions of the set bits of each byte value.
static POSITIONS: [[u32; 8]; 256] = {
    let mut table = [[0; 8]; 256];
    let mut byte = 0;
    while byte < 256 {
        let (mut rest, mut found) = (byte as u32, 0);
        while rest != 0 {
            table[byte][found] = rest.trailing_zeros();
            (rest, found) = (rest & (rest - 1), found + 1);
        }
        byte += 1;
    }
    table
};

/// Returns the mask of the values that satisfy `test`.
#[inline(always)]
pub(crate) fn mask<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    mask_of_pairs(values, values, move |value, _| test(value))
}

/// Returns the mask of the rows whose pair of values satisfies `test`. The results are first written as bytes, which vectorizes, and then
/// packed into bits.
#[inline(always)]
pub(crate) fn mask_of_pairs<T: Copy>(left: &[T], right: &[T], test: impl Fn(T, T) -> bool) -> BooleanBuffer {
    const ROWS: usize = 512;
    let mut bits = vec![0_u8; left.len().div_ceil(64) * 8];
    let mut passed = [0_u8; ROWS];
    for ((bits, left), right) in bits.chunks_mut(ROWS / 8).zip(left.chunks(ROWS)).zip(right.chunks(ROWS)) {
        for ((passed, left), right) in passed.iter_mut().zip(left).zip(right) {
            *passed = u8::from(test(*left, *right));
        }
        for (bits, passed) in bits.iter_mut().zip(passed.as_chunks().0) {
            // The multiplication gathers the lowest bit of each byte in the product's highest byte.
            *bits = (u64::from_le_bytes(*passed).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
        }
    }
    BooleanBuffer::new(Buffer::from_vec(bits), 0, left.len())
}

/// Returns a mask's bits as 64-bit words, with zeros beyond the mask's end.
pub(crate) fn words(mask: &BooleanBuffer) -> Vec<u64> {
    let chunks = mask.bit_chunks();
    if mask.offset() > 0 {
        return chunks.iter_padded().collect();
    }
    let whole = &mask.values().as_chunks().0[..chunks.chunk_len()];
    whole.iter().map(|bytes| u64::from_le_bytes(*bytes)).chain([chunks.remainder_bits()]).collect()
}

#[inline(always)]
fn ones(words: &[u64]) -> usize {
    let mut ones = 0;
    for word in words {
        ones += word.count_ones() as usize;
    }
    ones
}

/// Returns the number of set bits in a mask.
pub fn count(mask: &BooleanBuffer) -> usize {
    let words = words(mask);
    vectorized!(ones(&words))
}

/// Returns the number of runs of consecutive set bits in a mask.
pub fn runs(mask: &BooleanBuffer) -> usize {
    let mut starts = words(mask);
    let mut before = 0;
    for word in &mut starts {
        (*word, before) = (*word & !((*word << 1) | before), *word >> 63);
    }
    vectorized!(ones(&starts))
}

/// Returns the positions of a mask's set bits, ascending. To avoid an unpredictable branch per bit, each step writes several positions, and
/// the next step overwrites the surplus.
pub fn positions(mask: &BooleanBuffer) -> UInt32Array {
    let words = words(mask);
    vectorized!({
        let count = ones(&words);
        let is_sparse = count * SPARSE_ROWS_PER_BIT < mask.len();
        let (mut found, mut end) = (vec![0; count + 8], 0);
        for (mut word, mut first) in words.iter().copied().zip((0_u32..).step_by(64)) {
            if is_sparse {
                while word != 0 {
                    let step = word.count_ones().min(6) as usize;
                    for position in &mut found[end..end + 6] {
                        *position = first + word.trailing_zeros();
                        word &= word.wrapping_sub(1);
                    }
                    end += step;
                }
                continue;
            }
            for byte in word.to_le_bytes() {
                for (position, bit) in found[end..end + 8].iter_mut().zip(POSITIONS[usize::from(byte)]) {
                    *position = first + bit;
                }
                (end, first) = (end + byte.count_ones() as usize, first + 8);
            }
        }
        found.truncate(count);
        UInt32Array::from(found)
    })
}

/// Returns a column's rows at the given positions, like Arrow's `take`, but faster for columns of integers or decimals with NULLs.
pub fn gather(column: &dyn Array, positions: &UInt32Array) -> Result<ArrayRef, ArrowError> {
    let Some(nulls) = column.nulls() else { return take(column, positions, None) };
    Ok(match column.data_type() {
        DataType::Int8 => gather_nullable::<Int8Type>(column, nulls, positions.values()),
        DataType::Int16 => gather_nullable::<Int16Type>(column, nulls, positions.values()),
        DataType::Int32 => gather_nullable::<Int32Type>(column, nulls, positions.values()),
        DataType::Date32 => gather_nullable::<Date32Type>(column, nulls, positions.values()),
        DataType::Int64 => gather_nullable::<Int64Type>(column, nulls, positions.values()),
        DataType::Decimal128(..) => gather_nullable::<Decimal128Type>(column, nulls, positions.values()),
        _ => take(column, positions, None)?,
    })
}

fn gather_nullable<T: ArrowPrimitiveType>(column: &dyn Array, nulls: &NullBuffer, positions: &[u32]) -> ArrayRef {
    let values: &[T::Native] = column.as_primitive::<T>().values();
    let values: Vec<T::Native> = positions.iter().map(|row| values[*row as usize]).collect();
    Arc::new(PrimitiveArray::<T>::new(values.into(), gather_nulls(nulls, positions)).with_data_type(column.data_type().clone()))
}

fn gather_nulls(nulls: &NullBuffer, positions: &[u32]) -> Option<NullBuffer> {
    let (bytes, offset) = (nulls.validity(), nulls.offset());
    let valid = vectorized!(mask(positions, move |row| {
        let bit = row as usize + offset;
        u32::from(bytes[bit / 8]) >> (bit % 8) & 1 == 1
    }));
    Some(NullBuffer::new(valid)).filter(|nulls| nulls.null_count() > 0)
}

/// Returns the mask of the rows whose dictionary code, of 8 or 16 bits, refers to an entry that is set in `chosen`. The result for a NULL
/// row is arbitrary.
pub fn rows_of_entries(codes: &dyn Array, chosen: &BooleanBuffer) -> BooleanBuffer {
    match codes.as_primitive_opt::<UInt8Type>() {
        Some(codes) => rows_of_codes(codes.values(), chosen),
        None => rows_of_codes(codes.as_primitive::<UInt16Type>().values(), chosen),
    }
}

fn rows_of_codes<T: Copy + Eq + Into<usize> + TryFrom<usize>>(codes: &[T], chosen: &BooleanBuffer) -> BooleanBuffer {
    // To compare a vector of codes with four entries is quicker than to look each code up.
    let few: Vec<T> = chosen.set_indices().take(5).filter_map(|entry| T::try_from(entry).ok()).collect();
    match few.len() {
        0 => BooleanBuffer::new_unset(codes.len()),
        count @ 1..=4 => {
            let [a, b, c, d] = [0, 1, 2, 3].map(|at| few[at % count]);
            vectorized!(mask(codes, move |code| (code == a) | (code == b) | (code == c) | (code == d)))
        }
        _ => {
            let chosen: &[bool] = &chosen.iter().collect::<Vec<_>>();
            mask(codes, move |code| chosen.get(code.into()) == Some(&true))
        }
    }
}
