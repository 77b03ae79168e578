//! CREATE, ALTER, DROP and COMMENT ON of collations, text search configurations and text search dictionaries.

use quire_error::SqlError;
use quire_types::TextObjectKind;
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::statements::access::RoleName;
use crate::statements::reader::TokenReader;
use crate::statements::storage_clauses::option_value;

#[derive(Clone, Debug)]
pub struct TextStatement {
    pub kind: TextObjectKind,
    pub action: TextAction,
}

/// A list of option names, each with its value if it has one. A string or number is represented as a quoted name.
pub type Options = Vec<(String, Option<ObjectName>)>;

#[derive(Clone, Debug)]
pub enum TextAction {
    Create { name: ObjectName, if_not_exists: bool, options: Options },
    Alter(ObjectName, Alteration),
    Drop { names: Vec<ObjectName>, if_exists: bool, cascade: bool },
}

#[derive(Clone, Debug)]
pub enum Alteration {
    RenameTo(Ident),
    OwnerTo(RoleName),
    SetSchema(Ident),
    Comment(Option<String>),
    RefreshVersion,
    /// Changes the options of a text search dictionary. An option without a value is removed.
    Options(Options),
    /// Changes the dictionaries for the listed token types, or for all mapped types if the list is empty.
    Mapping(Vec<String>, MappingChange),
}

#[derive(Clone, Debug)]
pub enum MappingChange {
    Add(Vec<ObjectName>),
    Set(Vec<ObjectName>),
    Replace { old: ObjectName, new: ObjectName },
    Drop { if_exists: bool },
}

impl TextStatement {
    /// Returns the statement's command tag, such as `CREATE COLLATION`.
    pub fn tag(&self) -> String {
        let command = match self.action {
            TextAction::Alter(_, Alteration::Comment(_)) => return "COMMENT".into(),
            TextAction::Create { .. } => "CREATE",
            TextAction::Alter(..) => "ALTER",
            TextAction::Drop { .. } => "DROP",
        };
        format!("{command} {}", self.kind.name().to_uppercase())
    }
}

/// Parses a statement about a collation, text search configuration or dictionary. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<TextStatement>, SqlError> {
    const COMMANDS: [&[&str]; 4] = [&["CREATE"], &["ALTER"], &["DROP"], &["COMMENT", "ON"]];
    const KINDS: [(&[&str], TextObjectKind); 3] = [
        (&["COLLATION"], TextObjectKind::Collation),
        (&["TEXT", "SEARCH", "CONFIGURATION"], TextObjectKind::Configuration),
        (&["TEXT", "SEARCH", "DICTIONARY"], TextObjectKind::Dictionary),
    ];
    let reader = &mut TokenReader { tokens, at: 0 };
    let Some(command) = COMMANDS.into_iter().find(|words| reader.words(words)) else { return Ok(None) };
    let Some((_, kind)) = KINDS.into_iter().find(|(words, _)| reader.words(words)) else { return Ok(None) };
    let action = match command[0] {
        "CREATE" => {
            let is_collation = kind == TextObjectKind::Collation;
            let (if_not_exists, name) = (is_collation && reader.words(&["IF", "NOT", "EXISTS"]), reader.name()?);
            let options = if is_collation && reader.word("FROM") { vec![("from".into(), Some(reader.name()?))] } else { options(reader)? };
            TextAction::Create { name, if_not_exists, options }
        }
        "ALTER" => TextAction::Alter(reader.name()?, alteration(reader, kind)?),
        "DROP" => TextAction::Drop {
            if_exists: reader.words(&["IF", "EXISTS"]),
            names: reader.list(TokenReader::name)?,
            cascade: reader.is_cascade(),
        },
        _ => {
            let name = reader.name()?;
            reader.expect(&["IS"])?;
            TextAction::Alter(name, Alteration::Comment(if reader.word("NULL") { None } else { Some(reader.string()?) }))
        }
    };
    reader.end().map(|()| Some(TextStatement { kind, action }))
}

fn options(reader: &mut TokenReader<'_>) -> Result<Options, SqlError> {
    let value = |reader: &mut TokenReader<'_>| match reader.next().map(|token| &token.token) {
        Some(Token::Word(_)) => reader.name(),
        _ => Ok(ObjectName::from(vec![Ident::with_quote('"', option_value(reader)?)])),
    };
    let options =
        reader.in_parentheses(|reader| Ok((fold(&reader.ident()?), reader.sign(&Token::Eq).then(|| value(reader)).transpose()?)))?;
    let names: std::collections::BTreeSet<&String> = options.iter().map(|(name, _)| name).collect();
    if names.len() < options.len() { Err(SqlError::syntax("conflicting or redundant options")) } else { Ok(options) }
}

fn alteration(reader: &mut TokenReader<'_>, kind: TextObjectKind) -> Result<Alteration, SqlError> {
    match kind {
        _ if reader.words(&["RENAME", "TO"]) => reader.ident().map(Alteration::RenameTo),
        _ if reader.words(&["OWNER", "TO"]) => reader.role().map(Alteration::OwnerTo),
        _ if reader.words(&["SET", "SCHEMA"]) => reader.ident().map(Alteration::SetSchema),
        TextObjectKind::Collation => reader.expect(&["REFRESH", "VERSION"]).map(|()| Alteration::RefreshVersion),
        TextObjectKind::Dictionary => options(reader).map(Alteration::Options),
        TextObjectKind::Configuration => mapping(reader),
    }
}

fn mapping(reader: &mut TokenReader<'_>) -> Result<Alteration, SqlError> {
    let Some(verb) = ["ADD", "ALTER", "DROP"].into_iter().find(|verb| reader.words(&[verb, "MAPPING"])) else { return reader.unexpected() };
    let if_exists = verb == "DROP" && reader.words(&["IF", "EXISTS"]);
    let mut tokens = vec![];
    if verb != "ALTER" || !reader.is("REPLACE") {
        reader.expect(&["FOR"])?;
        tokens = reader.list(TokenReader::ident)?.iter().map(fold).collect();
    }
    let dictionaries = |reader: &mut TokenReader<'_>| reader.expect(&["WITH"]).and_then(|()| reader.list(TokenReader::name));
    let change = match verb {
        "DROP" => MappingChange::Drop { if_exists },
        "ADD" => MappingChange::Add(dictionaries(reader)?),
        _ if reader.word("REPLACE") => {
            MappingChange::Replace { old: reader.name()?, new: reader.expect(&["WITH"]).and_then(|()| reader.name())? }
        }
        _ => MappingChange::Set(dictionaries(reader)?),
    };
    Ok(Alteration::Mapping(tokens, change))
}
