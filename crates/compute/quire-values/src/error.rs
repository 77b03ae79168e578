//! Errors of input functions and casts.

use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;

/// An error from an input function or a cast, with PostgreSQL's code and wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ValueError {
    /// The error's five-character SQLSTATE.
    pub code: &'static str,
    /// The error's primary message.
    pub message: String,
    /// The error's DETAIL: a secondary message with more information.
    pub detail: Option<String>,
    /// The error's HINT: advice on how to solve the problem.
    pub hint: Option<String>,
    /// The error's CONTEXT, which locates the error within the input value.
    pub context: Option<String>,
}

impl ValueError {
    /// Creates an error with a SQLSTATE and a message.
    pub fn new(code: &'static str, message: impl Into<String>) -> ValueError {
        ValueError { code, message: message.into(), detail: None, hint: None, context: None }
    }

    /// Creates the error "invalid input syntax for type …": 22P02 for most types, and 22007 for dates and times.
    pub(crate) fn invalid(ty: SqlType, text: &str) -> ValueError {
        let (code, name) = match ty {
            SqlType::Date => (sqlstate::INVALID_DATETIME_FORMAT, "date"),
            SqlType::Time => (sqlstate::INVALID_DATETIME_FORMAT, "time"),
            SqlType::Timetz => (sqlstate::INVALID_DATETIME_FORMAT, "time with time zone"),
            SqlType::Timestamp => (sqlstate::INVALID_DATETIME_FORMAT, "timestamp"),
            SqlType::Timestamptz => (sqlstate::INVALID_DATETIME_FORMAT, "timestamp with time zone"),
            SqlType::Interval => (sqlstate::INVALID_DATETIME_FORMAT, "interval"),
            SqlType::Bool => (sqlstate::INVALID_TEXT_REPRESENTATION, "boolean"),
            SqlType::Int2 => (sqlstate::INVALID_TEXT_REPRESENTATION, "smallint"),
            SqlType::Int4 => (sqlstate::INVALID_TEXT_REPRESENTATION, "integer"),
            SqlType::Int8 => (sqlstate::INVALID_TEXT_REPRESENTATION, "bigint"),
            SqlType::Float4 => (sqlstate::INVALID_TEXT_REPRESENTATION, "real"),
            SqlType::Float8 => (sqlstate::INVALID_TEXT_REPRESENTATION, "double precision"),
            SqlType::Numeric { .. } | SqlType::Exact(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "numeric"),
            SqlType::Bytea => (sqlstate::INVALID_TEXT_REPRESENTATION, "bytea"),
            SqlType::Uuid => (sqlstate::INVALID_TEXT_REPRESENTATION, "uuid"),
            SqlType::Json | SqlType::Jsonb => (sqlstate::INVALID_TEXT_REPRESENTATION, "json"),
            SqlType::Jsonpath => (sqlstate::INVALID_TEXT_REPRESENTATION, "jsonpath"),
            SqlType::Xml => (sqlstate::INVALID_XML_CONTENT, "xml"),
            SqlType::Hstore => (sqlstate::INVALID_TEXT_REPRESENTATION, "hstore"),
            SqlType::Ltree => (sqlstate::SYNTAX_ERROR, "ltree"),
            SqlType::Lquery => (sqlstate::SYNTAX_ERROR, "lquery"),
            SqlType::Ltxtquery => (sqlstate::SYNTAX_ERROR, "ltxtquery"),
            SqlType::Tsvector => (sqlstate::SYNTAX_ERROR, "tsvector"),
            SqlType::Tsquery => (sqlstate::SYNTAX_ERROR, "tsquery"),
            SqlType::Bit(_) | SqlType::Varbit(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "bit"),
            SqlType::Money => (sqlstate::INVALID_TEXT_REPRESENTATION, "money"),
            SqlType::Inet => (sqlstate::INVALID_TEXT_REPRESENTATION, "inet"),
            SqlType::Cidr => (sqlstate::INVALID_TEXT_REPRESENTATION, "cidr"),
            SqlType::Macaddr => (sqlstate::INVALID_TEXT_REPRESENTATION, "macaddr"),
            SqlType::Macaddr8 => (sqlstate::INVALID_TEXT_REPRESENTATION, "macaddr8"),
            SqlType::Array(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "array"),
            SqlType::Range(_) | SqlType::Multirange(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "range"),
            SqlType::Composite(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "record"),
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Citext | SqlType::Enum(_) => {
                (sqlstate::INVALID_TEXT_REPRESENTATION, "text")
            }
            SqlType::Name | SqlType::QuotedChar | SqlType::Void => (sqlstate::INVALID_TEXT_REPRESENTATION, "text"),
            SqlType::Oid | SqlType::Reg(_) => (sqlstate::INVALID_TEXT_REPRESENTATION, "oid"),
            SqlType::Tid => (sqlstate::INVALID_TEXT_REPRESENTATION, "tid"),
            SqlType::Vector(kind, _) => (sqlstate::INVALID_TEXT_REPRESENTATION, kind.name()),
            SqlType::Figure(figure) => (sqlstate::INVALID_TEXT_REPRESENTATION, figure.name()),
        };
        ValueError::new(code, format!("invalid input syntax for type {name}: \"{text}\""))
    }

    /// Creates the error for an input text that is out of range for its type (22003).
    pub fn out_of_range(ty: SqlType, text: &str) -> ValueError {
        ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type {}", ty.name()))
    }

    /// Creates the error for a computed number that is out of range for its type (22003).
    pub(crate) fn number_out_of_range(ty: SqlType) -> ValueError {
        ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("{} out of range", ty.name()))
    }

    /// Creates the error "numeric field overflow" (22003), with the type's limit as detail.
    pub(crate) fn numeric_overflow(precision: u8, scale: i8) -> ValueError {
        let digits = i32::from(precision) - i32::from(scale);
        let bound = if digits == 0 { "1".to_string() } else { format!("10^{digits}") };
        let mut error = ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow");
        error.detail =
            Some(format!("A field with precision {precision}, scale {scale} must round to an absolute value less than {bound}."));
        error
    }

    /// Creates the error for a text that is too long for its type (22001).
    pub(crate) fn too_long(ty: SqlType) -> ValueError {
        ValueError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, format!("value too long for type {}", ty.name()))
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

/// Converts an SQL error to an input or cast error. Drops the position in the statement and the names of the database objects concerned.
impl From<SqlError> for ValueError {
    fn from(error: SqlError) -> ValueError {
        let quire_error::ErrorFields { code, message, detail, hint, context, .. } = error.into_fields();
        ValueError { code, message, detail, hint, context }
    }
}
