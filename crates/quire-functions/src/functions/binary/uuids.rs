//! UUIDs: `gen_random_uuid`, and the functions of uuid-ossp.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use md5::{Digest, Md5};
use quire_error::{SqlError, sqlstate};
use sha1::Sha1;
use uuid::{Builder, Bytes, Uuid};

use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each2, form};

/// From the first day of the Gregorian calendar to 1970, in steps of 100 ns.
const STEPS_TO_1970: u64 = 0x01B2_1DD2_1381_4000;

type Run = fn(&Call) -> Result<ArrayRef>;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let function = |name, volatility, run: Run| Function::of(name, volatility, vec![form(&[], ResultType::Is(Kind::Uuid), run)]);
    let named = |name, run: Run| Function::udf(name, vec![form(&[Kind::Uuid, Kind::Text], ResultType::Is(Kind::Uuid), run)]);
    vec![
        function("gen_random_uuid", Volatility::Volatile, |call| each(call, random)),
        function("uuid_generate_v4", Volatility::Volatile, |call| each(call, random)),
        function("uuid_generate_v1", Volatility::Volatile, |call| each(call, of_now)),
        function("uuid_generate_v1mc", Volatility::Volatile, |call| each(call, of_now)),
        named("uuid_generate_v3", |call| in_space(call, |bytes| Builder::from_md5_bytes(start(&Md5::digest(bytes))))),
        named("uuid_generate_v5", |call| in_space(call, |bytes| Builder::from_sha1_bytes(start(&Sha1::digest(bytes))))),
        function("uuid_nil", Volatility::Immutable, |call| each(call, Uuid::nil)),
        function("uuid_ns_dns", Volatility::Immutable, |call| each(call, || Uuid::NAMESPACE_DNS)),
        function("uuid_ns_url", Volatility::Immutable, |call| each(call, || Uuid::NAMESPACE_URL)),
        function("uuid_ns_oid", Volatility::Immutable, |call| each(call, || Uuid::NAMESPACE_OID)),
        function("uuid_ns_x500", Volatility::Immutable, |call| each(call, || Uuid::NAMESPACE_X500)),
    ]
}

fn each(call: &Call, uuid: fn() -> Uuid) -> Result<ArrayRef> {
    call.texts((0..call.rows).map(|_| Ok(Some(uuid().hyphenated().to_string()))))
}

pub(crate) fn random() -> Uuid {
    Builder::from_random_bytes(quire_kit::random::u128().to_be_bytes()).into_uuid()
}

/// Generates a version 1 (time-based) UUID. Its node id is random and marked as such, not the machine's MAC address.
fn of_now() -> Uuid {
    let since_1970 = quire_kit::clock::wall().as_nanos() / 100;
    let [a, b, c, d, e, f, low, high] = quire_kit::random::u64().to_be_bytes();
    let maker = [a | 1, b, c, d, e, f];
    Builder::from_gregorian_timestamp(STEPS_TO_1970 + since_1970 as u64, u16::from_be_bytes([high, low]), &maker).into_uuid()
}

/// Generates name-based UUIDs, by hashing a namespace UUID and a name.
fn in_space(call: &Call, hashed: fn(&[u8]) -> Builder) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |space, name| {
        let space = Uuid::try_parse(space)
            .map_err(|e| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type uuid: {e}")))?;
        Ok(Some(hashed(&[space.as_bytes(), name.as_bytes()].concat()).into_uuid().hyphenated().to_string()))
    }))
}

fn start(hash: &[u8]) -> Bytes {
    let mut bytes = Bytes::default();
    bytes.copy_from_slice(&hash[..size_of::<Bytes>()]);
    bytes
}
