//! The type of scalar forms, and their constructors.

use std::cmp::Ordering;

use quire_types::SqlType;
use quire_values::{LazyTimeContext, RowValue};

/// The argument and result types of a function call for which a single-row implementation is built.
pub struct FormCall<'a> {
    /// The types of the function call's arguments.
    pub arguments: &'a [SqlType],
    /// The type of the function call's result.
    pub result: SqlType,
    /// Creates the time context (time zone and output settings) for a single-row implementation of a function that needs it.
    pub time_context: LazyTimeContext<'a>,
}

/// Builds the single-row implementation of one function; `None` if the function has none for the call's types.
pub type MakeForm = fn(&FormCall<'_>) -> Option<ScalarForm>;

/// A single-row implementation of a function, operator or cast, which gives the same result as the vectorized one. It captures the settings
/// with which it was made, but never the current time.
pub struct ScalarForm(Box<dyn Fn(&[&RowValue]) -> Option<RowValue> + Send + Sync>);

impl ScalarForm {
    /// Computes a function's result for one row. Returns `None` if the row must be left to the vectorized implementation.
    #[inline]
    pub fn apply(&self, arguments: &[&RowValue]) -> Option<RowValue> {
        (self.0)(arguments)
    }
}

/// Builds a single-row implementation of a function that is also called with NULL arguments. The result is always `Some`, so that lookups
/// of implementations can return it directly.
pub(super) fn lenient(run: impl Fn(&[&RowValue]) -> Option<RowValue> + Send + Sync + 'static) -> Option<ScalarForm> {
    Some(ScalarForm(Box::new(run)))
}

/// Builds a single-row implementation of a function that returns NULL if any argument is NULL.
pub(super) fn strict(run: impl Fn(&[&RowValue]) -> Option<RowValue> + Send + Sync + 'static) -> Option<ScalarForm> {
    lenient(move |values| if values.iter().any(|value| value.is_null()) { Some(RowValue::Null) } else { run(values) })
}

pub(super) fn unary(run: impl Fn(&RowValue) -> Option<RowValue> + Send + Sync + 'static) -> Option<ScalarForm> {
    lenient(move |values| if values[0].is_null() { Some(RowValue::Null) } else { run(values[0]) })
}

pub(super) fn binary(run: impl Fn(&RowValue, &RowValue) -> Option<RowValue> + Send + Sync + 'static) -> Option<ScalarForm> {
    lenient(move |values| if values[0].is_null() || values[1].is_null() { Some(RowValue::Null) } else { run(values[0], values[1]) })
}

/// A comparison operator: one bit each for less, equal and greater, from the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison(u8);

impl Comparison {
    /// The operator `=`.
    pub const EQUAL: Comparison = Comparison(0b010);
    /// The operator `<>`.
    pub const NOT_EQUAL: Comparison = Comparison(0b101);

    /// Returns the comparison for an operator name such as `<=`; `None` for other operators.
    pub fn named(name: &str) -> Option<Comparison> {
        Some(match name {
            "=" => Comparison::EQUAL,
            "<>" => Comparison::NOT_EQUAL,
            "<" | "~<~" => Comparison(0b001),
            "<=" | "~<=~" => Comparison(0b011),
            ">" | "~>~" => Comparison(0b100),
            ">=" | "~>=~" => Comparison(0b110),
            _ => return None,
        })
    }

    /// Whether the comparison is true of two operands that compare as `order`.
    #[inline]
    pub fn holds(self, order: Ordering) -> bool {
        (self.0 >> (order as i8 + 1)) & 1 == 1
    }

    /// Applies the comparison to two keys. Returns `None` if either key is NULL.
    #[inline]
    pub fn test(self, left: &RowValue, right: &RowValue) -> Option<bool> {
        (!left.is_null() && !right.is_null()).then(|| self.holds(left.cmp(right)))
    }
}
