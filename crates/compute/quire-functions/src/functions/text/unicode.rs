//! Unicode: normal forms, and letters without their accents.

use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel::with_checkpoints;
use quire_values::without_accents;
use unicode_normalization::char::is_public_assigned;
use unicode_normalization::{UNICODE_VERSION, UnicodeNormalization};

use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::overloads::{Function, Kind, ResultType, costly, each1, each2, form};

use Kind::{Bool, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "normalize",
            vec![
                costly(&[Text], ResultType::Is(Text), |call| call.texts(each1(call.text(0), |text| normalized(text, "NFC").map(Some)))),
                costly(&[Text, Text], ResultType::Is(Text), |call| {
                    call.texts(each2(call.text(0), call.text(1), |text, name| normalized(text, name).map(Some)))
                }),
            ],
        ),
        Function::udf(
            "unicode_version",
            vec![form(&[], ResultType::Is(Text), |call| {
                call.texts((0..call.rows).map(|_| Ok(Some(format!("{}.{}", UNICODE_VERSION.0, UNICODE_VERSION.1)))))
            })],
        ),
        Function::udf(
            "unicode_assigned",
            vec![form(&[Text], ResultType::Is(Bool), |call| {
                bools(each1(call.text(0), |text| Ok(Some(with_checkpoints(text.chars()).all(is_assigned)))))
            })],
        ),
        Function::udf(
            "is_normalized",
            vec![costly(&[Text, Text], ResultType::Is(Bool), |call| {
                bools(each2(call.text(0), call.text(1), |text, name| normalized(text, name).map(|normal| Some(normal == text))))
            })],
        ),
        Function::udf("unaccent", vec![costly(&[Text], ResultType::Is(Text), |call| call.texts(each1(call.text(0), unaccent)))]),
    ]
}

fn normalized(text: &str, form: &str) -> Result<String, SqlError> {
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => with_checkpoints(text.nfc()).collect(),
        "NFD" => with_checkpoints(text.nfd()).collect(),
        "NFKC" => with_checkpoints(text.nfkc()).collect(),
        "NFKD" => with_checkpoints(text.nfkd()).collect(),
        _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid normalization form: {form}"))),
    })
}

fn unaccent(text: &str) -> Row<String> {
    Ok(Some(without_accents(text)))
}

/// Whether Unicode has assigned a code point, be it only for private use.
fn is_assigned(c: char) -> bool {
    is_public_assigned(c) || matches!(c, '\u{E000}'..='\u{F8FF}' | '\u{F0000}'..='\u{FFFFD}' | '\u{100000}'..='\u{10FFFD}')
}
