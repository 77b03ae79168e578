//! SQL cursors: DECLARE, FETCH, MOVE and CLOSE. A cursor lasts until the end of its transaction block or, WITH HOLD, beyond it.

use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryConsumer;
use futures::stream::StreamExt;
use quire_binder::tree::Query;
use quire_error::sqlstate;
use quire_node::open_sessions;
use quire_syntax::identifiers::fold;
use quire_syntax::source_text::SourceText;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::{CloseCursor, Declare, FetchDirection, Ident, Statement, Value, ValueWithSpan};
use tokio::sync::Mutex;

use crate::SqlError;
use crate::base::result::{OutputColumn, Rows, Run, ValueResult, output_columns};
use crate::dml::modifying_ctes::changes_rows;
use crate::dml::response::Response;
use crate::planner::query;
use crate::program::prepared_query::{Inputs, PreparedQuery};
use crate::session::connection::Session;
use crate::session::prepared::Request;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::cursor_places::CursorPosition;
use crate::transaction::cursor_rows::{Cursor, CursorMove, ScrollBuffer, ScrolledRows, fetch_stream};
use crate::transaction::named_statements::ListedCursor;
use crate::transaction::state::Transaction;

/// The maximum number of open cursors in a session; opening another fails. Each cursor holds a running plan.
const CURSORS_MAX: usize = 1000;

