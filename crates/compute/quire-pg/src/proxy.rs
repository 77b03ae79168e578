//! `quire proxy`: one address for clients, whose sessions move between compute nodes.
//!
//! The proxy authenticates clients as a compute node does. `relay` then forwards their messages, and keeps each session's state as its node
//! reports it. `balancer` chooses nodes, `upstream` opens sessions on them, and `requests` tracks a client's unanswered requests. While a
//! group has no node, its sessions are *parked* in an engine within the proxy, which answers health checks. `scaler` stops idle groups and
//! starts them again.

use std::sync::Arc;
use std::time::Duration;

use quire_client::Peers;
use quire_sql::Engine;

pub(crate) mod balancer;
pub(crate) mod pipe;
pub(crate) mod relay;
mod requests;
mod scaler;
pub(crate) mod upstream;

use balancer::Balancer;
use scaler::Scaler;
pub use scaler::{Scale, ScalingConfig};

/// The configuration of a proxy.
#[derive(Clone)]
pub struct ProxyOptions {
    /// How long a statement waits for a compute node to become available.
    pub wake_timeout: Duration,
    /// The configuration for stopping idle compute groups and starting them again.
    pub scaling: Option<ScalingConfig>,
}

/// The state that all sessions of a proxy share: the load balancer, and the scaler that stops and starts compute groups.
pub(crate) struct Proxy {
    balancer: Arc<Balancer>,
    scaler: Option<Arc<Scaler>>,
    wake_timeout: Duration,
}

impl Proxy {
    pub(crate) fn new(options: ProxyOptions) -> Proxy {
        for counter in ["quire_proxy_moves_total", "quire_proxy_wakes_total", "quire_proxy_lost_sessions_total"] {
            metrics::counter!(counter).increment(0);
        }
        metrics::gauge!("quire_proxy_sessions").increment(0);
        let groups = options.scaling.iter().flat_map(|scaling| scaling.groups.clone());
        let balancer = Arc::new(Balancer::new(groups));
        Proxy { balancer, scaler: options.scaling.map(|scaling| Arc::new(Scaler::new(scaling))), wake_timeout: options.wake_timeout }
    }

    /// Follows the node list and wakes groups for their jobs, until the future is dropped.
    pub(crate) async fn follow(&self, engine: &Arc<Engine>) {
        let waking = futures::future::OptionFuture::from(self.scaler.as_ref().map(|scaler| scaler.wake_for_jobs(engine)));
        futures::future::join(self.follow_nodes(engine.peers()), waking).await;
    }

    /// Feeds each update of the node list to the balancer and the scaler.
    async fn follow_nodes(&self, peers: &Peers) {
        let mut list = peers.watch();
        loop {
            let nodes = list.borrow_and_update().clone();
            self.scaler.iter().for_each(|scaler| scaler.look(&nodes));
            self.balancer.update(&nodes);
            list.changed().await.expect("the list lives as long as its owner, who is borrowed");
        }
    }
}
