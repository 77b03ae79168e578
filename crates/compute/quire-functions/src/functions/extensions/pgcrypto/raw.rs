//! `encrypt` and `decrypt`: a block cipher over bare data, by a method such as `aes-cbc/pad:pkcs`.

use quire_error::{SqlError, sqlstate};

use super::ciphers::Algorithm;
use super::errors::failure;
use super::modes::Mode;

/// The arguments of one call of a raw cipher.
pub(super) struct Request<'a> {
    /// The name of the SQL function, for errors.
    pub(super) function: &'a str,
    pub(super) data: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) iv: &'a [u8],
    pub(super) method: &'a str,
}

struct Method {
    algorithm: Algorithm,
    mode: Mode,
    /// Whether the data is filled up to whole blocks, by PKCS #7.
    is_padded: bool,
}

impl Method {
    fn parse(written: &str) -> Result<Method, SqlError> {
        let refused = |why: &str| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("Cannot use \"{written}\": {why}"));
        let unknown = || refused("No such cipher algorithm");
        let lower = written.to_ascii_lowercase();
        let mut parts = lower.split('/');
        let (name, mut padding) = (parts.next().unwrap_or_default(), "pkcs");
        for option in parts.filter(|option| !option.is_empty()) {
            match option.split_once(':') {
                Some(("pad", value)) => padding = value,
                Some(_) => return Err(refused("Unknown option")),
                None => return Err(refused("Badly formatted type")),
            }
        }
        let (algorithm, mode) = name.split_once('-').unwrap_or((name, "cbc"));
        let algorithm = match algorithm {
            "aes" | "rijndael" => Algorithm::Aes,
            "bf" | "blowfish" => Algorithm::Blowfish,
            "cast5" => Algorithm::Cast5,
            "des" => Algorithm::Des,
            "3des" | "des3" => Algorithm::TripleDes,
            _ => return Err(unknown()),
        };
        let mode = match mode {
            "cbc" => Mode::Cbc,
            "ecb" => Mode::Ecb,
            "cfb" if matches!(algorithm, Algorithm::Aes | Algorithm::Blowfish) => Mode::Cfb,
            _ => return Err(unknown()),
        };
        match padding {
            "pkcs" | "none" => Ok(Method { algorithm, mode, is_padded: padding == "pkcs" }),
            _ => Err(unknown()),
        }
    }
}

pub(super) fn encrypt(request: &Request<'_>) -> Result<Vec<u8>, SqlError> {
    let method = Method::parse(request.method)?;
    let (cipher, mut data) = (method.algorithm.with_key(request.key), request.data.to_vec());
    if method.mode == Mode::Cfb {
        Mode::Cfb.encrypt(cipher.as_ref(), request.iv, &mut data);
        return Ok(data);
    }
    let size = cipher.block_bytes();
    let lacking = size - data.len() % size;
    if method.is_padded {
        data.resize(data.len() + lacking, lacking as u8);
    } else if lacking != size {
        return Err(failure(format!("{} error: Encryption failed", request.function)));
    }
    method.mode.encrypt(cipher.as_ref(), request.iv, &mut data);
    Ok(data)
}

pub(super) fn decrypt(request: &Request<'_>) -> Result<Vec<u8>, SqlError> {
    let method = Method::parse(request.method)?;
    let (cipher, mut data) = (method.algorithm.with_key(request.key), request.data.to_vec());
    if method.mode == Mode::Cfb {
        Mode::Cfb.decrypt(cipher.as_ref(), request.iv, &mut data);
        return Ok(data);
    }
    let (size, failed) = (cipher.block_bytes(), || failure(format!("{} error: Decryption failed", request.function)));
    if !data.len().is_multiple_of(size) {
        return Err(failed());
    }
    method.mode.decrypt(cipher.as_ref(), request.iv, &mut data);
    if method.is_padded {
        let added = data.last().map_or(0, |last| usize::from(*last));
        if !(1..=size).contains(&added) || data[data.len() - added..].iter().any(|byte| usize::from(*byte) != added) {
            return Err(failed());
        }
        data.truncate(data.len() - added);
    }
    Ok(data)
}
