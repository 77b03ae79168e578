//! Parses COPY, in both its current syntax and that of older PostgreSQL versions.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::{Expr, Ident, ObjectName, Statement};
use sqlparser::tokenizer::{Location, Token, Word};

use crate::errors::AtSpan;
use crate::identifiers::{fold, object_name, split};
use crate::rewrite;
use crate::statements::reader::{TokenReader, text};
use crate::words::closing_parenthesis;

const SKIP_LOADED: &str = "skip_loaded";

#[derive(Clone, Debug)]
pub struct CopyStatement {
    pub what: CopySubject,
    /// Whether the statement is COPY FROM, as opposed to COPY TO.
    pub is_from: bool,
    pub channel: CopyChannel,
    pub options: Vec<CopyOption>,
    /// The WHERE condition of COPY FROM.
    pub condition: Option<Expr>,
}

/// Where the data of a COPY comes from or goes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyChannel {
    /// STDIN or STDOUT.
    Client,
    /// Files of the lake, by their address.
    Files(String),
    Program,
}

/// The table in which the option SKIP_LOADED records the loaded files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedFilesName {
    pub schema: Option<String>,
    /// `None` if the option names no table.
    pub table: Option<String>,
}

#[derive(Clone, Debug)]
pub enum CopySubject {
    /// The table of a COPY statement, and its listed columns. An empty list means all columns.
    Table { name: ObjectName, columns: Vec<Ident> },
    /// A statement whose result rows are copied.
    Query(Box<Statement>),
}

#[derive(Clone, Debug)]
pub struct CopyOption {
    /// The COPY option's name in the parenthesized syntax, in lower case.
    pub name: String,
    pub value: CopyValue,
    pub place: Location,
}

impl CopyOption {
    pub fn text(&self) -> Result<String, SqlError> {
        match &self.value {
            CopyValue::Text(text) => Ok(text.clone()),
            _ => Err(SqlError::syntax(format!("{} requires a parameter", self.name))),
        }
    }

    pub fn character(&self) -> Result<char, SqlError> {
        let text = self.text()?;
        let mut characters = text.chars();
        match (characters.next(), characters.next()) {
            (Some(character), None) => Ok(character),
            _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("COPY {} must be a single one-byte character", self.name))),
        }
    }

    pub fn boolean(&self) -> Result<bool, SqlError> {
        let value = match &self.value {
            CopyValue::Nothing => Some(true),
            CopyValue::Text(text) => match text.to_lowercase().as_str() {
                "true" | "on" | "1" => Some(true),
                "false" | "off" | "0" => Some(false),
                _ => None,
            },
            CopyValue::All | CopyValue::List(_) | CopyValue::Name(_) => None,
        };
        value.ok_or_else(|| SqlError::syntax(format!("{} requires a Boolean value", self.name)))
    }

    /// Returns the option's value as an integer above zero.
    pub fn positive(&self) -> Result<u64, SqlError> {
        let CopyValue::Text(text) = &self.value else { return Err(SqlError::syntax(format!("{} requires a numeric value", self.name))) };
        let invalid = || SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type bigint: \"{text}\""));
        let number: i64 = text.trim().parse().map_err(|_| invalid())?;
        u64::try_from(number).ok().filter(|number| *number > 0).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{} ({number}) must be greater than zero", self.name.to_uppercase()))
        })
    }

    /// Returns the choice that the option's value names.
    pub fn one_of<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, SqlError> {
        let text = self.text()?;
        choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&text)).map(|(_, choice)| *choice).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("COPY {} \"{text}\" not recognized", self.name.to_uppercase()))
                .or_at_place(self.place.line, self.place.column)
        })
    }

    /// Returns the option's value as a list of column names. The name `*` stands for all columns.
    pub fn columns(&self) -> Result<Vec<String>, SqlError> {
        match &self.value {
            CopyValue::List(columns) => Ok(columns.clone()),
            CopyValue::All => Ok(vec!["*".into()]),
            _ => Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("argument to option \"{}\" must be a list of column names", self.name),
            )),
        }
    }
}

/// The value of a COPY option.
#[derive(Clone, Debug, PartialEq)]
pub enum CopyValue {
    Nothing,
    /// A COPY option's value that is a word, a string or a number.
    Text(String),
    /// The value `*`, for all columns.
    All,
    List(Vec<String>),
    /// The table that SKIP_LOADED names.
    Name(ObjectName),
}

impl CopyStatement {
    /// Whether the statement is COPY FROM STDIN, whose rows come from the client.
    pub fn is_in(&self) -> bool {
        self.is_from && self.channel == CopyChannel::Client
    }

    /// Returns the address of the files that the statement reads or writes.
    pub fn address(&self) -> Option<&str> {
        if let CopyChannel::Files(address) = &self.channel { Some(address) } else { None }
    }

