//! Errors of calls to storage.

use quire_types::TxnId;
use tonic::{Code, Status};

/// An error of a call to the storage service.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// No storage node completed the request in time. Nothing was changed, and the call can be retried later.
    #[error("storage is unavailable: {reason}")]
    Unavailable {
        /// The error of the last attempt.
        reason: String,
    },
    /// A commit timed out and may have succeeded. A retry with the same transaction id returns its outcome.
    #[error("no answer from storage: the outcome of transaction {0} is unknown")]
    Unknown(TxnId),
    /// Storage rejected the request, and a retry would not help.
    #[error("storage refused the request: {reason}")]
    Refused {
        /// The reason that storage gave for rejecting the request.
        reason: String,
    },
    /// The request needs a newer version of Quire than some storage node runs. Nothing was changed.
    #[error("not before every storage node runs this version of Quire: {reason}")]
    NotYet {
        /// A description of the feature that some storage node lacks.
        reason: String,
    },
    /// The database cannot be read as of the requested point in time.
    #[error("the database cannot be read as of that point: {reason}")]
    Unreadable {
        /// Why the point cannot be read, and the earliest point that can.
        reason: String,
    },
    /// The request exceeds the message size limit. Nothing was sent.
    #[error("{what} of {bytes} bytes is larger than the limit of {bytes_max} bytes")]
    TooLarge {
        /// A description of the oversized item, for the error message.
        what: &'static str,
        /// The size of the oversized item.
        bytes: u64,
        /// The size limit that was exceeded.
        bytes_max: u64,
    },
    /// A disk, quota or bucket is full. Nothing was changed.
    #[error("storage is full: {reason}")]
    Full {
        /// Which disk, quota or bucket is full, with its error message.
        reason: String,
    },
}

/// The error for a malformed storage address.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadAddress(pub(crate) String);

/// The classification of a failed storage call, which decides whether and where to retry.
pub(crate) enum RetryVerdict {
    /// The node is not the leader. Holds the leader's address if the node knows it.
    NotLeader(Option<String>),
    /// This node cannot serve the request now, but another may.
    Elsewhere,
    /// Storage is out of space.
    Full,
    /// The request was rejected, and no other node would accept it.
    Refused,
}

/// The metadata key under which a node that is not the leader names the leader.
pub(crate) const LEADER_KEY: &str = "quire-leader";

impl RetryVerdict {
    pub(crate) fn of(status: &Status) -> RetryVerdict {
        match status.code() {
            Code::FailedPrecondition => match status.metadata().get(LEADER_KEY) {
                Some(hint) => RetryVerdict::NotLeader(hint.to_str().ok().and_then(leader_address)),
                None => RetryVerdict::Refused,
            },
            Code::InvalidArgument | Code::OutOfRange | Code::AlreadyExists | Code::Unimplemented | Code::PermissionDenied => {
                RetryVerdict::Refused
            }
            Code::ResourceExhausted => RetryVerdict::Full,
            _ => RetryVerdict::Elsewhere,
        }
    }
}

/// Extracts the address from a leader hint of the form `<node id>=<address>`.
fn leader_address(hint: &str) -> Option<String> {
    hint.split_once('=').map(|(_, address)| address.trim().to_string()).filter(|a| !a.is_empty())
}

/// True when the connection itself could not be made, so that the request cannot have had an effect.
pub(crate) fn never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() || error.is::<BadAddress>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Formats a gRPC status as text, including the causes that tonic omits from the message.
pub(crate) fn reason(address: &str, status: &Status) -> String {
    let mut text = format!("{address}: {}", status.message());
    if status.message().is_empty() {
        text = format!("{address}: {}", status.code());
    }
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
        source = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_hint_is_an_address_or_nothing() {
        assert_eq!(leader_address("2=10.0.0.2:7101").as_deref(), Some("10.0.0.2:7101"));
        assert_eq!(leader_address(""), None);
        assert_eq!(leader_address("2="), None);
    }

    #[test]
    fn a_precondition_without_a_hint_is_a_refusal() {
        assert!(matches!(RetryVerdict::of(&Status::failed_precondition("another log")), RetryVerdict::Refused));
        let mut status = Status::failed_precondition("not the leader");
        status.metadata_mut().insert(LEADER_KEY, tonic::metadata::MetadataValue::from_static(""));
        assert!(matches!(RetryVerdict::of(&status), RetryVerdict::NotLeader(None)));
    }
}
