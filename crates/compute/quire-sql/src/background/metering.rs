//! Adds a node's counts to the table behind `quire_usage`, once a minute and when the node stops. An idle node writes nothing.
//!
//! The commit that adds a batch also records its id, so a batch that is repeated after a lost answer counts once.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::View;
use quire_kit::{clock, task};
use quire_node::usage::{Batch, HOUR_SECONDS, HourOfUse, USAGE_SCHEMA, stored_bytes};
use quire_types::{Catalog, TEMPLATE_DATABASE};

use crate::SqlError;
use crate::background::sessions::{json_literal, run_bookkeeping};
use crate::base::errors::client_error;
use crate::planner::engine::Engine;
use crate::postgres::oids::database_oid;

/// The `application_name` of the sessions that write usage.
const APPLICATION: &str = "usage";
/// How often a node writes its counts. A node that is killed loses those of this time.
const WRITE_EVERY: Duration = Duration::from_secs(60);
/// How long a node that stops tries to write its last counts, and its pause between attempts.
const LAST_DEADLINE: Duration = Duration::from_secs(3);
const LAST_PAUSE: Duration = Duration::from_millis(100);
/// The feature level from which usage is written. Below it, a cluster can still return to an earlier release.
const USAGE_LEVEL: u32 = 11;

/// Creates the tables. The columns of `usage` have the order and the types of those of `quire_usage`, which scans it directly.
const INSTALL: &str = "CREATE SCHEMA pg_quire; \
    CREATE TABLE pg_quire.usage (database text, hour timestamptz, statements int8, seconds float8, bytes_read int8, \
    bytes_written int8, bytes_stored int8, datid int8, PRIMARY KEY (hour, datid)); \
    CREATE TABLE pg_quire.usage_batches (id int8 PRIMARY KEY, written timestamptz)";

/// Writes the node's counts, and deletes those that are older than the history. Ends when the engine closes or is dropped.
pub(crate) async fn keep_metering(engine: Weak<Engine>) {
    let mut trimmed_hour = 0;
    loop {
        clock::sleep(WRITE_EVERY).await;
        let Some(engine) = engine.upgrade().filter(|engine| !engine.closing.is_triggered()) else { return };
        let metered = tokio::select! {
            biased;
            () = engine.closing.triggered() => return,
            metered = write_and_trim(&engine, &mut trimmed_hour).boxed() => metered,
        };
        if let Err(error) = metered {
            tracing::info!(%error, "usage is not written now");
        }
    }
}

/// Writes the last counts of a node that stops. Call it after the sessions have ended, and while the node still reports to the leader.
pub fn leave_usage(engine: &Arc<Engine>) -> BoxFuture<'_, ()> {
    async move {
        let writing = async {
            loop {
                match write_batch(engine).boxed().await {
                    Ok(true) => {}
                    Ok(false) => return,
                    Err(error) => {
                        tracing::debug!(%error, "the last usage is not written yet");
                        clock::sleep(LAST_PAUSE).await;
                    }
                }
            }
        };
        if clock::timeout(LAST_DEADLINE, writing).await.is_err() {
            tracing::info!("storage has not taken this node's last usage");
        }
    }
    .boxed()
}

fn history(engine: &Engine) -> Duration {
    engine.open_sessions.background.usage_history.get().copied().unwrap_or_default()
}

fn is_installed(catalog: &Catalog) -> bool {
    catalog.schema_in(TEMPLATE_DATABASE.0, USAGE_SCHEMA).is_some()
}

/// Writes a batch. The first write of each hour also deletes the rows that are older than the history.
async fn write_and_trim(engine: &Arc<Engine>, trimmed_hour: &mut u64) -> Result<(), SqlError> {
    if !write_batch(engine).await? || history(engine).is_zero() {
        return Ok(());
    }
    let hour = clock::wall().as_secs() / HOUR_SECONDS;
    if hour == *trimmed_hour || engine.client.standby_at().is_some() || !is_installed(&engine.known_catalog()) {
        return Ok(());
    }
    // The id of a batch outlasts the rows that it has added.
    let oldest = format!("now() - interval '{} seconds'", history(engine).as_secs());
    let sql = format!(
        "DELETE FROM pg_quire.usage WHERE hour < {oldest} - interval '1 hour'; \
         DELETE FROM pg_quire.usage_batches WHERE written < {oldest} - interval '1 day'"
    );
    run_bookkeeping(engine, APPLICATION, sql).await?;
    *trimmed_hour = hour;
    Ok(())
}

