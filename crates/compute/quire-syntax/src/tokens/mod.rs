//! Tokenizes a query string and splits it into statements.

pub(crate) mod array_types;
mod continued_strings;
pub mod long_names;
pub(crate) mod names;
mod numbers;
pub mod own_database;
pub(crate) mod schema_elements;
pub(crate) mod string_constants;
pub(crate) mod unicode_escapes;

use std::vec::IntoIter;

use quire_error::SqlError;
use quire_values::bit_digits;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer, Whitespace};

use crate::dialect::DIALECT;
use crate::errors::{AtSpan, parser_error};
use crate::parse::TextSource;
use crate::rewrite::rewrite_statement;
use crate::statements::{PgStatement, access_parser, routine_parser};
use crate::tokens::own_database::OwnDatabase;
use crate::tokens::string_constants::can_be_plain;
use crate::words::at;
use crate::{clauses, depth_limit, statements};

/// One statement, or a run of consecutive statements, of a query string.
pub(crate) enum StatementGroup {
    /// Rewritten tokens without white space, ready for sqlparser.
    Sql(Vec<TokenWithSpan>),
    /// A statement that Quire has parsed itself.
    Pg(PgStatement),
    /// CREATE SCHEMA, followed by the statements nested in it.
    Schema(Vec<StatementGroup>),
}

/// The statements of a query string, and the positions of its passwords.
pub(crate) struct StatementGroups {
    pub(crate) pieces: Vec<StatementGroup>,
    /// The positions of passwords in the text.
    pub(crate) passwords: Vec<Span>,
}

/// Tokenizes a query string, splits it into statements, and rewrites or parses each statement.
pub(crate) fn pieces(sql: &str, own: Option<&OwnDatabase>, from: TextSource) -> Result<StatementGroups, SqlError> {
    let tokens = array_types::rewrite(split_trailing_signs(join_strings(tokenize(sql)?)?));
    match own {
        Some(own) => rewrite(own.leave_out(tokens), from),
        None => rewrite(tokens, from),
    }
}

/// Tokenizes a part of a statement that was kept as text. The tokens have no white space.
pub(crate) fn fragment(sql: &str) -> Result<Vec<TokenWithSpan>, SqlError> {
    let mut tokens = tokenize(sql)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF));
    Ok(join_l1_distances(tokens))
}

/// Returns the tokens of a text, with its white space and before any rewrite.
pub fn tokenize(sql: &str) -> Result<Vec<TokenWithSpan>, SqlError> {
    let tokens = continued_strings::tokenize(sql).or_else(|error| match numbers::without_stray_underscores(sql) {
        Some(respelled) => continued_strings::tokenize(&respelled),
        None => Err(error),
    });
    let mut tokens = tokens.map_err(|error| parser_error(&error.into(), sql))?;
    tokens.iter_mut().try_for_each(numbers::to_decimal)?;
    unicode_escapes::decode(&mut tokens).map(|()| tokens)
}

fn rewrite(tokens: Vec<TokenWithSpan>, from: TextSource) -> Result<StatementGroups, SqlError> {
    let (mut pieces, mut passwords) = (vec![], vec![]);
    let mut rest = tokens.into_iter();
    while !rest.as_slice().is_empty() {
        let mut body = next_statement(&mut rest);
        let end = body.pop_if(|last| last.token == Token::SemiColon);
        names::rewrite(&mut body);
        depth_limit::check_before_rewrites(&mut body)?;
        let parts = schema_elements::parts(&body);
        parts.iter().try_for_each(|part| clauses::check_tokens(part))?;
        if from == TextSource::User {
            clauses::check_ordinality(&body)?;
        }
        if parts.len() > 1 {
            let part = |part: &[TokenWithSpan]| match statements::parse(part)? {
                Some(statement) => Ok(StatementGroup::Pg(statement)),
                None => rewrite_statement(part.to_vec()).map(StatementGroup::Sql),
            };
            pieces.push(StatementGroup::Schema(parts.into_iter().map(part).collect::<Result<_, SqlError>>()?));
        } else if let Some(statement) = statements::parse(&body)? {
            pieces.push(StatementGroup::Pg(statement));
            passwords.extend(access_parser::passwords(&body));
        } else {
            let mut tokens = rewrite_statement(body)?;
            tokens.extend(end);
            match pieces.last_mut() {
                Some(StatementGroup::Sql(before)) => before.append(&mut tokens),
                _ => pieces.push(StatementGroup::Sql(tokens)),
            }
        }
    }
    Ok(StatementGroups { pieces, passwords })
}

