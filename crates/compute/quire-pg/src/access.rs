//! Authentication: the access rules, and the checks of passwords and client certificates.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pgwire::messages::PgWireBackendMessage as Out;
use pgwire::messages::startup::Authentication;
use quire_client::is_same_secret;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, task};
use quire_sql::password::Verifier;
use quire_sql::{Login, SqlError};
use tokio_rustls::TlsAcceptor;

use crate::connections_starting::{Stage, StartingConnection};
use crate::hba::{Caller, Method, Rules, TlsFeatures};
use crate::login_attempts::{Attempt, LoginAttempts};
use crate::scram::{self, Exchange};
use crate::tls::{Tls, TlsInfo};
use crate::verified_passwords::VerifiedPasswords;
use crate::watched_files::WatchedFiles;
use crate::wire::{Wire, WireError};

/// Interval between reloads of the certificate, password and rule files. They are polled, because a mounted secret is replaced behind a
/// symlink.
const RELOAD_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before a wrong password is reported. The role is not locked out instead, because any client could then lock any role.
const PAUSE: Duration = Duration::from_millis(400);

/// Paths of the authentication and TLS files. Without any, every client is admitted and connections are unencrypted.
#[derive(Clone, Debug)]
pub struct AccessOptions {
    /// The server's certificate chain, in PEM (`--tls-cert`).
    pub certificate: Option<PathBuf>,
    /// The private key of the server's certificate (`--tls-key`).
    pub key: Option<PathBuf>,
    /// The CA certificates that client certificates are verified against (`--tls-client-ca`).
    pub client_authorities: Option<PathBuf>,
    /// Whether SCRAM channel binding to the server's certificate is offered (`--channel-binding`).
    pub channel_binding: bool,
    /// The file with the password or SCRAM verifier of role `quire` (`--admin-password-file`). It overrides a password set with ALTER ROLE.
    pub admin_password: Option<PathBuf>,
    /// The file of host-based authentication rules (`--hba-file`).
    pub rules: Option<PathBuf>,
}

/// An error in the authentication or TLS configuration.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AccessError(String);

/// Authenticates clients. The configuration files are reloaded while [`Access::watch`] runs.
pub struct Access {
    tls: Option<WatchedFiles<Tls>>,
    password: Option<WatchedFiles<AdminPassword>>,
    rules: Option<WatchedFiles<Rules>>,
    /// A random SCRAM verifier. While no role has a password, the mock verifiers that hide whether a role exists are derived from it.
    unknown: Verifier,
    attempts: LoginAttempts,
    verified: VerifiedPasswords,
}

impl Access {
    /// Loads the authentication and TLS files. Fails if an option would have no effect.
    pub fn open(options: AccessOptions) -> Result<Access, AccessError> {
        open(options).map_err(AccessError)
    }

    /// Whether neither an admin password file nor a rule file is configured.
    pub fn is_open(&self) -> bool {
        self.password.is_none() && self.rules.is_none()
    }

    /// Returns whether an admin password file and whether a rule file is configured.
    pub(crate) fn checks(&self) -> (bool, bool) {
        (self.password.is_some(), self.rules.is_some())
    }

    /// Returns a TLS acceptor for HTTPS with the certificate of the PostgreSQL port, if TLS is configured.
    pub fn https(&self) -> Option<TlsAcceptor> {
        self.tls().map(|tls| tls.https.clone())
    }

    /// Reloads the authentication and TLS files periodically until shutdown. An invalid file leaves the previous configuration in force.
    pub async fn watch(self: Arc<Access>, shutdown: Shutdown) {
        loop {
            tokio::select! {
                () = clock::sleep(RELOAD_INTERVAL) => {}
                () = shutdown.triggered() => return,
            }
            let access = self.clone();
            task::blocking(move || {
                access.tls.iter().for_each(WatchedFiles::look);
                access.password.iter().for_each(WatchedFiles::look);
                access.rules.iter().for_each(WatchedFiles::look);
            })
            .await;
        }
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        self.tls.as_ref().map(WatchedFiles::current)
    }

