#![allow(clippy::unwrap_used)]
//! What is made of members is what is made of the documents' text.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, StringViewArray};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_common::ScalarValue;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{cast, col};
use quire_segment::{Member, pack, unpack};
use quire_types::json::{Kind, OperatorCoverage};
use quire_types::{ColumnId, Datum, PageMeta, SqlType};

use super::{OfMember, numbers, write_number};
use crate::TakenMember;

fn member(kind: Kind, ty: SqlType) -> Member {
    Member { column: ColumnId(9), of: ColumnId(1), path: vec!["a".into()], kind, ty, told: vec![OperatorCoverage::Keys] }
}

/// Builds a virtual column that casts a JSON member's text to `ty`. A plain column stands in for the expression that extracts the text.
fn part(ty: &DataType) -> (OfMember, Field) {
    let schema = Schema::new(vec![Field::new("data", DataType::Utf8View, true)]);
    let given_by = col("data", &schema).unwrap();
    let expr: Arc<dyn PhysicalExpr> = match ty {
        DataType::Utf8View => given_by.clone(),
        ty => cast(given_by.clone(), &schema, ty.clone()).unwrap(),
    };
    let taken =
        TakenMember { path: vec!["a".into()], needs: OperatorCoverage::Texts, given_by, is_cast: *ty != DataType::Utf8View, ascends: true };
    (OfMember::new(&expr, ColumnId(1), taken, &schema).unwrap(), Field::new("part", ty.clone(), true))
}

fn texts(values: &[&str]) -> ArrayRef {
    Arc::new(values.iter().map(|value| (!value.is_empty()).then_some(*value)).collect::<StringViewArray>())
}

fn scaled(values: Vec<Option<i128>>, scale: i8) -> ArrayRef {
    Arc::new(Decimal128Array::from(values).with_precision_and_scale(18, scale).unwrap())
}

#[test]
fn numbers_are_as_their_text_says() {
    let number = SqlType::Numeric { precision: 18, scale: 2 };
    let page = pack(scaled(vec![Some(1250), None, Some(-5), Some(0)], 2));
    for ty in [DataType::Utf8View, DataType::Decimal128(12, 2), DataType::Decimal128(12, 1), DataType::Decimal128(20, 4), DataType::Float64]
    {
        let (part, field) = part(&ty);
        let values = part.values(&member(Kind::Number, number), &page, &field).unwrap().unwrap();
        let expected = arrow::compute::cast(&texts(&["12.50", "", "-0.05", "0.00"]), &ty).unwrap();
        assert_eq!(&unpack(&values, &ty).unwrap(), &expected, "{ty}");
    }
    // What does not fit is left to those who say why.
    let (whole, field) = part(&DataType::Decimal128(3, 2));
    assert!(whole.values(&member(Kind::Number, number), &page, &field).unwrap().is_none());
    assert!(numbers(&scaled(vec![Some(5)], 2), 2, &DataType::Int32).unwrap().is_none());
    let mut text = String::new();
    write_number(i128::from(i64::MIN), 3, &mut text);
    assert_eq!(text, "-9223372036854775.808");
}

#[test]
fn texts_that_repeat_are_looked_at_once() {
    let page = pack(Arc::new((0..5000).map(|i| (i % 7 > 0).then(|| format!("{}", i % 7))).collect::<StringViewArray>()));
    assert!(page.as_any_dictionary_opt().is_some());
    let (part, field) = part(&DataType::Int32);
    let values = part.values(&member(Kind::String, SqlType::Text), &page, &field).unwrap().unwrap();
    let values = unpack(&values, &DataType::Int32).unwrap();
    assert_eq!(values.null_count(), 715);
    assert_eq!(ScalarValue::try_from_array(&values, 6).unwrap(), ScalarValue::Int32(Some(6)));
}

#[test]
fn bounds_are_those_of_what_has_the_same_order() {
    let page = |min: &str, max: &str| PageMeta {
        offset: 0,
        length: 0,
        checksum: 0,
        nulls: 0,
        min: Some(Datum::Text(min.into())),
        max: Some(Datum::Text(max.into())),
    };
    let bounds = |ty: &DataType, kind, page: &PageMeta| {
        let (part, field) = part(ty);
        part.bounds(&member(kind, SqlType::Text), page, &field)
    };
    let text = |value: &str| ScalarValue::Utf8View(Some(value.into()));
    assert_eq!(bounds(&DataType::Utf8View, Kind::String, &page("a", "b")), Some([text("a"), text("b")]));
    let floats = [ScalarValue::Float64(Some(9.0)), ScalarValue::Float64(Some(10.5))];
    assert_eq!(bounds(&DataType::Float64, Kind::Number, &page("9", "10.5")), Some(floats));
    // 10 comes before 9 as a text, and the cast of a text may fail between the two.
    assert_eq!(bounds(&DataType::Utf8View, Kind::Number, &page("9", "10.5")), None);
    assert_eq!(bounds(&DataType::Float64, Kind::String, &page("9", "99")), None);
    assert_eq!(bounds(&DataType::Int32, Kind::Number, &page("9", "10")), None, "one between them may have a fraction");
}
