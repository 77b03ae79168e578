//! The framing of OpenPGP's packets (RFC 4880, section 4): a tag, a length and a body.

use quire_error::SqlError;

use super::errors::corrupt;

pub(super) const PASSWORD_KEY: u8 = 3;
pub(super) const COMPRESSED: u8 = 8;
pub(super) const ENCRYPTED: u8 = 9;
pub(super) const MARKER: u8 = 10;
pub(super) const LITERAL: u8 = 11;
pub(super) const ENCRYPTED_WITH_MDC: u8 = 18;

/// Returns a packet whose body consists of these parts. A value's size is far below the 4 GiB that a length can say.
pub(super) fn packet(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = vec![0xC0 | tag];
    match length {
        0..192 => out.push(length as u8),
        192..8384 => out.extend((length as u16 - 192 + (192 << 8)).to_be_bytes()),
        _ => out.extend([255].into_iter().chain((length as u32).to_be_bytes())),
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

/// Takes the first packet off the input, and returns its tag and its body.
pub(super) fn take_packet(input: &mut &[u8]) -> Result<(u8, Vec<u8>), SqlError> {
    let first = take(input, 1)?[0];
    match first >> 6 {
        0b10 => {
            let length = if first & 3 == 3 { input.len() } else { take_number(input, 1 << (first & 3))? };
            Ok(((first >> 2) & 15, take(input, length)?.to_vec()))
        }
        0b11 => Ok((first & 63, take_parts(input)?)),
        _ => Err(corrupt()),
    }
}

/// Takes the body of a packet in the new format, which may come in several parts, each with its length.
fn take_parts(input: &mut &[u8]) -> Result<Vec<u8>, SqlError> {
    let mut body = vec![];
    loop {
        let (length, is_last) = match take_number(input, 1)? {
            short @ 0..192 => (short, true),
            high @ 192..224 => (((high - 192) << 8) + take_number(input, 1)? + 192, true),
            255 => (take_number(input, 4)?, true),
            power => (1 << (power & 31), false),
        };
        body.extend_from_slice(take(input, length)?);
        if is_last {
            return Ok(body);
        }
    }
}

fn take<'b>(input: &mut &'b [u8], length: usize) -> Result<&'b [u8], SqlError> {
    let (taken, rest) = input.split_at_checked(length).ok_or_else(corrupt)?;
    *input = rest;
    Ok(taken)
}

fn take_number(input: &mut &[u8], length: usize) -> Result<usize, SqlError> {
    Ok(take(input, length)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
}
