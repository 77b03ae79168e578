//! Rewrites PostgreSQL syntax that sqlparser lacks into tokens that it accepts.
//!
//! Tokens keep their positions in the text, so that errors still point at what the user wrote.

pub(crate) mod collations;
mod conflict_target;
mod create_table_as;
mod current_of;
mod foreign_keys;
mod identity;
mod indexes;
mod insert;
mod like;
mod locking;
mod merge_actions;
mod only;
mod overriding;
mod queries;
mod select_into;
mod subscripts;
mod table;
pub(crate) mod table_constraints;
mod views;

use quire_error::SqlError;
use quire_types::SqlType;
use sqlparser::ast::Statement;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::PgDialect;
use crate::errors::syntax_error;
use crate::statements::storage_clauses;
use crate::tokens::string_constants::printable;
use crate::words::{at, closing_parenthesis, is, is_word, keyword, split_at_commas, word, words};
use crate::{clauses, marks};

/// Rewrites the tokens of one statement into the form that sqlparser accepts.
pub(crate) fn rewrite_statement(statement: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let statement = insert::rewrite(foreign_keys::rewrite(storage_clauses::leave_out(statement)?)?);
    let statement = queries_and_expressions(statement);
    // A type stores no expression, and sqlparser accepts only plain string constants as the labels of an enum.
    let defines = matches!(keyword(statement.first()), Keyword::CREATE | Keyword::ALTER) && keyword(statement.get(1)) != Keyword::TYPE;
    let statement = rewrite_by_statement_kind(indexes::rewrite(identity::rewrite(statement)))?;
    Ok(if defines { printable(statement) } else { statement })
}

/// Rewrites the types, expressions and queries in a fragment of a statement into the form that sqlparser accepts.
pub(crate) fn rewrite_fragment(part: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    printable(queries_and_expressions(part))
}

fn queries_and_expressions(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let tokens = locking::rewrite(only::rewrite(table::rewrite(tokens)));
    expressions(subscripts::rewrite(queries::rewrite(tokens)))
}

/// Rewrites and parses a statement that is embedded in a statement that sqlparser lacks, and checks its clauses.
pub(crate) fn parsed(statement: Vec<TokenWithSpan>) -> Result<Statement, SqlError> {
    let mut parser = Parser::new(&PgDialect).with_tokens_with_locations(rewrite_statement(statement)?);
    let statement = parser.parse_statement().map_err(|error| syntax_error(&error))?;
    parser.expect_token(&Token::EOF).map_err(|error| syntax_error(&error))?;
    clauses::check(&statement)?;
    Ok(statement)
}

/// Adds parentheses around grouping keys such as the one in `ROLLUP ((a + b) * 2)`. sqlparser reads a key that begins with a parenthesis as
/// a list of keys.
fn keys_as_lists(tokens: &mut Vec<TokenWithSpan>, open: usize) {
    let Some(end) = closing_parenthesis(tokens, open).filter(|end| *end > open + 1) else { return };
    let mut keys = vec![];
    for key in split_at_commas(&tokens[open + 1..end]) {
        let span = key.first().unwrap_or(&tokens[open]).span;
        let is_misread = is(key.first(), &Token::LParen) && closing_parenthesis(key, 0) != Some(key.len() - 1);
        keys.extend(is_misread.then(|| at(span, Token::LParen)));
        keys.extend_from_slice(key);
        keys.extend(is_misread.then(|| at(span, Token::RParen)));
        keys.push(at(span, Token::Comma));
    }
    keys.pop();
    tokens.splice(open + 1..end, keys);
}

