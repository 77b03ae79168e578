//! What a caller gives the decoder, and how decoding fails.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use arrow::record_batch::RecordBatch;
use quire_client::View;
use quire_error::{SqlError, sqlstate};
use quire_operators::held_rows::HeldRows;
use quire_table::page_reader::PageColumns;
use quire_types::{Catalog, ColumnDef, DatabaseId, Lsn, RowCondition, SlotLoss, SqlType, StreamPosition, TableDef};
use quire_values::Style;
use quire_values::encodings::Encoding;

use crate::text_formats::TextFormat;

/// The input of [`decode`](crate::decode).
pub struct Setup {
    pub source: Arc<PageColumns>,
    /// Counts the decoder's memory against the node's limit.
    pub held_rows: Arc<HeldRows>,
    pub host: Arc<dyn SqlHost>,
    /// The view, of all databases, after which the log is read: that of the slot's `restart`, or a current one if the slot is not behind.
    pub view: Arc<View>,
    pub database: DatabaseId,
    /// The format of a plugin that writes text. `None` is `pgoutput`, whose options and encoding are the fields below.
    pub text: Option<TextSetup>,
    /// The option `publication_names`.
    pub publications: Vec<String>,
    /// Commits that end at or before this position are skipped.
    pub start: StreamPosition,
    /// The slot's confirmed position, which takes the place of an earlier `start`.
    pub confirmed: StreamPosition,
    /// Decoding ends once the stream has reached this position. `None` follows the log for ever.
    pub end: Option<StreamPosition>,
    /// Decoding also ends after the commit with which this many messages have been written.
    pub messages_max: Option<u64>,
    /// The option `messages`: whether logical messages are sent.
    pub has_messages: bool,
    /// The option `binary`. It requires that `encoding` is `None`.
    pub is_binary: bool,
    pub style: Style,
    /// The client's encoding, unless it is UTF-8.
    pub encoding: Option<Encoding>,
}

/// What `wal2json` and `test_decoding` need beyond the log. Their texts are UTF-8 for every client, as PostgreSQL's are in the encoding
/// of the database.
pub struct TextSetup {
    pub format: TextFormat,
    /// The session's time zone, for the times of commits.
    pub time_zone: Arc<str>,
    /// The session's search path, for the names of types.
    pub search_path: Arc<[String]>,
}

/// The parts of decoding that need SQL. Each method gets the catalog, of the slot's database, at the commit that is being decoded.
pub trait SqlHost: Send + Sync {
    /// Converts stored values to the arrays from which a result's values are written, in the session's time zone.
    fn shown(&self, catalog: &Arc<Catalog>, values: &ArrayRef, ty: SqlType) -> Result<ArrayRef, SqlError>;

    /// Formats a column's own DEFAULT expression, as `pg_get_expr` does.
    fn column_default(&self, catalog: &Arc<Catalog>, table: &TableDef, column: &ColumnDef) -> Option<String>;

    /// Compiles a publication's row filter on a table.
    fn filter(&self, catalog: &Arc<Catalog>, table: &Arc<TableDef>, condition: &RowCondition) -> Result<Filter, SqlError>;
}

/// A compiled row filter. Its input has the stored values of [`RowCondition::columns`], in that order. NULL counts as false.
pub type Filter = Box<dyn Fn(&RecordBatch) -> Result<BooleanBuffer, SqlError> + Send + Sync>;

/// The reason why decoding has ended early.
#[derive(Debug)]
pub enum DecodeError {
    /// The entry at `lsn` can never be sent right. The caller invalidates the slot, if the slot still needs that entry.
    Lost { lsn: Lsn, loss: SlotLoss },
    /// A later attempt may succeed.
    Failed(SqlError),
}

impl From<SqlError> for DecodeError {
    fn from(error: SqlError) -> DecodeError {
        DecodeError::Failed(error)
    }
}

impl DecodeError {
    /// Returns the error for a commit whose changes no sequence of messages can express.
    pub(crate) fn unstreamable(lsn: Lsn, detail: String) -> DecodeError {
        DecodeError::Lost { lsn, loss: SlotLoss { is_removed: false, detail } }
    }
}

pub(crate) fn unreadable(what: impl std::fmt::Display) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, format!("could not read the changes to replicate: {what}"))
}
