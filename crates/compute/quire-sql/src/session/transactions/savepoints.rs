//! Savepoints: saved states of a transaction block to roll back to.
//!
//! A savepoint is a copy of the transaction, and a rollback discards the newer state. Apart from its locks, a transaction exists nowhere
//! else before it commits (segments that it uploaded in between stay as orphans). The copies share their rows.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_types::Isolation;
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::dml::batches::new_segments::FlushPoint;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::{Block, Savepoint};

/// The maximum number of savepoints in a transaction block; setting another fails. It is high because some drivers set one before every
/// statement and never release them.
const SAVEPOINTS_MAX: usize = 65_536;

impl Session {
    /// Runs SAVEPOINT. An older savepoint of the same name is hidden until the new one is released.
    pub(crate) async fn savepoint(&mut self, name: &Ident) -> Result<Response, SqlError> {
        self.in_explicit_block("SAVEPOINT")?;
        self.set_savepoint(fold(name)).await?;
        Ok(Response::Complete("SAVEPOINT".into()))
    }

    /// Creates a savepoint, for SAVEPOINT or, with an empty name, for a PL/pgSQL block that handles exceptions.
    pub(crate) async fn set_savepoint(&mut self, name: String) -> Result<(), SqlError> {
        let Block::Open(transaction) = &self.block else { return Err(SqlError::aborted_block()) };
        if self.savepoints.len() >= SAVEPOINTS_MAX {
            return Err(SqlError::new(
                sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
                format!("a transaction block has at most {SAVEPOINTS_MAX} savepoints"),
            ));
        }
        let mut transaction = transaction.as_ref().clone();
        if transaction.isolation != Isolation::ReadCommitted && !transaction.queried {
            // A rollback to the savepoint must not discard the transaction's only snapshot.
            transaction.refresh(self.snapshot_at(transaction.as_of).await?)?;
        }
        transaction.queried = true;
        self.write_out(FlushPoint::Savepoint, &mut transaction).await?;
        self.block = Block::Open(Box::new(transaction.clone()));
        let cursors = self.statement.cursors.lock().iter().map(|(name, cursor)| (name.clone(), Arc::downgrade(&cursor.rows))).collect();
        let settings = self.statement.settings.lock().clone();
        let advisory_locks = self.advisory_locks.savepoint();
        let mark = transaction.locks().open_savepoint();
        self.savepoints.push(Savepoint { name, transaction, settings, cursors, advisory_locks, mark });
        Ok(())
    }

    /// Runs RELEASE SAVEPOINT: removes the savepoint and all later ones, and keeps the changes made since.
    pub(crate) fn release(&mut self, name: &Ident) -> Result<Response, SqlError> {
        self.in_explicit_block("RELEASE SAVEPOINT")?;
        let at = self.savepoint_named(name)?;
        // The read-only mode reverts with the savepoint; other settings made since stay.
        if let Block::Open(transaction) = &mut self.block {
            transaction.read_only = self.savepoints[at].transaction.read_only;
        }
        self.savepoints.truncate(at);
        Ok(Response::Complete("RELEASE".into()))
    }

    /// Runs ROLLBACK TO SAVEPOINT, which also recovers a failed block. The savepoint remains.
    pub(crate) fn rollback_to(&mut self, name: &Ident) -> Result<Response, SqlError> {
        self.in_explicit_block("ROLLBACK TO SAVEPOINT")?;
        self.roll_back_to_index(self.savepoint_named(name)?);
        Ok(Response::Complete("ROLLBACK".into()))
    }

    /// Restores the transaction block to the savepoint at index `at`. The savepoint remains.
    pub(crate) fn roll_back_to_index(&mut self, at: usize) {
        self.savepoints.truncate(at + 1);
        let Savepoint { transaction, settings, cursors, advisory_locks, mark, .. } = &self.savepoints[at];
        transaction.locks().release_since(**mark);
        self.advisory_locks.roll_back(*advisory_locks);
        self.block = Block::Open(Box::new(transaction.clone()));
        self.statement.settings.lock().restore(settings.clone());
        self.retain_cursors(|name, cursor| {
            cursors.iter().any(|(n, rows)| n == name && std::ptr::eq(rows.as_ptr(), Arc::as_ptr(&cursor.rows)))
        });
        self.apply_settings();
    }

    /// Fails with 25P01 unless the session is in a transaction block that BEGIN started. An implicit transaction does not count.
    fn in_explicit_block(&self, what: &str) -> Result<(), SqlError> {
        if self.implicit || matches!(self.block, Block::None) {
            return Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, format!("{what} can only be used in transaction blocks")));
        }
        Ok(())
    }

    fn savepoint_named(&self, name: &Ident) -> Result<usize, SqlError> {
        let name = fold(name);
        let found = self.savepoints.iter().rposition(|savepoint| savepoint.name == name);
        found.ok_or_else(|| SqlError::new(sqlstate::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist")))
    }
}
