//! pgcrypto's encryption with a shared key: raw block ciphers, OpenPGP messages (RFC 4880) and their ASCII armor.
//!
//! The ciphers, modes, hashes and compression are libraries'. The framing is here, because the libraries of OpenPGP bring all of its
//! public keys.

mod armor;
mod ciphers;
mod errors;
mod message;
mod modes;
mod options;
mod packets;
mod passphrase;
mod raw;

use arrow::array::{ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::Arrays;

use self::armor::Header;
use self::message::Content;
use self::options::Options;
use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Array, Bytea, Text};
use crate::functions::base::overloads::{Function, ResultType, each1, form, variadic};

const BYTES: ResultType = ResultType::Is(Bytea);
const TEXT: ResultType = ResultType::Is(Text);

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("encrypt", vec![form(&[Bytea, Bytea, Text], BYTES, |call| with_raw_cipher(call, raw::encrypt))]),
        Function::udf("decrypt", vec![form(&[Bytea, Bytea, Text], BYTES, |call| with_raw_cipher(call, raw::decrypt))]),
        Function::udf("encrypt_iv", vec![form(&[Bytea, Bytea, Bytea, Text], BYTES, |call| with_raw_cipher(call, raw::encrypt))]),
        Function::udf("decrypt_iv", vec![form(&[Bytea, Bytea, Bytea, Text], BYTES, |call| with_raw_cipher(call, raw::decrypt))]),
        Function::of("pgp_sym_encrypt", Volatility::Volatile, vec![variadic(&[Text, Text, Text], BYTES, encrypt_texts)]),
        Function::of("pgp_sym_encrypt_bytea", Volatility::Volatile, vec![variadic(&[Bytea, Text, Text], BYTES, encrypt_bytes)]),
        Function::udf("pgp_sym_decrypt", vec![variadic(&[Bytea, Text, Text], TEXT, decrypt_texts)]),
        Function::udf("pgp_sym_decrypt_bytea", vec![variadic(&[Bytea, Text, Text], BYTES, decrypt_bytes)]),
        Function::udf(
            "armor",
            vec![
                form(&[Bytea], TEXT, |call| call.texts(each1(call.bytes(0), |bytes| Ok(Some(armor::armored(bytes, &[])))))),
                form(&[Bytea, Array, Array], TEXT, armor_with_headers),
            ],
        ),
        Function::udf(
            "dearmor",
            vec![form(&[Text], BYTES, |call| call.blobs(each1(call.text(0), |text| armor::dearmored(text).map(Some))))],
        ),
        Function::udf("quire_armor_keys", vec![form(&[Text], ResultType::List(Text), |call| headers(call, |header| header.0))]),
        Function::udf("quire_armor_values", vec![form(&[Text], ResultType::List(Text), |call| headers(call, |header| header.1))]),
    ]
}

fn with_raw_cipher(call: &Call, run: fn(&raw::Request<'_>) -> Result<Vec<u8>, SqlError>) -> Result<ArrayRef> {
    let has_iv = call.arrays.len() == 4;
    call.blobs(call.strict(|row| {
        let request = raw::Request {
            function: call.returns.name(),
            data: call.bytes(0).value(row),
            key: call.bytes(1).value(row),
            iv: if has_iv { call.bytes(2).value(row) } else { &[] },
            method: call.text(call.arrays.len() - 1).value(row),
        };
        run(&request).map(Some)
    }))
}

fn options_in(call: &Call, row: usize) -> Result<Options, SqlError> {
    Options::parse(if call.arrays.len() > 2 { call.text(2).value(row) } else { "" })
}

fn encrypted(call: &Call, row: usize, data: &[u8], content: Content) -> Result<Option<Vec<u8>>, SqlError> {
    message::encrypt(data, content, call.text(1).value(row).as_bytes(), &options_in(call, row)?).map(Some)
}

fn decrypted(call: &Call, row: usize, content: Content) -> Result<Vec<u8>, SqlError> {
    let password = call.text(1).value(row).as_bytes();
    message::decrypt(call.bytes(0).value(row), content, password, &options_in(call, row)?, &|bytes| call.room.fits(bytes))
}

fn encrypt_texts(call: &Call) -> Result<ArrayRef> {
    call.blobs(call.strict(|row| encrypted(call, row, call.text(0).value(row).as_bytes(), Content::Text)))
}

fn encrypt_bytes(call: &Call) -> Result<ArrayRef> {
    call.blobs(call.strict(|row| encrypted(call, row, call.bytes(0).value(row), Content::Bytes)))
}

fn decrypt_bytes(call: &Call) -> Result<ArrayRef> {
    call.blobs(call.strict(|row| decrypted(call, row, Content::Bytes).map(Some)))
}

fn decrypt_texts(call: &Call) -> Result<ArrayRef> {
    call.texts(call.strict(|row| {
        let text = String::from_utf8(decrypted(call, row, Content::Text)?).map_err(|error| {
            let byte = error.as_bytes()[error.utf8_error().valid_up_to()];
            SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, format!("invalid byte sequence for encoding \"UTF8\": 0x{byte:02x}"))
        })?;
        Ok(Some(quire_values::normalize_text(SqlType::Text, &text)?))
    }))
}

fn armor_with_headers(call: &Call) -> Result<ArrayRef> {
    let texts = |i: usize| -> Result<Arrays> { arrays_of(&arrow::compute::cast(&call.arrays[i], &SqlType::Text.array().arrow())?) };
    let (keys, values) = (texts(1)?, texts(2)?);
    call.texts(call.strict(|row| {
        let (of_keys, of_values) = (keys.shape(row), values.shape(row));
        if of_keys.dimensions().len() > 1 || of_keys.dimensions().len() != of_values.dimensions().len() {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
        }
        if of_keys.items() != of_values.items() {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions"));
        }
        let (keys, values) = (keys.lists.value(row), values.lists.value(row));
        let pairs = keys.as_string_view().iter().zip(values.as_string_view());
        let headers = pairs.map(|(key, value)| armor::checked_header(key, value)).collect::<Result<Vec<_>, SqlError>>()?;
        Ok(Some(armor::armored(call.bytes(0).value(row), &headers)))
    }))
}

fn headers(call: &Call, part: for<'t> fn(&Header<'t>) -> &'t str) -> Result<ArrayRef> {
    call.text_lists(each1(call.text(0), |text| {
        Ok(Some(armor::headers(text)?.iter().map(|header| Some(part(header).to_string())).collect()))
    }))
}
