//! The extended protocol: prepared statements and portals.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use pgwire::messages::PgWireBackendMessage as Out;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended, TARGET_TYPE_BYTE_PORTAL,
    TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::EmptyQueryResponse;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::statement_events::TraceParent;
use quire_sql::{
    CHANGED_RESULT, ImplicitTransaction, LoggedText, OutputColumn, PortalCommand, Prepared, Request, Response, RowValue, Rows, SqlError,
    TransactionStatus, ValueResult, lost_transaction,
};

use crate::connection::{Completion, Connection, RowsSent, tag_of};
use crate::place::RunOn;
use crate::results::Results;
use crate::rows::Formats;
use crate::wire::WireError;
use crate::{copy, params};

/// The most portals in a session. It bounds memory, and is far more than any driver keeps.
const NAMES_MAX: usize = 100_000;
/// The most named statements whose trace parents wait for a Bind. Beyond that all are forgotten.
const PARENTS_MAX: usize = 1024;

/// The portals of a connection, by name; the unnamed portal has the name "". Prepared statements are stored in the session.
#[derive(Default)]
pub(crate) struct ExtendedQueryState {
    /// The unnamed portal is kept outside the map, because drivers bind and run it for nearly every statement.
    unnamed: Option<Portal>,
    named: HashMap<String, Portal>,
    /// The trace parent in the text of the unnamed statement.
    unnamed_parent: Option<TraceParent>,
    /// The trace parents in the texts of the named statements that have not been bound yet.
    named_parents: HashMap<String, TraceParent>,
}

struct Portal {
    /// The portal's prepared statement, or `None` for an empty query string.
    prepared: Option<Arc<Prepared>>,
    parameters: Vec<RowValue>,
    formats: Formats,
    progress: Progress,
    parent: Option<TraceParent>,
}

