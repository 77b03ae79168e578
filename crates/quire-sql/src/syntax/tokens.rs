//! A query string as tokens, statement by statement.

use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer, TokenizerError, Whitespace};

use crate::SqlError;
use crate::syntax::dialect::PgDialect;
use crate::syntax::own_database::OwnDatabase;
use crate::syntax::pg_statement::{self, PgStatement};
use crate::syntax::respelled::respelled;
use crate::syntax::words::at;
use crate::syntax::{access_parser, routine_parser, schema_elements, unicode_escapes};
use crate::values::bit_digits;

/// Statements of a query string that follow each other.
pub(crate) enum Piece {
    /// For the parser: tokens without white space, in its spelling.
    Sql(Vec<TokenWithSpan>),
    /// One that it does not know.
    Pg(PgStatement),
    /// CREATE SCHEMA, and the statements in it.
    Schema(Vec<Piece>),
}

/// What a query string says.
pub(crate) struct Pieces {
    pub(crate) pieces: Vec<Piece>,
    /// Where in the text passwords stand.
    pub(crate) passwords: Vec<Span>,
}

/// The statements of a query string.
pub(crate) fn pieces(sql: &str, own: Option<&OwnDatabase>) -> Result<Result<Pieces, SqlError>, TokenizerError> {
    let mut tokens = Tokenizer::new(&PgDialect, sql).tokenize_with_location()?;
    Ok(unicode_escapes::decode(&mut tokens).and_then(|()| join_strings(tokens)).and_then(|tokens| match own {
        Some(own) => rewrite(own.leave_out(tokens)),
        None => rewrite(tokens),
    }))
}

fn rewrite(tokens: Vec<TokenWithSpan>) -> Result<Pieces, SqlError> {
    let (mut pieces, mut passwords) = (vec![], vec![]);
    let mut out = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while !rest.is_empty() {
        let end = routine_parser::atomic_body(rest).unwrap_or_default();
        let end = rest[end..].iter().position(|t| t.token == Token::SemiColon).map_or(rest.len(), |at| end + at + 1);
        let (statement, others) = rest.split_at(end);
        rest = others;
        let (body, end) = match statement.split_last() {
            Some((last, body)) if last.token == Token::SemiColon => (body, Some(last.clone())),
            _ => (statement, None),
        };
        let parts = schema_elements::parts(body);
        if parts.len() > 1 {
            if !out.is_empty() {
                pieces.push(Piece::Sql(std::mem::take(&mut out)));
            }
            let part = |part: &[TokenWithSpan]| match pg_statement::parse(part)? {
                Some(statement) => Ok(Piece::Pg(statement)),
                None => respelled(part.to_vec()).map(Piece::Sql),
            };
            pieces.push(Piece::Schema(parts.into_iter().map(part).collect::<Result<_, SqlError>>()?));
            continue;
        }
        if let Some(statement) = pg_statement::parse(body)? {
            if !out.is_empty() {
                pieces.push(Piece::Sql(std::mem::take(&mut out)));
            }
            pieces.push(Piece::Pg(statement));
            passwords.extend(access_parser::passwords(body));
            continue;
        }
        out.extend(respelled(body.to_vec())?);
        out.extend(end);
    }
    if !out.is_empty() {
        pieces.push(Piece::Sql(out));
    }
    Ok(Pieces { pieces, passwords })
}

/// String constants that only white space with a line break separates are one; on one line they are an error.
fn join_strings(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let (mut new_line, mut after_number) = (false, false);
    for token in tokens {
        let follows_number = std::mem::replace(&mut after_number, matches!(token.token, Token::Number(..)));
        match &token.token {
            Token::EOF => continue,
            Token::Word(word) if follows_number && word.quote_style.is_none() => {
                let junk = format!("trailing junk after numeric literal at or near \"{}\"", word.value);
                return Err(SqlError::syntax(junk).at_span(token.span));
            }
            Token::Whitespace(space) => {
                new_line |= matches!(space, Whitespace::Newline | Whitespace::SingleLineComment { .. });
                continue;
            }
            Token::SingleQuotedString(next) => {
                if let Some(TokenWithSpan { token: Token::SingleQuotedString(first) | Token::EscapedStringLiteral(first), .. }) =
                    out.last_mut()
                {
                    if !new_line {
                        return Err(SqlError::syntax(format!("syntax error at or near \"'{next}'\"")).at_span(token.span));
                    }
                    first.push_str(next);
                    new_line = false;
                    continue;
                }
            }
            Token::CustomBinaryOperator(operator) if let Some(parts) = with_signs_apart(operator) => {
                out.extend(parts.into_iter().map(|part| at(token.span, part)));
                new_line = false;
                continue;
            }
            _ => {}
        }
        new_line = false;
        out.push(match token.token {
            Token::UnicodeStringLiteral(text) | Token::NationalStringLiteral(text) => {
                TokenWithSpan { token: Token::SingleQuotedString(text), span: token.span }
            }
            // X'1F' are bits, too.
            Token::HexStringLiteral(hex) => bits(&format!("x{hex}"), token.span)?,
            Token::SingleQuotedByteStringLiteral(digits) => bits(&digits, token.span)?,
            _ => token,
        });
    }
    Ok(out)
}

/// `a>-1`: signs at the end of an operator belong to what follows, unless it has a character that the standard's operators lack.
fn with_signs_apart(operator: &str) -> Option<Vec<Token>> {
    let (own, signs) = operator.split_at(operator.trim_end_matches(['+', '-']).len());
    if signs.is_empty() || own.is_empty() || operator.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?']) {
        return None;
    }
    let mut parts = Tokenizer::new(&PgDialect, own).tokenize().ok().filter(|_| !signs.contains("--"))?;
    parts.extend(signs.chars().map(|sign| if sign == '+' { Token::Plus } else { Token::Minus }));
    Some(parts)
}

fn bits(text: &str, span: Span) -> Result<TokenWithSpan, SqlError> {
    let digits = bit_digits(text).map_err(|error| SqlError::from(error).at_span(span))?;
    Ok(at(span, Token::SingleQuotedByteStringLiteral(digits)))
}

/// For tests: the tokens of a query string that the parser knows.
#[cfg(test)]
pub(crate) fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>, SqlError> {
    let pieces = pieces(sql, None).expect("it has tokens")?.pieces;
    let tokens = |piece| match piece {
        Piece::Sql(tokens) => tokens,
        Piece::Pg(_) | Piece::Schema(_) => vec![],
    };
    Ok(pieces.into_iter().flat_map(tokens).collect())
}

/// For tests: what the parser makes of a query string's tokens.
#[cfg(test)]
pub(crate) fn check(sql: &str, expected: &str) {
    use datafusion::sql::sqlparser::parser::Parser;

    let tokens = tokens(sql).expect("it is well spelled");
    let mut parser = Parser::new(&PgDialect).with_tokens_with_locations(tokens);
    let statements = parser.parse_statements().expect(sql);
    assert_eq!(statements.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "), expected);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    #[test]
    fn strings_on_one_line_are_not_joined() {
        assert_eq!(super::tokens("SELECT 'a' 'b'").unwrap_err().code, "42601");
    }
}
