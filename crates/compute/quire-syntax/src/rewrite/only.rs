//! Rewrites `ONLY t` in FROM, UPDATE and similar places as `t WITH ORDINALITY`, which is otherwise invalid for a table. `t*` becomes `t`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::words::{is, is_word, keyword, word};

/// The functions whose argument syntax uses the keyword FROM. After that FROM, as after IS DISTINCT FROM, `a * b` is a product and not a
/// table.
const FROM_VALUE: [&str; 4] = ["EXTRACT", "OVERLAY", "SUBSTRING", "TRIM"];

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    // In these statements sqlparser accepts ONLY, or ONLY has no effect.
    const OTHERS: [&str; 6] = ["ALTER", "TRUNCATE", "LOCK", "GRANT", "REVOKE", "VACUUM"];
    if OTHERS.iter().any(|first| is_word(tokens.first(), first)) && !is_word(tokens.get(1), "POLICY") {
        return tokens;
    }
    // For each open parenthesis, whether a FROM inside it is followed by a value instead of a table.
    let mut of_values = vec![];
    let mut edits = Edits::default();
    for at in 1..tokens.len() {
        let before = tokens.get(at.wrapping_sub(2));
        match tokens[at - 1].token {
            Token::LParen => of_values.push(FROM_VALUE.iter().any(|function| is_word(before, function))),
            Token::RParen => of_values.truncate(of_values.len().saturating_sub(1)),
            _ => {}
        }
        let names_table = match keyword(tokens.get(at - 1)) {
            Keyword::FROM => keyword(before) != Keyword::DISTINCT && of_values.last() != Some(&true),
            other => matches!(other, Keyword::JOIN | Keyword::UPDATE | Keyword::INTO | Keyword::USING),
        };
        if is_word(tokens.get(at), "ONLY") && (names_table || is(tokens.get(at - 1), &Token::Comma)) {
            only(&tokens, at, &mut edits);
        } else if names_table
            && let Some(end) = name_end(&tokens, at)
            && is(tokens.get(end), &Token::Mul)
        {
            edits.remove(end..end + 1);
        }
    }
    edits.apply(&mut tokens);
    tokens
}

fn only(tokens: &[TokenWithSpan], at: usize, edits: &mut Edits) {
    let span = tokens[at].span;
    let is_enclosed = is(tokens.get(at + 1), &Token::LParen);
    let name = at + 1 + usize::from(is_enclosed);
    let Some(end) = name_end(tokens, name) else { return };
    if is_enclosed && !is(tokens.get(end), &Token::RParen) {
        return;
    }
    edits.remove(at..name);
    edits.replace(end..end + usize::from(is_enclosed), [word(span, "WITH"), word(span, "ORDINALITY")]);
}

/// Returns the index after the possibly qualified name that begins at `at`.
fn name_end(tokens: &[TokenWithSpan], mut at: usize) -> Option<usize> {
    let is_name = |at: usize| matches!(tokens.get(at).map(|token| &token.token), Some(Token::Word(_)));
    while is_name(at) && is(tokens.get(at + 1), &Token::Period) {
        at += 2;
    }
    is_name(at).then_some(at + 1)
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn only_stands_behind_the_name() {
        check("SELECT * FROM ONLY s.t AS x, ONLY (u)", "SELECT * FROM s.t WITH ORDINALITY AS x, u WITH ORDINALITY");
        check("UPDATE ONLY t SET a = 1", "UPDATE t WITH ORDINALITY SET a = 1");
        check("SELECT a FROM t* x ORDER BY a FETCH FIRST 1 ROWS ONLY", "SELECT a FROM t x ORDER BY a FETCH FIRST 1 ROWS ONLY");
    }
}
