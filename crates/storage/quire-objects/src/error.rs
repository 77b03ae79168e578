//! Errors of the object store.

use std::io;

/// Why an object operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ObjectError {
    /// There is no object with this key.
    #[error("object {key} does not exist")]
    NotFound { key: String },
    /// The object is shorter than the requested range, so it is not the object that was written.
    #[error("object {key} has {length} bytes, and bytes up to {end} were asked for")]
    TooShort {
        key: String,
        /// The object's actual size.
        length: u64,
        /// The exclusive end of the requested range.
        end: u64,
    },
    /// The object store is out of disk space or quota.
    #[error("the object store is full: {reason}")]
    Full {
        /// The store's error message.
        reason: String,
    },
    /// The credentials or permissions are insufficient, and an operator must act.
    #[error("the object store denies access: {reason}")]
    Denied {
        /// The store's error message.
        reason: String,
    },
    /// The object store failed in a way that may be temporary. Useful retries have already been made.
    #[error("the object store is unavailable: {reason}")]
    Unavailable {
        /// The store's error message.
        reason: String,
    },
    /// The URL names no object store.
    #[error("{url} is no object store: {reason}")]
    BadUrl {
        /// The URL, without secrets.
        url: String,
        reason: String,
    },
    /// The object key is invalid: it or one of its components is empty, or a component begins with a dot.
    #[error("{key:?} is no object key")]
    BadKey {
        /// The invalid key.
        key: String,
    },
}

impl ObjectError {
    /// Converts a file system error for `key` to an object store error.
    pub(crate) fn of_io(key: &str, error: &io::Error) -> ObjectError {
        let reason = format!("{key}: {error}");
        match error.kind() {
            io::ErrorKind::NotFound => ObjectError::NotFound { key: key.to_string() },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => ObjectError::Full { reason },
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => ObjectError::Denied { reason },
            _ => ObjectError::Unavailable { reason },
        }
    }

    /// Converts an error of the `object_store` crate for `key`.
    pub(crate) fn of_store(key: &str, error: &object_store::Error) -> ObjectError {
        use object_store::Error;
        let reason = error.to_string();
        match error {
            Error::NotFound { .. } => ObjectError::NotFound { key: key.to_string() },
            // Some stores report a quota with status 403.
            _ if is_full(&reason) => ObjectError::Full { reason },
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => ObjectError::Denied { reason },
            _ => ObjectError::Unavailable { reason },
        }
    }
}

/// Whether an error text has one of the codes by which self-hosted S3 servers report being full. The `object_store` crate keeps only the
/// text.
fn is_full(reason: &str) -> bool {
    ["XMinioStorageFull", "QuotaExceeded", "507 Insufficient Storage"].iter().any(|code| reason.contains(code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exceeded_quota_is_a_full_store_also_with_status_403() {
        let forbidden = |code: &str| object_store::Error::PermissionDenied { path: "key".into(), source: code.into() };
        assert!(matches!(ObjectError::of_store("key", &forbidden("QuotaExceeded")), ObjectError::Full { .. }));
        assert!(matches!(ObjectError::of_store("key", &forbidden("AccessDenied")), ObjectError::Denied { .. }));
    }
}
