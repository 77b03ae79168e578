//! The serialization of definitions that never reach the log: those of the temporary objects of a session that moves to another node.

use prost::Message;
use quire_proto::{Malformed, v1};
use quire_types::CatalogChange;

/// Serializes catalog changes as protobuf messages, each behind its length.
pub fn encode_definitions(changes: &[CatalogChange]) -> Vec<u8> {
    changes.iter().flat_map(|change| v1::CatalogChange::from(change).encode_length_delimited_to_vec()).collect()
}

/// Deserializes what [`encode_definitions`] has written.
pub fn decode_definitions(mut bytes: &[u8]) -> Result<Vec<CatalogChange>, Malformed> {
    let mut changes = vec![];
    while !bytes.is_empty() {
        changes.push(v1::CatalogChange::decode_length_delimited(&mut bytes).map_err(|_| Malformed("definitions"))?.try_into()?);
    }
    Ok(changes)
}
