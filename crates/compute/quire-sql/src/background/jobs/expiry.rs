//! Drops each database at its `quire.expires_at`.
//!
//! The nodes share the databases as they share jobs. The drop checks the expiry again, and the log lets only one drop commit.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quire_error::quoted;
use quire_types::{DatabaseDef, LogTime};

use crate::background::jobs::job_tables::NextRun;
use crate::background::jobs::scheduler::{claim_time, next_second, now};
use crate::background::sessions::run_bookkeeping;
use crate::planner::engine::Engine;

/// Drops the databases that expire, until the future is dropped. The supervisor keeps the node's catalog current while any has an expiry.
pub(super) async fn drop_expired(engine: &Arc<Engine>) {
    loop {
        next_second().await;
        let expiries = expiries(engine);
        let next_us = expiries.iter().map(|(_, at)| at.0).min().unwrap_or(0);
        engine.open_sessions.background.next_expiry_us.store(next_us, Ordering::Relaxed);
        for (database, at) in expiries {
            if !is_to_drop(engine, &database, at) {
                continue;
            }
            match run_bookkeeping(engine, "expiry", format!("DROP DATABASE {} WITH (FORCE)", quoted(&database.name))).await {
                Ok(()) => tracing::info!(database = database.name, "a database has expired and is dropped"),
                Err(error) => tracing::info!(database = database.name, %error, "an expired database is not dropped now"),
            }
        }
    }
}

/// Lists the databases that have an expiry. A standby lists none, because it replays its primary's drops.
pub(super) fn expiries(engine: &Engine) -> Vec<(Arc<DatabaseDef>, LogTime)> {
    if engine.client.standby_at().is_some() {
        return vec![];
    }
    let catalog = engine.known_catalog();
    catalog.expiries().map(|(database, at)| (database.clone(), at)).collect()
}

/// Returns the first whole second at which a database has expired, since 1970.
pub(super) fn due_second(at: LogTime) -> i64 {
    at.0.div_ceil(1_000_000) as i64
}

/// Whether a database has expired, and it is this node's turn to drop it.
fn is_to_drop(engine: &Engine, database: &DatabaseDef, at: LogTime) -> bool {
    let due = due_second(at);
    // Another node may have dropped it while this one dropped others.
    if due > now() || !engine.known_catalog().databases.contains_key(&database.id) {
        return false;
    }
    let run = NextRun { jobid: database.id.0.into(), due, group: None, is_free: true };
    let peers = engine.peers.watch().borrow().clone();
    claim_time(&run, &engine.peers.own(), &peers).is_some_and(|from| from <= now())
}
