//! Checks and removes the clauses that control how PostgreSQL stores a table, a column or a key. None has an effect in Quire.

use quire_error::{SqlError, sqlstate};
use quire_types::IndexMethod;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::marks::INCLUDED;
use crate::rewrite::{collations, table_constraints};
use crate::statements::reader::TokenReader;
use crate::storage_parameters;
use crate::storage_parameters::{Owner, REFRESH_EVERY};
use crate::words::{at, closing_parenthesis, is, is_word, split_at_commas};

pub(crate) const STORAGE_TYPES: &[&str] = &["plain", "external", "extended", "main"];
pub(crate) const COMPRESSION_METHODS: &[&str] = &["pglz", "lz4"];

/// Checks and removes the physical storage clauses of CREATE TABLE, CREATE MATERIALIZED VIEW and ALTER TABLE.
pub(crate) fn leave_out(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    const KINDS: [&str; 5] = ["TEMP", "TEMPORARY", "UNLOGGED", "LOCAL", "GLOBAL"];
    let mut reader = TokenReader { tokens: &tokens, at: 0 };
    if reader.words(&["ALTER", "TABLE"]) {
        reader.words(&["IF", "EXISTS"]);
        reader.word("ONLY");
        // sqlparser reports an invalid name.
        let Ok(_) = reader.name() else { return Ok(tokens) };
        let head = &tokens[..reader.at];
        reader.sign(&Token::Mul);
        return Ok([head, &of_elements(&tokens[reader.at..])?].concat());
    }
    if !reader.word("CREATE") {
        return Ok(tokens);
    }
    reader.words(&["OR", "REPLACE"]);
    while KINDS.iter().any(|kind| reader.word(kind)) {}
    let is_view = reader.words(&["MATERIALIZED", "VIEW"]);
    if !is_view && !reader.word("TABLE") {
        return Ok(tokens);
    }
    reader.words(&["IF", "NOT", "EXISTS"]);
    if reader.name().is_err() || reader.words(&["PARTITION", "OF"]) && reader.name().is_err() {
        return Ok(tokens);
    }
    if reader.is("OF") {
        return Err(SqlError::unsupported("CREATE TABLE … OF a type"));
    }
    let mut kept = tokens[..reader.at].to_vec();
    if let Some([open, elements @ .., close]) = parentheses(&mut reader) {
        kept.extend(std::iter::once(open.clone()).chain(of_elements(elements)?).chain([close.clone()]));
    }
    of_table(&mut reader, &mut kept, is_view)?;
    Ok(kept)
}

/// Consumes and returns a parenthesized group, including its parentheses, if one comes next.
fn parentheses<'t>(reader: &mut TokenReader<'t>) -> Option<&'t [TokenWithSpan]> {
    let close = is(reader.next(), &Token::LParen).then(|| closing_parenthesis(reader.tokens, reader.at))??;
    Some(&reader.tokens[std::mem::replace(&mut reader.at, close + 1)..=close])
}

/// Copies the next token to `kept`, or the whole parenthesized group that the token opens.
fn keep(reader: &mut TokenReader<'_>, kept: &mut Vec<TokenWithSpan>) {
    match parentheses(reader) {
        Some(within) => kept.extend_from_slice(within),
        None => {
            kept.extend(reader.next().cloned());
            reader.at += 1;
        }
    }
}

/// Consumes `word` and the parenthesized group after it, if both come next, and returns the group.
fn with_list<'t>(reader: &mut TokenReader<'t>, word: &str) -> Option<&'t [TokenWithSpan]> {
    let mut ahead = TokenReader { tokens: reader.tokens, at: reader.at };
    let list = ahead.word(word).then(|| parentheses(&mut ahead))??;
    reader.at = ahead.at;
    Some(list)
}

/// Consumes and checks the storage parameters of `WITH (…)` if that clause comes next, and returns whether it did.
fn with_parameters(reader: &mut TokenReader<'_>, owner: Owner) -> Result<bool, SqlError> {
    let Some(tokens) = with_list(reader, "WITH") else { return Ok(false) };
    storage_parameters::check(owner, &parameters(&mut TokenReader { tokens, at: 0 })?).map(|()| true)
}

