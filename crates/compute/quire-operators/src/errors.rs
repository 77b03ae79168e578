//! Converts the errors of DataFusion and of scans to PostgreSQL's errors.

use arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use quire_error::{SqlError, sqlstate};
use quire_functions::functions::out_of_memory;
use quire_scan::ScanError;
use quire_types::PageError;

/// The hint for every error that the object store has caused.
const STORE_HINT: &str = "Check that the object store is running, and that the storage nodes and page servers can reach it and may use it.";

/// Builds the error 58030 for a failed call to storage. `hint` is used unless the object store has caused the failure. The causes cross
/// several nodes as text, also nodes of earlier releases, and each error of the store has its name.
pub fn storage_error(message: String, hint: &str) -> SqlError {
    let hint = if message.contains("the object store") { STORE_HINT } else { hint };
    SqlError::new(sqlstate::IO_ERROR, message).with_hint(hint)
}

/// Converts an error of DataFusion's planning or execution to an SQL error.
pub fn datafusion_error(error: DataFusionError) -> SqlError {
    match error {
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => datafusion_error(*inner),
        DataFusionError::Shared(inner) => shared_error(&inner),
        DataFusionError::Collection(mut errors) if !errors.is_empty() => datafusion_error(errors.swap_remove(0)),
        DataFusionError::External(error) => match error.downcast::<ScanError>() {
            Ok(error) => scan_error(*error),
            Err(error) => match error.downcast::<SqlError>() {
                Ok(error) => *error,
                Err(error) => arrow_message(&error.to_string()),
            },
        },
        other => shared_error(&other),
    }
}

/// Converts the failure to read a page or delta to an SQL error.
pub fn scan_error(error: ScanError) -> SqlError {
    match error {
        ScanError::Page(page) => page_error(&page),
        ScanError::SnapshotTooOld { .. } => snapshot_too_old(&error),
        ScanError::Delta { .. } | ScanError::Manifest { .. } => {
            storage_error(error.to_string(), "Retry; the storage nodes may be electing a leader.")
        }
        ScanError::Decode { .. } => SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()),
        ScanError::Expression(error) => datafusion_error(error),
        ScanError::Arrow(error) => datafusion_error(DataFusionError::ArrowError(Box::new(error), None)),
    }
}

/// Builds the error 72000, "snapshot too old".
fn snapshot_too_old(error: &ScanError) -> SqlError {
    SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, "snapshot too old").with_detail(error.to_string()).with_hint("Begin the transaction again.")
}

fn page_error(error: &PageError) -> SqlError {
    match error {
        PageError::Corrupt { .. } => SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()),
        PageError::Missing { .. } => SqlError::new(sqlstate::UNDEFINED_FILE, error.to_string()),
        PageError::Unavailable { .. } => storage_error(error.to_string(), "Check that the storage nodes are running and reachable."),
        PageError::StoreDown { .. } => SqlError::new(sqlstate::IO_ERROR, error.to_string()).with_hint(STORE_HINT),
    }
}

fn shared_error(error: &DataFusionError) -> SqlError {
    match error {
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => shared_error(inner),
        DataFusionError::Shared(inner) => shared_error(inner),
        DataFusionError::Collection(errors) if !errors.is_empty() => shared_error(&errors[0]),
        // The binder has resolved all names.
        DataFusionError::SchemaError(error, _) => SqlError::internal(error.to_string()),
        DataFusionError::IoError(error) if let Some(error) = within_io_error(error) => error,
        DataFusionError::ArrowError(error, _) => match error.as_ref() {
            ArrowError::IoError(_, error) if let Some(error) = within_io_error(error) => error,
            error => arrow_message(&error.to_string()),
        },
        DataFusionError::ResourcesExhausted(message) => out_of_memory(message.clone()),
        DataFusionError::NotImplemented(message) => SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, strip(message)),
        // Operators that evaluate expressions by themselves cannot await a function that runs a plan.
        DataFusionError::Internal(message) if message.starts_with("async functions should not be called directly") => {
            SqlError::unsupported("a subquery in this place that has to run for each row")
        }
        DataFusionError::Plan(message) | DataFusionError::Execution(message) => arrow_message(message),
        DataFusionError::External(error) => match error.downcast_ref::<SqlError>() {
            Some(error) => error.clone(),
            None => match error.downcast_ref::<ScanError>() {
                Some(ScanError::Page(page)) => page_error(page),
                Some(error @ ScanError::SnapshotTooOld { .. }) => snapshot_too_old(error),
                Some(error @ ScanError::Decode { .. }) => SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()),
                Some(ScanError::Expression(error)) => shared_error(error),
                Some(error) => SqlError::new(sqlstate::IO_ERROR, error.to_string()),
                None => arrow_message(&error.to_string()),
            },
        },
        other => arrow_message(&strip(&other.to_string())),
    }
}

/// Extracts the SQL error of a spill limit from the I/O error in which the file's writer has wrapped it.
fn within_io_error(error: &std::io::Error) -> Option<SqlError> {
    error.get_ref()?.downcast_ref::<SqlError>().cloned()
}

fn strip(message: &str) -> String {
    message.split("\n\nbacktrace").next().unwrap_or(message).trim_end().to_string()
}

