//! The trigger functions that PostgreSQL has built in.

use quire_types::FunctionId;

use crate::base::builtin::MODDATETIME;

/// The oid by which stored triggers refer to `moddatetime`. In PostgreSQL an extension's function has no fixed oid.
pub(crate) const MODDATETIME_OID: u32 = 14_099;

/// The built-in trigger functions, with their oids.
const OF_TRIGGERS: [(&str, u32); 3] =
    [("tsvector_update_trigger", 3752), ("suppress_redundant_updates_trigger", 1291), (MODDATETIME, MODDATETIME_OID)];

/// Returns the id of the built-in trigger function with this name, if there is one.
pub(crate) fn trigger_function(name: &str) -> Option<FunctionId> {
    OF_TRIGGERS.iter().find(|(known, _)| *known == name).map(|(_, oid)| FunctionId(*oid))
}

/// Returns the name of the built-in trigger function with this id, if there is one.
pub(crate) fn trigger_function_name(id: FunctionId) -> Option<&'static str> {
    OF_TRIGGERS.iter().find(|(_, oid)| *oid == id.0).map(|(name, _)| *name)
}
