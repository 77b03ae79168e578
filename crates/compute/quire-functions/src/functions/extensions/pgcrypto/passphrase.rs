//! Derives a key from a password: OpenPGP's string-to-key specifiers (RFC 4880, section 3.7).

use md5::{Digest, Md5};
use quire_error::SqlError;
use quire_kit::cancel::checkpoint;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};

use super::errors::{corrupt, failure};

/// The hash algorithms of OpenPGP: each one's name in the option `s2k-digest-algo`, its number, and its [`repeated_hash`].
pub(super) const DIGESTS: [(&str, u8, fn(usize, &[u8], usize) -> Vec<u8>); 5] = [
    ("md5", 1, repeated_hash::<Md5>),
    ("sha1", 2, repeated_hash::<Sha1>),
    ("sha256", 8, repeated_hash::<Sha256>),
    ("sha384", 9, repeated_hash::<Sha384>),
    ("sha512", 10, repeated_hash::<Sha512>),
];

pub(super) const SIMPLE: u8 = 0;
pub(super) const SALTED: u8 = 1;
pub(super) const ITERATED: u8 = 3;

const SALT_BYTES: usize = 8;
/// About how many bytes are hashed between two checks for a cancel.
const STEP_BYTES: usize = 4096;

pub(super) fn unsupported_digest() -> SqlError {
    failure("Unsupported digest algorithm")
}

/// Returns the number of bytes to hash that a specifier's count byte stands for.
pub(super) fn decoded_count(coded: u8) -> usize {
    (16 + usize::from(coded & 15)) << ((coded >> 4) + 6)
}

/// Writes a new specifier with a random salt.
pub(super) fn new_specifier(mode: u8, digest: u8, coded_count: u8) -> Vec<u8> {
    let mut specifier = vec![mode, digest];
    if mode != SIMPLE {
        specifier.extend(quire_kit::random::u64().to_be_bytes());
    }
    if mode == ITERATED {
        specifier.push(coded_count);
    }
    specifier
}

/// Derives a key of `length` bytes by the specifier with which `bytes` begin. Also returns the bytes that follow the specifier.
pub(super) fn derived_key<'b>(bytes: &'b [u8], password: &[u8], length: usize) -> Result<(Vec<u8>, &'b [u8]), SqlError> {
    let (&[mode, digest], rest) = bytes.split_first_chunk::<2>().ok_or_else(corrupt)?;
    if !matches!(mode, SIMPLE | SALTED | ITERATED) {
        return Err(failure("Bad S2K mode"));
    }
    let (salt, rest) = rest.split_at_checked(if mode == SIMPLE { 0 } else { SALT_BYTES }).ok_or_else(corrupt)?;
    let (count, rest) = rest.split_at_checked(usize::from(mode == ITERATED)).ok_or_else(corrupt)?;
    let (_, _, hash) = DIGESTS.into_iter().find(|(_, number, _)| *number == digest).ok_or_else(unsupported_digest)?;
    let unit = [salt, password].concat();
    let total = count.first().map_or(0, |coded| decoded_count(*coded)).max(unit.len());
    Ok(((0..length).flat_map(|zeros| hash(zeros, &unit, total)).take(length).collect(), rest))
}

/// Hashes some zero bytes, and then repetitions of `unit` up to `total` bytes.
fn repeated_hash<D: Digest>(zeros: usize, unit: &[u8], total: usize) -> Vec<u8> {
    let mut hasher = D::new();
    hasher.update(vec![0u8; zeros]);
    let (step, mut left) = (unit.repeat(STEP_BYTES.div_ceil(unit.len().max(1))), total);
    while left > 0 {
        checkpoint();
        let length = left.min(step.len());
        hasher.update(&step[..length]);
        left -= length;
    }
    hasher.finalize().to_vec()
}
