//! Unicode: normal forms, and letters without their accents.

use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel::with_checkpoints;
use quire_values::without_accents;
use unicode_normalization::UnicodeNormalization;

use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::overloads::{Function, Kind, ResultType, costly, each1, each2};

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
