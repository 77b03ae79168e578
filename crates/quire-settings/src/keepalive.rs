//! TCP keep-alive settings of a session. quire-pg puts them on the client's socket.

use std::time::Duration;

/// `tcp_keepalives_idle`, `_interval`, `_count` and `tcp_user_timeout`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keepalive {
    /// After so much silence the client is asked.
    pub idle: Duration,
    /// Without an answer, again after so long.
    pub interval: Duration,
    /// Questions without an answer after which it is gone.
    pub count: u32,
    /// How long data that was sent may go without a sign that it has arrived; zero for as long as the system waits.
    pub user_timeout: Duration,
}

impl Keepalive {
    /// A parameter's value, as SHOW gives it.
    pub fn value(&self, parameter: &str) -> Option<String> {
        Some(match parameter {
            "tcp_keepalives_idle" => self.idle.as_secs().to_string(),
            "tcp_keepalives_interval" => self.interval.as_secs().to_string(),
            "tcp_keepalives_count" => self.count.to_string(),
            "tcp_user_timeout" => self.user_timeout.as_millis().to_string(),
            _ => return None,
        })
    }

    /// What parameters say whose values `get` gives.
    pub(crate) fn new(get: impl Fn(&str) -> Option<u64>) -> Keepalive {
        let number = |parameter| get(parameter).unwrap_or_default();
        Keepalive {
            idle: Duration::from_secs(number("tcp_keepalives_idle")),
            interval: Duration::from_secs(number("tcp_keepalives_interval")),
            count: number("tcp_keepalives_count") as u32,
            user_timeout: Duration::from_millis(number("tcp_user_timeout")),
        }
    }
}
