//! pgcrypto's errors, which all have the SQLSTATE 39000.

use quire_error::{SqlError, sqlstate};

pub(super) fn failure(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, message.into())
}

/// Returns the one error for a wrong password and for all damage to a message. Distinct errors would tell about the plaintext.
pub(super) fn corrupt() -> SqlError {
    failure("Wrong key or corrupt data")
}

pub(super) fn illegal_argument() -> SqlError {
    failure("Illegal argument to function")
}
