//! What COLLATE may name: text is ordered by its bytes everywhere.

use datafusion::sql::sqlparser::ast::ObjectName;
pub(crate) use quire_binder::check_collation as check_name;

use crate::SqlError;
use crate::syntax::identifiers::split;

/// 0A000 for the order of a language, 42704 for what is no collation.
pub(crate) fn check(collation: &ObjectName) -> Result<(), SqlError> {
    let (schema, name) = split(collation)?;
    check_name(&name).and_then(|()| match schema.as_deref() {
        None | Some("pg_catalog") => Ok(()),
        Some(_) => Err(missing(&name)),
    })
}

/// Of a column, whose table would be lost for it, that of a language is no error: this gives what the user is to be told.
pub(crate) fn check_of_column(collation: &ObjectName, column: &str) -> Result<Option<String>, SqlError> {
    match check(collation) {
        Err(error) if error.code == "0A000" => Ok(Some(format!("{}: column \"{column}\" is ordered by its bytes", error.message))),
        checked => checked.map(|()| None),
    }
}

fn missing(name: &str) -> SqlError {
    SqlError::new("42704", format!("collation \"{name}\" for encoding \"UTF8\" does not exist"))
}

#[cfg(test)]
mod tests {
    use super::check_name;

    #[test]
    fn orders_of_languages_are_told_from_what_is_none() {
        let code = |name: &str| check_name(name).map_or_else(|error| error.code, |()| "");
        for (name, wanted) in [
            ("C", ""),
            ("C.utf8", ""),
            ("sv-x-icu", "0A000"),
            ("en_US", "0A000"),
            ("de_DE.utf8", "0A000"),
            ("nope", "42704"),
            ("und-x-icu", "0A000"),
        ] {
            assert_eq!(code(name), wanted, "{name}");
        }
    }
}
