//! Rewrites `ON DELETE SET NULL (columns)`, which sqlparser lacks. The columns move into the list of referenced columns, after a mark.

use quire_error::{SqlError, sqlstate};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::errors::AtSpan;
use crate::marks::SET_COLUMNS;
use crate::words::{at, closing_parenthesis, is, keyword};

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    if !matches!(keyword(tokens.first()), Keyword::CREATE | Keyword::ALTER) {
        return Ok(tokens);
    }
    let mut edits = Edits::default();
    let mut references = None;
    for next in 0..tokens.len() {
        match [0, 1, 2, 3].map(|ahead| keyword(tokens.get(next + ahead))) {
            [Keyword::REFERENCES, ..] => references = Some(next),
            [Keyword::ON, event @ (Keyword::DELETE | Keyword::UPDATE), Keyword::SET, value @ (Keyword::NULL | Keyword::DEFAULT)]
                if is(tokens.get(next + 4), &Token::LParen) && !edits.covers(next) =>
            {
                if event == Keyword::UPDATE {
                    let message = format!("a column list with SET {value:?} is only supported for ON DELETE actions");
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).at_span(tokens[next].span));
                }
                if let Some(references) = references.take() {
                    move_list(&tokens, references, next + 4, &mut edits);
                }
            }
            _ => {}
        }
    }
    edits.apply(&mut tokens);
    Ok(tokens)
}

/// Moves the column list of SET NULL or SET DEFAULT, which opens at `open`, into the list of referenced columns. A malformed clause is left
/// for sqlparser to reject.
fn move_list(tokens: &[TokenWithSpan], references: usize, open: usize, edits: &mut Edits) {
    let mut after_name = references + 2;
    while is(tokens.get(after_name), &Token::Period) {
        after_name += 2;
    }
    let has_list = is(tokens.get(after_name), &Token::LParen);
    let place = if has_list { closing_parenthesis(tokens, after_name) } else { Some(after_name) };
    let Some((place, close)) = place.filter(|place| *place < open).zip(closing_parenthesis(tokens, open)) else { return };
    let span = tokens[open].span;
    let head = [if has_list { Token::Comma } else { Token::LParen }, Token::make_word(SET_COLUMNS, Some('"')), Token::Comma];
    let list = head.into_iter().map(|token| at(span, token)).chain(tokens[open + 1..=close].iter().cloned());
    edits.replace(place..place + usize::from(has_list), list);
    edits.remove(open..close + 1);
}
