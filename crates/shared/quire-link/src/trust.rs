//! A node's certificate, key and authority, read again when their files change.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error as TlsError, RootCertStore, ServerConfig, SignatureScheme,
};
use x509_certificate::X509Certificate;

use crate::{Identity, Role};

/// The minimum interval between log lines about rejected certificates.
const TELL_EVERY: Duration = Duration::from_secs(10);
/// The ALPN name of HTTP/2.
const HTTP2: &[u8] = b"h2";
/// The ALPN name of a client session that a proxy relays.
pub(crate) const SESSION: &[u8] = b"quire-session";

/// The purpose of an outgoing connection: calls to storage, calls to a peer, or a relayed session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Storage,
    PeerCalls,
    Session,
    /// Calls to a page server, whose certificate does not let it answer for a storage node.
    Pages,
}

/// The paths of the PEM files with which a node authenticates itself and others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustFiles {
    /// The certificate of the authority that signs the nodes' certificates.
    pub authority: PathBuf,
    /// The node's own certificate.
    pub certificate: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
}

/// An error in a node's certificate, key or authority.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TrustError(String);

/// A node's TLS credentials and trusted authority. The files are reread for each new connection, so that a certificate can be replaced
/// while the node runs; invalid new files leave the old ones in force.
pub struct Trust {
    files: TrustFiles,
    current: Mutex<(Contents, Arc<Configs>)>,
    /// When a rejected certificate was last logged.
    told: Mutex<Option<Instant>>,
}

/// Omits the private key, which must not reach a log.
impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust").field("files", &self.files).finish_non_exhaustive()
    }
}

type Contents = [Vec<u8>; 3];

/// The server and client TLS configurations built from a node's certificate files.
pub(crate) struct Configs {
    pub(crate) server: Arc<ServerConfig>,
    /// The client TLS configurations, indexed by [`Purpose`].
    pub(crate) clients: [Arc<ClientConfig>; 4],
    pub(crate) own: Identity,
    /// The earliest expiry in the node's certificate chain, as time since 1970.
    expires: Duration,
}

impl Trust {
    /// Reads and validates a node's certificate, key and authority.
    pub fn open(files: TrustFiles) -> Result<Arc<Trust>, TrustError> {
        let contents = read(&files).map_err(TrustError)?;
        let configs = configs(&contents).map_err(TrustError)?;
        Ok(Arc::new(Trust { files, current: Mutex::new((contents, Arc::new(configs))), told: Mutex::default() }))
    }

    /// Returns the identity in this node's own certificate.
    pub fn identity(&self) -> Identity {
        self.current.lock().1.own.clone()
    }

    /// When the node's certificate expires, as time since 1970. The files are read again.
    pub async fn expires(self: &Arc<Self>) -> Duration {
        self.configs().await.expires
    }

    /// Whether a rejected certificate may be logged now. Nodes retry many times a second, so this allows one line in ten seconds.
    pub(crate) fn may_log_rejection(&self) -> bool {
        let (now, mut told) = (clock::now(), self.told.lock());
        let is_due = told.is_none_or(|before| now.duration_since(before) >= TELL_EVERY);
        if is_due {
            *told = Some(now);
        }
        is_due
    }

    pub(crate) async fn configs(self: &Arc<Self>) -> Arc<Configs> {
        let trust = self.clone();
        quire_kit::task::blocking(move || trust.look()).await
    }

    fn look(&self) -> Arc<Configs> {
        let mut current = self.current.lock();
        match read(&self.files) {
            Ok(contents) if contents == current.0 => {}
            Ok(contents) => match configs(&contents) {
                Ok(new) => *current = (contents, Arc::new(new)),
                Err(error) => tracing::warn!(error, "the changed certificate of this node is no good: the old one stays in force"),
            },
            Err(error) => tracing::warn!(error, "the certificate of this node cannot be read again: the old one stays in force"),
        }
        current.1.clone()
    }
}

fn read(files: &TrustFiles) -> Result<Contents, String> {
    let read = |path: &PathBuf| std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()));
    Ok([read(&files.authority)?, read(&files.certificate)?, read(&files.key)?])
}

