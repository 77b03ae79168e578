//! Rewrites PostgreSQL syntax that sqlparser lacks into tokens that it accepts. Some syntax that it has is rewritten too, so that the
//! binder reads one form: the mark, which stored definitions contain.
//!
//! Tokens keep their positions in the text, so that errors still point at what the user wrote.

pub(crate) mod asof_joins;
pub(crate) mod collations;
mod conflict_target;
mod create_table_as;
mod current_of;
mod expressions;
mod first_results;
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
use sqlparser::ast::Statement;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::syntax_error;
use crate::parser::{parse_tree, to_the_end};
use crate::precedence::OperatorRule;
use crate::statements::storage_clauses;
use crate::tokens::string_constants::printable;
use crate::words::{is, is_word, keyword, word, words};
use crate::{clauses, depth_limit};

/// Rewrites the tokens of one statement into the form that sqlparser accepts.
pub(crate) fn rewrite_statement(statement: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let statement = insert::rewrite(foreign_keys::rewrite(storage_clauses::leave_out(statement)?)?);
    let statement = queries_and_expressions(statement);
    // A type stores no expression, and sqlparser accepts only plain string constants as the labels of an enum.
    let defines = matches!(keyword(statement.first()), Keyword::CREATE | Keyword::ALTER) && keyword(statement.get(1)) != Keyword::TYPE;
    let statement = rewrite_by_statement_kind(indexes::rewrite(identity::rewrite(statement)))?;
    let statement = first_results::rewrite(statement);
    Ok(if defines { printable(statement) } else { statement })
}

/// Rewrites the types, expressions and queries in a fragment of a statement into the form that sqlparser accepts.
pub(crate) fn rewrite_fragment(part: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    printable(first_results::rewrite(queries_and_expressions(part)))
}

fn queries_and_expressions(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let tokens = locking::rewrite(only::rewrite(table::rewrite(asof_joins::rewrite(tokens))));
    expressions::rewrite(subscripts::rewrite(queries::rewrite(tokens)))
}

/// Rewrites and parses a statement that is embedded in a statement that Quire parses itself, and checks its clauses.
pub(crate) fn parsed(statement: Vec<TokenWithSpan>) -> Result<Statement, SqlError> {
    parsed_as_written(rewrite_statement(statement)?)
}

/// Parses one statement that needs no rewrite, and checks its clauses.
pub(crate) fn parsed_as_written(tokens: Vec<TokenWithSpan>) -> Result<Statement, SqlError> {
    depth_limit::check(&tokens)?;
    let statement = parse_tree(tokens, OperatorRule::Postgres, &mut |parser| to_the_end(parser, |parser| parser.parse_statement()));
    let statement = statement.map_err(|error| syntax_error(&error))?;
    clauses::check(&statement)?;
    Ok(statement)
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
