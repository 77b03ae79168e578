//! An OpenPGP message that is encrypted with a password: a packet for the key, then an encrypted packet around the literal data, which may
//! be compressed.

use std::io::Read;

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder, ZlibDecoder, ZlibEncoder};
use quire_error::SqlError;
use quire_kit::{cancel, random};
use sha1::{Digest, Sha1};

use super::ciphers::Cipher;
use super::errors::{corrupt, failure, illegal_argument};
use super::modes::Mode;
use super::options::{Options, PgpCipher, UNCOMPRESSED, ZIP, ZLIB};
use super::packets::{COMPRESSED, ENCRYPTED, ENCRYPTED_WITH_MDC, LITERAL, MARKER, PASSWORD_KEY, packet, take_packet};
use super::passphrase::{derived_key, new_specifier};
use crate::functions::base::result_limits::requested;

const KEY_PACKET_VERSION: u8 = 4;
const DATA_PACKET_VERSION: u8 = 1;
/// The tag and length of the packet with the modification detection code, which is a SHA-1 hash of all before it.
const MDC_HEADER: [u8; 2] = [0xD3, 20];
/// How many bytes are compressed or decompressed between two checks of the memory.
const STEP_BYTES: u64 = 1 << 20;

/// Whether a message's data is a text or bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Text,
    Bytes,
}

/// A callback that fails if so many bytes do not fit into the memory.
type Fits<'f> = &'f dyn Fn(usize) -> Result<(), SqlError>;

pub(super) fn encrypt(data: &[u8], content: Content, password: &[u8], options: &Options) -> Result<Vec<u8>, SqlError> {
    if password.is_empty() {
        return Err(illegal_argument());
    }
    let (mut message, key) = new_key(password, options)?;
    let cipher = options.cipher.algorithm.with_key(&key);
    // A random block stands in for an IV. Its last two bytes are repeated, by which a reader recognizes a wrong key.
    let size = cipher.block_bytes();
    let mut body = vec![0u8; size];
    random::fill(&mut body);
    body.extend_from_within(size - 2..);
    body.extend(compressed(literal(data, content, options), options)?);
    if options.has_mdc {
        body.extend(MDC_HEADER);
        let hash = Sha1::digest(&body);
        body.extend_from_slice(&hash);
        Mode::Cfb.encrypt(cipher.as_ref(), &[], &mut body);
        message.extend(packet(ENCRYPTED_WITH_MDC, &[&[DATA_PACKET_VERSION], &body]));
    } else {
        let (prefix, rest) = body.split_at_mut(size + 2);
        Mode::Cfb.encrypt(cipher.as_ref(), &[], prefix);
        Mode::Cfb.encrypt(cipher.as_ref(), &prefix[2..], rest);
        message.extend(packet(ENCRYPTED, &[&body]));
    }
    Ok(message)
}

/// Returns the packet for a new key, and the key with which the data is to be encrypted.
fn new_key(password: &[u8], options: &Options) -> Result<(Vec<u8>, Vec<u8>), SqlError> {
    // The default count bytes stand for 65,536 to 253,952 hashed bytes.
    let count = options.s2k_count.unwrap_or_else(|| 96 + random::below(32) as u8);
    let specifier = new_specifier(options.s2k_mode, options.s2k_digest, count);
    let outer = options.s2k_cipher.filter(|_| options.has_session_key).unwrap_or(options.cipher);
    let (mut key, _) = derived_key(&specifier, password, outer.key_bytes)?;
    let mut wrapped: Vec<u8> = vec![];
    if options.has_session_key {
        let cipher = outer.algorithm.with_key(&key);
        key = vec![0; options.cipher.key_bytes];
        random::fill(&mut key);
        wrapped.push(options.cipher.number);
        wrapped.extend_from_slice(&key);
        Mode::Cfb.encrypt(cipher.as_ref(), &[], &mut wrapped);
    }
    Ok((packet(PASSWORD_KEY, &[&[KEY_PACKET_VERSION, outer.number], &specifier, &wrapped]), key))
}

/// Returns the literal packet for some data: its format, an empty file name, the current time and the data.
fn literal(data: &[u8], content: Content, options: &Options) -> Vec<u8> {
    let format = match content {
        Content::Bytes => b'b',
        Content::Text if options.is_unicode => b'u',
        Content::Text => b't',
    };
    let converts = content == Content::Text && options.converts_crlf;
    let converted = converts.then(|| data.split(|byte| *byte == b'\n').collect::<Vec<_>>().join(&b"\r\n"[..]));
    let time = (quire_kit::clock::wall().as_secs() as u32).to_be_bytes();
    packet(LITERAL, &[&[format, 0], &time, converted.as_deref().unwrap_or(data)])
}

fn unsupported_compression() -> SqlError {
    failure("Unsupported compression algorithm")
}

fn compressed(literal: Vec<u8>, options: &Options) -> Result<Vec<u8>, SqlError> {
    if options.compression == UNCOMPRESSED || options.compression_level == 0 {
        return Ok(literal);
    }
    let level = Compression::new(options.compression_level.into());
    let bytes = match options.compression {
        ZIP => drained(&mut DeflateEncoder::new(literal.as_slice(), level), &|_| Ok(()))?,
        ZLIB => drained(&mut ZlibEncoder::new(literal.as_slice(), level), &|_| Ok(()))?,
        _ => return Err(unsupported_compression()),
    };
    Ok(packet(COMPRESSED, &[&[options.compression], &bytes]))
}

