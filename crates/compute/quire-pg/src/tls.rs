//! TLS on the PostgreSQL port: the server's configuration, and the results of a handshake.

use std::io;
use std::sync::Arc;

use quire_link::Duplex;
use quire_sql::Encryption;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::{RootCertStore, ServerConfig, ServerConnection, SupportedCipherSuite};
use x509_certificate::X509Certificate;

use crate::stream::Stream;

mod channel_binding;
mod client_verifier;
mod der;
use client_verifier::ClientVerifier;

/// The ALPN name of PostgreSQL's protocol. A client that starts TLS without an SSLRequest must send it.
const PROTOCOL: &[u8] = b"postgresql";

/// The server's TLS configuration. It is replaced as a whole, so that a handshake never mixes two certificates.
pub(crate) struct Tls {
    acceptor: TlsAcceptor,
    /// The TLS acceptor for HTTPS, with the certificate of the PostgreSQL port.
    pub(crate) https: TlsAcceptor,
    /// The hash of the server's certificate, for SCRAM channel binding.
    hash: Option<Vec<u8>>,
}

/// The results of a TLS handshake with a client.
pub(crate) struct TlsInfo {
    /// The hash of the server's certificate, if SCRAM channel binding is available.
    pub(crate) certificate_hash: Option<Vec<u8>>,
    /// The common name in the client's certificate, if it presented a valid one.
    pub(crate) client: Option<String>,
    /// Whether the client negotiated PostgreSQL's protocol with ALPN.
    pub(crate) names_protocol: bool,
    suite: Option<SupportedCipherSuite>,
}

impl TlsInfo {
    /// Returns the connection's TLS details as `pg_stat_ssl` shows them.
    pub(crate) fn shown(&self) -> Encryption {
        let version = self.suite.and_then(|suite| suite.version().version.as_str()).unwrap_or_default().replace('_', ".");
        let cipher = self.suite.and_then(|suite| suite.suite().as_str()).unwrap_or_default().replace("TLS13_", "TLS_");
        let bits = if cipher.contains("AES_128") { 128 } else { 256 };
        Encryption { version, cipher, bits, client: self.client.clone() }
    }
}

impl Tls {
    /// Builds the TLS configuration from PEM: the certificate chain, its key, and the optional CAs for client certificates.
    pub(crate) fn new(certificates: &[u8], key: &[u8], client_authorities: Option<&[u8]>, binding: bool) -> Result<Tls, String> {
        let chain = read_certificates(certificates).map_err(|error| format!("the certificate: {error}"))?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| match error {
            pem::Error::NoItemsFound => "the key: there is none in PEM, or it has a passphrase".to_string(),
            error => format!("the key: {error}"),
        })?;
        let hash = chain.first().and_then(|own| channel_binding::certificate_hash(own));
        let expires = chain.first().and_then(|own| Some(X509Certificate::from_der(own).ok()?.validity_not_after().timestamp()));
        let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().map_err(|e| e.to_string())?;
        let builder = match client_authorities {
            None => builder.with_no_client_auth(),
            Some(authorities) => {
                let mut roots = RootCertStore::empty();
                for authority in read_certificates(authorities).map_err(|error| format!("the authorities of clients: {error}"))? {
                    roots.add(authority).map_err(|error| format!("an authority of clients: {error}"))?;
                }
                builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(roots, provider())?))
            }
        };
        let mut config = builder.with_single_cert(chain, key).map_err(|error| format!("the certificate and its key: {error}"))?;
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        // Session resumption is off, as in PostgreSQL: connections are long-lived, and its clients do not resume.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        if let Some(expires) = expires {
            metrics::gauge!("quire_tls_certificate_expires_seconds").set(expires as f64);
        }
        if binding && hash.is_none() {
            tracing::info!("logins are not bound to the certificate: its signature names no hash for it");
        }
        let mut https = config.clone();
        https.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Tls { acceptor: Arc::new(config).into(), https: Arc::new(https).into(), hash: hash.filter(|_| binding) })
    }

    /// Performs the TLS handshake with a client of the port for SQL over HTTP. Its certificate, if it shows one, counts for nothing.
    pub(crate) async fn accept_https(&self, socket: TcpStream) -> io::Result<(Box<dyn Duplex>, Encryption)> {
        let stream = Box::pin(self.https.accept(socket)).await?;
        let suite = stream.get_ref().1.negotiated_cipher_suite();
        let stream: Box<dyn Duplex> = Box::new(stream);
        Ok((stream, TlsInfo { certificate_hash: None, client: None, names_protocol: false, suite }.shown()))
    }

    /// Performs the TLS handshake with a client.
    pub(crate) async fn accept(&self, stream: &mut Stream) -> io::Result<TlsInfo> {
        let peer = stream.socket()?.peer_addr()?;
        let shaken = stream.encrypt(&self.acceptor).await;
        let connection: &ServerConnection = shaken.inspect_err(|error| tracing::info!(%peer, %error, "TLS handshake failed"))?;
        let client = connection.peer_certificates().and_then(|chain| chain.first());
        Ok(TlsInfo {
            certificate_hash: self.hash.clone(),
            client: client.and_then(|certificate| X509Certificate::from_der(certificate).ok()?.subject_common_name()),
            names_protocol: connection.alpn_protocol() == Some(PROTOCOL),
            suite: connection.negotiated_cipher_suite(),
        })
    }
}

/// Returns the cryptography provider for rustls. This is the only place that chooses it.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but the other provider needs cmake: see deny.toml")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(tokio_rustls::rustls::crypto::ring::default_provider())
}

fn read_certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    if certificates.is_empty() { Err("there is none in PEM".into()) } else { Ok(certificates) }
}
