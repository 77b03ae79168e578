//! Finds the scalar form of an operator, a function or a cast.

use quire_types::SqlType;
use quire_values::LazyTimeContext;

use super::form::{MakeForm, ScalarForm};
use super::{arrays, casts, datetime, documents, numbers, ranges, strings, vectors};

/// Returns the built-in functions that have single-row implementations: a blank-separated list of names, with the constructor of the
/// implementation.
pub fn function_forms() -> impl Iterator<Item = (&'static str, MakeForm)> {
    [numbers::FUNCTIONS, arrays::FUNCTIONS, strings::FUNCTIONS, datetime::FUNCTIONS, documents::FUNCTIONS, vectors::FUNCTIONS]
        .into_iter()
        .flatten()
        .copied()
}

impl ScalarForm {
    /// Returns the single-row implementation of a built-in operator, if there is one. Comparisons of values of one type use sort keys
    /// instead.
    pub fn of_operator(name: &str, operands: &[SqlType], result: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
        numbers::operator(name, operands, result)
            .or_else(|| vectors::operator(name, operands))
            .or_else(|| arrays::operator(name, operands, result))
            .or_else(|| ranges::operator(name, operands))
            .or_else(|| strings::operator(name, operands, result, time_context))
            .or_else(|| datetime::operator(name, operands, time_context))
            .or_else(|| documents::operator(name, operands))
    }

    /// Returns the single-row implementation of an explicit, implicit or assignment cast. `second_digits` is the precision of a time or a
    /// timestamp.
    pub fn of_cast(from: SqlType, to: SqlType, second_digits: Option<u8>, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
        match second_digits {
            None => casts::cast(from, to, time_context),
            Some(digits) => datetime::rounded(casts::cast(from, to, time_context)?, to, digits),
        }
    }
}
