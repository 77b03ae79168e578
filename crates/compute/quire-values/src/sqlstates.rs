//! Interns the SQLSTATEs that are not constants in the program: user-defined codes, and codes that other nodes report.

use std::collections::HashSet;

use parking_lot::Mutex;
use quire_error::sqlstate;

/// The maximum number of SQLSTATEs that a node interns, out of millions of possible codes. Further codes are reported as `raise_exception`
/// (P0001).
const OWN_CODES_MAX: usize = 10_000;

/// Interns a SQLSTATE that is known only at run time, since errors hold a `&'static str`.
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
