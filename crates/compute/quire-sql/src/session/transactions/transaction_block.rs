//! The types for a session's transaction block and savepoints, and tests for the statements that begin and end a block.

use std::sync::{Arc, Weak};

use quire_settings::settings::Settings;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::{DiscardObject, Statement};

use crate::transaction::cursor_rows::CursorRows;
use crate::transaction::state::Transaction;

/// The state of a session's transaction block.
pub(crate) enum Block {
    /// No transaction block is open.
    None,
    /// An open transaction block, with its transaction.
    Open(Box<Transaction>),
    /// A failed transaction block, which accepts only its end or a rollback to a savepoint.
    Failed,
}

/// The group of statements that shares an implicit transaction outside a transaction block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImplicitTransaction {
    /// An implicit transaction that spans the statements of one query string.
    QueryString,
    /// The statements of the extended protocol up to the next Sync.
    Pipeline,
}

/// The transaction status that ReadyForQuery reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// `I`: not in a transaction block.
    Idle,
    /// `T`: in a transaction block.
    InBlock,
    /// `E`: in a failed transaction block.
    Failed,
}

/// The saved state of a transaction block, which ROLLBACK TO restores.
pub(crate) struct Savepoint {
    pub(crate) name: String,
    pub(crate) transaction: Transaction,
    pub(crate) settings: Settings,
    /// The cursors that were open at the savepoint. A rollback does not reopen those closed since.
    pub(crate) cursors: Vec<(String, Weak<CursorRows>)>,
    /// The position in the transaction's advisory locks to which a rollback to the savepoint returns.
    pub(crate) advisory_locks: usize,
    /// The savepoint's number, with which the table and row locks taken since the savepoint are tagged.
    pub(crate) mark: Arc<u64>,
}

/// Whether a statement is accepted in a failed transaction block: COMMIT, ROLLBACK or ROLLBACK TO.
pub(crate) fn is_commit_or_rollback(statement: &Statement) -> bool {
    matches!(statement, Statement::Commit { .. } | Statement::Rollback { .. })
}

/// Whether a command is accepted in a failed transaction block: COMMIT, ROLLBACK, ROLLBACK TO or a two-phase commit command.
pub(crate) fn leaves_failed_block(command: &Command) -> bool {
    match command {
        Command::Sql(statement) => is_commit_or_rollback(statement),
        Command::Pg(statement) => matches!(**statement, PgStatement::TwoPhase { .. }),
    }
}

/// Whether a statement begins or ends a transaction, or must run outside one (DISCARD ALL).
pub(crate) fn is_transaction_control(statement: &Statement) -> bool {
    let is_begin = matches!(statement, Statement::StartTransaction { .. });
    is_begin || is_commit_or_rollback(statement) || matches!(statement, Statement::Discard { object_type: DiscardObject::ALL })
}
