//! Prints texts that come from files and servers, without the control characters by which they could command a terminal.

use std::fmt::{Display, Write as _};

/// Prints a line to standard output, with its control characters [`escaped`].
macro_rules! say {
    ($($text:tt)*) => { quire_kit::say!("{}", $crate::output::escaped(format_args!($($text)*))) };
}

/// Prints a line to standard error, with its control characters [`escaped`].
macro_rules! note {
    ($($text:tt)*) => { quire_kit::note!("{}", $crate::output::escaped(format_args!($($text)*))) };
}

pub(crate) use {note, say};

fn is_command(c: char) -> bool {
    c.is_control() && !matches!(c, '\n' | '\t')
}

/// Writes each control character other than a line feed or a tab as an escape sequence, such as `\u{1b}`.
pub(crate) fn escaped(text: impl Display) -> String {
    let mut out = String::new();
    for c in text.to_string().chars() {
        if is_command(c) { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// Returns a command's error with its causes as one [`escaped`] message.
pub(crate) fn escaped_error(error: anyhow::Error) -> anyhow::Error {
    anyhow::Error::msg(escaped(format_args!("{error:#}")))
}

/// Quotes an identifier for a statement that is both printed and run. A name with control characters is written with SQL's Unicode escapes.
pub(crate) fn printable_identifier(name: &str) -> String {
    let quoted = crate::connect::quoted(name);
    if !name.contains(is_command) {
        return quoted;
    }
    let mut out = String::from("U&");
    for c in quoted.chars() {
        if is_command(c) || c == '\\' {
            write!(out, "\\{:04X}", u32::from(c)).expect("a string takes any text");
        } else {
            out.push(c);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_written_out() {
        assert_eq!(escaped("é\u{1b}[2J\u{9b}\r\u{7f}\n\t\\"), "é\\u{1b}[2J\\u{9b}\\r\\u{7f}\n\t\\");
        assert_eq!(printable_identifier("a\\\"\u{1b}"), r#"U&"a\005C""\001B""#);
        assert_eq!(printable_identifier("a\\b"), r#""a\b""#);
    }
}
