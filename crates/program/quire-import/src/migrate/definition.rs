//! Reads single statements of pg_dump: what they define, how they are undone, and the parts of a CREATE TABLE.

use std::collections::BTreeSet;

use super::script::tokens;

const NO_INHERIT: &str = " NO INHERIT";

/// Splits a text at each separator that is outside quotes and brackets, and omits empty parts.
fn split(text: &str, is_separator: impl Fn(&str) -> bool) -> Vec<&str> {
    let (mut parts, mut start, mut at, mut depth) = (vec![], 0, 0, 0_usize);
    for token in tokens(text) {
        match token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ if depth == 0 && is_separator(token) => {
                parts.push(text[start..at].trim());
                start = at + token.len();
            }
            _ => {}
        }
        at += token.len();
    }
    parts.push(text[start..].trim());
    parts.retain(|part| !part.is_empty());
    parts
}

/// Returns a statement's words, without ONLY and UNLOGGED. A qualified name is one word, and so is a text in parentheses.
pub(super) fn words(sql: &str) -> Vec<&str> {
    let mut words = split(sql, |token| token == ";" || token.trim().is_empty());
    words.retain(|word| !["ONLY", "UNLOGGED"].contains(word));
    words
}

/// Returns the name of the object that a statement creates, if other statements can refer to it.
pub(super) fn created(sql: &str) -> Option<&str> {
    match words(sql)[..] {
        ["CREATE", "FUNCTION" | "PROCEDURE" | "AGGREGATE", call, ..] => {
            Some(&call[..tokens(call).take_while(|token| *token != "(").map(str::len).sum::<usize>()])
        }
        ["CREATE", "TABLE" | "VIEW" | "TYPE" | "DOMAIN" | "SEQUENCE" | "COLLATION" | "INDEX", name, ..]
        | ["CREATE", "MATERIALIZED" | "FOREIGN" | "UNIQUE", _, name, ..]
        | ["CREATE", "EXTENSION", "IF", "NOT", "EXISTS", name, ..]
        | ["ALTER", "TABLE", _, "ADD", "CONSTRAINT", name, ..] => Some(name),
        _ => None,
    }
}

pub(super) fn created_table(sql: &str) -> Option<&str> {
    if let ["CREATE", "TABLE", name, ..] = words(sql)[..] { Some(name) } else { None }
}

/// Returns the list of the tables from which a CREATE TABLE inherits.
pub(super) fn parents(sql: &str) -> Option<&str> {
    words(sql).into_iter().skip_while(|word| *word != "INHERITS").nth(1)
}

/// Whether a statement has the name, and not just as a part of a longer word.
pub(super) fn mentions(sql: &str, name: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
    sql.match_indices(name).any(|(at, _)| !sql[..at].ends_with(is_word) && !sql[at + name.len()..].starts_with(is_word))
}

/// Returns the words that a statement shares with any statement that takes its place, for the kinds that need no undoing before that.
pub(super) fn subject(sql: &str) -> Option<Vec<&str>> {
    let words = words(sql);
    let length = match words[..] {
        ["CREATE", "VIEW" | "FUNCTION" | "PROCEDURE" | "SEQUENCE", _, ..] => 3,
        ["ALTER", .., "OWNER", "TO", _] | ["COMMENT", .., "IS", _] => words.len() - 1,
        _ => return None,
    };
    Some(words[..length].to_vec())
}