enum Progress {
    /// The portal is bound and has not been executed yet.
    Bound,
    /// The portal has a result, of which some rows may have been sent.
    Rows(Results),
    /// All rows of the portal were sent, and another Execute returns none. Holds the command tag's first word and whether the tag has a row
    /// count.
    Exhausted((&'static str, bool)),
    /// The portal's statement returns no rows, or failed, and cannot be run again.
    Done,
}

impl ExtendedQueryState {
    pub(crate) fn forget_unnamed(&mut self) {
        self.unnamed = None;
    }

    pub(crate) fn has(&self, portal: &str) -> bool {
        self.get(portal).is_some()
    }

    /// Closes all portals, at the end of their transaction.
    pub(crate) fn close_portals(&mut self) {
        self.unnamed = None;
        self.named.clear();
    }

    fn get(&self, name: &str) -> Option<&Portal> {
        if name.is_empty() { self.unnamed.as_ref() } else { self.named.get(name) }
    }

    fn take(&mut self, name: &str) -> Option<Portal> {
        if name.is_empty() { self.unnamed.take() } else { self.named.remove(name) }
    }

    fn put(&mut self, name: String, portal: Portal) {
        if name.is_empty() {
            self.unnamed = Some(portal);
        } else {
            self.named.insert(name, portal);
        }
    }

    /// Records the trace parent of a statement that has just been prepared.
    fn set_parent(&mut self, statement: &str, parent: Option<TraceParent>) {
        if statement.is_empty() {
            self.unnamed_parent = parent;
        } else if let Some(parent) = parent {
            if self.named_parents.len() >= PARENTS_MAX {
                self.named_parents.clear();
            }
            self.named_parents.insert(statement.to_string(), parent);
        } else {
            self.named_parents.remove(statement);
        }
    }

    /// Returns the trace parent for a Bind. A named statement has one only the first time, because drivers reuse it for other callers.
    fn take_parent(&mut self, statement: &str) -> Option<TraceParent> {
        match statement {
            "" => self.unnamed_parent.clone(),
            _ if self.named_parents.is_empty() => None,
            name => self.named_parents.remove(name),
        }
    }

    fn is_full(&self) -> bool {
        self.named.len() + usize::from(self.unnamed.is_some()) >= NAMES_MAX
    }
}

fn no_portal(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}

impl Connection {
    /// Logs the error of an extended-protocol message that runs no statement, and fails the message.
    pub(crate) fn reject(&mut self, error: &SqlError) {
        self.log_uncounted(LoggedText::default, clock::now(), Err(error));
        self.fail_message(error);
    }

    /// Sends the error of an extended-protocol message, fails the transaction and closes its portals. Messages up to the next Sync are
    /// skipped.
    fn fail_message(&mut self, error: &SqlError) {
        self.session.fail();
        self.extended.close_portals();
        let lost = self.session.take_lost_flag().then(lost_transaction);
        self.send_error(lost.as_ref().unwrap_or(error));
        self.skipping = true;
    }

    pub(crate) async fn parse(&mut self, mut parse: Parse) -> Result<(), WireError> {
        self.take_parent(&mut parse.query);
        let name = parse.name.unwrap_or_default();
        if let Err(error) = self.session.check_statement_name(&name) {
            self.reject(&error);
            return Ok(());
        }
        let sent = self.relayed.is_some().then(|| (parse.query.clone(), parse.type_oids.clone()));
        let bytes = parse.query.len();
        let statements = match self.session.cached_statement(&parse.query) {
            Some(known) => Ok(vec![known]),
            None => self.split(parse.query).await?.map(|statements| statements.into_iter().map(Arc::new).collect()),
        };
        let parsed = match statements {
            Ok(mut statements) if statements.len() <= 1 => statements.pop(),
            Ok(_) => {
                self.reject(&SqlError::syntax("cannot insert multiple commands into a prepared statement"));
                return Ok(());
            }
            Err(error) => {
                self.fail_message(&error);
                return Ok(());
            }
        };
        let prepared = match parsed {
            None => None,
            Some(statement) => {
                let logged = statement.clone();
                let began = clock::now();
                let given = parse.type_oids;
                let kept_as = name.clone();
                let place = RunOn::of(self.session.prepares_briefly(&statement));
                match self.guarded(place, |session| async move { session.prepare(&kept_as, statement, &given).await }.boxed()).await? {
                    Ok(prepared) => {
                        self.session.remember(&prepared, bytes);
                        Some(prepared)
                    }
                    Err(error) => {
                        self.log(|| LoggedText::shared(&logged.source), began, 0, Err(&error));
                        self.fail_message(&error);
                        return Ok(());
                    }
                }
            }
        };
        self.extended.set_parent(&name, self.events.parent.clone());
        self.session.store_statement(name, prepared, sent);
        self.send_state_to_proxy();
        self.wire.send(Out::ParseComplete(ParseComplete::new()));
        Ok(())
    }

    /// Prepares again a statement that came with the session from another node. Returns false, after reporting the error, if that fails.
    pub(crate) async fn revive(&mut self, name: String) -> Result<bool, WireError> {
        let revived = self.guarded(RunOn::StatementThreads, |session| async move { session.revive(&name).await }.boxed()).await?;
        Ok(revived.inspect_err(|error| self.reject(error)).is_ok())
    }

    pub(crate) fn bind(&mut self, bind: Bind) -> Result<(), WireError> {
        let statement = bind.statement_name.as_deref().unwrap_or_default();
        self.events.parent = self.extended.take_parent(statement);
        match self.portal(&bind) {
            Ok(portal) => {
                self.extended.put(bind.portal_name.unwrap_or_default(), portal);
                self.wire.send(Out::BindComplete(BindComplete::new()));
            }
            Err(error) => {
                let prepared = self.session.statement_named(statement).ok().flatten();
                // The error's own message may quote a parameter.
                let logged = SqlError::new(error.code, "the statement cannot be bound");
                self.log_uncounted(|| prepared.as_deref().map(Prepared::logged_text).unwrap_or_default(), clock::now(), Err(&logged));
                self.fail_message(&error);
            }
        }
        Ok(())
    }

    fn portal(&self, bind: &Bind) -> Result<Portal, SqlError> {
        let name = bind.portal_name.as_deref().unwrap_or_default();
        if !name.is_empty() && self.extended.has(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if self.extended.is_full() {
            return Err(SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, format!("a session has at most {NAMES_MAX} portals")));
        }
        let prepared = self.session.statement_named(bind.statement_name.as_deref().unwrap_or_default())?;
        let types = prepared.as_ref().map(|p| p.parameters.as_slice()).unwrap_or_default();
        let parameters =
            params::decode(types, &bind.parameter_format_codes, &bind.parameters, &self.session, self.wire.encoding.as_deref())
                .map_err(|error| self.session.with_type_names(error))?;
        let columns = prepared.as_ref().and_then(|p| p.columns.as_ref()).map_or(0, |c| c.len());
        let codes: &[i16] = if columns == 0 { &[] } else { &bind.result_column_format_codes };
        Ok(Portal {
            formats: Formats::new(codes, columns)?,
            prepared,
            parameters,
            progress: Progress::Bound,
            parent: self.events.parent.clone(),
        })
    }

    pub(crate) fn describe(&mut self, describe: &Describe) -> Result<(), WireError> {
        let name = describe.name.clone().unwrap_or_default();
        if !matches!(describe.target_type, TARGET_TYPE_BYTE_STATEMENT | TARGET_TYPE_BYTE_PORTAL) {
            self.reject(&SqlError::new(sqlstate::PROTOCOL_VIOLATION, format!("invalid DESCRIBE message subtype {}", describe.target_type)));
            return Ok(());
        }
        if describe.target_type == TARGET_TYPE_BYTE_PORTAL
            && !self.extended.has(&name)
            && let Some(columns) = self.session.cursor_columns(&name)
        {
            if let Err(error) = self.wire.send_description(&columns, None) {
                self.reject(&error);
            }
            return Ok(());
        }
        let described = if describe.target_type == b'S' {
            self.session.statement_named(&name).map(|prepared| (prepared, None))
        } else {
            let portal = self.extended.get(&name).ok_or_else(|| no_portal(&name));
            portal.map(|p| (p.prepared.clone(), Some(p.formats.clone())))
        };
        match described {
            Err(error) => self.reject(&error),
            Ok((prepared, formats)) => {
                if formats.is_none() {
                    let types = prepared.iter().flat_map(|p| p.parameters.iter().map(|ty| ty.oid)).collect();
                    self.wire.send(Out::ParameterDescription(ParameterDescription::new(types)));
                }
                match prepared.as_ref().and_then(|p| p.columns.as_ref()) {
                    Some(columns) => {
                        if let Err(error) = self.wire.send_description(columns, formats.as_ref()) {
                            self.reject(&error);
                        }
                    }
                    None => self.wire.send(Out::NoData(NoData::new())),
                }
            }
        }
        Ok(())
    }

    pub(crate) fn close_target(&mut self, close: &Close) {
        let name = close.name.as_deref().unwrap_or_default();
        match close.target_type {
            TARGET_TYPE_BYTE_STATEMENT => self.session.close_statement(name),
            TARGET_TYPE_BYTE_PORTAL => match self.extended.take(name) {
                Some(_) => {}
                None => self.session.close_cursor_if_open(name),
            },
            other => return self.reject(&SqlError::new(sqlstate::PROTOCOL_VIOLATION, format!("invalid CLOSE message subtype {other}"))),
        }
        self.send_state_to_proxy();
        self.wire.send(Out::CloseComplete(CloseComplete::new()));
    }

    pub(crate) async fn execute(&mut self, execute: Execute) -> Result<(), WireError> {
        let name = execute.name.unwrap_or_default();
        let limit = if execute.max_rows > 0 { execute.max_rows as usize } else { usize::MAX };
        // The portal is taken out while it runs, because running it borrows the whole connection.
        let own = self.extended.take(&name);
        let is_cursor = own.is_none();
        let mut portal = match own.map_or_else(|| self.cursor_portal(&name, limit), Ok) {
            Ok(portal) => portal,
            Err(error) => {
                self.reject(&error);
                return Ok(());
            }
        };
        let (began, sent) = (clock::now(), self.wire.total());
        let began_in_block = self.session.transaction_status() != TransactionStatus::Idle;
        self.events.parent.clone_from(&portal.parent);
        let outcome = self.advance(&mut portal, limit).await;
        let text = || portal.prepared.as_deref().map(Prepared::logged_text).unwrap_or_default();
        let outcome = outcome.map_err(|cause| self.log_cut_short(text, began, cause))?;
        self.log(text, began, self.wire.total() - sent, outcome.as_ref());
        match outcome {
            Ok(done) => {
                if began_in_block && self.session.transaction_status() == TransactionStatus::Idle {
                    self.extended.close_portals();
                }
                if !is_cursor {
                    self.extended.put(name, portal);
                }
                if let Some(tag) = done.tag {
                    self.send_complete(tag);
                }
            }
            Err(error) => self.fail_message(&error),
        }
        self.wire.flush_if_full().await
    }

    /// Runs the SQL command FETCH, MOVE or CLOSE on a protocol portal, which SQL sees as a cursor.
    pub(crate) async fn on_portal(&mut self, name: String, command: PortalCommand) -> Result<Result<Completion, SqlError>, WireError> {
        if self.session.transaction_status() == TransactionStatus::Failed {
            return Ok(Err(SqlError::aborted_block()));
        }
        let Some(mut portal) = self.extended.take(&name) else { return Ok(Err(no_portal(&name))) };
        let (PortalCommand::Fetch(rows) | PortalCommand::Move(rows)) = command else {
            return Ok(Ok(Completion { tag: Some("CLOSE CURSOR".into()), rows: 0 }));
        };
        let Some(columns) = portal.prepared.as_ref().and_then(|prepared| prepared.columns.clone()) else {
            return Ok(Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("portal \"{name}\" gives no rows"))));
        };
        if matches!(portal.progress, Progress::Bound)
            && let Err(error) = self.start(&mut portal).await?
        {
            return Ok(Err(error));
        }
        let done = match command {
            PortalCommand::Fetch(_) => self.fetch_from(&mut portal, &columns, rows).await?,
            _ => self.move_in(&mut portal, rows).await?,
        };
        if done.is_ok() {
            self.extended.put(name, portal);
        }
        Ok(done)
    }

