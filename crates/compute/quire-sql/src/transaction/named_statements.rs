//! A session's prepared statements and cursors, as `pg_prepared_statements` and `pg_cursors` list them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quire_syntax::source_text::SourceText;

use crate::base::wire_type::WireType;
use crate::transaction::cursor_places::CursorPosition;

#[derive(Default)]
pub(crate) struct StatementsAndCursors {
    pub(crate) statements: Arc<Mutex<BTreeMap<String, ListedStatement>>>,
    /// In a function's nested session, the prepared statements of the client's session, which `pg_prepared_statements` lists there too.
    pub(crate) statements_of_client: Option<Arc<Mutex<BTreeMap<String, ListedStatement>>>>,
    /// The session's open cursors by name, including those opened by its functions.
    pub(crate) cursors: Arc<Mutex<BTreeMap<String, ListedCursor>>>,
}

pub(crate) struct ListedStatement {
    pub(crate) text: SourceText,
    pub(crate) parameters: Vec<WireType>,
    /// Whether the statement was created by SQL's PREPARE, not by the protocol.
    pub(crate) is_by_sql: bool,
    /// When the statement was prepared, in microseconds since 1970.
    pub(crate) made: i64,
}

pub(crate) struct ListedCursor {
    pub(crate) text: SourceText,
    pub(crate) is_holdable: bool,
    pub(crate) is_scrollable: bool,
    pub(crate) is_binary: bool,
    /// The cursor's current row. Set only if the cursor locks rows.
    pub(crate) place: Option<Arc<CursorPosition>>,
    /// When the cursor was declared, in microseconds since 1970.
    pub(crate) made: i64,
}
