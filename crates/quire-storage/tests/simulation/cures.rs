//! Faults that the storage group once had. Without what cured one, the simulation must find it again.

use std::time::Duration;

use tonic::Status;

/// What a group is without. It is not taken out of the code: what it needs of others fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cure {
    /// A large entry has the time that it needs to arrive. Otherwise it is sent again for ever, and nobody commits.
    TimeForLargeEntries,
    /// A node knows how far its log had come, and so that some of it is gone. Otherwise it votes for who lacks it, too.
    NoteBesideTheLog,
    /// A leader that stops, or has no room, has another one lead. Otherwise nobody commits until the others have waited long enough, or ever.
    Succession,
}

impl Cure {
    /// What becomes of a call of another node without it: the longest time that it may take.
    pub(super) fn without(self, call: &str) -> Result<Option<Duration>, Status> {
        match (self, call) {
            (Cure::TimeForLargeEntries, "SendAhead" | "Appends") => Err(Status::unimplemented("sent whole")),
            (Cure::TimeForLargeEntries, "Append") => Ok(Some(Duration::from_millis(150))),
            (Cure::Succession, "TransferLeader") => Err(Status::unavailable("lost")),
            _ => Ok(None),
        }
    }
}