/// Errors about values that only DataFusion's wording identifies: a part of its message in lower case, and PostgreSQL's SQLSTATE and
/// message.
const VALUE_ERRORS: &[(&str, &str, &str)] = &[
    ("limit must be >= 0", sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative"),
    ("offset must be >=0", sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative"),
    ("negative count not allowed", sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"),
    ("negative substring length", sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"),
    ("field position must not be zero", sqlstate::INVALID_PARAMETER_VALUE, "field position must not be zero"),
    ("like pattern: compiled regex exceeds", sqlstate::STATEMENT_TOO_COMPLEX, "LIKE pattern is too complex"),
    ("square root of a negative", sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "cannot take square root of a negative number"),
];

fn value_error(message: &str) -> Option<SqlError> {
    let lower = message.to_lowercase();
    VALUE_ERRORS.iter().find(|(part, ..)| lower.contains(part)).map(|(_, code, words)| SqlError::new(code, *words))
}

/// Converts Arrow's message of a failed cast, such as `Cannot cast string 'x' to value of Int32 type` or `Can't cast value 32768 to type
/// Int16`, to PostgreSQL's error.
fn cast_message(text: &str) -> Option<SqlError> {
    let type_name = |arrow: &str| {
        Some(match arrow {
            "Int16" => "smallint",
            "Int32" => "integer",
            "Int64" => "bigint",
            "Float32" => "real",
            "Float64" => "double precision",
            "Boolean" => "boolean",
            "Date32" => "date",
            other if other.starts_with("Decimal") => "numeric",
            other if other.starts_with("Timestamp") => "timestamp",
            other if other.starts_with("Time") => "time",
            other if other.starts_with("Interval") => "interval",
            _ => return None,
        })
    };
    if let Some((_, rest)) = text.split_once("Can't cast value ") {
        let (_, ty) = rest.rsplit_once(" to type ")?;
        return Some(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("{} out of range", type_name(ty.trim())?)));
    }
    let (_, rest) = text.split_once("Cannot cast string '")?;
    let (value, ty) = rest.rsplit_once("' to value of ")?;
    let ty = type_name(ty.split(' ').next()?)?;
    let whole = matches!(ty, "smallint" | "integer" | "bigint");
    let digits = value.trim().trim_start_matches(['-', '+']);
    if whole && !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) {
        return Some(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{value}\" is out of range for type {ty}")));
    }
    let code = if matches!(ty, "date" | "time" | "timestamp" | "interval") {
        sqlstate::INVALID_DATETIME_FORMAT
    } else {
        sqlstate::INVALID_TEXT_REPRESENTATION
    };
    // A date of the right form that the calendar lacks.
    let code = if code == sqlstate::INVALID_DATETIME_FORMAT
        && value.len() >= 8
        && value.bytes().all(|b| b.is_ascii_digit() || b"-: .".contains(&b))
    {
        sqlstate::DATETIME_FIELD_OVERFLOW
    } else {
        code
    };
    if code == sqlstate::DATETIME_FIELD_OVERFLOW {
        return Some(SqlError::new(code, format!("date/time field value out of range: \"{value}\"")));
    }
    Some(SqlError::new(code, format!("invalid input syntax for type {ty}: \"{value}\"")))
}

/// Converts a run-time error of Arrow or DataFusion, which arrives as text, to an SQL error.
fn arrow_message(message: &str) -> SqlError {
    let text = strip(message);
    let text = ["Arrow error: ", "Execution error: ", "Compute error: ", "Divide by zero error", "Arithmetic overflow: "].iter().fold(
        text,
        |t, prefix| if *prefix == "Divide by zero error" { t } else { t.strip_prefix(prefix).map(str::to_string).unwrap_or(t) },
    );
    if let Some(error) = cast_message(&text).or_else(|| value_error(&text)) {
        return error;
    }
    if text.ends_with(&quire_kit::cancel::Cancelled.to_string()) {
        return SqlError::cancelled();
    }
    let lower = text.to_lowercase();
    if lower.contains("divide by zero") || lower.contains("division by zero") {
        return SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero");
    }
    if lower.contains(" to store in a decimal") {
        return SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow").with_detail(text);
    }
    if lower.contains("overflow") || lower.contains("out of range") || lower.contains("too large to store") {
        return SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric value out of range").with_detail(text);
    }
    if lower.contains("cannot cast string")
        || lower.contains("cast error")
        || lower.contains("error parsing")
        || lower.contains("parser error")
    {
        return SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, text);
    }
    if lower.contains("resources exhausted") {
        return SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(text);
    }
    if lower.contains("no space left") {
        return SqlError::new(sqlstate::DISK_FULL, "disk full").with_detail(text);
    }
    if lower.contains("more than one row") || lower.contains("returned more than") {
        return SqlError::new(sqlstate::CARDINALITY_VIOLATION, "more than one row returned by a subquery used as an expression");
    }
    SqlError::internal(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_names_the_object_store_if_the_cause_does() {
        let hint = |message: &str| storage_error(message.to_string(), "Check the nodes.").hint.clone();
        assert_eq!(hint("storage is unavailable: no answer").as_deref(), Some("Check the nodes."));
        assert_eq!(hint("storage is unavailable: the object store denies access: 403").as_deref(), Some(STORE_HINT));
    }
}