    /// Authenticates a client with the method of the matching HBA rule. The password exchange does not reveal whether the role exists.
    pub(crate) async fn admit(
        &self,
        wire: &mut Wire,
        caller: Caller<'_>,
        login: &Login,
        encrypted: Option<&TlsInfo>,
        starting: &StartingConnection<'_>,
    ) -> Result<(), WireError> {
        match self.method(&caller, login).map_err(WireError::Protocol)? {
            Method::Reject => return Err(WireError::Protocol(rejected(&caller))),
            Method::Trust => {}
            Method::Certificate => match encrypted.and_then(|encrypted| encrypted.client.as_deref()) {
                None => return Err(refused("connection requires a valid client certificate".into())),
                Some(name) if name == caller.role => {}
                Some(name) => {
                    tracing::info!(role = caller.role, name, "the client's certificate is another role's");
                    return Err(refused(format!("certificate authentication failed for user \"{}\"", caller.role)));
                }
            },
            Method::Password => {
                starting.moves_to(Stage::Asked);
                self.ask_for_password(wire, (caller.from, caller.role), login, encrypted).await?;
            }
        }
        Ok(())
    }

    async fn ask_for_password(
        &self,
        wire: &mut Wire,
        (from, role): (IpAddr, &str),
        login: &Login,
        encrypted: Option<&TlsInfo>,
    ) -> Result<(), WireError> {
        let (verifier, is_mock) = self.verifier(role, login);
        let certificate = encrypted.and_then(|encrypted| encrypted.certificate_hash.as_deref());
        let (exchange, last) = talk(wire, &verifier, certificate).await?;
        let proof = async { Ok(exchange.finish(&last)?.filter(|_| !is_mock)) };
        let word = self.attempt((from, role), (login, is_mock), proof).await.map_err(WireError::Protocol)?;
        wire.send(Out::Authentication(Authentication::SASLFinal(word.into())));
        Ok(())
    }