/// Returns the statement that undoes a definition, for the kinds that hold no rows of their own. It never cascades.
pub(super) fn undo(sql: &str) -> Option<String> {
    let words = words(sql);
    Some(match words[..] {
        ["ALTER", "TABLE", table, "ADD", "CONSTRAINT", name, ..] => {
            format!("ALTER TABLE IF EXISTS {table} DROP CONSTRAINT IF EXISTS {name}")
        }
        ["ALTER", "DOMAIN", domain, "ADD", "CONSTRAINT", name, ..] => format!("ALTER DOMAIN {domain} DROP CONSTRAINT IF EXISTS {name}"),
        ["ALTER", "TABLE", table, "ATTACH", "PARTITION", name, ..] => format!("ALTER TABLE IF EXISTS {table} DETACH PARTITION {name}"),
        ["ALTER", "TABLE", table, "ALTER", "COLUMN", name, "SET", "DEFAULT", ..] => {
            format!("ALTER TABLE IF EXISTS ONLY {table} ALTER COLUMN {name} DROP DEFAULT")
        }
        ["ALTER", "TABLE", table, "ALTER", "COLUMN", name, "SET", "NOT", "NULL"]
        | ["ALTER", "TABLE", table, "ADD", "NOT", "NULL", name, ..] => {
            format!("ALTER TABLE IF EXISTS {table} ALTER COLUMN {name} DROP NOT NULL")
        }
        ["CREATE", "INDEX", name, "ON", table, ..] | ["CREATE", "UNIQUE", "INDEX", name, "ON", table, ..] => {
            format!("DROP INDEX IF EXISTS {}.{name}", split(table, |token| token == ".").first()?)
        }
        ["CREATE", kind @ ("VIEW" | "SEQUENCE"), name, ..] => format!("DROP {kind} IF EXISTS {name}"),
        ["CREATE", "MATERIALIZED", "VIEW", name, ..] => format!("DROP MATERIALIZED VIEW IF EXISTS {name}"),
        ["CREATE", kind @ ("TRIGGER" | "POLICY"), name, ..] => {
            format!("DROP {kind} IF EXISTS {name} ON {}", words.iter().skip_while(|word| **word != "ON").nth(1)?)
        }
        _ => return None,
    })
}

/// When a new definition runs. All but the first stage wait until the target has caught up, because earlier rows may violate them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    AtOnce,
    Constraint,
    /// A partition is attached when it has its indexes, because it would otherwise get a second set.
    Partition,
    Reference,
}

pub(super) fn stage(sql: &str) -> Stage {
    match words(sql)[..] {
        ["ALTER", "TABLE", _, "ADD", "CONSTRAINT", _, "FOREIGN", ..] | ["ALTER", "INDEX", _, "ATTACH", ..] => Stage::Reference,
        ["ALTER", "TABLE", _, "ATTACH", ..] => Stage::Partition,
        ["ALTER", _, _, "ADD", "CONSTRAINT" | "NOT", ..] | ["ALTER", .., "SET", "NOT", "NULL"] | ["CREATE", "UNIQUE", ..] => {
            Stage::Constraint
        }
        _ => Stage::AtOnce,
    }
}

/// Returns the name and the labels, as SQL literals, of the enum that a statement creates.
pub(super) fn enumeration(sql: &str) -> Option<(&str, Vec<&str>)> {
    let ["CREATE", "TYPE", name, "AS", "ENUM", labels] = words(sql)[..] else { return None };
    Some((name, elements(labels)?))
}

fn elements(list: &str) -> Option<Vec<&str>> {
    Some(split(list.strip_prefix('(')?.strip_suffix(')')?, |token| token == ","))
}

/// Turns the defaults and constraints within a CREATE TABLE into statements of their own, so that each can change by itself. Any other
/// statement, and each of the results, stays as it is.
pub(super) fn parts(sql: &str) -> Vec<String> {
    table_parts(sql).unwrap_or_else(|| vec![sql.to_string()])
}

fn table_parts(sql: &str) -> Option<Vec<String>> {
    let ["CREATE", "TABLE", table, list, ..] = words(sql)[..] else { return None };
    let (mut columns, mut parts) = (vec![], vec![]);
    for element in elements(list)? {
        let element_words = words(element);
        let name = *element_words.first()?;
        if let ["CONSTRAINT", _, "NOT", "NULL", column, ..] | ["NOT", "NULL", column, ..] = element_words[..] {
            let constraint = element_words.get(1).copied().filter(|_| name == "CONSTRAINT");
            parts.push(not_null(table, column, constraint, element.ends_with(NO_INHERIT)));
            continue;
        }
        if name == "CONSTRAINT" {
            parts.push(format!("ALTER TABLE {table} ADD {element};"));
            continue;
        }
        // pg_dump writes the default, then NOT NULL, and the collation last.
        let collation = if let [.., "COLLATE", name] = element_words[..] { format!(" COLLATE {name}") } else { String::new() };
        let mut column = element.strip_suffix(collation.as_str())?;
        if let Some(rest) = column.strip_suffix(NO_INHERIT).unwrap_or(column).strip_suffix(" NOT NULL") {
            let pieces = split(rest, |token| token == "CONSTRAINT");
            parts.push(not_null(table, name, pieces.get(1).copied(), column.ends_with(NO_INHERIT)));
            column = pieces.first()?;
        }
        if let [rest, default] = split(column, |token| token == "DEFAULT")[..] {
            parts.push(format!("ALTER TABLE ONLY {table} ALTER COLUMN {name} SET DEFAULT {default};"));
            column = rest;
        }
        columns.push(format!("{column}{collation}"));
    }
    parts.insert(0, sql.replacen(list, &format!("({})", columns.join(", ")), 1));
    Some(parts)
}

