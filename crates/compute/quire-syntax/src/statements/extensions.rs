//! CREATE EXTENSION and ALTER EXTENSION, whose options come in any order.

use quire_error::SqlError;
use sqlparser::ast::Ident;

use crate::identifiers::fold;
use crate::statements::reader::{TokenReader, text};

#[derive(Clone, Debug)]
pub struct ExtensionStatement {
    pub name: String,
    pub action: ExtensionAction,
}

#[derive(Clone, Debug)]
pub enum ExtensionAction {
    Create { if_not_exists: bool, schema: Option<Ident>, version: Option<String> },
    Update { version: Option<String> },
    SetSchema(Ident),
}

/// Parses the rest of CREATE EXTENSION after these two keywords.
pub(crate) fn create(reader: &mut TokenReader<'_>) -> Result<ExtensionStatement, SqlError> {
    let if_not_exists = reader.words(&["IF", "NOT", "EXISTS"]);
    let name = fold(&reader.ident()?);
    reader.word("WITH");
    let (mut schema, mut wanted, mut cascade) = (None, None, false);
    while reader.next().is_some() {
        let is_twice = if reader.word("SCHEMA") {
            schema.replace(reader.ident()?).is_some()
        } else if reader.word("VERSION") {
            wanted.replace(version(reader)?).is_some()
        } else {
            // No extension depends on another, so CASCADE has no effect.
            reader.expect(&["CASCADE"])?;
            std::mem::replace(&mut cascade, true)
        };
        if is_twice {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
    }
    Ok(ExtensionStatement { name, action: ExtensionAction::Create { if_not_exists, schema, version: wanted } })
}

/// Parses the rest of ALTER EXTENSION after these two keywords.
pub(crate) fn alter(reader: &mut TokenReader<'_>) -> Result<ExtensionStatement, SqlError> {
    let name = fold(&reader.ident()?);
    let action = if reader.word("UPDATE") {
        ExtensionAction::Update { version: reader.word("TO").then(|| version(reader)).transpose()? }
    } else if reader.is("ADD") || reader.is("DROP") {
        return Err(SqlError::unsupported("changing what belongs to an extension"));
    } else {
        reader.expect(&["SET", "SCHEMA"])?;
        ExtensionAction::SetSchema(reader.ident()?)
    };
    Ok(ExtensionStatement { name, action })
}

fn version(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    if reader.next().is_some_and(|token| text(&token.token).is_some()) { reader.string() } else { reader.ident().map(|word| fold(&word)) }
}
