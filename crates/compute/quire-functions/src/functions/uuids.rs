//! UUIDs: `gen_random_uuid`, `uuidv7`, the fields of a UUID, and the functions of uuid-ossp.

use std::borrow::Cow;
use std::sync::atomic::{AtomicI64, Ordering};

use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use md5::{Digest, Md5};
use quire_error::{SqlError, sqlstate};
use quire_values::datetime::Offsets;
use quire_values::map_elements;
use sha1::Sha1;
use uuid::{Builder, Bytes, Uuid, Variant};

use crate::functions::base::array_arguments::list_of;
use crate::functions::base::column_builders::{Row, int2s, timestamptzs};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};
use crate::functions::datetime::calendar::add_interval_in;

/// From the first day of the Gregorian calendar to 1970, in steps of 100 ns.
const STEPS_TO_1970: u64 = 0x01B2_1DD2_1381_4000;

/// The ticks of a millisecond in a version 7 UUID, which has them in the 12 bits after its version.
const TICKS_PER_MS: i128 = 1 << 12;
/// The first tick that the 48 bits of milliseconds in a version 7 UUID cannot hold.
const TICKS_END: i128 = TICKS_PER_MS << 48;

type Run = fn(&Call) -> Result<ArrayRef>;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let function = |name, volatility, run: Run| Function::of(name, volatility, vec![form(&[], ResultType::Is(Kind::Uuid), run)]);
    let named = |name, run: Run| Function::udf(name, vec![form(&[Kind::Uuid, Kind::Text], ResultType::Is(Kind::Uuid), run)]);
    vec![
        function("gen_random_uuid", Volatility::Volatile, |call| each(call, random)),
        function("uuid_generate_v4", Volatility::Volatile, |call| each(call, random)),
        function("uuidv4", Volatility::Volatile, |call| each(call, random)),
        Function::of(
            "uuidv7",
            Volatility::Volatile,
            vec![
                form(&[], ResultType::Is(Kind::Uuid), |call| each(call, || of_tick(next_tick()))),
                form(&[Kind::Interval], ResultType::Is(Kind::Uuid), shifted),
            ],
        ),
        Function::udf(
            "uuid_extract_version",
            vec![form(&[Kind::Uuid], ResultType::Is(Kind::Int2), |call| {
                int2s(each1(call.text(0), |text| Ok(standard(text)?.map(|uuid| uuid.get_version_num() as i16))))
            })],
        ),
        Function::udf(
            "uuid_extract_timestamp",
            vec![form(&[Kind::Uuid], ResultType::Is(Kind::Timestamptz), |call| {
                timestamptzs(each1(call.text(0), |text| Ok(standard(text)?.and_then(micros_of))))
            })],
        ),
        Function::udf(
            "quire_uuid_text",
            vec![
                form(&[Kind::Text], ResultType::Is(Kind::Text), |call| call.texts(each1(call.text(0), |text| Ok(Some(canonical(text)))))),
                form(&[Kind::Array], ResultType::List(Kind::Text), canonical_items),
            ],
        ),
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

/// Returns the current time in ticks since 1970. Each call in this process returns a later tick, so that its version 7 UUIDs ascend.
fn next_tick() -> i128 {
    static LAST: AtomicI64 = AtomicI64::new(0);
    let now = (quire_kit::clock::wall().as_nanos() as i128 * TICKS_PER_MS / 1_000_000) as i64;
    LAST.fetch_max(now, Ordering::Relaxed);
    LAST.fetch_add(1, Ordering::Relaxed).into()
}

/// Generates a version 7 UUID for a tick below [`TICKS_END`], by method 3 of RFC 9562, section 6.2.
fn of_tick(tick: i128) -> Uuid {
    let (millis, fraction) = ((tick / TICKS_PER_MS) as u64, (tick % TICKS_PER_MS) as u64);
    let variant_and_random = (0b10 << 62) | (quire_kit::random::u64() >> 2);
    Uuid::from_u64_pair((millis << 16) | (7 << 12) | fraction, variant_and_random)
}

/// Generates version 7 UUIDs for the current time plus an interval.
fn shifted(call: &Call) -> Result<ArrayRef> {
    let mut zone = Offsets::of(call.zone);
    call.texts(call.strict(|row| {
        let tick = next_tick();
        let micros = (tick * 1000 / TICKS_PER_MS) as i64;
        let shift = i128::from(add_interval_in(micros, call.interval(0).value(row), &mut zone)?) - i128::from(micros);
        let tick = tick + shift * TICKS_PER_MS / 1000;
        if !(0..TICKS_END).contains(&tick) {
            return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range for UUID version 7")
                .with_detail("UUID version 7 supports timestamps from 1970-01-01 to approximately year 10889."));
        }
        Ok(Some(of_tick(tick).hyphenated().to_string()))
    }))
}

/// Returns the canonical spelling of a text that is a UUID, and any other text as it is.
fn canonical(text: &str) -> Cow<'_, str> {
    let is_canonical_or_none = text.len() == 36 && [8, 13, 18, 23].iter().all(|at| text.as_bytes()[*at] == b'-');
    if is_canonical_or_none && !text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Cow::Borrowed(text);
    }
    let bare = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    // A hyphen may follow any group of four digits.
    let is_run = |run: &str| !run.is_empty() && run.len().is_multiple_of(4) && run.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !bare.split('-').all(is_run) {
        return Cow::Borrowed(text);
    }
    Uuid::try_parse(&bare.replace('-', "")).map_or(Cow::Borrowed(text), |uuid| Cow::Owned(uuid.hyphenated().to_string()))
}

fn canonical_items(call: &Call) -> Result<ArrayRef> {
    let lists = cast(&call.arrays[0], &list_of(DataType::Utf8View))?;
    map_elements(lists.as_list::<i32>(), &|items| call.texts(each1(items.as_string_view(), |text| Ok(Some(canonical(text))))))
}

fn parsed(text: &str) -> Result<Uuid, SqlError> {
    Uuid::try_parse(text)
        .map_err(|e| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type uuid: {e}")))
}

/// Parses a UUID; `None` unless it has the variant of RFC 9562, the only one with a version.
fn standard(text: &str) -> Row<Uuid> {
    Ok(Some(parsed(text)?).filter(|uuid| uuid.get_variant() == Variant::RFC4122))
}

/// Returns the time in a UUID of version 1 or 7, in microseconds since 1970.
fn micros_of(uuid: Uuid) -> Option<i64> {
    let (low, middle, high, _) = uuid.as_fields();
    let (low, middle, high) = (i64::from(low), i64::from(middle), i64::from(high & 0xFFF));
    match uuid.get_version_num() {
        1 => Some(((high << 48) | (middle << 32) | low) / 10 - STEPS_TO_1970 as i64 / 10),
        7 => Some(((low << 16) | middle) * 1000),
        _ => None,
    }
}

/// Generates name-based UUIDs, by hashing a namespace UUID and a name.
fn in_space(call: &Call, hashed: fn(&[u8]) -> Builder) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |space, name| {
        let space = parsed(space)?;
        Ok(Some(hashed(&[space.as_bytes(), name.as_bytes()].concat()).into_uuid().hyphenated().to_string()))
    }))
}

fn start(hash: &[u8]) -> Bytes {
    let mut bytes = Bytes::default();
    bytes.copy_from_slice(&hash[..size_of::<Bytes>()]);
    bytes
}
