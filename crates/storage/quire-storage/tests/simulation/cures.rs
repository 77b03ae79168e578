//! Faults that the storage group once had. Without what cured one, the simulation must find it again.

use std::time::Duration;

use tonic::Status;

/// A safeguard against a past storage bug, which a simulation can disable to check that it finds the bug again. The safeguard's code stays
/// in place, but the network calls that it needs fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cure {
    /// The replication of a large log entry gets enough time to arrive. Without that it is resent for ever, and nothing commits.
    TimeForLargeEntries,
    /// The safeguard by which a node records its durable log position, and so detects lost entries. Without it, the node also votes for
    /// nodes that lack those entries.
    NoteBesideTheLog,
    /// The safeguard that a leader which stops or has no disk space transfers its leadership. Without it, nothing commits until an
    /// election, or ever.
    Succession,
}

impl Cure {
    /// Returns the effect of the disabled safeguard on a call between nodes: an error, or a limit on its duration.
    pub(super) fn without(self, call: &str) -> Result<Option<Duration>, Status> {
        match (self, call) {
            (Cure::TimeForLargeEntries, "SendAhead" | "Appends") => Err(Status::unimplemented("sent whole")),
            (Cure::TimeForLargeEntries, "Append") => Ok(Some(Duration::from_millis(150))),
            (Cure::Succession, "TransferLeader") => Err(Status::unavailable("lost")),
            _ => Ok(None),
        }
    }
}
