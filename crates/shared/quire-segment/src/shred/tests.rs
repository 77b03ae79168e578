#![allow(clippy::unwrap_used)]
//! What is taken out of documents is what is in them.

use arrow::array::{Array, AsArray, StringViewArray};
use arrow::datatypes::Decimal128Type;
use proptest::prelude::*;
use quire_types::json::{Kind, OperatorCoverage, kind, members, plain};
use quire_types::{Datum, SqlType};

use super::{ShreddedPath, ShreddedValues, Shredder};

fn documents(document: impl Fn(usize) -> Option<String>) -> StringViewArray {
    (0..4000).map(document).collect()
}

fn found(documents: &StringViewArray) -> Vec<(String, Kind, SqlType, bool)> {
    let wanted = Shredder::of(documents).wanted;
    wanted.into_iter().map(|wanted| (wanted.path.join("."), wanted.kind, wanted.ty, wanted.repeats)).collect()
}

/// A value as `->>` gives it.
fn text(taken: &ShreddedValues, row: usize) -> Option<String> {
    let values = &taken.values;
    values.is_valid(row).then(|| match values.data_type() {
        ty if *ty == SqlType::Text.arrow() => values.as_string_view().value(row).to_string(),
        ty if *ty == SqlType::Bool.arrow() => values.as_boolean().value(row).to_string(),
        _ => values.as_primitive::<Decimal128Type>().value_as_string(row),
    })
}

