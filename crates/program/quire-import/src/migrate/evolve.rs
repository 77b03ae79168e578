//! Repeats the source's DDL in the target, from the difference between its present definitions and the stored ones.
//!
//! The stored definitions are those that the target has. What cannot be repeated stays a difference, which `--finish` lists.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::alter::{Alterations, apply};
use super::catalog::Tables;
use super::definition::{self, Stage, created, created_table, mentions, subject, words};
use super::reconcile;
use super::script::{self, summary};
use super::session::{Session, literal};
use super::state::{Phase, State};
use crate::output::{note, say};

const MATERIALIZED: &str = "CREATE MATERIALIZED VIEW ";

pub(super) struct Evolution {
    /// The source's definitions, in the order of pg_dump.
    wanted: Vec<String>,
    /// The definitions that the target has, or gets at the end of the migration.
    present: BTreeSet<String>,
}

impl Evolution {
    pub(super) async fn new(state: &State, wanted: Vec<String>) -> Result<Evolution> {
        Ok(Evolution { wanted, present: state.statements().await?.iter().map(String::as_str).flat_map(definition::parts).collect() })
    }

    pub(super) fn gained(&self) -> Vec<String> {
        self.wanted.iter().filter(|sql| !self.present.contains(*sql)).cloned().collect()
    }

    pub(super) fn lost(&self) -> Vec<String> {
        let wanted: BTreeSet<&String> = self.wanted.iter().collect();
        self.present.iter().filter(|sql| !wanted.contains(sql)).cloned().collect()
    }

    /// Makes, in one commit, all changes that the rows in the stream cannot violate.
    pub(super) async fn begin(&mut self, state: &mut State, tables: &Tables) -> Result<()> {
        let alterations = Alterations::new(state, tables);
        let before = self.present.clone();
        self.add_labels(&state.target).await?;
        state.begin().await?;
        let target = &state.target;
        target.run("SET LOCAL check_function_bodies = false").await?;

        // A rename changes the text of the definitions that use the name, and the target follows it by itself.
        let (renames, mut renamed) = (alterations.renames(target).await?, vec![]);
        if !renames.is_empty() {
            let gained: Vec<String> =
                self.wanted.iter().filter(|sql| !self.present.contains(*sql) || alterations.displaces(sql)).cloned().collect();
            for old in self.lost() {
                if let Some(new) = gained.iter().find(|new| definition::is_renamed(&old, new, &renames)) {
                    self.present.remove(&old);
                    renamed.push(new.clone());
                }
            }
        }
        let broken = self.broken(&alterations);
        self.undo(target, &broken).await?;
        self.create(target, |sql| sql.starts_with("CREATE SCHEMA ")).await?;
        let columns = alterations.drop_and_rename(target, &before).await?;
        for table in &alterations.dropped {
            self.forget(|sql| mentions(sql, &table.label));
        }
        self.forget(|sql| alterations.displaces(sql));
        // A view that could not be dropped reads the wrong table or column, and so is a difference.
        self.present.retain(|sql| !(sql.starts_with("CREATE VIEW ") && alterations.displaces(sql)));
        for (table, column) in &columns {
            self.forget(|sql| mentions(sql, table) && mentions(sql, column));
        }
        // A sequence goes with the column that owns it, and the source may have made another of the same name.
        for sql in &before {
            let ["ALTER", "SEQUENCE", name, "OWNED", ..] = words(sql)[..] else { continue };
            if !self.present.contains(sql) && !target.has_relation(name).await? {
                self.forget(|other| mentions(other, name));
            }
        }
        self.present.extend(renamed);
        for sql in self.lost() {
            let is_gone = match words(&sql)[..] {
                ["CREATE", "TABLE", name, ..] => !target.has_relation(name).await?,
                ["ALTER", "INDEX", _, "ATTACH", ..] => true,
                _ => false,
            };
            if is_gone {
                self.present.remove(&sql);
            }
        }
        // A new column may need a new type or function, and a new view or index may need a new column.
        let is_for_columns =
            |sql: &str| matches!(words(sql)[..], ["CREATE", "EXTENSION" | "TYPE" | "DOMAIN" | "COLLATION" | "FUNCTION", ..]);
        self.create(target, is_for_columns).await?;
        Box::pin(alterations.add_and_store(state, &renames)).await?;
        let mut new_tables = vec![];
        for table in tables.values() {
            if !state.tables.contains_key(&table.label) && !state.target.has_relation(&table.sql_name()).await? {
                new_tables.push(table);
            }
        }
        let refused = self.create(&state.target, |sql| definition::stage(sql) == Stage::AtOnce).await?;
        for table in new_tables {
            if state.target.has_relation(&table.sql_name()).await? {
                reconcile::admit(state, table).await?;
            } else if let Some((sql, reason)) = refused.iter().find(|(sql, _)| created_table(sql) == Some(table.label.as_str())) {
                note!("Quire refuses {}: {reason}", summary(sql));
            }
        }
        // The materialized views are refreshed at the end of this phase.
        if self.present.iter().any(|sql| sql.starts_with(MATERIALIZED) && (!before.contains(sql) || broken.contains(sql))) {
            state.phase = Phase::Copying;
        }
        if self.present != before {
            state.store_statements(&self.present).await?;
            say!("followed a change of the source's schema");
        }
        state.commit().await
    }

