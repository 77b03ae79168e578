//! DO, and the transaction in which a PL/pgSQL block runs: the client's, or its own, which the block may commit or roll back.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::{character_position, sqlstate};
use quire_plpgsql::{Call, Error, Function, ReturnValue, Signature};
use quire_syntax::statements::DoBlock;
use quire_syntax::work_limit::as_one_text;

use crate::SqlError;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::procedural::errors::outer;
use crate::session::procedural::host::SessionHost;
use crate::session::procedural::types::SessionParseContext;
use crate::session::transactions::transaction_block::{Block, ImplicitTransaction};

/// The maximum nesting depth of PL/pgSQL calls. Each level takes stack space.
const DEPTH_MAX: usize = 64;
/// The maximum number of attempts for a DO or CALL in its own transaction that conflicts with other transactions.
const ATTEMPTS_MAX: usize = 100;

/// The body of a DO or CALL, as a closure that may run several statements and may be retried.
pub(crate) type Work<'a> = Box<dyn for<'b> Fn(&'b mut Session) -> BoxFuture<'b, Result<Response, SqlError>> + Send + Sync + 'a>;

impl Session {
    /// Runs a DO statement.
    pub(crate) fn run_do<'a>(&'a mut self, block: &'a DoBlock) -> BoxFuture<'a, Result<Response, SqlError>> {
        async move {
            match block.language.as_deref() {
                None | Some("plpgsql") => {}
                Some(other @ ("sql" | "c" | "internal")) => {
                    return Err(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        format!("language \"{other}\" does not support inline code execution"),
                    ));
                }
                Some(other) => return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("language \"{other}\" does not exist"))),
            }
            self.enter_scope().await?;
            let checks = self.statement.settings.lock().get("check_function_bodies")? == "on";
            let known = SessionParseContext { statement: &self.statement, checks, collation: None };
            let function = as_one_text(|| quire_plpgsql::parse(&block.body, &Signature::inline(), &known));
            let function = Arc::new(function.map_err(|error| self.in_body(error, block))?);
            let work: Work<'_> = Box::new(move |session| {
                let function = function.clone();
                async move { session.call_plpgsql(&function, Call::default()).await.map(|_| Response::Complete("DO".into())) }.boxed()
            });
            self.with_transaction(work).await
        }
        .boxed()
    }

    /// Converts a parse error in the body of a DO to a SQL error with its position in the statement.
    fn in_body(&self, error: Error, block: &DoBlock) -> SqlError {
        let at = error.at;
        let error = outer(error);
        let Some(at) = at else { return error };
        match body_position(&self.source, block.place, &block.body, at) {
            Some(position) => error.at(position),
            None => error,
        }
    }

    /// Runs the body of a DO or CALL in the open transaction, or else in a new one. A new transaction is retried after a conflict, unless
    /// the body has committed or rolled back.
    pub(crate) fn with_transaction<'a>(&'a mut self, work: Work<'a>) -> BoxFuture<'a, Result<Response, SqlError>> {
        async move {
            let is_outside = matches!(self.block, Block::None);
            let is_nested = self.procedural.depth > 0 && self.procedural.may_commit && self.savepoints.is_empty();
            let may_commit = is_nested || is_outside && self.shared != Some(ImplicitTransaction::QueryString);
            let is_own = is_outside && self.shared.is_none();
            let (mut attempt, advisory) = (1, self.advisory_locks.attempt());
            let file_writes = self.locker.file_writes();
            loop {
                let ended = self.procedural.ended;
                if is_own {
                    let transaction = self.next_transaction().await?;
                    self.open_block(transaction);
                    self.procedural.owns_block = true;
                } else {
                    self.begin_shared().await?;
                }
                let outer_may = std::mem::replace(&mut self.procedural.may_commit, may_commit);
                let is_outermost = self.procedural.depth == 0 && self.statement.depth == 0;
                let done = if is_outermost { self.run_as_one_statement(&work).await } else { work(self).await };
                self.procedural.may_commit = outer_may;
                if !is_own {
                    return done;
                }
                self.procedural.owns_block = false;
                let done = match done {
                    Ok(done) => self.finish(true).await.map(|_| done),
                    Err(error) => {
                        self.finish(false).await?;
                        Err(error)
                    }
                };
                match done {
                    done if self.locker.file_writes() != file_writes => return done,
                    Err(error) if self.may_retry(&error) && attempt < ATTEMPTS_MAX && ended == self.procedural.ended => {
                        tracing::debug!(attempt, %error, "a block lost to another transaction, trying again on a fresh snapshot");
                        self.statement.notices.clear();
                        self.advisory_locks.undo(advisory);
                        attempt += 1;
                    }
                    done => return done,
                }
            }
        }
        .boxed()
    }

    /// Resets the PL/pgSQL state, and discards the transaction owned by a DO or CALL that was cancelled or has panicked.
    pub(crate) fn abort_own_block(&mut self) {
        self.procedural.depth = 0;
        self.end_shared_snapshots();
        self.procedural.may_commit = false;
        if std::mem::take(&mut self.procedural.owns_block) {
            self.block = Block::None;
            self.implicit = false;
            self.savepoints.clear();
            self.clean_up_interrupted_end();
        }
    }

    /// Runs a PL/pgSQL function in the open transaction.
    pub(super) async fn call_plpgsql(&mut self, function: &Function, call: Call<'_>) -> Result<ReturnValue, SqlError> {
        if self.procedural.depth >= DEPTH_MAX {
            let error = SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded");
            return Err(error.with_hint(format!("Functions call each other at most {DEPTH_MAX} deep.")));
        }
        self.procedural.depth += 1;
        let savepoints = self.savepoints.len();
        let returned = quire_plpgsql::run(&mut SessionHost::new(self), function, call).await;
        self.procedural.depth -= 1;
        self.savepoints.truncate(savepoints);
        returned.map_err(outer)
    }
}

/// Maps the byte offset `at` in a string constant to a character position in the source text, assuming that the constant is written there
/// verbatim.
pub(crate) fn body_position(source: &str, (line, column): (u64, u64), body: &str, at: usize) -> Option<usize> {
    let start = character_position(source, line as usize, column as usize)?;
    let written: String = source.chars().skip(start - 1).take(100).collect();
    let opening = match written.strip_prefix('$') {
        Some(rest) => rest.find('$')? + 2,
        None => written.find('\'')? + 1,
    };
    Some(start + opening + body.get(..at)?.chars().count())
}
