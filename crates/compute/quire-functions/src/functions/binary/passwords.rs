//! `crypt` and `gen_salt` of pgcrypto, with bcrypt, the one of its algorithms that is still safe.

use base64::Engine as _;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};

use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

const PREFIX: &str = "$2a$";
/// The number of characters of a bcrypt salt, without its prefix and cost.
const SALT_LENGTH: usize = 22;
/// The default bcrypt cost of `gen_salt`. Each step doubles the work.
const COST: i32 = 6;
/// The highest bcrypt cost that is accepted. Higher costs take impractically long, and a running hash cannot be cancelled.
const COST_MAX: u32 = 16;

/// The Base64 variant of bcrypt salts. Excess trailing bits are ignored, as in PostgreSQL.
const BASE_64: GeneralPurpose = GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let salts = vec![
        form(&[Kind::Text], ResultType::Is(Kind::Text), |call| call.texts(each1(call.text(0), |name| new_salt(name, COST).map(Some)))),
        form(&[Kind::Text, Kind::Int4], ResultType::Is(Kind::Text), |call| {
            call.texts(each2(call.text(0), call.int4(1), |name, cost| new_salt(name, cost).map(Some)))
        }),
    ];
    vec![
        Function::of("gen_salt", Volatility::Volatile, salts),
        Function::udf(
            "crypt",
            vec![form(&[Kind::Text, Kind::Text], ResultType::Is(Kind::Text), |call| {
                call.texts(each2(call.text(0), call.text(1), |password, salt| hashed(password, salt).map(Some)))
            })],
        ),
    ]
}

fn not_supported(name: &str) -> SqlError {
    SqlError::unsupported(format!("the algorithm {name} for passwords")).with_hint("Use 'bf'.")
}

fn checked_cost(cost: u32) -> Result<u32, SqlError> {
    match cost {
        4..=COST_MAX => Ok(cost),
        17..=31 => Err(SqlError::unsupported(format!("more than {COST_MAX} rounds of bf"))),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "gen_salt: Incorrect number of rounds")),
    }
}

fn new_salt(name: &str, cost: i32) -> Result<String, SqlError> {
    match name.to_ascii_lowercase().as_str() {
        "bf" => {}
        "md5" | "des" | "xdes" => return Err(not_supported(name)),
        _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "gen_salt: Unknown salt algorithm")),
    }
    let cost = checked_cost(u32::try_from(cost).unwrap_or_default())?;
    let salt = BASE_64.encode(quire_kit::random::u128().to_be_bytes());
    Ok(format!("{PREFIX}{cost:02}${salt}"))
}

fn hashed(password: &str, salt: &str) -> Result<String, SqlError> {
    quire_kit::cancel::checkpoint();
    let invalid = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid salt");
    let Some((cost, rest)) = salt.strip_prefix(PREFIX).and_then(|rest| rest.split_once('$')) else {
        return Err(if salt.is_empty() { invalid() } else { not_supported("of this salt") });
    };
    let cost = checked_cost(cost.parse().map_err(|_| invalid())?)?;
    let bytes = rest.get(..SALT_LENGTH).and_then(|salt| BASE_64.decode(salt).ok()).and_then(|bytes| bytes.try_into().ok());
    let parts = bcrypt::hash_with_salt(password, cost, bytes.ok_or_else(invalid)?).map_err(|_| invalid())?;
    Ok(parts.format_for_version(bcrypt::Version::TwoA))
}
