//! DROP, and the dependencies that RESTRICT and CASCADE follow.

pub(crate) mod absent_objects;
pub(super) mod dependent_foreign_keys;
pub(crate) mod dependents;
pub(super) mod drop_column;
pub(super) mod drop_foreign;
pub(super) mod drop_tables;
pub(crate) mod drops;
pub(crate) mod object_dependents;
pub(super) mod used_objects;
pub(crate) mod view_defaults;
