//! The hash of the server's certificate to which SCRAM binds a login (`tls-server-end-point`, RFC 5929, 4.1).

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

use super::der::{FIELD_0, OBJECT_ID, SEQUENCE, take};

/// The encoded prefix of the object identifiers of RSA signatures, 1.2.840.113549.1.1. The two constants below encode 1.2.840.10045.4
/// (ECDSA) and 2.16.840.1.101.3.4.2 (NIST's hashes).
const RSA_SIGNATURES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const ECDSA_SIGNATURES: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04];
const NIST_HASHES: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];
/// The encoded object identifier of SHA-1, 1.3.14.3.2.26.
const SHA_1: &[u8] = &[0x2b, 0x0e, 0x03, 0x02, 0x1a];

type Hash = fn(&[u8]) -> Vec<u8>;

fn hash<D: Digest>(bytes: &[u8]) -> Vec<u8> {
    D::digest(bytes).to_vec()
}

/// Hashes a certificate with the hash function of its signature, and with SHA-256 instead of MD5 and SHA-1. `None` if the signature names
/// no known function. Ed25519 names none, so the RFC and libpq define no binding for it.
pub(super) fn certificate_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let mut fields = take(&mut &*certificate, SEQUENCE)?.contents;
    let _signed = take(&mut fields, SEQUENCE)?;
    let mut algorithm = take(&mut fields, SEQUENCE)?.contents;
    let id = take(&mut algorithm, OBJECT_ID)?.contents;
    let function: Hash = match (id.strip_prefix(RSA_SIGNATURES), id.strip_prefix(ECDSA_SIGNATURES)) {
        (Some([4 | 5 | 11]), _) | (_, Some([1] | [3, 2])) => hash::<Sha256>,
        (Some([12]), _) | (_, Some([3, 3])) => hash::<Sha384>,
        (Some([13]), _) | (_, Some([3, 4])) => hash::<Sha512>,
        (Some([14]), _) | (_, Some([3, 1])) => hash::<Sha224>,
        (Some([10]), _) => hash_of_pss(take(&mut algorithm, SEQUENCE)?.contents)?,
        _ => return None,
    };
    Some(function(certificate))
}

/// Returns the hash function named in the parameters of an RSA-PSS signature (RFC 4055, 3.1). The default is SHA-1.
fn hash_of_pss(mut parameters: &[u8]) -> Option<Hash> {
    let id = match take(&mut parameters, FIELD_0) {
        Some(mut field) => take(&mut take(&mut field.contents, SEQUENCE)?.contents, OBJECT_ID)?.contents,
        None => SHA_1,
    };
    let function: Hash = match id.strip_prefix(NIST_HASHES) {
        None if id == SHA_1 => hash::<Sha256>,
        Some([1]) => hash::<Sha256>,
        Some([2]) => hash::<Sha384>,
        Some([3]) => hash::<Sha512>,
        Some([4]) => hash::<Sha224>,
        Some([5]) => hash::<Sha512_224>,
        Some([6]) => hash::<Sha512_256>,
        _ => return None,
    };
    Some(function)
}
