//! The expected values and messages are those of pgvector 0.8.1.

use quire_types::VectorKind::{self, Half, Single, Sparse};
use quire_values::vectors::{from_floats, parse, print};

use super::arguments::Checked;
use super::distances::{Distance, hamming, jaccard};
use super::elements::{add, multiply, normalize, part};
use super::totals::{Adding, Total};

fn stored(kind: VectorKind, text: &str) -> Vec<u8> {
    parse(kind, text, None).expect("a vector")
}

/// Returns a result's text, or its error's message.
fn shown(kind: VectorKind, result: Checked<Vec<u8>>) -> String {
    let mut text = String::new();
    match result {
        Ok(stored) => print(kind, &stored, &mut text),
        Err(error) => text.push_str(&error.message),
    }
    text
}

#[test]
fn all_kinds_have_the_same_distances() -> Checked<()> {
    for kind in VectorKind::ALL {
        let (one, other) = (from_floats(kind, &[0.0, 3.0, 0.0, 4.0, 0.0])?, from_floats(kind, &[2.0, 0.0, 0.0, 4.0, -4.0])?);
        for (distance, expected) in [
            (Distance::L2, 29f64.sqrt()),
            (Distance::SquaredL2, 29.0),
            (Distance::NegativeInnerProduct, -16.0),
            (Distance::Cosine, 1.0 - 16.0 / 30.0),
            (Distance::L1, 9.0),
        ] {
            assert_eq!([distance.between(kind, &one, &other)?, distance.between(kind, &other, &one)?], [expected; 2], "{kind:?}");
        }
        assert_eq!(Distance::Cosine.between(kind, &one, &from_floats(kind, &[0.0; 5])?)?.to_bits(), f64::NAN.to_bits());
        let error = Distance::L2.between(kind, &one, &from_floats(kind, &[1.0])?).expect_err("the dimensions differ");
        assert_eq!(error.message, format!("different {} dimensions 5 and 1", kind.name()));
    }
    Ok(())
}

#[test]
fn bit_strings_have_distances() -> Checked<()> {
    assert_eq!([hamming("110", "011")?, jaccard("1100", "1111")?, jaccard("000", "000")?], [2.0, 0.5, 1.0]);
    assert!(hamming("101", "10").is_err());
    Ok(())
}

#[test]
fn arithmetic_has_the_range_of_the_kind() {
    let sum = |kind, one: &str, other: &str| shown(kind, add(kind, &stored(kind, one), &stored(kind, other)));
    assert_eq!(sum(Half, "[65504]", "[15]"), "[65504]");
    assert_eq!(sum(Half, "[65504]", "[16]"), "value out of range: overflow");
    assert_eq!(sum(Single, "[65504]", "[16]"), "[65520]");
    let tiny = stored(Half, "[1e-7]");
    assert_eq!(shown(Half, multiply(Half, &tiny, &tiny)), "value out of range: underflow");
    assert_eq!(shown(Sparse, normalize(Sparse, &stored(Sparse, "{1:3e38,2:1e-37}/3"))), "{1:1}/3");
}

#[test]
fn a_subvector_has_the_elements_that_exist() {
    let cut = |start, count| shown(Single, part(Single, &stored(Single, "[1,2,3]"), start, count));
    assert_eq!([cut(-1, 3), cut(2, i32::MAX)], ["[1]", "[2,3]"]);
    for (start, count) in [(0, 1), (4, 1), (2, -1), (i32::MIN, i32::MAX)] {
        assert_eq!(cut(start, count), "vector must have at least 1 dimension");
    }
}

#[test]
fn a_sum_rounds_at_each_step_and_an_average_does_not() -> Checked<()> {
    for (is_average, expected) in [(false, "[2048]"), (true, "[683.5]")] {
        let (adding, mut total) = (Adding { kind: Half, is_average }, Total::default());
        assert_eq!(adding.finish(&total)?, None);
        for text in ["[2048]", "[1]", "[1]"] {
            adding.add_vector(&mut total, &stored(Half, text))?;
        }
        assert_eq!(adding.finish(&total)?, Some(stored(Half, expected)));
    }
    Ok(())
}
