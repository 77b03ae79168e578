//! All that a migration creates on the source: a replication slot, two publications, and snapshots.
//!
//! PostgreSQL refuses UPDATE and DELETE on a table that publishes them without a replica identity. Hence the second publication, which
//! has only INSERT and TRUNCATE.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quire_kit::clock;
use tokio_postgres::error::SqlState;

use super::catalog::{ReplicatedChanges, Table};
use super::replication::{Position, Replication, malformed};
use super::session::{Retry, Session, literal};
use crate::connect::{Server, ServerError};
use crate::output::note;

/// The oldest supported PostgreSQL version: the first whose catalog has `attgenerated`.
const VERSION_MIN: i32 = 12;
/// How long an operation on the source may block before a message tells the user what the command is waiting for.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The interval at which the source is asked whether it is shutting down. Each question is a connection, which the source may log.
const PROBE_EVERY: Duration = Duration::from_secs(5);

pub(super) struct Source {
    pub(super) server: Server,
    pub(super) session: Session,
}

/// A session on the source whose snapshot contains exactly the transactions before the WAL position `position`.
pub(super) struct Snapshot {
    pub(super) session: Session,
    pub(super) position: Position,
}

/// Returns the names of a migration's two publications: for all changes, and for inserts only.
pub(super) fn publications(slot: &str) -> [String; 2] {
    [slot.to_string(), format!("{slot}_inserts")]
}

pub(super) fn publication_of(slot: &str, table: &Table) -> Option<String> {
    let [all, inserts] = publications(slot);
    match table.followed {
        ReplicatedChanges::All => Some(all),
        ReplicatedChanges::Inserts => Some(inserts),
        ReplicatedChanges::Nothing => None,
    }
}

impl Source {
    pub(super) async fn open(server: &Server) -> Result<Source> {
        let session = Session::open(server).await?;
        let version: i32 = session.value("SELECT current_setting('server_version_num')::int / 10000", &[]).await?;
        ensure!(version >= VERSION_MIN, "the source is PostgreSQL {version}, and must be {VERSION_MIN} or later");
        // Compiling the queries of the catalog would take longer than running them.
        session.run("SET jit = off").await?;
        Ok(Source { server: server.clone(), session })
    }

    /// Returns a string that uniquely identifies the source database, independent of its URL.
    pub(super) async fn identity(&self) -> Result<String> {
        let query = "SELECT system_identifier || '/' || oid FROM pg_control_system(), pg_database WHERE datname = current_database()";
        self.session.value(query, &[]).await
    }

    /// Returns the end of the source's WAL.
    pub(super) async fn position(&self) -> Result<Position> {
        self.session.value::<String>("SELECT pg_current_wal_lsn()::text", &[]).await?.parse()
    }

    pub(super) async fn create_publications(&self, slot: &str) -> Result<()> {
        for (name, actions) in publications(slot).iter().zip(["insert, update, delete, truncate", "insert, truncate"]) {
            if self.session.rows("SELECT FROM pg_publication WHERE pubname = $1", &[name]).await?.is_empty() {
                self.session.run(&format!("CREATE PUBLICATION {name} WITH (publish = '{actions}')")).await?;
            }
        }
        Ok(())
    }

    /// Returns, by table oid, which of the migration's publications each published table is in.
    pub(super) async fn published(&self, slot: &str) -> Result<BTreeMap<u32, String>> {
        let query = "SELECT prrelid, pubname FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = ANY ($1)";
        let rows = self.session.rows(query, &[&&publications(slot)[..]]).await?;
        rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect()
    }

    /// Removes a table from the publication `from` and adds it to the publication `to`. Either may be `None`.
    pub(super) async fn publish(&self, table: &Table, from: Option<&String>, to: Option<&String>) -> Result<()> {
        let statement =
            |(action, name): (_, Option<_>)| Some(format!("ALTER PUBLICATION {} {action} TABLE ONLY {};", name?, table.sql_name()));
        let statements: String = [("DROP", from), ("ADD", to)].into_iter().filter_map(statement).collect();
        waiting(self.session.run(&statements)).await.with_context(|| format!("cannot publish {}", table.label))
    }

