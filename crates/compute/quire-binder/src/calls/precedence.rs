//! Decides when a user's function wins over a built-in one that PostgreSQL 15 lacks, wherever `pg_catalog` is in the search path.
//!
//! Applications define functions such as `uuidv7()` themselves, and must keep them when Quire gains a function of that name. But any role
//! that may create objects in a schema of the path could take over such a call, so the caller must trust the function's owner.
//! Functions such as `time_bucket` yield without that trust: no PostgreSQL has them, and there the call means the user's function.

use quire_types::FunctionDef;

use crate::Environment;
use crate::builtins::Signature;

/// Whether a user's function wins over a function or keyword that came with PostgreSQL 16 or later.
pub(crate) fn wins_over_later(env: &dyn Environment, def: &FunctionDef) -> bool {
    !env.is_version_18() && env.trusts(def)
}

/// Whether a user's function wins over a built-in one that the search path does not put behind the user's. The function of a created
/// extension yields only within the extension's own schema.
pub(crate) fn wins_over(env: &dyn Environment, def: &FunctionDef, builtin: &Signature) -> bool {
    match builtin.extension {
        _ if builtin.oid != 0 => false,
        _ if builtin.always_yields => true,
        _ if builtin.is_later => wins_over_later(env, def),
        // PostgreSQL has no such function in this database.
        Some(name) if env.catalog().extension(name).is_none() => true,
        _ => env.trusts(def),
    }
}
