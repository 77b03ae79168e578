//! Implements the PL/pgSQL interpreter's `Host` on a session.

use std::any::Any;
use std::sync::Arc;

use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_node::open_sessions;
use quire_operators::errors::datafusion_error;
use quire_plpgsql::{
    Conflict, Direction, Error, Host, Mention, Notice, Outcome, Part, PreparedSql, Query, RowSource, Severity, Sql, SyncEvaluation, Value,
};
use quire_syntax::parse::TextSource;
use quire_types::{SqlType, TypeId};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::call_statement::{bind_call, call_in};
use crate::dml::response::Response;
use crate::planner::binding_context::BindingContext;
use crate::session::connection::Session;
use crate::session::prepared::{Job, ReusableStatement};
use crate::session::procedural::errors::inner;
use crate::session::procedural::results::{
    InMemoryRows, SteppedCursor, StreamedRows, columns_of, outcome_of_rows, outcome_of_values, outcome_without_rows, wanted,
};
use crate::session::procedural::sql_text::Text;
use crate::session::procedural::values::{expanded, items, shown};
use crate::session::procedural::variants::Variant;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::cursor_rows::CursorMove;

/// The memory charged for each pending notice, in addition to its texts.
const NOTICE_BYTES: usize = 200;

/// Gives the PL/pgSQL interpreter access to the session during one call.
pub(super) struct SessionHost<'a> {
    pub(super) session: &'a mut Session,
    /// The cached id of the role, settings and catalog under which PL/pgSQL expressions are bound. It is cleared whenever SQL runs, which
    /// may change them.
    pub(super) context: Option<BindingContext>,
    /// The parameter values of the SQL that is being run.
    pub(super) values: Vec<RowValue>,
    memory: Option<MemoryReservation>,
    /// The bytes of the notices that have not been sent to the client yet.
    noticed: usize,
    /// For each active PL/pgSQL block with an exception handler, the number of savepoints that existed when the block began.
    begun: Vec<usize>,
}

#[inline]
fn text_of(prepared: &PreparedSql) -> &Arc<Text> {
    prepared.plan.downcast_ref().expect("this host has prepared the SQL")
}

impl<'a> SessionHost<'a> {
    #[inline]
    pub(super) fn new(session: &'a mut Session) -> SessionHost<'a> {
        SessionHost { session, context: None, values: vec![], memory: None, noticed: 0, begun: vec![] }
    }

    fn memory(&mut self) -> &mut MemoryReservation {
        self.memory.get_or_insert_with(|| MemoryConsumer::new("function").register(&self.session.statement.memory()))
    }

    fn error(&self, error: SqlError) -> Error {
        inner(self.session.with_type_names(error))
    }

    fn error_in(&self, text: &Text, error: SqlError) -> Error {
        text.error(self.session.with_type_names(error))
    }

    fn statements_of(&mut self, sql: &str) -> Result<Arc<[Arc<Text>]>, Error> {
        self.session.procedural.dynamic_text(sql, &self.session.statement.cell.catalog())
    }

    /// Returns the parsed SQL of a query of one statement and the form of it that is prepared for the argument types, and loads the
    /// arguments as parameter values.
    fn load(&mut self, query: &Query<'_>) -> Result<(Arc<Text>, Arc<Variant>), Error> {
        let text = match query {
            Query::Prepared(prepared, _) => text_of(prepared).clone(),
            Query::Text(sql, _) => match &*self.statements_of(sql)? {
                [text] => text.clone(),
                _ => return Err(Error::new(sqlstate::INVALID_CURSOR_DEFINITION, "cannot open multi-query plan as cursor")),
            },
        };
        let variant = text.variants.load(query, &mut self.values).map_err(inner)?.into_owned();
        Ok((text, variant))
    }

    /// Runs a statement with the loaded parameters in the open transaction.
    async fn respond(&mut self, text: &Text, statement: &ReusableStatement, rows_max: Option<usize>) -> Result<Response, Error> {
        self.context = None;
        if self.session.needs_snapshot(statement.is_of_rows) {
            self.session.share_snapshot().await.map_err(inner)?;
        }
        let response = self.session.run_nested(Job { statement, values: &self.values, rows_max }).await;
        self.values.clear();
        // The next statement sees what was committed during a utility statement, such as LOCK.
        self.session.procedural.snapshot_at.take_if(|_| !statement.is_of_rows);
        response.map_err(|error| self.error_in(text, error))
    }

    /// Returns the rows of a response, or `None` if it is not of a kind that has any.
    fn row_source(&self, response: Response, variant: &Variant) -> Option<Box<dyn RowSource>> {
        match response {
            Response::Rows(rows) => Some(StreamedRows::boxed(rows, self.session.statement.cell.catalog())),
            Response::Values(result) => {
                Some(Box::new(InMemoryRows { columns: variant.columns(&result.columns), rows: result.rows, taken: 0 }))
            }
            _ => None,
        }
    }
}

impl Host for SessionHost<'_> {
    fn prepare(&mut self, sql: &str, kind: Sql, mentions: Vec<Mention>, conflict: Conflict) -> Result<Box<dyn Any + Send + Sync>, Error> {
        let catalog = self.session.statement.cell.catalog();
        Ok(Box::new(Arc::new(Text::read(sql, kind, &catalog, TextSource::Stored)?.allowed()?.with_variables(
            mentions,
            conflict,
            &self.session.statement,
        )?)))
    }

