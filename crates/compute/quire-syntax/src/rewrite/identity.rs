//! Rewrites identity columns. Their options get one order, whatever the user wrote, and sqlparser lacks SEQUENCE NAME.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::identifiers::fold;
use crate::marks::SEQUENCE_NAME;
use crate::words::{at, closing_parenthesis, is, is_word, keyword, word};

/// Rewrites the options of identity columns in a CREATE or ALTER statement into the form that sqlparser accepts.
pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if matches!(keyword(tokens.first()), Keyword::CREATE | Keyword::ALTER) {
        mark_sequence_names(&mut tokens);
        sort_identity_options(&mut tokens);
    }
    tokens
}

/// Moves SEQUENCE NAME from the options of identity columns into the name of their constraint.
fn mark_sequence_names(tokens: &mut Vec<TokenWithSpan>) {
    let mut edits = Edits::default();
    for identity in 2..tokens.len() {
        if !is_word(tokens.get(identity), "IDENTITY") || !is(tokens.get(identity + 1), &Token::LParen) {
            continue;
        }
        let Some(close) = closing_parenthesis(tokens, identity + 1) else { continue };
        let is_option = |at: &usize| is_word(tokens.get(*at), "SEQUENCE") && is_word(tokens.get(at + 1), "NAME");
        let Some(option) = (identity..close).find(is_option) else { continue };
        let mut last = option + 2;
        while is(tokens.get(last + 1), &Token::Period) {
            last += 2;
        }
        let Some(TokenWithSpan { token: Token::Word(name), span }) = tokens.get(last) else { continue };
        let (mark, span) = (format!("{SEQUENCE_NAME}{}", fold(&name.to_ident(*span))), *span);
        let Some(generated) = (identity.saturating_sub(4)..identity).find(|at| is_word(tokens.get(*at), "GENERATED")) else { continue };
        edits.remove(option..last + 1);
        // For ALTER COLUMN … ADD GENERATED, `alter_table` has already read the name.
        if !is_word(tokens.get(generated.wrapping_sub(1)), "ADD") {
            // PostgreSQL also discards a name that the user gave this constraint.
            let begin = if is_word(tokens.get(generated.wrapping_sub(2)), "CONSTRAINT") { generated - 2 } else { generated };
            edits.replace(begin..generated, [word(span, "CONSTRAINT"), at(span, Token::make_word(&mark, Some('"')))]);
        }
    }
    edits.apply(tokens);
}

/// Sorts the options of `AS IDENTITY (START WITH 5 INCREMENT BY 2)` into a fixed order.
fn sort_identity_options(tokens: &mut [TokenWithSpan]) {
    let mut i = 0;
    while i < tokens.len() {
        i += 1;
        if !is_word(tokens.get(i - 1), "IDENTITY") || !is(tokens.get(i), &Token::LParen) {
            continue;
        }
        let Some(end) = closing_parenthesis(tokens, i) else { return };
        let mut options: Vec<(usize, Vec<TokenWithSpan>)> = vec![];
        for token in &tokens[i + 1..end] {
            let negated = options.last().is_some_and(|(_, option)| option.len() == 1 && is_word(option.first(), "NO"));
            let rank = rank(token);
            match rank {
                Some(rank) if !negated => options.push((rank, vec![token.clone()])),
                Some(rank) => {
                    if let Some(last) = options.last_mut() {
                        last.0 = rank;
                        last.1.push(token.clone());
                    }
                }
                None => match options.last_mut() {
                    Some((_, option)) => option.push(token.clone()),
                    None => return,
                },
            }
        }
        options.sort_by_key(|(rank, _)| *rank);
        for (place, token) in tokens[i + 1..end].iter_mut().zip(options.into_iter().flat_map(|(_, option)| option)) {
            *place = token;
        }
        i = end;
    }
}

/// Returns the position, in the fixed order, of the identity option that begins with this token. An option with NO sorts by the word
/// after NO.
fn rank(token: &TokenWithSpan) -> Option<usize> {
    const ORDER: [&str; 7] = ["INCREMENT", "MINVALUE", "MAXVALUE", "START", "CACHE", "CYCLE", "NO"];
    ORDER.iter().position(|word| is_word(Some(token), word))
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn what_the_parser_lacks_is_respelled() {
        check(
            "CREATE TABLE t (a INT GENERATED ALWAYS AS IDENTITY (START WITH 5 NO CYCLE INCREMENT BY 2 NO MINVALUE))",
            "CREATE TABLE t (a INT GENERATED ALWAYS AS IDENTITY ( INCREMENT BY 2 NO MINVALUE START WITH 5 NO CYCLE ))",
        );
    }
}
