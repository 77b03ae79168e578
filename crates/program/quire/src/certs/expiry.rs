//! Reports the expiry of a running node's certificate in a metric, in the log and in the node's readiness.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, task};
use quire_link::Trust;

use crate::http;

/// The interval between two checks of the node's certificate. The access files of the Postgres port are reread as often.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// How long before the certificate's expiry the log begins to warn. The alert in deploy/prometheus/rules.yaml uses the same time.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 24 * 3600);
const LOG_EVERY: Duration = Duration::from_secs(3600);

/// Checks the node's certificate periodically until shutdown, and returns a readiness check that fails after its expiry. Open connections
/// still work then, but new ones fail.
pub(crate) fn watch(trust: Arc<Trust>, shutdown: Shutdown) -> http::ReadinessCheck {
    let expiry = Arc::new(Expiry { trust, logged: Mutex::default() });
    let periodic = expiry.clone();
    task::spawn("certificate expiry", async move {
        loop {
            periodic.check().await;
            tokio::select! {
                () = clock::sleep(CHECK_EVERY) => {}
                () = shutdown.triggered() => return,
            }
        }
    });
    http::ready(move || {
        let expiry = expiry.clone();
        async move {
            match expiry.check().await {
                State::Valid | State::ExpiresSoon => Ok(()),
                State::Expired => Err("the certificate of this node has expired".to_string()),
            }
        }
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Valid,
    ExpiresSoon,
    Expired,
}

struct Expiry {
    trust: Arc<Trust>,
    /// The certificate's state that was last logged, and when.
    logged: Mutex<Option<(State, Instant)>>,
}

impl Expiry {
    /// Reloads the certificate, sets the expiry metric, and logs a warning or an error if one is due.
    async fn check(&self) -> State {
        let expires = self.trust.expires().await;
        metrics::gauge!("quire_node_certificate_expires_seconds").set(expires.as_secs_f64());
        let state = match expires.checked_sub(clock::wall()) {
            None => State::Expired,
            Some(left) if left < WARN_BEFORE => State::ExpiresSoon,
            Some(_) => State::Valid,
        };
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_none_or(|(before, at)| before != state || clock::since(at) >= LOG_EVERY) {
            *logged = Some((state, clock::now()));
            let expires = humantime::format_rfc3339_seconds(UNIX_EPOCH + expires);
            match state {
                State::Valid => {}
                State::ExpiresSoon => {
                    tracing::warn!(%expires, page = "docs/operating/ports.md", "the certificate of this node expires soon");
                }
                State::Expired => {
                    tracing::error!(%expires, page = "docs/operating/ports.md", "the certificate of this node has expired: new connections fail");
                }
            }
        }
        state
    }
}
