//! The options of the `pgp_sym_` functions, such as `cipher-algo=aes256, compress-algo=1`.

use quire_error::SqlError;

use super::ciphers::Algorithm;
use super::errors::{failure, illegal_argument};
use super::passphrase::{DIGESTS, ITERATED, SALTED, SIMPLE, decoded_count, unsupported_digest};

/// A cipher of OpenPGP: an algorithm with a length of key.
#[derive(Clone, Copy)]
pub(super) struct PgpCipher {
    name: &'static str,
    /// The number by which a message names the cipher.
    pub(super) number: u8,
    pub(super) algorithm: Algorithm,
    pub(super) key_bytes: usize,
}

const AES_128: PgpCipher = PgpCipher { name: "aes128", number: 7, algorithm: Algorithm::Aes, key_bytes: 16 };
const BLOWFISH: PgpCipher = PgpCipher { name: "bf", number: 4, algorithm: Algorithm::Blowfish, key_bytes: 16 };
const CIPHERS: [PgpCipher; 8] = [
    AES_128,
    PgpCipher { name: "aes", ..AES_128 },
    PgpCipher { name: "aes192", number: 8, algorithm: Algorithm::Aes, key_bytes: 24 },
    PgpCipher { name: "aes256", number: 9, algorithm: Algorithm::Aes, key_bytes: 32 },
    BLOWFISH,
    PgpCipher { name: "blowfish", ..BLOWFISH },
    PgpCipher { name: "3des", number: 2, algorithm: Algorithm::TripleDes, key_bytes: 24 },
    PgpCipher { name: "cast5", number: 3, algorithm: Algorithm::Cast5, key_bytes: 16 },
];

impl PgpCipher {
    pub(super) fn numbered(number: u8) -> Option<PgpCipher> {
        CIPHERS.into_iter().find(|cipher| cipher.number == number)
    }

    fn named(name: &str) -> Result<PgpCipher, SqlError> {
        CIPHERS.into_iter().find(|cipher| cipher.name == name).ok_or_else(|| failure("Unsupported cipher algorithm"))
    }
}

/// The numbers of OpenPGP's compression algorithms.
pub(super) const UNCOMPRESSED: u8 = 0;
pub(super) const ZIP: u8 = 1;
pub(super) const ZLIB: u8 = 2;

/// The options of one call. Decryption uses only `converts_crlf`: the message says the rest.
pub(super) struct Options {
    pub(super) cipher: PgpCipher,
    pub(super) compression: u8,
    pub(super) compression_level: u8,
    pub(super) converts_crlf: bool,
    /// Whether the message gets a modification detection code.
    pub(super) has_mdc: bool,
    /// Whether the data is encrypted with a random key, which is in turn encrypted with the password's.
    pub(super) has_session_key: bool,
    /// Whether a text is marked as UTF-8.
    pub(super) is_unicode: bool,
    pub(super) s2k_mode: u8,
    pub(super) s2k_digest: u8,
    /// The count byte of the string-to-key specifier, if the call chooses it.
    pub(super) s2k_count: Option<u8>,
    /// The cipher for the session key, if it is not that of the data.
    pub(super) s2k_cipher: Option<PgpCipher>,
}

impl Options {
    pub(super) fn parse(text: &str) -> Result<Options, SqlError> {
        let mut options = Options {
            cipher: AES_128,
            compression: UNCOMPRESSED,
            compression_level: 6,
            converts_crlf: false,
            has_mdc: true,
            has_session_key: false,
            is_unicode: false,
            s2k_mode: ITERATED,
            s2k_digest: 2,
            s2k_count: None,
            s2k_cipher: None,
        };
        for option in text.to_ascii_lowercase().split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(illegal_argument)?;
            options.set(name.trim(), value.trim())?;
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let number = |max: u8| value.parse::<u8>().ok().filter(|number| *number <= max).ok_or_else(illegal_argument);
        let flag = || number(u8::MAX).map(|number| number != 0);
        match name {
            "cipher-algo" => self.cipher = PgpCipher::named(value)?,
            "s2k-cipher-algo" => self.s2k_cipher = Some(PgpCipher::named(value)?),
            "compress-algo" => self.compression = number(3)?,
            "compress-level" => self.compression_level = number(9)?,
            "convert-crlf" => self.converts_crlf = flag()?,
            "disable-mdc" => self.has_mdc = !flag()?,
            "sess-key" => self.has_session_key = flag()?,
            "unicode-mode" => self.is_unicode = flag()?,
            "s2k-mode" => {
                self.s2k_mode =
                    Some(number(ITERATED)?).filter(|mode| matches!(*mode, SIMPLE | SALTED | ITERATED)).ok_or_else(illegal_argument)?
            }
            "s2k-digest-algo" => self.s2k_digest = DIGESTS.iter().find(|digest| digest.0 == value).ok_or_else(unsupported_digest)?.1,
            "s2k-count" => {
                let count = value.parse::<usize>().ok().filter(|count| self.s2k_mode == ITERATED && *count >= decoded_count(0));
                let coded = count.and_then(|count| (0..=u8::MAX).find(|coded| decoded_count(*coded) >= count));
                self.s2k_count = Some(coded.ok_or_else(illegal_argument)?);
            }
            _ => return Err(illegal_argument()),
        }
        Ok(())
    }
}
