//! Access control: roles, grants, ownership and policies.

pub(crate) mod grants;
pub(crate) mod ownership;
pub(crate) mod policies;
pub(crate) mod roles;
