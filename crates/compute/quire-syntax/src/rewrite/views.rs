//! Rewrites `CREATE VIEW … WITH CHECK OPTION` and `CREATE RECURSIVE VIEW`, which sqlparser lacks.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::words::{at, closing_parenthesis, is, is_word, keyword, word, words};

/// Rewrites the clauses of CREATE VIEW that sqlparser lacks. For example, `AS query WITH LOCAL CHECK OPTION` becomes `WITH (check_option =
/// 'local') AS query`.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    const BEFORE: [&str; 5] = ["OR", "REPLACE", "TEMP", "TEMPORARY", "RECURSIVE"];
    let before = tokens.iter().skip(1).take_while(|token| BEFORE.iter().any(|word| is_word(Some(*token), word))).count();
    if !is_word(tokens.get(1 + before), "VIEW") {
        return;
    }
    default_options_to_true(tokens);
    if is_word(tokens.get(before), "RECURSIVE") {
        recursive(tokens, before);
    }
    let ends_so = |words: &[&str]| {
        let first = tokens.len().checked_sub(words.len());
        first.filter(|first| words.iter().enumerate().all(|(i, word)| is_word(tokens.get(first + i), word)))
    };
    let found = [("local", ["WITH", "LOCAL", "CHECK", "OPTION"]), ("cascaded", ["WITH", "CASCADED", "CHECK", "OPTION"])];
    let found = found.iter().find_map(|(value, words)| Some((*value, ends_so(words)?)));
    let Some((value, end)) = found.or_else(|| Some(("cascaded", ends_so(&["WITH", "CHECK", "OPTION"])?))) else { return };
    let Some(query) = tokens.iter().position(|token| keyword(Some(token)) == Keyword::AS) else { return };
    tokens.truncate(end);
    let span = tokens[query].span;
    let option = [at(span, Token::make_word("check_option", None)), at(span, Token::Eq), at(span, Token::SingleQuotedString(value.into()))];
    let open = (0..query).rev().find(|i| is(tokens.get(*i), &Token::LParen));
    // The last parentheses before the query hold either the view's other options or its column names.
    match open.filter(|open| is(tokens.get(query - 1), &Token::RParen) && is_word(tokens.get(open.wrapping_sub(1)), "WITH")) {
        Some(_) => {
            let more = std::iter::once(at(span, Token::Comma)).chain(option);
            tokens.splice(query - 1..query - 1, more);
        }
        None => {
            let with = [word(span, "WITH"), at(span, Token::LParen)].into_iter().chain(option).chain([at(span, Token::RParen)]);
            tokens.splice(query..query, with);
        }
    }
}

/// Rewrites `RECURSIVE VIEW v (a) AS query` as `VIEW v (a) AS WITH RECURSIVE v (a) AS (query) SELECT a FROM v`.
fn recursive(tokens: &mut Vec<TokenWithSpan>, at_recursive: usize) {
    let Some(query) = tokens.iter().position(|token| keyword(Some(token)) == Keyword::AS) else { return };
    let Some(open) = (at_recursive..query).find(|i| is(tokens.get(*i), &Token::LParen)) else { return };
    let Some(close) = closing_parenthesis(tokens, open).filter(|close| *close < query) else { return };
    let (span, named) = (tokens[query].span, tokens[open - 1..=close].to_vec());
    let columns = named[2..named.len() - 1].iter().cloned();
    tokens.extend([at(span, Token::RParen), word(span, "SELECT")].into_iter().chain(columns).chain([word(span, "FROM"), named[0].clone()]));
    let with = words(span, "WITH RECURSIVE").into_iter().chain(named).chain([word(span, "AS"), at(span, Token::LParen)]);
    tokens.splice(query + 1..query + 1, with);
    tokens.remove(at_recursive);
}

/// Adds `= TRUE` to each view option that has no value, as in `WITH (security_invoker)`.
fn default_options_to_true(tokens: &mut Vec<TokenWithSpan>) {
    let query = tokens.iter().position(|token| keyword(Some(token)) == Keyword::AS).unwrap_or(tokens.len());
    let Some(with) = (0..query).find(|i| is_word(tokens.get(*i), "WITH") && is(tokens.get(i + 1), &Token::LParen)) else { return };
    let mut edits = Edits::default();
    for i in (with + 2..tokens.len()).take_while(|i| tokens[*i].token != Token::RParen) {
        let ends = is(tokens.get(i + 1), &Token::Comma) || is(tokens.get(i + 1), &Token::RParen);
        if ends && matches!(tokens[i - 1].token, Token::LParen | Token::Comma) {
            let span = tokens[i].span;
            edits.insert(i + 1, [at(span, Token::Eq), word(span, "TRUE")]);
        }
    }
    edits.apply(tokens);
}

#[cfg(test)]
mod tests {
    use crate::parse::parse;

    #[test]
    fn a_check_option_is_a_parameter() {
        for (written, read) in [
            ("CREATE VIEW v AS SELECT 1 WITH CHECK OPTION", "CREATE VIEW v WITH (check_option = 'cascaded') AS SELECT 1"),
            ("CREATE VIEW v WITH (security_invoker) AS SELECT 1", "CREATE VIEW v WITH (security_invoker = true) AS SELECT 1"),
            ("CREATE VIEW v (a) AS SELECT 1 WITH LOCAL CHECK OPTION", "CREATE VIEW v (a) WITH (check_option = 'local') AS SELECT 1"),
            (
                "CREATE VIEW v WITH (security_barrier = true) AS SELECT 1 WITH CASCADED CHECK OPTION",
                "CREATE VIEW v WITH (security_barrier = true, check_option = 'cascaded') AS SELECT 1",
            ),
        ] {
            let shown: Vec<String> = parse(written).expect("it parses").iter().map(ToString::to_string).collect();
            assert_eq!(shown, [read]);
        }
    }
}