/// Rewrites the expression and clause syntax that may appear anywhere in a statement and that sqlparser lacks or misreads.
fn expressions(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut i = 0;
    while i < tokens.len() {
        let span = tokens[i].span;
        match keyword(tokens.get(i)) {
            // trim(both from x) is trim(x).
            Keyword::BOTH if keyword(tokens.get(i + 1)) == Keyword::FROM && is(tokens.get(i.wrapping_sub(1)), &Token::LParen) => {
                tokens.drain(i..i + 2);
                continue;
            }
            // trim(leading from x) trims spaces.
            Keyword::LEADING | Keyword::TRAILING
                if keyword(tokens.get(i + 1)) == Keyword::FROM && is(tokens.get(i.wrapping_sub(1)), &Token::LParen) =>
            {
                tokens.insert(i + 1, at(span, Token::SingleQuotedString(" ".into())));
            }
            // trim(leading x, 'a') is ltrim(x, 'a'): the parser would drop the side.
            Keyword::TRIM
                if let side @ (Keyword::LEADING | Keyword::TRAILING) = keyword(tokens.get(i + 2))
                    && is(tokens.get(i + 1), &Token::LParen)
                    && closing_parenthesis(&tokens, i + 1).is_some_and(|end| split_at_commas(&tokens[i + 2..end]).len() > 1) =>
            {
                tokens[i] = word(span, if side == Keyword::LEADING { "ltrim" } else { "rtrim" });
                let has_from = keyword(tokens.get(i + 3)) == Keyword::FROM;
                tokens.drain(i + 2..i + 3 + usize::from(has_from));
            }
            // trim(from x)
            Keyword::TRIM if is(tokens.get(i + 1), &Token::LParen) && keyword(tokens.get(i + 2)) == Keyword::FROM => {
                tokens.remove(i + 2);
            }
            // EXPLAIN (ANALYZE on): sqlparser accepts no reserved word as a value.
            Keyword::ON
                if keyword(tokens.first()) == Keyword::EXPLAIN
                    && (is(tokens.get(i + 1), &Token::Comma) || is(tokens.get(i + 1), &Token::RParen))
                    && is(tokens.get(1), &Token::LParen)
                    && closing_parenthesis(&tokens, 1).is_some_and(|end| i < end) =>
            {
                tokens[i] = word(span, "TRUE");
            }
            // These words only state the default.
            Keyword::BETWEEN if is_word(tokens.get(i + 1), "ASYMMETRIC") => drop(tokens.remove(i + 1)),
            Keyword::EXCLUDE if is_word(tokens.get(i + 1), "NO") && is_word(tokens.get(i + 2), "OTHERS") => drop(tokens.drain(i..i + 3)),
            Keyword::FOR if is_word(tokens.get(i + 1), "READ") && is_word(tokens.get(i + 2), "ONLY") => drop(tokens.drain(i..i + 3)),
            // interval(0) '1.5 s': sqlparser would drop the precision.
            Keyword::INTERVAL
                if is(tokens.get(i + 1), &Token::LParen)
                    && is(tokens.get(i + 3), &Token::RParen)
                    && matches!(tokens.get(i + 4).map(|t| &t.token), Some(Token::SingleQuotedString(_))) =>
            {
                tokens[i..i + 5].rotate_right(1);
                tokens.insert(i + 1, at(span, Token::DoubleColon));
            }
            // FROM f(x) AS (a int): the relation takes the function's name.
            Keyword::AS if let Some(function) = function_before_columns(&tokens, i) => tokens.insert(i + 1, tokens[function].clone()),
            // GROUPING SETS (a, GROUPING SETS (b, c)): the inner sets are flattened into the outer list.
            Keyword::SETS if keyword(tokens.get(i.wrapping_sub(1))) == Keyword::GROUPING && is_among_sets(&tokens[..i - 1]) => {
                if let Some(end) = closing_parenthesis(&tokens, i + 1) {
                    tokens.remove(end);
                    tokens.drain(i - 1..i + 2);
                    i -= 2;
                }
            }
            // ORDER BY x USING <
            Keyword::USING if is(tokens.get(i + 1), &Token::Lt) || is(tokens.get(i + 1), &Token::Gt) => {
                let order = if is(tokens.get(i + 1), &Token::Lt) { "ASC" } else { "DESC" };
                tokens.splice(i..i + 2, [word(span, order)]);
            }
            // x OPERATOR(pg_catalog.=) ANY (…): the parser takes only a plain operator before ANY.
            Keyword::OPERATOR if is(tokens.get(i + 1), &Token::LParen) => {
                let end = closing_parenthesis(&tokens, i + 1).unwrap_or_default();
                if end > i + 2 && matches!(keyword(tokens.get(end + 1)), Keyword::ANY | Keyword::SOME | Keyword::ALL) {
                    tokens.remove(end);
                    tokens.drain(i..end - 1);
                }
            }
            Keyword::CONFLICT if i > 0 && keyword(tokens.get(i - 1)) == Keyword::ON => conflict_target::rewrite(&mut tokens, i),
            Keyword::CURRENT if keyword(tokens.get(i + 1)) == Keyword::OF => current_of::rewrite(&mut tokens, i),
            // FETCH FIRST (1 + 1) ROWS ONLY is LIMIT (1 + 1): the parser takes only a number. WITH TIES is a mark.
            Keyword::FETCH
                if matches!(keyword(tokens.get(i + 1)), Keyword::FIRST | Keyword::NEXT) && is(tokens.get(i + 2), &Token::LParen) =>
            {
                let end = closing_parenthesis(&tokens, i + 2).unwrap_or_default();
                let has_rows = end > i && matches!(keyword(tokens.get(end + 1)), Keyword::ROW | Keyword::ROWS);
                if has_rows && is_word(tokens.get(end + 2), "WITH") && is_word(tokens.get(end + 3), "TIES") {
                    tokens.splice(end + 1..end + 4, [at(span, Token::RParen)]);
                    tokens.splice(
                        i..i + 2,
                        [word(span, "LIMIT"), at(span, Token::make_word(marks::WITH_TIES, None)), at(span, Token::LParen)],
                    );
                } else if has_rows && is_word(tokens.get(end + 2), "ONLY") {
                    tokens.drain(end + 1..end + 3);
                    tokens.splice(i..i + 2, [word(span, "LIMIT")]);
                }
            }
            // SELECT top: a column name, not a row count.
            Keyword::TOP if matches!(keyword(tokens.get(i.wrapping_sub(1))), Keyword::SELECT | Keyword::DISTINCT | Keyword::ALL) => {
                tokens[i].token = Token::make_word("top", Some('"'));
            }
            // GROUP BY cube: a column name.
            Keyword::CUBE | Keyword::ROLLUP
                if !is(tokens.get(i + 1), &Token::LParen) && keyword(tokens.get(i.wrapping_sub(1))) == Keyword::BY =>
            {
                tokens[i].token = Token::make_word(&tokens[i].token.to_string().to_lowercase(), Some('"'));
            }
            Keyword::CUBE | Keyword::ROLLUP | Keyword::SETS if is(tokens.get(i + 1), &Token::LParen) => keys_as_lists(&mut tokens, i + 1),
            // EXISTS (SELECT): a query without columns.
            Keyword::SELECT
                if i > 1
                    && keyword(tokens.get(i - 2)) == Keyword::EXISTS
                    && is(tokens.get(i - 1), &Token::LParen)
                    && is(tokens.get(i + 1), &Token::RParen) =>
            {
                tokens.insert(i + 1, at(span, Token::Number("1".into(), false)));
            }
            // f(a, VARIADIC b): b becomes a named argument.
            _ if is_word(tokens.get(i), "VARIADIC")
                && matches!(tokens.get(i.wrapping_sub(1)).map(|t| &t.token), Some(Token::LParen | Token::Comma)) =>
            {
                tokens[i].token = Token::make_word(marks::VARIADIC, Some('"'));
                tokens.insert(i + 1, at(span, Token::RArrow));
            }
            // An empty select list yields one row without columns.
            Keyword::SELECT if is_empty_select(&tokens, i) => {
                let mut one = words(span, "FROM SELECT 1 AS quire_one");
                one.insert(1, at(span, Token::LParen));
                one[3] = at(span, Token::Number("1".into(), false));
                one.insert(4, at(span, Token::RParen));
                tokens.splice(i + 1..i + 1, one);
            }
            // (c).* and $1.*: all fields of a row, where sqlparser expects a field name.
            _ if matches!(tokens[i].token, Token::RParen | Token::RBracket | Token::Placeholder(_))
                && is(tokens.get(i + 1), &Token::Period)
                && is(tokens.get(i + 2), &Token::Mul) =>
            {
                tokens[i + 2].token = Token::make_word(marks::ALL_FIELDS, Some('"'));
            }
            // t.*::t, as PostgreSQL writes a row of t.
            _ if tokens[i].token == Token::Period && is(tokens.get(i + 1), &Token::Mul) && is(tokens.get(i + 2), &Token::DoubleColon) => {
                tokens.drain(i..i + 2);
            }
            // SUBSTRING(a SIMILAR b ESCAPE c)
            Keyword::SIMILAR if keyword(tokens.get(i + 1)) != Keyword::TO => {
                let mut depth = 0;
                let escape = tokens[i..].iter().position(|t| {
                    depth += i32::from(t.token == Token::LParen) - i32::from(t.token == Token::RParen);
                    depth == 0 && keyword(Some(t)) == Keyword::ESCAPE
                });
                if let Some(escape) = escape {
                    tokens[i].token = Token::Comma;
                    tokens[i + escape].token = Token::Comma;
                }
            }
            // integer ARRAY, integer ARRAY[4]
            Keyword::ARRAY if i > 0 && is_number_or_text(keyword(tokens.get(i - 1))) && !is(tokens.get(i + 1), &Token::LParen) => {
                match is(tokens.get(i + 1), &Token::LBracket) {
                    true => drop(tokens.remove(i)),
                    false => drop(tokens.splice(i..i + 1, [at(span, Token::LBracket), at(span, Token::RBracket)])),
                }
            }
            // A cast of an array to anyarray has no effect.
            _ if tokens[i].token == Token::DoubleColon
                && is_word(tokens.get(i + 1), "anyarray")
                && !matches!(tokens.get(i.wrapping_sub(1)).map(|t| &t.token), Some(Token::SingleQuotedString(_))) =>
            {
                tokens.drain(i..i + 2);
                i = i.saturating_sub(1);
            }
            _ if is_word(tokens.get(i), "ISNULL") && ends_value(&tokens[..i]) => {
                tokens.splice(i..i + 1, words(span, "IS NULL"));
            }
            // inet '10.0.0.1': sqlparser accepts only a fixed set of types before a constant.
            _ if is_type_alone(tokens.get(i)) && matches!(tokens.get(i + 1).map(|t| &t.token), Some(Token::SingleQuotedString(_))) => {
                tokens.swap(i, i + 1);
                tokens.insert(i + 1, at(span, Token::DoubleColon));
            }
            // '5' PRECEDING: sqlparser would read the constant as an interval, and accept no cast after it.
            Keyword::PRECEDING | Keyword::FOLLOWING if let Some(distance) = quoted_distance(&tokens[..i]) => {
                tokens.insert(i, at(span, Token::RParen));
                tokens.insert(distance, at(span, Token::LParen));
            }
            // pg_catalog.substring(…): after a schema these keywords are plain names.
            Keyword::SUBSTRING
            | Keyword::SUBSTR
            | Keyword::CEIL
            | Keyword::FLOOR
            | Keyword::POSITION
            | Keyword::OVERLAY
            | Keyword::EXTRACT
                if is(tokens.get(i.wrapping_sub(1)), &Token::Period) && is(tokens.get(i + 1), &Token::LParen) =>
            {
                tokens[i].token = Token::make_word(&tokens[i].token.to_string().to_lowercase(), Some('"'));
            }
            _ => {}
        }
        i += 1;
    }
    tokens
}

