//! Password storage: PostgreSQL's SCRAM-SHA-256 verifier (RFC 5802 and 7677), which is not enough to log in.

use std::fmt;
use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quire_kit::random;
use ring::{digest, hmac, pbkdf2};

/// The prefix of a SCRAM verifier's text form.
const PREFIX: &str = "SCRAM-SHA-256$";
/// The number of PBKDF2 iterations for new passwords, as in PostgreSQL. Each costs time for a client and for an attacker who guesses.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("4096 is not 0");
const SALT_BYTES: usize = 16;

/// A SHA-256 digest, used as a key in SCRAM.
pub type Key = [u8; digest::SHA256_OUTPUT_LEN];

/// A SCRAM-SHA-256 verifier: enough to check that a client knows a password, without storing the password.
pub struct Verifier {
    /// The number of times that the password is hashed.
    pub iterations: NonZeroU32,
    /// The salt with which the password is hashed.
    pub salt: Vec<u8>,
    /// The key against which a client's proof is checked.
    pub stored_key: Key,
    /// The key with which the server proves itself to the client.
    pub server_key: Key,
}

/// Prints no fields, since a password verifier must not appear in logs.
impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier")
    }
}

impl Verifier {
    /// Creates a verifier from a plain password with a random salt, or parses the text of an existing verifier.
    pub fn of(secret: &[u8]) -> Result<Verifier, String> {
        if secret.is_empty() {
            return Err("the password is empty".into());
        }
        if secret.starts_with(PREFIX.as_bytes()) {
            let text = std::str::from_utf8(secret).ok();
            return text.and_then(Verifier::parse).ok_or_else(|| format!("it begins with {PREFIX}, but is no SCRAM verifier"));
        }
        let mut salt = vec![0; SALT_BYTES];
        random::fill(&mut salt);
        Ok(Verifier::derive(secret, salt, ITERATIONS))
    }

    /// Parses `SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey`, as in PostgreSQL's `pg_authid`.
    pub fn parse(text: &str) -> Option<Verifier> {
        let (iterations, rest) = text.strip_prefix(PREFIX)?.split_once(':')?;
        let (salt, keys) = rest.split_once('$')?;
        let (stored_key, server_key) = keys.split_once(':')?;
        let key = |text: &str| Key::try_from(BASE64_STANDARD.decode(text).ok()?).ok();
        Some(Verifier {
            iterations: iterations.parse().ok()?,
            salt: BASE64_STANDARD.decode(salt).ok().filter(|salt| !salt.is_empty())?,
            stored_key: key(stored_key)?,
            server_key: key(server_key)?,
        })
    }

    /// Formats the password verifier as the text that [`Verifier::parse`] reads.
    pub fn text(&self) -> String {
        let [salt, stored, server] = [self.salt.as_slice(), &self.stored_key, &self.server_key].map(|bytes| BASE64_STANDARD.encode(bytes));
        format!("{PREFIX}{}:{salt}${stored}:{server}", self.iterations)
    }

    /// Derives the verifier of a password with the given salt and number of iterations.
    pub fn derive(password: &[u8], salt: Vec<u8>, iterations: NonZeroU32) -> Verifier {
        // What cannot be normalized is taken as it is, as by PostgreSQL and its clients.
        let normal = std::str::from_utf8(password).ok().and_then(|text| stringprep::saslprep(text).ok());
        let password = normal.as_ref().map_or(password, |text| text.as_bytes());
        let mut salted: Key = [0; _];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, password, &mut salted);
        Verifier { iterations, salt, stored_key: hash(&sign(&salted, b"Client Key")), server_key: sign(&salted, b"Server Key") }
    }

    /// Returns a mock verifier for a role that does not exist, so that it appears to exist: its salt is the same each time. No password
    /// matches it.
    pub fn mock(&self, role: &str) -> Verifier {
        let secret = sign(&self.server_key, b"salts of roles that do not exist");
        let mut salt = vec![0; self.salt.len()];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, NonZeroU32::MIN, &secret, role.as_bytes(), &mut salt);
        Verifier { iterations: self.iterations, salt, stored_key: [0; _], server_key: [0; _] }
    }
}

/// Returns the SHA-256 digest of some bytes.
pub fn hash(bytes: &[u8]) -> Key {
    let mut key: Key = [0; _];
    key.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    key
}

/// Returns the HMAC-SHA-256 of a text.
pub fn sign(key: &[u8], text: &[u8]) -> Key {
    let mut signature: Key = [0; _];
    signature.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text).as_ref());
    signature
}