    /// Sends up to `rows` rows of a portal, in the formats that it was bound with.
    async fn fetch_from(
        &mut self,
        portal: &mut Portal,
        columns: &[OutputColumn],
        rows: usize,
    ) -> Result<Result<Completion, SqlError>, WireError> {
        if let Err(error) = self.wire.send_description(columns, Some(&portal.formats)) {
            return Ok(Err(error));
        }
        let mut sent = Ok(RowsSent::Some(0));
        if let Progress::Rows(results) = &mut portal.progress {
            sent = self.send_rows(results, rows).await?;
            if let Ok(RowsSent::All(_)) = sent {
                portal.progress = Progress::Exhausted(results.tag);
            }
        }
        Ok(sent.map(|(RowsSent::All(rows) | RowsSent::Some(rows))| Completion { tag: Some(format!("FETCH {rows}")), rows }))
    }

    /// Skips up to `rows` rows of a portal, for MOVE.
    async fn move_in(&mut self, portal: &mut Portal, rows: usize) -> Result<Result<Completion, SqlError>, WireError> {
        let mut moved = 0;
        while moved < rows
            && let Progress::Rows(results) = &mut portal.progress
        {
            let mut piece = match results.left.take() {
                Some(left) => left,
                None => match self.next(&mut results.pieces).await? {
                    Ok(Some(piece)) => piece,
                    Ok(None) => {
                        portal.progress = Progress::Exhausted(results.tag);
                        break;
                    }
                    Err(error) => return Ok(Err(error)),
                },
            };
            moved += piece.take(rows - moved).1;
            results.left = Some(piece).filter(|piece| !piece.is_taken());
        }
        Ok(Ok(Completion { tag: Some(format!("MOVE {moved}")), rows: 0 }))
    }

