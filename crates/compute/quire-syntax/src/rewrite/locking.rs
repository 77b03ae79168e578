//! Rewrites locking clauses into the form that sqlparser accepts: at the end of their query, with one table each, and FOR UPDATE or FOR
//! SHARE.
//!
//! The two weaker strengths get a mark before the table's name: `FOR NO KEY UPDATE OF t` becomes `FOR UPDATE OF "quire:key".t`, and `FOR
//! KEY SHARE` becomes `FOR SHARE OF "quire:key"`.

use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use crate::marks::KEY_LOCK;

/// Rewrites row-locking clauses for sqlparser: encodes FOR NO KEY UPDATE and FOR KEY SHARE with a placeholder name, splits `OF a, b` into
/// two clauses, and moves the clauses after a LIMIT that follows them.
pub(crate) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    // `CREATE POLICY p ON t FOR UPDATE` locks nothing.
    let is_policy = is(&tokens, 0, "CREATE") && is(&tokens, 1, "POLICY");
    if is_policy || !(0..tokens.len()).any(|at| clause_start(&tokens, at).is_some()) {
        return tokens;
    }
    let mut out = Vec::with_capacity(tokens.len());
    // The pending locking clauses of each open query, innermost last. They are emitted at the end of their query.
    let mut held: Vec<Vec<TokenWithSpan>> = vec![vec![]];
    let mut at = 0;
    while at < tokens.len() {
        if let Some((strength, body)) = clause_start(&tokens, at) {
            let (end, found) = clauses(&tokens, at, strength, body);
            if let Some(held) = held.last_mut() {
                held.extend(found);
            }
            at = end;
            continue;
        }
        match tokens[at].token {
            Token::LParen => held.push(vec![]),
            Token::RParen if held.len() > 1 => out.extend(held.pop().unwrap_or_default()),
            _ if follows_query(&tokens, at) => out.extend(held.last_mut().map(std::mem::take).unwrap_or_default()),
            _ => {}
        }
        out.push(tokens[at].clone());
        at += 1;
    }
    held.into_iter().rev().for_each(|clauses| out.extend(clauses));
    out
}

fn is(tokens: &[TokenWithSpan], at: usize, text: &str) -> bool {
    matches!(tokens.get(at).map(|t| &t.token), Some(Token::Word(Word { value, quote_style: None, .. })) if value.eq_ignore_ascii_case(text))
}

/// Whether the token at `at` begins a clause that follows a statement's query: ON CONFLICT, RETURNING, WITH NO DATA or WITH CHECK OPTION.
fn follows_query(tokens: &[TokenWithSpan], at: usize) -> bool {
    is(tokens, at, "ON")
        || is(tokens, at, "RETURNING")
        || is(tokens, at, "WITH") && !is(tokens, at + 1, "TIES") && !is(tokens, at + 1, "TIME")
}

