//! Checks on tokens: rejects words that sqlparser would drop from the tree, and user text that would be mistaken for a mark.

use quire_error::SqlError;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::clauses::syntax_error;
use crate::errors::AtSpan;
use crate::words::{is, is_word, keyword};

/// Rejects the words in a statement that sqlparser would drop, or that would be mistaken for Quire's internal encoding of syntax that
/// sqlparser lacks. Runs before the tokens are rewritten.
pub(crate) fn check_tokens(tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
    let first = keyword(tokens.first());
    let second_word = |words: &[Keyword]| tokens.get(1).filter(|token| words.contains(&keyword(Some(token))));
    let refused = if first == Keyword::CREATE {
        create_modifier(tokens).or_else(|| tokens.last().filter(|_| ends_in_clone(tokens)))
    } else if first == Keyword::SHOW {
        let is_name = |token: &&TokenWithSpan| matches!(token.token, Token::Word(_) | Token::Period);
        second_word(&[Keyword::GLOBAL, Keyword::TERSE, Keyword::EXTERNAL]).or_else(|| tokens.iter().find(|token| !is_name(token)))
    } else if matches!(first, Keyword::SET | Keyword::BEGIN | Keyword::START) {
        // The level SNAPSHOT is the mark for DEFERRABLE.
        second_word(&[Keyword::GLOBAL])
            .or_else(|| second_of(tokens, |first, second| first == Keyword::LEVEL && second == Keyword::SNAPSHOT))
    } else {
        None
    };
    refused.or_else(|| label_of_star(tokens)).map_or(Ok(()), |token| Err(syntax_error(&token.token).at_span(token.span)))
}

/// Rejects WITH ORDINALITY after a table's name in a user's statement. There it is Quire's internal encoding of ONLY, which only stored
/// definitions may contain.
pub(crate) fn check_ordinality(tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
    let opens = |at: usize| tokens.get(at).is_some_and(|token| token.token == Token::LParen);
    let begins_a_query = |at: usize| opens(at) || matches!(keyword(tokens.get(at)), Keyword::MATERIALIZED | Keyword::NOT);
    let names_a_query = |at: usize| opens(at) || is_word(tokens.get(at), "AS") && begins_a_query(at + 1);
    let follows_a_name = |at: &usize| {
        matches!(tokens[at - 1].token, Token::Word(_))
            && keyword(tokens.get(*at)) == Keyword::WITH
            && keyword(tokens.get(at + 1)) == Keyword::ORDINALITY
            && !names_a_query(at + 2)
    };
    let mut places = tokens.iter().enumerate().skip(1).map(|(at, _)| at);
    places.find(follows_a_name).map_or(Ok(()), |at| Err(syntax_error(&tokens[at].token).at_span(tokens[at].span)))
}

/// Returns the word or string after the star in `count(* a)`, which sqlparser would read as a label and drop.
fn label_of_star(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    let opens = |at: usize| is(tokens.get(at), &Token::LParen);
    let begins_arguments = |at: usize| opens(at) || keyword(tokens.get(at)) == Keyword::ALL && opens(at.wrapping_sub(1));
    let is_label = |token: &TokenWithSpan| {
        matches!(token.token, Token::Word(_) | Token::SingleQuotedString(_)) && keyword(Some(token)) != Keyword::ORDER
    };
    let mut triples = tokens.windows(3).enumerate();
    triples.find(|(at, triple)| triple[1].token == Token::Mul && begins_arguments(*at) && is_label(&triple[2]))?.1.last()
}

/// Returns a modifier after CREATE that is invalid for the kind of object, as in `CREATE TEMP INDEX`.
fn create_modifier(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    let is_any = |at: usize, words: &[&str]| words.iter().any(|word| is_word(tokens.get(at), word));
    let mut at = if is_any(1, &["OR"]) && is_any(2, &["REPLACE"]) { 3 } else { 1 };
    let has_scope = is_any(at, &["LOCAL", "GLOBAL"]);
    at += usize::from(has_scope);
    let is_refused = if is_any(at, &["TEMP", "TEMPORARY"]) {
        at += 1;
        !is_any(at, &["TABLE", "VIEW", "RECURSIVE", "SEQUENCE"])
    } else {
        has_scope || is_any(at, &["OR", "TRANSIENT", "ALGORITHM", "DEFINER", "SQL", "VOLATILE", "SET", "MULTISET"])
    };
    tokens.get(at).filter(|_| is_refused)
}

/// Whether the statement is `CREATE TABLE a CLONE` without a source, where sqlparser would drop the word CLONE.
fn ends_in_clone(tokens: &[TokenWithSpan]) -> bool {
    keyword(tokens.last()) == Keyword::CLONE
        && tokens.iter().any(|token| keyword(Some(token)) == Keyword::TABLE)
        && !tokens.iter().any(|token| matches!(keyword(Some(token)), Keyword::AS | Keyword::TABLESPACE) || token.token == Token::LParen)
}

/// Finds two adjacent keywords that satisfy `is_pair`, and returns the second.
fn second_of(tokens: &[TokenWithSpan], is_pair: impl Fn(Keyword, Keyword) -> bool) -> Option<&TokenWithSpan> {
    tokens.windows(2).find(|pair| is_pair(keyword(pair.first()), keyword(pair.last())))?.last()
}
