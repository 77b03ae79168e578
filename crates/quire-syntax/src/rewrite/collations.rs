//! COLLATE where sqlparser has no place for it, and where Quire keeps no collation.

use quire_error::{SqlError, sqlstate};
use quire_types::Collation;
use sqlparser::ast::{Expr, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::split;
use crate::statements::reader::Reader;
use crate::words::{at, word};

/// ALTER COLUMN's `TYPE t COLLATE c USING e` becomes `TYPE t USING (this COLLATE c, e)`. Only this file knows.
const RETYPED: &str = "quire:retyped";

/// Respells the rest of a change of type. The reader stands at COLLATE.
pub(crate) fn respell_retyped(reader: &mut Reader<'_>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let (begin, span) = (reader.at, reader.tokens[reader.at].span);
    reader.expect(&["COLLATE"])?;
    reader.name()?;
    let mut tokens = vec![word(span, "USING"), at(span, Token::LParen), at(span, Token::make_word(RETYPED, Some('"')))];
    tokens.extend_from_slice(&reader.tokens[begin..reader.at]);
    if reader.word("USING") {
        tokens.push(at(span, Token::Comma));
        tokens.extend_from_slice(&reader.tokens[std::mem::replace(&mut reader.at, reader.tokens.len())..]);
    }
    tokens.push(at(span, Token::RParen));
    reader.end().map(|()| tokens)
}

/// COLLATE and USING of a change of type, from the USING that the parser has read.
pub fn collation_and_using(using: Option<Expr>) -> (Option<ObjectName>, Option<Expr>) {
    let (first, written) = match &using {
        Some(Expr::Nested(only)) => (Some(only.as_ref()), None),
        Some(Expr::Tuple(items)) => (items.first(), items.get(1)),
        _ => (None, None),
    };
    match first {
        Some(Expr::Collate { expr, collation }) if matches!(expr.as_ref(), Expr::Identifier(mark) if mark.value == RETYPED) => {
            (Some(collation.clone()), written.cloned())
        }
        _ => (None, using),
    }
}

/// Checks the collation of a composite type's attribute or of a range. Their values are compared by bytes.
pub fn check(collation: &ObjectName) -> Result<(), SqlError> {
    let (schema, name) = split(collation)?;
    let refusal = match Collation::builtin(&name).filter(|_| schema.is_none_or(|schema| schema == "pg_catalog")) {
        Some(known) if !known.is_linguistic() => return Ok(()),
        Some(_) => SqlError::unsupported(format!("collation \"{name}\" in a composite or range type")),
        None => {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("collation \"{name}\" for encoding \"UTF8\" does not exist in pg_catalog"))
        }
    };
    Err(refusal.with_hint("Composite values and ranges are compared by their bytes, as COLLATE \"C\" says."))
}
