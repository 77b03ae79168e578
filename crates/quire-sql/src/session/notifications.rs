//! LISTEN, UNLISTEN, NOTIFY and `pg_notify`: all of them count once their transaction has committed.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_node::notifications::{Before, Inbox, ListenCommand};
use quire_syntax::identifiers::fold;
use quire_types::{Lsn, Notification};
use sqlparser::ast::{Ident, Statement};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::dml::response::Response;
use crate::pg_catalog::functions::session_functions::notification;
use crate::session::connection::Session;
use crate::transaction::state::Transaction;

/// All that a transaction says of channels, from before it commits until its outcome is known.
pub(crate) struct Listens {
    said: Vec<ListenCommand>,
    before: Before,
}

impl Session {
    /// Where what others tell this session comes in.
    pub fn inbox(&self) -> Arc<Inbox> {
        self.statement.cell.inbox.clone()
    }

    /// LISTEN, and UNLISTEN with a name or an asterisk.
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

    /// A transaction that says something of channels is about to commit.
    pub(crate) async fn begin_listening(&self, said: Vec<ListenCommand>) -> Result<Listens, SqlError> {
        let inbox = &self.statement.cell.inbox;
        let listens = said.iter().any(|said| matches!(said, ListenCommand::Listen(_)));
        let since = if listens { self.statement.engine.client.snapshot().await.map_err(client_error)?.lsn } else { Lsn(0) };
        let before = inbox.begin(self.statement.cell.database(), &said, since);
        if listens && let Err(missed) = self.statement.engine.listeners.enter(&self.statement.engine.client, inbox) {
            inbox.settle(before, &said, false);
            return Err(SqlError::new(sqlstate::IO_ERROR, missed.to_string()));
        }
        Ok(Listens { said, before })
    }

    /// It has committed, or has not.
    pub(crate) fn end_listening(&self, listens: Option<Listens>, committed: bool) {
        if let Some(Listens { said, before }) = listens {
            self.statement.cell.inbox.settle(before, &said, committed);
        }
    }

    /// What the session has told itself comes before the answer to its COMMIT.
    pub(crate) async fn hear_own(&self, told: &[Notification], lsn: Lsn) {
        if self.statement.cell.inbox.listens_to_any(told) {
            self.statement.engine.listeners.heard(lsn).await;
        }
    }
}