/// Returns the index at which a window frame's offset begins, if the tokens end with an offset that is a quoted constant, with or without a
/// cast.
fn quoted_distance(before: &[TokenWithSpan]) -> Option<usize> {
    let is_of_cast = |token: &TokenWithSpan| match token.token {
        Token::Word(_) => {
            !matches!(keyword(Some(token)), Keyword::AND | Keyword::OR | Keyword::AS | Keyword::PRECEDING | Keyword::FOLLOWING)
        }
        _ => matches!(token.token, Token::DoubleColon | Token::Period),
    };
    let constant = before.iter().rposition(|token| !is_of_cast(token))?;
    let (opening, cast) = (keyword(before.get(constant.checked_sub(1)?)), &before[constant + 1..]);
    let is_bound = matches!(opening, Keyword::ROWS | Keyword::RANGE | Keyword::GROUPS | Keyword::BETWEEN)
        || opening == Keyword::AND
            && matches!(keyword(before.get(constant.checked_sub(2)?)), Keyword::PRECEDING | Keyword::FOLLOWING | Keyword::ROW);
    let is_quoted = matches!(before[constant].token, Token::SingleQuotedString(_));
    (is_bound && is_quoted && cast.first().is_none_or(|first| first.token == Token::DoubleColon)).then_some(constant)
}

