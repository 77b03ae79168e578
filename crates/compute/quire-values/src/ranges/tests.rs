use arrow::array::{Array, ArrayRef};
use quire_types::{RangeOver, SqlType};

use super::{canonical, key, merged, read, write};
use crate::{TimeContext, parse_binary, parse_text, write_binary, write_text};

/// Parses a value and formats it again, or returns the error's text.
fn shown(ty: SqlType, text: &str) -> String {
    let value: ArrayRef = match parse_text(ty, text, &TimeContext::unknown()) {
        Ok(value) => value,
        Err(error) => return error.detail.unwrap_or(error.message),
    };
    let (mut out, mut binary) = (vec![], vec![]);
    write_text(&value, 0, ty, &mut out);
    write_binary(&value, 0, ty, &mut binary);
    let again = parse_binary(ty, &binary, &TimeContext::unknown()).expect("what was sent");
    assert_eq!(again.to_data(), value.to_data(), "{text}");
    String::from_utf8(out).expect("text")
}

#[test]
fn ranges_are_read_and_written() {
    let int = SqlType::Range(RangeOver::Int4);
    for (text, expected) in [
        (" [1,5] ", "[1,6)"),
        ("(1,2)", "empty"),
        (" EMPTY ", "empty"),
        ("(,)", "(,)"),
        ("[,\" 5\")", "(,5)"),
        ("[5,1)", "range lower bound must be less than or equal to range upper bound"),
        ("[1,2147483647]", "integer out of range"),
        ("[1,5", "Unexpected end of input."),
        ("1,5", "Missing left parenthesis or bracket."),
        ("[1 5]", "Missing comma after lower bound."),
        ("[1,5,6]", "Too many commas."),
        ("[1,5] x", "Junk after right parenthesis or bracket."),
        ("empty x", "Junk after \"empty\" key word."),
    ] {
        assert_eq!(shown(int, text), expected, "{text:?}");
    }
    assert_eq!(shown(SqlType::Range(RangeOver::Numeric), "(1.50,NaN]"), "(1.50,NaN]");
    assert_eq!(shown(SqlType::Range(RangeOver::Date), "[2020-01-01,infinity]"), "[2020-01-01,infinity]");
    assert_eq!(shown(SqlType::Range(RangeOver::Date), "[2020-01-01,5874897-12-31]"), "date out of range");
    let moments = "[\"2020-01-01 10:00:00+00\",)";
    assert_eq!(shown(SqlType::Range(RangeOver::Timestamptz), moments), moments);
}

#[test]
fn multiranges_are_read_and_written() {
    for (text, expected) in [
        (" { } ", "{}"),
        ("{ empty , [ 7 , 9 ) ,[1,3),[3,4]}", "{[1,5),[7,9)}"),
        ("[1,3)", "Missing left brace."),
        ("{1}", "Expected range start."),
        ("{[1,3),}", "Expected range start."),
        ("{[1,3)]", "Expected comma or end of multirange."),
        ("{[1,3)} x", "Junk after closing right brace."),
        ("{[1,3)", "Unexpected end of input."),
        ("{empty", "Unexpected end of input."),
    ] {
        assert_eq!(shown(SqlType::Multirange(RangeOver::Int8), text), expected, "{text:?}");
    }
}

#[test]
fn bytes_sort_as_the_ranges_do() {
    let bytes = |over: RangeOver, text: &str| {
        let spans = super::parse(SqlType::Multirange(over), over, text, &TimeContext::unknown()).expect("ranges");
        let bytes = write(over, &spans);
        assert_eq!(read(over, &bytes), spans);
        bytes
    };
    let sorted = [
        ["{}", "{(,-5.5)}", "{(,-5.5]}", "{(,7)}", "{(,)}"],
        ["{[-5.5,1)}", "{[-5.5,1),[7,8)}", "{[-5.5,)}", "{(-5.5,0)}", "{[0,1)}"],
        ["{[0,1]}", "{[0,1.25)}", "{[0.001,1)}", "{[12345678901234567890,)}", "{[NaN,NaN]}"],
    ];
    let sorted = sorted.concat().into_iter().map(|text| bytes(RangeOver::Numeric, text)).collect::<Vec<_>>();
    assert!(sorted.is_sorted(), "{sorted:?}");
    let sorted = ["{(,-5)}", "{[-5,1)}", "{[-5,1),[7,8)}", "{[-5,)}", "{[0,1)}", "{[0,300)}"].map(|text| bytes(RangeOver::Int4, text));
    assert!(sorted.is_sorted(), "{sorted:?}");
    let [one, other] = ["{[1.0,2.50)}", "{[1,2.5)}"].map(|text| bytes(RangeOver::Numeric, text));
    assert!(one != other && canonical(RangeOver::Numeric, &one) == other && canonical(RangeOver::Numeric, &other) == other);
    assert_eq!(key(RangeOver::Numeric, &one), key(RangeOver::Numeric, &other));
}