    /// Authenticates a client over HTTP, which sends the password itself, by the same rules as [`Access::admit`].
    pub(crate) async fn admit_with_password(
        &self,
        caller: Caller<'_>,
        login: &Login,
        password: String,
        may_trust: bool,
    ) -> Result<(), SqlError> {
        let (verifier, is_mock) = self.verifier(caller.role, login);
        match self.method(&caller, login)? {
            Method::Reject => return Err(rejected(&caller)),
            Method::Certificate => {
                return Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "connection requires a valid client certificate"));
            }
            Method::Trust if may_trust => return Ok(()),
            Method::Trust if is_mock => {
                return Err(SqlError::new(
                    sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
                    "without a password this port can be used on its own machine only",
                ));
            }
            Method::Trust | Method::Password => {}
        }
        // Attempts with one password take turns. Each counts while its key is derived, so a burst of right ones would be throttled.
        let mut verdict = self.verified.verdict(&caller, &verifier, &password, clock::now()).lock_owned().await;
        let known = *verdict;
        if let Some(is_right) = known {
            drop(verdict);
            if is_right && !is_mock {
                return self.await_turn(caller.from, caller.role).await;
            }
            return self.attempt((caller.from, caller.role), (login, is_mock), async { Ok(None) }).await;
        }
        let is_right = move || {
            let derived = Verifier::derive(password.as_bytes(), verifier.salt.clone(), verifier.iterations);
            is_same_secret(&derived.stored_key, &verifier.stored_key)
        };
        let proof = async move {
            let is_right = task::blocking(is_right).await && !is_mock;
            *verdict = Some(is_right);
            Ok(is_right.then_some(()))
        };
        self.attempt((caller.from, caller.role), (login, is_mock), proof).await
    }

    /// Delays or refuses a password that is known to be right like any other attempt, since guesses would otherwise pass the rate limit.
    /// It does not count while it waits: the requests of a busy client would keep each other waiting long after the last wrong password.
    async fn await_turn(&self, from: IpAddr, role: &str) -> Result<(), SqlError> {
        let (counted, wait) = self.count_attempt(from, role)?;
        self.attempts.take_back(counted, clock::now());
        if !wait.is_zero() {
            clock::sleep(wait).await;
        }
        Ok(())
    }

    /// Counts a password attempt and returns how long it must wait. Fails with 53300 if that would be too long.
    fn count_attempt(&self, from: IpAddr, role: &str) -> Result<(Attempt, Duration), SqlError> {
        self.attempts.count(from, role, clock::now()).ok_or_else(|| {
            tracing::info!(role, %from, "too many attempts to log in");
            SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, format!("too many attempts to log in as user \"{role}\""))
        })
    }

    /// Authenticates a client that presents a signed token instead of a password. A wrong signature counts as a wrong password attempt,
    /// because a guessed password also yields a token.
    pub(crate) async fn admit_again(&self, caller: &Caller<'_>, login: &Login, is_signed: bool) -> Result<(), SqlError> {
        match self.method(caller, login)? {
            Method::Reject | Method::Certificate => Err(rejected(caller)),
            Method::Trust | Method::Password => {
                let (_, is_mock) = self.verifier(caller.role, login);
                self.attempt((caller.from, caller.role), (login, is_mock), async { Ok((is_signed && !is_mock).then_some(())) }).await
            }
        }
    }

    fn method(&self, caller: &Caller<'_>, login: &Login) -> Result<Method, SqlError> {
        let missing =
            || SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("no pg_hba.conf entry for {}", described(caller)));
        match &self.rules {
            Some(rules) => rules.current().method(caller).ok_or_else(missing),
            None if self.password.is_some() || login.is_guarded() => Ok(Method::Password),
            None => Ok(Method::Trust),
        }
    }

    /// Returns a key that changes whenever the role's password does, in the file or in the catalog. `None` if the role has no password.
    pub(crate) fn password_key(&self, role: &str, login: &Login) -> Option<Vec<u8>> {
        if let Some(file) = self.password.as_ref().filter(|_| login.is_first()) {
            return Some(file.current().key.clone());
        }
        let (verifier, is_mock) = self.verifier(role, login);
        (!is_mock).then(|| verifier.stored_key.to_vec())
    }

    /// Returns the SCRAM verifier of a role, and whether it is a mock because the role has no password.
    fn verifier(&self, role: &str, login: &Login) -> (Arc<Verifier>, bool) {
        let file = self.password.as_ref().map(|file| file.current().verifier.clone());
        let now = i64::try_from(clock::wall().as_micros()).unwrap_or(i64::MAX);
        // The password file overrides the catalog for the first role.
        let own = file.clone().filter(|_| login.is_first()).or_else(|| Some(Arc::new(Verifier::parse(login.password(now)?)?)));
        let is_mock = own.is_none();
        let verifier = own.unwrap_or_else(|| {
            let first = login.first_password().and_then(Verifier::parse).map(Arc::new);
            Arc::new(file.or(first).as_deref().unwrap_or(&self.unknown).mock(role))
        });
        (verifier, is_mock)
    }

    /// Checks a password `proof`, subject to the rate limit on login attempts. `proof` yields `None` for a wrong password.
    async fn attempt<T>(
        &self,
        (from, role): (IpAddr, &str),
        (login, is_mock): (&Login, bool),
        proof: impl Future<Output = Result<Option<T>, SqlError>>,
    ) -> Result<T, SqlError> {
        let (counted, wait) = self.count_attempt(from, role)?;
        if !wait.is_zero() {
            clock::sleep(wait).await;
        }
        if let Some(proven) = proof.await? {
            self.attempts.take_back(counted, clock::now());
            return Ok(proven);
        }
        metrics::counter!("quire_pg_wrong_passwords_total").increment(1);
        tracing::info!(role, %from, exists = login.is_known(), has_password = !is_mock, "wrong password");
        clock::sleep(PAUSE).await;
        Err(SqlError::new(sqlstate::INVALID_PASSWORD, format!("password authentication failed for user \"{role}\"")))
    }
}