    fn compute(&mut self, query: &Query<'_>, list: Option<usize>) -> Result<SyncEvaluation, Error> {
        let Query::Prepared(prepared, _) = query else { return Ok(SyncEvaluation::NeedsQuery) };
        let text = text_of(prepared);
        self.computed(text, query, list).map_err(|error| self.error_in(text, error))
    }

    fn run<'a>(&'a mut self, query: Query<'a>, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>> {
        async move {
            let dynamic;
            let texts = match query {
                Query::Prepared(prepared, _) => std::slice::from_ref(text_of(prepared)),
                Query::Text(sql, _) => {
                    dynamic = self.statements_of(sql)?;
                    &dynamic[..]
                }
            };
            let mut outcome = Outcome::default();
            for (place, text) in texts.iter().enumerate() {
                // Only the last statement has a result, and the others run to their end.
                let rows_max = if place + 1 == texts.len() { rows_max } else { 0 };
                let variant = text.variants.load(&query, &mut self.values).map_err(inner)?.into_owned();
                if let Some(expression) = self.callable(text, &variant) {
                    return self.called(&expression).await.map_err(|error| self.error_in(text, error));
                }
                let response = self.respond(text, variant.statement(&text.parsed), Some(rows_max).filter(|rows| *rows > 0)).await?;
                outcome = match response {
                    Response::Values(result) => outcome_of_values(&result, variant.columns(&result.columns), rows_max),
                    Response::Rows(rows) => outcome_of_rows(rows, rows_max, self.session.statement.cell.catalog()).boxed().await?,
                    other => outcome_without_rows(&other)?,
                };
            }
            Ok(outcome)
        }
        .boxed()
    }

    fn rows<'a>(&'a mut self, query: Query<'a>) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>> {
        async move {
            let (text, variant) = self.load(&query)?;
            let response = self.respond(&text, variant.statement(&text.parsed), None).await?;
            let rows = self.row_source(response, &variant);
            rows.ok_or_else(|| Error::new(sqlstate::INVALID_CURSOR_DEFINITION, "cannot open non-SELECT query as cursor"))
        }
        .boxed()
    }

    fn rows_of_statement<'a>(
        &'a mut self,
        sql: &'a str,
        values: &'a [Value],
        place: usize,
    ) -> BoxFuture<'a, Result<(Box<dyn RowSource>, bool), Error>> {
        async move {
            let texts = self.statements_of(sql)?;
            let text = texts.get(place).ok_or_else(|| Error::syntax("empty query does not return tuples"))?;
            let variant = text.variants.load(&Query::Text(sql, values), &mut self.values).map_err(inner)?.into_owned();
            let response = self.respond(text, variant.statement(&text.parsed), None).await?;
            let rows = self.row_source(response, &variant).ok_or_else(|| Error::syntax("query does not return tuples"))?;
            Ok((rows, place + 1 == texts.len()))
        }
        .boxed()
    }

    fn cast(&mut self, value: Value, to: SqlType, declared: Option<(u32, i32)>) -> Result<Value, Error> {
        self.assigned(value, to, declared).map_err(|error| self.error(error))
    }

    fn expand(&mut self, row: &RowValue, ty: TypeId) -> Result<Value, Error> {
        self.session.enter_open_transaction();
        let declared = self.session.row_type(ty);
        expanded(row, declared.as_ref(), &self.session.statement.cell.catalog()).map_err(|error| self.error(error))
    }

    fn text(&mut self, value: &Value) -> Result<Option<String>, Error> {
        shown(value, &self.session.statement.statement_time_context()).map_err(inner)
    }

    fn results_of(&mut self, call: Query<'_>) -> Result<Vec<Option<usize>>, Error> {
        let (text, variant) = self.load(&call)?;
        let Some(call) = call_in(&text.parsed) else { return Ok(vec![]) };
        Ok(bind_call(&self.session.statement, call, &variant.parameters).map_err(inner)?.0.targets)
    }

    fn items(&mut self, array: &Value, slice: usize) -> Result<Vec<Value>, Error> {
        items(array, slice).map_err(inner)
    }

    fn replace(&mut self, whole: Value, parts: &[Part], with: Value) -> Result<Value, Error> {
        self.with_part(whole, parts, with).map_err(|error| self.error(error))
    }

    fn open<'a>(&'a mut self, name: Option<&'a str>, query: Query<'a>, scroll: Option<bool>) -> BoxFuture<'a, Result<String, Error>> {
        async move {
            let name = name.map_or_else(|| self.session.unnamed_portal(), str::to_string);
            let (text, variant) = self.load(&query)?;
            if matches!(text.parsed.command.sql(), Some(sqlparser::ast::Statement::Query(_))) {
                self.respond(&text, &ReusableStatement::new(text.declared_as(&name, scroll)?, variant.parameters.clone()), None).await?;
            } else {
                let response = self.respond(&text, variant.statement(&text.parsed), None).await?;
                self.session.open_over(&name, response, text.parsed.source.clone(), scroll == Some(true)).await.map_err(inner)?;
            }
            Ok(name)
        }
        .boxed()
    }

    fn fetch<'a>(&'a mut self, cursor: &'a str, direction: Direction, is_move: bool) -> BoxFuture<'a, Result<Outcome, Error>> {
        async move {
            self.session.take_postponed_locks().await.map_err(inner)?;
            let rows = self.session.fetched(&self.session.cursor(cursor).map_err(inner)?, wanted(direction));
            outcome_of_rows(rows, usize::from(!is_move), self.session.statement.cell.catalog()).await
        }
        .boxed()
    }

    fn cursor_rows(&mut self, cursor: &str) -> Result<Box<dyn RowSource>, Error> {
        let (cursor, catalog) = (self.session.cursor(cursor).map_err(inner)?, self.session.statement.cell.catalog());
        if cursor.locks_rows {
            return Ok(Box::new(SteppedCursor { columns: columns_of(&cursor.columns), rows: cursor.rows.clone(), catalog }));
        }
        Ok(StreamedRows::boxed(self.session.fetched(&cursor, CursorMove::Forward(usize::MAX)), catalog))
    }

    fn close(&mut self, cursor: &str) -> Result<(), Error> {
        self.session.cursor(cursor).map_err(inner)?;
        if matches!(&self.session.block, Block::Open(transaction) if transaction.locks().end_postponing()) {
            quire_kit::task::wait(self.session.take_postponed_locks()).map_err(inner)?;
        }
        self.session.close_cursor_if_open(cursor);
        Ok(())
    }

    fn is_open(&self, cursor: &str) -> bool {
        self.session.cursor(cursor).is_ok()
    }

    fn begin(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            if self.session.needs_snapshot(true) {
                self.context = None;
                self.session.share_snapshot().await.map_err(inner)?;
            }
            self.begun.push(self.session.savepoints.len());
            self.session.set_savepoint(String::new()).await.map_err(inner)
        }
        .boxed()
    }

    fn end(&mut self, keeps: bool) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            let Some(at) = self.begun.pop().filter(|at| *at < self.session.savepoints.len()) else { return Ok(()) };
            if !keeps {
                self.context = None;
                self.session.roll_back_to_index(at);
            }
            self.session.savepoints.truncate(at);
            Ok(())
        }
        .boxed()
    }

    fn end_transaction(&mut self, commits: bool, chains: bool) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            if !self.session.procedural.may_commit {
                return Err(Error::new(sqlstate::INVALID_TRANSACTION_TERMINATION, "invalid transaction termination"));
            }
            if !self.begun.is_empty() {
                let what = if commits { "commit" } else { "roll back" };
                return Err(Error::new(
                    sqlstate::INVALID_TRANSACTION_TERMINATION,
                    format!("cannot {what} while a subtransaction is active"),
                ));
            }
            self.session.take_postponed_locks().await.map_err(inner)?;
            self.session.end_shared_snapshots();
            self.context = None;
            self.session.procedural.ended += 1;
            self.session.advisory_locks.end_attempts();
            self.session.end_within(commits, chains).await.map_err(inner)
        }
        .boxed()
    }

    fn notice(&mut self, notice: Notice) -> Result<(), Error> {
        self.session.procedural.snapshot_at = None;
        let severity = match notice.severity {
            Severity::Debug => "DEBUG",
            Severity::Log => "LOG",
            Severity::Info => "INFO",
            Severity::Notice => "NOTICE",
            Severity::Warning | Severity::Exception => "WARNING",
        };
        if notice.severity == Severity::Log {
            tracing::info!(message = notice.error.message, "a function says");
        }
        if !self.session.statement.settings.lock().is_sent_to_client(severity) {
            return Ok(());
        }
        let error = notice.error;
        let bytes = NOTICE_BYTES + error.message.len() + error.detail.as_ref().map_or(0, String::len);
        self.memory().try_grow(bytes).map_err(|error| inner(datafusion_error(error)))?;
        self.noticed += bytes;
        self.session.statement.notices.push(quire_error::Notice {
            severity,
            code: quire_values::intern_sqlstate(error.code.as_str()),
            message: error.message,
            detail: error.detail,
            hint: error.hint,
        });
        Ok(())
    }

    fn checks_asserts(&self) -> bool {
        self.session.statement.settings.lock().get("plpgsql.check_asserts").is_ok_and(|value| value == "on")
    }

    fn report_memory(&mut self, bytes: usize) -> Result<(), Error> {
        let bytes = bytes + self.noticed;
        self.memory().try_resize(bytes).map_err(|error| inner(datafusion_error(error)))
    }

    fn pause(&mut self) -> BoxFuture<'_, ()> {
        async move {
            tokio::task::yield_now().await;
        }
        .boxed()
    }
}