/// Takes the tokens of the next statement, with its semicolon. The last statement reuses the vector's allocation, since it may have
/// millions of tokens.
fn next_statement(rest: &mut IntoIter<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let tokens = rest.as_slice();
    let from = routine_parser::atomic_body(tokens).unwrap_or_default();
    match tokens[from..].iter().position(|t| t.token == Token::SemiColon).map(|at| from + at + 1) {
        Some(length) if length < tokens.len() => rest.take(length).collect(),
        _ => std::mem::take(rest).collect(),
    }
}

/// Removes white space, normalizes string constants, and joins the string constants on separate lines that are still apart: those with a
/// block comment between them, or with a prefix before the second. Adjacent constants on one line are an error.
fn join_strings(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let (mut kept, mut new_line, mut after_number) = (0, false, false);
    for next in 0..tokens.len() {
        let (before, after) = tokens.split_at_mut(next);
        let token = &mut after[0];
        let follows_number = std::mem::replace(&mut after_number, matches!(token.token, Token::Number(..)));
        if let Token::EscapedStringLiteral(text) = &mut token.token
            && can_be_plain(text)
        {
            token.token = Token::SingleQuotedString(std::mem::take(text));
        }
        match &mut token.token {
            Token::EOF => continue,
            // The tokenizer cuts the operators of `ltree` after their first character.
            Token::AtSign | Token::AtArrow | Token::ArrowAt | Token::Tilde => {
                if let Some(last) =
                    before[..kept].last_mut().filter(|last| last.token == Token::Question && last.span.end == token.span.start)
                {
                    (last.token, last.span.end) = (Token::CustomBinaryOperator(format!("?{}", token.token)), token.span.end);
                    continue;
                }
            }
            Token::Word(word) if follows_number && word.quote_style.is_none() => {
                let junk = format!("trailing junk after numeric literal at or near \"{}\"", word.value);
                return Err(SqlError::syntax(junk).at_span(token.span));
            }
            Token::Whitespace(space) => {
                new_line |= matches!(space, Whitespace::Newline | Whitespace::SingleLineComment { .. });
                continue;
            }
            Token::SingleQuotedString(more) => {
                if let Some(Token::SingleQuotedString(first) | Token::EscapedStringLiteral(first)) =
                    before[..kept].last_mut().map(|last| &mut last.token)
                {
                    if !std::mem::take(&mut new_line) {
                        return Err(SqlError::syntax(format!("syntax error at or near \"'{more}'\"")).at_span(token.span));
                    }
                    first.push_str(more);
                    continue;
                }
            }
            Token::NationalStringLiteral(text) => {
                token.token = Token::SingleQuotedString(std::mem::take(text));
            }
            // X'1F' is also a bit string.
            Token::HexStringLiteral(hex) => *token = bits(&format!("x{hex}"), token.span)?,
            Token::SingleQuotedByteStringLiteral(digits) => *token = bits(digits, token.span)?,
            _ => {}
        }
        new_line = false;
        tokens.swap(kept, next);
        kept += 1;
    }
    tokens.truncate(kept);
    Ok(join_l1_distances(tokens))
}