    /// Builds a temporary portal with the next rows of a DECLARE cursor, which clients may execute like a portal.
    fn cursor_portal(&mut self, name: &str, limit: usize) -> Result<Portal, SqlError> {
        if self.session.cursor_columns(name).is_none() {
            return Err(no_portal(name));
        }
        let rows = self.session.execute_cursor(name, limit)?;
        let formats = Formats::new(&[], rows.columns.len())?;
        let progress = Progress::Rows(self.results(rows, formats.clone()));
        Ok(Portal { prepared: None, parameters: vec![], formats, progress, parent: None })
    }

    /// Executes a bound portal. Returns `None` if the portal now has rows to send.
    async fn start(&mut self, portal: &mut Portal) -> Result<Result<Option<Completion>, SqlError>, WireError> {
        let Some(prepared) = &portal.prepared else {
            self.wire.send(Out::EmptyQueryResponse(EmptyQueryResponse::new()));
            return Ok(Ok(Some(Completion { tag: None, rows: 0 })));
        };
        let ran = self.run_request(Request::new(prepared, std::mem::take(&mut portal.parameters))).await?;
        portal.progress = Progress::Done;
        match ran {
            Err(error) => Ok(Err(error)),
            Ok(Response::Rows(Rows { columns, .. }) | Response::Values(ValueResult { columns, .. }))
                if !same_shape(portal.prepared.as_deref(), &columns) =>
            {
                Ok(Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, CHANGED_RESULT)))
            }
            Ok(Response::Rows(rows)) => {
                portal.progress = Progress::Rows(self.results(rows, portal.formats.clone()));
                Ok(Ok(None))
            }
            Ok(Response::Values(values)) => Ok(Results::of_values(&values, &portal.formats, &self.session).map(|results| {
                portal.progress = Progress::Rows(results);
                None
            })),
            Ok(Response::Count(command, count)) => Ok(Ok(Some(Completion { tag: Some(tag_of((command, true), count)), rows: 0 }))),
            Ok(Response::Complete(tag)) => Ok(Ok(Some(Completion { tag: Some(tag), rows: 0 }))),
            Ok(Response::Empty) => {
                self.wire.send(Out::EmptyQueryResponse(EmptyQueryResponse::new()));
                Ok(Ok(Some(Completion { tag: None, rows: 0 })))
            }
            Ok(Response::CopyIn(copy)) => Ok(Box::pin(copy::copy_in(self, copy)).await?.map(Some)),
            Ok(Response::CopyOut(copy)) => Ok(Box::pin(copy::copy_out(self, copy)).await?.map(Some)),
        }
    }

    async fn advance(&mut self, portal: &mut Portal, limit: usize) -> Result<Result<Completion, SqlError>, WireError> {
        if matches!(portal.progress, Progress::Bound) {
            // Statements between two Syncs share an implicit transaction. A lone statement needs none, and can then be retried
            // transparently.
            if portal.prepared.is_some() && !self.pipeline && !self.wire.syncs_next() {
                self.session.begin_implicit(ImplicitTransaction::Pipeline);
                self.pipeline = true;
            }
            match self.start(portal).await? {
                Ok(None) => {}
                Ok(Some(done)) => return Ok(Ok(done)),
                Err(error) => return Ok(Err(error)),
            }
        } else if self.session.transaction_status() == TransactionStatus::Failed {
            return Ok(Err(SqlError::aborted_block()));
        }
        let results = match &mut portal.progress {
            Progress::Rows(results) => results,
            Progress::Exhausted(tag) => return Ok(Ok(Completion { tag: Some(tag_of(*tag, 0)), rows: 0 })),
            Progress::Bound | Progress::Done => {
                return Ok(Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run again")));
            }
        };
        match self.send_rows(results, limit).await? {
            // The tag counts the rows of this Execute, as in Postgres.
            Ok(RowsSent::All(count)) => {
                let tag = results.tag;
                portal.progress = Progress::Exhausted(tag);
                Ok(Ok(Completion { tag: Some(tag_of(tag, count)), rows: count }))
            }
            Ok(RowsSent::Some(count)) => {
                self.wire.send(Out::PortalSuspended(PortalSuspended::new()));
                Ok(Ok(Completion { tag: None, rows: count }))
            }
            Err(error) => Ok(Err(error)),
        }
    }
}

/// Whether the result columns have the type oids that the client was given when the statement was prepared, and chose its formats for.
/// Whether a CASE returns `text` or `character varying` may depend on its parameters; both have the same bytes.
fn same_shape(prepared: Option<&Prepared>, columns: &[OutputColumn]) -> bool {
    let told = prepared.and_then(|p| p.columns.as_ref()).map(|c| c.as_slice()).unwrap_or_default();
    told.len() == columns.len() && told.iter().zip(columns).all(|(told, given)| told.ty.oid == given.ty.oid)
}
