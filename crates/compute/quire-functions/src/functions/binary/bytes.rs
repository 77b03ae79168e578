//! Functions of bytes: encodings, hashes, bits.

use arrow::array::{Array, ArrayRef};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use md5::Digest;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;

use super::bits;
use crate::functions::base::column_builders::{Row, int4s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, costly, each1, each2, each3, form};
use crate::functions::base::result_limits::VALUE_BYTES_MAX;

use Kind::{Bytea, Int4, Int8, Text};

/// Characters in a line of base64.
const BASE64_LINE: usize = 76;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    macro_rules! hash {
        ($name:literal, $hasher:ty) => {
            Function::udf(
                $name,
                vec![form(&[Bytea], ResultType::Is(Bytea), |call| {
                    call.blobs(each1(call.bytes(0), |bytes| Ok(Some(<$hasher>::digest(bytes).to_vec()))))
                })],
            )
        };
    }
    macro_rules! sends {
        ($name:literal, $kind:expr, $ty:ident) => {
            Function::udf($name, vec![form(&[$kind], ResultType::Is(Bytea), |call| sent(call, SqlType::$ty))])
        };
    }
    vec![
        sends!("int2send", Kind::Of(SqlType::Int2), Int2),
        sends!("int4send", Int4, Int4),
        sends!("int8send", Int8, Int8),
        sends!("float4send", Kind::Of(SqlType::Float4), Float4),
        sends!("float8send", Kind::Float8, Float8),
        sends!("textsend", Text, Text),
        Function::udf(
            "encode",
            vec![form(&[Bytea, Text], ResultType::Is(Text), |call| {
                call.texts(each2(call.bytes(0), call.text(1), |bytes, format| encoded(bytes, format).map(Some)))
            })],
        ),
        Function::udf(
            "decode",
            vec![form(&[Text, Text], ResultType::Is(Bytea), |call| {
                call.blobs(each2(call.text(0), call.text(1), |text, format| decoded(text, format).map(Some)))
            })],
        ),
        Function::udf(
            "md5",
            vec![
                costly(&[Text], ResultType::Is(Text), |call| {
                    call.texts(each1(call.text(0), |text| Ok(Some(hex::encode(md5::Md5::digest(text.as_bytes()))))))
                }),
                form(&[Bytea], ResultType::Is(Text), |call| {
                    call.texts(each1(call.bytes(0), |bytes| Ok(Some(hex::encode(md5::Md5::digest(bytes))))))
                }),
            ],
        ),
        hash!("sha224", sha2::Sha224),
        hash!("sha256", sha2::Sha256),
        hash!("sha384", sha2::Sha384),
        hash!("sha512", sha2::Sha512),
        Function::udf(
            "digest",
            vec![
                form(&[Text, Text], ResultType::Is(Bytea), |call| {
                    call.blobs(each2(call.text(0), call.text(1), |text, name| digest(text.as_bytes(), name).map(Some)))
                }),
                form(&[Bytea, Text], ResultType::Is(Bytea), |call| {
                    call.blobs(each2(call.bytes(0), call.text(1), |bytes, name| digest(bytes, name).map(Some)))
                }),
            ],
        ),
        Function::udf(
            "hmac",
            vec![
                form(&[Text, Text, Text], ResultType::Is(Bytea), |call| {
                    call.blobs(each3(call.text(0), call.text(1), call.text(2), |text, key, name| {
                        hmac(text.as_bytes(), key.as_bytes(), name).map(Some)
                    }))
                }),
                form(&[Bytea, Bytea, Text], ResultType::Is(Bytea), |call| {
                    call.blobs(each3(call.bytes(0), call.bytes(1), call.text(2), |bytes, key, name| hmac(bytes, key, name).map(Some)))
                }),
            ],
        ),
        Function::udf(
            "quire_bytea_reverse",
            vec![form(&[Bytea], ResultType::Is(Bytea), |call| {
                call.blobs(each1(call.bytes(0), |bytes| Ok(Some(bytes.iter().rev().copied().collect()))))
            })],
        ),
        Function::of(
            "gen_random_bytes",
            Volatility::Volatile,
            vec![form(&[Int4], ResultType::Is(Bytea), |call| call.blobs(each1(call.int4(0), random)))],
        ),
        Function::udf(
            "convert_from",
            vec![form(&[Bytea, Text], ResultType::Is(Text), |call| {
                call.texts(each2(call.bytes(0), call.text(1), |bytes, name| {
                    utf8(name)?;
                    std::str::from_utf8(bytes).map(|text| Some(text.to_string())).map_err(|e| {
                        let bad: Vec<String> = bytes[e.valid_up_to()..].iter().take(2).map(|b| format!("0x{b:02x}")).collect();
                        SqlError::new(
                            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
                            format!("invalid byte sequence for encoding \"UTF8\": {}", bad.join(" ")),
                        )
                    })
                }))
            })],
        ),
        Function::udf(
            "convert_to",
            vec![form(&[Text, Text], ResultType::Is(Bytea), |call| {
                call.blobs(each2(call.text(0), call.text(1), |text, name| {
                    utf8(name)?;
                    Ok(Some(text.as_bytes().to_vec()))
                }))
            })],
        ),
        Function::udf(
            "get_byte",
            vec![form(&[Bytea, Int4], ResultType::Is(Int4), |call| {
                int4s(each2(call.bytes(0), call.int4(1), |bytes, at| Ok(Some(i32::from(bytes[index(at.into(), bytes.len())?])))))
            })],
        ),
        Function::udf("set_byte", vec![form(&[Bytea, Int4, Int4], ResultType::Is(Bytea), set_byte)]),
        Function::udf(
            "get_bit",
            vec![
                form(&[Bytea, Int8], ResultType::Is(Int4), |call| {
                    int4s(each2(call.bytes(0), call.int8(1), |bytes, at| {
                        let at = index(at, bytes.len() * 8)?;
                        Ok(Some(i32::from(bytes[at / 8] >> (at % 8) & 1)))
                    }))
                }),
                bits::get_bit(),
            ],
        ),
        Function::udf("set_bit", vec![form(&[Bytea, Int8, Int4], ResultType::Is(Bytea), set_bit), bits::set_bit()]),
    ]
}

