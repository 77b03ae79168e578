//! Kinds of objects that users cannot create in Quire. CREATE and ALTER say so, DROP finds nothing.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statements::reader::Reader;
use crate::words::is_word;

/// A kind of objects.
pub struct Kind {
    words: &'static [&'static str],
    /// As messages name it.
    pub name: &'static str,
    /// The catalog that has those that are built in, and its column of names.
    pub catalog: Option<(&'static str, &'static str)>,
}

const fn kind(words: &'static [&'static str], name: &'static str, catalog: Option<(&'static str, &'static str)>) -> Kind {
    Kind { words, name, catalog }
}

const KINDS: &[Kind] = &[
    kind(&["ACCESS", "METHOD"], "access method", Some(("pg_am", "amname"))),
    kind(&["CONVERSION"], "conversion", Some(("pg_conversion", "conname"))),
    kind(&["EVENT", "TRIGGER"], "event trigger", None),
    kind(&["FOREIGN", "DATA", "WRAPPER"], "foreign-data wrapper", None),
    kind(&["FOREIGN", "TABLE"], "foreign table", None),
    kind(&["LANGUAGE"], "language", Some(("pg_language", "lanname"))),
    kind(&["OPERATOR", "CLASS"], "operator class", Some(("pg_opclass", "opcname"))),
    kind(&["OPERATOR", "FAMILY"], "operator family", Some(("pg_opfamily", "opfname"))),
    kind(&["PUBLICATION"], "publication", None),
    kind(&["RULE"], "rule", None),
    kind(&["SERVER"], "server", None),
    kind(&["STATISTICS"], "statistics object", None),
    kind(&["SUBSCRIPTION"], "subscription", None),
    kind(&["TABLESPACE"], "tablespace", Some(("pg_tablespace", "spcname"))),
    kind(&["TEXT", "SEARCH", "PARSER"], "text search parser", Some(("pg_ts_parser", "prsname"))),
    kind(&["TEXT", "SEARCH", "TEMPLATE"], "text search template", Some(("pg_ts_template", "tmplname"))),
];

/// Statements about others, whose names are more than a word.
const OTHERS: [&[&str]; 6] = [
    &["CREATE", "CAST"],
    &["CREATE", "OPERATOR"],
    &["CREATE", "OR", "REPLACE", "LANGUAGE"],
    &["CREATE", "TRANSFORM"],
    &["IMPORT", "FOREIGN", "SCHEMA"],
    &["SECURITY", "LABEL"],
];

/// `DROP LANGUAGE IF EXISTS plx`
#[derive(Clone, Debug)]
pub struct DropAbsent {
    pub kind: &'static Kind,
    pub if_exists: bool,
    /// Their names, without schemas.
    pub names: Vec<String>,
    /// What a rule would be on.
    pub relation: Option<sqlparser::ast::ObjectName>,
}

impl std::fmt::Debug for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl DropAbsent {
    /// What the command is called when it is done.
    pub fn tag(&self) -> String {
        format!("DROP {}", self.kind.words.join(" "))
    }
}

/// Which kind is named there.
fn named(tokens: &[TokenWithSpan]) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.words.iter().enumerate().all(|(at, word)| is_word(tokens.get(at), word)))
}

/// The statement, if it is such a one.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<DropAbsent>, SqlError> {
    let Some(rest) = tokens.get(1..) else { return Ok(None) };
    for command in ["CREATE", "ALTER"] {
        if is_word(tokens.first(), command)
            && let Some(kind) = named(rest)
        {
            return Err(SqlError::unsupported(format!("{command} {}", kind.words.join(" "))));
        }
    }
    if let Some(words) = OTHERS.iter().find(|words| Reader { tokens, at: 0 }.words(words)) {
        return Err(SqlError::unsupported(words.join(" ")));
    }
    let Some(kind) = named(rest).filter(|_| is_word(tokens.first(), "DROP")) else { return Ok(None) };
    let mut reader = Reader { tokens, at: kind.words.len() + 1 };
    let if_exists = reader.words(&["IF", "EXISTS"]);
    let names = reader.list(Reader::name)?;
    let names = names.iter().filter_map(|name| name.0.last()?.as_ident()).map(crate::identifiers::fold).collect();
    let relation = if reader.word("ON") { Some(reader.name()?) } else { None };
    if reader.word("USING") {
        reader.ident()?;
    }
    if !reader.word("CASCADE") {
        reader.word("RESTRICT");
    }
    if reader.next().is_some_and(|token| token.token != Token::SemiColon) {
        return reader.unexpected();
    }
    Ok(Some(DropAbsent { kind, if_exists, names, relation }))
}
