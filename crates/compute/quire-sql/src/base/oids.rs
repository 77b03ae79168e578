//! Ids of new objects, which are their oids.

/// The first oid of user-defined objects. Lower ones belong to PostgreSQL's built-in objects.
pub(crate) const FIRST_USER_OID: u64 = 16_384;

/// Returns a random id for a new schema, table or view. A collision fails the commit, which is then retried. A dropped object's id may
/// recur, so caches by id must tell the two apart.
pub(crate) fn new_oid() -> u32 {
    let span = u64::from(i32::MAX as u32) - FIRST_USER_OID;
    (FIRST_USER_OID + quire_kit::random::below(span)) as u32
}
