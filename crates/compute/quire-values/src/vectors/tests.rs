//! The expected texts and errors are those of pgvector 0.8.1.

use proptest::prelude::*;
use quire_types::VectorKind::{self, Half, Single, Sparse};
use quire_types::{ColumnDef, ColumnId, SqlType};

use super::{compare, from_floats, parse, print, receive, send};
use crate::keys::compared_keys;
use crate::{TimeContext, ValueError, cast_to, coerce, parse_text, write_text};

fn shown(kind: VectorKind, stored: &[u8]) -> String {
    let mut text = String::new();
    print(kind, stored, &mut text);
    text
}

#[test]
fn texts_are_read_and_written_as_in_pgvector() {
    for (kind, text, expected) in [
        (Single, " [ 1e-46, 1e-40 ,-0,+.5,1e5,1e6,0.0001,1e-5 ] ", "[0,1e-40,-0,0.5,100000,1e+06,0.0001,1e-05]"),
        (Single, "[]", "22000: vector must have at least 1 dimension"),
        (Single, "[1,]", "22P02: invalid input syntax for type vector: \"[1,]\""),
        (Single, "[-]", "22P02: invalid input syntax for type vector: \"[-]\""),
        (Single, "[1e]", "22P02: invalid input syntax for type vector: \"[1e]\""),
        (Single, "[1]x", "22P02: invalid input syntax for type vector: \"[1]x\""),
        (Single, "[nan]", "22000: NaN not allowed in vector"),
        (Single, "[-Infinity]", "22000: infinite value not allowed in vector"),
        (Single, "[4e38]", "22003: \"4e38\" is out of range for type vector"),
        (Half, "[65519,1e-8,0.1,1e-5]", "[65504,0,0.099975586,1.001358e-05]"),
        (Half, "[65520]", "22003: \"65520\" is out of range for type halfvec"),
        (Sparse, "{2:1, +1 : 3 ,9:0e1} / 2 ", "{1:3,2:1}/2"),
        (Sparse, "{}/9999999999999", "54000: sparsevec cannot have more than 1000000000 dimensions"),
        (Sparse, "{0:1}/2", "22000: sparsevec index out of bounds"),
        (Sparse, "{1:1,1:1}/2", "22000: sparsevec indices must not contain duplicates"),
        (Sparse, "{1:1e-46}/1", "22003: \"1e-46\" is out of range for type sparsevec"),
    ] {
        assert_eq!(parse(kind, text, None).map_or_else(|error| error.to_string(), |stored| shown(kind, &stored)), expected);
    }
    let long = |count: usize| parse(Single, &format!("[{}1]", "1,".repeat(count - 1)), None).map(drop).map_err(|error| error.code);
    assert_eq!((long(16_000), long(16_001)), (Ok(()), Err("54000")));
}

#[test]
fn binary_forms_are_checked() {
    let read = |kind, bytes: &[u8]| receive(kind, bytes, None).map_or_else(|error| error.message.clone(), |stored| shown(kind, &stored));
    assert_eq!(read(Single, &[0, 1, 0, 0, 0x3f, 0x80, 0, 0]), "[1]");
    assert_eq!(read(Single, &[0, 1, 0, 2, 0x3f, 0x80, 0, 0]), "expected unused to be 0, not 2");
    assert_eq!(read(Single, &[0, 2, 0, 0, 0x3f, 0x80, 0, 0]), "insufficient data left in message");
    assert_eq!(read(Half, &[0, 1, 0, 0, 0x3c, 0, 0]), "incorrect binary data format");
    assert_eq!(read(Half, &[0, 1, 0, 0, 0x7c, 0]), "infinite value not allowed in halfvec");
    let sparse = |numbers: &[i32]| read(Sparse, &numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<_>>());
    assert_eq!(sparse(&[3, 1, 0, 2, 0x3f80_0000]), "{3:1}/3");
    assert_eq!(sparse(&[3, 1, 0, 2, 0]), "binary representation of sparsevec cannot contain zero values");
    assert_eq!(sparse(&[3, 2, 0, 2, 1, 1, 1]), "sparsevec indices must be in ascending order");
}

#[test]
fn casts_and_assignments_check_their_values() -> Result<(), ValueError> {
    let context = TimeContext::unknown();
    for (text, from, to, expected) in [
        ("[1,2]", "vector", "vector(3)", "expected 3 dimensions, not 2"),
        ("[1,2]", "text", "halfvec(3)", "expected 3 dimensions, not 2"),
        ("[-0,1]", "vector", "sparsevec(2)", "{2:1}/2"),
        ("{1:1e7}/1", "sparsevec", "halfvec", "\"1e+07\" is out of range for type halfvec"),
        ("{}/16001", "sparsevec", "vector", "vector cannot have more than 16000 dimensions"),
        ("[1.5,2]", "halfvec", "real[]", "{1.5,2}"),
        ("[0:1]={1,2}", "integer[]", "vector", "[1,2]"),
        ("{1.5}", "numeric[]", "vector", "[1.5]"),
        ("{4e38}", "double precision[]", "vector", "infinite value not allowed in vector"),
        ("{{1}}", "real[]", "vector", "array must be 1-D"),
        ("{1,NULL}", "real[]", "vector", "array must not contain nulls"),
        ("{\"[1,2]\",NULL}", "vector[]", "halfvec(2)[]", "{\"[1,2]\",NULL}"),
    ] {
        let [from, to] = [from, to].map(|name| SqlType::parse_name(name).expect("the name is that of a type"));
        let (value, field) = (parse_text(from, text, &context)?, from.field("", true));
        let column = ColumnDef::new(ColumnId(1), "c", to);
        for result in [cast_to(&value, &field, to, &context), coerce(value.clone(), &field, &column, "t", &context)] {
            let mut found = vec![];
            match result {
                Ok(result) => write_text(&result, 0, to, &mut found),
                Err(error) => found = error.message.into_bytes(),
            }
            assert_eq!(String::from_utf8_lossy(&found), expected);
        }
    }
    Ok(())
}

#[test]
fn arrays_of_equal_vectors_have_equal_keys() -> Result<(), ValueError> {
    let ty = SqlType::Vector(Single, None).array();
    let key = |text: &str| parse_text(ty, text, &TimeContext::unknown()).map(|value| compared_keys(&value, ty).to_data());
    assert_eq!(key("{[-0]}")?, key("{[0]}")?);
    Ok(())
}

fn few_floats() -> impl Strategy<Value = Vec<f32>> {
    prop::collection::vec(prop::sample::select(vec![-2.0f32, -1.0, -0.0, 0.0, 0.0, 1.0, 2.0]), 1..5)
}

proptest! {
    #[test]
    fn vectors_sort_by_elements_and_then_by_dimensions(one in few_floats(), other in few_floats()) {
        for kind in VectorKind::ALL {
            prop_assert_eq!(Some(compare(kind, &from_floats(kind, &one)?, &from_floats(kind, &other)?)), one.partial_cmp(&other));
        }
    }

    #[test]
    fn both_forms_read_back(bits in prop::collection::vec(any::<u32>(), 1..20)) {
        for kind in VectorKind::ALL {
            let values: Vec<f32> =
                bits.iter().map(|bits| f32::from_bits(*bits)).map(|value| if super::fits(kind, value) { value } else { 0.0 }).collect();
            let (stored, mut sent) = (from_floats(kind, &values)?, vec![]);
            send(kind, &stored, &mut sent);
            prop_assert_eq!(&receive(kind, &sent, None)?, &stored);
            prop_assert_eq!(&parse(kind, &shown(kind, &stored), None)?, &stored);
        }
    }
}
