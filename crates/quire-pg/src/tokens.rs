//! Tokens of the Iceberg catalog. A token is a SCRAM proof (RFC 5802) of a claim: only the role's password makes one, and every node
//! checks one by the role's verifier.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::is_same_secret;
use quire_kit::{clock, task};
use quire_sql::SqlError;
use quire_sql::password::{Key, Verifier, hash, sign};

use crate::hba::Caller;
use crate::{Browser, Failure, Server, Visitor};

/// A token ends after so long, or with a change of the password.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(8 * 3600);

impl Visitor {
    /// Turns the client key into the proof of this role, database and end of life, and the proof back into the client key.
    fn masked(&self, mut key: Key, verifier: &Verifier, expires: u64) -> Key {
        let claim = format!("iceberg catalog {:?} {expires} {}", self.credentials.0, self.database);
        key.iter_mut().zip(sign(&verifier.stored_key, claim.as_bytes())).for_each(|(byte, mask)| *byte ^= mask);
        key
    }
}

/// The role, the end of the token's life, and the proof.
fn parts(token: &str) -> Option<(String, u64, Key)> {
    let (user, rest) = token.split_once('.')?;
    let (expires, proof) = rest.split_once('.')?;
    Some((String::from_utf8(BASE64.decode(user).ok()?).ok()?, expires.parse().ok()?, BASE64.decode(proof).ok()?.try_into().ok()?))
}

impl Server {
    /// A token for a visitor that has logged in with this password.
    pub fn token<'a>(&'a self, visitor: &'a Visitor, password: String) -> BoxFuture<'a, Result<String, Failure>> {
        async move {
            let (login, expires) = (self.0.engine.login(&visitor.user).await?, (clock::wall() + TOKEN_LIFETIME).as_secs());
            let proof = match self.0.access.token_verifier(&visitor.user, &login) {
                Some(verifier) => {
                    let shared = verifier.clone();
                    visitor.masked(task::blocking(move || shared.client_key(password.as_bytes())).await, &verifier, expires)
                }
                None => Key::default(),
            };
            Ok(format!("{}.{expires}.{}", BASE64.encode(&visitor.user), BASE64.encode(proof)))
        }
        .boxed()
    }

    /// Like [`Server::log_in`], with a token in the place of a role and its password.
    pub fn log_in_again<'a>(
        &'a self,
        browser: Browser,
        token: &'a str,
        database: String,
        may_trust: bool,
    ) -> BoxFuture<'a, Result<Visitor, Failure>> {
        async move {
            let invalid = || SqlError::new("28000", "the token is invalid or has expired");
            // Twice the lifetime allows for another node's clock.
            let valid = clock::wall().as_secs()..(clock::wall() + 2 * TOKEN_LIFETIME).as_secs();
            let (user, expires, proof) = parts(token).filter(|(_, expires, _)| valid.contains(expires)).ok_or_else(invalid)?;
            let login = self.0.engine.login(&user).await?;
            let visitor = Visitor { credentials: self.credentials(&user, &login), user, database };
            let is_proven = self
                .0
                .access
                .token_verifier(&visitor.user, &login)
                .is_some_and(|verifier| is_same_secret(&hash(&visitor.masked(proof, &verifier, expires)), &verifier.stored_key));
            let (from, to) = (browser.from.ip().to_canonical(), browser.to.ip().to_canonical());
            let caller = Caller {
                role: &visitor.user,
                groups: login.groups(),
                database: &visitor.database,
                from,
                to,
                is_encrypted: browser.is_encrypted,
            };
            // A caller that is asked for no password has got its token without one.
            if !is_proven && may_trust && self.0.access.trusts(&caller, &login) {
                return self.log_in(browser, [visitor.user, String::new(), visitor.database], true).await;
            }
            self.0.access.admit_again(&caller, &login, is_proven).await?;
            Ok(visitor)
        }
        .boxed()
    }
}
