//! The shutdown signal for tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

/// A shutdown signal shared by many tasks. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Shutdown(Arc<Signal>);

#[derive(Debug, Default)]
struct Signal {
    token: CancellationToken,
    /// A lock-free copy of whether shutdown was triggered. Sessions read it at each message, and the underlying token would take a lock
    /// that all sessions share.
    is_triggered: AtomicBool,
    parent: Option<Shutdown>,
}

impl Shutdown {
    /// Creates a shutdown signal that is not triggered.
    pub fn new() -> Shutdown {
        Shutdown::default()
    }

    /// Triggers the shutdown signal, including its children.
    pub fn trigger(&self) {
        self.0.is_triggered.store(true, Ordering::Release);
        self.0.token.cancel();
    }

    /// Whether this shutdown signal or one of its ancestors was triggered.
    pub fn is_triggered(&self) -> bool {
        self.0.is_triggered.load(Ordering::Acquire) || self.0.parent.as_ref().is_some_and(Shutdown::is_triggered)
    }

    /// Waits until the shutdown signal is triggered.
    pub async fn triggered(&self) {
        self.0.token.cancelled().await;
    }

    /// Creates a child signal, which can be triggered alone and is also triggered with its parent.
    pub fn child(&self) -> Shutdown {
        Shutdown(Arc::new(Signal { token: self.0.token.child_token(), is_triggered: AtomicBool::new(false), parent: Some(self.clone()) }))
    }
}
