//! The trigger functions that PostgreSQL has built in.

use quire_types::FunctionId;

use crate::base::builtin::MODDATETIME;

/// A function of an extension has no fixed oid in PostgreSQL. Stored triggers have this one.
pub(crate) const MODDATETIME_OID: u32 = 14_099;

/// Functions of PostgreSQL's own that triggers call, by their oids.
const OF_TRIGGERS: [(&str, u32); 3] =
    [("tsvector_update_trigger", 3752), ("suppress_redundant_updates_trigger", 1291), (MODDATETIME, MODDATETIME_OID)];

/// The function of that name, if it is one that triggers call.
pub(crate) fn trigger_function(name: &str) -> Option<FunctionId> {
    OF_TRIGGERS.iter().find(|(known, _)| *known == name).map(|(_, oid)| FunctionId(*oid))
}

/// The name of such a function.
pub(crate) fn trigger_function_name(id: FunctionId) -> Option<&'static str> {
    OF_TRIGGERS.iter().find(|(_, oid)| *oid == id.0).map(|(name, _)| *name)
}