/// Returns the statement that adds a NOT NULL constraint. A name of the form that PostgreSQL chooses is left out: pg_dump writes such a
/// name only once the table or the column has been renamed, and the constraint is then still the same.
fn not_null(table: &str, column: &str, name: Option<&str>, is_no_inherit: bool) -> String {
    let name = name.filter(|name| !name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '"').ends_with("_not_null"));
    let option = if is_no_inherit { NO_INHERIT } else { "" };
    match name {
        Some(name) => format!("ALTER TABLE {table} ADD CONSTRAINT {name} NOT NULL {column}{option};"),
        None if is_no_inherit => format!("ALTER TABLE {table} ADD NOT NULL {column}{option};"),
        None => format!("ALTER TABLE {table} ALTER COLUMN {column} SET NOT NULL;"),
    }
}

/// Pairs of a former and a present name, each quoted only where SQL requires it.
pub(super) type Renames = BTreeSet<(String, String)>;

pub(super) fn is_renamed(old: &str, new: &str, renames: &Renames) -> bool {
    let mut new = tokens(new);
    let agree = |old: &str, new: &str| old == new || renames.contains(&(old.to_string(), new.to_string()));
    tokens(old).all(|old| new.next().is_some_and(|new| agree(old, new))) && new.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_falls_into_parts_that_can_be_undone() {
        let found = parts(
            "CREATE TABLE s.t (\n \"a, b\" text[] DEFAULT ARRAY[1, 2] NOT NULL COLLATE s.c,\n CONSTRAINT c CHECK ((x IS NOT NULL))\n);",
        );
        assert_eq!(found[0], "CREATE TABLE s.t (\"a, b\" text[] COLLATE s.c);");
        assert_eq!(
            found.iter().map(String::as_str).filter_map(undo).collect::<Vec<_>>(),
            [
                "ALTER TABLE IF EXISTS s.t ALTER COLUMN \"a, b\" DROP NOT NULL",
                "ALTER TABLE IF EXISTS ONLY s.t ALTER COLUMN \"a, b\" DROP DEFAULT",
                "ALTER TABLE IF EXISTS s.t DROP CONSTRAINT IF EXISTS c"
            ]
        );
        assert_eq!(found.iter().map(String::as_str).flat_map(parts).collect::<Vec<_>>(), found);
    }

    #[test]
    fn a_not_null_is_a_part_in_each_form() {
        for (element, column, action) in [
            ("a int CONSTRAINT old_a_not_null1 NOT NULL", "a int", "ALTER COLUMN a SET NOT NULL"),
            ("a int DEFAULT 5 CONSTRAINT \"Old_a_not_null\" NOT NULL", "a int", "ALTER COLUMN a SET NOT NULL"),
            ("a text CONSTRAINT c NOT NULL NO INHERIT COLLATE s.c", "a text COLLATE s.c", "ADD CONSTRAINT c NOT NULL a NO INHERIT"),
            ("a int NOT NULL NO INHERIT", "a int", "ADD NOT NULL a NO INHERIT"),
            ("NOT NULL a", "", "ALTER COLUMN a SET NOT NULL"),
            ("CONSTRAINT c NOT NULL a", "", "ADD CONSTRAINT c NOT NULL a"),
        ] {
            let found = parts(&format!("CREATE TABLE s.t ({element});"));
            assert_eq!(found[..2], [format!("CREATE TABLE s.t ({column});"), format!("ALTER TABLE s.t {action};")]);
            assert!(undo(&found[1]).is_some() && stage(&found[1]) == Stage::Constraint, "{element}");
        }
    }

    #[test]
    fn names_are_matched_whole() {
        assert!(mentions("GRANT ALL ON TABLE s.t TO r;", "s.t") && !mentions("GRANT ALL ON TABLE s.t2 TO r;", "s.t"));
        let renames = Renames::from([("a".to_string(), "b".to_string())]);
        assert!(is_renamed("CREATE INDEX i ON s.t (a);", "CREATE INDEX i ON s.t (b);", &renames));
        assert!(!is_renamed("CREATE INDEX i ON s.t (a);", "CREATE INDEX i ON s.t (b, c);", &renames));
    }
}
