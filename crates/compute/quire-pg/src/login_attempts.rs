//! The rate limit on password attempts: a small burst, and then a few per second.
//!
//! Attempts are counted by role and source address, so that a client cannot lock out a role's owner who connects from elsewhere. An attempt
//! is counted before its password is checked, because a client with many connections need not wait for the answers. A successful attempt is
//! refunded, so that the connections of a pool can log in together.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::Instant;

/// The sustained interval between two password attempts.
const INTERVAL: Duration = Duration::from_millis(400);
/// The burst of password attempts allowed without delay after a quiet period, because people mistype.
const AT_ONCE: u32 = 5;
/// The longest delay for a password attempt. An attempt that would wait longer is rejected.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The most pairs of source address and role that the login rate limiter tracks. Beyond it, the pair that expires first is evicted. Each
/// takes 16 bytes, however long the role's name is.
const KNOWN_MAX: usize = 16_384;

/// A rate limiter for password attempts, by source address and role.
#[derive(Default)]
pub(crate) struct LoginAttempts {
    hasher: RandomState,
    /// The rate limiter's state: for each hash of client network and role, the time until which its past password attempts count against
    /// the limit.
    known: Mutex<HashMap<u64, Instant>>,
}

/// A handle to a counted password attempt, used to refund it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt(u64);

impl LoginAttempts {
    /// Counts a password attempt and returns how long it must wait before being checked. Returns `None` if the wait would be too long.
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

    /// Removes a login attempt from the rate limit's count, because its password was correct.
    pub(crate) fn take_back(&self, Attempt(key): Attempt, now: Instant) {
        let mut known = self.known.lock();
        match known.get_mut(&key) {
            Some(until) if *until > now + INTERVAL => *until -= INTERVAL,
            _ => drop(known.remove(&key)),
        }
    }
}

/// Returns the source that attempts are counted by: the IPv4 address, or the /64 network of an IPv6 address, since a host controls all of
/// it.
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
