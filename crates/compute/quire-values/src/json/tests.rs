use super::{canonical, check, concatenated, contains, items, members, plain, pretty, sort_key, without_nulls};

#[test]
fn a_value_is_kept_in_one_form() {
    let kept = |text: &str| match canonical(text) {
        Ok(value) => value,
        Err(error) => {
            format!("{} {} {}", error.code, error.detail.as_ref().unwrap_or(&error.message), error.context.as_deref().unwrap_or_default())
        }
    };
    for (text, expected) in [
        (r#" { "bb" : 1 , "a":[ 1,2 ], "c" : {} } "#, r#"{"a": [1, 2], "c": {}, "bb": 1}"#),
        (r#"{"a":1,"b":2,"a":3}"#, r#"{"a": 3, "b": 2}"#),
        (r#"{"\u0061":1,"a":2}"#, r#"{"a": 2}"#),
        (r#""\u00e4\/\ud83d\ude00\n\u0001""#, "\"ä/😀\\n\\u0001\""),
        ("1.50", "1.50"),
        ("-0.0", "0.0"),
        ("1e3", "1000"),
        ("1.25E1", "12.5"),
        ("12e-4", "0.0012"),
        ("0e-2", "0.00"),
        ("1e200000", "22003 value overflows numeric format "),
        (r#""\u0000""#, "22P05 \\u0000 cannot be converted to text. JSON data, line 1: \"\\u0000..."),
        (r#""\ud800""#, "22P02 Unicode low surrogate must follow a high surrogate. JSON data, line 1: \"\\ud800\""),
        ("{bad}", "22P02 Token \"bad\" is invalid. JSON data, line 1: {bad..."),
        ("{1}", "22P02 Expected string or \"}\", but found \"1\". JSON data, line 1: {1..."),
        ("[1,]", "22P02 Expected JSON value, but found \"]\". JSON data, line 1: [1,]"),
        ("[1", "22P02 The input string ended unexpectedly. JSON data, line 1: [1"),
        ("01", "22P02 Token \"01\" is invalid. JSON data, line 1: 01"),
    ] {
        assert_eq!(kept(text), expected, "{text}");
    }
}

#[test]
fn deep_nesting_is_refused() {
    for text in ["[".repeat(100_000), "{\"a\":".repeat(100_000)] {
        assert_eq!(check(&text).map_err(|e| e.code), Err("54001"));
    }
    let deepest = format!("{}1{}", "[".repeat(999), "]".repeat(999));
    let objects = format!("{}1{}", "{\"a\": ".repeat(999), "}".repeat(999));
    for value in [deepest, objects] {
        assert_eq!(canonical(&value).as_ref(), Ok(&value));
        assert!(contains(&value, &value) && !pretty(&value).is_empty());
        assert_eq!(without_nulls(&value), value);
        sort_key(&value, &mut vec![]);
        assert_eq!(concatenated(&format!("[{value}]"), "{}").map_err(|e| e.code), Ok(format!("[{value}, {{}}]")));
        assert_eq!(concatenated("{}", &format!("[[{value}]]")).map(|_| ()).map_err(|e| e.code), Ok(()));
    }
}

#[test]
fn parts_are_found_in_the_text() {
    let value = r#"{"a": "x\"}", "b": [1, {"c": "]"}, []], "dd": null}"#;
    let parts: Vec<_> = members(value).collect();
    assert_eq!(parts, [("\"a\"", r#""x\"}""#), ("\"b\"", r#"[1, {"c": "]"}, []]"#), ("\"dd\"", "null")]);
    assert_eq!(items(parts[1].1).collect::<Vec<_>>(), ["1", r#"{"c": "]"}"#, "[]"]);
    assert_eq!(plain(parts[0].1), "x\"}");
}

#[test]
fn values_are_in_postgres_order() {
    let ascending = [
        "[]",
        "null",
        "\"\"",
        "\"a\"",
        "\"ab\"",
        "\"b\"",
        "-10",
        "-2.5",
        "-2",
        "-0.05",
        "0",
        "0.05",
        "0.5",
        "1",
        "1.05",
        "1.5",
        "2",
        "10",
        "99",
        "100",
        "100.01",
        "false",
        "true",
        "[null]",
        "[1]",
        "[1, 2]",
        "{}",
        "{\"a\": 1}",
        "{\"a\": 2}",
        "{\"b\": 1}",
        "{\"a\": 1, \"b\": 1}",
    ];
    let key = |value: &str| {
        let mut key = vec![];
        sort_key(value, &mut key);
        key
    };
    for pair in ascending.windows(2) {
        assert!(key(pair[0]) < key(pair[1]), "{pair:?}");
    }
    assert_eq!(key("[1.0, 10.50]"), key("[1, 10.5]"));
}

#[test]
fn containment_and_concatenation() {
    for (value, part, expected) in [
        (r#"{"a": 1, "b": {"c": [1, 2]}}"#, r#"{"b": {"c": [2.0]}}"#, true),
        (r#"{"a": 1}"#, r#"{"a": 1, "b": 1}"#, false),
        ("[1, 2]", "1", true),
        ("1", "[1]", false),
        ("[[1, 2]]", "[1]", false),
        ("[1, 1]", "[1, 1, 1]", true),
    ] {
        assert_eq!(contains(value, part), expected, "{value} @> {part}");
    }
    assert_eq!(concatenated(r#"{"a": 1, "b": 2}"#, r#"{"b": 3, "c": 4}"#).unwrap_or_default(), r#"{"a": 1, "b": 3, "c": 4}"#);
    assert_eq!(concatenated("1", "[2]").unwrap_or_default(), "[1, 2]");
}