/// Settles the meter's next batch, and returns whether it had one. After an error the batch stays, with its id.
async fn write_batch(engine: &Arc<Engine>) -> Result<bool, SqlError> {
    let meter = &engine.open_sessions.meter;
    let Some(batch) = meter.batch() else { return Ok(false) };
    if !history(engine).is_zero() {
        store(engine, batch.clone()).await?;
    }
    meter.settle(batch.id);
    Ok(true)
}

/// Adds a batch to the table, except on a standby and before an upgrade is complete.
async fn store(engine: &Arc<Engine>, batch: Arc<Batch>) -> Result<(), SqlError> {
    let client = &engine.client;
    let view = client.snapshot().await.map_err(client_error)?;
    if view.standby_at.is_some() {
        return Ok(());
    }
    if client.known_level() < USAGE_LEVEL && client.level().await.map_err(client_error)? < USAGE_LEVEL {
        return Ok(());
    }
    if !is_installed(&view.catalog) {
        // The level rises before the compute nodes are replaced, and those of earlier releases would copy the tables with `template1`.
        let own = engine.peers.own();
        if engine.peers.watch().borrow().iter().any(|peer| peer.version != own.version) {
            return Ok(());
        }
        // The loser of a race fails here, and finds the schema at its next attempt.
        run_bookkeeping(engine, APPLICATION, INSTALL.into()).await?;
    }
    // Measuring thousands of databases would hold up a serving thread.
    let sql = task::blocking(move || adding_statement(&batch, &view)).await;
    run_bookkeeping(engine, APPLICATION, sql).await
}

/// Builds the statement that adds a batch. All nodes lock the rows in the same order.
fn adding_statement(batch: &Batch, view: &View) -> String {
    let rows: Vec<_> = batch.hours.iter().map(|hour| row_of(hour, view)).collect();
    format!(
        "WITH taken AS (INSERT INTO pg_quire.usage_batches VALUES ({}, now()) ON CONFLICT DO NOTHING RETURNING id) \
         INSERT INTO pg_quire.usage AS u SELECT r.database, to_timestamp(r.start), r.statements, r.microseconds::float8 / 1000000, \
         r.bytes_read, r.bytes_written, r.bytes_stored, r.datid \
         FROM json_to_recordset({}) r(database text, start float8, statements int8, microseconds int8, bytes_read int8, \
         bytes_written int8, bytes_stored int8, datid int8) \
         WHERE EXISTS (SELECT 1 FROM taken) ORDER BY r.start, r.datid \
         ON CONFLICT (hour, datid) DO UPDATE SET database = excluded.database, statements = u.statements + excluded.statements, \
         seconds = u.seconds + excluded.seconds, bytes_read = u.bytes_read + excluded.bytes_read, \
         bytes_written = u.bytes_written + excluded.bytes_written, bytes_stored = greatest(u.bytes_stored, excluded.bytes_stored)",
        batch.id,
        json_literal(serde_json::to_string(&rows))
    )
}

fn row_of(hour: &HourOfUse, view: &View) -> serde_json::Value {
    let name = view.catalog.databases.get(&hour.database).map_or(&hour.name, |database| &database.name);
    serde_json::json!({
        "database": name,
        "start": hour.hour,
        "statements": hour.usage.statements,
        "microseconds": hour.usage.microseconds,
        "bytes_read": hour.usage.bytes_read,
        "bytes_written": hour.usage.bytes_written,
        "bytes_stored": stored_bytes(view, hour.database),
        "datid": database_oid(hour.database),
    })
}
