//! The WITH (…) clause of an index: PostgreSQL's storage parameters. The system catalogs report them, but only those of a `bm25` index
//! have an effect in Quire.

use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, object_name_in};
use quire_syntax::storage_parameters;
use quire_syntax::storage_parameters::Owner;
use quire_types::{IndexMethod, TEXT_CONFIG, TextIndex, TextObjectKind};
use sqlparser::ast::{BinaryOperator, Expr, Ident, UnaryOperator, Value};

use crate::SqlError;

/// pgvector's defaults of the parameters `m` and `ef_construction` of an `hnsw` index.
const M_DEFAULT: f64 = 16.0;
const EF_CONSTRUCTION_DEFAULT: f64 = 64.0;

/// Validates the storage parameters of CREATE INDEX, and returns their names and values as written.
pub(crate) fn index_options(method: IndexMethod, with: &[Expr]) -> Result<Vec<(String, String)>, SqlError> {
    let option = |option: &Expr| {
        Ok(match option {
            Expr::Identifier(name) => (fold(name), "true".to_string()),
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => match left.as_ref() {
                Expr::Identifier(name) => (fold(name), written(right)?),
                other => return Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
            },
            other => return Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
        })
    };
    let options = with.iter().map(option).collect::<Result<Vec<_>, SqlError>>()?;
    storage_parameters::check(Owner::Index(method), &options)?;
    let number = |name: &str| options.iter().find(|(given, _)| given == name)?.1.trim().parse().ok().map(f64::round_ties_even);
    // pgvector checks this when it builds an index, and so not in ALTER INDEX.
    if method == IndexMethod::Hnsw && number("ef_construction").unwrap_or(EF_CONSTRUCTION_DEFAULT) < 2.0 * number("m").unwrap_or(M_DEFAULT)
    {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "ef_construction must be greater than or equal to 2 * m"));
    }
    Ok(options)
}

/// Replaces the name in `text_config` of a `bm25` index by the value to store. Takes parameters as a user wrote them, never stored ones.
/// Fails with 22023 without that parameter, and with 42704 for an unknown configuration.
pub(super) fn with_text_config(
    method: IndexMethod,
    mut options: Vec<(String, String)>,
    names: TextNames<'_>,
) -> Result<Vec<(String, String)>, SqlError> {
    if method == IndexMethod::Bm25 {
        let (_, value) = options.iter_mut().find(|(name, _)| name == TEXT_CONFIG).ok_or_else(missing_text_config)?;
        let config = names.oid(TextObjectKind::Configuration, &object_name_in(value, names.catalog)?)?;
        *value = TextIndex::stored_config(config);
    }
    Ok(options)
}

/// Returns the error 22023 for a `bm25` index without a text search configuration.
pub(super) fn missing_text_config() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "text_config parameter is required for bm25 indexes")
}

/// Converts the parameters of ALTER … SET (…) to names and values. A parameter without a value is `true`.
pub(crate) fn named_values(given: &[(Ident, Option<String>)]) -> Vec<(String, String)> {
    given.iter().map(|(name, value)| (fold(name), value.clone().unwrap_or_else(|| "true".into()))).collect()
}

fn written(value: &Expr) -> Result<String, SqlError> {
    match value {
        Expr::Identifier(word) => Ok(fold(word)),
        Expr::Value(value) => Ok(match &value.value {
            Value::SingleQuotedString(text) => text.clone(),
            other => other.to_string().to_lowercase(),
        }),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => written(expr).map(|value| format!("-{value}")),
        other => Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
    }
}
