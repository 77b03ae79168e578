//! Rewrites CREATE TABLE … AS and CREATE MATERIALIZED VIEW. sqlparser requires a type for each column. WITH NO DATA becomes
//! a query without rows, which serves both statements.

use quire_error::SqlError;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::marks::{EXECUTED, NO_DATA, UNTYPED};
use crate::rewrite::like;
use crate::words::{at, closing_parenthesis, created_table, is, is_word, keyword, word, words};

/// Rewrites these parts of CREATE TABLE and CREATE MATERIALIZED VIEW: UNLOGGED, LIKE, columns without types, EXECUTE and WITH [NO] DATA.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) -> Result<(), SqlError> {
    if is_word(tokens.get(1), "MATERIALIZED") {
        with_data(tokens);
        return Ok(());
    }
    // All rows go through the log, so UNLOGGED is dropped.
    if is_word(tokens.get(1), "UNLOGGED") && keyword(tokens.get(2)) == Keyword::TABLE {
        tokens.remove(1);
    }
    let Some(table) = created_table(tokens) else { return Ok(()) };
    let mut i = table + 1;
    if keyword(tokens.get(i)) == Keyword::IF {
        i += 3;
    }
    // Skip the table's name and its schema.
    i += 1;
    while is(tokens.get(i), &Token::Period) {
        i += 2;
    }
    if i == tokens.len() {
        return Err(SqlError::syntax("syntax error at end of input"));
    }
    if is(tokens.get(i), &Token::LParen) {
        like::rewrite(tokens, i);
    }
    if is(tokens.get(i), &Token::LParen)
        && let Some(end) = closing_parenthesis(tokens, i)
        && tokens[i + 1..end].iter().enumerate().all(|(n, t)| match t.token {
            Token::Word(_) => n % 2 == 0,
            Token::Comma => n % 2 == 1,
            _ => false,
        })
        && end > i + 1
    {
        // A list of names without types, so a query must follow. sqlparser requires types; CREATE TABLE AS uses the query's.
        let mut typed = vec![];
        for token in &tokens[i + 1..end] {
            typed.push(token.clone());
            if token.token != Token::Comma {
                typed.push(word(token.span, &UNTYPED.to_string()));
            }
        }
        tokens.splice(i + 1..end, typed);
    }
    executed(tokens);
    with_data(tokens);
    Ok(())
}

/// Replaces `AS EXECUTE name (arguments)` by its mark. Anything but WITH [NO] DATA after it is left to be a syntax error.
fn executed(tokens: &mut Vec<TokenWithSpan>) {
    let Some(execute) = tokens.iter().position(|t| keyword(Some(t)) == Keyword::AS).map(|place| place + 1) else { return };
    let Some(TokenWithSpan { token: Token::Word(name), span }) = tokens.get(execute + 1) else { return };
    let span = *span;
    let open = execute + 2;
    let close = if is(tokens.get(open), &Token::LParen) { closing_parenthesis(tokens, open) } else { None };
    let end = close.map_or(open, |close| close + 1);
    let rest: Vec<Keyword> = tokens[end..].iter().map(|t| keyword(Some(t))).collect();
    let is_whole = matches!(rest.as_slice(), [] | [Keyword::WITH, Keyword::DATA] | [Keyword::WITH, Keyword::NO, Keyword::DATA]);
    if keyword(tokens.get(execute)) != Keyword::EXECUTE || !is_whole {
        return;
    }
    let quoted = |text: &str| at(span, Token::make_word(text, Some('"')));
    let name = quoted(&fold(&name.to_ident(span)));
    let mut mark = vec![word(span, "VALUES"), at(span, Token::LParen), quoted(EXECUTED), at(span, Token::Comma), name];
    // The closing parenthesis of the arguments closes the row.
    mark.push(at(span, if close.is_some() { Token::Comma } else { Token::RParen }));
    tokens.splice(execute..open + usize::from(close.is_some()), mark);
}

/// Removes a trailing WITH DATA, or replaces WITH NO DATA by a `LIMIT 0` query with a reserved alias around the defining query.
fn with_data(tokens: &mut Vec<TokenWithSpan>) {
    let Some(query) = tokens.iter().position(|t| keyword(Some(t)) == Keyword::AS) else { return };
    let count = tokens.len();
    if keyword(tokens.last()) == Keyword::DATA && keyword(tokens.get(count.wrapping_sub(2))) == Keyword::WITH {
        tokens.truncate(count - 2);
    } else if keyword(tokens.last()) == Keyword::DATA
        && keyword(tokens.get(count.wrapping_sub(2))) == Keyword::NO
        && keyword(tokens.get(count.wrapping_sub(3))) == Keyword::WITH
    {
        tokens.truncate(count - 3);
        let span = tokens[query].span;
        let mut select = words(span, "SELECT * FROM");
        select.push(at(span, Token::LParen));
        tokens.splice(query + 1..query + 1, select);
        tokens.push(at(span, Token::RParen));
        tokens.push(word(span, "AS"));
        tokens.push(at(span, Token::make_word(NO_DATA, Some('"'))));
        tokens.push(word(span, "LIMIT"));
        tokens.push(at(span, Token::Number("0".into(), false)));
    }
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn without_data_a_query_has_no_rows() {
        check("CREATE TABLE t AS SELECT 1 WITH NO DATA", "CREATE TABLE t AS SELECT * FROM (SELECT 1) AS \"quire:source\" LIMIT 0");
    }

    #[test]
    fn execute_becomes_a_row_of_values() {
        check("CREATE TABLE t AS EXECUTE P", "CREATE TABLE t AS VALUES (\"quire:execute\", \"p\")");
        check("CREATE TABLE t AS EXECUTE p(1, 2) WITH DATA", "CREATE TABLE t AS VALUES (\"quire:execute\", \"p\", 1, 2)");
    }
}