/// Returns a user-defined range type over the named subtype.
fn over(element: &str) -> RangeOver {
    SqlType::parse_name(&format!("range:20000<{element}>")).and_then(SqlType::range_over).expect("a range")
}

#[test]
fn ranges_of_users_are_read_and_written() {
    for (element, text, expected) in [
        ("text", r#"[a,"b c")"#, r#"[a,"b c")"#),
        ("text", r#"["",\"]"#, r#"["",""""]"#),
        ("text", r#"["",a\]]"#, r#"["","a]"]"#),
        ("double precision", "(-Infinity,1.5]", "(-Infinity,1.5]"),
        ("time without time zone", "[9:00,17:00)", "[09:00:00,17:00:00)"),
        ("citext", "[A,b)", "[A,b)"),
        ("citext", "[b,A)", "range lower bound must be less than or equal to range upper bound"),
        ("integer[]", r#"["{1,2}","{1,2,3}")"#, r#"["{1,2}","{1,2,3}")"#),
        ("numeric", "[1.50,2)", "[1.50,2)"),
        ("integer", "[1,5]", "[1,5]"),
    ] {
        assert_eq!(shown(SqlType::Range(over(element)), text), expected, "{element} {text}");
        assert_eq!(shown(SqlType::Multirange(over(element)), "{}"), "{}", "{element}");
    }
}

#[test]
fn bytes_sort_as_ranges_of_users_do() {
    for (element, sorted) in [
        ("text", ["(,a)", "[\"\",a)", "[a,ab)", "[a,b)", "[ab,b)", "(ab,b)"]),
        ("double precision", ["(,-2)", "[-2,1)", "[-1,1)", "[0,1)", "[0,1e300)", "[1,NaN)"]),
        ("integer[]", ["[{},{1})", "[{1},{2})", "[\"{1,1}\",{2})", "[\"{1,2}\",{2})", "[{2},{3})", "[{10},{11})"]),
    ] {
        let over = over(element);
        let bytes = sorted.map(|text| {
            let spans = super::parse(SqlType::Range(over), over, text, &TimeContext::unknown()).expect("a range");
            let bytes = write(over, &spans);
            assert_eq!(read(over, &bytes), spans, "{element} {text}");
            key(over, &bytes).to_vec()
        });
        assert!(bytes.is_sorted(), "{element}: {bytes:?}");
    }
}

#[test]
fn sets_are_made_of_sets() {
    let over = RangeOver::Numeric;
    let set = |text: &str| super::parse(SqlType::Multirange(over), over, text, &TimeContext::unknown()).expect("ranges");
    let check = |spans: Vec<super::Span>, expected: &str| assert_eq!(spans, set(expected));
    let (a, b) = (set("{[1,5),[7,9],(20,)}"), set("{(2,3],[8,21]}"));
    check(super::common(&a, &b), "{(2,3],[8,9],(20,21]}");
    check(super::difference(over, &a, &b).expect("a set"), "{[1,2],(3,5),[7,8),(21,)}");
    check(merged([a.clone(), b.clone()].concat()), "{[1,5),[7,)}");
    let meet = |a: &[super::Span], b: &[super::Span]| super::meet(over, &write(over, a), &write(over, b));
    let contains = |a: &[super::Span], b: &[super::Span]| super::contains(over, &write(over, a), &write(over, b));
    assert!(meet(&a, &b) && !meet(&set("{[1,2)}"), &set("{[2,3)}")));
    assert!(contains(&a, &set("{[1,2],[8,9]}")) && !contains(&a, &set("{[4,7]}")) && contains(&b, &[]));
    assert!(super::are_adjacent(&set("{[1,2)}"), &set("{[2,3)}")) && !super::are_adjacent(&set("{[1,2)}"), &set("{(2,3)}")));
    assert!(super::is_left_of(&set("{[1,2)}"), &set("{[2,3)}")) && !super::is_left_of(&set("{[1,2]}"), &set("{[2,3)}")));
}

#[test]
fn stored_ranges_overlap_and_contain_as_their_intersection_says() {
    let texts = ["{}", "{(,)}", "{(,2)}", "{(,2]}", "{[2,2]}", "{(2,)}", "{[1,3)}", "{(1,3]}", "{[1,2),(3,5]}", "{[1,2),[4,5),[7,)}"];
    for over in RangeOver::ALL[..3].iter().copied().chain(["text", "double precision", "numeric"].map(over)) {
        let sets = texts.map(|text| super::parse(SqlType::Multirange(over), over, text, &TimeContext::unknown()).expect("ranges"));
        for (a, b) in sets.iter().flat_map(|a| sets.iter().map(move |b| (a, b))) {
            let (one, other, common) = (write(over, a), write(over, b), super::common(a, b));
            assert_eq!(super::meet(over, &one, &other), !common.is_empty(), "{a:?} && {b:?}");
            assert_eq!(super::contains(over, &one, &other), common == *b, "{a:?} @> {b:?}");
        }
    }
}
