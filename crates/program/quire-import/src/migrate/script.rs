//! Splits the output of pg_dump into statements.
//!
//! pg_dump writes keywords in upper case and quotes each name that has an upper-case letter, so a name is never taken for a keyword.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

/// The maximum length of a statement's summary: enough for the kind of statement and two long names.
const SUMMARY_CHARS_MAX: usize = 120;

pub(super) struct Statement<'a> {
    pub(super) sql: &'a str,
    /// The statement's keywords outside parentheses.
    keywords: Vec<&'a str>,
}

impl Statement<'_> {
    /// Whether a statement from pg_dump can be skipped: it sets a replica identity, which Quire does not need since it publishes no
    /// changes, or turns off a timeout that the session has already turned off.
    pub(super) fn is_needless(&self) -> bool {
        matches!(self.keywords[..], ["ALTER", "TABLE", "ONLY", "REPLICA", "IDENTITY", ..])
            || self.is_setting() && self.sql.ends_with("_timeout = 0;")
    }

    /// Whether the statement is ENABLE ALWAYS or ENABLE REPLICA TRIGGER. Such a trigger would fire for the rows that the migration writes.
    fn enables_replica_trigger(&self) -> bool {
        matches!(self.keywords[..], ["ALTER", "TABLE", "ENABLE", "ALWAYS" | "REPLICA", "TRIGGER"])
    }

    /// Whether the statement adds a CHECK or NOT NULL that is NOT VALID. The source may have rows that such a constraint refuses.
    fn adds_unvalidated_check(&self) -> bool {
        matches!(self.keywords[..], ["ALTER", "TABLE" | "DOMAIN", "ADD", "CONSTRAINT", "CHECK" | "NOT", .., "NOT", "VALID"])
    }

    /// Returns the name after the keyword CONSTRAINT, as pg_dump writes it.
    fn constraint_name(&self) -> Option<&str> {
        let (mut at, mut start) = (0, None);
        while at < self.sql.len() {
            let end = at + token_bytes(&self.sql[at..])?;
            match (&self.sql[at..end], start) {
                ("CONSTRAINT", None) => start = Some(end + 1),
                (" ", Some(start)) if at > start => return self.sql.get(start..at),
                _ => {}
            }
            at = end;
        }
        None
    }

    pub(super) fn is_setting(&self) -> bool {
        matches!(self.keywords[..], ["SET", ..])
    }
}

/// Divides a schema's statements into those that run before the rows are copied, and those that must wait for the end of the migration:
/// the enabling of replica triggers, and NOT VALID constraints with their comments.
pub(super) fn early_and_late<'a>(statements: &[Statement<'a>]) -> (Vec<&'a str>, Vec<&'a str>) {
    let unvalidated: BTreeSet<&str> =
        statements.iter().filter(|statement| statement.adds_unvalidated_check()).filter_map(Statement::constraint_name).collect();
    let (mut early, mut late) = (vec![], vec![]);
    for statement in statements.iter().filter(|statement| !statement.is_needless()) {
        let is_late = match statement.keywords[..] {
            ["COMMENT", "ON", "CONSTRAINT", ..] => statement.constraint_name().is_some_and(|name| unvalidated.contains(name)),
            _ => statement.enables_replica_trigger() || statement.adds_unvalidated_check(),
        };
        if is_late { late.push(statement.sql) } else { early.push(statement.sql) }
    }
    (early, late)
}

/// Returns the beginning of an SQL statement, on one line.
pub(super) fn summary(sql: &str) -> String {
    let line = sql.split_whitespace().collect::<Vec<_>>().join(" ");
    line.char_indices().nth(SUMMARY_CHARS_MAX).map_or_else(|| line.clone(), |(end, _)| format!("{}…", &line[..end]))
}

/// Splits a pg_dump script into statements, omitting the comments and psql commands between them.
pub(super) fn split(script: &str) -> Result<Vec<Statement<'_>>> {
    let (mut statements, mut keywords) = (vec![], vec![]);
    let (mut at, mut start, mut depth) = (0, None, 0_usize);
    while at < script.len() {
        let rest = &script[at..];
        let token =
            &rest[..token_bytes(rest).with_context(|| format!("a quote in the output of pg_dump has no end: {}", summary(rest)))?];
        if !token.trim().is_empty() && !token.starts_with("--") && !token.starts_with('\\') {
            start.get_or_insert(at);
        }
        at += token.len();
        match token {
            // The body of a function after BEGIN ATOMIC has semicolons, as the actions of a rule have within parentheses.
            "(" | "ATOMIC" | "CASE" => depth += 1,
            ")" | "END" => depth = depth.checked_sub(1).with_context(|| format!("the output of pg_dump has an unmatched {token}"))?,
            _ if depth > 0 => {}
            ";" => {
                statements.extend(start.take().map(|start| Statement { sql: &script[start..at], keywords: std::mem::take(&mut keywords) }))
            }
            _ if token.bytes().all(|byte| byte.is_ascii_uppercase()) => keywords.push(token),
            _ => {}
        }
    }
    ensure!(start.is_none(), "the output of pg_dump ends within a statement");
    Ok(statements)
}

