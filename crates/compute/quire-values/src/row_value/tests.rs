//! Tests that values round-trip through Arrow arrays, and that equal keys have equal hashes.
#![allow(clippy::unwrap_used)]

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use quire_types::SqlType;

use crate::{RowValue, Style, TimeContext, parse_text, write_binary, write_text};

fn value(text: &str, ty: SqlType) -> RowValue {
    RowValue::parse(text, ty, &TimeContext::unknown).unwrap()
}

/// Checks that the groups of literals are in ascending order, and that the values within a group are equal.
fn check(ty: SqlType, groups: &[&[&str]]) {
    let (hasher, mut keys) = (RandomState::new(), vec![(groups.len(), RowValue::Null)]);
    for (rank, group) in groups.iter().enumerate() {
        for text in *group {
            check_forms(text, ty);
            keys.push((rank, value(text, ty).key(ty, &Arc::default()).unwrap()));
        }
    }
    for (rank, key) in &keys {
        for (other_rank, other) in &keys {
            assert_eq!(key.cmp(other), rank.cmp(other_rank), "{key:?} and {other:?}");
            assert!(rank != other_rank || hasher.hash_one(key) == hasher.hash_one(other), "{key:?} and {other:?}");
        }
    }
}

fn check_forms(text: &str, ty: SqlType) {
    let (own, array) = (value(text, ty), parse_text(ty, text, &TimeContext::unknown()).unwrap());
    assert_eq!(&RowValue::array_of([&RowValue::Null, &own], ty).unwrap().slice(1, 1), &array, "{text}");
    let (mut written, mut expected) = (vec![], vec![]);
    if own.write_text(ty, "UTC", Style::default(), &mut written) {
        write_text(&array, 0, ty, &mut expected);
    }
    if own.write_binary(ty, &mut written) {
        write_binary(&array, 0, ty, &mut expected);
    }
    assert_eq!(written, expected, "{text}");
}

#[test]
fn values_keep_their_forms_and_their_order() {
    let (wide, long) = (format!("1.{}", "0".repeat(30)), format!("1.{}", "0".repeat(200)));
    check(SqlType::NUMERIC, &[&["-Infinity"], &["-0.5"], &["0", "-0.00"], &["1e-100"], &["1", "1.0", &wide, &long], &["1e60"], &["NaN"]]);
    check(SqlType::Float4, &[&["-1.1"], &["0", "-0"], &["Infinity"], &["NaN"]]);
    check(SqlType::Char(3), &[&["", " "], &["a"], &["ä", "ä "]]);
    check(SqlType::Bpchar, &[&["", " "], &["a", "a  "], &["a\t"], &["ä", "ä "]]);
    check(SqlType::Text, &[&[""], &[&long], &["a"]]);
    let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    check(SqlType::Uuid, &[&[uuid, &uuid.to_uppercase(), &uuid.replace('-', ""), &format!("{{{uuid}}}")], &[&"f".repeat(32)]]);
    check(SqlType::Timestamptz, &[&["-infinity"], &["2000-01-01 01:00+01", "2000-01-01"]]);
    check(SqlType::Interval, &[&["1 day", "24 hours"], &["1 month"]]);
    check(SqlType::Jsonb, &[&["\"z\""], &["2", "2.0"], &["10"]]);
    check(SqlType::Int4.array(), &[&["{}"], &["[0:1]={1,2}"], &["{1,2}"], &["{{1,2}}"], &["{1,NULL}"]]);
}
