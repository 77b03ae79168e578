//! The session as the interpreter sees it.

use std::sync::Arc;

use arrow::array::{Array, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::sql::sqlparser::ast::Expr;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use quire_plpgsql::{
    Conflict, Datum, Direction, Error, Host, Notice, Outcome, Part, Prepared, Query, RowSource, Scalar, Scope, Severity, Sql, Type, Value,
};
use quire_types::SqlType;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::result::WireType;
use crate::dml::response::Response;
use crate::dml::subscript_assignments::SET_ITEM;
use crate::planner::locking_clauses::limit_locked_rows;
use crate::session::connection::Session;
use crate::session::procedural::errors::inner;
use crate::session::procedural::results::{Stepped, Streamed, names, outcome, wanted};
use crate::session::procedural::sql_text::{Origin, Text};
use crate::session::procedural::statements::{bound, cast_to_named, declared, replaced, selected, text_in};
use crate::session::procedural::values::{from_array, retyped, to_array};
use crate::session::transaction_block::Block;
use crate::syntax::casts::ast_type;
use crate::syntax::parse::TextSource;
use crate::syntax::pg_statement::{Command, PgStatement};
use crate::syntax::routines::RoutineStatement;
use crate::syntax::source_text::SourceText;
use crate::transaction::cursor_rows::Wanted;
use crate::transaction::open_sessions;
use crate::values::{Arrays, Home, Shape, named, shown_text, write_styled};

/// Expressions of our own that a session keeps: casts, for the most part.
const OWN_MAX: usize = 1000;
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

    /// A cast that needs no query.
    fn cast_at_once(&mut self, value: &Value, to: &Scalar) -> Result<Option<Value>, Error> {
        self.at_once((value.ty, to.name.clone()), || format!("CAST($1 AS {})", ast_type(to.ty)), std::slice::from_ref(value))
    }

    /// `a[i] := v` without a query, in which all the array would be written out.
    fn replace_at_once(&mut self, whole: &Value, ty: SqlType, parts: &[Part], with: &Value) -> Result<Option<Value>, Error> {
        let is_whole = |ty: SqlType| matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
        let (Some(item), [Part::Index(at)]) = (ty.element(), parts) else { return Ok(None) };
        if at.is_null() || !is_whole(at.ty) || with.ty != item && !(is_whole(with.ty) && is_whole(item)) {
            return Ok(None);
        }
        let sql = || format!("{SET_ITEM}($1, CAST($2 AS {}), CAST($3 AS integer))", ast_type(item));
        let replaced = self.at_once((ty, SET_ITEM.into()), sql, &[whole.clone(), with.clone(), at.clone()])?;
        replaced.map(|replaced| retyped(replaced, ty).map_err(inner)).transpose()
    }

    /// An expression of our own, which is kept by its kind; `None` if it needs a query.
    fn at_once(&mut self, kind: (SqlType, Arc<str>), sql: impl FnOnce() -> String, values: &[Value]) -> Result<Option<Value>, Error> {
        let known = self.session.procedural.own.get(&kind).cloned();
        let prepared = match known {
            Some(prepared) => prepared,
            None => {
                let text = Text::read(&sql(), Sql::Expression, TextSource::Stored)?;
                let prepared = Prepared { references: vec![], plan: Arc::new(text) };
                if self.session.procedural.own.len() >= OWN_MAX {
                    self.session.procedural.own.clear();
                }
                self.session.procedural.own.insert(kind, prepared.clone());
                prepared
            }
        };
        self.computed_at_once(Query::Prepared(&prepared), values)
    }

    /// The value of an expression that needs no query.
    fn computed_at_once(&mut self, query: Query<'_>, values: &[Value]) -> Result<Option<Value>, Error> {
        let Query::Prepared(prepared) = query else { return Ok(None) };
        // The last query may have had other settings, and another transaction.
        self.session.apply_settings();
        if let Block::Open(transaction) = &self.session.block {
            self.session.statement.cell.moments.begin_transaction(transaction.began());
        }
        text_in(prepared)?.computed(&self.session.statement, values)
    }

    /// Runs a statement. Its syntax tree is in no future but the session's: see [`Origin`].
    fn respond(&mut self, bound: Result<(Command, Origin), Error>) -> BoxFuture<'_, Result<Response, Error>> {
        let (command, origin) = match bound {
            Ok(bound) => bound,
            Err(error) => return ready(Err(error)).boxed(),
        };
        let running = self.session.run_within(command, origin.source.clone());
        async move { running.await.map_err(|error| origin.error(error)) }.boxed()
    }

    /// Runs a statement that has run before and needs no plan; `None` if this is none.
    fn run_again<'s>(&'s mut self, query: Query<'s>, values: &'s [Value]) -> BoxFuture<'s, Option<Result<Response, Error>>> {
        async move {
            let Query::Prepared(prepared) = query else { return None };
            let text = text_in(prepared).ok().filter(|text| matches!(text.command(), Command::Sql(_)))?;
            let parameters = values.iter().map(to_array).collect::<Result<Vec<_>, _>>().ok()?;
            let types = values.iter().map(|value| WireType::of(value.ty)).collect();
            let ready = self.session.ready_again(&text.repeated, text.parsed(), types).await?;
            let outer = std::mem::replace(&mut self.session.source, text.origin.source.clone());
            let ran = self.session.run_again(ready, parameters).await;
            self.session.source = outer;
            Some(ran.map_err(|error| text.error(self.session.in_users_words(error))))
        }
        .boxed()
    }

    /// The value as that type has it, by a query.
    fn as_type<'s>(&'s mut self, value: &Value, to: &Scalar) -> BoxFuture<'s, Result<Value, Error>> {
        self.computed(cast_to_named(value, to), to.ty)
    }

    /// The value of an expression of our own, which is of that type.
    fn computed(&mut self, expr: Result<Expr, SqlError>, ty: SqlType) -> BoxFuture<'_, Result<Value, Error>> {
        let running = self.respond(expr.map_err(inner).and_then(selected));
        async move {
            let outcome = outcome(running.await?, 1).await?;
            let value = outcome.rows.into_iter().next().and_then(|row| row.into_iter().next());
            retyped(value.ok_or_else(|| Error::new("XX000", "an expression has no value"))?, ty).map_err(inner)
        }
        .boxed()
    }
}

