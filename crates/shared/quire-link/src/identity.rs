//! The role of a node, as its certificate states it.

use std::fmt;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use x509_certificate::X509Certificate;

/// The role that a certificate gives its holder: storage node, page server, compute node or administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A storage node, by its number.
    Storage(u64),
    /// A page server.
    Pages,
    /// A compute node.
    Compute,
    /// An operator using `quire admin`.
    Admin,
}

/// The cluster and role that a node's certificate states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The operator's name for the cluster, which separates clusters that share a certificate authority.
    pub cluster: String,
    pub role: Role,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { cluster, role } = self;
        match role {
            Role::Storage(node) => write!(f, "quire://{cluster}/storage/{node}"),
            Role::Pages => write!(f, "quire://{cluster}/pages"),
            Role::Compute => write!(f, "quire://{cluster}/compute"),
            Role::Admin => write!(f, "quire://{cluster}/admin"),
        }
    }
}

impl Identity {
    /// Parses an identity from a URI such as `quire://main/storage/3`.
    pub fn parse(uri: &str) -> Option<Identity> {
        let mut parts = uri.strip_prefix("quire://")?.split('/');
        let cluster = parts.next().filter(|name| !name.is_empty())?.to_string();
        let role = match (parts.next()?, parts.next()) {
            ("storage", Some(node)) => Role::Storage(node.parse().ok()?),
            ("pages", None) => Role::Pages,
            ("compute", None) => Role::Compute,
            ("admin", None) => Role::Admin,
            _ => return None,
        };
        parts.next().is_none().then_some(Identity { cluster, role })
    }

    /// Extracts the identity from a verified DER certificate.
    pub(crate) fn of_certificate(certificate: &[u8]) -> Option<Identity> {
        find_uri(certificate, Identity::parse)
    }
}

/// The cluster that a certificate in PEM names, be it a node's or an authority's.
pub fn cluster_of(pem: &[u8]) -> Option<String> {
    let certificate = CertificateDer::from_pem_slice(pem).ok()?;
    find_uri(&certificate, |uri| Some(uri.strip_prefix("quire://")?.split_once('/')?.0.to_string()))
}

/// The first URI among a certificate's alternative names that `parse` accepts.
fn find_uri<T>(certificate: &[u8], parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    let certificate = X509Certificate::from_der(certificate).ok()?;
    let names = certificate.iter_extensions().find(|extension| extension.id.to_string() == ALTERNATIVE_NAMES)?;
    let names = names.value.to_bytes();
    let (SEQUENCE, mut names, _) = element(&names)? else { return None };
    while let Some((tag, value, rest)) = element(names) {
        if tag == URI
            && let Some(parsed) = std::str::from_utf8(value).ok().and_then(&parse)
        {
            return Some(parsed);
        }
        names = rest;
    }
    None
}

/// The OID of the subject alternative name extension (RFC 5280, 4.2.1.6). The DER tags read from it follow.
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const SEQUENCE: u8 = 0x30;
const URI: u8 = 0x86;

/// Splits off the first DER element, and returns its tag, its value and the remaining bytes.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (tag, rest) = der.split_first()?;
    let (first, rest) = rest.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(*first), rest),
        0x81 | 0x82 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
        }
        // No real list of names is this long.
        _ => return None,
    };
    let (value, rest) = rest.split_at_checked(length)?;
    Some((*tag, value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_what_their_text_says() {
        for text in ["quire://main/storage/3", "quire://main/compute", "quire://a.b/admin"] {
            assert_eq!(Identity::parse(text).map(|identity| identity.to_string()).as_deref(), Some(text));
        }
        for text in [
            "quire:///compute",
            "quire://main/storage",
            "quire://main/storage/x",
            "quire://main/compute/1",
            "https://main/admin",
            "quire://main/root",
        ] {
            assert_eq!(Identity::parse(text), None, "{text}");
        }
    }

    #[test]
    fn lengths_beyond_a_byte_are_read() {
        let long = [&[0x86, 0x81, 0x80][..], &[b'x'; 128], &[0x82, 0x01, b'y']].concat();
        let (tag, value, rest) = element(&long).expect("it is an element");
        assert_eq!((tag, value.len(), element(rest)), (0x86, 128, Some((0x82, &b"y"[..], &b""[..]))));
        assert_eq!(element(&[0x86, 0x05, b'x']), None, "it ends too early");
    }
}
