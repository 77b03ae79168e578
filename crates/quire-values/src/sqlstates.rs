//! SQLSTATEs that are not written in the program: those of users, and those that other nodes report.

use std::collections::HashSet;

use parking_lot::Mutex;
use quire_error::sqlstate;

/// SQLSTATEs of users' own that a node keeps, of which there are millions. Whoever comes later is told of an exception without one.
const OWN_CODES_MAX: usize = 10_000;

/// A code that lasts: errors have those that are in the program.
pub fn intern_sqlstate(code: &str) -> &'static str {
    static KNOWN: Mutex<Option<HashSet<&'static str>>> = Mutex::new(None);
    let mut known = KNOWN.lock();
    let known = known.get_or_insert_default();
    if let Some(code) = known.get(code) {
        return code;
    }
    if known.len() >= OWN_CODES_MAX {
        return sqlstate::RAISE_EXCEPTION;
    }
    let code: &'static str = Box::leak(code.to_string().into_boxed_str());
    known.insert(code);
    code
}