/// `SELECT … INTO … FOR UPDATE` locks only the rows that it reads: the first, or two with STRICT.
fn locking_no_more(mut command: Command, rows_max: usize) -> Command {
    if let (Command::Sql(statement), 1..) = (&mut command, rows_max) {
        limit_locked_rows(statement, rows_max);
    }
    command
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
    fn prepare(&mut self, sql: &str, is_statement: bool, scope: &Scope, conflict: Conflict) -> Result<Prepared, Error> {
        let kind = if is_statement { Sql::Statement } else { Sql::Expression };
        self.session.statement.text_of(sql, kind, scope, conflict)
    }

    fn run<'a>(&'a mut self, query: Query<'a>, values: Vec<Value>, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>> {
        async move {
            if let Some(value) = self.computed_at_once(query, &values)? {
                return Ok(Outcome {
                    columns: Some(vec!["?column?".into()]),
                    types: vec![value.ty],
                    rows: vec![vec![value]],
                    count: 1,
                    is_select: true,
                });
            }
            if let Some(response) = self.run_again(query, &values).await {
                return outcome(response?, rows_max).await;
            }
            let running = self.respond(bound(query, &values).map(|(command, origin)| (locking_no_more(command, rows_max), origin)));
            let response = running.await?;
            outcome(response, rows_max).await
        }
        .boxed()
    }

    fn rows<'a>(&'a mut self, query: Query<'a>, values: Vec<Value>) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>> {
        async move {
            let running = self.respond(bound(query, &values));
            match running.await? {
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
            if !to.has_own_cast
                && !matches!(value.datum, Datum::Row(_))
                && let Some(computed) = self.cast_at_once(&value, to)?
            {
                return retyped(computed, to.ty).map_err(inner);
            }
            let running = self.as_type(&value, to);
            running.await
        }
        .boxed()
    }

    fn text(&mut self, value: &Value) -> Result<Option<String>, Error> {
        shown(value, &self.session.statement.statement_home()).map_err(inner)
    }

    fn results_of(&mut self, call: &Prepared) -> Result<Vec<Option<usize>>, Error> {
        let Command::Pg(statement) = text_in(call)?.command() else { return Ok(vec![]) };
        let PgStatement::Routine(RoutineStatement::Call { call }) = statement.as_ref() else { return Ok(vec![]) };
        let numbers = self.session.statement.result_parameters(call).map_err(inner)?;
        Ok(numbers.into_iter().map(|number| number?.checked_sub(1)).collect())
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

    fn replace<'a>(&'a mut self, whole: Value, ty: &'a Scalar, parts: Vec<Part>, with: Value) -> BoxFuture<'a, Result<Value, Error>> {
        async move {
            if let Some(replaced) = self.replace_at_once(&whole, ty.ty, &parts, &with)? {
                return Ok(replaced);
            }
            let running = self.computed(replaced(&whole, ty, &parts, &with), ty.ty);
            running.await
        }
        .boxed()
    }

    fn open<'a>(
        &'a mut self,
        name: Option<&'a str>,
        query: Query<'a>,
        values: Vec<Value>,
        scroll: Option<bool>,
    ) -> BoxFuture<'a, Result<String, Error>> {
        async move {
            let name = name.map_or_else(|| self.session.unnamed_portal(), str::to_string);
            let running = self.respond(declared(&name, query, &values, scroll));
            running.await?;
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
pub(crate) fn shown(value: &Value, home: &Home<'_>) -> Result<Option<String>, SqlError> {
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
    /// Runs a statement of a function, which is not the client's: in the transaction that is open, and the client's text stays what it was.
    fn run_within(&mut self, command: Command, source: SourceText) -> BoxFuture<'_, Result<Response, SqlError>> {
        async move {
            let outer = std::mem::replace(&mut self.source, source);
            self.apply_settings();
            let running = match command {
                Command::Sql(statement) => self.dispatch(*statement),
                Command::Pg(statement) => self.dispatch_pg(statement),
            };
            let response = running.await;
            self.source = outer;
            response.map_err(|error| self.in_users_words(error))
        }
        .boxed()
    }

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
