//! WITH (…) of an index: PostgreSQL's parameters of storage. None makes a difference here; who asks the catalogs gets them back.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};
use quire_types::IndexMethod;

use crate::SqlError;
use crate::syntax::identifiers::fold;

/// What a parameter can be.
#[derive(Clone, Copy)]
enum Kind {
    Bool,
    Integer(i64, i64),
    OneOf(&'static [&'static str]),
}

/// Those of a method.
fn known(method: IndexMethod, name: &str) -> Option<Kind> {
    const FILLFACTOR: Kind = Kind::Integer(10, 100);
    let is_column =
        || name.strip_prefix("col").and_then(|number| number.parse::<u8>().ok()).is_some_and(|number| (1..=32).contains(&number));
    Some(match (method, name) {
        (IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Gist | IndexMethod::Spgist, "fillfactor") => FILLFACTOR,
        (IndexMethod::Btree, "deduplicate_items") | (IndexMethod::Gin, "fastupdate") | (IndexMethod::Brin, "autosummarize") => Kind::Bool,
        (IndexMethod::Gist, "buffering") => Kind::OneOf(&["on", "off", "auto"]),
        (IndexMethod::Gin, "gin_pending_list_limit") => Kind::Integer(64, 2_147_483_647),
        (IndexMethod::Brin, "pages_per_range") => Kind::Integer(1, 131_072),
        (IndexMethod::Bloom, "length") => Kind::Integer(1, 4096),
        (IndexMethod::Bloom, _) if is_column() => Kind::Integer(1, 4095),
        _ => return None,
    })
}

/// Names and values, as they were written.
pub(super) fn index_options(method: IndexMethod, with: &[Expr]) -> Result<Vec<(String, String)>, SqlError> {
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
    checked_options(method, with.iter().map(option).collect::<Result<Vec<_>, SqlError>>()?)
}

/// 22023 for what the method has not, or cannot be.
pub(super) fn checked_options(
    method: IndexMethod,
    given: impl IntoIterator<Item = (String, String)>,
) -> Result<Vec<(String, String)>, SqlError> {
    let mut options: Vec<(String, String)> = vec![];
    for (name, value) in given {
        let kind = known(method, &name).ok_or_else(|| SqlError::new("22023", format!("unrecognized parameter \"{name}\"")))?;
        check(&name, &value, kind)?;
        if options.iter().any(|(other, _)| *other == name) {
            return Err(SqlError::new("22023", format!("parameter \"{name}\" specified more than once")));
        }
        options.push((name, value));
    }
    Ok(options)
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

fn check(name: &str, value: &str, kind: Kind) -> Result<(), SqlError> {
    let wrong = |what: &str| SqlError::new("22023", format!("invalid value for {what} option \"{name}\": {value}"));
    match kind {
        Kind::Bool if ["true", "false", "on", "off", "yes", "no", "1", "0"].contains(&value) => Ok(()),
        Kind::Bool => Err(wrong("boolean")),
        Kind::Integer(min, max) => {
            let number: i64 = value.parse().map_err(|_| wrong("integer"))?;
            match (min..=max).contains(&number) {
                true => Ok(()),
                false => Err(SqlError::new("22023", format!("value {value} out of bounds for option \"{name}\""))
                    .with_detail(format!("Valid values are between \"{min}\" and \"{max}\"."))),
            }
        }
        Kind::OneOf(values) if values.contains(&value) => Ok(()),
        Kind::OneOf(values) => {
            let (last, first) = values.split_last().unwrap_or((&"", &[]));
            let first: Vec<String> = first.iter().map(|value| format!("\"{value}\"")).collect();
            Err(wrong("enum").with_detail(format!("Valid values are {}, and \"{last}\".", first.join(", "))))
        }
    }
}
