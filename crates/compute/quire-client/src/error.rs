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
    /// The request needs the object store, which is down. Nothing was changed, and the call can be retried later.
    #[error("the object store is unavailable: {reason}")]
    StoreDown {
        /// The error of the last request to the object store.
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

/// The metadata key with which a node says that a call has failed because the object store is known to be down.
const STORE_DOWN_KEY: &str = "quire-store-down";
/// The words with which storage nodes of all releases begin to say that a request to the object store has failed.
const STORE_DOWN: &str = "the object store is unavailable: ";

/// Whether a node has given a call up because the object store is known to be down. The call had no effect, and no other node can serve it.
pub(crate) fn is_store_down(status: &Status) -> bool {
    status.metadata().contains_key(STORE_DOWN_KEY)
}

/// Returns the error for a status that reports a failed request to the object store, whether or not an outage is known.
pub(crate) fn store_error(status: &Status) -> Option<ClientError> {
    status.message().strip_prefix(STORE_DOWN).map(|reason| ClientError::StoreDown { reason: reason.to_string() })
}

/// Returns the error for a status that reports a known outage of the object store.
pub(crate) fn outage_error(status: &Status) -> Option<ClientError> {
    if is_store_down(status) { store_error(status) } else { None }
}

/// Makes a known outage of the object store the final answer of an attempt, so that the call to the leader is not repeated.
pub(crate) fn ending_at_outage<T>(attempt: Result<T, Status>) -> Result<Result<T, ClientError>, Status> {
    match attempt {
        Ok(answer) => Ok(Ok(answer)),
        Err(status) => outage_error(&status).map(Err).ok_or(status),
    }
}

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
    fn only_a_known_outage_ends_a_call() {
        let mut status = Status::unavailable("the object store is unavailable: no answer");
        assert!(ending_at_outage::<()>(Err(status.clone())).is_err());
        status.metadata_mut().insert(STORE_DOWN_KEY, tonic::metadata::MetadataValue::from_static("1"));
        let Ok(Err(error)) = ending_at_outage::<()>(Err(status)) else { panic!("the call is repeated") };
        assert_eq!(error.to_string(), "the object store is unavailable: no answer");
    }

    #[test]
    fn a_precondition_without_a_hint_is_a_refusal() {
        assert!(matches!(RetryVerdict::of(&Status::failed_precondition("another log")), RetryVerdict::Refused));
        let mut status = Status::failed_precondition("not the leader");
        status.metadata_mut().insert(LEADER_KEY, tonic::metadata::MetadataValue::from_static(""));
        assert!(matches!(RetryVerdict::of(&status), RetryVerdict::NotLeader(None)));
    }
}
