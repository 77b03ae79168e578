//! The errors of the lake, as a client receives them.

use std::fmt::Display;

use quire_error::{SqlError, sqlstate};
use quire_types::FileError;

/// The most files that one scan or COPY reads. The description of each stays in memory while the statement runs.
pub const FILES_MAX: usize = 100_000;

pub(crate) fn file_error(error: FileError) -> SqlError {
    match error {
        FileError::UnknownLocation(message) => SqlError::new(sqlstate::UNDEFINED_OBJECT, message),
        FileError::Forbidden(message) => SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message),
        FileError::Missing(message) => SqlError::new(sqlstate::UNDEFINED_FILE, message),
        FileError::Changed(message) => SqlError::new(sqlstate::SERIALIZATION_FAILURE, message).with_hint("Begin the transaction again."),
        FileError::Exists(message) => SqlError::new(sqlstate::DUPLICATE_FILE, message),
        FileError::TooMany(message) => SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message),
        FileError::Invalid(message) => SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message),
        FileError::Unavailable(message) => SqlError::new(sqlstate::IO_ERROR, message),
    }
}

pub(crate) fn damaged(path: &str, reason: impl Display) -> SqlError {
    SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("cannot read file \"{path}\": {reason}"))
}

pub(crate) fn no_match(location: &str, pattern: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FILE, format!("no file of location \"{location}\" matches \"{pattern}\""))
}

pub(crate) fn too_many_files() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a statement can read at most {FILES_MAX} files at once"))
        .with_hint("Give a narrower path, or a condition on a partition's column.")
}