    /// Makes the remaining changes. The target must have all transactions that the source had committed when its definitions were read.
    pub(super) async fn complete(&mut self, state: &State) -> Result<()> {
        state.begin().await?;
        state.target.run("SET LOCAL check_function_bodies = false").await?;
        for stage in [Stage::Constraint, Stage::Partition, Stage::Reference] {
            self.create(&state.target, |sql| definition::stage(sql) == stage).await?;
        }
        let refused = self.create(&state.target, |_| true).await?;
        state.store_statements(&self.present).await?;
        state.commit().await?;
        for (sql, reason) in refused {
            note!("warning: Quire goes on without {}: {reason}", summary(&sql));
        }
        Ok(())
    }

    /// Forgets the definitions that have gone with a dropped object. Functions and views never go that way.
    fn forget(&mut self, is_gone: impl Fn(&str) -> bool) {
        let stays = |sql: &str| matches!(words(sql)[..], ["CREATE", "FUNCTION" | "PROCEDURE" | "VIEW" | "MATERIALIZED", ..]);
        self.present.retain(|sql| !is_gone(sql) || stays(sql));
    }

    /// Returns the definitions that must be undone and made again: those that the alterations displace, the views that are in their way,
    /// and the views that read those.
    fn broken(&self, alterations: &Alterations) -> Vec<String> {
        let views = self.present.iter().filter(|sql| sql.starts_with("CREATE VIEW ") || sql.starts_with(MATERIALIZED));
        let (mut broken, mut rest): (Vec<String>, Vec<String>) =
            views.cloned().partition(|sql| alterations.breaks(sql) || alterations.displaces(sql));
        while let Some(at) = rest.iter().position(|sql| broken.iter().filter_map(|view| created(view)).any(|name| mentions(sql, name))) {
            broken.push(rest.swap_remove(at));
        }
        broken.extend(self.present.iter().filter(|sql| alterations.displaces(sql)).cloned());
        broken
    }

    /// Adds the new labels of enums. Each is a commit of its own, because a transaction cannot use a label that it has added.
    async fn add_labels(&mut self, target: &Session) -> Result<()> {
        let (lost, gained) = (self.lost(), self.gained());
        for sql in &gained {
            let Some((name, labels)) = definition::enumeration(sql) else { continue };
            let Some(old) = lost.iter().find(|old| created(old) == Some(name)) else { continue };
            let query = "SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype($1::text) ORDER BY enumsortorder";
            let found: Vec<String> = target.values::<String>(query, &[&name]).await?.iter().map(|label| literal(label)).collect();
            let has = |label: &str| found.iter().any(|other| other == label);
            let former = definition::enumeration(old).map(|(_, former)| former).unwrap_or_default();
            let places = found.iter().filter_map(|label| labels.iter().position(|other| *other == label.as_str()));
            ensure!(
                places.is_sorted() && former.iter().all(|label| labels.contains(label) || !has(label)),
                "the source has renamed a label of {name}, or has replaced the type: make the same change in Quire, \
                 and run the command with --recopy for each table that uses the type"
            );
            for (at, label) in labels.iter().enumerate().filter(|(_, label)| !has(label)) {
                let place = labels[at..].iter().find(|next| has(next)).map(|next| format!(" BEFORE {next}")).unwrap_or_default();
                target.run("BEGIN").await?;
                apply(target, &format!("ALTER TYPE {name} ADD VALUE {label}{place}")).await?;
                target.run("COMMIT").await?;
            }
            self.present.remove(old);
            self.present.insert(sql.clone());
        }
        Ok(())
    }

