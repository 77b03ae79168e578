//! Redacts possible passwords from the statements and error messages that are logged.

use quire_error::sqlstate;
use quire_sql::SqlError;

const NOT_LOGGED: &str = "(not logged: it may hold a password)";

/// Returns a statement's text and its error message with anything that may be a password redacted.
pub(crate) fn without_passwords(mut sql: String, error: Option<&SqlError>) -> (String, Option<&str>) {
    let is_misread = error.is_some_and(|error| matches!(error.code, sqlstate::SYNTAX_ERROR | sqlstate::FEATURE_NOT_SUPPORTED));
    if mentions_password(&sql) || is_misread && defines_role(&sql) {
        return (NOT_LOGGED.into(), None);
    }
    let Some(error) = error else { return (sql, None) };
    if error.code != sqlstate::SYNTAX_ERROR {
        return (sql, Some(&error.message));
    }
    // Any word of a text that does not parse may be mistyped, so any constant in it may be a password.
    if let Some(at) = first_constant(&sql) {
        sql.truncate(at);
        sql.push('…');
    }
    let quotes_logged_text = error.message.split('"').skip(1).all(|quoted| sql.contains(quoted));
    let message = quotes_logged_text.then_some(error.message.as_str());
    (sql, message)
}

fn mentions_password(sql: &str) -> bool {
    let word = b"password";
    sql.as_bytes().windows(word.len()).any(|part| part.eq_ignore_ascii_case(word))
}

/// Whether the text has CREATE or ALTER before ROLE, USER or GROUP.
fn defines_role(sql: &str) -> bool {
    let words = || sql.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let is_among = |word: &str, among: &[&str]| among.iter().any(|one| word.eq_ignore_ascii_case(one));
    words().zip(words().skip(1)).any(|(verb, noun)| is_among(verb, &["create", "alter"]) && is_among(noun, &["role", "user", "group"]))
}

/// Returns the offset of the first quote or dollar quote in `sql`. A parameter such as `$1` does not count.
fn first_constant(sql: &str) -> Option<usize> {
    let is_parameter = |at: usize| sql[at..].starts_with('$') && sql[at + 1..].starts_with(|c: char| c.is_ascii_digit());
    sql.match_indices(['\'', '$']).map(|(at, _)| at).find(|at| !is_parameter(*at))
}

#[cfg(test)]
mod tests {
    use super::mentions_password;

    #[test]
    fn statements_about_passwords() {
        assert!(mentions_password("ALTER ROLE quire PassWord 'x'") && mentions_password("password"));
        assert!(!mentions_password("SELECT pass, word") && !mentions_password(""));
    }
}