/// Splits a statement into words, quoted texts and single characters.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (token, rest) = text.split_at_checked(token_bytes(text).unwrap_or(text.len())).filter(|(token, _)| !token.is_empty())?;
        text = rest;
        Some(token)
    })
}

/// Returns the byte length of a text's first token, or `None` for an unterminated quote. A doubled quote yields two tokens, which does not
/// affect where statements end.
fn token_bytes(text: &str) -> Option<usize> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii();
    let enclosed = |quote: &str| Some(text[quote.len()..].find(quote)? + 2 * quote.len());
    match text.as_bytes() {
        [b'-', b'-', ..] | [b'\\', ..] => Some(text.find('\n').unwrap_or(text.len())),
        // pg_dump doubles quotes in E'…' too.
        [b'\'' | b'"', ..] => enclosed(&text[..1]),
        [b'$', ..] => match text[1..].trim_start_matches(is_word).strip_prefix('$') {
            Some(body) => enclosed(&text[..text.len() - body.len()]),
            None => Some(1),
        },
        _ => Some(text.find(|c| !is_word(c) && c != '$').unwrap_or(text.len()).max(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_semicolon_outside_everything_ends_a_statement() -> Result<()> {
        let statements = [
            "COMMENT ON TABLE \"a;\"\"é\" IS 'it''s;\n\\x -- \\';",
            "CREATE FUNCTION f() AS $_$ $$; ' $1 $_$;",
            "CREATE FUNCTION g(atomic int) BEGIN ATOMIC SELECT CASE WHEN $1 THEN 1 END AS \"END\"; SELECT 2; END;",
            "CREATE RULE r AS ON INSERT TO t DO (NOTIFY a; NOTIFY b);",
        ];
        let script = format!("\\restrict key\n{}\n\\unrestrict key", statements.join("\n-- Name: it's; Type: x\n"));
        assert_eq!(split(&script)?.iter().map(|statement| statement.sql).collect::<Vec<_>>(), statements);
        Ok(())
    }

    #[test]
    fn a_script_that_is_cut_off_is_refused() {
        for script in ["SELECT 1", "SELECT ';", "SELECT $a$;$b$;", "SELECT (;", "SELECT );", "$"] {
            assert!(split(script).is_err(), "{script}");
        }
    }

    #[test]
    fn constraints_that_rows_may_violate_wait_with_their_comments() -> Result<()> {
        let early = [
            "ALTER TABLE ONLY s.t ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES s.u(a) NOT VALID;",
            "ALTER TABLE s.t ADD CONSTRAINT e CHECK ((a > 0)) NOT ENFORCED;",
            "COMMENT ON CONSTRAINT \"a c\" ON s.t IS 'x';",
        ];
        let late = [
            "ALTER TABLE s.t\n    ADD CONSTRAINT \"a b\" CHECK ((a > 0)) NO INHERIT NOT VALID;",
            "ALTER TABLE s.t\n    ADD CONSTRAINT n NOT NULL a NOT VALID;",
            "ALTER DOMAIN s.d\n    ADD CONSTRAINT c CHECK ((VALUE > 0)) NOT VALID;",
            "COMMENT ON CONSTRAINT \"a b\" ON s.t IS 'x';",
        ];
        let script = format!("{}\n{}", late.join("\n"), early.join("\n"));
        assert_eq!(early_and_late(&split(&script)?), (early.to_vec(), late.to_vec()));
        Ok(())
    }

    #[test]
    fn names_are_not_taken_for_keywords() -> Result<()> {
        for (sql, expected) in [
            ("ALTER TABLE ONLY s.t REPLICA IDENTITY USING INDEX i;", (true, false)),
            ("ALTER TABLE s.\"T\" ENABLE ALWAYS TRIGGER t;", (false, true)),
            ("ALTER TABLE ONLY replica.identity ADD CONSTRAINT \" REPLICA IDENTITY \" UNIQUE (a);", (false, false)),
        ] {
            let statement = &split(sql)?[0];
            assert_eq!((statement.is_needless(), statement.enables_replica_trigger()), expected, "{sql}");
        }
        Ok(())
    }
}