/// Reads a stream to its end in steps, so that a small input cannot expand beyond the limits of a value and of the memory.
fn drained(stream: &mut dyn Read, fits: Fits<'_>) -> Result<Vec<u8>, SqlError> {
    let mut bytes = vec![];
    while Read::take(&mut *stream, STEP_BYTES).read_to_end(&mut bytes).map_err(|_| corrupt())? > 0 {
        cancel::checkpoint();
        // The literal data is copied out of these bytes.
        fits(2 * requested(Some(bytes.len()))?)?;
    }
    Ok(bytes)
}

pub(super) fn decrypt(
    mut message: &[u8],
    content: Content,
    password: &[u8],
    options: &Options,
    fits: Fits<'_>,
) -> Result<Vec<u8>, SqlError> {
    if password.is_empty() {
        return Err(illegal_argument());
    }
    let (mut cipher, mut plain): (Option<Box<dyn Cipher>>, Option<Vec<u8>>) = (None, None);
    while !message.is_empty() {
        let (tag, body) = take_packet(&mut message)?;
        match (tag, cipher.as_deref()) {
            (MARKER, _) | (PASSWORD_KEY, Some(_)) => {}
            (PASSWORD_KEY, None) => cipher = Some(read_key(&body, password)?),
            (ENCRYPTED, Some(cipher)) if plain.is_none() => plain = Some(opened_without_mdc(cipher, body)?),
            (ENCRYPTED_WITH_MDC, Some(cipher)) if plain.is_none() => plain = Some(opened(cipher, body)?),
            _ => return Err(corrupt()),
        }
    }
    let (format, mut data) = literal_data(&plain.ok_or_else(corrupt)?, fits)?;
    if content == Content::Text && !matches!(format, b't' | b'u') {
        return Err(failure("Not text data"));
    }
    if content == Content::Text && options.converts_crlf {
        data = (0..data.len()).filter(|at| !data[*at..].starts_with(b"\r\n")).map(|at| data[at]).collect();
    }
    Ok(data)
}

/// Returns the cipher for a message's data, from the body of its packet for the key.
fn read_key(body: &[u8], password: &[u8]) -> Result<Box<dyn Cipher>, SqlError> {
    let [KEY_PACKET_VERSION, number, specifier @ ..] = body else { return Err(corrupt()) };
    let outer = PgpCipher::numbered(*number).ok_or_else(|| failure("Unsupported cipher algorithm"))?;
    let (key, wrapped) = derived_key(specifier, password, outer.key_bytes)?;
    let (cipher, mut wrapped) = (outer.algorithm.with_key(&key), wrapped.to_vec());
    Mode::Cfb.decrypt(cipher.as_ref(), &[], &mut wrapped);
    let Some((number, key)) = wrapped.split_first() else { return Ok(cipher) };
    let inner = PgpCipher::numbered(*number).filter(|inner| inner.key_bytes == key.len()).ok_or_else(corrupt)?;
    Ok(inner.algorithm.with_key(key))
}

/// Decrypts the body of a packet with a modification detection code, checks that code, and returns the packets within.
fn opened(cipher: &dyn Cipher, mut body: Vec<u8>) -> Result<Vec<u8>, SqlError> {
    let [DATA_PACKET_VERSION, data @ ..] = body.as_mut_slice() else { return Err(corrupt()) };
    Mode::Cfb.decrypt(cipher, &[], data);
    let (hashed, hash) = data.split_last_chunk::<20>().ok_or_else(corrupt)?;
    let difference: u8 = Sha1::digest(hashed).iter().zip(hash).fold(0, |difference, (one, other)| difference | (one ^ other));
    let packets = hashed.strip_suffix(&MDC_HEADER).and_then(|rest| rest.get(cipher.block_bytes() + 2..));
    packets.filter(|_| difference == 0).map(<[u8]>::to_vec).ok_or_else(corrupt)
}

/// Decrypts the body of a packet of the older kind, whose feedback starts anew after the random prefix, and returns the packets within.
fn opened_without_mdc(cipher: &dyn Cipher, mut body: Vec<u8>) -> Result<Vec<u8>, SqlError> {
    let size = cipher.block_bytes();
    let (prefix, packets) = body.split_at_mut_checked(size + 2).ok_or_else(corrupt)?;
    Mode::Cfb.decrypt(cipher, &prefix[2..], packets);
    Mode::Cfb.decrypt(cipher, &[], prefix);
    if prefix[size - 2..size] == prefix[size..] { Ok(packets.to_vec()) } else { Err(corrupt()) }
}

/// Returns the format and the data of the one literal packet, which may be compressed once.
fn literal_data(packets: &[u8], fits: Fits<'_>) -> Result<(u8, Vec<u8>), SqlError> {
    let (mut tag, mut body) = only_packet(packets)?;
    if tag == COMPRESSED {
        let inner = match body.as_slice() {
            [UNCOMPRESSED, rest @ ..] => rest.to_vec(),
            [ZIP, rest @ ..] => drained(&mut DeflateDecoder::new(rest), fits)?,
            [ZLIB, rest @ ..] => drained(&mut ZlibDecoder::new(rest), fits)?,
            _ => return Err(unsupported_compression()),
        };
        (tag, body) = only_packet(&inner)?;
    }
    let (LITERAL, &[format, name_length, ..]) = (tag, body.as_slice()) else { return Err(corrupt()) };
    // The format, the name with its length, and four bytes of time precede the data.
    let start = 2 + usize::from(name_length) + 4;
    if body.len() < start {
        return Err(corrupt());
    }
    body.drain(..start);
    Ok((format, body))
}

fn only_packet(mut packets: &[u8]) -> Result<(u8, Vec<u8>), SqlError> {
    let first = take_packet(&mut packets)?;
    if packets.is_empty() { Ok(first) } else { Err(corrupt()) }
}
