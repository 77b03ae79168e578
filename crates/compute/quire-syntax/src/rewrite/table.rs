//! Rewrites the query `TABLE t` as `SELECT * FROM t`, wherever it appears.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::words::{is, keyword, words};

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut edits = Edits::default();
    for at in 0..tokens.len() {
        if keyword(tokens.get(at)) != Keyword::TABLE {
            continue;
        }
        let next = tokens.get(at + 1);
        let has_name = matches!(next.map(|next| &next.token), Some(Token::Word(_))) && keyword(next) != Keyword::FROM;
        if has_name && begins_query(&tokens[..at]) {
            edits.replace(at..at + 1, words(tokens[at].span, "SELECT * FROM"));
        }
    }
    edits.apply(&mut tokens);
    tokens
}

/// Whether a query may begin after these tokens.
fn begins_query(before: &[TokenWithSpan]) -> bool {
    use Keyword as K;
    let Some((last, earlier)) = before.split_last() else { return true };
    let is_set_operator = |token: Option<&TokenWithSpan>| matches!(keyword(token), K::UNION | K::INTERSECT | K::EXCEPT);
    let first = keyword(before.first());
    match keyword(Some(last)) {
        _ if last.token == Token::LParen || is_set_operator(Some(last)) => true,
        // After the queries of WITH, a column list, or EXPLAIN's options.
        _ if last.token == Token::RParen => {
            matches!(first, K::WITH | K::INSERT | K::EXPLAIN | K::CREATE | K::SELECT) || is(before.first(), &Token::LParen)
        }
        K::ALL | K::DISTINCT => is_set_operator(earlier.last()),
        K::AS => matches!(first, K::CREATE | K::PREPARE) && !earlier.iter().rev().any(|token| keyword(Some(token)) == K::AS),
        K::FOR => first == K::DECLARE,
        K::EXPLAIN | K::ANALYZE | K::VERBOSE => first == K::EXPLAIN,
        // After the name of INSERT's table.
        _ => {
            let mut head = earlier;
            while let [rest @ .., _, TokenWithSpan { token: Token::Period, .. }] = head {
                head = rest;
            }
            matches!(head, [.., insert, into] if keyword(Some(insert)) == K::INSERT && keyword(Some(into)) == K::INTO)
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn it_is_a_select_where_a_query_stands() {
        check("TABLE t UNION ALL TABLE u", "SELECT * FROM t UNION ALL SELECT * FROM u");
        check("WITH x AS (TABLE t) TABLE x", "WITH x AS (SELECT * FROM t) SELECT * FROM x");
        check("SELECT (WITH x AS (SELECT 1) TABLE x)", "SELECT (WITH x AS (SELECT 1) SELECT * FROM x)");
        check("INSERT INTO s.t TABLE u", "INSERT INTO s.t SELECT * FROM u");
        check("CREATE TABLE t AS TABLE u", "CREATE TABLE t AS SELECT * FROM u");
        check("SELECT 1 AS table FROM t", "SELECT 1 AS table FROM t");
    }
}
