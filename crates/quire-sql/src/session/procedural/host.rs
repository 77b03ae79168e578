//! The session as the interpreter sees it.

use std::any::Any;
use std::sync::Arc;

use arrow::array::{Array, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_plpgsql::{
    Arguments, Conflict, Datum, Direction, Error, Host, Mention, Notice, Outcome, Part, Prepared, Query, RowSource, Scalar, Severity, Sql,
    Type, Value,
};
use quire_types::SqlType;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::call_statement::call_in;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::session::procedural::errors::inner;
use crate::session::procedural::results::{Stepped, Streamed, names, outcome, wanted};
use crate::session::procedural::sql_text::Text;
use crate::session::procedural::values::{from_array, to_array};
use crate::session::transaction_block::Block;
use crate::syntax::parse::TextSource;
use crate::transaction::cursor_rows::Wanted;
use crate::transaction::open_sessions;
use crate::values::{Arrays, Shape, TimeContext, named, shown_text, write_styled};

/// What a message for the client takes beside its texts.
const NOTICE_BYTES: usize = 200;

pub(crate) struct SessionHost<'a> {
    session: &'a mut Session,
    memory: MemoryReservation,
    /// Bytes of messages that wait for the client.
    noticed: usize,
    /// Savepoints below those of the blocks under way.
    begun: Vec<usize>,
}

impl<'a> SessionHost<'a> {
    pub(crate) fn new(session: &'a mut Session) -> SessionHost<'a> {
        let memory = MemoryConsumer::new("function").register(&session.statement.engine.memory());
        SessionHost { session, memory, noticed: 0, begun: vec![] }
    }

    /// Runs a statement of the function in the open transaction. Afterwards the session has the client's text again.
    fn respond(&mut self, text: Arc<Text>, job: Job) -> BoxFuture<'_, Result<Response, Error>> {
        async move {
            let outer = std::mem::replace(&mut self.session.source, text.parsed.source.clone());
            self.session.apply_settings();
            let response = self.session.dispatch(job).await;
            self.session.source = outer;
            response.map_err(|error| text.error(self.session.in_users_words(error)))
        }
        .boxed()
    }
}

/// A text as one of a type that says how long it may be; `None` for other types. 22001 if more than blanks is too much.
fn fitted(text: &Arc<str>, ty: SqlType) -> Result<Option<Arc<str>>, Error> {
    let (length, name) = match ty {
        SqlType::Text | SqlType::Varchar(None) => return Ok(Some(text.clone())),
        SqlType::Varchar(Some(length)) => (length as usize, "character varying"),
        SqlType::Char(length) => (length as usize, "character"),
        _ => return Ok(None),
    };
    let kept = match text.char_indices().nth(length) {
        None => text,
        Some((end, _)) if text[end..].chars().all(|c| c == ' ') => &text[..end],
        Some(_) => return Err(Error::new("22001", format!("value too long for type {name}({length})"))),
    };
    // Blanks at its end are no part of it.
    Ok(Some(if name == "character" { kept.trim_end_matches(' ').into() } else { kept.into() }))
}

