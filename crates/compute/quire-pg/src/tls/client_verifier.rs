//! Verification of client certificates, including those of X.509 version 1.
//!
//! rustls verifies version 3 only. `openssl x509 -req` before OpenSSL 3.2 makes version 1, and PostgreSQL accepts it. Such a certificate has no
//! extensions, so what remains to check is its issuer's signature and its dates. Its issuer must itself be in `--tls-client-ca`.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use x509_certificate::X509Certificate;

use super::der::{Element, INTEGER, SEQUENCE, take, take_bits};

#[derive(Debug)]
pub(super) struct ClientVerifier {
    version_3: Arc<dyn ClientCertVerifier>,
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    pub(super) fn new(authorities: RootCertStore, provider: Arc<CryptoProvider>) -> Result<ClientVerifier, String> {
        let (authorities, algorithms) = (Arc::new(authorities), provider.signature_verification_algorithms);
        let version_3 = WebPkiClientVerifier::builder_with_provider(authorities.clone(), provider).build().map_err(|e| e.to_string())?;
        Ok(ClientVerifier { version_3, authorities, algorithms })
    }

    fn is_signed_by_authority(&self, certificate: &Version1<'_>) -> bool {
        let algorithms =
            || self.algorithms.all.iter().filter(|algorithm| *algorithm.signature_alg_id() == *certificate.signature_algorithm);
        // Name constraints are not evaluated here, so an authority that has any does not count.
        let mut issuers =
            self.authorities.roots.iter().filter(|root| *root.subject == *certificate.issuer && root.name_constraints.is_none());
        issuers.any(|issuer| is_signed(algorithms(), &issuer.subject_public_key_info, certificate.signed, certificate.signature))
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// Returns false: a client needs a certificate only if its HBA rule requires one.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.version_3.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some(certificate) = Version1::parse(der) else { return self.version_3.verify_client_cert(der, intermediates, now) };
        if !self.is_signed_by_authority(&certificate) {
            tracing::info!("a client certificate of X.509 version 1 is refused: no authority in --tls-client-ca signed it directly");
            return Err(CertificateError::UnknownIssuer.into());
        }
        // The full parser sees only what an authority has signed.
        let parsed = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
            now if now < parsed.validity_not_before().timestamp() => Err(CertificateError::NotValidYet.into()),
            now if now > parsed.validity_not_after().timestamp() => Err(CertificateError::Expired.into()),
            _ => Ok(ClientCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = Version1::parse(der) else { return self.version_3.verify_tls12_signature(message, der, signed) };
        let algorithms = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, all)| all.iter());
        match is_signed(algorithms, certificate.key.contents, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = Version1::parse(der) else { return self.version_3.verify_tls13_signature(message, der, signed) };
        verify_tls13_signature_with_raw_key(message, &SubjectPublicKeyInfoDer::from(certificate.key.whole), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.version_3.supported_verify_schemes()
    }
}

/// Whether a key, given as the contents of a `SubjectPublicKeyInfo`, has signed `message` with one of `algorithms`.
fn is_signed<'a>(
    algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    mut key_info: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let (Some(key_type), Some(key)) = (take(&mut key_info, SEQUENCE), take_bits(&mut key_info)) else { return false };
    algorithms
        .filter(|algorithm| *algorithm.public_key_alg_id() == *key_type.contents)
        .any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// The parts of a version 1 certificate (RFC 5280, 4.1) that signatures are checked with.
struct Version1<'a> {
    signed: &'a [u8],
    issuer: &'a [u8],
    key: Element<'a>,
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Parses an X.509 version 1 certificate. Returns `None` for anything else; later versions have a version field before the serial
    /// number.
    fn parse(mut der: &'a [u8]) -> Option<Version1<'a>> {
        let mut outer = take(&mut der, SEQUENCE)?.contents;
        let (signed, algorithm, signature) = (take(&mut outer, SEQUENCE)?, take(&mut outer, SEQUENCE)?, take_bits(&mut outer)?);
        let mut fields = signed.contents;
        let _serial_number = take(&mut fields, INTEGER)?;
        let mut next = || take(&mut fields, SEQUENCE);
        let (signed_algorithm, issuer, _validity, _subject, key) = (next()?, next()?, next()?, next()?, next()?);
        let is_well_formed = der.is_empty() && outer.is_empty() && fields.is_empty() && signed_algorithm.contents == algorithm.contents;
        is_well_formed.then_some(Version1 {
            signed: signed.whole,
            issuer: issuer.contents,
            key,
            signature_algorithm: algorithm.contents,
            signature,
        })
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use tokio_rustls::rustls::pki_types::TrustAnchor;

    use super::*;
    use crate::tls::der::BIT_STRING;

    fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let contents = parts.concat();
        let length = u8::try_from(contents.len()).expect("the certificate is small");
        [if length < 0x80 { vec![tag, length] } else { vec![tag, 0x81, length] }, contents].concat()
    }

    #[test]
    fn a_certificate_counts_only_unchanged_and_between_its_dates() {
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("any seed is a key");
        let ed25519 = element(SEQUENCE, &[&element(0x06, &[&[0x2b, 0x65, 0x70]])]);
        let key_info = [ed25519.clone(), element(BIT_STRING, &[&[0], key.public_key().as_ref()])].concat();
        let common_name = element(0x31, &[&element(SEQUENCE, &[&element(0x06, &[&[0x55, 0x04, 0x03]]), &element(0x0c, &[b"a"])])]);
        let name = element(SEQUENCE, &[&common_name]);
        let first_day_of_1971 = element(SEQUENCE, &[&element(0x17, &[b"710101000000Z"]), &element(0x17, &[b"710102000000Z"])]);
        let serial_number = element(INTEGER, &[&[1]]);
        let signed = element(SEQUENCE, &[&serial_number, &ed25519, &name, &first_day_of_1971, &name, &element(SEQUENCE, &[&key_info])]);
        let der = element(SEQUENCE, &[&signed, &ed25519, &element(BIT_STRING, &[&[0], key.sign(&signed).as_ref()])]);
        let authority = TrustAnchor { subject: common_name.into(), subject_public_key_info: key_info.into(), name_constraints: None };
        let verifier = ClientVerifier::new(RootCertStore { roots: vec![authority] }, crate::tls::provider()).expect("it has an authority");
        let accepts = |der: &[u8], day: u64| {
            let noon = UnixTime::since_unix_epoch(std::time::Duration::from_secs(day * 86_400 + 43_200));
            verifier.verify_client_cert(&der.into(), &[], noon).is_ok()
        };

        assert_eq!([364, 365, 366].map(|day| accepts(&der, day)), [false, true, false]);
        for at in 0..der.len() {
            assert!(!accepts(&der[..at], 365), "cut at {at}");
            for bit in 0..8 {
                let mut changed = der.clone();
                changed[at] ^= 1 << bit;
                assert!(!accepts(&changed, 365), "bit {bit} of byte {at}");
            }
        }
    }
}