/// Encodes values in the wire protocol's binary format, for functions such as `int4send`.
fn sent(call: &Call, ty: SqlType) -> Result<ArrayRef> {
    let value = &call.arrays[0];
    call.blobs((0..call.rows).map(|row| {
        let mut out = vec![];
        quire_values::write_binary(value, row, ty, &mut out);
        Ok(value.is_valid(row).then_some(out))
    }))
}

/// Computes pgcrypto's `gen_random_bytes`: 1 to 1,024 random bytes.
fn random(length: i32) -> Row<Vec<u8>> {
    let length = usize::try_from(length).ok().filter(|length| (1..=1024).contains(length));
    let length = length.ok_or_else(|| SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Length not in range"))?;
    let mut bytes = vec![0; length];
    quire_kit::random::fill(&mut bytes);
    Ok(Some(bytes))
}

/// Computes pgcrypto's `digest`: hashes the bytes with the algorithm `name`.
fn digest(bytes: &[u8], name: &str) -> std::result::Result<Vec<u8>, SqlError> {
    Ok(match name.to_ascii_lowercase().as_str() {
        "md5" => md5::Md5::digest(bytes).to_vec(),
        "sha1" => sha1::Sha1::digest(bytes).to_vec(),
        "sha224" => sha2::Sha224::digest(bytes).to_vec(),
        "sha256" => sha2::Sha256::digest(bytes).to_vec(),
        "sha384" => sha2::Sha384::digest(bytes).to_vec(),
        "sha512" => sha2::Sha512::digest(bytes).to_vec(),
        _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("Cannot use \"{name}\": No such hash algorithm"))),
    })
}

/// Computes the HMAC (RFC 2104) of the bytes with the hash algorithm `name`.
fn hmac(bytes: &[u8], key: &[u8], name: &str) -> std::result::Result<Vec<u8>, SqlError> {
    let block = if ["sha384", "sha512"].contains(&name.to_ascii_lowercase().as_str()) { 128 } else { 64 };
    let mut key = if key.len() > block { digest(key, name)? } else { key.to_vec() };
    key.resize(block, 0);
    let padded = |pad: u8, rest: &[u8]| digest(&key.iter().map(|byte| byte ^ pad).chain(rest.iter().copied()).collect::<Vec<u8>>(), name);
    padded(0x5c, &padded(0x36, bytes)?)
}

fn set_byte(call: &Call) -> Result<ArrayRef> {
    call.blobs(each3(call.bytes(0), call.int4(1), call.int4(2), |bytes, at, value| {
        let mut out = bytes.to_vec();
        out[index(at.into(), bytes.len())?] = value as u8;
        Ok(Some(out))
    }))
}