    pub(super) async fn create_slot(&self, slot: &str) -> Result<Position> {
        Ok(self.replace_slot(slot, "LOGICAL pgoutput NOEXPORT_SNAPSHOT").await?.1)
    }

    /// Opens a snapshot of the source with its exact WAL position. Creates a temporary slot, because only a new slot reports that position.
    pub(super) async fn snapshot(&self, slot: &str) -> Result<Snapshot> {
        let slot = format!("{slot}_snapshot");
        let (mut exporter, position, name) = self.replace_slot(&slot, "TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT").await?;
        let session = Session::open(&self.server).await?;
        session.run(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}", literal(&name))).await?;
        exporter.command(&format!("DROP_REPLICATION_SLOT {slot}")).await?;
        Ok(Snapshot { session, position })
    }

    /// Creates a replication slot, first dropping one of the same name that a killed `quire migrate` process may have left. Returns the
    /// slot's connection, its WAL position and its snapshot's name.
    async fn replace_slot(&self, slot: &str, kind: &str) -> Result<(Replication, Position, String)> {
        self.drop_slot(slot).await?;
        let mut connection = Replication::open(&self.server).await?;
        let command = format!("CREATE_REPLICATION_SLOT {slot} {kind}");
        let row = waiting(connection.command(&command)).await.context("cannot create a replication slot")?;
        let [_, position, snapshot, ..] = &row[..] else { bail!(malformed("a new slot has no position")) };
        Ok((connection, position.parse()?, snapshot.clone()))
    }

    async fn drop_slot(&self, slot: &str) -> Result<()> {
        if self.session.rows("SELECT FROM pg_replication_slots WHERE slot_name = $1", &[&slot]).await?.is_empty() {
            return Ok(());
        }
        let mut connection = Replication::open(&self.server).await?;
        match waiting(connection.command(&format!("DROP_REPLICATION_SLOT {slot} WAIT"))).await {
            // A temporary or incomplete slot disappears with its session.
            Err(error) if error.downcast_ref::<ServerError>().is_some_and(|sent| sent.code == SqlState::UNDEFINED_OBJECT) => Ok(()),
            result => result.map(drop).with_context(|| format!("cannot drop the slot {slot}")),
        }
    }

    pub(super) async fn drop_all(&self, slot: &str) -> Result<()> {
        self.drop_slot(slot).await?;
        self.session.run(&format!("DROP PUBLICATION IF EXISTS {}", publications(slot).join(", "))).await
    }
}

impl Snapshot {
    /// Runs `read` with the table locked, and then releases the lock, so that the application's DDL waits only for the table being read.
    /// Fails with a retry if the table was rewritten after the snapshot.
    pub(super) async fn reading<T>(&self, table: &Table, read: impl Future<Output = Result<T>>) -> Result<T> {
        let name = table.sql_name();
        self.session.run(&format!("SAVEPOINT reading; LOCK TABLE ONLY {name} IN ACCESS SHARE MODE")).await?;
        // A table that was truncated or rewritten looks empty to an earlier snapshot.
        let is_same = "SELECT FROM pg_class WHERE oid = $1 AND relfilenode = pg_relation_filenode($2::text::regclass)";
        let is_same = !self.session.rows(is_same, &[&table.oid, &name]).await?.is_empty();
        ensure!(is_same, Retry(format!("{} has just been truncated or rewritten", table.label)));
        let result = read.await?;
        self.session.run("ROLLBACK TO reading; RELEASE reading").await?;
        Ok(result)
    }
}

/// Returns the source's error once it refuses new sessions. The migration must then close its own, because a smart shutdown waits for them
/// without telling them. Other failures show in those sessions.
pub(super) async fn shutdown(server: Server) -> anyhow::Error {
    loop {
        clock::sleep(PROBE_EVERY).await;
        if let Err(error) = server.connect().await
            && error.downcast_ref::<ServerError>().is_some_and(|sent| sent.code == SqlState::CANNOT_CONNECT_NOW)
        {
            return error;
        }
    }
}

async fn waiting<T>(work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    if let Ok(result) = clock::timeout(SILENCE_MAX, &mut work).await {
        return result;
    }
    note!("waiting for open transactions on the source; its pg_stat_activity shows them");
    work.await
}
