#![allow(clippy::unwrap_used)]

use std::sync::atomic::AtomicU64;

use arrow::array::{Array, AsArray, BooleanArray, Int64Array, UInt8Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{cast, filter};
use arrow::datatypes::{DataType, Int64Type};
use proptest::prelude::*;

use crate::{Integers, Numbers, Operation, RankedSet, count, gather, positions, rows_of_entries, runs};

/// Generates columns whose values have up to a random number of bits.
fn column(rows: usize) -> impl Strategy<Value = Vec<Option<i64>>> {
    (prop::collection::vec(prop::option::weighted(0.9, any::<i64>()), rows), 0..64, any::<bool>()).prop_map(|(values, shift, has_nulls)| {
        values.into_iter().map(|value| value.or((!has_nulls).then_some(0)).map(|value| value >> shift)).collect()
    })
}

fn values(numbers: &Numbers) -> Vec<Option<i64>> {
    numbers.column(&DataType::Int64).as_primitive::<Int64Type>().iter().collect()
}

proptest! {
    #[test]
    fn masks_choose_the_rows_that_arrow_does(values in column(600), offset in 0..600_usize, min in -300..300_i128, width in 0..300_i128) {
        for data_type in [DataType::Int8, DataType::Int16, DataType::Int32, DataType::Int64] {
            let column = cast(&Int64Array::from(values.clone()), &data_type).unwrap().slice(offset, 600 - offset);
            let mask = Integers::of(&column).unwrap().between(min, min + width);
            for row in (0..column.len()).filter(|row| column.is_valid(*row)) {
                prop_assert_eq!(mask.value(row), (min..=min + width).contains(&values[offset + row].unwrap().into()));
            }
            prop_assert_eq!(count(&mask), mask.count_set_bits());
            prop_assert_eq!(runs(&mask), mask.set_slices().count());
            prop_assert_eq!(&gather(&column, &positions(&mask)).unwrap(), &filter(&column, &BooleanArray::new(mask, None)).unwrap());
        }
    }

    #[test]
    fn values_are_found_in_sets(
        steps in prop::collection::vec(prop_oneof![60 => 0..3_i64, 1 => -90..90_i64], 0..300),
        words in prop::collection::vec(prop_oneof![Just(0), any::<u64>()], 4),
        (start, base) in (-200..100_i64, -100..100_i64),
    ) {
        let walk = steps.iter().scan(start, |value, step| {
            *value += step;
            Some(*value)
        });
        let walk = Int64Array::from_iter_values(walk);
        let bitmap: Vec<AtomicU64> = words.iter().copied().map(AtomicU64::new).collect();
        let is_set = |bit: u64| (words[(bit / 64).min(3) as usize] >> (bit % 64)) & 1 == 1;
        let table: Vec<bool> = (0..256).map(is_set).collect();
        for data_type in [DataType::Int8, DataType::Int16, DataType::Int32, DataType::Int64] {
            let column = cast(&walk, &data_type).unwrap();
            let integers = Integers::of(&column).unwrap();
            let (by_bits, by_bytes) = (integers.among(base, &bitmap), integers.among_low_bits(&table));
            prop_assert_eq!((by_bits.len(), by_bytes.len()), (walk.len(), walk.len()));
            for row in (0..column.len()).filter(|row| column.is_valid(*row)) {
                prop_assert_eq!(by_bits.value(row), is_set((walk.value(row) - base) as u64));
                prop_assert_eq!(by_bytes.value(row), is_set(walk.value(row).rem_euclid(256) as u64));
            }
        }
    }

    #[test]
    fn codes_are_looked_up(codes in prop::collection::vec(0..8_u8, 0..99), chosen: [bool; 8]) {
        let rows = rows_of_entries(&UInt8Array::from(codes.clone()), &BooleanBuffer::from_iter(chosen));
        prop_assert!(rows.iter().eq(codes.iter().map(|code| chosen[usize::from(*code)])));
    }

    #[test]
    fn narrow_integers_give_the_sums_and_codes_of_wide_ones(all in column(90), start in 0..90_usize, constant in -9..9_i64) {
        for (data_type, bits) in [(DataType::Int8, 8), (DataType::Int16, 16), (DataType::Int32, 32)] {
            let cut: Vec<Option<i64>> = all.iter().map(|value| value.map(|value| (value << (64 - bits)) >> (64 - bits))).collect();
            let expected: Vec<Option<i64>> = cut[start..].iter().map(|value| value.map(|value| value + constant)).collect();
            let column = cast(&Int64Array::from(cut), &data_type).unwrap().slice(start, 90 - start);
            let numbers = Numbers::of(&column).unwrap().plus(constant).unwrap();
            prop_assert_eq!(numbers.sum(), expected.iter().flatten().map(|value| i128::from(*value)).reduce(|a, b| a + b));
            let (first, mut codes) = (*numbers.bounds().start(), vec![0_u32; 90 - start]);
            numbers.append_digit(&mut codes, first, 1);
            let digits: Vec<u32> = expected.iter().map(|value| value.map_or(0, |value| (value - first + 1) as u32)).collect();
            prop_assert_eq!(codes, digits);
            prop_assert_eq!(values(&numbers), expected);
        }
        let constants = Numbers::zeros(start + 1).plus(constant).unwrap();
        prop_assert_eq!(values(&constants), vec![Some(constant); start + 1]);
    }

    #[test]
    fn arithmetic_is_exact_or_refused(left in column(70), right in column(70), constant in -9..9_i64, bits: u64) {
        let of = |values: &Vec<Option<i64>>| Numbers::of(&Int64Array::from(values.clone())).unwrap();
        let (ours, other) = (of(&left).plus(constant).unwrap(), of(&right));
        let pairs = || left.iter().map(|value| value.map(|value| value + constant)).zip(right.iter().copied());
        let exact: [fn(i64, i64) -> Option<i64>; 3] = [i64::checked_add, i64::checked_sub, i64::checked_mul];
        for (operation, exact) in [Operation::Add, Operation::Subtract, Operation::Multiply].into_iter().zip(exact) {
            let Some(result) = ours.apply(operation, &other) else {
                prop_assert!(left.iter().chain(&right).flatten().any(|value| value.abs() > 1 << 30));
                continue;
            };
            let expected: Vec<_> = pairs().map(|(left, right)| Some(exact(left?, right?).unwrap())).collect();
            prop_assert!(expected.iter().flatten().all(|value| result.bounds().contains(value)));
            prop_assert_eq!(result.sum(), expected.iter().flatten().map(|value| i128::from(*value)).reduce(|a, b| a + b));
            prop_assert_eq!(values(&result), expected);
        }
        let mask = BooleanBuffer::collect_bool(70, |row| bits >> (row % 64) & 1 == 1);
        let expected: Vec<_> = pairs().zip(&mask).map(|((left, right), is_left)| if is_left { left } else { right }).collect();
        prop_assert_eq!(values(&ours.or(&mask, &other)), expected);
    }
}

#[test]
fn a_ranked_set_numbers_the_values_within_its_range() {
    let set = RankedSet::new(-10, 100, &[89, -10, 22, 21, 22, 90, -11, i64::MIN]);
    assert_eq!(set.count(), 4);
    assert_eq!(set.ranks(&[22, -10, 89, 21]), [2, 0, 3, 1]);
    assert_eq!(set.ranks(&[-11, 0, 90, 1000, i64::MIN, i64::MAX]), [RankedSet::ABSENT; 6]);
}
