//! The output of the plugins `wal2json` and `test_decoding`, as pure functions from a change to its text.
//!
//! These plugins have no publications. They send all tables of the slot's database, unless their options choose some.

use quire_error::SqlError;
use quire_types::{Actions, LogicalMessage, Plugin, StreamPosition};

mod changes;
pub(crate) use changes::{NamedType, RowChange, TextColumn, TextTable, Transaction, Tuple};

mod json;
mod json_changes;
mod json_options;
mod json_transactions;
mod option_values;
mod test_decoding;

use json_options::JsonOptions;
use test_decoding::TestDecoding;

/// The format of a plugin that writes text, with its options.
#[derive(Debug)]
pub struct TextFormat(Layout);

#[derive(Debug)]
enum Layout {
    /// Format 1 of `wal2json`: one object for each transaction.
    JsonTransactions(JsonOptions),
    /// Format 2 of `wal2json`: one object for each change.
    JsonChanges(JsonOptions),
    TestDecoding(TestDecoding),
}

impl TextFormat {
    /// Parses a plugin's options, each a name with an optional value. Returns `None` for `pgoutput`, which writes no text.
    pub fn parse(plugin: Plugin, given: &[(String, Option<String>)]) -> Result<Option<TextFormat>, SqlError> {
        let layout = match plugin {
            Plugin::Pgoutput => return Ok(None),
            Plugin::TestDecoding => Layout::TestDecoding(TestDecoding::parse(given)?),
            Plugin::Wal2json => match JsonOptions::parse(given)? {
                options if options.version == 1 => Layout::JsonTransactions(options),
                options => Layout::JsonChanges(options),
            },
        };
        Ok(Some(TextFormat(layout)))
    }

    /// Whether the options declare the output binary, so that the SQL functions for text refuse it.
    pub fn is_declared_binary(&self) -> bool {
        matches!(&self.0, Layout::TestDecoding(options) if options.is_binary)
    }

    fn json(&self) -> Option<&JsonOptions> {
        match &self.0 {
            Layout::JsonTransactions(options) | Layout::JsonChanges(options) => Some(options),
            Layout::TestDecoding(_) => None,
        }
    }

    /// Returns the actions that are sent. Format 1 of `wal2json` has no way to show a truncation.
    pub(crate) fn actions(&self) -> Actions {
        match &self.0 {
            Layout::JsonTransactions(options) => {
                let shown = [Actions::INSERT, Actions::UPDATE, Actions::DELETE];
                shown.into_iter().filter(|action| options.actions.contains(*action)).fold(Actions::NONE, |all, action| all | action)
            }
            Layout::JsonChanges(options) => options.actions,
            Layout::TestDecoding(_) => Actions::ALL,
        }
    }

    /// Whether the changes of a partition carry the name of its topmost ancestor.
    pub(crate) fn names_roots(&self) -> bool {
        self.json().is_some_and(|options| options.names_roots)
    }

    pub(crate) fn shows_defaults(&self) -> bool {
        self.json().is_some_and(|options| options.has_defaults)
    }

    pub(crate) fn sends_table(&self, schema: &str, table: &str) -> bool {
        self.json().is_none_or(|options| options.sends_table(schema, table))
    }

    pub(crate) fn sends_message(&self, prefix: &str) -> bool {
        self.json().is_none_or(|options| options.sends_message(prefix))
    }

    /// Whether updates and deletes are sent also if their table has no replica identity.
    pub(crate) fn sends_unidentified_rows(&self) -> bool {
        self.json().is_none()
    }

    /// Whether a transaction is sent also if none of its changes is.
    pub(crate) fn sends_empty_transactions(&self) -> bool {
        match &self.0 {
            Layout::JsonTransactions(options) | Layout::JsonChanges(options) => options.has_empty_transactions,
            Layout::TestDecoding(options) => !options.skips_empty_transactions,
        }
    }

    /// Whether the beginning and the end of a transaction have a text.
    pub(crate) fn marks_transactions(&self) -> bool {
        !matches!(&self.0, Layout::JsonChanges(options) if !options.marks_transactions)
    }

    /// Whether the texts of a transaction are joined to one message.
    pub(crate) fn joins_transactions(&self) -> bool {
        matches!(&self.0, Layout::JsonTransactions(options) if !options.is_in_chunks)
    }

    /// Whether one text names all tables that a transaction truncates.
    pub(crate) fn joins_truncations(&self) -> bool {
        self.json().is_none()
    }

    pub(crate) fn write_begin(&self, transaction: &Transaction, out: &mut Vec<u8>) {
        match &self.0 {
            Layout::JsonTransactions(options) => json_transactions::write_begin(options, transaction, out),
            Layout::JsonChanges(options) => json_changes::write_bound(options, "B", transaction, out),
            Layout::TestDecoding(options) => options.write_begin(transaction, out),
        }
    }

    pub(crate) fn write_commit(&self, transaction: &Transaction, out: &mut Vec<u8>) {
        match &self.0 {
            Layout::JsonTransactions(options) => json_transactions::write_commit(options, out),
            Layout::JsonChanges(options) => json_changes::write_bound(options, "C", transaction, out),
            Layout::TestDecoding(options) => options.write_commit(transaction, out),
        }
    }

    pub(crate) fn write_row(&self, transaction: &Transaction, position: StreamPosition, change: &RowChange<'_>, out: &mut Vec<u8>) {
        match &self.0 {
            Layout::JsonTransactions(options) => json_transactions::write_row(options, transaction, change, out),
            Layout::JsonChanges(options) => json_changes::write_row(options, transaction, position, change, out),
            Layout::TestDecoding(_) => test_decoding::write_row(change, out),
        }
    }

    /// Writes the truncation of one table, or of several if the format [joins them](TextFormat::joins_truncations).
    pub(crate) fn write_truncation(&self, transaction: &Transaction, position: StreamPosition, tables: &[&TextTable], out: &mut Vec<u8>) {
        match self.json() {
            Some(options) => json_changes::write_truncation(options, transaction, position, tables[0], out),
            None => test_decoding::write_truncation(tables, out),
        }
    }

    /// Writes a logical message. `transaction` counts only if the message is transactional.
    pub(crate) fn write_message(&self, transaction: &Transaction, position: StreamPosition, message: &LogicalMessage, out: &mut Vec<u8>) {
        match &self.0 {
            Layout::JsonTransactions(options) => json_transactions::write_message(options, transaction, message, out),
            Layout::JsonChanges(options) => json_changes::write_message(options, transaction, position, message, out),
            Layout::TestDecoding(_) => test_decoding::write_message(message, out),
        }
    }
}
