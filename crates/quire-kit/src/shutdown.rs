//! The signal by which tasks are told to stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

/// Tells many tasks to stop. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Shutdown(Arc<Signal>);

#[derive(Debug, Default)]
struct Signal {
    token: CancellationToken,
    /// Sessions read this at each message. The token would take a lock that all of them share.
    is_triggered: AtomicBool,
    parent: Option<Shutdown>,
}

impl Shutdown {
    /// Not triggered yet.
    pub fn new() -> Shutdown {
        Shutdown::default()
    }

    /// Tells everyone.
    pub fn trigger(&self) {
        self.0.is_triggered.store(true, Ordering::Release);
        self.0.token.cancel();
    }

    /// True once triggered.
    pub fn is_triggered(&self) -> bool {
        self.0.is_triggered.load(Ordering::Acquire) || self.0.parent.as_ref().is_some_and(Shutdown::is_triggered)
    }

    /// Completes once triggered.
    pub async fn triggered(&self) {
        self.0.token.cancelled().await;
    }

    /// A part that can be stopped alone and stops with the whole.
    pub fn child(&self) -> Shutdown {
        Shutdown(Arc::new(Signal { token: self.0.token.child_token(), is_triggered: AtomicBool::new(false), parent: Some(self.clone()) }))
    }
}