/// Returns the index of the function's name if the AS at `at_as` follows a call and opens a column definition list without an alias.
fn function_before_columns(tokens: &[TokenWithSpan], at_as: usize) -> Option<usize> {
    use Keyword as K;
    let begins_column = |token: &TokenWithSpan| {
        let is_query = matches!(keyword(Some(token)), K::SELECT | K::VALUES | K::WITH | K::INSERT | K::UPDATE | K::DELETE | K::MERGE);
        matches!(token.token, Token::Word(_)) && !is_query
    };
    if !is(tokens.get(at_as.checked_sub(1)?), &Token::RParen)
        || !is(tokens.get(at_as + 1), &Token::LParen)
        || !begins_column(tokens.get(at_as + 2)?)
    {
        return None;
    }
    let mut depth = 0;
    let open = tokens[..at_as].iter().rposition(|t| {
        depth += i32::from(t.token == Token::RParen) - i32::from(t.token == Token::LParen);
        depth == 0
    })?;
    open.checked_sub(1).filter(|name| matches!(tokens[*name].token, Token::Word(_)))
}

/// Whether the position after these tokens is directly inside the parentheses of GROUPING SETS.
fn is_among_sets(before: &[TokenWithSpan]) -> bool {
    let mut depth = 0;
    let opened = before.iter().rposition(|t| {
        depth += i32::from(t.token == Token::LParen) - i32::from(t.token == Token::RParen);
        depth > 0
    });
    opened.is_some_and(|at| at > 0 && keyword(before.get(at - 1)) == Keyword::SETS)
}

