//! Parses EXCLUDE constraints in CREATE TABLE and ALTER TABLE. They are read apart from sqlparser's tree, since each becomes an index.

use quire_error::SqlError;
use quire_types::Deferrable;
use sqlparser::ast::{CreateIndex, CreateTable, Ident, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::rewrite;
use crate::statements::alter_table::deferrable;
use crate::statements::reader::TokenReader;
use crate::words::{closing_parenthesis, created_table, is_word, split_at_commas, word};

/// A parsed EXCLUDE constraint.
#[derive(Clone, Debug)]
pub struct Exclusion {
    pub name: Option<Ident>,
    /// The constraint's method, keys and predicate in the form of a CREATE INDEX. The table name in it is a placeholder.
    pub index: CreateIndex,
    /// The operator after WITH, for each key of an EXCLUDE constraint.
    pub operators: Vec<String>,
    pub deferrable: Deferrable,
}

/// A CREATE TABLE statement that has EXCLUDE constraints.
#[derive(Clone, Debug)]
pub struct CreateTableWithExclusions {
    /// The CREATE TABLE statement without its EXCLUDE constraints.
    pub create: CreateTable,
    pub exclusions: Vec<Exclusion>,
}

/// Parses a CREATE TABLE that has EXCLUDE constraints. Returns `None` for other statements.
pub(crate) fn create_table(tokens: &[TokenWithSpan]) -> Result<Option<CreateTableWithExclusions>, SqlError> {
    let Some(table) = created_table(tokens) else { return Ok(None) };
    let open = tokens[table..].iter().position(|token| token.token == Token::LParen).map(|at| table + at);
    let Some((open, close)) = open.and_then(|open| Some((open, closing_parenthesis(tokens, open)?))) else { return Ok(None) };
    let (mut exclusions, mut others) = (vec![], vec![]);
    for element in split_at_commas(&tokens[open + 1..close]) {
        match constraint(&mut TokenReader { tokens: element, at: 0 })? {
            Some(exclusion) => exclusions.push(exclusion),
            None => others.push(element),
        }
    }
    if exclusions.is_empty() {
        return Ok(None);
    }
    let rest = others.join(&TokenWithSpan::wrap(Token::Comma));
    match rewrite::parsed([&tokens[..=open], &rest, &tokens[close..]].concat())? {
        Statement::CreateTable(create) => Ok(Some(CreateTableWithExclusions { create, exclusions })),
        _ => Err(SqlError::internal("a CREATE TABLE was read as something else")),
    }
}

/// Parses `ADD [CONSTRAINT name] EXCLUDE …` if it comes next. Otherwise consumes nothing.
pub(crate) fn added(reader: &mut TokenReader<'_>) -> Result<Option<Exclusion>, SqlError> {
    let before = reader.at;
    let found = if reader.word("ADD") { constraint(reader)? } else { None };
    if found.is_none() {
        reader.at = before;
    }
    Ok(found)
}

/// Parses the remaining tokens as an EXCLUDE constraint. Returns `None` if they are another kind of table element.
fn constraint(reader: &mut TokenReader<'_>) -> Result<Option<Exclusion>, SqlError> {
    let name = if reader.word("CONSTRAINT") { Some(reader.ident()?) } else { None };
    let is_one = is_word(reader.tokens.get(reader.at + 1), "USING") || is_sign(reader.tokens.get(reader.at + 1), &Token::LParen);
    if !is_one || !reader.word("EXCLUDE") {
        return Ok(None);
    }
    let (tokens, begin) = (reader.tokens, reader.at);
    if reader.word("USING") {
        reader.ident()?;
    }
    let (open, close) = match closing_parenthesis(tokens, reader.at) {
        Some(close) if is_sign(reader.next(), &Token::LParen) => (reader.at, close),
        _ => return reader.unexpected(),
    };
    let (mut keys, mut operators) = (vec![], vec![]);
    for element in split_at_commas(&tokens[open + 1..close]) {
        let Some(with) = element.iter().rposition(|token| is_word(Some(token), "WITH")) else {
            reader.at = close;
            return reader.unexpected();
        };
        keys.push(&element[..with]);
        operators.push(operator(&element[with + 1..])?);
    }
    let end = end_of_index(tokens, close + 1);
    let span = tokens[begin].span;
    let mut index = ["CREATE", "INDEX", "ON", "excluded"].map(|text| word(span, text)).to_vec();
    index.extend_from_slice(&tokens[begin..=open]);
    index.extend(keys.join(&TokenWithSpan::wrap(Token::Comma)));
    index.extend_from_slice(&tokens[close..end]);
    reader.at = end;
    let deferrable = deferrable(reader)?;
    match rewrite::parsed(index)? {
        Statement::CreateIndex(index) => Ok(Some(Exclusion { name, index, operators, deferrable })),
        _ => Err(SqlError::internal("a constraint was read as something else than an index")),
    }
}

/// Parses an operator of an EXCLUDE constraint, `&&` or `OPERATOR(pg_catalog.&&)`, and returns its symbol.
fn operator(tokens: &[TokenWithSpan]) -> Result<String, SqlError> {
    let mut reader = TokenReader { tokens, at: 0 };
    let is_wrapped = reader.word("OPERATOR") && reader.sign(&Token::LParen);
    while matches!(reader.next().map(|token| &token.token), Some(Token::Word(_))) {
        reader.at += 1;
        if !reader.sign(&Token::Period) {
            return reader.unexpected();
        }
    }
    let end = tokens.len() - usize::from(is_wrapped && is_sign(tokens.last(), &Token::RParen));
    let signs: String = tokens[reader.at.min(end)..end].iter().map(|token| token.token.to_string()).collect();
    match !signs.is_empty() && signs.chars().all(|c| "+-*/<>=~!@#%^&|`?".contains(c)) {
        true => Ok(signs),
        false => reader.unexpected(),
    }
}

fn is_sign(token: Option<&TokenWithSpan>, sign: &Token) -> bool {
    token.is_some_and(|token| token.token == *sign)
}

/// Returns the index at which a constraint's DEFERRABLE or INITIALLY clauses begin, or the number of tokens if it has none.
fn end_of_index(tokens: &[TokenWithSpan], from: usize) -> usize {
    let mut depth = 0;
    let begins = |token: &TokenWithSpan| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            _ => {}
        }
        depth == 0 && ["DEFERRABLE", "NOT", "INITIALLY"].iter().any(|text| is_word(Some(token), text))
    };
    tokens[from..].iter().position(begins).map_or(tokens.len(), |at| from + at)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::parse::split;
    use crate::statements::Command;

    #[test]
    fn each_part_finds_its_place() {
        let read = |sql: &str| match split(&Arc::<str>::from(sql).into()).map(|mut parsed| parsed.remove(0).command) {
            Ok(Command::Pg(statement)) => format!("{statement:?}"),
            Ok(Command::Sql(statement)) => statement.to_string(),
            Err(error) => error.into_fields().message,
        };
        let found = read(
            "CREATE TABLE r (a int, CONSTRAINT x EXCLUDE USING gist (a WITH =, (b + 1) gist_ops WITH OPERATOR(pg_catalog.&&)) \
             WHERE (NOT c) DEFERRABLE, b int)",
        );
        assert!(found.contains(r#"operators: ["=", "&&"]"#) && found.contains("InitiallyImmediate"), "{found}");
        assert!(read("ALTER TABLE r ADD EXCLUDE (a WITH =)").contains(r#"operators: ["="]"#));
        assert_eq!(read("CREATE TABLE r (exclude int, a int)"), "CREATE TABLE r (exclude INT, a INT)");
        assert_eq!(read("CREATE TABLE r (EXCLUDE (a))"), "syntax error at or near \")\"");
        assert_eq!(read("CREATE TABLE r (EXCLUDE (a WITH b))"), "syntax error at end of input");
    }
}