/// A row-lock strength: sqlparser's keyword for it, and whether it is the weaker variant (NO KEY UPDATE or KEY SHARE), which sqlparser
/// lacks.
type Strength = (&'static str, bool);

/// Returns the strength of the locking clause that begins at `at`, and the index after the strength's keywords.
fn clause_start(tokens: &[TokenWithSpan], at: usize) -> Option<(Strength, usize)> {
    const STRENGTHS: [(&[&str], Strength); 4] = [
        (&["UPDATE"], ("UPDATE", false)),
        (&["NO", "KEY", "UPDATE"], ("UPDATE", true)),
        (&["SHARE"], ("SHARE", false)),
        (&["KEY", "SHARE"], ("SHARE", true)),
    ];
    if !is(tokens, at, "FOR") {
        return None;
    }
    let found = STRENGTHS.into_iter().find(|(words, _)| words.iter().enumerate().all(|(i, word)| is(tokens, at + 1 + i, word)));
    found.map(|(words, strength)| (strength, at + 1 + words.len()))
}

/// Parses a locking clause from `body`, the index after its strength. Returns the index after the clause, and the tokens of one clause for
/// each named table.
fn clauses(tokens: &[TokenWithSpan], start: usize, (strength, is_weaker): Strength, body: usize) -> (usize, Vec<TokenWithSpan>) {
    let span = tokens[start].span;
    let word = |text: &str| TokenWithSpan { token: Token::make_keyword(text), span };
    let mut names: Vec<Vec<TokenWithSpan>> = vec![];
    let mut at = body;
    while is(tokens, at, "OF") || !names.is_empty() && tokens.get(at).is_some_and(|t| t.token == Token::Comma) {
        let first = at + 1;
        at = first + 1;
        while tokens.get(at).is_some_and(|t| t.token == Token::Period) {
            at += 2;
        }
        names.push(tokens.get(first..at.min(tokens.len())).unwrap_or_default().to_vec());
    }
    let wait = if is(tokens, at, "NOWAIT") {
        vec!["NOWAIT"]
    } else if is(tokens, at, "SKIP") && is(tokens, at + 1, "LOCKED") {
        vec!["SKIP", "LOCKED"]
    } else {
        vec![]
    };
    at += wait.len();
    let mut out = vec![];
    let bare = vec![];
    let each: Vec<&Vec<TokenWithSpan>> = if names.is_empty() { vec![&bare] } else { names.iter().collect() };
    for name in each {
        out.extend([word("FOR"), word(strength)]);
        if is_weaker || !name.is_empty() {
            out.push(word("OF"));
        }
        if is_weaker {
            out.push(TokenWithSpan { token: Token::make_word(KEY_LOCK, Some('"')), span });
            out.extend((!name.is_empty()).then_some(TokenWithSpan { token: Token::Period, span }));
        }
        out.extend(name.iter().cloned());
        out.extend(wait.iter().map(|text| word(text)));
    }
    (at.min(tokens.len()), out)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use sqlparser::parser::Parser;
    use sqlparser::tokenizer::Tokenizer;

    use crate::dialect::DIALECT;

    fn check(sql: &str, expected: &str) {
        let tokens = Tokenizer::new(&DIALECT, sql).tokenize_with_location().unwrap();
        let tokens = tokens.into_iter().filter(|t| !matches!(t.token, sqlparser::tokenizer::Token::Whitespace(_)));
        let mut parser = Parser::new(&DIALECT).with_tokens_with_locations(super::rewrite(tokens.collect()));
        assert_eq!(parser.parse_statement().unwrap().to_string(), expected);
    }

    #[test]
    fn clauses_are_respelled() {
        check("SELECT a FROM t FOR NO KEY UPDATE", "SELECT a FROM t FOR UPDATE OF \"quire:key\"");
        check("SELECT a FROM t FOR KEY SHARE OF t NOWAIT", "SELECT a FROM t FOR SHARE OF \"quire:key\".t NOWAIT");
        check("INSERT INTO u SELECT a FROM t FOR UPDATE RETURNING a", "INSERT INTO u SELECT a FROM t FOR UPDATE RETURNING a");
        check(
            "SELECT a FROM t, u FOR UPDATE OF t, u SKIP LOCKED",
            "SELECT a FROM t, u FOR UPDATE OF t SKIP LOCKED FOR UPDATE OF u SKIP LOCKED",
        );
        check("SELECT a FROM t FOR UPDATE SKIP LOCKED LIMIT 1", "SELECT a FROM t LIMIT 1 FOR UPDATE SKIP LOCKED");
        check(
            "DELETE FROM t WHERE a = (SELECT a FROM t ORDER BY a FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING a",
            "DELETE FROM t WHERE a = (SELECT a FROM t ORDER BY a LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING a",
        );
        check("SELECT substring('abc' FROM 1 FOR 2)", "SELECT SUBSTRING('abc' FROM 1 FOR 2)");
    }
}