/// Whether a keyword names a type that may be followed by the SQL standard's ARRAY suffix.
fn is_number_or_text(ty: Keyword) -> bool {
    use Keyword as K;
    matches!(ty, K::INT | K::INTEGER | K::BIGINT | K::SMALLINT | K::NUMERIC | K::REAL | K::FLOAT8 | K::BOOLEAN | K::TEXT | K::VARCHAR)
}

/// Whether the SELECT at `at_select` begins a query with an empty select list.
fn is_empty_select(tokens: &[TokenWithSpan], at_select: usize) -> bool {
    let joins =
        |at: Option<usize>| matches!(keyword(at.and_then(|at| tokens.get(at))), Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT);
    let before = at_select.checked_sub(1);
    let is_inserted = follows_insert_target(&tokens[..at_select]);
    let begins = before.is_none_or(|before| tokens[before].token == Token::LParen) || joins(before) || is_inserted;
    let next = tokens.get(at_select + 1);
    let is_clause = matches!(keyword(next), Keyword::WHERE | Keyword::HAVING | Keyword::LIMIT | Keyword::OFFSET)
        || is_inserted && matches!(keyword(next), Keyword::RETURNING | Keyword::ON);
    begins && (next.is_none_or(|next| next.token == Token::RParen) || is_clause || joins(Some(at_select + 1)))
}

