//! The progress of a migration, which the target keeps in the schema `quire_migrate`, and the locks that admit one run at a time.
//!
//! A failover can lose an advisory lock. So each run also writes its own number into the state, and each of its commits checks that number.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_kit::{clock, random};

use super::catalog::Table;
use super::replication::Position;
use super::session::{Retry, Session};
use crate::output::note;

const SCHEMA: &str = "
    CREATE SCHEMA quire_migrate;
    CREATE TABLE quire_migrate.state (
        slot text PRIMARY KEY, source text NOT NULL, target oid NOT NULL, phase text NOT NULL, run bigint, lsn text);
    CREATE TABLE quire_migrate.tables (name text PRIMARY KEY, definition text NOT NULL, excluded boolean NOT NULL, copied_at text);
    CREATE TABLE quire_migrate.statements (statement text NOT NULL)";
const DATABASE_OID: &str = "SELECT oid FROM pg_database WHERE datname = current_database()";

/// The key of the advisory lock that the active `quire migrate` process holds.
const RUN_LOCK: i64 = i64::from_be_bytes(*b"quiremig");
/// The key of the advisory lock that a new `quire migrate` process holds to ask the process that is replicating changes to exit.
const TAKE_OVER_LOCK: i64 = RUN_LOCK + 1;
/// How long to wait for an advisory lock, since the session of a killed `quire migrate` process may need a moment to end.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(5);
const LOCK_POLL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    Copying,
    Following,
    /// The migration has verified that the source and target tables are equal. Only the cleanup is left, as after `Aborted`.
    Finished,
    Aborted,
}

impl Phase {
    const ALL: [Phase; 4] = [Phase::Copying, Phase::Following, Phase::Finished, Phase::Aborted];