/// Parses storage parameters such as `(fillfactor = 70, toast.autovacuum_enabled)`. A parameter without a value is `true`.
pub(crate) fn parameters(reader: &mut TokenReader<'_>) -> Result<Vec<(String, String)>, SqlError> {
    reader.in_parentheses(|reader| {
        let mut name = fold(&reader.ident()?);
        if reader.sign(&Token::Period) {
            name = format!("{name}.{}", fold(&reader.ident()?));
        }
        Ok((name, if reader.sign(&Token::Eq) { option_value(reader)? } else { "true".into() }))
    })
}

/// Parses the value of an option: a signed number, a word or a string.
pub(crate) fn option_value(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    let is_negative = !reader.sign(&Token::Plus) && reader.sign(&Token::Minus);
    match reader.next().map(|token| &token.token) {
        Some(Token::Number(digits, _)) => {
            let number = format!("{}{digits}", if is_negative { "-" } else { "" });
            reader.at += 1;
            Ok(number)
        }
        _ if is_negative => reader.unexpected(),
        Some(Token::Word(_)) => Ok(fold(&reader.ident()?)),
        _ => reader.string(),
    }
}

/// Parses and checks the value after SET STATISTICS.
pub(crate) fn statistics_target(reader: &mut TokenReader<'_>) -> Result<(), SqlError> {
    if reader.word("DEFAULT") {
        return Ok(());
    }
    let begin = reader.at;
    match option_value(reader)?.parse::<i32>() {
        Ok(-1..) => Ok(()),
        Ok(target) => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("statistics target {target} is too low"))),
        Err(_) => TokenReader { tokens: reader.tokens, at: begin }.unexpected(),
    }
}

/// Parses the value of SET STORAGE or SET COMPRESSION, which must be DEFAULT or among `choices`. `what` names the value in the error.
pub(crate) fn choice(reader: &mut TokenReader<'_>, choices: &[&str], what: &str) -> Result<(), SqlError> {
    match fold(&reader.ident()?) {
        chosen if chosen == "default" || choices.contains(&chosen.to_lowercase().as_str()) => Ok(()),
        chosen => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid {what} \"{chosen}\""))),
    }
}

