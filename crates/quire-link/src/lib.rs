//! How nodes reach each other, and know each other: connections of gRPC, encrypted and by certificates on both sides where the operator gives them.
//!
//! A certificate says in an alternative name of URI form what its owner is: `quire://CLUSTER/storage/2`, `quire://CLUSTER/compute` or
//! `quire://CLUSTER/admin`. Whoever signs them is trusted with that, so it is an authority for this purpose alone. Addresses are not looked at: they
//! change, and a storage node is as good as another.
//!
//! [`dial`] makes connections, [`incoming`] takes them, and [`Guard`] asks for each call whether its caller may make it. Without a [`Trust`]
//! everything is in clear and everybody may call everything.
#![forbid(unsafe_code)]

mod identity;
pub use identity::{Identity, Role, cluster_of};

mod trust;
pub use trust::{Trust, TrustError, TrustFiles, verify_signed_by};

mod dial;
pub use dial::{Duplex, connect_session, dial, dial_peer};

mod kept_call;
pub use kept_call::{KeptCall, OpenCall};

mod listen;
pub use listen::{Caller, Connection, incoming};

mod unencrypted;

mod guard;
pub use guard::{Guard, Guarded};
