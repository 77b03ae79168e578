#![allow(clippy::unwrap_used)]

use std::cmp::Ordering;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quire_types::Digits;

use super::{Decimal, Exact, RoundingMode, ShortNumeric, Sum, canonical, key, parse, write_binary};
use crate::binary::numeric_text;

fn bytes(text: &str) -> Vec<u8> {
    let mut out = vec![];
    parse(text.as_bytes(), None).unwrap().write(&mut out).unwrap();
    out
}

fn shown(bytes: &[u8]) -> String {
    let mut out = vec![];
    Decimal::read(bytes).write_text(&mut out);
    String::from_utf8(out).unwrap()
}

/// Sample numerics in ascending order.
const NUMBERS: [&str; 27] = [
    "-Infinity",
    "-1e100",
    "-12345678901234567890123456789012345678901234567890.5",
    "-100.01",
    "-100",
    "-99.99",
    "-1.5",
    "-1",
    "-0.05",
    "-0.0005",
    "-1e-100",
    "0.000",
    "1e-100",
    "0.0005",
    "0.00051",
    "0.05",
    "0.051",
    "0.5",
    "1",
    "1.05",
    "1.5",
    "9.99",
    "10",
    "99",
    "100",
    "1e100",
    "Infinity",
];

#[test]
fn bytes_sort_as_numbers_do() {
    for (i, left) in NUMBERS.iter().enumerate() {
        for (j, right) in NUMBERS.iter().enumerate() {
            let (a, b) = (bytes(left), bytes(right));
            assert_eq!(key(&a).cmp(key(&b)), i.cmp(&j), "{left} {right}");
            assert_eq!(Exact::read(&a).compare(&Exact::read(&b)), i.cmp(&j), "{left} {right}");
        }
        assert_eq!(key(&bytes(left)).cmp(key(&bytes("NaN"))), Ordering::Less, "{left}");
    }
}

#[test]
fn digits_come_back_as_written() {
    for text in
        ["0", "0.00", "1.5", "1.50", "-0.0010", "100", "120000", "12345678901234567890.0000000000000000000001", "NaN", "-Infinity", "10.10"]
    {
        assert_eq!(shown(&bytes(text)), text);
        assert_eq!(shown(&Exact::read(&bytes(text)).bytes().unwrap()), text);
        let mut binary = vec![];
        write_binary(&Decimal::read(&bytes(text)), &mut binary);
        assert_eq!(numeric_text(&binary).unwrap(), text);
    }
    let long = format!("{}.{}", "9".repeat(131_072), "9".repeat(16_383));
    assert_eq!(shown(&bytes(&long)), long);
    for (text, expected) in
        [("1.2e-10", "0.00000000012"), ("1.5e3", "1500"), (" +007.10 ", "7.10"), (".5", "0.5"), ("5.", "5"), ("-0", "0"), ("1e2", "100")]
    {
        assert_eq!(shown(&bytes(text)), expected);
    }
}

#[test]
fn equal_numbers_have_one_form() {
    for (texts, expected) in [
        (["1.5", "1.50"], "1.5"),
        (["100", "100.00"], "100"),
        (["0", "0.000"], "0"),
        (["-0.1000", "-0.10"], "-0.1"),
        (["1.05", "1.0500"], "1.05"),
    ] {
        let [a, b] = texts.map(|text| {
            let mut out = vec![];
            canonical(&bytes(text), &mut out);
            out
        });
        assert_eq!(a, b);
        assert_eq!(shown(&a), expected);
    }
}

#[test]
fn columns_round_and_refuse() {
    let within = |text: &str, precision, scale| {
        let mut out = vec![];
        match parse(text.as_bytes(), Some(Digits { precision, scale })) {
            Ok(value) => value.write_text(&mut out),
            Err(error) => return error.message,
        }
        String::from_utf8(out).unwrap()
    };
    for (text, precision, scale, expected) in [
        ("0.995", 50, 2, "1.00"),
        ("-0.004", 50, 2, "0.00"),
        ("99.995", 4, 2, "numeric field overflow"),
        ("1250", 3, -2, "1300"),
        ("49", 3, -2, "0"),
        ("0.00123", 2, 4, "0.0012"),
        ("0.01", 2, 4, "numeric field overflow"),
        ("Infinity", 50, 2, "numeric field overflow"),
        ("NaN", 50, 2, "NaN"),
    ] {
        assert_eq!(within(text, precision, scale), expected, "{text}");
    }
}

/// Generates 128-bit numerics of every length, and some next to a power of ten.
fn shorts() -> impl Strategy<Value = ShortNumeric> {
    let of_any_length = (any::<i128>(), 0..128u32).prop_map(|(bits, shift)| bits >> shift);
    let round = (-9..10i128, 0..38u32, -1..2i128).prop_map(|(first, zeros, off)| first * 10i128.pow(zeros) + off);
    (prop_oneof![of_any_length, round], 0..24usize).prop_map(|(unscaled, scale)| ShortNumeric { unscaled, scale })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn short_numbers_have_the_bytes_of_their_digits(value in shorts()) {
        let mut written = vec![];
        value.write(&mut written);
        prop_assert_eq!(&written, &bytes(&format!("{}e-{}", value.unscaled, value.scale)));
        prop_assert_eq!(Exact::read(&written), Exact::from(value));
        prop_assert!(ShortNumeric::read(&written).is_some() || value.unscaled.unsigned_abs() >= 10u128.pow(37));
    }

    #[test]
    fn short_numbers_calculate_as_long_ones(a in shorts(), b in shorts(), scale in -2..30i64, count in 2..100i64) {
        let (x, y) = (Exact::from(a), Exact::from(b));
        let mut results = vec![(a.checked_add(b), x.add(&y)), (a.subtract(b), x.subtract(&y)), (a.multiply(b), x.multiply(&y))];
        results.push((a.divide(b), x.divide(&y).unwrap_or(Exact::NaN)));
        results.extend([RoundingMode::Round, RoundingMode::Truncate, RoundingMode::Floor, RoundingMode::Ceil].map(|cut| (a.cut(scale, cut), x.cut(scale, cut))));
        for root in [false, true] {
            results.push((ShortNumeric::variance(count, count - 1, a, b, root), Exact::variance(count, count - 1, &x, &y, root)));
        }
        for (short, long) in results {
            prop_assert!(short.is_none_or(|short| Exact::from(short) == long), "{:?} {:?}", short, long);
        }
        let mut sum = Sum::default();
        sum.add(&x.bytes().unwrap());
        sum.add_square(&y.bytes().unwrap());
        prop_assert_eq!(sum.exact(), x.add(&y.multiply(&y)));
    }
}

#[test]
fn quotients_and_roots_stay_short_when_only_their_operands_outgrow_128_bits() {
    let third = ShortNumeric::whole(1).divide(ShortNumeric::whole(3)).unwrap();
    assert_eq!(third.divide(third), Some(ShortNumeric { unscaled: 10i128.pow(20), scale: 20 }));
    let deviation = ShortNumeric::variance(2, 1, ShortNumeric::whole(3), ShortNumeric::whole(5), true);
    assert_eq!(deviation, Some(ShortNumeric { unscaled: 70_710_678_118_654_752_440, scale: 20 }));
}
