//! A printer gives the same bytes as the functions for single values.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int16Array, Int32Array, Int64Array, StringViewArray,
    TimestampMicrosecondArray,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quire_types::SqlType;

use super::{Output, Printer};
use crate::{DateForm, Style, write_binary, write_styled};

fn check(array: ArrayRef, ty: SqlType) {
    let array = array.slice(1, array.len() - 1);
    for style in [Style::default(), Style { dates: DateForm::German, extra_float_digits: -9, ..Style::default() }] {
        let (printer, mut out, mut plain) = (Printer::new(&array, ty, style), Output::default(), vec![]);
        for row in 0..array.len() {
            assert_eq!(printer.is_null(row), array.is_null(row));
            if array.is_valid(row) {
                let start = plain.len();
                write_styled(&array, row, ty, style, &mut plain);
                if printer.write_text(row, &mut out) {
                    assert!(plain[start..].iter().all(|byte| Printer::NUMERAL_CHARACTERS.contains(byte)));
                }
                write_binary(&array, row, ty, &mut plain);
                printer.write_binary(row, &mut out);
            }
        }
        assert_eq!(out.into_bytes(), plain, "{ty:?} {array:?}");
    }
}

fn check_numbers(numbers: &[i64], scale: i8) {
    let each = || numbers.iter().copied();
    check(Arc::new(each().map(|n| Some(n < 0)).collect::<BooleanArray>()), SqlType::Bool);
    check(Arc::new(Int16Array::from_iter_values(each().map(|n| n as i16))), SqlType::Int2);
    check(Arc::new(Int32Array::from_iter_values(each().map(|n| n as i32))), SqlType::Int4);
    check(Arc::new(Int64Array::from_iter_values(each())), SqlType::Int8);
    check(Arc::new(Decimal128Array::from_iter_values(each().map(|n| i128::from(n) * 3))), SqlType::Numeric { precision: 38, scale });
    let floats = each().flat_map(|n| [n as f64 / 10f64.powi(scale.into()), f64::from_bits(n as u64)]);
    check(Arc::new(Float64Array::from_iter_values(floats)), SqlType::Float8);
    check(Arc::new(Date32Array::from_iter_values(each().map(|n| n as i32))), SqlType::Date);
    let moments = TimestampMicrosecondArray::from_iter_values(each());
    for zone in ["UTC", "America/St_Johns", "+05:45"] {
        check(Arc::new(moments.clone().with_timezone(zone)), SqlType::Timestamptz);
    }
    check(Arc::new(moments), SqlType::Timestamp);
}

#[test]
fn numbers_at_the_bounds_of_numerals() {
    let mut numbers: Vec<i64> = (0..19).map(|power| 10i64.pow(power)).flat_map(|n| [n, n - 1, -n]).collect();
    numbers.extend([i64::MIN, i64::MAX, i64::from(i32::MIN), i64::from(i32::MAX), -719_163, -719_162, 2_932_896, 2_932_897]);
    for scale in 0..10 {
        check_numbers(&numbers, scale);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn numbers_of_any_length(numbers in prop::collection::vec((any::<i64>(), 0u32..64).prop_map(|(n, by)| n >> by), 1..40), scale in 0i8..10) {
        check_numbers(&numbers, scale);
    }

    #[test]
    fn texts_with_and_without_padding(texts in prop::collection::vec(prop::option::of("[a-c é€😀]{0,20}"), 1..40)) {
        let array: ArrayRef = Arc::new(StringViewArray::from(texts));
        for ty in [SqlType::Text, SqlType::Char(1), SqlType::Char(7), SqlType::Char(90)] {
            check(array.clone(), ty);
        }
    }

    #[test]
    fn special_characters_are_found_only_in_the_range(text in "[ -~é\n]{0,40}") {
        let mut out = Output::default();
        out.put_slice(text.as_bytes());
        for start in 0..=text.len() {
            let expected = text.as_bytes()[start..].iter().any(|byte| b"\n,\\".contains(byte));
            prop_assert_eq!(out.has_control_or(start, *b",\\"), expected);
        }
    }
}