impl Host for SessionHost<'_> {
    fn prepare(&mut self, sql: &str, kind: Sql, mentions: Vec<Mention>, conflict: Conflict) -> Result<Arc<dyn Any + Send + Sync>, Error> {
        Ok(Arc::new(Text::read(sql, kind, TextSource::Stored)?.with_variables(mentions, conflict)))
    }

    fn run<'a>(&'a mut self, query: Query<'a>, values: Arguments, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>> {
        async move {
            let (text, mut parameters) = Text::of(query, values)?;
            self.session.enter_open_transaction();
            let computed = text.computed(&self.session.statement, &parameters);
            if let Some(value) = computed.map_err(|error| text.error(self.session.in_users_words(error)))? {
                return Ok(Outcome {
                    columns: Some(vec!["?column?".into()]),
                    types: vec![value.ty],
                    rows: vec![vec![value]],
                    count: 1,
                    is_select: true,
                });
            }
            parameters.locked_rows_max = Some(rows_max).filter(|rows| *rows > 0);
            let job = self.session.repeated(&text.repeated, &text.parsed, parameters);
            let response = self.respond(text, job).await?;
            outcome(response, rows_max).await
        }
        .boxed()
    }

    fn rows<'a>(&'a mut self, query: Query<'a>, values: Arguments) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>> {
        async move {
            let (text, parameters) = Text::of(query, values)?;
            let job = self.session.repeated(&text.repeated, &text.parsed, parameters);
            match self.respond(text, job).await? {
                Response::Rows(rows) => Ok(Streamed::boxed(rows)),
                _ => Err(Error::new("42P11", "cannot open non-SELECT query as cursor")),
            }
        }
        .boxed()
    }

    fn cast<'a>(&'a mut self, value: Value, to: &'a Scalar) -> BoxFuture<'a, Result<Value, Error>> {
        async move {
            if let (Datum::Text(text), false) = (&value.datum, to.has_own_cast)
                && let Some(text) = fitted(text, to.ty)?
            {
                return Ok(Value { ty: to.ty, datum: Datum::Text(text) });
            }
            self.session.assigned(&value, to).map_err(|error| inner(self.session.in_users_words(error)))
        }
        .boxed()
    }

    fn text(&mut self, value: &Value) -> Result<Option<String>, Error> {
        shown(value, &self.session.statement.statement_home()).map_err(inner)
    }

    fn results_of(&mut self, call: &Prepared, values: Arguments) -> Result<Vec<Option<usize>>, Error> {
        let (text, parameters) = Text::of(Query::Prepared(call), values)?;
        let Some(call) = call_in(&text.parsed) else { return Ok(vec![]) };
        Ok(self.session.statement.bind_call(call, &parameters).map_err(inner)?.0.targets)
    }

    fn type_named(&mut self, name: &str) -> Result<Type, Error> {
        self.session.statement.type_named(name).map_err(inner)
    }

    fn items(&mut self, array: &Value, slice: usize) -> Result<Vec<Value>, Error> {
        let not_array = || Error::new("42804", format!("FOREACH expression must yield an array, not type {}", array.ty.unbounded_name()));
        let item = array.ty.element().ok_or_else(not_array)?;
        let kept = to_array(array).map_err(inner)?;
        let (shape, items) = Shape::split(&kept.as_list_opt::<i32>().ok_or_else(not_array)?.value(0));
        let dimensions = shape.dimensions();
        if slice > dimensions.len() {
            let message = format!("slice dimension ({slice}) is out of the valid range 0..{}", dimensions.len());
            return Err(Error::new("2202E", message));
        }
        if slice == 0 {
            return Ok((0..items.len()).map(|at| from_array(&items, at, item)).collect());
        }
        let within = &dimensions[dimensions.len() - slice..];
        let shape = Shape::new(within).map_err(|error| inner(error.into()))?;
        let length = shape.items().max(1);
        let mut slices = vec![];
        for start in (0..items.len()).step_by(length) {
            let part = items.slice(start, length);
            let field = Arc::new(arrow::datatypes::Field::new_list_field(part.data_type().clone(), true));
            let list = ListArray::new(field, OffsetBuffer::from_lengths([part.len()]), part, None);
            let list = Arrays::new(list, Some(vec![shape])).kept();
            slices.push(Value { ty: array.ty, datum: Datum::Other(Arc::new(list)) });
        }
        Ok(slices)
    }

    fn replace(&mut self, whole: &Value, parts: &[Part], with: &Value) -> Result<Value, Error> {
        self.session.with_part(whole, parts, with).map_err(|error| inner(self.session.in_users_words(error)))
    }

    fn open<'a>(
        &'a mut self,
        name: Option<&'a str>,
        query: Query<'a>,
        values: Arguments,
        scroll: Option<bool>,
    ) -> BoxFuture<'a, Result<String, Error>> {
        async move {
            let name = name.map_or_else(|| self.session.unnamed_portal(), str::to_string);
            let (text, parameters) = Text::of(query, values)?;
            let job = Job::Statement(text.declared_as(&name, scroll)?, Arc::new(parameters));
            self.respond(text, job).await?;
            Ok(name)
        }
        .boxed()
    }

    fn fetch<'a>(&'a mut self, cursor: &'a str, direction: Direction, is_move: bool) -> BoxFuture<'a, Result<Outcome, Error>> {
        async move {
            let rows = self.session.fetched(&self.session.cursor(cursor).map_err(inner)?, wanted(direction));
            outcome(Response::Rows(rows), if is_move { 0 } else { 1 }).await
        }
        .boxed()
    }

    fn cursor_rows(&mut self, cursor: &str) -> Result<Box<dyn RowSource>, Error> {
        let cursor = self.session.cursor(cursor).map_err(inner)?;
        if cursor.locks_rows {
            return Ok(Box::new(Stepped { names: names(&cursor.columns), columns: cursor.columns.clone(), rows: cursor.rows.clone() }));
        }
        Ok(Streamed::boxed(self.session.fetched(&cursor, Wanted::Forward(usize::MAX))))
    }

    fn close(&mut self, cursor: &str) -> Result<(), Error> {
        self.session.cursor(cursor).map_err(inner)?;
        self.session.forget_cursor(cursor);
        Ok(())
    }

    fn is_open(&self, cursor: &str) -> bool {
        self.session.cursor(cursor).is_ok()
    }

    fn begin(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            self.begun.push(self.session.savepoints.len());
            self.session.set_savepoint(String::new()).await.map_err(inner)
        }
        .boxed()
    }

    fn end(&mut self, keeps: bool) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            let Some(at) = self.begun.pop().filter(|at| *at < self.session.savepoints.len()) else { return Ok(()) };
            if !keeps {
                self.session.go_back_to(at);
            }
            self.session.savepoints.truncate(at);
            Ok(())
        }
        .boxed()
    }

    fn end_transaction(&mut self, commits: bool, chains: bool) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            if !self.session.procedural.may_commit {
                return Err(Error::new("2D000", "invalid transaction termination"));
            }
            if !self.begun.is_empty() {
                let what = if commits { "commit" } else { "roll back" };
                return Err(Error::new("2D000", format!("cannot {what} while a subtransaction is active")));
            }
            self.session.procedural.ended += 1;
            self.session.advisory_locks.end_attempts();
            self.session.end_within(commits, chains).await.map_err(inner)
        }
        .boxed()
    }

    fn notice(&mut self, notice: Notice) -> Result<(), Error> {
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
        if !self.session.statement.settings.lock().tells(severity) {
            return Ok(());
        }
        let error = notice.error;
        let bytes = NOTICE_BYTES + error.message.len() + error.detail.as_ref().map_or(0, String::len);
        self.memory.try_grow(bytes).map_err(|error| inner(datafusion_error(error)))?;
        self.noticed += bytes;
        self.session.statement.notices.push(crate::base::result::Notice {
            severity,
            code: quire_functions::lasting(error.code.as_str()),
            message: error.message,
            detail: error.detail,
            hint: error.hint,
        });
        Ok(())
    }

    fn checks_asserts(&self) -> bool {
        self.session
            .statement
            .settings
            .lock()
            .get("plpgsql.check_asserts")
            .map_or(true, |value| !matches!(value.as_str(), "off" | "false" | "0"))
    }

    fn holds(&mut self, bytes: usize) -> Result<(), Error> {
        self.memory.try_resize(bytes + self.noticed).map_err(|error| inner(datafusion_error(error)))
    }

    fn pause(&mut self) -> BoxFuture<'_, ()> {
        async move {
            tokio::task::yield_now().await;
        }
        .boxed()
    }
}

