//! Fires the triggers of statements that change rows.

pub(crate) mod firing;
pub(crate) mod moddatetime;
pub(super) mod trigger_access;
