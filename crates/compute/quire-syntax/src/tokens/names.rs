//! Turns keywords into plain words where PostgreSQL's grammar has a name.
//!
//! sqlparser knows the keywords of all databases, and looks for them before it looks for a name: `INSERT INTO directory` would begin a
//! statement of Hive. A word without its keyword keeps its spelling.

use quire_error::{is_plain_name, is_reserved};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::words::{is, keyword};

/// What the tokens within one pair of parentheses have begun so far.
#[derive(Default)]
struct Level {
    is_in_results: bool,
    open_cases: usize,
}

/// Removes the keyword from each word of a statement that stands for a name.
pub(crate) fn rewrite(statement: &mut [TokenWithSpan]) {
    use Keyword as K;
    let first_action = first_action(statement);
    let mut around = vec![];
    let mut level = Level::default();
    for at in 0..statement.len() {
        match &statement[at].token {
            Token::LParen => around.push(std::mem::take(&mut level)),
            Token::RParen => level = around.pop().unwrap_or_default(),
            Token::SemiColon => level = Level::default(),
            Token::Word(word) if word.keyword != K::NoKeyword => {
                let before = &statement[..at];
                let after = &statement[at + 1..];
                let is_name = is(before.last(), &Token::Period)
                    || is_always_name(word.keyword)
                    || around.len() > 1 && is_no_statement(word.keyword, before)
                    || level.is_in_results && is_label(word.keyword, before, after, &level)
                    || (is_in_place_of_name(word.keyword, before, after)
                        || around.is_empty() && first_action.is_some_and(|first| is_altered_column(word.keyword, before, first)))
                        && is_plain_name(&word.value.to_ascii_lowercase());
                match word.keyword {
                    _ if is_name => remove_keyword(&mut statement[at].token),
                    K::SELECT | K::RETURNING => level.is_in_results = true,
                    K::FROM if keyword(before.last()) == K::DISTINCT => {}
                    K::FROM | K::WHERE | K::INTO | K::BY | K::HAVING | K::LIMIT | K::ON => level.is_in_results = false,
                    K::CASE => level.open_cases += 1,
                    K::END => level.open_cases = level.open_cases.saturating_sub(1),
                    _ => {}
                }
            }
            _ => {}
        }
    }
}

/// Whether sqlparser needs a keyword only for syntax that Quire rewrites, parses itself or lacks. As a keyword it would be misread in
/// `SELECT 1 glob`, `CREATE INDEX async ON …` or a constant of the type `mapping`.
fn is_always_name(word: Keyword) -> bool {
    use Keyword as K;
    matches!(word, K::ALSO | K::APPROXIMATE | K::ASYNC | K::BASETYPE | K::COMBINEFUNC | K::CONFIGURATION | K::DESERIALFUNC)
        || matches!(word, K::DICTIONARY | K::FALLBACK | K::FINALFUNC | K::FINALFUNC_EXTRA | K::FINALFUNC_MODIFY | K::FINALIZE)
        || matches!(word, K::GLOB | K::HANDLER | K::HYPOTHETICAL | K::INDEXED | K::INITCOND | K::LOGGED | K::MAPPING | K::MFINALFUNC)
        || matches!(word, K::MFINALFUNC_EXTRA | K::MFINALFUNC_MODIFY | K::MINITCOND | K::MINVFUNC | K::MSFUNC | K::MSSPACE | K::MSTYPE)
        || matches!(word, K::OVERRIDING | K::PARSER | K::PROC | K::PROCEDURES | K::PUT | K::READ_WRITE | K::ROUTINE | K::ROUTINES)
        || matches!(word, K::SCALAR | K::SERIALFUNC | K::SFUNC | K::SHAREABLE | K::SORTOP | K::SSPACE | K::STYPE | K::TEMPLATE | K::TYPES)
        || matches!(word, K::VALIDATOR | K::ZEROFILL | K::ASOF | K::MATCH_CONDITION)
}

pub(crate) fn remove_keyword(token: &mut Token) {
    if let Token::Word(word) = token {
        word.keyword = Keyword::NoKeyword;
    }
}

/// Whether a token ends a list's item or the statement.
fn ends_item(token: Option<&TokenWithSpan>) -> bool {
    token.is_none_or(|token| matches!(token.token, Token::Comma | Token::RParen | Token::SemiColon))
}

fn is_reserved_word(token: Option<&TokenWithSpan>) -> bool {
    matches!(token.map(|t| &t.token), Some(Token::Word(word)) if word.quote_style.is_none() && is_reserved(&word.value.to_ascii_lowercase()))
}

/// Whether a keyword in a list of results is the label of a result, as in `SELECT 1 like`. Any word may be one, without AS, if it cannot begin a
/// clause. sqlparser knows this of the keywords that are not listed here.
fn is_label(word: Keyword, before: &[TokenWithSpan], after: &[TokenWithSpan], level: &Level) -> bool {
    use Keyword as K;
    let is_misread = matches!(word, K::AND | K::OR | K::BETWEEN | K::COLLATE | K::IN | K::IS | K::LIKE | K::ILIKE | K::SIMILAR)
        || matches!(word, K::ANALYZE | K::LATERAL | K::SELECT | K::VALUES | K::END);
    let follows_value = || match before.last().map(|token| &token.token) {
        Some(Token::Word(word)) => word.keyword == K::END || !is_reserved_word(before.last()),
        Some(Token::Number(..) | Token::Placeholder(_) | Token::RParen | Token::RBracket) => true,
        Some(Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_) | Token::DollarQuotedString(_)) => true,
        _ => false,
    };
    let is_last = ends_item(after.first()) || keyword(after.first()) == K::FROM && word != K::SELECT;
    is_misread && level.open_cases == 0 && is_last && follows_value()
}

