//! Writes the strings, type names and values of both formats of `wal2json`.

use quire_binder::Type;

/// The types whose values are written as numbers, without quotes.
pub(super) const NUMBERS: [Type; 7] = [Type::INT2, Type::INT4, Type::INT8, Type::OID, Type::FLOAT4, Type::FLOAT8, Type::NUMERIC];

/// Appends a text as it is.
pub(super) fn put(text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(text.as_bytes());
}

pub(super) fn put_number(number: u32, out: &mut Vec<u8>) {
    put(&number.to_string(), out);
}

pub(super) fn put_flag(flag: bool, out: &mut Vec<u8>) {
    put(if flag { "true" } else { "false" }, out);
}

/// Appends a JSON string, or `null`.
pub(super) fn put_optional(text: Option<&str>, out: &mut Vec<u8>) {
    match text {
        Some(text) => put_string(text, out),
        None => put("null", out),
    }
}

pub(super) fn put_string(text: &str, out: &mut Vec<u8>) {
    put_bytes(text.as_bytes(), out);
}

/// Appends bytes as a JSON string. The content of a logical message may have a zero byte, at which `wal2json` ends it.
pub(super) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in bytes {
        match byte {
            0 => break,
            b'"' | b'\\' => out.extend([b'\\', *byte]),
            0x08 => put("\\b", out),
            0x0c => put("\\f", out),
            b'\n' => put("\\n", out),
            b'\r' => put("\\r", out),
            b'\t' => put("\\t", out),
            1..0x20 => put(&format!("\\u{byte:04x}"), out),
            _ => out.push(*byte),
        }
    }
    out.push(b'"');
}

/// Appends a type's name. A name that is one quoted identifier loses its quotes.
pub(super) fn put_type_name(name: &str, out: &mut Vec<u8>) {
    let within = name.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    put_string(within.filter(|within| !within.contains('"')).unwrap_or(name), out);
}

/// Appends a value of the type `ty`, given as its text. JSON has no number for NaN and the infinities, so they are null.
pub(super) fn put_value(value: Option<&[u8]>, ty: Type, quotes_numbers: bool, out: &mut Vec<u8>) {
    let Some(text) = value else { return put("null", out) };
    if ty == Type::BOOL {
        put_flag(text == b"t", out);
    } else if ty == Type::BYTEA {
        put_bytes(text.strip_prefix(b"\\x").unwrap_or(text), out);
    } else if quotes_numbers || !NUMBERS.contains(&ty) {
        put_bytes(text, out);
    } else if text.last().is_some_and(u8::is_ascii_digit) {
        out.extend_from_slice(text);
    } else {
        put("null", out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_by_their_types() {
        for (text, ty, quotes_numbers, expected) in [
            ("1e+100", Type::FLOAT8, false, "1e+100"),
            ("-Infinity", Type::NUMERIC, false, "null"),
            ("NaN", Type::FLOAT4, true, r#""NaN""#),
            ("7", Type::INT8, true, r#""7""#),
            ("f", Type::BOOL, true, "false"),
            (r"\x01ff", Type::BYTEA, false, r#""01ff""#),
            ("é\"\\\n\u{1}\0after", Type::TEXT, false, r#""é\"\\\n\u0001""#),
        ] {
            let mut out = vec![];
            put_value(Some(text.as_bytes()), ty, quotes_numbers, &mut out);
            assert_eq!(String::from_utf8_lossy(&out), expected);
        }
    }
}