impl Session {
    /// Runs DECLARE CURSOR. The query reads the snapshot of the DECLARE. A query that locks rows runs to completion at once.
    pub(crate) async fn declare(&mut self, mut declared: Vec<Declare>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let Some(declare) = declared.pop() else { return Err(SqlError::internal("a DECLARE of nothing")) };
        let (Some(name), Some(query)) = (declare.names.first().map(fold), declare.for_query) else {
            return Err(SqlError::syntax("DECLARE needs a name and a query"));
        };
        let (bound, locks_rows) = self.statement.bind_and_admit(&Statement::Query(query), transaction).await?;
        if changes_rows(&bound.statement) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "DECLARE CURSOR must not contain data-modifying statements in WITH",
            ));
        }
        let query = bound.into_query()?;
        for (given, what, detail) in [
            (declare.hold, "DECLARE CURSOR WITH HOLD", "Holdable cursors must be READ ONLY."),
            (declare.scroll, "DECLARE SCROLL CURSOR", "Scrollable cursors must be READ ONLY."),
        ] {
            if given == Some(true)
                && let Some((lock, _)) = query.locks.first()
            {
                let message = format!("{what} ... FOR {} is not supported", lock.strength());
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
            }
        }
        self.check_cursor_name(&name)?;
        let may_run_ahead = self.procedural.depth > 0 && !locks_rows && query.locks.is_empty();
        let few = if may_run_ahead { self.few_rows(query.clone(), transaction).await? } else { None };
        let (columns, handles, mut rows) = match few {
            Some(rows) => (rows.columns.clone(), 0, rows),
            None => {
                let planned = query::plan_cursor(&self.statement.context, &self.statement.cell, query).await?;
                let (plan, stream) = query::start_result(&self.statement.context, &planned).await?;
                self.statement.work.plan = Some(plan);
                let handles = query::handle_columns(&planned.plan);
                (planned.columns_before(handles), handles, self.statement.rows(planned.columns_before(0), stream, "FETCH", true))
            }
        };
        let place = (handles > 0).then(|| Arc::new(CursorPosition::new(handles)));
        let behind = match declare.scroll {
            Some(true) => ScrollBuffer::All(MemoryConsumer::new("cursor").register(&self.statement.memory())),
            None if handles == 0 => ScrollBuffer::Few,
            _ => ScrollBuffer::None,
        };
        if locks_rows {
            rows = self.statement.collect_locked_rows(rows).await?;
        }
        let rows = Arc::new(Mutex::new(ScrolledRows::new(rows.stream, behind).with_position(place.clone())));
        let is_held = declare.hold == Some(true);
        let is_scrollable = declare.scroll == Some(true);
        let (locks_rows, is_binary) = (place.is_some(), declare.binary == Some(true));
        let listed =
            ListedCursor { text: self.source.clone(), is_holdable: is_held, is_scrollable, is_binary, place, made: open_sessions::now() };
        self.statement.cell.listed.cursors.lock().insert(name.clone(), listed);
        let cursor = Cursor { columns, rows, locks_rows, is_binary, is_held, is_kept: is_held && !self.statement.is_in_block };
        self.statement.cursors.lock().insert(name, cursor);
        Ok(Response::Complete("DECLARE CURSOR".into()))
    }

    /// Opens a function's cursor over the result of a statement that DECLARE does not take: EXECUTE, EXPLAIN, or a change with RETURNING.
    pub(crate) async fn open_over(
        &mut self,
        name: &str,
        response: Response,
        text: SourceText,
        is_scrollable: bool,
    ) -> Result<(), SqlError> {
        self.check_cursor_name(name)?;
        let rows = match response {
            Response::Rows(rows) => self.statement.collect_locked_rows(rows).await?,
            Response::Values(result) => self.statement.streamed(result)?,
            _ => return Err(SqlError::new(sqlstate::INVALID_CURSOR_DEFINITION, "cannot open non-SELECT query as cursor")),
        };
        let behind = match is_scrollable {
            true => ScrollBuffer::All(MemoryConsumer::new("cursor").register(&self.statement.memory())),
            false => ScrollBuffer::Few,
        };
        let listed = ListedCursor { text, is_holdable: false, is_scrollable, is_binary: false, place: None, made: open_sessions::now() };
        self.statement.cell.listed.cursors.lock().insert(name.to_string(), listed);
        let columns = rows.columns;
        let rows = Arc::new(Mutex::new(ScrolledRows::new(rows.stream, behind)));
        let cursor = Cursor { columns, rows, locks_rows: false, is_binary: false, is_held: false, is_kept: false };
        self.statement.cursors.lock().insert(name.to_string(), cursor);
        Ok(())
    }

    /// Checks that a cursor with this name may be opened. Fails with 42P03 if it exists, and with 53400 if there are too many.
    fn check_cursor_name(&self, name: &str) -> Result<(), SqlError> {
        if self.statement.cursors.lock().contains_key(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if self.statement.cursors.lock().len() >= CURSORS_MAX {
            return Err(SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, format!("a session has at most {CURSORS_MAX} cursors")));
        }
        Ok(())
    }

    /// Runs a cursor's query at once and returns all its rows, if the query is cheap, has no side effects and has a small result. Functions
    /// open such cursors in each call.
    async fn few_rows(&mut self, query: Query, transaction: &mut Transaction) -> Result<Option<Rows>, SqlError> {
        let query = Box::new(PreparedQuery::new(&self.statement, query));
        if !query.is_brief() || query.may_have_effects() {
            return Ok(None);
        }
        let rows = match query.try_values(&mut self.statement, transaction, Inputs::default()).await {
            // An error in the data belongs to the FETCH that reaches it.
            Err(error) if error.code.starts_with(sqlstate::class::DATA_OR_STATE) => None,
            ran => ran?,
        };
        let Some(rows) = rows else { return Ok(None) };
        let columns = output_columns(query.columns(), &self.statement.cell.catalog());
        let rows = self.statement.streamed(ValueResult { columns, rows, tag: "FETCH" })?;
        Ok(rows.run.is_at_hand.then_some(rows))
    }

    pub(crate) fn cursor(&self, name: &str) -> Result<Cursor, SqlError> {
        self.statement
            .cursors
            .lock()
            .get(name)
            .cloned()
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist")))
    }

    /// Returns the columns of a cursor created by DECLARE, for clients that describe the cursor as a portal.
    pub fn cursor_columns(&self, name: &str) -> Option<Arc<Vec<OutputColumn>>> {
        self.statement.cursors.lock().get(name).map(|cursor| cursor.columns.clone())
    }

    /// Fetches up to `limit` rows from a cursor created by DECLARE, for clients that execute it as a portal. Fails with 34000 if the cursor
    /// does not exist.
    pub fn execute_cursor(&mut self, name: &str, limit: usize) -> Result<Rows, SqlError> {
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        let cursor = self.cursor(name)?;
        Ok(Rows { tag: "SELECT", ..self.fetched(&cursor, CursorMove::Forward(limit)) })
    }

    /// Closes a cursor if it exists, as the protocol's Close message does.
    pub fn close_cursor_if_open(&mut self, name: &str) {
        if self.statement.cursors.lock().remove(name).is_some() {
            self.statement.cell.listed.cursors.lock().remove(name);
        }
    }

    /// Returns the time at which the session's oldest open cursor was declared.
    pub(crate) fn oldest_cursor(&self) -> Option<i64> {
        self.statement.cell.listed.cursors.lock().values().map(|cursor| cursor.made).min()
    }

    /// Closes the cursors for which `stays` returns false.
    pub(crate) fn retain_cursors(&self, mut stays: impl FnMut(&str, &mut Cursor) -> bool) {
        for (name, _) in self.statement.cursors.lock().extract_if(|name, cursor| !stays(name, cursor)) {
            self.statement.cell.listed.cursors.lock().remove(&name);
        }
    }

    pub(crate) fn close_cursors(&mut self) {
        self.retain_cursors(|_, _| false);
    }

    /// Closes the cursors of a transaction that has ended. Cursors WITH HOLD stay open if the transaction has committed.
    pub(crate) fn end_cursors(&mut self, committed: bool) {
        self.retain_cursors(|_, cursor| {
            cursor.is_kept |= cursor.is_held && committed;
            cursor.is_kept
        });
    }

    pub(crate) fn fetch(&self, name: &Ident, direction: &FetchDirection) -> Result<Response, SqlError> {
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        Ok(Response::Rows(self.fetched(&self.cursor(&fold(name))?, wanted(direction)?)))
    }

    pub(crate) async fn move_cursor(&self, name: &Ident, direction: &FetchDirection) -> Result<Response, SqlError> {
        let mut stream = self.fetched(&self.cursor(&fold(name))?, wanted(direction)?).stream;
        let mut moved = 0;
        while let Some(batch) = stream.next().await {
            moved += batch?.num_rows();
        }
        Ok(Response::Complete(format!("MOVE {moved}")))
    }

    pub(crate) fn fetched(&self, cursor: &Cursor, wanted: CursorMove) -> Rows {
        let columns = cursor.columns.clone();
        let stream = fetch_stream(cursor.rows.clone(), wanted, columns.len());
        let style = self.statement.in_force().planning.style;
        let run = Run { is_binary: cursor.is_binary, ..self.statement.run_of(&columns) };
        Rows { columns, style, stream, tag: "FETCH", counted: true, run }
    }

    /// Runs CLOSE name or CLOSE ALL.
    pub(crate) fn close_cursor(&mut self, cursor: &CloseCursor) -> Result<Response, SqlError> {
        match cursor {
            CloseCursor::All => {
                self.close_cursors();
                Ok(Response::Complete("CLOSE CURSOR ALL".into()))
            }
            CloseCursor::Specific { name } => {
                let name = fold(name);
                self.cursor(&name)?;
                self.close_cursor_if_open(&name);
                Ok(Response::Complete("CLOSE CURSOR".into()))
            }
        }
    }
}

