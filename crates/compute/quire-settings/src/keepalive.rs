//! TCP keep-alive settings of a session. quire-pg puts them on the client's socket.

use std::time::Duration;

/// A socket's TCP keep-alive settings: `tcp_keepalives_idle`, `_interval`, `_count` and `tcp_user_timeout`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keepalive {
    /// The idle time after which the first keep-alive probe is sent to the client.
    pub idle: Duration,
    /// The time between unanswered keep-alive probes.
    pub interval: Duration,
    /// The number of unanswered keep-alive probes after which the connection is closed.
    pub count: u32,
    /// How long sent data may stay unacknowledged before the connection is closed; zero for the system's default.
    pub user_timeout: Duration,
}

impl Keepalive {
    /// Returns the value of a TCP keep-alive parameter as SHOW prints it, or `None` for another parameter.
    pub fn value(&self, parameter: &str) -> Option<String> {
        Some(match parameter {
            "tcp_keepalives_idle" => self.idle.as_secs().to_string(),
            "tcp_keepalives_interval" => self.interval.as_secs().to_string(),
            "tcp_keepalives_count" => self.count.to_string(),
            "tcp_user_timeout" => self.user_timeout.as_millis().to_string(),
            _ => return None,
        })
    }

    /// Builds keep-alive settings from the run-time parameters, whose values `get` returns.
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
