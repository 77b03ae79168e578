//! libpq's `sslmode`, `sslrootcert`, `sslcert` and `sslkey` as a configuration of rustls.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::Parameters;

pub(super) fn settings(parameters: &Parameters) -> Result<(SslMode, MakeRustlsConnect)> {
    let trusts_system = parameters.get("sslrootcert").is_some_and(|value| value == "system");
    let name = parameters.get("sslmode").map_or(if trusts_system { "verify-full" } else { "prefer" }, String::as_str);
    ensure!(!trusts_system || name == "verify-full", "sslrootcert=system needs sslmode=verify-full");
    let mode = match name {
        "disable" => SslMode::Disable,
        "allow" | "prefer" => SslMode::Prefer,
        "require" | "verify-ca" | "verify-full" => SslMode::Require,
        _ => bail!("sslmode must be disable, allow, prefer, require, verify-ca or verify-full"),
    };
    let mode = if parameters["host"].starts_with('/') { SslMode::Disable } else { mode };
    let file = |parameter, usual| {
        let usual = || Some(std::env::home_dir()?.join(".postgresql").join(usual)).filter(|path| path.exists());
        parameters.get(parameter).map(PathBuf::from).or_else(usual).filter(|_| mode != SslMode::Disable)
    };
    let trusted = match file("sslrootcert", "root.crt") {
        Some(_) if trusts_system => Some(system_certificates()?),
        Some(path) => Some(certificates(&path)?),
        None if mode == SslMode::Require && name != "require" => bail!("sslmode={name} needs sslrootcert=FILE or sslrootcert=system"),
        None => None,
    };
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but the other provider needs cmake: see deny.toml")]
    let provider = crypto::ring::default_provider();
    let verifier = Verifier { trusted, checks_name: name == "verify-full", algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let config = match (file("sslcert", "postgresql.crt"), file("sslkey", "postgresql.key")) {
        (Some(chain), Some(key)) => {
            let key = PrivateKeyDer::from_pem_file(&key).with_context(|| format!("cannot read the key {}", key.display()))?;
            builder.with_client_auth_cert(certificates(&chain)?, key).context("cannot use sslcert and sslkey")?
        }
        (None, None) => builder.with_no_client_auth(),
        _ => bail!("a client certificate needs both sslcert and sslkey"),
    };
    Ok((mode, MakeRustlsConnect::new(config)))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let all: Vec<_> = read.with_context(|| format!("cannot read the certificates in {}", path.display()))?;
    ensure!(!all.is_empty(), "{} has no certificate in PEM format", path.display());
    Ok(all)
}

fn system_certificates() -> Result<Vec<CertificateDer<'static>>> {
    let found = rustls_native_certs::load_native_certs();
    ensure!(!found.certs.is_empty(), "the system has no root certificates: {:?}", found.errors);
    Ok(found.certs)
}

/// A verifier of server certificates that behaves like libpq: it checks the chain if there are root certificates, and the host name only
/// for `verify-full`.
#[derive(Debug)]
struct Verifier {
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate)?;
        // A self-signed certificate is often given as its own root. rustls would refuse it as an authority's, so it counts as pinned.
        if !trusted.contains(certificate) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)?;
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
