//! Ids of new objects, which are their oids.

/// Ids below this are Postgres' own objects'.
pub(crate) const FIRST_USER_OID: u64 = 16_384;

/// A random id for a new schema, table or view; a collision is refused by the log and tried again. That of a dropped one may come
/// again, so what is kept by an id has to tell the two apart.
pub(crate) fn new_oid() -> u32 {
    let span = u64::from(i32::MAX as u32) - FIRST_USER_OID;
    (FIRST_USER_OID + quire_kit::random::below(span)) as u32
}
