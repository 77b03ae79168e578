//! The server side of SCRAM-SHA-256 and SCRAM-SHA-256-PLUS (RFC 5802 and 7677), without any I/O.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quire_error::sqlstate;
use quire_kit::random;
use quire_sql::SqlError;
use quire_sql::password::{Key, Verifier, hash, sign};

use quire_client::is_same_secret;

pub(crate) const MECHANISM: &str = "SCRAM-SHA-256";
/// The name of the SCRAM mechanism with channel binding to the server's certificate, which defeats a man in the middle.
pub(crate) const MECHANISM_PLUS: &str = "SCRAM-SHA-256-PLUS";

/// The channel-binding flag that a client sends with [`MECHANISM_PLUS`].
const BINDING_FLAG: &str = "p=tls-server-end-point";
const NONCE_BYTES: usize = 18;

fn malformed(detail: &str) -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, "malformed SCRAM message").with_detail(detail)
}

/// Generates the server's random part of the SCRAM nonce.
pub(crate) fn nonce() -> String {
    let mut bytes = [0; NONCE_BYTES];
    random::fill(&mut bytes);
    BASE64_STANDARD.encode(bytes)
}

/// The state of a SCRAM exchange after the client's first message.
pub(crate) struct Exchange<'a> {
    verifier: &'a Verifier,
    /// The channel-binding data that the client must send, in base64.
    channel: String,
    is_bound: bool,
    client_first: String,
    nonce: String,
    /// The server-first message to send to the client.
    pub(crate) challenge: String,
}

impl<'a> Exchange<'a> {
    /// Starts a SCRAM exchange from the client's first message. `certificate` is the hash of the server's certificate if [`MECHANISM_PLUS`]
    /// was offered, and `nonce` comes from [`nonce`].
    pub(crate) fn begin(
        verifier: &'a Verifier,
        certificate: Option<&[u8]>,
        mechanism: &str,
        message: &[u8],
        nonce: &str,
    ) -> Result<Exchange<'a>, SqlError> {
        let message = std::str::from_utf8(message).map_err(|_| malformed("It is not UTF-8."))?;
        let parts = message.split_once(',').and_then(|(flag, rest)| Some((flag, rest.split_once(',')?)));
        let (flag, (identity, client_first)) = parts.ok_or_else(|| malformed("It has no header."))?;
        let bound_to = bound_to(mechanism, flag, certificate)?;
        if !identity.is_empty() {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "client uses authorization identity, but it is not supported"));
        }
        if client_first.starts_with("m=") {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "client requires an unsupported SCRAM extension"));
        }
        // The user name is ignored, as in PostgreSQL: the startup packet names the role.
        let theirs = client_first.strip_prefix("n=").and_then(|rest| rest.split(',').nth(1)?.strip_prefix("r="));
        let theirs = theirs.filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|b| b.is_ascii_graphic()));
        let nonce = format!("{}{nonce}", theirs.ok_or_else(|| malformed("It has no name or no nonce."))?);
        let channel = [flag.as_bytes(), b",,", bound_to.unwrap_or_default()].concat();
        Ok(Exchange {
            verifier,
            channel: BASE64_STANDARD.encode(channel),
            is_bound: bound_to.is_some(),
            client_first: client_first.to_string(),
            challenge: format!("r={nonce},s={},i={}", BASE64_STANDARD.encode(&verifier.salt), verifier.iterations),
            nonce,
        })
    }

    /// Verifies the client's final SCRAM message. Returns the server's final message with its signature, or `None` if the password is
    /// wrong.
    pub(crate) fn finish(self, message: &[u8]) -> Result<Option<String>, SqlError> {
        let message = std::str::from_utf8(message).map_err(|_| malformed("It is not UTF-8."))?;
        let (unproven, proof) = message.rsplit_once(",p=").ok_or_else(|| malformed("It has no proof."))?;
        let mut attributes = unproven.split(',');
        let channel = attributes.next().and_then(|a| a.strip_prefix("c=")).ok_or_else(|| malformed("It says nothing of the channel."))?;
        let nonce = attributes.next().and_then(|a| a.strip_prefix("r=")).ok_or_else(|| malformed("It has no nonce."))?;
        if channel != self.channel {
            return Err(match self.is_bound {
                true => SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "SCRAM channel binding check failed"),
                false => SqlError::new(sqlstate::PROTOCOL_VIOLATION, "unexpected SCRAM channel-binding attribute in client-final-message"),
            });
        }
        if nonce != self.nonce {
            return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "invalid SCRAM response").with_detail("Nonce does not match."));
        }
        let proof = BASE64_STANDARD.decode(proof).ok().and_then(|proof| Key::try_from(proof).ok());
        let mut client_key = proof.ok_or_else(|| malformed("Its proof has another length."))?;
        let said = format!("{},{},{unproven}", self.client_first, self.challenge);
        let signature = sign(&self.verifier.stored_key, said.as_bytes());
        client_key.iter_mut().zip(signature).for_each(|(proof, signature)| *proof ^= signature);
        let is_right = is_same_secret(&hash(&client_key), &self.verifier.stored_key);
        Ok(is_right.then(|| format!("v={}", BASE64_STANDARD.encode(sign(&self.verifier.server_key, said.as_bytes())))))
    }
}

/// Returns the certificate hash if the login uses channel binding. Fails if the client's binding flag contradicts its mechanism or the
/// server's offer, which means that a man in the middle changed the offer.
fn bound_to<'a>(mechanism: &str, flag: &str, certificate: Option<&'a [u8]>) -> Result<Option<&'a [u8]>, SqlError> {
    match (mechanism, flag, certificate) {
        (MECHANISM_PLUS, BINDING_FLAG, Some(_)) => Ok(certificate),
        (MECHANISM_PLUS, flag, Some(_)) if flag.starts_with("p=") => {
            Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "unsupported SCRAM channel-binding type"))
        }
        (MECHANISM_PLUS, _, Some(_)) => {
            Err(malformed("The client selected SCRAM-SHA-256-PLUS, but the SCRAM message does not include channel binding data."))
        }
        (MECHANISM, "n", _) | (MECHANISM, "y", None) => Ok(None),
        (MECHANISM, "y", Some(_)) => Err(SqlError::new(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            "SCRAM channel binding negotiation error",
        )
        .with_detail(
            "The client supports SCRAM channel binding but thinks the server does not.  However, this server does support channel binding.",
        )),
        (MECHANISM, flag, _) if flag.starts_with("p=") => Err(malformed(
            "The client selected SCRAM-SHA-256 without channel binding, but the SCRAM message includes channel binding data.",
        )),
        (MECHANISM, _, _) => Err(malformed("It does not say whether it is bound to the channel.")),
        _ => Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "client selected an invalid SASL authentication mechanism")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
