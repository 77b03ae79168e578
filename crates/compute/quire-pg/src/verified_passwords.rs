//! Remembers for a minute which passwords are right. Each request over HTTP has a password, and deriving its key takes milliseconds.
//!
//! No password is kept, only a hash under a key that never leaves the process.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_sql::password::{Key, Verifier, sign};

use crate::hba::Caller;

/// How long the outcomes of checks are remembered, and how many. Then all are forgotten, which costs each client one derivation.
const KEPT_FOR: Duration = Duration::from_secs(60);
const KNOWN_MAX: usize = 16_384;

/// Whether a password is right, once that is known. Attempts with one password take the lock in turn, so only the first derives a key.
pub(crate) type Verdict = Arc<tokio::sync::Mutex<Option<bool>>>;

/// The outcomes of recent checks of passwords.
pub(crate) struct VerifiedPasswords {
    secret: Key,
    known: Mutex<Known>,
}

struct Known {
    since: Instant,
    verdicts: HashMap<Key, Verdict>,
}

impl VerifiedPasswords {
    pub(crate) fn new() -> VerifiedPasswords {
        let mut secret = Key::default();
        quire_kit::random::fill(&mut secret);
        VerifiedPasswords { secret, known: Mutex::new(Known { since: clock::now(), verdicts: HashMap::new() }) }
    }

    /// Returns the verdict on a caller's password. A role whose password has changed or expired has another verifier, and so no verdict.
    pub(crate) fn verdict(&self, caller: &Caller<'_>, verifier: &Verifier, password: &str, now: Instant) -> Verdict {
        let who = sign(&self.secret, format!("{} {}", caller.from, caller.role).as_bytes());
        let key = sign(&who, &[&verifier.stored_key[..], password.as_bytes()].concat());
        let mut known = self.known.lock();
        if now - known.since >= KEPT_FOR || known.verdicts.len() >= KNOWN_MAX {
            *known = Known { since: now, verdicts: HashMap::new() };
        }
        known.verdicts.entry(key).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::sync::Arc;

    use quire_kit::clock;
    use quire_sql::password::Verifier;

    use super::{KEPT_FOR, VerifiedPasswords};
    use crate::hba::Caller;

    #[test]
    fn a_verdict_holds_for_one_password_role_address_and_verifier() {
        let verified = VerifiedPasswords::new();
        let now = clock::now();
        let from = IpAddr::from([192, 0, 2, 1]);
        let caller = Caller { role: "app", groups: &[], database: "quire", from, to: from, is_encrypted: true };
        let verifier = Verifier::of(b"right").expect("a password");
        let first = verified.verdict(&caller, &verifier, "right", now);
        assert!(Arc::ptr_eq(&first, &verified.verdict(&caller, &verifier, "right", now)));
        let others = [
            verified.verdict(&caller, &verifier, "wrong", now),
            verified.verdict(&Caller { role: "other", ..caller }, &verifier, "right", now),
            verified.verdict(&Caller { from: IpAddr::from([192, 0, 2, 2]), ..caller }, &verifier, "right", now),
            verified.verdict(&caller, &Verifier::of(b"changed").expect("a password"), "right", now),
            verified.verdict(&caller, &verifier, "right", now + KEPT_FOR),
        ];
        assert!(!others.iter().any(|other| Arc::ptr_eq(&first, other)));
    }
}