    /// Returns the table of the option SKIP_LOADED, or `None` if the option is absent or off.
    pub fn skip_loaded(&self) -> Result<Option<LoadedFilesName>, SqlError> {
        let Some(option) = self.options.iter().find(|option| option.name == SKIP_LOADED) else { return Ok(None) };
        let (schema, table) = match (&option.value, option.boolean()) {
            (_, Ok(is_on)) => return Ok(is_on.then_some(LoadedFilesName { schema: None, table: None })),
            (CopyValue::Name(name), _) => split(name)?,
            (CopyValue::Text(text), _) => split(&object_name(text)?)?,
            _ => return Err(SqlError::syntax("skip_loaded requires a Boolean value or the name of a table")),
        };
        Ok(Some(LoadedFilesName { schema, table: Some(table) }))
    }
}

/// Parses the rest of a COPY statement after its keyword.
pub(crate) fn parse(reader: &mut TokenReader<'_>) -> Result<CopyStatement, SqlError> {
    let mut options = vec![];
    older_option(reader, &["BINARY"], "format", |_| Ok(CopyValue::Text("binary".into())), &mut options)?;
    let what =
        match closing_parenthesis(reader.tokens, reader.at).filter(|_| reader.next().is_some_and(|token| token.token == Token::LParen)) {
            Some(end) => {
                let query = rewrite::parsed(reader.tokens[reader.at + 1..end].to_vec())?;
                reader.at = end + 1;
                CopySubject::Query(Box::new(query))
            }
            None => {
                let name = reader.name()?;
                let has_columns = reader.next().is_some_and(|token| token.token == Token::LParen);
                CopySubject::Table { name, columns: if has_columns { reader.in_parentheses(TokenReader::ident)? } else { vec![] } }
            }
        };
    let is_from = reader.word("FROM");
    if !is_from {
        reader.expect(&["TO"])?;
    }
    if is_from && matches!(what, CopySubject::Query(_)) {
        reader.at -= 1;
        return reader.unexpected();
    }
    let channel = if reader.word("PROGRAM") {
        reader.string()?;
        CopyChannel::Program
    } else if reader.word("STDIN") || reader.word("STDOUT") {
        CopyChannel::Client
    } else {
        CopyChannel::Files(reader.string()?)
    };
    reader.word("USING");
    older_option(reader, &["DELIMITERS"], "delimiter", older_text, &mut options)?;
    reader.word("WITH");
    match reader.next().is_some_and(|token| token.token == Token::LParen) {
        true => options.extend(reader.in_parentheses(option)?),
        false => older_options(reader, &mut options)?,
    }
    let condition = match reader.next().map(|token| token.span) {
        Some(span) if reader.word("WHERE") => {
            if !is_from {
                return Err(SqlError::syntax("WHERE clause not allowed with COPY TO").at_span(span));
            }
            Some(reader.expression()?)
        }
        _ => None,
    };
    Ok(CopyStatement { what, is_from, channel, options, condition })
}

/// Parses one entry of a COPY option list such as `(FORMAT csv, HEADER)`.
fn option(reader: &mut TokenReader<'_>) -> Result<CopyOption, SqlError> {
    let place = reader.next().map_or(Location::empty(), |token| token.span.start);
    let name = fold(&reader.ident()?).to_lowercase();
    let is_negative = reader.sign(&Token::Minus);
    let value = match reader.next().map(|token| &token.token) {
        Some(Token::Number(digits, _)) => {
            let number = if is_negative { format!("-{digits}") } else { digits.clone() };
            reader.at += 1;
            CopyValue::Text(number)
        }
        _ if is_negative => return reader.unexpected(),
        None | Some(Token::Comma | Token::RParen) => CopyValue::Nothing,
        Some(Token::Mul) => {
            reader.at += 1;
            CopyValue::All
        }
        Some(Token::LParen) => CopyValue::List(reader.in_parentheses(TokenReader::ident)?.iter().map(fold).collect()),
        Some(token) if text(token).is_some() => CopyValue::Text(reader.string()?),
        Some(Token::Word(word)) if name == SKIP_LOADED && !is_boolean(word) => CopyValue::Name(reader.name()?),
        Some(_) => CopyValue::Text(fold(&reader.ident()?)),
    };
    Ok(CopyOption { name, value, place })
}

fn is_boolean(word: &Word) -> bool {
    word.quote_style.is_none() && ["true", "false", "on", "off"].iter().any(|known| word.value.eq_ignore_ascii_case(known))
}

