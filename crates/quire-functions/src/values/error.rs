//! Errors of input functions and casts.

use quire_error::SqlError;
use quire_types::SqlType;

/// A value that a type does not take, in Postgres' words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ValueError {
    /// SQLSTATE.
    pub code: &'static str,
    /// Message.
    pub message: String,
    /// Detail.
    pub detail: Option<String>,
    /// Hint.
    pub hint: Option<String>,
    /// Where in the value it is.
    pub context: Option<String>,
}

impl ValueError {
    /// An error with a code and a message.
    pub fn new(code: &'static str, message: impl Into<String>) -> ValueError {
        ValueError { code, message: message.into(), detail: None, hint: None, context: None }
    }

    /// 22P02, or 22007 for dates and times.
    pub(crate) fn invalid(ty: SqlType, text: &str) -> ValueError {
        let (code, name) = match ty {
            SqlType::Date => ("22007", "date"),
            SqlType::Time => ("22007", "time"),
            SqlType::Timetz => ("22007", "time with time zone"),
            SqlType::Timestamp => ("22007", "timestamp"),
            SqlType::Timestamptz => ("22007", "timestamp with time zone"),
            SqlType::Interval => ("22007", "interval"),
            SqlType::Bool => ("22P02", "boolean"),
            SqlType::Int2 => ("22P02", "smallint"),
            SqlType::Int4 => ("22P02", "integer"),
            SqlType::Int8 => ("22P02", "bigint"),
            SqlType::Float4 => ("22P02", "real"),
            SqlType::Float8 => ("22P02", "double precision"),
            SqlType::Numeric { .. } | SqlType::Exact(_) => ("22P02", "numeric"),
            SqlType::Bytea => ("22P02", "bytea"),
            SqlType::Uuid => ("22P02", "uuid"),
            SqlType::Json | SqlType::Jsonb => ("22P02", "json"),
            SqlType::Jsonpath => ("22P02", "jsonpath"),
            SqlType::Hstore => ("22P02", "hstore"),
            SqlType::Ltree => ("42601", "ltree"),
            SqlType::Lquery => ("42601", "lquery"),
            SqlType::Ltxtquery => ("42601", "ltxtquery"),
            SqlType::Tsvector => ("42601", "tsvector"),
            SqlType::Tsquery => ("42601", "tsquery"),
            SqlType::Bit(_) | SqlType::Varbit(_) => ("22P02", "bit"),
            SqlType::Money => ("22P02", "money"),
            SqlType::Inet => ("22P02", "inet"),
            SqlType::Cidr => ("22P02", "cidr"),
            SqlType::Macaddr => ("22P02", "macaddr"),
            SqlType::Macaddr8 => ("22P02", "macaddr8"),
            SqlType::Array(_) => ("22P02", "array"),
            SqlType::Range(_) | SqlType::Multirange(_) => ("22P02", "range"),
            SqlType::Composite(_) => ("22P02", "record"),
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Citext | SqlType::Enum(_) => ("22P02", "text"),
            SqlType::Name | SqlType::QuotedChar | SqlType::Void => ("22P02", "text"),
            SqlType::Oid | SqlType::Reg(_) => ("22P02", "oid"),
            SqlType::Tid => ("22P02", "tid"),
            SqlType::Figure(figure) => ("22P02", figure.name()),
        };
        ValueError::new(code, format!("invalid input syntax for type {name}: \"{text}\""))
    }

    /// 22003, of text.
    pub(crate) fn out_of_range(ty: SqlType, text: &str) -> ValueError {
        ValueError::new("22003", format!("value \"{text}\" is out of range for type {}", ty.name()))
    }

    /// 22003, of a number that was computed.
    pub(crate) fn number_out_of_range(ty: SqlType) -> ValueError {
        ValueError::new("22003", format!("{} out of range", ty.name()))
    }

    /// 22003, with the bound.
    pub(crate) fn numeric_overflow(precision: u8, scale: i8) -> ValueError {
        let digits = i32::from(precision) - i32::from(scale);
        let bound = if digits == 0 { "1".to_string() } else { format!("10^{digits}") };
        let mut error = ValueError::new("22003", "numeric field overflow");
        error.detail =
            Some(format!("A field with precision {precision}, scale {scale} must round to an absolute value less than {bound}."));
        error
    }

    /// 22001.
    pub(crate) fn too_long(ty: SqlType) -> ValueError {
        ValueError::new("22001", format!("value too long for type {}", ty.name()))
    }
}

impl From<ValueError> for SqlError {
    fn from(error: ValueError) -> SqlError {
        let ValueError { code, message, detail, hint, context } = error;
        let mut error = SqlError::new(code, message);
        (error.detail, error.hint, error.context) = (detail, hint, context);
        error
    }
}

/// What a value is refused for has no place in a statement, and names no object.
impl From<SqlError> for ValueError {
    fn from(error: SqlError) -> ValueError {
        let quire_error::ErrorFields { code, message, detail, hint, context, .. } = error.into_fields();
        ValueError { code, message, detail, hint, context }
    }
}
