//! The parts of PostgreSQL that Quire lacks: which rows their statistics views have, and under which names they are reset.

use datafusion::common::ScalarValue;
use quire_error::{SqlError, sqlstate};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::counters::Subject;

use super::columns::Columns;

/// The caches of `pg_stat_slru`, each with its name in PostgreSQL 15 and in 18.
const CACHES: [[&str; 2]; 8] = [
    ["CommitTs", "commit_timestamp"],
    ["MultiXactMember", "multixact_member"],
    ["MultiXactOffset", "multixact_offset"],
    ["Notify", "notify"],
    ["Serial", "serializable"],
    ["Subtrans", "subtransaction"],
    ["Xact", "transaction"],
    ["other", "other"],
];

const ALL_CONTEXTS: &str = "bulkread bulkwrite init normal vacuum";

/// The kinds of processes in `pg_stat_io`, each with the contexts in which it uses relations, and whether it has temporary ones.
const PROCESSES: [(&str, &str, bool); 14] = [
    ("client backend", ALL_CONTEXTS, true),
    ("autovacuum launcher", "bulkread init normal", false),
    ("autovacuum worker", "bulkread init normal vacuum", false),
    ("background worker", ALL_CONTEXTS, true),
    ("walsender", ALL_CONTEXTS, true),
    ("slotsync worker", ALL_CONTEXTS, true),
    ("standalone backend", ALL_CONTEXTS, false),
    ("background writer", "init normal", false),
    ("checkpointer", "init normal", false),
    ("io worker", ALL_CONTEXTS, true),
    ("startup", ALL_CONTEXTS, false),
    ("walreceiver", "", false),
    ("walsummarizer", "", false),
    ("walwriter", "", false),
];

/// A row of a view about a part that Quire lacks.
pub struct AbsentPart {
    /// The subject whose last reset the row shows.
    pub subject: Subject,
    /// The columns that tell the row from the others.
    pub names: Columns,
}

/// Returns the rows of a view, or `None` if it is not about a part that Quire lacks.
pub fn rows_of(view: &str, version: PostgresVersion) -> Option<Vec<AbsentPart>> {
    let text = |value: &str| ScalarValue::Utf8(Some(value.to_string()));
    let part = view.strip_prefix("pg_stat_")?;
    let row = |names: Columns| AbsentPart { subject: Subject::Server(part.to_string()), names };
    let mut rows = vec![];
    match part {
        "archiver" | "bgwriter" | "checkpointer" | "recovery_prefetch" | "wal" => rows.push(row(vec![])),
        "slru" => {
            for names in &CACHES {
                rows.push(AbsentPart { subject: cache_subject(names), names: vec![("name", text(cache_name(names, version)))] });
            }
        }
        "io" => {
            for (process, contexts, has_temporary) in PROCESSES {
                let relations = contexts.split_whitespace().map(|context| ("relation", context));
                let others = has_temporary.then_some(("temp relation", "normal")).into_iter().chain([("wal", "init"), ("wal", "normal")]);
                for (object, context) in relations.chain(others) {
                    rows.push(row(vec![("backend_type", text(process)), ("object", text(object)), ("context", text(context))]));
                }
            }
        }
        _ => return None,
    }
    Some(rows)
}

fn cache_name(names: &[&'static str; 2], version: PostgresVersion) -> &'static str {
    names[usize::from(version == PostgresVersion::V18)]
}

fn cache_subject(names: &[&'static str; 2]) -> Subject {
    Subject::Server(format!("slru {}", names[1]))
}

/// Returns what `pg_stat_reset_slru` resets: all caches without a name, and the cache `other` for an unknown one.
pub fn reset_caches(name: Option<&str>, version: PostgresVersion) -> Vec<Subject> {
    let Some(name) = name else { return CACHES.iter().map(cache_subject).collect() };
    let named = CACHES.iter().find(|names| cache_name(names, version) == name);
    vec![cache_subject(named.unwrap_or(&CACHES[CACHES.len() - 1]))]
}

/// Returns what `pg_stat_reset_shared` resets. Fails with 22023 for a target that the version does not know. In version 18, NULL stands
/// for all targets.
pub fn reset_shared(target: Option<&str>, version: PostgresVersion) -> Result<Vec<Subject>, SqlError> {
    let targets: &[&str] = match version {
        PostgresVersion::V15 => &["archiver", "bgwriter", "recovery_prefetch", "wal"],
        PostgresVersion::V18 => &["archiver", "bgwriter", "checkpointer", "io", "recovery_prefetch", "slru", "wal"],
    };
    let subjects = |target: &str| if target == "slru" { reset_caches(None, version) } else { vec![Subject::Server(target.to_string())] };
    let Some(target) = target else {
        return Ok(if version == PostgresVersion::V15 { vec![] } else { targets.iter().copied().flat_map(subjects).collect() });
    };
    if !targets.contains(&target) {
        let others: String = targets[..targets.len() - 1].iter().map(|known| format!("\"{known}\", ")).collect();
        let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized reset target: \"{target}\""));
        return Err(error.with_hint(format!("Target must be {others}or \"wal\".")));
    }
    Ok(subjects(target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_names_the_subjects_of_its_views_rows() -> Result<(), SqlError> {
        for (target, count) in [("wal", 1), ("slru", 8), ("io", 79)] {
            let rows = rows_of(&format!("pg_stat_{target}"), PostgresVersion::V18).unwrap_or_default();
            for given in [Some(target), None] {
                let reset = reset_shared(given, PostgresVersion::V18)?;
                assert_eq!(rows.iter().filter(|row| reset.contains(&row.subject)).count(), count, "{target}");
            }
        }
        assert_eq!(reset_caches(Some("Xact"), PostgresVersion::V15), reset_caches(Some("transaction"), PostgresVersion::V18));
        assert!(reset_shared(Some("io"), PostgresVersion::V15).is_err());
        assert!(rows_of("pg_stat_activity", PostgresVersion::V15).is_none());
        Ok(())
    }
}