#[test]
fn keys_that_recur_have_columns() {
    let numeric = |scale| SqlType::Numeric { precision: 18, scale };
    let document = |i: usize| {
        let tail = if i.is_multiple_of(10) { format!(r#", "rare": {i}"#) } else { String::new() };
        let seldom = if i % 100 == 1 { r#", "zseldom": 1"# } else { "" };
        Some(format!(
            r#"{{"1": 5, "a": {i}, "b": "k{}", "c": {i}.50, "d": {}, "e": [1], "f": {{"x": true, "y": null}}, "g": {}, "h": "{:060}", "é\"": 1{tail}{seldom}}}"#,
            i % 7,
            ["1", "1.5", "10.25"][i % 3],
            ["1", "\"a\""][i % 2],
            i,
        ))
    };
    let expected = [
        ("a", Kind::Number, numeric(0), false),
        ("b", Kind::String, SqlType::Text, true),
        ("c", Kind::Number, numeric(2), false),
        ("d", Kind::Number, SqlType::Text, false),
        ("f.x", Kind::Bool, SqlType::Bool, false),
        ("rare", Kind::Number, numeric(0), false),
    ];
    let expected = expected.map(|(path, kind, ty, repeats)| (path.to_string(), kind, ty, repeats));
    assert_eq!(found(&documents(document)), expected);
    assert_eq!(found(&documents(document).slice(0, 100)), [], "so few are read as fast");
    assert_eq!(found(&documents(|i| (i % 2 == 0).then(|| "[1]".into()))), []);
}

#[test]
fn a_row_group_tells_what_it_knows() {
    let shredder = Shredder::of(&documents(|i| Some(format!(r#"{{"a": {i}, "b": 1.{i}, "c": "x"}}"#))));
    let take = |documents: &[Option<&str>]| {
        let taken = shredder.take(&documents.iter().copied().collect());
        let all = taken.iter().map(|taken| (taken.told, taken.bounds.clone(), (0..documents.len()).map(|row| text(taken, row)).collect()));
        all.collect::<Vec<(OperatorCoverage, _, Vec<Option<String>>)>>()
    };
    let bounds = |least: &str, most: &str| (Some(Datum::Text(least.into())), Some(Datum::Text(most.into())));
    let whole = |least, most| (Some(Datum::Decimal(least)), Some(Datum::Decimal(most)));
    let some = |values: &[&str]| values.iter().map(|value| (!value.is_empty()).then(|| value.to_string())).collect::<Vec<_>>();
    assert_eq!(
        take(&[Some(r#"{"a": -7, "b": 10.50, "c": "\"é\n"}"#), Some(r#"{"a": 12, "b": 9}"#)]),
        [
            (OperatorCoverage::Keys, whole(-7, 12), some(&["-7", "12"])),
            (OperatorCoverage::Keys, bounds("9", "10.50"), some(&["10.50", "9"])),
            (OperatorCoverage::Keys, bounds("\"é\n", "\"é\n"), some(&["\"é\n", ""])),
        ]
    );
    // Null is not told apart from nothing, one that is no object says nothing of its keys, and another kind of value spoils the column.
    assert_eq!(
        take(&[Some(r#"{"a": null, "b": 1}"#), None, Some("[1]"), Some(r#"{"a": 1.5, "c": {"a": 1}}"#)])
            .iter()
            .map(|(told, ..)| *told)
            .collect::<Vec<_>>(),
        [OperatorCoverage::Nothing, OperatorCoverage::Values, OperatorCoverage::Nothing]
    );
    assert_eq!(take(&[None, Some(r#"{"a": null}"#)])[0], (OperatorCoverage::Texts, (None, None), some(&["", ""])));
    // Digits that are more than there is room for.
    let long = "123456789012345678901234567890";
    let taken = take(&[Some(&format!(r#"{{"a": {long}, "b": {long}}}"#)), Some(r#"{"b": 0.1}"#)]);
    assert_eq!((taken[0].0, &taken[1]), (OperatorCoverage::Nothing, &(OperatorCoverage::Keys, (None, None), some(&[long, "0.1"]))));
}

/// Evaluates `->>` in the simplest way, as a reference.
fn member(document: &str, path: &[String]) -> Option<String> {
    match path {
        [] => match kind(document) {
            Kind::Null => None,
            Kind::String => Some(plain(document).into_owned()),
            _ => Some(document.to_string()),
        },
        [key, rest @ ..] => member(members(document).find(|(name, _)| plain(name) == *key)?.1, rest),
    }
}

fn any_scalar() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => (-300i64..300).prop_map(|value| value.to_string()),
        1 => Just("null".to_string()),
        1 => Just("\"x\"".to_string()),
        1 => Just("0.5".to_string()),
        1 => Just("[{\"a\": 1}]".to_string()),
    ]
}

fn any_document() -> impl Strategy<Value = Option<String>> {
    let object = |values: Vec<Option<String>>| {
        let keys = ["a", "b", "c\\n", "dd"];
        let members = keys.iter().zip(values).filter_map(|(key, value)| Some(format!("\"{key}\": {}", value?)));
        format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
    };
    let flat = prop::collection::vec(prop::option::of(any_scalar()), 4).prop_map(object);
    let value = prop_oneof![3 => any_scalar(), 1 => flat];
    let nested = prop::collection::vec(prop::option::of(value), 4).prop_map(object);
    prop::option::weighted(0.9, prop_oneof![9 => nested, 1 => any_scalar()])
}

proptest! {
    #[test]
    fn what_is_taken_is_what_is_there(documents in prop::collection::vec(any_document(), 1..12)) {
        let number = SqlType::Numeric { precision: 18, scale: 0 };
        let wanted = [("a", Kind::Number, number), ("b", Kind::Number, SqlType::Text), ("dd", Kind::String, SqlType::Text), ("b.a", Kind::Number, number)];
        // One path cannot lead through another's value.
        for wanted in [&wanted[..3], &wanted[3..]] {
            let wanted = wanted.iter().map(|(path, kind, ty)| ShreddedPath { path: path.split('.').map(String::from).collect(), kind: *kind, ty: *ty, repeats: false });
            let shredder = Shredder::taking(wanted.collect());
            let taken = shredder.take(&documents.iter().map(Option::as_deref).collect());
            for (wanted, taken) in shredder.wanted.iter().zip(&taken) {
                for (row, document) in documents.iter().enumerate().filter(|_| taken.told != OperatorCoverage::Nothing) {
                    prop_assert_eq!(text(taken, row), document.as_deref().and_then(|document| member(document, &wanted.path)));
                }
            }
        }
    }
}
