//! DROP, and the dependencies that RESTRICT and CASCADE follow.

pub(crate) mod absent_objects;
pub(crate) mod dependents;
pub(crate) mod drops;
pub(super) mod object_dependents;
pub(super) mod used_objects;
