//! Bearer tokens for the Iceberg catalog. The signing key is derived from the role's password and the cluster's secret, so every node can
//! verify a token, and a verifier from a dump or from the bucket is not enough to forge one.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::SqlError;
use quire_sql::password::sign;
use ring::hmac;

use crate::hba::Caller;
use crate::{Browser, ConsoleUser, Failure, Server};

/// The lifetime of a bearer token for the Iceberg catalog. A token also ends when the password changes or the whole cluster restarts.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(8 * 3600);

impl ConsoleUser {
    fn claim(&self, secret: &[u8], expires: u64) -> (hmac::Key, String) {
        let (role, key) = &self.credentials;
        (
            hmac::Key::new(hmac::HMAC_SHA256, &sign(secret, key.as_deref().unwrap_or_default())),
            format!("iceberg catalog {role:?} {expires} {}", self.database),
        )
    }
}

/// Splits a token into its role name, expiry time and signature.
fn parts(token: &str) -> Option<(String, u64, Vec<u8>)> {
    let (user, rest) = token.split_once('.')?;
    let (expires, signature) = rest.split_once('.')?;
    Some((String::from_utf8(BASE64.decode(user).ok()?).ok()?, expires.parse().ok()?, BASE64.decode(signature).ok()?))
}

impl Server {
    /// Issues a signed token for a logged-in user's role and database.
    pub async fn token(&self, visitor: &ConsoleUser) -> String {
        let expires = (clock::wall() + TOKEN_LIFETIME).as_secs();
        let (key, claim) = visitor.claim(&self.0.engine.peers().secret().await, expires);
        format!("{}.{expires}.{}", BASE64.encode(&visitor.user), BASE64.encode(hmac::sign(&key, claim.as_bytes())))
    }

    /// Logs a user in like [`Server::log_in`], with a token instead of a role and password.
    pub fn log_in_again<'a>(
        &'a self,
        browser: Browser,
        token: &'a str,
        database: String,
        may_trust: bool,
    ) -> BoxFuture<'a, Result<ConsoleUser, Failure>> {
        async move {
            let invalid = || SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "the token is invalid or has expired");
            // Twice the lifetime allows for another node's clock.
            let valid = clock::wall().as_secs()..(clock::wall() + 2 * TOKEN_LIFETIME).as_secs();
            let (user, expires, signature) = parts(token).filter(|(_, expires, _)| valid.contains(expires)).ok_or_else(invalid)?;
            let login = self.0.engine.login(&user).await?;
            let visitor = ConsoleUser { credentials: self.credentials(&user, &login), user, database };
            let (key, claim) = visitor.claim(&self.0.engine.peers().secret().await, expires);
            let is_signed = hmac::verify(&key, claim.as_bytes(), &signature).is_ok();
            // A role without a password got its token without any proof.
            if visitor.credentials.1.is_none() && may_trust {
                return self.log_in(browser, [visitor.user, String::new(), visitor.database], true).await;
            }
            let (from, to) = (browser.from.ip().to_canonical(), browser.to.ip().to_canonical());
            let caller = Caller {
                role: &visitor.user,
                groups: login.groups(),
                database: &visitor.database,
                from,
                to,
                is_encrypted: browser.is_encrypted,
            };
            self.0.access.admit_again(&caller, &login, is_signed).await?;
            Ok(visitor)
        }
        .boxed()
    }
}
