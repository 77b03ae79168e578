//! Removes the parentheses around the query in `INSERT INTO t (VALUES …)` and `INSERT INTO t (WITH …)`, which sqlparser would read as a
//! column list.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::words::{closing_parenthesis, is, keyword};

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_insert = |pair: &[TokenWithSpan]| keyword(pair.first()) == Keyword::INSERT && keyword(pair.last()) == Keyword::INTO;
    let Some(insert) = tokens.windows(2).position(is_insert) else { return tokens };
    let mut open = insert + 3;
    while is(tokens.get(open), &Token::Period) || keyword(tokens.get(open)) == Keyword::AS {
        open += 2;
    }
    let is_query = match keyword(tokens.get(open + 1)) {
        // A column may be named `values`.
        Keyword::VALUES => is(tokens.get(open + 2), &Token::LParen),
        first => first == Keyword::WITH,
    };
    if is_query
        && is(tokens.get(open), &Token::LParen)
        && let Some(end) = closing_parenthesis(&tokens, open)
        && (end + 1 == tokens.len() || matches!(keyword(tokens.get(end + 1)), Keyword::ON | Keyword::RETURNING))
    {
        tokens.remove(end);
        tokens.remove(open);
    }
    tokens
}