/// A cursor command that can also be applied to a portal of the extended protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortalCommand {
    /// FETCH of this number of following rows.
    Fetch(usize),
    /// MOVE forward by this number of rows.
    Move(usize),
    /// CLOSE of the cursor or portal.
    Close,
}

impl Request {
    /// Returns the cursor or portal name and the command, if the statement is a forward FETCH, a forward MOVE or a CLOSE.
    pub fn portal_command(&self) -> Option<(String, PortalCommand)> {
        let forward = |direction| if let Ok(CursorMove::Forward(count)) = wanted(direction) { Some(count) } else { None };
        match &self.statement.parsed.command {
            Command::Pg(statement) if let PgStatement::Move { cursor, direction } = statement.as_ref() => {
                Some((fold(cursor), PortalCommand::Move(forward(direction)?)))
            }
            command => match command.sql()? {
                Statement::Fetch { name, direction, into: None, .. } => Some((fold(name), PortalCommand::Fetch(forward(direction)?))),
                Statement::Close { cursor: CloseCursor::Specific { name } } => Some((fold(name), PortalCommand::Close)),
                _ => None,
            },
        }
    }
}

/// Converts the direction of FETCH or MOVE to a cursor movement. Counts are signed: `FETCH FORWARD -2` moves backward.
fn wanted(direction: &FetchDirection) -> Result<CursorMove, SqlError> {
    let number = |limit: &ValueWithSpan| -> Result<i64, SqlError> {
        let Value::Number(digits, _) = &limit.value else { return Err(SqlError::syntax("FETCH needs a number")) };
        let number = digits.parse::<i32>().map(i64::from);
        number.map_err(|_| {
            SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{digits}\" is out of range for type integer"))
        })
    };
    let towards = |count: i64| match count {
        0.. => CursorMove::Forward(count as usize),
        _ => CursorMove::Backward(count.unsigned_abs() as usize),
    };
    Ok(match direction {
        FetchDirection::Next | FetchDirection::Forward { limit: None } => CursorMove::Forward(1),
        FetchDirection::Prior | FetchDirection::Backward { limit: None } => CursorMove::Backward(1),
        FetchDirection::All | FetchDirection::ForwardAll => CursorMove::Forward(usize::MAX),
        FetchDirection::BackwardAll => CursorMove::Backward(usize::MAX),
        FetchDirection::Count { limit } | FetchDirection::Forward { limit: Some(limit) } => towards(number(limit)?),
        FetchDirection::Backward { limit: Some(limit) } => towards(-number(limit)?),
        FetchDirection::First => CursorMove::Absolute(1),
        FetchDirection::Last => CursorMove::Absolute(-1),
        FetchDirection::Absolute { limit } => CursorMove::Absolute(number(limit)?),
        FetchDirection::Relative { limit } => CursorMove::Relative(number(limit)?),
    })
}
