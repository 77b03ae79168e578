//! Parses CREATE DOMAIN, ALTER DOMAIN, and the forms of ALTER TYPE that sqlparser lacks.

use quire_error::{SqlError, sqlstate};
use quire_types::Collation;
use sqlparser::ast::{ColumnDef, DataType, Expr, Ident, ObjectName, TableConstraint};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::clauses;
use crate::identifiers::split;
use crate::statements::reader::TokenReader;
use crate::words::{is_word, split_at_commas};

#[derive(Clone, Debug)]
pub struct CreateDomain {
    pub name: ObjectName,
    /// The domain's base type and constraints, parsed as a column definition.
    pub column: ColumnDef,
}

/// An action of ALTER DOMAIN.
#[derive(Clone, Debug)]
pub enum DomainAction {
    RenameTo(Ident),
    SetSchema(Ident),
    SetNotNull,
    DropNotNull,
    /// SET DEFAULT with its expression, or DROP DEFAULT if there is none.
    SetDefault(Option<Expr>),
    AddCheck {
        name: Option<Ident>,
        condition: Expr,
        not_valid: bool,
    },
    DropConstraint {
        name: Ident,
        if_exists: bool,
    },
    RenameConstraint {
        name: Ident,
        to: Ident,
    },
    ValidateConstraint(Ident),
}

/// An action of ALTER TYPE that sqlparser lacks.
#[derive(Clone, Debug)]
pub enum TypeAction {
    SetSchema(Ident),
    Attributes(Vec<AttributeAction>),
}

/// An action of ALTER TYPE on an attribute of a composite type.
#[derive(Clone, Debug)]
pub enum AttributeAction {
    Add { name: Ident, ty: DataType },
    Drop { name: Ident, if_exists: bool },
    SetType { name: Ident, ty: DataType },
    Rename { name: Ident, to: Ident },
}

/// Parses the rest of `CREATE DOMAIN name AS type clauses` after the first two keywords.
pub(crate) fn create_domain(reader: &mut TokenReader<'_>) -> Result<CreateDomain, SqlError> {
    let name = reader.name()?;
    reader.word("AS");
    // The domain's CHECK constraints refer to the value by this name.
    let value = TokenWithSpan::wrap(Token::make_word("value", None));
    let column = reader.parsed_after(vec![value], |parser| parser.parse_column_def())?;
    clauses::check_column(&column)?;
    Ok(CreateDomain { name, column })
}