    /// Undoes the definitions that the source has lost, in whatever order their dependencies allow. A view that the source still has is
    /// dropped only if it is in the way, since replacing it keeps its privileges.
    async fn undo(&mut self, target: &Session, broken: &[String]) -> Result<()> {
        let gained = self.gained();
        let redefined: BTreeSet<Vec<&str>> = gained.iter().filter_map(|sql| subject(sql)).collect();
        loop {
            let count = self.present.len();
            let mut candidates: BTreeSet<String> = self.lost().into_iter().collect();
            candidates.extend(broken.iter().filter(|sql| self.present.contains(*sql)).cloned());
            for sql in candidates {
                let is_kept = subject(&sql).is_some_and(|it| redefined.contains(&it)) && !broken.contains(&sql);
                let Some(undo) = definition::undo(&sql).filter(|_| !is_kept) else { continue };
                if target.attempt(&undo).await?.is_none() {
                    self.present.remove(&sql);
                    // The owner, the privileges and the comments have gone with the object.
                    if let Some(name) = created(&sql) {
                        let is_attribute =
                            |other: &str| ["GRANT", "REVOKE", "COMMENT", "ALTER INDEX"].iter().any(|it| other.starts_with(it));
                        let is_whole = !undo.starts_with("ALTER") && !undo.starts_with("DROP INDEX");
                        self.forget(|other| mentions(other, name) && (is_whole || is_attribute(other)));
                    }
                }
            }
            if self.present.len() == count {
                return Ok(());
            }
        }
    }

    /// Runs the chosen ones of the definitions that the source has gained. Returns those that the target has refused, with the reasons.
    async fn create(&mut self, target: &Session, is_chosen: impl Fn(&str) -> bool) -> Result<Vec<(String, String)>> {
        let (lost, mut refused) = (self.lost(), vec![]);
        let subjects: Vec<(Option<Vec<&str>>, Option<&str>)> = lost.iter().map(|old| (subject(old), created_table(old))).collect();
        for sql in self.gained() {
            if !is_chosen(&sql) {
                continue;
            }
            let own = (subject(&sql), created_table(&sql));
            let replaced = subjects.iter().position(|other| own != (None, None) && *other == own).map(|at| &lost[at]);
            let is_late = !script::early_and_late(&script::split(&sql)?).1.is_empty();
            let reason = if own.1.is_some() && replaced.is_some_and(|old| definition::parents(old) != definition::parents(&sql)) {
                Some("INHERIT and NO INHERIT are not followed".to_string())
            } else if is_late || has_already(target, &sql).await? {
                None
            } else if replaced.is_some() && sql.starts_with("CREATE SEQUENCE ") {
                target.attempt(&sql.replacen("CREATE", "ALTER", 1)).await?
            } else if let Some(rest) = sql.strip_prefix("CREATE ").filter(|_| replaced.is_some() && own.0.is_some()) {
                target.attempt(&format!("CREATE OR REPLACE {rest}")).await?
            } else {
                target.attempt(&sql).await?
            };
            if let Some(reason) = reason {
                refused.push((sql.clone(), reason));
                continue;
            }
            if let Some(old) = replaced {
                self.present.remove(old);
            }
            self.present.insert(sql.clone());
        }
        Ok(refused)
    }
}

/// Whether the target has the table that a statement creates, whose columns are followed one by one, or the constraint that it adds, as a
/// partition gets it from its parent.
async fn has_already(target: &Session, sql: &str) -> Result<bool> {
    let words = words(sql);
    match words[..] {
        ["CREATE", "TABLE", table, ..] => target.has_relation(table).await,
        ["ALTER", "TABLE", table, "ADD", "CONSTRAINT", name, ..] => {
            let query = "SELECT 1 FROM pg_constraint WHERE conrelid = to_regclass($1::text) AND quote_ident(conname) = $2::text";
            Ok(!target.rows(query, &[&table, &name]).await?.is_empty())
        }
        _ => Ok(false),
    }
}
