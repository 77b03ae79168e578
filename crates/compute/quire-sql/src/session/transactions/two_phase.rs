//! Two-phase commit, which is disabled, as it is by default in PostgreSQL.

use quire_error::sqlstate;
use quire_syntax::statements::TwoPhase;

use crate::SqlError;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::Block;

/// The maximum length in bytes of a prepared transaction's name in PostgreSQL.
const NAME_BYTES_MAX: usize = 199;

impl Session {
    pub(crate) async fn two_phase(&mut self, step: TwoPhase, name: &str) -> Result<Response, SqlError> {
        let what = match step {
            TwoPhase::Prepare => return self.prepare_transaction(name).await,
            TwoPhase::Commit => "COMMIT PREPARED",
            TwoPhase::Rollback => "ROLLBACK PREPARED",
        };
        if matches!(self.block, Block::Failed) {
            return Err(SqlError::aborted_block());
        }
        self.check_outside(what)?;
        Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("prepared transaction with identifier \"{name}\" does not exist")))
    }

    /// Rejects PREPARE TRANSACTION as PostgreSQL does with `max_prepared_transactions = 0`. The transaction is rolled back, because the
    /// client considers it ended and would otherwise continue inside it.
    async fn prepare_transaction(&mut self, name: &str) -> Result<Response, SqlError> {
        if self.implicit || matches!(self.block, Block::None) {
            self.statement.notice("WARNING", sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress");
        }
        let checked = match std::mem::replace(&mut self.block, Block::None) {
            Block::Open(mut transaction) => {
                let checked = match transaction.deferred.is_waiting() {
                    true => Box::pin(self.check_deferred(&mut transaction)).await,
                    false => Ok(()),
                };
                self.block = Block::Open(transaction);
                checked
            }
            other => {
                self.block = other;
                self.finish(false).await?;
                return Ok(Response::Complete("ROLLBACK".into()));
            }
        };
        self.finish(false).await?;
        checked?;
        if name.len() > NAME_BYTES_MAX {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("transaction identifier \"{name}\" is too long")));
        }
        let disabled = SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "prepared transactions are disabled");
        Err(disabled.with_hint("Set max_prepared_transactions to a nonzero value."))
    }
}
