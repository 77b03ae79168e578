//! The state of the materialized views that a node keeps fresh.

use serde::{Deserialize, Serialize};

/// How fresh a materialized view is, and how its last refresh went.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Freshness {
    /// The oid of the materialized view.
    pub view: u32,
    /// The name of the node that refreshes the view.
    pub node: String,
    /// The LSN at which the view's rows equal its query.
    pub lsn: Option<u64>,
    /// The time, in microseconds since 1970, before which all commits are in the view.
    pub at: Option<i64>,
    /// How the last refresh computed the rows: `changes`, `groups` or `full`.
    pub way: Option<String>,
    /// Why the last refresh recomputed groups or the whole query.
    pub reason: Option<String>,
    pub milliseconds: Option<f64>,
    /// The error of the last attempt, if it has failed.
    pub error: Option<String>,
    /// The LSN of the snapshot that the next refresh will read, which storage must retain.
    pub held: Option<u64>,
}
