//! Rewrites the table constraints that sqlparser lacks: `NOT NULL column`, and NOT VALID anywhere but at the end of ADD CONSTRAINT.
//! NO INHERIT becomes a mark, since sqlparser has it only for CHECK.

use quire_error::{SqlError, sqlstate};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::AtSpan;
use crate::identifiers::fold;
use crate::marks::{NOT_NULL, OWN_CHECK, OWN_NOT_NULL};
use crate::statements::reader::TokenReader;
use crate::words::{at, is_word, word, words};

/// Rewrites an element of CREATE TABLE or an action of ALTER TABLE, if it is a table constraint.
pub(crate) fn rewrite(mut element: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let is_added = is_word(element.first(), "ADD");
    let begin = usize::from(is_added) + if is_word(element.get(usize::from(is_added)), "CONSTRAINT") { 2 } else { 0 };
    let mut reader = TokenReader { tokens: &element, at: begin };
    if reader.words(&["NOT", "NULL"]) {
        let marked = not_null(&mut reader, is_added)?;
        return Ok([&element[..begin], marked.as_slice()].concat());
    }
    let (is_check, is_foreign) = (reader.is("CHECK"), reader.is("FOREIGN"));
    if is_foreign || reader.is("PRIMARY") || reader.is("UNIQUE") {
        refuse_temporal(&element)?;
    }
    let attributes = element.iter().rposition(|token| token.token == Token::RParen).filter(|_| is_check || is_foreign);
    let says_not_valid = |at: &usize| is_word(element.get(*at), "NOT") && is_word(element.get(at + 1), "VALID");
    if let Some(place) = attributes.and_then(|from| (from..element.len()).find(says_not_valid)) {
        // A new table has no rows, so its constraints are valid whatever they say.
        let not_valid: Vec<TokenWithSpan> = element.drain(place..place + 2).collect();
        element.extend(not_valid.into_iter().filter(|_| is_added));
    }
    if let Some(close) = attributes.filter(|close| is_check && *close > begin + 1) {
        mark_no_inherit(&mut element, begin + 1, close);
    }
    Ok(element)
}

/// Replaces the NO INHERIT of a CHECK, if it has one, by its mark. `open` and `close` are the positions of the condition's parentheses.
fn mark_no_inherit(check: &mut Vec<TokenWithSpan>, open: usize, close: usize) {
    let says_it = |at: &usize| is_word(check.get(*at), "NO") && is_word(check.get(at + 1), "INHERIT");
    let Some(place) = (close..check.len()).find(says_it) else { return };
    let span = check[place].span;
    check.splice(place..place + 2, []);
    check.insert(close, at(span, Token::RParen));
    let mark = [Token::LParen, Token::make_word(OWN_CHECK, Some('"')), Token::Comma];
    let inside = open + 1;
    check.splice(inside..inside, mark.map(|token| at(span, token)));
}

/// Parses the column and the attributes after NOT NULL, and returns the tokens of the mark.
fn not_null(reader: &mut TokenReader<'_>, is_added: bool) -> Result<Vec<TokenWithSpan>, SqlError> {
    const REFUSED: [(&[&str], &str); 4] = [
        (&["DEFERRABLE"], "DEFERRABLE"),
        (&["INITIALLY", "DEFERRED"], "DEFERRABLE"),
        (&["ENFORCED"], "ENFORCED"),
        (&["NOT", "ENFORCED"], "NOT ENFORCED"),
    ];
    let column = reader.ident()?;
    let (mut mark, mut not_valid) = (NOT_NULL, false);
    while let Some(span) = reader.next().map(|token| token.span) {
        if reader.words(&["NO", "INHERIT"]) {
            mark = OWN_NOT_NULL;
        } else if reader.words(&["NOT", "VALID"]) {
            not_valid = is_added;
        } else if let Some((_, what)) = REFUSED.iter().find(|(said, _)| reader.words(said)) {
            let message = format!("NOT NULL constraints cannot be marked {what}");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).at_span(span));
        } else if !reader.words(&["NOT", "DEFERRABLE"]) && !reader.words(&["INITIALLY", "IMMEDIATE"]) {
            return reader.unexpected();
        }
    }
    let (span, name) = (column.span, Token::make_word(&format!("{mark}{}", fold(&column)), Some('"')));
    let mut marked = vec![word(span, "CHECK"), at(span, Token::LParen), at(span, name), at(span, Token::RParen)];
    if not_valid {
        marked.extend(words(span, "NOT VALID"));
    }
    Ok(marked)
}

/// Fails with 0A000 for a key that says WITHOUT OVERLAPS, or a foreign key that says PERIOD.
fn refuse_temporal(key: &[TokenWithSpan]) -> Result<(), SqlError> {
    for three in key.windows(3) {
        if is_word(three.first(), "WITHOUT") && is_word(three.get(1), "OVERLAPS") {
            let hint = "Use an exclusion constraint, such as EXCLUDE USING gist (id WITH =, during WITH &&).";
            return Err(SqlError::unsupported("a key WITHOUT OVERLAPS").with_hint(hint).at_span(three[0].span));
        }
        if three[0].token == Token::Comma && is_word(three.get(1), "PERIOD") && matches!(three[2].token, Token::Word(_)) {
            return Err(SqlError::unsupported("a foreign key with PERIOD").at_span(three[1].span));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn not_null_becomes_a_check() {
        check("CREATE TABLE t (a int, NOT NULL A NOT VALID)", "CREATE TABLE t (a INT, CHECK (\"quire:not null a\"))");
        check(
            "ALTER TABLE t ADD CONSTRAINT c NOT NULL a NOT VALID NO INHERIT",
            "ALTER TABLE t ADD CONSTRAINT c CHECK (\"quire:own not null a\") NOT VALID",
        );
    }
}
