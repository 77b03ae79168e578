//! Chooses between plain and `E` string constants, so that a constant survives printing and parsing.
//!
//! Definitions are stored as the text that sqlparser prints. In a plain constant, sqlparser treats a quote after a quote or a backslash as
//! already escaped, so `'a''''b'` would come back as `'a''b'`. It prints `E` strings correctly.

use sqlparser::ast::Value;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Whether sqlparser prints a plain string constant with this text so that it parses back to the same text.
pub(crate) fn can_be_plain(text: &str) -> bool {
    !text.contains("''") && !text.contains("\\'")
}

/// Turns the string constants that sqlparser would print wrongly into `E` strings, so that a definition can be stored as text.
pub(crate) fn printable(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for token in &mut tokens {
        if let Token::SingleQuotedString(text) = &mut token.token
            && !can_be_plain(text)
        {
            token.token = Token::EscapedStringLiteral(std::mem::take(text));
        }
    }
    tokens
}

/// Builds a string constant, plain or with `E`, that sqlparser prints correctly.
pub(crate) fn constant(text: String) -> Value {
    if can_be_plain(&text) { Value::SingleQuotedString(text) } else { Value::EscapedStringLiteral(text) }
}

/// Prints a token so that it tokenizes back to itself. sqlparser's own printing does not escape quotes inside a token.
pub(crate) fn token_text(token: &Token) -> String {
    match token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => constant(text.clone()).to_string(),
        Token::Word(word) if word.quote_style == Some('"') => format!("\"{}\"", word.value.replace('"', "\"\"")),
        token => token.to_string(),
    }
}
