//! A transaction's modes as run-time parameters: `transaction_isolation`, `transaction_read_only` and `transaction_deferrable`.
//!
//! They belong to the transaction, not to the session: they start as `default_transaction_…`, end with it, and roll back with a savepoint.
//! Before each statement the session shares them with the functions that read settings, and adopts what a function has changed.

use quire_error::{SqlError, sqlstate};
use quire_types::Isolation;

#[derive(Clone, Debug)]
pub struct Modes {
    pub isolation: Isolation,
    /// Whether READ UNCOMMITTED was requested, which runs as READ COMMITTED.
    pub uncommitted: bool,
    pub read_only: bool,
    /// Whether the transaction is DEFERRABLE. This is only reported: such a transaction never waits in Quire.
    pub deferrable: bool,
    /// Whether `set_config` has made the transaction read-only.
    is_changed: bool,
}

impl Modes {
    pub fn new(isolation: Isolation, uncommitted: bool, read_only: bool, deferrable: bool) -> Modes {
        Modes { isolation, uncommitted, read_only, deferrable, is_changed: false }
    }

    /// Returns the value of `transaction_isolation`, `transaction_read_only` or `transaction_deferrable`.
    pub fn get(&self, name: &str) -> String {
        let switch = |is_on: bool| if is_on { "on" } else { "off" };
        match (name, self.isolation) {
            ("transaction_read_only", _) => switch(self.read_only),
            ("transaction_deferrable", _) => switch(self.deferrable),
            (_, Isolation::ReadCommitted) if self.uncommitted => "read uncommitted",
            (_, Isolation::ReadCommitted) => "read committed",
            (_, Isolation::RepeatableRead) => "repeatable read",
            (_, Isolation::Serializable) => "serializable",
        }
        .to_string()
    }

    /// Sets a transaction mode for `set_config`. A query is already running then, so any change but to read-only fails with 25001.
    pub(crate) fn set_by_function(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let message = match name {
            _ if self.get(name) == value => return Ok(()),
            "transaction_read_only" if value == "on" => {
                (self.read_only, self.is_changed) = (true, true);
                return Ok(());
            }
            "transaction_read_only" => "transaction read-write mode must be set before any query",
            "transaction_deferrable" => "SET TRANSACTION [NOT] DEFERRABLE must be called before any query",
            _ => "SET TRANSACTION ISOLATION LEVEL must be called before any query",
        };
        Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message))
    }

    /// Whether a function has made the transaction read-only.
    pub fn makes_read_only(&self) -> bool {
        self.is_changed
    }
}