/// Whether the tokens end with `INSERT INTO`, a table's name and perhaps its alias.
fn follows_insert_target(mut tokens: &[TokenWithSpan]) -> bool {
    while let [rest @ .., link, _] = tokens {
        if link.token != Token::Period && keyword(Some(link)) != Keyword::AS {
            return keyword(Some(link)) == Keyword::INTO && keyword(rest.last()) == Keyword::INSERT;
        }
        tokens = rest;
    }
    false
}

/// Whether a token is an unquoted type name, such as `inet`, that sqlparser does not accept before a string constant.
fn is_type_alone(token: Option<&TokenWithSpan>) -> bool {
    let Some(Token::Word(word)) = token.map(|t| &t.token) else { return false };
    let name = word.value.to_ascii_lowercase();
    word.quote_style.is_none()
        && ([
            "inet",
            "cidr",
            "macaddr",
            "macaddr8",
            "citext",
            "hstore",
            "ltree",
            "lquery",
            "ltxtquery",
            "money",
            "tsvector",
            "tsquery",
            "name",
            "oid",
            "tid",
        ]
        .contains(&name.as_str())
            || SqlType::parse_name(&name).is_some_and(|ty| ty.range_over().is_some()))
}

/// Whether the last of these tokens can end an expression, so that ISNULL may follow.
fn ends_value(before: &[TokenWithSpan]) -> bool {
    match before.last().map(|t| &t.token) {
        Some(Token::Word(word)) => word.quote_style.is_some() || !matches!(word.keyword, Keyword::AS | Keyword::SELECT),
        Some(Token::Number(..) | Token::SingleQuotedString(_) | Token::RParen | Token::RBracket | Token::Placeholder(_)) => true,
        _ => false,
    }
}

/// Applies the rewrites that depend on the kind of statement, such as SELECT INTO, ABORT, SET SCHEMA, MERGE and FETCH.
fn rewrite_by_statement_kind(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let Some(first) = tokens.first() else { return Ok(tokens) };
    let span = first.span;
    select_into::rewrite(&mut tokens);
    if matches!(keyword(tokens.first()), Keyword::BEGIN | Keyword::START | Keyword::SET) {
        deferrable(&mut tokens);
    }
    if keyword(tokens.first()) == Keyword::RESET && is_word(tokens.get(1), "TIME") && is_word(tokens.get(2), "ZONE") {
        tokens.splice(1..3, [word(span, "TIMEZONE")]);
    }
    if keyword(tokens.first()) == Keyword::INSERT {
        overriding::rewrite(&mut tokens);
    }
    if is_word(tokens.first(), "ABORT") {
        tokens[0] = word(span, "ROLLBACK");
    } else if keyword(tokens.first()) == Keyword::SET {
        named_settings(&mut tokens);
    } else if tokens.iter().any(|t| keyword(Some(t)) == Keyword::MERGE) {
        merge_actions::rewrite(&mut tokens);
    } else if keyword(tokens.first()) == Keyword::CREATE {
        create_table_as::rewrite(&mut tokens)?;
    } else if matches!(keyword(tokens.first()), Keyword::FETCH) && tokens.len() == 2 {
        // FETCH c
        tokens.splice(1..1, words(span, "NEXT FROM"));
    } else if keyword(tokens.first()) == Keyword::FETCH && !tokens.iter().any(|t| matches!(keyword(Some(t)), Keyword::FROM | Keyword::IN)) {
        // FETCH 5 c: FROM may be left out.
        let name = tokens.len() - 1;
        tokens.insert(name, word(span, "FROM"));
    }
    if keyword(tokens.first()) == Keyword::FETCH && matches!(keyword(tokens.get(1)), Keyword::FROM | Keyword::IN) {
        tokens.insert(1, word(span, "NEXT"));
    }
    if keyword(tokens.first()) == Keyword::FETCH
        && let Some(minus) = tokens.iter().position(|t| is(Some(t), &Token::Minus))
        && let Some(Token::Number(digits, long)) = tokens.get(minus + 1).map(|t| t.token.clone())
    {
        // FETCH ABSOLUTE -1: sqlparser accepts no sign here.
        tokens[minus].token = Token::Number(format!("-{digits}"), long);
        tokens.remove(minus + 1);
    }
    Ok(tokens)
}

