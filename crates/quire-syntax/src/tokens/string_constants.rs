//! One kind of string constant, however it was quoted; and another one for those that would not be printed as they are.
//!
//! Definitions are kept as the text that the parser prints. Of a plain constant it takes a quote behind a quote or a backslash for one that is
//! escaped already, so `'a''''b'` would come back as `'a''b'`. Those with `E` it prints right.

use sqlparser::ast::Value;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Whether a plain constant with this text is printed so that it can be read again.
pub(crate) fn can_be_plain(text: &str) -> bool {
    !text.contains("''") && !text.contains("\\'")
}

/// Makes the constants of a definition fit to be printed.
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

/// A constant that a rewrite makes, in what may be a definition.
pub(crate) fn constant(text: String) -> Value {
    if can_be_plain(&text) { Value::SingleQuotedString(text) } else { Value::EscapedStringLiteral(text) }
}

/// A token as it is read again: the tokenizer prints quotes within it as they are.
pub(crate) fn spelled(token: &Token) -> String {
    match token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => constant(text.clone()).to_string(),
        Token::Word(word) if word.quote_style == Some('"') => format!("\"{}\"", word.value.replace('"', "\"\"")),
        token => token.to_string(),
    }
}
