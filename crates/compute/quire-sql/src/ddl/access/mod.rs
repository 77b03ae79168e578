//! Access control: roles, grants, ownership and policies.

pub(crate) mod grants;
pub(super) mod new_owner;
pub(crate) mod ownership;
pub(crate) mod policies;
mod public_schema;
pub(super) mod role_access;
pub(crate) mod roles;