/// Rewrites DEFERRABLE, which sqlparser lacks, as the isolation level SNAPSHOT, which PostgreSQL lacks. NOT DEFERRABLE becomes that level
/// twice.
///
/// In PostgreSQL a deferrable transaction waits for a snapshot with which it cannot fail. In Quire it does not need to wait.
fn deferrable(tokens: &mut Vec<TokenWithSpan>) {
    let is_transaction = !is_word(tokens.first(), "SET") || tokens.iter().any(|token| is_word(Some(token), "TRANSACTION"));
    let Some(at) = tokens.iter().position(|token| is_word(Some(token), "DEFERRABLE")).filter(|_| is_transaction) else { return };
    let from = at - usize::from(is_word(tokens.get(at.wrapping_sub(1)), "NOT"));
    let marks: Vec<_> = (from..=at).flat_map(|_| words(tokens[at].span, "ISOLATION LEVEL SNAPSHOT")).collect();
    tokens.splice(from..=at, marks);
}

/// Rewrites the SQL standard's `SET SCHEMA 's'` and `SET XML OPTION DOCUMENT` as assignments to `search_path` and `xmloption`.
fn named_settings(tokens: &mut Vec<TokenWithSpan>) {
    let name = 1 + usize::from(is_word(tokens.get(1), "LOCAL") || is_word(tokens.get(1), "SESSION"));
    let (count, setting) = match &tokens[name.min(tokens.len())..] {
        [schema, _] if is_word(Some(schema), "SCHEMA") => (1, "search_path TO"),
        [xml, option, _] if is_word(Some(xml), "XML") && is_word(Some(option), "OPTION") => (2, "xmloption TO"),
        _ => return,
    };
    tokens.splice(name..name + count, words(tokens[name].span, setting));
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn what_the_parser_lacks_is_respelled() {
        check("ABORT; TABLE t", "ROLLBACK; SELECT * FROM t");
        check("SET LOCAL SCHEMA 's'", "SET LOCAL search_path = 's'");
        check("SELECT 1 WHERE 1 IN (VALUES (1), (2))", "SELECT 1 WHERE 1 IN (VALUES (1), (2))");
        check("UPDATE t SET (a, b) = (VALUES (f(1, 2), 'x'))", "UPDATE t SET (a, b) = (VALUES (f(1, 2), 'x'))");
        check("SELECT 1 WHERE 1 = ANY (VALUES (1), (2))", "SELECT 1 WHERE 1 = ANY(VALUES (1), (2))");
        check("SELECT 1 UNION ALL (VALUES (1))", "SELECT 1 UNION ALL (VALUES (1))");
        check("SELECT EXISTS (SELECT), x ISNULL, 1 AS isnull", "SELECT EXISTS (SELECT 1), x IS NULL, 1 AS isnull");
        check("SELECT (a).*, (a[1]).*, t.*::t FROM t", "SELECT (a).\"quire:all\", (a[1]).\"quire:all\", t::t FROM t");
        check("SELECT x FROM t ORDER BY x USING >", "SELECT x FROM t ORDER BY x DESC");
        check("SELECT inet '::1' = host", "SELECT '::1'::inet = host");
        check("SELECT 'a'\n'b'", "SELECT 'ab'");
        check("FETCH c; FETCH 2 c; FETCH FROM c", "FETCH NEXT FROM c; FETCH 2 FROM c; FETCH NEXT FROM c");
        check("FETCH ABSOLUTE -1 FROM c; FETCH -2 c", "FETCH ABSOLUTE -1 FROM c; FETCH -2 FROM c");
    }
}
