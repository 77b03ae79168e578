//! Finds `l ASOF [LEFT [OUTER]] JOIN r MATCH_CONDITION (…)`, and gives its two words their keywords back.
//!
//! In PostgreSQL both words may be aliases, as in `a asof JOIN b match_condition (x) ON …`. They are keywords only together, and only if
//! the parentheses do not list columns.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::aliases::{COLUMN_TOKENS, begins_columns};
use crate::edits::Edits;
use crate::words::{closing_parenthesis, is, is_word, keyword, word};

/// The hint for a syntax error in a statement that has an ASOF JOIN in another form, such as DuckDB's.
pub(crate) const HINT: &str = "Write l ASOF JOIN r MATCH_CONDITION (l.time >= r.time) ON l.key = r.key.";

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut edits = Edits::default();
    for (asof, token) in tokens.iter().enumerate() {
        if let Some(join) = join_after(&tokens, asof)
            && let Some(condition) = match_condition(&tokens, join)
        {
            // The join keeps every left row, with or without the word LEFT.
            edits.replace(asof..join, [word(token.span, "ASOF")]);
            edits.replace(condition..condition + 1, [word(tokens[condition].span, "MATCH_CONDITION")]);
        }
    }
    edits.apply(&mut tokens);
    tokens
}

/// Whether rewritten tokens have the words ASOF JOIN without a MATCH_CONDITION.
pub(crate) fn lacks_condition(tokens: &[TokenWithSpan]) -> bool {
    (0..tokens.len()).any(|at| join_after(tokens, at).is_some() && keyword(tokens.get(at)) != Keyword::ASOF)
}

/// Returns the index of JOIN, if the words `ASOF [LEFT [OUTER]] JOIN` begin at `asof`.
fn join_after(tokens: &[TokenWithSpan], asof: usize) -> Option<usize> {
    if !is_word(tokens.get(asof), "ASOF") {
        return None;
    }
    match [1, 2, 3].map(|ahead| keyword(tokens.get(asof + ahead))) {
        [Keyword::JOIN, ..] => Some(asof + 1),
        [Keyword::LEFT, Keyword::JOIN, _] => Some(asof + 2),
        [Keyword::LEFT, Keyword::OUTER, Keyword::JOIN] => Some(asof + 3),
        _ => None,
    }
}

/// Returns the index of the MATCH_CONDITION that follows the relation after the JOIN at `join`.
fn match_condition(tokens: &[TokenWithSpan], join: usize) -> Option<usize> {
    let mut at = join + 1;
    while !is_match_condition(tokens, at) {
        match &tokens.get(at)?.token {
            Token::LParen => at = closing_parenthesis(tokens, at)?,
            Token::Period | Token::Mul => {}
            Token::Word(word) => match word.keyword {
                Keyword::NoKeyword | Keyword::AS | Keyword::ONLY | Keyword::WITH => {}
                Keyword::FROM if keyword(tokens.get(at - 1)) == Keyword::ROWS => {}
                Keyword::JOIN => return None,
                _ if quire_error::is_reserved(&word.value.to_ascii_lowercase()) => return None,
                _ => {}
            },
            _ => return None,
        }
        at += 1;
    }
    Some(at)
}

/// Whether the token at `at` is the word MATCH_CONDITION before a condition, and so names neither a function nor an alias.
fn is_match_condition(tokens: &[TokenWithSpan], at: usize) -> bool {
    if !is_word(tokens.get(at), "MATCH_CONDITION") || !is(tokens.get(at + 1), &Token::LParen) {
        return false;
    }
    let before = tokens.get(at - 1);
    let is_function = is(before, &Token::Period) || matches!(keyword(before), Keyword::JOIN | Keyword::LATERAL);
    let within: Vec<&Token> = tokens[at + 2..].iter().take(COLUMN_TOKENS).map(|token| &token.token).collect();
    !is_function && !begins_columns(&within)
}

#[cfg(test)]
mod tests {
    use sqlparser::ast::{JoinOperator, Statement};

    use super::HINT;
    use crate::parse::{TextSource, parse_from};

    /// Returns, for each join of `SELECT * FROM from`, whether it is an ASOF JOIN.
    fn kinds(from: &str, source: TextSource) -> Vec<bool> {
        let parsed = parse_from(&format!("SELECT * FROM {from}"), source).expect(from);
        let [Statement::Query(query)] = parsed.as_slice() else { panic!("{from} is in one query") };
        let joins = &query.body.as_select().expect("it is a SELECT").from[0].joins;
        joins.iter().map(|join| matches!(join.join_operator, JoinOperator::AsOf { .. })).collect()
    }

    #[test]
    fn any_relation_may_stand_on_either_side() {
        let relations = ["t", "s.t x", "t AS x (a)", "ONLY t", "f(1)", "ROWS FROM (f(1))", "(SELECT 1)", "(t CROSS JOIN u)", "t qualify"];
        for left in relations {
            for right in relations {
                let from = format!("{left} ASOF JOIN {right} MATCH_CONDITION (a >= b) USING (k)");
                assert_eq!(kinds(&from, TextSource::User), [true], "{from}");
                assert_eq!(kinds(&from, TextSource::Definition), [true], "{from}");
            }
        }
    }

    #[test]
    fn it_chains_with_other_joins() {
        let from = "a JOIN b ON a.k = b.k ASOF LEFT JOIN c MATCH_CONDITION (a.t > c.t) \
                    asof left outer join d match_condition (t AT TIME ZONE 'UTC' < d.t) ON a.k = d.k LEFT JOIN e USING (k)";
        assert_eq!(kinds(from, TextSource::User), [false, true, true, false]);
    }

    #[test]
    fn both_words_are_names_where_postgres_takes_them_for_names() {
        for from in [
            "a asof JOIN b ON true",
            "a asof LEFT JOIN b match_condition (x) ON true",
            "a asof JOIN f() match_condition (x int, y text) ON true",
            "a asof JOIN match_condition(1 > 2) ON true",
            "a asof JOIN s.match_condition(1 > 2) ON true",
            "a asof JOIN b ON match_condition(1 > 2)",
            "a JOIN b match_condition (x) ON true",
        ] {
            assert_eq!(kinds(from, TextSource::User), [false], "{from}");
        }
    }

    #[test]
    fn the_form_without_match_condition_gets_a_hint() {
        let error = parse_from("SELECT * FROM a x ASOF JOIN b y ON x.t >= y.t", TextSource::User).expect_err("it has two aliases");
        assert_eq!(error.message, "syntax error at or near \"ASOF\"");
        assert_eq!(error.hint.as_deref(), Some(HINT));
    }
}
