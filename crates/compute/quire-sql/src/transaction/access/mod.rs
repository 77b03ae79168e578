//! Access control within a transaction: the current role, default privileges, row-level security and restricted settings.

pub(crate) mod default_privileges;
pub(crate) mod earlier_rights;
pub(crate) mod identity;
pub(crate) mod restricted_settings;
pub(crate) mod row_security;
