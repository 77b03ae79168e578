//! Tells from the text of trigger functions whether they may read or write tables.
//!
//! The answer errs on the safe side: a keyword in a comment or a message makes a statement write row by row, which costs only time.

use std::collections::HashSet;
use std::sync::Arc;

use quire_types::function_properties::{Properties, Property};
use quire_types::{Catalog, FunctionBody, FunctionDef, TriggerDef};

/// The strongest way in which a trigger function may access tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TableAccess {
    None,
    /// The trigger function accesses no table, but the order of its calls is visible through sequences, notices or notifications.
    Ordered,
    Reads,
    Writes,
}

/// Returns the strongest table access of the triggers' WHEN conditions, their functions, and the functions that those call.
pub(crate) fn table_access(triggers: &[Arc<TriggerDef>], catalog: &Catalog) -> TableAccess {
    let mut seen = HashSet::new();
    let functions = triggers.iter().filter_map(|trigger| catalog.functions.get(trigger.function));
    let mut texts: Vec<&str> = functions.filter(|function| seen.insert(function.id)).map(|function| body(function)).collect();
    texts.extend(triggers.iter().filter_map(|trigger| trigger.condition.as_deref()).collect::<HashSet<_>>());
    let mut access = TableAccess::None;
    while let Some(text) = texts.pop().filter(|_| access < TableAccess::Writes) {
        let text = text.to_lowercase();
        let words = words(&text);
        access = access.max(access_by_keywords(&words));
        let names: HashSet<&str> = words.iter().map(|word| word.text).collect();
        let is_named = |name: &str| if name.chars().all(is_in_word) { names.contains(name) } else { text.contains(name) };
        let called = catalog.functions.0.values().filter(|function| is_named(&function.name.to_lowercase()) && seen.insert(function.id));
        texts.extend(called.map(|function| body(function)));
    }
    access
}

fn body(function: &FunctionDef) -> &str {
    match &function.body {
        FunctionBody::Text(sql) | FunctionBody::Parsed { sql, .. } => sql,
    }
}

/// A word in a trigger function's source, with all the text that follows it.
struct Word<'a> {
    text: &'a str,
    rest: &'a str,
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Splits a text into words, skipping a word that is a whole string constant, as in `TG_OP = 'UPDATE'`.
fn words(mut text: &str) -> Vec<Word<'_>> {
    let mut words = vec![];
    while let Some(start) = text.find(is_in_word) {
        let (before, from_word) = text.split_at(start);
        let (word, rest) = from_word.split_at(from_word.find(|c| !is_in_word(c)).unwrap_or(from_word.len()));
        if !(before.ends_with('\'') && rest.starts_with('\'')) {
            words.push(Word { text: word, rest });
        }
        text = rest;
    }
    words
}

fn access_by_keywords(words: &[Word<'_>]) -> TableAccess {
    const WRITING: [&[&str]; 10] = [
        &["insert", "into"],
        &["update", "set"],
        &["delete", "from"],
        &["merge", "into"],
        &["execute"],
        &["truncate"],
        &["copy", "from"],
        &["alter", "table"],
        &["drop", "table"],
        &["refresh", "view"],
    ];
    let has = |keyword: &&str| words.iter().any(|word| word.text == *keyword);
    if WRITING.iter().any(|keywords| keywords.iter().all(has)) {
        return TableAccess::Writes;
    }
    let reads = has(&"table") || (0..words.len()).any(|at| words[at].text == "from" && is_before_relation(&words[..at], words[at].rest));
    if reads {
        return TableAccess::Reads;
    }
    let tells = has(&"raise") && ["debug", "log", "info", "notice", "warning"].iter().any(has);
    let effects = [Property::ChangesSequence, Property::ChangesSetting, Property::Notifies, Property::UsesAdvisoryLocks];
    if tells || has(&"notify") || words.iter().any(|word| Properties::of(word.text).has_any(&effects)) {
        TableAccess::Ordered
    } else {
        TableAccess::None
    }
}

/// Whether a FROM keyword may introduce a relation. It does not in `IS DISTINCT FROM` or `extract(field FROM …)`, or before a constant or a
/// field of NEW or OLD.
fn is_before_relation(before: &[Word<'_>], rest: &str) -> bool {
    let is_operator = match before {
        [.., first, second] => {
            matches!((first.text, second.text), ("is" | "not", "distinct")) || first.text == "extract" && first.rest.starts_with('(')
        }
        _ => false,
    };
    let rest = rest.trim_start();
    let is_value = rest.starts_with(|c: char| c.is_ascii_digit() || c == '\'') || rest.starts_with("new.") || rest.starts_with("old.");
    !is_operator && !is_value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_tell_what_a_body_does() {
        for (body, expected) in [
            ("if tg_op = 'update' then new.set := 1; end if; return new;", TableAccess::None),
            ("if new.a is not distinct from b then new.at := extract(epoch from now()); end if;", TableAccess::None),
            ("new.code := substring(new.name from 2); new.name := trim(both from new.name);", TableAccess::None),
            ("perform pg_notify('changed', new.id::text);", TableAccess::Ordered),
            ("raise exception 'too large';", TableAccess::None),
            ("new.n := count(*) from t;", TableAccess::Reads),
            ("select extract(day from at) into n from\"t\";", TableAccess::Reads),
            ("select extract, b from t;", TableAccess::Reads),
            ("if exists (table t) then return null; end if;", TableAccess::Reads),
            ("update t set n = 1;", TableAccess::Writes),
            ("insert /* a row */ into t values (1);", TableAccess::Writes),
            ("execute tg_argv[0];", TableAccess::Writes),
        ] {
            assert_eq!(access_by_keywords(&words(body)), expected, "{body}");
        }
    }
}
