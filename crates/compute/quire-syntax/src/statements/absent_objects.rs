//! Statements about the kinds of objects that users cannot create in Quire. CREATE and ALTER fail as unsupported, and DROP finds nothing.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statements::reader::TokenReader;
use crate::words::is_word;

/// A kind of PostgreSQL object that users cannot create in Quire, such as a rule or a tablespace.
pub struct Kind {
    words: &'static [&'static str],
    /// The name of the object kind in error messages.
    pub name: &'static str,
    /// The system catalog that lists the built-in objects of this kind, and its name column.
    pub catalog: Option<(&'static str, &'static str)>,
}

const fn kind(words: &'static [&'static str], name: &'static str, catalog: Option<(&'static str, &'static str)>) -> Kind {
    Kind { words, name, catalog }
}

const KINDS: &[Kind] = &[
    kind(&["ACCESS", "METHOD"], "access method", Some(("pg_am", "amname"))),
    kind(&["CONVERSION"], "conversion", Some(("pg_conversion", "conname"))),
    kind(&["FOREIGN", "DATA", "WRAPPER"], "foreign-data wrapper", None),
    kind(&["LANGUAGE"], "language", Some(("pg_language", "lanname"))),
    kind(&["OPERATOR", "CLASS"], "operator class", Some(("pg_opclass", "opcname"))),
    kind(&["OPERATOR", "FAMILY"], "operator family", Some(("pg_opfamily", "opfname"))),
    kind(&["RULE"], "rule", None),
    kind(&["STATISTICS"], "statistics object", None),
    kind(&["SUBSCRIPTION"], "subscription", None),
    kind(&["TABLESPACE"], "tablespace", Some(("pg_tablespace", "spcname"))),
    kind(&["TEXT", "SEARCH", "PARSER"], "text search parser", Some(("pg_ts_parser", "prsname"))),
    kind(&["TEXT", "SEARCH", "TEMPLATE"], "text search template", Some(("pg_ts_template", "tmplname"))),
];

/// The leading keywords of the unsupported statements that are rejected outright, such as CREATE CAST and SECURITY LABEL.
const OTHERS: [&[&str]; 5] = [
    &["CREATE", "CAST"],
    &["CREATE", "OPERATOR"],
    &["CREATE", "OR", "REPLACE", "LANGUAGE"],
    &["CREATE", "TRANSFORM"],
    &["SECURITY", "LABEL"],
];

/// The statements about wrappers and user mappings, which the built-in wrapper makes needless, each with its hint.
const OF_WRAPPERS: [(&[&str], &str); 5] = [
    (&["CREATE", "FOREIGN", "DATA", "WRAPPER"], WRAPPER_HINT),
    (&["ALTER", "FOREIGN", "DATA", "WRAPPER"], WRAPPER_HINT),
    (&["CREATE", "USER", "MAPPING"], MAPPING_HINT),
    (&["ALTER", "USER", "MAPPING"], MAPPING_HINT),
    (&["DROP", "USER", "MAPPING"], MAPPING_HINT),
];
const WRAPPER_HINT: &str = "The wrapper \"lake\" is built in: CREATE SERVER … FOREIGN DATA WRAPPER lake OPTIONS (location '…').";
const MAPPING_HINT: &str = "A location's credentials are in the --lake-file of the storage nodes. Grant USAGE on the server instead.";

/// A DROP statement for a kind of object that users cannot create, such as `DROP LANGUAGE IF EXISTS plx`.
#[derive(Clone, Debug)]
pub struct DropAbsent {
    pub kind: &'static Kind,
    pub if_exists: bool,
    /// The names of the dropped objects, without schemas.
    pub names: Vec<String>,
    /// The table after ON, in DROP RULE.
    pub relation: Option<sqlparser::ast::ObjectName>,
}

impl std::fmt::Debug for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl DropAbsent {
    /// Returns the statement's command tag, such as `DROP LANGUAGE`.
    pub fn tag(&self) -> String {
        format!("DROP {}", self.kind.words.join(" "))
    }
}

/// Returns the kind of object whose keywords begin the tokens.
fn named(tokens: &[TokenWithSpan]) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.words.iter().enumerate().all(|(at, word)| is_word(tokens.get(at), word)))
}

/// Parses a DROP of a kind of object that users cannot create, and rejects CREATE and ALTER of such kinds. Returns `None` for other
/// statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<DropAbsent>, SqlError> {
    let Some(rest) = tokens.get(1..) else { return Ok(None) };
    if let Some(refused) = OF_WRAPPERS.iter().find(|refused| TokenReader { tokens, at: 0 }.words(refused.0)) {
        return Err(SqlError::unsupported(refused.0.join(" ")).with_hint(refused.1));
    }
    for command in ["CREATE", "ALTER"] {
        if is_word(tokens.first(), command)
            && let Some(kind) = named(rest)
        {
            return Err(SqlError::unsupported(format!("{command} {}", kind.words.join(" "))));
        }
    }
    if let Some(words) = OTHERS.iter().find(|words| TokenReader { tokens, at: 0 }.words(words)) {
        return Err(SqlError::unsupported(words.join(" ")));
    }
    let Some(kind) = named(rest).filter(|_| is_word(tokens.first(), "DROP")) else { return Ok(None) };
    let mut reader = TokenReader { tokens, at: kind.words.len() + 1 };
    let if_exists = reader.words(&["IF", "EXISTS"]);
    let names = reader.list(TokenReader::name)?;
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
