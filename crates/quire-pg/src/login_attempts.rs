//! The rate limit of password attempts: a few times at once, and then a few times a second.
//!
//! Attempts are counted by role and by where they come from, so that nobody can keep a role's owner out from elsewhere. An attempt is counted before its
//! password is looked at, whatever it is: who has many connections would not wait for the answers to wrong ones. A right one is taken back, so that
//! the connections of a pool come in together.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::Instant;

/// Between two attempts, in the long run.
const INTERVAL: Duration = Duration::from_millis(400);
/// Attempts without a wait, when there was none for a while: people mistype.
const AT_ONCE: u32 = 5;
/// Who would have to wait longer is sent away.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Places and roles that are remembered. Each is 16 bytes, however long the role's name is.
const KNOWN_MAX: usize = 16_384;

/// The attempts of late.
#[derive(Default)]
pub(crate) struct LoginAttempts {
    hasher: RandomState,
    /// For a place and a role: when its attempts will have been waited for.
    known: Mutex<HashMap<u64, Instant>>,
}

/// An attempt that counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt(u64);

impl LoginAttempts {
    /// Counts an attempt: what it has to wait for before its password is looked at. `None` when there are too many before it.
    pub(crate) fn count(&self, from: IpAddr, role: &str, now: Instant) -> Option<(Attempt, Duration)> {
        let key = self.hasher.hash_one((network(from), role));
        let mut known = self.known.lock();
        let until = known.get(&key).copied().unwrap_or(now).max(now) + INTERVAL;
        let wait = (until - now).saturating_sub(AT_ONCE * INTERVAL);
        if wait > WAIT_MAX {
            return None;
        }
        if known.len() >= KNOWN_MAX && !known.contains_key(&key) {
            known.retain(|_, until| *until > now);
            let first = known.iter().min_by_key(|(_, until)| **until).map(|(key, _)| *key);
            if let Some(first) = first.filter(|_| known.len() >= KNOWN_MAX) {
                known.remove(&first);
            }
        }
        known.insert(key, until);
        Some((Attempt(key), wait))
    }

    /// The password was right.
    pub(crate) fn take_back(&self, Attempt(key): Attempt, now: Instant) {
        let mut known = self.known.lock();
        match known.get_mut(&key) {
            Some(until) if *until > now + INTERVAL => *until -= INTERVAL,
            _ => drop(known.remove(&key)),
        }
    }
}

/// Who has one address of IPv6 has all of its network.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quire_kit::clock;

    use super::{KNOWN_MAX, LoginAttempts};

    #[test]
    fn many_tries_wait_and_others_do_not() {
        let (attempts, now) = (LoginAttempts::default(), clock::now());
        let attacker = "2001:db8::1".parse().expect("an address");
        let neighbour = "2001:db8::ffff".parse().expect("an address");
        let elsewhere = "192.0.2.1".parse().expect("an address");
        let wait = |from, role, now| attempts.count(from, role, now).map(|(_, wait)| wait.as_millis());
        let waits: Vec<_> = (0..7).map(|_| wait(attacker, "app", now)).collect();
        assert_eq!(waits, [0, 0, 0, 0, 0, 400, 800].map(Some));
        assert_eq!(wait(neighbour, "app", now), Some(1200), "the same network");
        assert_eq!((wait(elsewhere, "app", now), wait(attacker, "other", now)), (Some(0), Some(0)));
        assert!((0..100).any(|_| wait(attacker, "app", now).is_none()), "the queue has an end");
        assert_eq!(wait(attacker, "app", now + Duration::from_secs(60)), Some(0), "all is forgotten");
    }

    #[test]
    fn right_passwords_do_not_count() {
        let (attempts, now) = (LoginAttempts::default(), clock::now());
        let pool = "192.0.2.1".parse().expect("an address");
        for _ in 0..100 {
            let (counted, wait) = attempts.count(pool, "app", now).expect("there is no queue");
            assert!(wait.is_zero());
            attempts.take_back(counted, now);
        }
        assert!(attempts.known.lock().is_empty());
    }

    #[test]
    fn what_is_remembered_has_a_bound() {
        let (attempts, now) = (LoginAttempts::default(), clock::now());
        let from = "192.0.2.1".parse().expect("an address");
        for role in 0..KNOWN_MAX + 100 {
            assert!(attempts.count(from, &role.to_string(), now).is_some());
        }
        assert_eq!(attempts.known.lock().len(), KNOWN_MAX);
    }
}
