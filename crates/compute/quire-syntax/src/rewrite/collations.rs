//! COLLATE where sqlparser has no place for it.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::marks::RETYPED;
use crate::statements::reader::TokenReader;
use crate::words::{at, word};

/// Rewrites `COLLATE c [USING e]` at the end of ALTER COLUMN … TYPE as a USING clause that carries the collation, since sqlparser lacks
/// that syntax. The reader must be at COLLATE.
pub(crate) fn rewrite_type_collation(reader: &mut TokenReader<'_>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let (begin, span) = (reader.at, reader.tokens[reader.at].span);
    reader.expect(&["COLLATE"])?;
    reader.name()?;
    let mut tokens = vec![word(span, "USING"), at(span, Token::LParen), at(span, Token::make_word(RETYPED, Some('"')))];
    tokens.extend_from_slice(&reader.tokens[begin..reader.at]);
    if reader.word("USING") {
        tokens.push(at(span, Token::Comma));
        tokens.extend_from_slice(&reader.tokens[std::mem::replace(&mut reader.at, reader.tokens.len())..]);
    }
    tokens.push(at(span, Token::RParen));
    reader.end().map(|()| tokens)
}