fn set_bit(call: &Call) -> Result<ArrayRef> {
    call.blobs(each3(call.bytes(0), call.int8(1), call.int4(2), |bytes, at, new| {
        let at = index(at, bytes.len() * 8)?;
        if !(0..=1).contains(&new) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
        }
        let mut out = bytes.to_vec();
        out[at / 8] = out[at / 8] & !(1 << (at % 8)) | (new as u8) << (at % 8);
        Ok(Some(out))
    }))
}

fn index(at: i64, length: usize) -> std::result::Result<usize, SqlError> {
    usize::try_from(at)
        .ok()
        .filter(|at| *at < length)
        .ok_or_else(|| SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, format!("index {at} out of valid range, 0..{}", length as i64 - 1)))
}

/// Checks that an encoding name means UTF-8. All text is UTF-8, and no conversion is supported.
fn utf8(name: &str) -> std::result::Result<(), SqlError> {
    let plain: String = name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    match plain.as_str() {
        "utf8" | "unicode" => Ok(()),
        _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("conversion between {name} and UTF8 is not supported"))),
    }
}

fn unknown_format(format: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized encoding: \"{format}\""))
}

fn encoded(bytes: &[u8], format: &str) -> std::result::Result<String, SqlError> {
    let name = format.to_ascii_lowercase();
    let most = match name.as_str() {
        "base64" => bytes.len() / 3 * 4 + bytes.len() / 57 + 4,
        "escape" => bytes.iter().map(|b| if matches!(b, 0 | 0x80..) { 4 } else { 1 + usize::from(*b == b'\\') }).sum(),
        _ => bytes.len() * 2,
    };
    if most > VALUE_BYTES_MAX {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "result of encoding conversion is too large"));
    }
    match name.as_str() {
        "hex" => Ok(hex::encode(bytes)),
        "base64" => {
            let plain = STANDARD.encode(bytes);
            let lines: Vec<&str> = plain.as_bytes().chunks(BASE64_LINE).filter_map(|l| std::str::from_utf8(l).ok()).collect();
            Ok(lines.join("\n"))
        }
        "escape" => {
            let mut out = String::new();
            for byte in bytes {
                match byte {
                    0 | 0x80.. => out.push_str(&format!("\\{byte:03o}")),
                    b'\\' => out.push_str("\\\\"),
                    plain => out.push(char::from(*plain)),
                }
            }
            Ok(out)
        }
        _ => Err(unknown_format(format)),
    }
}

fn decoded(text: &str, format: &str) -> std::result::Result<Vec<u8>, SqlError> {
    let blanks = |c: char| !matches!(c, ' ' | '\n' | '\t' | '\r');
    match format.to_ascii_lowercase().as_str() {
        "hex" => {
            let digits: String = text.chars().filter(|c| blanks(*c)).collect();
            if let Some(bad) = digits.chars().find(|c| !c.is_ascii_hexdigit()) {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid hexadecimal digit: \"{bad}\"")));
            }
            hex::decode(digits)
                .map_err(|_| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid hexadecimal data: odd number of digits"))
        }
        "base64" => {
            let plain: String = text.chars().filter(|c| blanks(*c)).collect();
            STANDARD.decode(&plain).map_err(|e| match e {
                base64::DecodeError::InvalidByte(at, _) => {
                    let bad = plain[plain.floor_char_boundary(at)..].chars().next().unwrap_or('=');
                    SqlError::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        format!("invalid symbol \"{bad}\" found while decoding base64 sequence"),
                    )
                }
                _ => SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid base64 end sequence")
                    .with_hint("Input data is missing padding, is truncated, or is otherwise corrupted."),
            })
        }
        "escape" => unescaped(text.as_bytes()),
        _ => Err(unknown_format(format)),
    }
}

fn unescaped(text: &[u8]) -> std::result::Result<Vec<u8>, SqlError> {
    let mut out = Vec::with_capacity(text.len());
    let mut at = 0;
    while at < text.len() {
        let octal = |i: usize, most: u8| text.get(at + i).filter(|b| (b'0'..=most).contains(b)).map(|b| u32::from(b - b'0'));
        match (text[at], text.get(at + 1)) {
            (b'\\', Some(b'\\')) => {
                out.push(b'\\');
                at += 2;
            }
            (b'\\', _) => {
                let digits = octal(1, b'3').zip(octal(2, b'7')).zip(octal(3, b'7'));
                let ((a, b), c) =
                    digits.ok_or_else(|| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea"))?;
                out.push((a * 64 + b * 8 + c) as u8);
                at += 4;
            }
            (byte, _) => {
                out.push(byte);
                at += 1;
            }
        }
    }
    Ok(out)
}
