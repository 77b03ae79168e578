//! Conversion of errors and notices to ErrorResponse and NoticeResponse messages.

use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use quire_error::sqlstate;
use quire_sql::{CHANGED_RESULT, Notice, SqlError};

/// Returns the name of PostgreSQL's reporting routine for the errors on which drivers prepare a statement again. Drivers recognize them by
/// this field.
fn routine(error: &SqlError) -> Option<String> {
    match error.code {
        sqlstate::FEATURE_NOT_SUPPORTED if error.message == CHANGED_RESULT => Some("RevalidateCachedQuery".into()),
        sqlstate::INVALID_SQL_STATEMENT_NAME => Some("FetchPreparedStatement".into()),
        _ => None,
    }
}

pub(crate) fn error(error: &SqlError, severity: &str) -> ErrorResponse {
    let mut fields =
        vec![(b'S', severity.to_string()), (b'V', severity.to_string()), (b'C', error.code.to_string()), (b'M', clean(&error.message))];
    let mut optional = |code: u8, value: &Option<String>| {
        if let Some(value) = value {
            fields.push((code, clean(value)));
        }
    };
    optional(b'D', &error.detail);
    optional(b'H', &error.hint);
    optional(b'P', &error.position.map(|p| p.to_string()));
    optional(b'p', &error.inner.as_ref().map(|inner| inner.1.to_string()));
    optional(b'q', &error.inner.as_ref().map(|inner| inner.0.clone()));
    optional(b'W', &error.context);
    optional(b's', &error.object.schema);
    optional(b't', &error.object.table);
    optional(b'c', &error.object.column);
    optional(b'd', &error.object.datatype);
    optional(b'n', &error.object.constraint);
    optional(b'R', &routine(error));
    ErrorResponse::new(fields)
}

pub(crate) fn notice(notice: &Notice) -> NoticeResponse {
    let mut fields = vec![
        (b'S', notice.severity.to_string()),
        (b'V', notice.severity.to_string()),
        (b'C', notice.code.to_string()),
        (b'M', clean(&notice.message)),
    ];
    if let Some(detail) = &notice.detail {
        fields.push((b'D', clean(detail)));
    }
    if let Some(hint) = &notice.hint {
        fields.push((b'H', clean(hint)));
    }
    NoticeResponse::new(fields)
}

/// Replaces NUL characters, which would end a message field early and desynchronize the client.
fn clean(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}