type Value = fn(&mut TokenReader<'_>) -> Result<CopyValue, SqlError>;

/// Parses COPY options in the old syntax without parentheses, such as `DELIMITER AS ';' CSV HEADER FORCE QUOTE a, b`.
fn older_options(reader: &mut TokenReader<'_>, options: &mut Vec<CopyOption>) -> Result<(), SqlError> {
    const KNOWN: [(&[&str], &str, Value); 12] = [
        (&["BINARY"], "format", |_| Ok(CopyValue::Text("binary".into()))),
        (&["CSV"], "format", |_| Ok(CopyValue::Text("csv".into()))),
        (&["FREEZE"], "freeze", |_| Ok(CopyValue::Nothing)),
        (&["HEADER"], "header", |_| Ok(CopyValue::Nothing)),
        (&["DELIMITER"], "delimiter", older_text),
        (&["NULL"], "null", older_text),
        (&["QUOTE"], "quote", older_text),
        (&["ESCAPE"], "escape", older_text),
        (&["ENCODING"], "encoding", |reader| reader.string().map(CopyValue::Text)),
        (&["FORCE", "QUOTE"], "force_quote", older_columns),
        (&["FORCE", "NOT", "NULL"], "force_not_null", older_columns),
        (&["FORCE", "NULL"], "force_null", older_columns),
    ];
    loop {
        let count = options.len();
        for (words, name, value) in KNOWN {
            older_option(reader, words, name, value, options)?;
        }
        if options.len() == count {
            return Ok(());
        }
    }
}

fn older_option(
    reader: &mut TokenReader<'_>,
    words: &[&str],
    name: &str,
    value: impl Fn(&mut TokenReader<'_>) -> Result<CopyValue, SqlError>,
    options: &mut Vec<CopyOption>,
) -> Result<(), SqlError> {
    let place = reader.next().map_or(Location::empty(), |token| token.span.start);
    if reader.words(words) {
        options.push(CopyOption { name: name.into(), value: value(reader)?, place });
    }
    Ok(())
}

fn older_text(reader: &mut TokenReader<'_>) -> Result<CopyValue, SqlError> {
    reader.word("AS");
    reader.string().map(CopyValue::Text)
}

fn older_columns(reader: &mut TokenReader<'_>) -> Result<CopyValue, SqlError> {
    match reader.sign(&Token::Mul) {
        true => Ok(CopyValue::All),
        false => Ok(CopyValue::List(reader.list(TokenReader::ident)?.iter().map(fold).collect())),
    }
}

#[cfg(test)]
mod tests {
    use super::{CopyStatement, CopyValue, parse};
    use crate::statements::reader::TokenReader;
    use crate::words::tokens;

    fn read(sql: &str) -> Result<CopyStatement, String> {
        let tokens = tokens(sql);
        let mut reader = TokenReader { tokens: &tokens, at: 1 };
        parse(&mut reader).and_then(|copy| reader.end().map(|()| copy)).map_err(|error| error.into_fields().message)
    }

    fn options(sql: &str) -> Vec<(String, CopyValue)> {
        read(sql).expect(sql).options.into_iter().map(|option| (option.name, option.value)).collect()
    }

    #[test]
    fn both_forms_say_the_same() {
        let text = |text: &str| CopyValue::Text(text.into());
        let today = "COPY t (a, b) FROM STDIN WITH (FORMAT csv, DELIMITER ';', HEADER, force_not_null (a, b))";
        let older = "COPY t (a, b) FROM STDIN CSV DELIMITER AS ';' HEADER FORCE NOT NULL a, b";
        assert_eq!(options(today), options(older));
        assert_eq!(options("COPY BINARY t TO STDOUT"), [("format".to_string(), text("binary"))]);
        assert_eq!(options("COPY t TO STDOUT USING DELIMITERS '|' NULL ''"), [("delimiter".into(), text("|")), ("null".into(), text(""))]);
        assert_eq!(options("COPY t TO STDOUT (FORCE_QUOTE *, HEADER Match)")[0].1, CopyValue::All);
    }

    #[test]
    fn skip_loaded_may_name_a_table() {
        let table = [
            ("SKIP_LOADED", Some((None, None))),
            ("SKIP_LOADED ON, HEADER", Some((None, None))),
            ("SKIP_LOADED false", None),
            ("HEADER", None),
            ("SKIP_LOADED Seen", Some((None, Some("seen")))),
            ("SKIP_LOADED \"off\"", Some((None, Some("off")))),
            ("SKIP_LOADED etl.\"A.b\", HEADER", Some((Some("etl"), Some("A.b")))),
            ("SKIP_LOADED 'etl.seen'", Some((Some("etl"), Some("seen")))),
        ];
        for (options, expected) in table {
            let copy = read(&format!("COPY t FROM 'in/' ({options})")).expect(options);
            assert_eq!(copy.address(), Some("in/"));
            let name = copy.skip_loaded().expect(options);
            assert_eq!(name.as_ref().map(|name| (name.schema.as_deref(), name.table.as_deref())), expected, "{options}");
        }
    }

    #[test]
    fn what_cannot_be_said_is_an_error() {
        assert_eq!(read("COPY (SELECT 1) FROM STDIN").expect_err("no table"), "syntax error at or near \"FROM\"");
        assert_eq!(read("COPY t TO STDOUT WHERE a").expect_err("TO"), "WHERE clause not allowed with COPY TO");
        assert_eq!(read("COPY t TO STDOUT (FORMAT csv) x").expect_err("more"), "syntax error at or near \"x\"");
        assert!(read("COPY t FROM STDIN (FORMAT csv) WHERE a > 1 AND b").expect("it is one").condition.is_some());
    }
}
