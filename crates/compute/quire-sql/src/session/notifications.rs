//! LISTEN, UNLISTEN, NOTIFY and `pg_notify`. All take effect when their transaction commits. Logical messages take the same way.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_node::notifications::{Inbox, ListenCommand, PreviousChannels};
use quire_syntax::identifiers::fold;
use quire_types::{Isolation, Lsn, Notification};
use sqlparser::ast::{Ident, Statement};

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::dml::response::Response;
use crate::pg_catalog::functions::session_functions::notification;
use crate::session::connection::Session;
use crate::transaction::logical_messages::LogicalMessages;
use crate::transaction::state::Transaction;

/// A transaction's LISTEN and UNLISTEN commands, held from the start of its commit until the outcome is known.
pub(crate) struct PendingListens {
    said: Vec<ListenCommand>,
    before: PreviousChannels,
}

impl Session {
    /// Returns the queue in which the session receives notifications.
    pub fn inbox(&self) -> Arc<Inbox> {
        self.statement.cell.inbox.clone()
    }

    /// Runs LISTEN or UNLISTEN by recording the command in the transaction.
    pub(crate) fn listen(&self, statement: &Statement, transaction: &mut Transaction) -> Response {
        let (said, tag) = match statement {
            Statement::LISTEN { channel } => (ListenCommand::Listen(fold(channel)), "LISTEN"),
            Statement::UNLISTEN { channel } if channel.quote_style.is_none() && channel.value == "*" => {
                (ListenCommand::UnlistenAll, "UNLISTEN")
            }
            Statement::UNLISTEN { channel } => (ListenCommand::Unlisten(fold(channel)), "UNLISTEN"),
            _ => unreachable!("only these come here"),
        };
        transaction.said.push(said);
        Response::Complete(tag.into())
    }

    pub(crate) fn notify(&self, channel: &Ident, payload: Option<String>, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let told = notification(&self.statement.cell, fold(channel), payload.unwrap_or_default())?;
        transaction.notifications.push_back(told);
        Ok(Response::Complete("NOTIFY".into()))
    }

    /// Passes on the logical messages of a statement that has ended. A transactional one joins the transaction if the statement has
    /// succeeded. Any other is committed now, by itself.
    pub(super) async fn emit_messages(
        &self,
        messages: LogicalMessages,
        has_succeeded: bool,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let (transactional, others): (Vec<_>, Vec<_>) = messages.iter().cloned().partition(|message| message.is_transactional);
        for message in others {
            let mut alone = Transaction::begin(transaction.view().clone(), Isolation::ReadCommitted, false, transaction.began());
            alone.messages.push(message)?;
            let mut commit = alone.to_commit()?;
            commit.incarnation = transaction.locks().incarnation();
            let outcome = self.statement.engine.client.commit(commit).await.map_err(client_error)?;
            if outcome.committed().is_none() {
                return Err(outcome_error(&outcome, |_| None));
            }
        }
        transactional.into_iter().filter(|_| has_succeeded).try_for_each(|message| transaction.messages.push(message))
    }

    /// Starts applying a transaction's LISTEN and UNLISTEN commands, just before the transaction commits.
    pub(crate) async fn begin_listening(&self, said: Vec<ListenCommand>) -> Result<PendingListens, SqlError> {
        let inbox = &self.statement.cell.inbox;
        let listens = said.iter().any(|said| matches!(said, ListenCommand::Listen(_)));
        let since = if listens { self.statement.engine.client.snapshot().await.map_err(client_error)?.lsn } else { Lsn(0) };
        let before = inbox.begin(self.statement.cell.database(), &said, since);
        if listens && let Err(missed) = self.statement.engine.listeners.enter(&self.statement.engine.client, inbox) {
            inbox.settle(before, &said, false);
            return Err(SqlError::new(sqlstate::IO_ERROR, missed.to_string()));
        }
        Ok(PendingListens { said, before })
    }

    /// Makes a transaction's LISTEN and UNLISTEN commands final if it has committed, and undoes them otherwise.
    pub(crate) fn end_listening(&self, listens: Option<PendingListens>, committed: bool) {
        if let Some(PendingListens { said, before }) = listens {
            self.statement.cell.inbox.settle(before, &said, committed);
        }
    }

    /// Waits until the notifications that the session sent to itself have arrived, so that they precede the reply to its COMMIT.
    pub(crate) async fn await_own_notifications(&self, told: &[Notification], lsn: Lsn) {
        if self.statement.cell.inbox.listens_to_any(told) {
            self.statement.engine.listeners.heard(lsn).await;
        }
    }
}