/// A value as text. `None` for NULL.
pub(crate) fn shown(value: &Value, home: &TimeContext<'_>) -> Result<Option<String>, SqlError> {
    let row = match &value.datum {
        Datum::Null => return Ok(None),
        Datum::Int(number) => return Ok(Some(number.to_string())),
        Datum::Row(row) => row,
        _ => {
            let array = to_array(value)?;
            let SqlType::Reg(_) = value.ty.element().unwrap_or(value.ty) else { return Ok(Some(shown_text(&array, 0, value.ty, home))) };
            let mut text = vec![];
            write_styled(&named(&array, &value.ty.field("", true), home)?, 0, value.ty, home.style(), &mut text);
            return Ok(Some(String::from_utf8_lossy(&text).into_owned()));
        }
    };
    let mut fields = vec![];
    for (_, value) in &row.fields {
        let text = shown(value, home)?;
        let is_plain =
            |text: &str| !text.is_empty() && !text.contains(|c: char| matches!(c, '(' | ')' | ',' | '"' | '\\') || c.is_ascii_whitespace());
        fields.push(match text {
            None => String::new(),
            Some(text) if is_plain(&text) => text,
            Some(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\"")),
        });
    }
    Ok(Some(format!("({})", fields.join(","))))
}

impl Session {
    /// A name that no cursor has: functions that call each other count apart.
    fn unnamed_portal(&mut self) -> String {
        loop {
            self.procedural.portals += 1;
            let name = format!("<unnamed portal {}>", self.procedural.portals);
            if self.cursor(&name).is_err() {
                return name;
            }
        }
    }

    /// COMMIT or ROLLBACK of a function that runs on.
    async fn end_within(&mut self, commits: bool, chains: bool) -> Result<(), SqlError> {
        let modes = match &self.block {
            Block::Open(transaction) if chains => Some((transaction.isolation, transaction.read_only)),
            _ => None,
        };
        let is_shared = self.implicit;
        let ended = self.finish(commits).await;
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
