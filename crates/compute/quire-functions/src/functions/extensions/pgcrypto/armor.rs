//! OpenPGP's ASCII armor (RFC 4880, section 6): header lines, Base64 and a checksum between two marker lines.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc::{CRC_24_OPENPGP, Crc};
use quire_error::{SqlError, sqlstate};

use super::errors::failure;

/// The bytes that one line of Base64 holds in its 76 characters.
const LINE_BYTES: usize = 57;

static CRC_24: Crc<u32> = Crc::<u32>::new(&CRC_24_OPENPGP);

/// The key and the value of an armor's header line.
pub(super) type Header<'t> = (&'t str, &'t str);

fn corrupt_armor() -> SqlError {
    failure("Corrupt ascii-armor")
}

fn checksum(bytes: &[u8]) -> String {
    STANDARD.encode(&CRC_24.checksum(bytes).to_be_bytes()[1..])
}

/// Checks that a key and a value can be written as a header line.
pub(super) fn checked_header<'t>(key: Option<&'t str>, value: Option<&'t str>) -> Result<Header<'t>, SqlError> {
    let checked = |text: Option<&'t str>, part: &str| {
        let text =
            text.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("null value not allowed for header {part}")))?;
        let faults = [
            (!text.is_ascii(), "non-ASCII characters"),
            (part == "key" && text.contains(": "), "\": \""),
            (text.contains('\n'), "newlines"),
        ];
        match faults.into_iter().find(|(has, _)| *has) {
            Some((_, what)) => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("header {part} must not contain {what}"))),
            None => Ok(text),
        }
    };
    Ok((checked(key, "key")?, checked(value, "value")?))
}

pub(super) fn armored(bytes: &[u8], headers: &[Header<'_>]) -> String {
    let mut text = String::from("-----BEGIN PGP MESSAGE-----\n");
    for &(key, value) in headers {
        text.extend([key, ": ", value, "\n"]);
    }
    text.push('\n');
    for line in bytes.chunks(LINE_BYTES) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text + &format!("={}\n-----END PGP MESSAGE-----\n", checksum(bytes))
}

/// Returns the header lines of the first armor in a text, and the lines between these and its end marker.
fn sections(text: &str) -> Result<(impl Iterator<Item = &str>, impl Iterator<Item = &str>), SqlError> {
    let is_marker = |line: &str, start: &str| line.strip_prefix(start).is_some_and(|rest| rest.trim_end().ends_with("-----"));
    let mut lines = text.lines();
    lines.find(|line| is_marker(line, "-----BEGIN")).ok_or_else(corrupt_armor)?;
    let count = lines.clone().position(|line| is_marker(line, "-----END")).ok_or_else(corrupt_armor)?;
    let blank = lines.clone().take(count).position(str::is_empty).ok_or_else(corrupt_armor)?;
    Ok((lines.clone().take(blank), lines.take(count).skip(blank + 1)))
}

pub(super) fn headers(text: &str) -> Result<Vec<Header<'_>>, SqlError> {
    sections(text)?.0.map(|line| line.split_once(": ").ok_or_else(corrupt_armor)).collect()
}

pub(super) fn dearmored(text: &str) -> Result<Vec<u8>, SqlError> {
    let body: String = sections(text)?.1.flat_map(str::split_ascii_whitespace).collect();
    let (data, sum) = body.rsplit_once('=').ok_or_else(corrupt_armor)?;
    STANDARD.decode(data).ok().filter(|bytes| checksum(bytes) == sum).ok_or_else(corrupt_armor)
}
