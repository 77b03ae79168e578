//! Frames the texts of `wal2json` and `test_decoding` as messages, and gives each its position.

use std::sync::Arc;

use quire_error::{SqlError, sqlstate};
use quire_operators::held_rows::{Charge, HeldRows};
use quire_types::{LogicalMessage, StreamPosition};
use quire_values::{VALUE_BYTES_MAX, write_timestamp_in};

use super::{Messages, commit_position, lone_message_position};
use crate::setup::TextSetup;
use crate::text_formats::{RowChange, TextTable, Transaction};

/// The longest message that has a whole transaction. It must fit one `text` value, as in PostgreSQL.
const JOINED_BYTES_MAX: usize = VALUE_BYTES_MAX;
const JOINED_HINT: &str = "Read this transaction with the option \"write-in-chunks\", or with \"format-version\" 2.";

/// What a decoder remembers between the texts of a transaction.
pub(super) struct TextState {
    transaction: Transaction,
    /// The frame of the unfinished message that has the whole transaction, if the format joins its texts.
    pub(super) joined: Option<usize>,
    held_rows: Arc<HeldRows>,
    /// Counts a joined message against the node's memory limit until it is sent.
    charge: Option<Charge>,
    /// The size of the output up to which `charge` suffices.
    covered_bytes: usize,
}

impl TextState {
    pub(super) fn new(held_rows: Arc<HeldRows>) -> TextState {
        TextState { transaction: Transaction::default(), joined: None, held_rows, charge: None, covered_bytes: 0 }
    }

    pub(super) fn release_memory(&mut self) {
        self.charge = None;
        self.covered_bytes = 0;
    }

    /// Counts an output of this size. A vector grows by doubling, so twice the size is counted.
    fn cover(&mut self, bytes: usize) -> Result<(), SqlError> {
        if bytes > self.covered_bytes {
            self.charge = None;
            self.charge = self.held_rows.reserve(2 * bytes).map_err(|error| error.with_hint(JOINED_HINT))?;
            self.covered_bytes = bytes + bytes / 8;
        }
        Ok(())
    }
}

impl Messages {
    pub(crate) fn write_text_row(&mut self, setup: &TextSetup, change: &RowChange<'_>) -> Result<(), SqlError> {
        self.write_text_change(setup, &|transaction, position, out| setup.format.write_row(transaction, position, change, out))
    }

    pub(crate) fn write_text_truncations(&mut self, setup: &TextSetup, tables: &[&TextTable]) -> Result<(), SqlError> {
        for tables in tables.chunks(if setup.format.joins_truncations() { usize::MAX } else { 1 }) {
            self.write_text_change(setup, &|transaction, position, out| setup.format.write_truncation(transaction, position, tables, out))?;
        }
        Ok(())
    }

    pub(crate) fn write_text_message(&mut self, setup: &TextSetup, message: &LogicalMessage) -> Result<(), SqlError> {
        let write: Writer<'_> = &|transaction, position, out| setup.format.write_message(transaction, position, message, out);
        if message.is_transactional {
            self.write_text_change(setup, write)
        } else {
            self.write_text(lone_message_position(self.last), write)
        }
    }

    /// Ends the current transaction. Its end has the position that a consumer confirms.
    pub(crate) fn write_text_commit(&mut self, setup: &TextSetup) -> Result<(), SqlError> {
        if !setup.format.marks_transactions() || !self.has_begun && !setup.format.sends_empty_transactions() {
            return Ok(());
        }
        self.write_text_begin(setup)?;
        self.write_text(self.end.position, &|transaction, _, out| setup.format.write_commit(transaction, out))?;
        self.text.joined.take().map_or(Ok(()), |frame| self.close(frame))
    }

    fn write_text_begin(&mut self, setup: &TextSetup) -> Result<(), SqlError> {
        if std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let mut time = vec![];
        write_timestamp_in(self.end.at.0 as i64, &setup.time_zone, &mut time);
        let time = String::from_utf8_lossy(&time).into_owned();
        let end = self.end.position;
        self.text.transaction = Transaction { xid: self.xid, time, commit: commit_position(end), end, has_changes: false };
        if setup.format.joins_transactions() {
            self.text.joined = Some(self.open_frame(end));
        }
        if !setup.format.marks_transactions() {
            return Ok(());
        }
        self.write_text(self.begin_position(), &|transaction, _, out| setup.format.write_begin(transaction, out))
    }

    fn write_text_change(&mut self, setup: &TextSetup, write: Writer<'_>) -> Result<(), SqlError> {
        self.write_text_begin(setup)?;
        self.last.0 += StreamPosition::STEP;
        self.write_text(self.last, write)?;
        self.text.transaction.has_changes = true;
        Ok(())
    }

    /// Writes a text as a message of its own, or adds it to the message of its transaction.
    fn write_text(&mut self, position: StreamPosition, write: Writer<'_>) -> Result<(), SqlError> {
        let joined = self.text.joined;
        let frame = joined.unwrap_or_else(|| self.open_frame(position));
        let transaction = &self.text.transaction;
        self.out.append(|out| write(transaction, position, out));
        if joined.is_none() {
            return self.close(frame);
        }
        if self.length_of(frame) > JOINED_BYTES_MAX as u64 {
            let message = "a transaction is larger than one message of wal2json may be";
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_hint(JOINED_HINT));
        }
        self.text.cover(self.out.end())
    }
}

/// A function that appends the text for a position in a transaction.
type Writer<'a> = &'a dyn Fn(&Transaction, StreamPosition, &mut Vec<u8>);