fn configs([authority, certificate, key]: &Contents) -> Result<Configs, String> {
    let roots = Arc::new(roots(authority)?);
    let chain = certificates(certificate).map_err(|error| format!("the certificate of this node: {error}"))?;
    let own = chain.first().and_then(|certificate| Identity::of_certificate(certificate));
    let own =
        own.ok_or("the certificate of this node does not say what it is, as in quire://main/compute: `quire admin certs` makes such")?;
    let expires = expiry(&chain)?;
    let key = || PrivateKeyDer::from_pem_slice(key).map_err(|error| format!("the key of this node: {error}"));
    let bad = |error: TlsError| format!("the certificate of this node and its key: {error}");

    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider()).build().map_err(|error| error.to_string())?;
    let server = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().map_err(bad)?;
    let mut server = server.with_client_cert_verifier(verifier).with_single_cert(chain.clone(), key()?).map_err(bad)?;
    server.alpn_protocols = vec![HTTP2.to_vec(), SESSION.to_vec()];

    let client = |purpose: Purpose| -> Result<Arc<ClientConfig>, String> {
        let verifier = Arc::new(HasRole { roots: roots.clone(), provider: provider(), cluster: own.cluster.clone(), purpose });
        let client = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().map_err(bad)?;
        let client = client.dangerous().with_custom_certificate_verifier(verifier);
        let mut client = client.with_client_auth_cert(chain.clone(), key()?).map_err(bad)?;
        client.alpn_protocols = vec![if purpose == Purpose::Session { SESSION } else { HTTP2 }.to_vec()];
        Ok(Arc::new(client))
    };
    let clients = [client(Purpose::Storage)?, client(Purpose::PeerCalls)?, client(Purpose::Session)?, client(Purpose::Pages)?];
    Ok(Configs { server: Arc::new(server), clients, own, expires })
}

/// Returns the earliest expiry in a certificate chain, or an error if it has passed. Handshakes do not check an authority's dates.
fn expiry(chain: &[CertificateDer<'_>]) -> Result<Duration, String> {
    let ends: Result<Vec<_>, _> =
        chain.iter().map(|der| X509Certificate::from_der(der).map(|parsed| parsed.validity_not_after())).collect();
    let end = ends.map_err(|error| format!("the certificate of this node: {error}"))?.into_iter().min().unwrap_or_default();
    let expires = Duration::from_secs(u64::try_from(end.timestamp()).unwrap_or(0));
    match expires < clock::wall() {
        true => Err(format!("the certificate of this node expired at {end}: renew it with `quire admin certs` (docs/operating/ports.md)")),
        false => Ok(expires),
    }
}

/// Checks that nodes which have `authority` accept the signature on `certificate`. Both are in PEM.
pub fn verify_signed_by(certificate: &[u8], authority: &[u8]) -> Result<(), TrustError> {
    let certificate = CertificateDer::from_pem_slice(certificate).map_err(|error| TrustError(error.to_string()))?;
    let (roots, now) = (roots(authority).map_err(TrustError)?, UnixTime::since_unix_epoch(clock::wall()));
    let algorithms = provider().signature_verification_algorithms.all;
    ParsedCertificate::try_from(&certificate)
        .and_then(|certificate| verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], now, algorithms))
        .map_err(|error| TrustError(error.to_string()))
}

/// Whether TLS itself failed a handshake. Otherwise the connection broke, which says nothing about certificates.
pub(crate) fn is_tls_error(error: &std::io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<TlsError>())
}

fn roots(pem: &[u8]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(pem).map_err(|error| format!("the authority of nodes: {error}"))? {
        roots.add(authority).map_err(|error| format!("the authority of nodes: {error}"))?;
    }
    Ok(roots)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    if certificates.is_empty() { Err("there is none in PEM".into()) } else { Ok(certificates) }
}

/// Returns the cryptography provider for all TLS between nodes.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but the other provider needs cmake: see deny.toml")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(tokio_rustls::rustls::crypto::ring::default_provider())
}

/// A certificate verifier that accepts nodes of the same cluster with the role that the purpose needs, regardless of their addresses.
#[derive(Debug)]
struct HasRole {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    cluster: String,
    purpose: Purpose,
}

impl ServerCertVerifier for HasRole {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, algorithms)?;
        let identity = Identity::of_certificate(end_entity);
        let serves = |role| match self.purpose {
            Purpose::Storage => matches!(role, Role::Storage(_)),
            Purpose::PeerCalls | Purpose::Session => role == Role::Compute,
            Purpose::Pages => role == Role::Pages,
        };
        match identity.is_some_and(|identity| identity.cluster == self.cluster && serves(identity.role)) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
