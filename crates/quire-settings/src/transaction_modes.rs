//! What a transaction is, as the settings that tell it: `transaction_isolation` and its kind.
//!
//! They are of the transaction, not of the session: they begin as `default_transaction_…`, end with it, and go back with a savepoint. The session
//! shares them before each statement with the functions that read settings; what a function makes of them, the session takes up before the next one.

use quire_error::{SqlError, sqlstate};
use quire_types::Isolation;

#[derive(Clone, Debug)]
pub struct Modes {
    pub isolation: Isolation,
    /// READ UNCOMMITTED was asked for, which is READ COMMITTED here.
    pub uncommitted: bool,
    pub read_only: bool,
    /// It never waits here, and is only told.
    pub deferrable: bool,
    /// `set_config` made it read-only.
    is_changed: bool,
}

impl Modes {
    pub fn new(isolation: Isolation, uncommitted: bool, read_only: bool, deferrable: bool) -> Modes {
        Modes { isolation, uncommitted, read_only, deferrable, is_changed: false }
    }

    /// The value of one of them.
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

    /// `set_config` is called by a query, and a query is too late for all but more strictness. 25001.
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
