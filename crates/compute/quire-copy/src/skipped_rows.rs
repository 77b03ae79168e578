//! The rows that ON_ERROR ignore skips: their count, their limit and their notices.

use quire_error::sqlstate;
use quire_values::ValueError;

use crate::options::{CopyOptions, LogVerbosity, OnError};

/// The count of the rows that a COPY has skipped, and the notices about them that have not been taken.
pub(crate) struct SkippedRows {
    pub(crate) count: u64,
    /// The number of rows that the same COPY has skipped in earlier files, which count against the limit too.
    pub(crate) earlier: u64,
    limit: Option<u64>,
    verbosity: LogVerbosity,
    pub(crate) notices: Vec<String>,
}

impl SkippedRows {
    /// Returns an empty count, or `None` if the options let no row be skipped.
    pub(crate) fn new(options: &CopyOptions) -> Option<SkippedRows> {
        let none = SkippedRows { count: 0, earlier: 0, limit: options.reject_limit, verbosity: options.log_verbosity, notices: vec![] };
        (options.on_error == Some(OnError::Ignore)).then_some(none)
    }

    /// Counts a row whose `value` has failed with `error`. Fails beyond REJECT_LIMIT, and for an error that is not the value's fault: an
    /// unsupported feature, a lack of resources, a cancel or a bug.
    pub(crate) fn add(&mut self, error: ValueError, line: u64, column: &str, value: &str) -> Result<(), ValueError> {
        if ["0A", "53", "57", "XX"].iter().any(|class| error.code.starts_with(class)) {
            return Err(error);
        }
        self.count += 1;
        if self.verbosity == LogVerbosity::Verbose {
            self.notices.push(format!("skipping row due to data type incompatibility at line {line} for column \"{column}\": \"{value}\""));
        }
        let Some(limit) = self.limit.filter(|limit| self.earlier + self.count > *limit) else { return Ok(()) };
        let message = format!("skipped more than REJECT_LIMIT ({limit}) rows due to data type incompatibility");
        Err(ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message))
    }

    /// Adds the notice with the number of skipped rows, at the end of the data.
    pub(crate) fn finish(&mut self) {
        if self.count > 0 && self.verbosity != LogVerbosity::Silent {
            let rows = if self.count == 1 { "row was" } else { "rows were" };
            self.notices.push(format!("{} {rows} skipped due to data type incompatibility", self.count));
        }
    }
}