impl Session {
    /// Generates a cursor name that is not in use. The name is checked because nested sessions have separate counters.
    fn unnamed_portal(&mut self) -> String {
        // The next request over HTTP would see from its cursors' names how many this one has opened.
        self.forbid_reuse();
        loop {
            self.procedural.portals += 1;
            let name = format!("<unnamed portal {}>", self.procedural.portals);
            if self.cursor(&name).is_err() {
                return name;
            }
        }
    }

    /// Runs COMMIT or ROLLBACK inside PL/pgSQL code, and begins the next transaction.
    async fn end_within(&mut self, commits: bool, chains: bool) -> Result<(), SqlError> {
        let modes = match &self.block {
            Block::Open(transaction) if chains => Some((transaction.isolation, transaction.read_only)),
            _ => None,
        };
        let is_shared = self.implicit;
        let locks = if let Block::Open(transaction) = &self.block { transaction.locks().clone() } else { Default::default() };
        let ended = self.finish(commits).await;
        // Otherwise the copy of the transaction that was saved for a restart would keep the locks.
        locks.end();
        if is_shared {
            self.begin_shared().await?;
        } else {
            let transaction = self.next_transaction().await?;
            self.open_block(transaction);
        }
        if let Block::Open(transaction) = &mut self.block {
            transaction.begin_at(open_sessions::now());
            (transaction.isolation, transaction.read_only) = modes.unwrap_or((transaction.isolation, transaction.read_only));
        }
        ended.map(|_| ())
    }
}
