//! Checks the source's settings and catalog for problems with a migration, and reports all findings.

use std::collections::BTreeMap;

use anyhow::Result;

use super::catalog::{RELATIONS, ReplicatedChanges, Table};
use super::definition::{created, mentions};
use super::replication::Replication;
use super::script::summary;
use super::session::{Session, list};
use super::source::Source;
use crate::output::say;

/// A list of SQL conditions to evaluate on the source, each with the message to report if it is true.
type Checks = [(&'static str, &'static str)];

const OBSTACLES: &Checks = &[
    (
        "current_setting('wal_level') <> 'logical'",
        "wal_level is not logical: run ALTER SYSTEM SET wal_level = logical and restart the source",
    ),
    ("pg_is_in_recovery()", "the source is a standby: use its primary"),
    (
        "current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots) < 2",
        "the source has fewer than two free replication slots: raise max_replication_slots",
    ),
    ("NOT has_database_privilege(current_database(), 'CREATE')", "the source's user needs CREATE on the database, for publications"),
    (
        "current_setting('synchronous_standby_names') LIKE '%*%'",
        "synchronous_standby_names has *, so the source could take the migration for a synchronous standby: name the standbys",
    ),
];

const UNSUPPORTED: &Checks = &[("EXISTS (SELECT FROM pg_largeobject_metadata)", "the database has large objects")];

const NOTES: &Checks = &[
    (
"(SELECT datcollate !~ '^(C|POSIX)($|[.])' AND coalesce(to_json(d) ->> 'datlocprovider', 'c') = 'c' FROM pg_database d WHERE datname = current_database())
         OR EXISTS (SELECT FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation WHERE collprovider = 'c' AND collcollate !~ '^(C|POSIX)($|[.])')",
"the source has collations of libc, for which Quire takes ICU's rules: punctuation may sort differently",
),
    (
        "EXISTS (SELECT FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase WHERE setdatabase = 0 OR datname = current_database())",
        "the settings of ALTER DATABASE and ALTER ROLE are not copied: \\drds in psql lists them",
    ),
    (
        "EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron')",
        "the jobs of pg_cron are not copied, because they would run on both servers: schedule them after the switch",
    ),
    ("(SELECT datacl IS NOT NULL FROM pg_database WHERE datname = current_database())", "the rights of GRANT … ON DATABASE are not copied"),
];

#[derive(Default)]
pub(super) struct Findings {
    /// Problems that block the migration regardless of options.
    pub(super) obstacles: Vec<String>,
    /// Objects that Quire does not support. `--skip-unsupported` continues without them.
    pub(super) unsupported: Vec<String>,
    pub(super) notes: Vec<String>,
    /// The names of the objects that could not be created, each with the index in `unsupported` of its cause.
    missing: Vec<(String, usize)>,
    /// The statements that have failed for want of a missing object, by the index in `unsupported` of their cause.
    consequences: BTreeMap<usize, Vec<String>>,
}

impl Findings {
    pub(super) async fn of_server(source: &Source) -> Result<Findings> {
        let mut obstacles = failing(source, OBSTACLES).await?;
        obstacles.extend(Replication::open(&source.server).await.err().map(|error| format!("{error:#}")));
        let (unsupported, notes) = (failing(source, UNSUPPORTED).await?, failing(source, NOTES).await?);
        Ok(Findings { obstacles, unsupported, notes, ..Findings::default() })
    }

    /// Adds a statement that Quire has refused: as a consequence if it needs an object that is missing, and otherwise as a cause.
    pub(super) fn add_refusal(&mut self, sql: &str, reason: &str) {
        let needed = self.missing.iter().find(|(name, _)| reason.contains("does not exist") && mentions(sql, name));
        let cause = needed.map_or(self.unsupported.len(), |(_, cause)| *cause);
        if cause == self.unsupported.len() {
            self.unsupported.push(format!("{}\n      {reason}", summary(sql)));
        } else {
            self.consequences.entry(cause).or_default().push(sql.to_string());
        }
        self.missing.extend(created(sql).map(|name| (name.to_string(), cause)));
    }

