//! A transaction block as a session has it, its savepoints, and the statements that begin and end one.

use std::sync::Weak;

use quire_settings::settings::Settings;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::{DiscardObject, Statement};

use crate::transaction::cursor_rows::CursorRows;
use crate::transaction::state::Transaction;

/// Where the session stands with its transaction.
pub(crate) enum Block {
    /// Not in one.
    None,
    /// In one.
    Open(Box<Transaction>),
    /// In one that has failed: only its end, or a savepoint to go back to, is accepted.
    Failed,
}

/// What shares a transaction without a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shared {
    /// The statements of one query string.
    QueryString,
    /// Those of the extended protocol up to Sync.
    Pipeline,
}

/// For ReadyForQuery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// `I`: not in a block.
    Idle,
    /// `T`: in a block.
    InBlock,
    /// `E`: in a failed block.
    Failed,
}

/// A place in a block to go back to.
pub(crate) struct Savepoint {
    pub(crate) name: String,
    pub(crate) transaction: Transaction,
    pub(crate) settings: Settings,
    /// The cursors that were open. Those that were closed since stay so.
    pub(crate) cursors: Vec<(String, Weak<CursorRows>)>,
    /// Where the transaction's advisory locks go back to.
    pub(crate) advisory_locks: usize,
    /// The mark of the other locks that the transaction has taken since.
    pub(crate) mark: u64,
}

/// What a failed block accepts: its end, and going back to before the failure.
pub(crate) fn leaves_failure(statement: &Statement) -> bool {
    matches!(statement, Statement::Commit { .. } | Statement::Rollback { .. })
}

/// Likewise, with those that the parser does not know.
pub(crate) fn leaves_failed_block(command: &Command) -> bool {
    match command {
        Command::Sql(statement) => leaves_failure(statement),
        Command::Pg(statement) => matches!(**statement, PgStatement::TwoPhase { .. }),
    }
}

/// What begins and ends transactions, or is none of theirs.
pub(crate) fn is_transaction_control(statement: &Statement) -> bool {
    let is_begin = matches!(statement, Statement::StartTransaction { .. });
    is_begin || leaves_failure(statement) || matches!(statement, Statement::Discard { object_type: DiscardObject::ALL })
}