pub(crate) fn alter_domain(reader: &mut TokenReader<'_>) -> Result<DomainAction, SqlError> {
    Ok(if reader.words(&["RENAME", "TO"]) {
        DomainAction::RenameTo(reader.ident()?)
    } else if reader.words(&["SET", "SCHEMA"]) {
        DomainAction::SetSchema(reader.ident()?)
    } else if reader.words(&["SET", "NOT", "NULL"]) {
        DomainAction::SetNotNull
    } else if reader.words(&["DROP", "NOT", "NULL"]) {
        DomainAction::DropNotNull
    } else if reader.words(&["SET", "DEFAULT"]) {
        DomainAction::SetDefault(Some(reader.expression()?))
    } else if reader.words(&["DROP", "DEFAULT"]) {
        DomainAction::SetDefault(None)
    } else if reader.word("ADD") {
        let declared = reader.parsed(|parser| {
            let constraint = parser.parse_optional_table_constraint()?;
            Ok((constraint, parser.parse_keywords(&[Keyword::NOT, Keyword::VALID])))
        });
        match declared? {
            (Some(TableConstraint::Check(check)), not_valid) => {
                clauses::check_condition(&check)?;
                DomainAction::AddCheck { name: check.name, condition: *check.expr, not_valid }
            }
            (Some(other), _) => return Err(SqlError::syntax(format!("constraint {other} is not possible for domains"))),
            (None, _) => return reader.unexpected(),
        }
    } else if reader.words(&["DROP", "CONSTRAINT"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let name = reader.ident()?;
        reader.is_cascade();
        DomainAction::DropConstraint { name, if_exists }
    } else if reader.words(&["RENAME", "CONSTRAINT"]) {
        let name = reader.ident()?;
        reader.expect(&["TO"])?;
        DomainAction::RenameConstraint { name, to: reader.ident()? }
    } else if reader.words(&["VALIDATE", "CONSTRAINT"]) {
        DomainAction::ValidateConstraint(reader.ident()?)
    } else {
        return reader.unexpected();
    })
}

/// Parses the action of ALTER TYPE. Returns `None` for an action that sqlparser can parse.
pub(crate) fn alter_type(reader: &mut TokenReader<'_>) -> Result<Option<TypeAction>, SqlError> {
    const CHANGES: [&str; 4] = ["ADD", "DROP", "ALTER", "RENAME"];
    if reader.words(&["SET", "SCHEMA"]) {
        return Ok(Some(TypeAction::SetSchema(reader.ident()?)));
    }
    let is_attribute = is_word(reader.tokens.get(reader.at + 1), "ATTRIBUTE") && CHANGES.iter().any(|change| reader.is(change));
    if !is_attribute {
        return Ok(None);
    }
    let actions = split_at_commas(&reader.tokens[reader.at..]);
    let is_alone = actions.len() == 1;
    let changes = actions.into_iter().map(|tokens| attribute(tokens, is_alone)).collect::<Result<_, _>>()?;
    reader.at = reader.tokens.len();
    Ok(Some(TypeAction::Attributes(changes)))
}

/// Parses one attribute action of ALTER TYPE, such as `ADD ATTRIBUTE a int CASCADE`. CASCADE and RESTRICT concern typed tables, which Quire
/// lacks. RENAME must be the only action.
fn attribute(tokens: &[TokenWithSpan], is_alone: bool) -> Result<AttributeAction, SqlError> {
    let is_behavior = ["CASCADE", "RESTRICT"].iter().any(|behavior| is_word(tokens.last(), behavior));
    let mut reader = TokenReader { tokens: &tokens[..tokens.len() - usize::from(is_behavior)], at: 0 };
    let action = if reader.words(&["ADD", "ATTRIBUTE"]) {
        AttributeAction::Add { name: reader.ident()?, ty: attribute_type(&mut reader)? }
    } else if reader.words(&["DROP", "ATTRIBUTE"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        AttributeAction::Drop { name: reader.ident()?, if_exists }
    } else if reader.words(&["ALTER", "ATTRIBUTE"]) {
        let name = reader.ident()?;
        reader.words(&["SET", "DATA"]);
        reader.expect(&["TYPE"])?;
        AttributeAction::SetType { name, ty: attribute_type(&mut reader)? }
    } else if is_alone && reader.words(&["RENAME", "ATTRIBUTE"]) {
        let name = reader.ident()?;
        reader.expect(&["TO"])?;
        AttributeAction::Rename { name, to: reader.ident()? }
    } else {
        return reader.unexpected();
    };
    reader.end()?;
    Ok(action)
}

/// Parses the type of a composite type's attribute. An optional COLLATE must name a collation that compares bytes.
fn attribute_type(reader: &mut TokenReader<'_>) -> Result<DataType, SqlError> {
    let (ty, collation) = reader.parsed(|parser| {
        let ty = parser.parse_data_type()?;
        Ok((ty, parser.parse_keyword(Keyword::COLLATE).then(|| parser.parse_object_name(false)).transpose()?))
    })?;
    collation.iter().try_for_each(check_collation)?;
    clauses::check_type(&ty).map(|()| ty)
}

/// Checks that the collation of a composite type's attribute or of a range compares bytes, since Quire compares such values by their bytes.
pub fn check_collation(collation: &ObjectName) -> Result<(), SqlError> {
    let (schema, name) = split(collation)?;
    let refusal = match Collation::builtin(&name).filter(|_| schema.is_none_or(|schema| schema == "pg_catalog")) {
        Some(known) if !known.is_linguistic() && name != "pg_unicode_fast" => return Ok(()),
        Some(_) => SqlError::unsupported(format!("collation \"{name}\" in a composite or range type")),
        None => {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("collation \"{name}\" for encoding \"UTF8\" does not exist in pg_catalog"))
        }
    };
    Err(refusal.with_hint("Composite values and ranges are compared by their bytes, as COLLATE \"C\" says."))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::parse::split;
    use crate::statements::Command;

    fn read(sql: &str) -> String {
        match split(&Arc::<str>::from(sql).into()).map(|mut parsed| parsed.remove(0).command) {
            Ok(Command::Pg(statement)) => format!("{statement:?}"),
            Ok(Command::Sql(statement)) => statement.to_string(),
            Err(error) => error.into_fields().message,
        }
    }

    #[test]
    fn each_statement_says_what_it_does() {
        let has = |sql: &str, wanted: &[&str]| {
            let read = read(sql);
            assert!(wanted.iter().all(|part| read.contains(part)), "{sql}: {read}");
        };
        has("CREATE DOMAIN s.d AS numeric(5, 2) NOT NULL CONSTRAINT c CHECK (VALUE > 0)", &["CreateDomain", "NotNull", "Check"]);
        has("ALTER DOMAIN d SET DEFAULT 1 + 1", &["SetDefault(Some("]);
        has("ALTER DOMAIN d ADD CONSTRAINT c CHECK (VALUE > 0) NOT VALID", &["AddCheck", "not_valid: true"]);
        has("ALTER TYPE a ADD ATTRIBUTE b numeric(5, 2) CASCADE, DROP ATTRIBUTE IF EXISTS c", &["Add {", "Drop {", "if_exists: true"]);
        has("ALTER TYPE a SET SCHEMA s", &["SetSchema"]);
    }

    #[test]
    fn what_is_left_over_is_an_error() {
        assert_eq!(read("CREATE DOMAIN d AS int 1"), "syntax error at or near \"1\"");
        assert_eq!(read("ALTER DOMAIN d ADD CHECK (VALUE > 0) x"), "syntax error at or near \"x\"");
        assert_eq!(read("ALTER TYPE a ADD ATTRIBUTE b int x"), "syntax error at or near \"x\"");
        assert_eq!(read("ALTER TYPE a DROP ATTRIBUTE b, RENAME ATTRIBUTE c TO d"), "syntax error at or near \"RENAME\"");
        assert_eq!(read("CREATE DOMAIN d"), "syntax error at end of input");
        assert_eq!(read("ALTER TYPE a RENAME TO b"), "ALTER TYPE a RENAME TO b");
    }
}
