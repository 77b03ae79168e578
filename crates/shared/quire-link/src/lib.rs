//! Connections between nodes: gRPC, with mutual TLS if the operator provides certificates.
//!
//! A certificate states its owner's role in a URI alternative name: `quire://CLUSTER/storage/2`, `quire://CLUSTER/compute` or
//! `quire://CLUSTER/admin`. The signer is trusted with that, so the authority should serve this purpose alone. Addresses are not checked:
//! they change, and any storage node is as good as another.
//!
//! [`dial`] makes connections, [`incoming`] accepts them, and [`Guard`] authorizes each call. Without a [`Trust`], nothing is encrypted and
//! every call is allowed.
#![forbid(unsafe_code)]

mod identity;
pub use identity::{Identity, Role, cluster_of};

mod trust;
pub use trust::{Trust, TrustError, TrustFiles, verify_signed_by};

mod dial;
pub use dial::{Duplex, connect_session, dial, dial_pages, dial_peer};

mod kept_call;
pub use kept_call::{OpenCall, ReusableCall};

mod listen;
pub use listen::{Caller, Connection, incoming};

mod unencrypted;

mod guard;
pub use guard::{Guard, GuardedService};
