//! The four types of XPath's values, and the conversions between them.

use std::borrow::Cow;

use super::tree::{BLANKS, Tree};

pub(super) enum Value {
    /// The positions of distinct nodes in their tree, in ascending order.
    Nodes(Vec<usize>),
    Bool(bool),
    Number(f64),
    Text(String),
}

impl Value {
    pub(super) fn truth(&self) -> bool {
        match self {
            Value::Nodes(nodes) => !nodes.is_empty(),
            Value::Bool(truth) => *truth,
            Value::Number(number) => *number != 0.0 && !number.is_nan(),
            Value::Text(text) => !text.is_empty(),
        }
    }

    pub(super) fn number(&self, tree: &Tree<'_>) -> f64 {
        match self {
            Value::Bool(truth) => f64::from(u8::from(*truth)),
            Value::Number(number) => *number,
            Value::Nodes(_) | Value::Text(_) => number_of(&self.text(tree)),
        }
    }

    pub(super) fn text<'v>(&'v self, tree: &'v Tree<'_>) -> Cow<'v, str> {
        match self {
            Value::Nodes(nodes) => nodes.first().map_or(Cow::Borrowed(""), |first| tree.text(*first)),
            Value::Bool(truth) => Cow::Owned(truth.to_string()),
            Value::Number(number) => Cow::Owned(text_of(*number)),
            Value::Text(text) => Cow::Borrowed(text.as_str()),
        }
    }
}

/// Reads a number, which is NaN for any other text. PostgreSQL allows an exponent, although XPath 1.0 has none.
pub(super) fn number_of(text: &str) -> f64 {
    let text = text.trim_matches(BLANKS);
    let has_digits = text.strip_prefix('-').unwrap_or(text).starts_with(|first: char| first.is_ascii_digit() || first == '.');
    if has_digits { text.parse().unwrap_or(f64::NAN) } else { f64::NAN }
}

/// Writes a number as PostgreSQL's XPath does: with about 15 digits, and with an exponent if it is very large or very small.
fn text_of(number: f64) -> String {
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_string();
    if !number.is_finite() {
        return number.to_string().replace("inf", "Infinity");
    }
    if number.fract() == 0.0 && number.abs() < f64::from(i32::MAX) {
        return (number as i32).to_string();
    }
    if (1e-5..=1e9).contains(&number.abs()) {
        let magnitude = number.abs().log10() as i32;
        let decimals = (15 - magnitude - i32::from(magnitude > 0)) as usize;
        return trimmed(&format!("{number:.decimals$}"));
    }
    let scientific = format!("{number:.14e}");
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |rest| ('-', rest));
    format!("{}e{sign}{exponent:0>2}", trimmed(digits))
}