/// The credentials derived from `--admin-password-file`.
struct AdminPassword {
    verifier: Arc<Verifier>,
    /// A key derived from the admin password. It is equal on all nodes, unlike the verifier, whose salt differs.
    key: Vec<u8>,
}

impl AdminPassword {
    fn of(secret: &[u8]) -> Result<AdminPassword, String> {
        let verifier = Arc::new(Verifier::of(secret)?);
        Ok(AdminPassword { key: Verifier::derive(secret, b"quire tokens".to_vec(), verifier.iterations).stored_key.to_vec(), verifier })
    }
}

fn rejected(caller: &Caller<'_>) -> SqlError {
    SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("pg_hba.conf rejects connection for {}", described(caller)))
}

fn open(options: AccessOptions) -> Result<Access, String> {
    let AccessOptions { certificate, key, client_authorities, channel_binding, admin_password, rules } = options;
    let tls_features = TlsFeatures { tls: certificate.is_some(), client_authorities: client_authorities.is_some() };
    if tls_features.client_authorities && rules.is_none() {
        return Err("--tls-client-ca needs --hba-file with a rule whose method is cert".into());
    }
    let tls = match (certificate, key) {
        (Some(certificate), Some(key)) => {
            let files = [certificate, key].into_iter().chain(client_authorities).collect();
            let make = move |files: &[Vec<u8>]| Tls::new(&files[0], &files[1], files.get(2).map(Vec::as_slice), channel_binding);
            Some(WatchedFiles::open(files, make)?)
        }
        (None, None) if client_authorities.is_some() => return Err("--tls-client-ca needs --tls-cert and --tls-key".into()),
        (None, None) => None,
        _ => return Err("--tls-cert and --tls-key need each other".into()),
    };
    let password = admin_password.map(|file| WatchedFiles::open(vec![file], |files| AdminPassword::of(only_line(&files[0])?)));
    let read_rules = move |files: &[Vec<u8>]| Rules::read(std::str::from_utf8(&files[0]).map_err(|e| e.to_string())?, tls_features);
    let rules = rules.map(|file| WatchedFiles::open(vec![file], read_rules));
    let unknown = Verifier::of(&quire_kit::random::u128().to_be_bytes())?;
    let verified = VerifiedPasswords::new();
    Ok(Access { tls, password: password.transpose()?, rules: rules.transpose()?, unknown, attempts: LoginAttempts::default(), verified })
}

/// Strips the trailing newline from the contents of a password file. Fails if the file has more than one line.
fn only_line(text: &[u8]) -> Result<&[u8], String> {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    if text.contains(&b'\n') { Err("it has more than one line".into()) } else { Ok(text) }
}

/// Runs the SCRAM exchange up to the client's final message, which is returned. A client may disconnect instead of answering, as psql does
/// to prompt for the password.
async fn talk<'a>(wire: &mut Wire, verifier: &'a Verifier, certificate: Option<&[u8]>) -> Result<(Exchange<'a>, Bytes), WireError> {
    let mechanisms = certificate.map(|_| scram::MECHANISM_PLUS).into_iter().chain([scram::MECHANISM]);
    wire.send(Out::Authentication(Authentication::SASL(mechanisms.map(str::to_string).collect())));
    wire.flush().await?;
    let (mechanism, first) = wire.read_login().await?.begins().map_err(WireError::Protocol)?;
    let exchange = Exchange::begin(verifier, certificate, &mechanism, &first, &scram::nonce()).map_err(WireError::Protocol)?;
    wire.send(Out::Authentication(Authentication::SASLContinue(exchange.challenge.clone().into())));
    wire.flush().await?;
    let last = wire.read_login().await?;
    Ok((exchange, last.0))
}

/// Builds a fatal authentication error with SQLSTATE 28000.
fn refused(message: String) -> WireError {
    WireError::Protocol(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message))
}

fn described(caller: &Caller<'_>) -> String {
    let encryption = if caller.is_encrypted { "SSL encryption" } else { "no encryption" };
    format!("host \"{}\", user \"{}\", database \"{}\", {encryption}", caller.from, caller.role, caller.database)
}