/// Checks the parenthesized options of a materialized view. Returns a WITH clause with `refresh_every` alone, if that is among them.
fn refresh_option(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>, SqlError> {
    let given = parameters(&mut TokenReader { tokens, at: 0 })?;
    let (own, others): (Vec<_>, Vec<_>) = given.into_iter().partition(|(name, _)| name == REFRESH_EVERY);
    storage_parameters::check(Owner::Table, &others)?;
    let value = match own.as_slice() {
        [] => return Ok(vec![]),
        [(_, value)] => Token::SingleQuotedString(value.clone()),
        _ => return Err(storage_parameters::given_twice(REFRESH_EVERY)),
    };
    let clause = [Token::make_keyword("WITH"), Token::LParen, Token::make_word(REFRESH_EVERY, None), Token::Eq, value, Token::RParen];
    Ok(clause.into_iter().map(TokenWithSpan::wrap).collect())
}

/// Copies the clauses after a table's column list to `kept`, checking and dropping the storage clauses.
fn of_table(reader: &mut TokenReader<'_>, kept: &mut Vec<TokenWithSpan>, is_view: bool) -> Result<(), SqlError> {
    while reader.next().is_some() && !reader.is("AS") {
        if is_view && let Some(tokens) = with_list(reader, "WITH") {
            kept.extend(refresh_option(tokens)?);
            continue;
        }
        // FOR VALUES WITH (MODULUS 2, REMAINDER 0)
        let has_parameters = !is_word(kept.last(), "VALUES") && with_parameters(reader, Owner::Table)?;
        if has_parameters || reader.words(&["WITHOUT", "OIDS"]) {
            continue;
        }
        if reader.word("USING") {
            access_method(reader)?;
        } else if reader.word("TABLESPACE") {
            tablespace(reader)?;
        } else {
            keep(reader, kept);
        }
    }
    kept.extend_from_slice(&reader.tokens[reader.at..]);
    Ok(())
}

/// Removes the storage clauses from a list of columns and constraints, or of ALTER TABLE actions.
fn of_elements(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>, SqlError> {
    let elements = split_at_commas(tokens).into_iter().map(of_element).collect::<Result<Vec<_>, _>>()?;
    let mut kept = Vec::with_capacity(tokens.len());
    let mut read = 0;
    for (element, written) in elements.into_iter().zip(split_at_commas(tokens)) {
        read += written.len() + 1;
        // Commas keep their places, for errors.
        kept.extend(element.into_iter().chain(tokens.get(read - 1).cloned()));
    }
    Ok(kept)
}

fn of_element(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>, SqlError> {
    const OF_VALUES: [(&str, &[&str]); 2] = [("COMPRESSION", COMPRESSION_METHODS), ("STORAGE", STORAGE_TYPES)];
    const OPTIONS: [&str; 5] = ["ALTER", "CONSTRAINT", "COLLATE", "DEFAULT", "REFERENCES"];
    let mut reader = TokenReader { tokens, at: 0 };
    let changes_type = reader.is("ALTER") && tokens.iter().take(6).any(|token| is_word(Some(token), "TYPE"));
    let (mut kept, mut is_key) = (Vec::with_capacity(tokens.len()), false);
    let mut has_option = false;
    let mut has_using = false;
    while reader.next().is_some() {
        is_key |= reader.is("UNIQUE") || reader.is("PRIMARY");
        let has_type = kept.len() > 1 && !is_word(kept.last(), "SET") && !is_word(kept.last(), "COLUMN");
        if has_type && OF_VALUES.iter().any(|(word, choices)| choices.iter().any(|choice| reader.words(&[word, choice]))) {
            continue;
        }
        if is_word(tokens.get(reader.at + 1), "DEFAULT")
            && OF_VALUES.iter().any(|(word, _)| reader.is(word))
            && !has_option
            && follows_type(&kept)
        {
            reader.at += 2;
            continue;
        }
        if is_key && with_parameters(&mut reader, Owner::Index(IndexMethod::Btree))? {
            continue;
        }
        if reader.words(&["USING", "INDEX", "TABLESPACE"]) {
            tablespace(&mut reader)?;
        } else if changes_type && reader.is("COLLATE") && !has_using {
            kept.extend(collations::rewrite_type_collation(&mut reader)?);
        } else if is_key
            && is(kept.last(), &Token::RParen)
            && let Some(columns) = with_list(&mut reader, "INCLUDE")
        {
            let (span, end) = (columns[0].span, kept.len() - 1);
            let mark = [at(span, Token::Comma), at(span, Token::make_word(INCLUDED, Some('"')))];
            kept.splice(end..end, mark.into_iter().chain(columns.iter().cloned()));
        } else {
            has_option |= OPTIONS.iter().any(|word| reader.is(word));
            has_using |= reader.is("USING");
            keep(&mut reader, &mut kept);
        }
    }
    table_constraints::rewrite(kept)
}

/// Whether the tokens are a column's name and type, and nothing else. Elsewhere, `storage DEFAULT` is a name before a column's default.
fn follows_type(tokens: &[TokenWithSpan]) -> bool {
    let mut reader = TokenReader { tokens, at: 0 };
    if reader.word("ADD") {
        reader.word("COLUMN");
        reader.words(&["IF", "NOT", "EXISTS"]);
    }
    tokens.len() > reader.at + 1 && !is(tokens.last(), &Token::Period)
}

/// Parses the name of a tablespace, and fails unless it is `pg_default`, the only tablespace.
pub(crate) fn tablespace(reader: &mut TokenReader<'_>) -> Result<(), SqlError> {
    match fold(&reader.ident()?).as_str() {
        "pg_default" => Ok(()),
        other => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace \"{other}\" does not exist"))),
    }
}

/// Parses the name of a table's access method, and fails unless it is `heap`.
pub(crate) fn access_method(reader: &mut TokenReader<'_>) -> Result<(), SqlError> {
    match fold(&reader.ident()?).as_str() {
        "heap" => Ok(()),
        other => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("access method \"{other}\" does not exist"))),
    }
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn what_is_left_is_the_definition() {
        check(
            "CREATE TABLE t (a text COMPRESSION lz4 UNIQUE WITH (fillfactor = 70), storage main) USING heap WITH (toast.vacuum_truncate = on, autovacuum_enabled)",
            "CREATE TABLE t (a TEXT UNIQUE, storage main)",
        );
        check("CREATE TABLE t (a int) WITHOUT OIDS TABLESPACE pg_default", "CREATE TABLE t (a INT)");
        check(
            "ALTER TABLE t * ALTER a TYPE text COLLATE \"C\" USING a",
            "ALTER TABLE t ALTER COLUMN a TYPE TEXT USING (\"quire:retyped\" COLLATE \"C\", a)",
        );
        check("ALTER TABLE t ADD UNIQUE (a) INCLUDE (b, c)", "ALTER TABLE t ADD UNIQUE (a, \"quire:included\"(b, c))");
    }
}
