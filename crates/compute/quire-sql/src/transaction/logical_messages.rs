//! The messages of `pg_logical_emit_message` that a statement or a transaction has not committed yet.

use imbl::Vector;
use quire_error::sqlstate;
use quire_types::{COMMIT_BYTES_MAX, LogicalMessage};

use crate::SqlError;

/// The most bytes of a transaction's logical messages. They travel in the commit's log entry, and must leave room for its rows.
const MESSAGES_BYTES_MAX: usize = 16 << 20;
const _: () = assert!(2 * MESSAGES_BYTES_MAX <= COMMIT_BYTES_MAX, "messages take at most half of a log entry");
/// The bytes that a message counts beside its prefix and content, so that empty messages are limited too.
const OVERHEAD_BYTES: usize = 16;

/// Logical messages in order. Cloning is cheap.
#[derive(Clone, Default)]
pub(crate) struct LogicalMessages {
    messages: Vector<LogicalMessage>,
    bytes: usize,
}

impl LogicalMessages {
    /// Adds a message. Fails with 54000 if the messages would not fit into a commit.
    pub(crate) fn push(&mut self, message: LogicalMessage) -> Result<(), SqlError> {
        let bytes = self.bytes + OVERHEAD_BYTES + message.prefix.len() + message.content.len();
        if bytes > MESSAGES_BYTES_MAX {
            let detail = format!("The logical messages of a statement or a transaction may take {} MiB.", MESSAGES_BYTES_MAX >> 20);
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "logical messages are too large").with_detail(detail));
        }
        self.bytes = bytes;
        self.messages.push_back(message);
        Ok(())
    }

    /// Adds the messages of a nested operation, which has enforced the limit on them. The transaction enforces it on the sum.
    pub(crate) fn append(&mut self, other: LogicalMessages) {
        self.bytes += other.bytes;
        self.messages.append(other.messages);
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &LogicalMessage> {
        self.messages.iter()
    }
}
