//! Helpers that inspect and build tokens.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan, Word};

pub(crate) fn keyword(token: Option<&TokenWithSpan>) -> Keyword {
    match token.map(|t| &t.token) {
        Some(Token::Word(Word { keyword, quote_style: None, .. })) => *keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Whether a token is the unquoted word `text`, ignoring case. The word need not be one of sqlparser's keywords.
pub(crate) fn is_word(token: Option<&TokenWithSpan>, text: &str) -> bool {
    matches!(token.map(|t| &t.token), Some(Token::Word(w)) if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(text))
}

pub(crate) fn is(token: Option<&TokenWithSpan>, wanted: &Token) -> bool {
    token.is_some_and(|t| t.token == *wanted)
}

pub(crate) fn at(span: Span, token: Token) -> TokenWithSpan {
    TokenWithSpan { token, span }
}

pub(crate) fn word(span: Span, text: &str) -> TokenWithSpan {
    at(span, Token::make_keyword(text))
}

pub(crate) fn words(span: Span, text: &str) -> Vec<TokenWithSpan> {
    text.split(' ').map(|w| if w == "*" { at(span, Token::Mul) } else { word(span, w) }).collect()
}

/// Returns the index of the word TABLE, if the statement is a CREATE TABLE with any modifiers.
pub(crate) fn created_table(tokens: &[TokenWithSpan]) -> Option<usize> {
    const MODIFIERS: [&str; 7] = ["OR", "REPLACE", "TEMP", "TEMPORARY", "UNLOGGED", "LOCAL", "GLOBAL"];
    let table = (1..tokens.len()).find(|at| !MODIFIERS.iter().any(|modifier| is_word(tokens.get(*at), modifier)))?;
    (is_word(tokens.first(), "CREATE") && is_word(tokens.get(table), "TABLE")).then_some(table)
}

/// Returns the index of the parenthesis that closes the one at `open`.
pub(crate) fn closing_parenthesis(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate().skip(open) {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => {
                depth = depth.checked_sub(1)?;
                if depth == 0 {
                    return Some(i);
                }
            }
            _ => {}
        }
    }
    None
}

/// Splits tokens at the commas that are outside all parentheses and brackets.
pub(crate) fn split_at_commas(tokens: &[TokenWithSpan]) -> Vec<&[TokenWithSpan]> {
    let mut depth = 0;
    let is_between = |token: &TokenWithSpan| {
        match token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth -= 1,
            _ => {}
        }
        depth == 0 && token.token == Token::Comma
    };
    tokens.split(is_between).collect()
}

/// Tokenizes a text for tests, without white space and without rewrites.
#[cfg(test)]
pub(crate) fn tokens(sql: &str) -> Vec<TokenWithSpan> {
    use sqlparser::tokenizer::Tokenizer;

    let tokens = Tokenizer::new(&crate::dialect::DIALECT, sql).tokenize_with_location().expect("it has tokens");
    tokens.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF)).collect()
}