/// Joins the characters of each operator `<+>`, which the tokenizer cuts apart.
fn join_l1_distances(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_cut = |parts: &[TokenWithSpan]| {
        matches!(parts, [.., less, plus, greater]
            if matches!((&less.token, &plus.token, &greater.token), (Token::Lt, Token::Plus, Token::Gt))
                && (less.span.end, plus.span.end) == (plus.span.start, greater.span.start))
    };
    if !tokens.windows(3).any(is_cut) {
        return tokens;
    }
    let mut out = Vec::with_capacity(tokens.len());
    for token in tokens {
        out.push(token);
        if is_cut(&out) {
            let first = out.len() - 3;
            let span = out[first].span.union(&out[first + 2].span);
            out.truncate(first);
            out.push(at(span, Token::CustomBinaryOperator("<+>".into())));
        }
    }
    out
}

/// Splits trailing `+` and `-` signs off custom operators, as PostgreSQL's lexer does.
fn split_trailing_signs(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let parts = |token: &TokenWithSpan| match &token.token {
        Token::CustomBinaryOperator(operator) => split_signs_of_operator(operator),
        _ => None,
    };
    if tokens.iter().all(|token| parts(token).is_none()) {
        return tokens;
    }
    let mut out = Vec::with_capacity(tokens.len());
    for token in tokens {
        match parts(&token) {
            Some(parts) => out.extend(parts.into_iter().map(|part| at(token.span, part))),
            None => out.push(token),
        }
    }
    out
}

/// Splits an operator such as the `>-` of `a>-1` into the operator and its trailing signs. Returns `None` if there are none, or if the
/// operator has a character that the SQL standard's operators lack.
fn split_signs_of_operator(operator: &str) -> Option<Vec<Token>> {
    let (own, signs) = operator.split_at(operator.trim_end_matches(['+', '-']).len());
    if signs.is_empty() || own.is_empty() || operator.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?']) {
        return None;
    }
    let mut parts = Tokenizer::new(&DIALECT, own).tokenize().ok().filter(|_| !signs.contains("--"))?;
    parts.extend(signs.chars().map(|sign| if sign == '+' { Token::Plus } else { Token::Minus }));
    Some(parts)
}

fn bits(text: &str, span: Span) -> Result<TokenWithSpan, SqlError> {
    let digits = bit_digits(text).map_err(|error| SqlError::from(error).at_span(span))?;
    Ok(at(span, Token::SingleQuotedByteStringLiteral(digits)))
}

/// Returns, for tests, the rewritten tokens of the statements that sqlparser parses.
#[cfg(test)]
pub(crate) fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>, SqlError> {
    let pieces = pieces(sql, None, TextSource::User)?.pieces;
    let tokens = |piece| match piece {
        StatementGroup::Sql(tokens) => tokens,
        StatementGroup::Pg(_) | StatementGroup::Schema(_) => vec![],
    };
    Ok(pieces.into_iter().flat_map(tokens).collect())
}

/// Asserts, for tests, that a query string is rewritten and parsed into statements that print as `expected`.
#[cfg(test)]
pub(crate) fn check(sql: &str, expected: &str) {
    use sqlparser::parser::Parser;

    let tokens = tokens(sql).expect("it is well spelled");
    let mut parser = Parser::new(&DIALECT).with_tokens_with_locations(tokens);
    let statements = parser.parse_statements().expect(sql);
    assert_eq!(statements.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "), expected);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use sqlparser::ast::{BinaryOperator, Expr};
    use sqlparser::parser::Parser;

    use crate::dialect::DIALECT;

    #[test]
    fn distances_bind_tighter_than_comparisons() {
        for symbol in ["<->", "<#>", "<=>", "<+>", "<~>", "<%>", "<@>"] {
            let tokens = super::tokens(&format!("1 > a{symbol}b + c")).unwrap();
            let parsed = Parser::new(&DIALECT).with_tokens_with_locations(tokens).parse_expr().unwrap();
            let Expr::BinaryOp { op: BinaryOperator::Gt, right, .. } = parsed else { panic!("{symbol} is outermost") };
            assert!(matches!(*right, Expr::BinaryOp { ref op, .. } if op.to_string() == symbol), "{symbol}");
        }
    }

    #[test]
    fn strings_on_one_line_are_not_joined() {
        assert_eq!(super::tokens("SELECT 'a' 'b'").unwrap_err().code, quire_error::sqlstate::SYNTAX_ERROR);
    }
}