    pub(super) fn name(self) -> &'static str {
        match self {
            Phase::Copying => "copying",
            Phase::Following => "following",
            Phase::Finished => "finished",
            Phase::Aborted => "aborted",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Progress {
    Excluded,
    Pending,
    /// The table is copied. The copy contains the transactions before this WAL position, so their changes to the table are skipped.
    Copied(Position),
}

/// An in-memory copy of the migration's state that is stored in the target. After an error it may be ahead of the stored state, and must be
/// read again.
pub(super) struct State {
    pub(super) target: Session,
    /// The replication slot's name, which needs no quotes in SQL. The names of the publications begin with it.
    pub(super) slot: String,
    pub(super) phase: Phase,
    /// The WAL position before which all transactions have been applied. `None` until the slot exists.
    pub(super) position: Option<Position>,
    pub(super) tables: BTreeMap<String, (Table, Progress)>,
    /// The version of the source's catalog that this run has followed. It is not stored.
    pub(super) catalog_version: String,
    run: i64,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Claim {
    Follow,
    /// Takes the migration over from a `quire migrate` process that is replicating changes, which then exits.
    TakeOver,
}

pub(super) async fn lock(target: &Session, claim: Claim) -> Result<()> {
    let first = if claim == Claim::TakeOver { TAKE_OVER_LOCK } else { RUN_LOCK };
    ensure!(try_lock(target, first).await?, Retry("another quire migrate is running for this database".into()));
    if claim == Claim::TakeOver && !try_lock(target, RUN_LOCK).await? {
        note!("waiting for another quire migrate, which hands over when it has copied the tables and committed its changes");
        target.execute("SELECT pg_advisory_lock($1::bigint)", &[&RUN_LOCK]).await?;
    }
    Ok(())
}

async fn try_lock(target: &Session, key: i64) -> Result<bool> {
    let began = clock::now();
    while clock::since(began) < LOCK_WAIT_MAX {
        if target.value("SELECT pg_try_advisory_lock($1::bigint)", &[&key]).await? {
            return Ok(true);
        }
        clock::sleep(LOCK_POLL).await;
    }
    Ok(false)
}

pub(super) async fn exists(target: &Session) -> Result<bool> {
    target.has_relation("quire_migrate.state").await
}

/// Creates the tables of the migration's state, in the caller's transaction. The replication slot's name is stored before the slot is
/// created, so that an interrupted migration leaves no unknown slot behind.
pub(super) async fn create(target: &Session, source_identity: &str, statements: &[&str]) -> Result<()> {
    target.run(SCHEMA).await?;
    let slot = format!("quire_migrate_{:016x}", random::u64());
    let database: u32 = target.value(DATABASE_OID, &[]).await?;
    let insert = "INSERT INTO quire_migrate.state (slot, source, target, phase) VALUES ($1, $2, $3, $4)";
    target.execute(insert, &[&slot, &source_identity, &database, &Phase::Copying.name()]).await?;
    target.execute("INSERT INTO quire_migrate.statements SELECT unnest($1::text[])", &[&statements]).await?;
    Ok(())
}

/// Stores a table's definition and copy progress in the migration's state, in the caller's transaction.
pub(super) async fn store(target: &Session, table: &Table, progress: Progress) -> Result<()> {
    let copied_at = if let Progress::Copied(position) = progress { Some(position.to_string()) } else { None };
    target.execute("DELETE FROM quire_migrate.tables WHERE name = $1", &[&table.label]).await?;
    let insert = "INSERT INTO quire_migrate.tables VALUES ($1, $2, $3, $4)";
    target.execute(insert, &[&table.label, &serde_json::to_string(table)?, &(progress == Progress::Excluded), &copied_at]).await?;
    Ok(())
}

impl State {
    /// Reads the migration's state and makes this process its owner, so that no earlier `quire migrate` process can commit afterwards.
    pub(super) async fn take(target: Session, source_identity: &str) -> Result<State> {
        let run = random::u64().cast_signed();
        let row = target.row("UPDATE quire_migrate.state SET run = $1 RETURNING slot, source, target, phase, lsn", &[&run]).await?;
        let slot: String = row.try_get("slot")?;
        ensure!(slot.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'), "quire_migrate.state has an invalid slot name");
        ensure!(row.try_get::<_, &str>("source")? == source_identity, "the migration into this database began with another source");
        ensure!(
            row.try_get::<_, u32>("target")? == target.value::<u32>(DATABASE_OID, &[]).await?,
            "this database is a branch or copy of a migration's target, and must not use the slot of that migration"
        );
        let phase: &str = row.try_get("phase")?;
        let phase = Phase::ALL.into_iter().find(|known| known.name() == phase).context("quire_migrate.state has an unknown phase")?;
        let position = row.try_get::<_, Option<&str>>("lsn")?.map(str::parse).transpose()?;
        let mut tables = BTreeMap::new();
        for row in target.rows("SELECT definition, excluded, copied_at FROM quire_migrate.tables", &[]).await? {
            let table: Table = serde_json::from_str(row.try_get(0)?).context("quire_migrate.tables has an invalid definition")?;
            let progress = match (row.try_get(1)?, row.try_get::<_, Option<&str>>(2)?) {
                (true, _) => Progress::Excluded,
                (false, None) => Progress::Pending,
                (false, Some(position)) => Progress::Copied(position.parse()?),
            };
            tables.insert(table.label.clone(), (table, progress));
        }
        Ok(State { target, slot, phase, position, tables, catalog_version: String::new(), run })
    }

    /// Begins a transaction on the target with constraints deferred, since a deferrable constraint need only hold at the end of a source
    /// transaction.
    pub(super) async fn begin(&self) -> Result<()> {
        self.target.run("BEGIN; SET CONSTRAINTS ALL DEFERRED").await
    }

    /// Stores the migration's phase and WAL position, and commits the open transaction. Fails if another `quire migrate` process has taken
    /// over.
    pub(super) async fn commit(&self) -> Result<()> {
        let update = "UPDATE quire_migrate.state SET phase = $1, lsn = $2 WHERE slot = $3 AND run = $4";
        let position = self.position.map(|position| position.to_string());
        let updated = self.target.execute(update, &[&self.phase.name(), &position, &self.slot, &self.run]).await?;
        ensure!(updated == 1, "another quire migrate has taken over");
        self.target.run("COMMIT").await
    }

    /// Stores a table's definition and copy progress, in the caller's transaction.
    pub(super) async fn put(&mut self, table: &Table, progress: Progress) -> Result<()> {
        store(&self.target, table, progress).await?;
        self.tables.insert(table.label.clone(), (table.clone(), progress));
        Ok(())
    }

    /// Stores a table's copy progress, and commits the open transaction.
    pub(super) async fn commit_table(&mut self, table: &Table, progress: Progress) -> Result<()> {
        self.put(table, progress).await?;
        self.commit().await
    }

    pub(super) async fn mark(&mut self, table: &Table, progress: Progress) -> Result<()> {
        self.begin().await?;
        self.commit_table(table, progress).await
    }

    /// Removes a table from the state, in the caller's transaction.
    pub(super) async fn forget(&mut self, label: &str) -> Result<()> {
        self.target.execute("DELETE FROM quire_migrate.tables WHERE name = $1", &[&label]).await?;
        self.tables.remove(label);
        Ok(())
    }

    pub(super) async fn enter(&mut self, phase: Phase) -> Result<()> {
        self.begin().await?;
        self.phase = phase;
        self.commit().await
    }

    pub(super) fn tables_where(&self, is_wanted: impl Fn(Progress) -> bool) -> Vec<Table> {
        self.tables
            .values()
            .filter(|(table, progress)| !table.is_partitioned && is_wanted(*progress))
            .map(|(table, _)| table.clone())
            .collect()
    }

    /// Returns the DDL statements of the source's schema, as far as the target has followed it.
    pub(super) async fn statements(&self) -> Result<Vec<String>> {
        self.target.values("SELECT statement FROM quire_migrate.statements", &[]).await
    }

    /// Replaces the stored DDL statements, in the caller's transaction.
    pub(super) async fn store_statements(&self, statements: &BTreeSet<String>) -> Result<()> {
        let statements: Vec<&str> = statements.iter().map(String::as_str).collect();
        self.target.run("DELETE FROM quire_migrate.statements").await?;
        self.target.execute("INSERT INTO quire_migrate.statements SELECT unnest($1::text[])", &[&statements]).await?;
        Ok(())
    }

    /// Whether another `quire migrate` process is waiting to take over the migration. Must be called outside a transaction.
    pub(super) async fn is_asked_to_hand_over(&self) -> Result<bool> {
        self.target.value("SELECT NOT pg_try_advisory_xact_lock($1::bigint)", &[&TAKE_OVER_LOCK]).await
    }

    pub(super) async fn remove(&self) -> Result<()> {
        self.target.run("DROP SCHEMA quire_migrate CASCADE").await
    }
}
