//! Rewrites INSERT's `OVERRIDING SYSTEM VALUE` and `OVERRIDING USER VALUE` as a marked PARTITION list or alias. The binder reads only the
//! mark, which stored definitions contain.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::marks::{OVERRIDING_SYSTEM, OVERRIDING_USER};
use crate::words::{at, is, is_word, word};

/// Replaces the OVERRIDING clause of an INSERT with its mark.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let Some(i) = tokens.iter().position(|t| is_word(Some(t), "OVERRIDING")) else { return };
    let marker = match tokens.get(i + 1) {
        next if is_word(next, "SYSTEM") => OVERRIDING_SYSTEM,
        next if is_word(next, "USER") => OVERRIDING_USER,
        _ => return,
    };
    if !is_word(tokens.get(i + 2), "VALUE") {
        return;
    }
    let span = tokens[i].span;
    // sqlparser accepts partitions after a column list, and an alias right after the table's name.
    let marked = match i > 0 && is(tokens.get(i - 1), &Token::RParen) {
        true => vec![
            word(span, "PARTITION"),
            at(span, Token::LParen),
            at(span, Token::SingleQuotedString(marker.into())),
            at(span, Token::RParen),
        ],
        false => vec![word(span, "AS"), at(span, Token::make_word(marker, Some('"')))],
    };
    tokens.splice(i..i + 3, marked);
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn it_is_marked_where_the_parser_takes_a_mark() {
        check("INSERT INTO t (a) OVERRIDING SYSTEM VALUE VALUES (1)", "INSERT INTO t (a) PARTITION ('quire:overriding_system') VALUES (1)");
        check("INSERT INTO t OVERRIDING USER VALUE SELECT 1", "INSERT INTO t AS \"quire:overriding_user\" SELECT 1");
    }
}
