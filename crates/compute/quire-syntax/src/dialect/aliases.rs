//! Tells the clauses QUALIFY and MATCH_CONDITION from aliases. PostgreSQL reserves neither word, so each is an alias wherever the tokens
//! after it allow that.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::{begins_operand, behind_parentheses, keyword};

/// The number of tokens that [`begins_columns`] looks at.
pub(crate) const COLUMN_TOKENS: usize = 3;

/// Whether the word before these tokens is an alias. Otherwise the tokens begin a condition.
pub(super) fn is_alias<'t>(mut after: impl Iterator<Item = &'t Token>) -> bool {
    let next = after.next();
    if next != Some(&Token::LParen) {
        return may_follow_alias(next, after.next());
    }
    let within: Vec<&Token> = after.by_ref().take(COLUMN_TOKENS).collect();
    if !begins_columns(&within) {
        return false;
    }
    let mut rest = within.into_iter().chain(after);
    let behind = behind_parentheses(&mut rest);
    may_follow_alias(behind, rest.next())
}

/// Whether the first tokens within parentheses begin the columns of an alias, such as `(a, b)` or `(a int)`, and not a condition.
pub(crate) fn begins_columns(within: &[&Token]) -> bool {
    use Keyword as K;
    let [name @ Token::Word(_), next, rest @ ..] = within else { return false };
    if !begins_operand(name) || matches!(keyword(name), K::NOT | K::CASE | K::TRUE | K::FALSE | K::NULL) {
        return false;
    }
    match next {
        Token::Word(word) => match word.keyword {
            K::BETWEEN | K::OPERATOR => false,
            K::AT => !rest.first().is_some_and(|third| matches!(keyword(third), K::TIME | K::LOCAL)),
            _ => word.quote_style.is_some() || quire_error::is_plain_name(&word.value.to_ascii_lowercase()),
        },
        other => matches!(other, Token::Comma | Token::RParen),
    }
}

/// Whether two tokens may come after an alias: they end the list or the statement, or begin a join or a clause.
fn may_follow_alias(first: Option<&Token>, second: Option<&Token>) -> bool {
    use Keyword as K;
    let Some(first) = first else { return true };
    match keyword(first) {
        K::AND | K::OR | K::IN | K::COLLATE => false,
        K::JOIN | K::INNER | K::CROSS | K::NATURAL | K::FULL | K::ASOF | K::MATCH_CONDITION | K::TABLESAMPLE => true,
        // These words also name functions.
        K::LEFT | K::RIGHT => second != Some(&Token::LParen),
        // These words may also name columns, before an operator.
        K::SET => matches!(second, Some(Token::Word(_) | Token::LParen)),
        K::QUALIFY => {
            matches!(second, Some(Token::Word(_) | Token::LParen | Token::Plus | Token::Minus))
                || matches!(second, Some(Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_)))
        }
        _ => !begins_operand(first),
    }
}

#[cfg(test)]
mod tests {
    use sqlparser::ast::Statement;

    use crate::parse::{TextSource, parse_from};

    fn has_clause(sql: &str) -> bool {
        match parse_from(sql, TextSource::User).expect(sql).as_slice() {
            [Statement::Query(query)] => query.body.as_select().is_some_and(|select| select.qualify.is_some()),
            _ => false,
        }
    }

    #[test]
    fn qualify_before_a_condition_is_a_clause() {
        let places = ["", "FROM t", "FROM ONLY t", "FROM f(1)", "FROM (SELECT 1)", "FROM (t CROSS JOIN u)", "FROM t qualify", "FROM t x"];
        let plain = ["rank() OVER () = 1", "a", "NOT a", "-a < 1", "1 = a", "left(a, 1) = 'x'", "qualify = 1", "set = 1"];
        let enclosed =
            ["(a = 1)", "(true)", "(NOT a)", "(a IS NULL)", "(a BETWEEN 1 AND 2)", "(a) = 1", "(a) AND b", "(a, b) IN (TABLE u)"];
        for place in places {
            for condition in plain.iter().chain(&enclosed) {
                let sql = format!("SELECT 1 {place} QUALIFY {condition}");
                assert!(has_clause(&sql), "{sql}");
            }
        }
    }

    #[test]
    fn qualify_is_an_alias_where_postgres_takes_it_for_one() {
        for sql in [
            "SELECT 1 qualify",
            "SELECT 1 qualify, 2 qualify FROM t qualify, u",
            "SELECT 1 FROM t qualify WHERE true",
            "SELECT 1 FROM t qualify LEFT JOIN u ON true",
            "SELECT 1 FROM t qualify JOIN (SELECT 1) u ON true",
            "SELECT 1 FROM t qualify TABLESAMPLE system (1)",
            "SELECT 1 FROM t qualify (a)",
            "SELECT 1 FROM t qualify (a, b) ORDER BY 1",
            "SELECT 1 FROM f() qualify (a numeric(3, 1), b text) CROSS JOIN u",
            "UPDATE t qualify SET a = 1",
            "DELETE FROM t qualify RETURNING a qualify",
        ] {
            assert!(!has_clause(sql), "{sql}");
        }
    }
}
