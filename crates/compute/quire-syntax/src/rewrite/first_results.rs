//! Keeps a word such as ORDER or WINDOW a name where it begins a select list, as in `SELECT window FROM t`.
//!
//! PostgreSQL reserves these words, but statements and stored definitions may have them without quotes. sqlparser would take the list for
//! empty. This runs after the other rewrites, which have put FROM after each SELECT whose list is empty.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::names::remove_keyword;
use crate::words::{closing_parenthesis, is, keyword};

/// Removes the keyword from the first word of each select list, if it could begin a clause other than FROM.
pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Keyword as K;
    // Among the clauses of a query or a change, the word SELECT is itself a name, as in `SELECT 1 AS select LIMIT 1`.
    let mut is_in_clauses = false;
    let mut around = vec![];
    for at in 0..tokens.len() {
        match keyword(tokens.get(at)) {
            K::SELECT if !is_in_clauses => {
                is_in_clauses = true;
                let first = first_result(&tokens, at);
                if begins_clause(keyword(tokens.get(first))) {
                    remove_keyword(&mut tokens[first].token);
                }
            }
            K::FROM | K::SET => is_in_clauses = true,
            K::UNION | K::INTERSECT | K::EXCEPT => is_in_clauses = false,
            _ if tokens[at].token == Token::LParen => around.push(std::mem::take(&mut is_in_clauses)),
            _ if tokens[at].token == Token::RParen => is_in_clauses = around.pop().unwrap_or_default(),
            _ => {}
        }
    }
    tokens
}

/// Returns the index at which the list of the SELECT at `select` begins.
fn first_result(tokens: &[TokenWithSpan], select: usize) -> usize {
    match keyword(tokens.get(select + 1)) {
        Keyword::DISTINCT if keyword(tokens.get(select + 2)) == Keyword::ON && is(tokens.get(select + 3), &Token::LParen) => {
            closing_parenthesis(tokens, select + 3).map_or(tokens.len(), |end| end + 1)
        }
        Keyword::DISTINCT | Keyword::ALL => select + 2,
        _ => select + 1,
    }
}

fn begins_clause(word: Keyword) -> bool {
    use Keyword as K;
    matches!(word, K::INTO | K::WHERE | K::GROUP | K::HAVING | K::WINDOW | K::ORDER | K::LIMIT | K::OFFSET | K::FETCH | K::FOR)
        || matches!(word, K::UNION | K::INTERSECT | K::EXCEPT)
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn a_word_of_a_clause_may_be_the_first_result() {
        for sql in [
            "SELECT window FROM t",
            "SELECT window.x, b FROM t",
            "SELECT order + 1 FROM t ORDER BY 1",
            "SELECT 1 UNION SELECT group, b FROM t",
            "SELECT DISTINCT limit FROM t",
            "SELECT DISTINCT ON (a) offset FROM t",
            "CREATE VIEW v AS SELECT limit FROM t",
            "SELECT 1 AS select LIMIT 1",
        ] {
            check(sql, sql);
        }
    }
}