/// Whether a keyword that could begin a statement follows a parenthesis that is not that of a WITH query. sqlparser would try a statement
/// there, as in `FROM ((DELETE FROM …`, and after an error try it again.
fn is_no_statement(word: Keyword, before: &[TokenWithSpan]) -> bool {
    use Keyword as K;
    let [.., head, open] = before else { return false };
    matches!(word, K::INSERT | K::UPDATE | K::DELETE | K::MERGE | K::VALUE)
        && open.token == Token::LParen
        && !matches!(keyword(Some(head)), K::AS | K::MATERIALIZED)
}

/// Whether a keyword stands where only a name can, provided that PostgreSQL does not reserve it.
fn is_in_place_of_name(word: Keyword, before: &[TokenWithSpan], after: &[TokenWithSpan]) -> bool {
    use Keyword as K;
    let back = |count: usize| before.len().checked_sub(count).map(|at| &before[at]);
    let next = after.first();
    let is_last = next.is_none_or(|next| next.token == Token::SemiColon);
    let begins_window_clause = |word: Keyword| matches!(word, K::PARTITION | K::ORDER | K::ROWS | K::RANGE | K::GROUPS);
    if is(next, &Token::Period) {
        return matches!(after.get(1).map(|token| &token.token), Some(Token::Word(_) | Token::Mul));
    }
    match (keyword(back(2)), keyword(back(1)), word) {
        (K::INSERT | K::MERGE, K::INTO, _) | (_, K::UPDATE, K::REPLACE) => true,
        (_, K::WITH, K::RECURSIVE) => keyword(next) == K::AS || is(next, &Token::LParen),
        // The window that another one is based on.
        (K::OVER | K::AS, ..) if is(back(1), &Token::LParen) && (is(next, &Token::RParen) || begins_window_clause(keyword(next))) => {
            !begins_window_clause(word)
        }
        _ if before.is_empty() => false,
        (_, K::LOCK, _) if before.len() == 1 => true,
        (_, K::RELEASE | K::DEALLOCATE | K::SHOW, _) if before.len() == 1 => is_last,
        _ if is_last && keyword(before.first()) == K::FETCH => true,
        // These words are keywords only before a parenthesis.
        (.., K::UNNEST | K::ENUM) => !is(next, &Token::LParen),
        // With a parenthesis, it is a type of another database.
        (.., K::OBJECT) => is(next, &Token::LParen),
        // Without columns after it, it is the label in `t.* exclude`.
        (.., K::EXCLUDE) if is(back(1), &Token::Mul) => ends_item(next) || is_reserved_word(next),
        // No assignment and no setting follows.
        (.., K::SET) => {
            let is_join = matches!(keyword(next), K::JOIN | K::LEFT | K::RIGHT | K::FULL | K::INNER | K::CROSS | K::NATURAL);
            let is_clause = is_join || is_reserved_word(next) && !matches!(keyword(next), K::NOT | K::WITH);
            let is_assigned = matches!(after.get(1).map(|token| &token.token), Some(Token::Eq | Token::LBracket | Token::Period));
            ends_item(next) || is(next, &Token::LBracket) || is(back(1), &Token::DoubleColon) || is_clause && !is_assigned
        }
        // Only other databases have these keywords, and a name may stand wherever they do.
        (.., K::MATCH_RECOGNIZE | K::OPENJSON | K::DATETIME64 | K::ENUM8 | K::ENUM16 | K::FIXEDSTRING) => true,
        _ => false,
    }
}

/// Returns the index of the first action, if the statement is an ALTER TABLE.
fn first_action(statement: &[TokenWithSpan]) -> Option<usize> {
    let word = |at: usize| keyword(statement.get(at));
    if [word(0), word(1)] != [Keyword::ALTER, Keyword::TABLE] {
        return None;
    }
    let mut name = if [word(2), word(3)] == [Keyword::IF, Keyword::EXISTS] { 4 } else { 2 };
    name += usize::from(word(name) == Keyword::ONLY);
    while is(statement.get(name + 1), &Token::Period) {
        name += 2;
    }
    Some(name + 1 + usize::from(is(statement.get(name + 1), &Token::Mul)))
}

/// Whether a keyword is the column after the ADD, DROP or ALTER that begins an action of ALTER TABLE.
fn is_altered_column(word: Keyword, before: &[TokenWithSpan], first_action: usize) -> bool {
    let Some((verb, earlier)) = before.split_last() else { return false };
    let begins_action = earlier.len() == first_action || is(earlier.last(), &Token::Comma);
    begins_action && matches!(keyword(Some(verb)), Keyword::ADD | Keyword::DROP | Keyword::ALTER) && word != Keyword::IF
}