    pub(super) fn is_missing(&self, name: &str) -> bool {
        self.missing.iter().any(|(missing, _)| missing == name)
    }

    /// Adds a note if the source and target databases have different locales, so that text without an explicit collation would sort
    /// differently. Each locale of the built-in provider sorts by code point, as C does.
    pub(super) async fn add_locale(&mut self, source: &Source, target: &Session) -> Result<()> {
        const OPTIONS: &str = "SELECT CASE WHEN j ->> 'datlocprovider' = 'i'
                THEN format('LOCALE_PROVIDER icu ICU_LOCALE %L', coalesce(j ->> 'daticulocale', j ->> 'datlocale'))
                WHEN j ->> 'datlocprovider' = 'b' THEN 'LOCALE ''C'''
                ELSE format('LOCALE %L', regexp_replace(j ->> 'datcollate', '^(C|POSIX)($|[.].*)', 'C')) END
            FROM (SELECT to_json(d) AS j FROM pg_database d WHERE datname = current_database()) own";
        let (wanted, found): (String, String) = (source.session.value(OPTIONS, &[]).await?, target.value(OPTIONS, &[]).await?);
        self.notes.extend(
            (wanted != found).then(|| format!("the target orders text by another locale than the source: create it with {wanted}")),
        );
        Ok(())
    }

    pub(super) async fn add_tables(&mut self, source: &Source, tables: &[&Table]) -> Result<()> {
        let query = format!(
            "SELECT format(message, c.oid::regclass) FROM {RELATIONS}, LATERAL (VALUES
                (NOT has_table_privilege(c.oid, 'SELECT'), 'the source''s user may not read %s'),
                (relkind = 'r' AND NOT pg_has_role(relowner, 'USAGE'), 'the source''s user must own %s to publish it'),
                (row_security_active(c.oid), 'row security hides rows of %s: the source''s user needs BYPASSRLS')
            ) checks (fails, message) WHERE fails AND (c.oid = ANY ($1) OR relkind = 'S') ORDER BY 1"
        );
        let oids: Vec<u32> = tables.iter().map(|table| table.oid).collect();
        self.obstacles.extend(source.session.values::<String>(&query, &[&oids]).await?);
        self.notes.extend(tables.iter().copied().filter_map(not_followed));
        Ok(())
    }

    pub(super) fn print(&self) {
        let mut unsupported = self.unsupported.clone();
        for (cause, statements) in &self.consequences {
            // Indexes and constraints have names without a schema, and are only counted.
            let names = list(statements.iter().filter_map(|sql| created(sql)).filter(|name| name.contains('.')).map(str::to_string));
            let among = if names.is_empty() { names } else { format!(", among them those that create {names}") };
            unsupported[*cause].push_str(&format!("\n      statements that fail in consequence: {}{among}", statements.len()));
        }
        for (heading, lines) in [("Notes", &self.notes), ("Not supported by Quire", &unsupported), ("To fix first", &self.obstacles)] {
            if !lines.is_empty() {
                say!("{heading}:\n  {}\n", lines.join("\n  "));
            }
        }
    }
}

pub(super) fn not_followed(table: &Table) -> Option<String> {
    let text = match table.followed {
        ReplicatedChanges::All => return None,
        ReplicatedChanges::Inserts => {
            "has no replica identity: its inserts are followed, but its updates and deletes arrive only with --finish"
        }
        ReplicatedChanges::Nothing => "is unlogged or has no replica identity: it is copied, but its changes arrive only with --finish",
    };
    Some(format!("{} {text}", table.label))
}

async fn failing(source: &Source, checks: &Checks) -> Result<Vec<String>> {
    let mut messages = vec![];
    for (condition, message) in checks {
        if source.session.value(&format!("SELECT {condition}"), &[]).await? {
            messages.push(message.to_string());
        }
    }
    Ok(messages)
}
