//! Converts the errors of the storage client and the log's verdicts on commits to PostgreSQL's errors.

use quire_client::ClientError;
use quire_error::sqlstate;
use quire_operators::errors::storage_error;
use quire_types::{Outcome, TableDef};

use crate::SqlError;

/// Converts an error of the storage client to an SQL error.
pub(crate) fn client_error(error: ClientError) -> SqlError {
    let message = error.to_string();
    match error {
        ClientError::Unknown(_) => SqlError::new(sqlstate::TRANSACTION_RESOLUTION_UNKNOWN, message)
            .with_hint("The transaction may have been committed, or may still be; ask quire_txn_status before running it again."),
        ClientError::NotYet { .. } => SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("\"quire admin status\" shows which node is to be upgraded."),
        ClientError::Unreadable { reason } => {
            SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, "the database cannot be read as of that point").with_detail(sentence(&reason))
        }
        ClientError::TooLarge { .. } => SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message),
        ClientError::Full { .. } => {
            SqlError::new(sqlstate::DISK_FULL, message).with_hint("Free space on the storage nodes or in the object store.")
        }
        _ => storage_error(message, "Check that a majority of the storage nodes is running and reachable."),
    }
}

/// Capitalizes a text and ends it with a full stop.
fn sentence(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_uppercase().to_string()).unwrap_or_default();
    format!("{first}{}.", letters.as_str())
}

/// Converts the replicated log's reason for not committing a transaction to an SQL error.
pub(crate) fn outcome_error(outcome: &Outcome, tables: impl Fn(quire_types::TableId) -> Option<std::sync::Arc<TableDef>>) -> SqlError {
    let retry = "The transaction might succeed if retried.";
    let name = |id| tables(id).map_or_else(|| "?".to_string(), |t| t.name.clone());
    let conflict = |detail: String| {
        SqlError::new(sqlstate::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
            .with_detail(detail)
            .with_hint(retry)
    };
    let given_up = |detail: &str| SqlError::new(sqlstate::SERIALIZATION_FAILURE, GIVEN_UP).with_detail(detail).with_hint(retry);
    match outcome {
        Outcome::Committed(_) => SqlError::internal("a committed transaction was reported as failed"),
        Outcome::RowConflict { table, row } => {
            conflict(format!("Row {row} of table \"{}\" was changed or locked by another transaction.", name(*table)))
        }
        Outcome::KeyConflict { table, .. } => conflict(format!("A key of table \"{}\" was written by another transaction.", name(*table))),
        Outcome::ReadConflict { table } => {
            SqlError::new(sqlstate::SERIALIZATION_FAILURE, "could not serialize access due to read/write dependencies among transactions")
                .with_detail(format!("What was read of table \"{}\" was written by another transaction.", name(*table)))
                .with_hint(retry)
        }
        Outcome::SchemaConflict { table } => {
            conflict(format!("Table \"{}\" was altered, truncated or dropped by another transaction.", name(*table)))
        }
        Outcome::CatalogConflict(why) => conflict(format!("{why}.")),
        Outcome::SnapshotTooOld => conflict("The transaction's snapshot is older than the log's memory of keys and locks.".to_string()),
        Outcome::LacksLocks => conflict("The transaction has lost its locks.".to_string()),
        Outcome::Expelled => given_up("The storage nodes have expelled the compute node, because it did not answer."),
        Outcome::Abandoned => {
            given_up("quire_txn_status has reported that the transaction did not commit, while its compute node did not answer.")
        }
        Outcome::ReadOnly => during_recovery("COMMIT"),
        Outcome::OverLimit { bytes_max } => SqlError::new(sqlstate::DISK_FULL, "the database would exceed its size limit")
            .with_detail(format!("quire.size_limit is {bytes_max} bytes."))
            .with_hint("Drop or truncate tables, or have a superuser raise the limit. Deleted rows count until they are compacted."),
        Outcome::FutureSnapshot => SqlError::internal("the snapshot is not in the log's past"),
        Outcome::Denied(why) => SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, why.clone()),
        Outcome::Refused(why) => SqlError::internal(format!("the log refused the transaction: {why}")),
        Outcome::Stale => SqlError::internal("a transaction was answered as if it were a seal"),
    }
}

/// Returns the error 25006 for a command that a read-only transaction may run, but not on a standby or a demoted database.
pub(crate) fn during_recovery(what: &str) -> SqlError {
    SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} during recovery"))
        .with_detail("The database is a standby, or has been demoted.")
}

/// Whether an error is a serialization failure, so that a retry on a fresh snapshot may succeed.
pub(crate) fn is_retryable(error: &SqlError) -> bool {
    error.code == sqlstate::SERIALIZATION_FAILURE && !is_given_up(error)
}

/// The message for a transaction that the log has fenced.
const GIVEN_UP: &str = "the transaction was rolled back because its compute node was lost for a while";

/// Whether the log has fenced a transaction. The node must not run it again, because its client may have done so already.
pub(crate) fn is_given_up(error: &SqlError) -> bool {
    error.code == sqlstate::SERIALIZATION_FAILURE && error.message == GIVEN_UP
}
