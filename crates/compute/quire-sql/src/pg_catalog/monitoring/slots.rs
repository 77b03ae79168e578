//! The views of replication slots and of their senders: `pg_replication_slots`, `pg_stat_replication`, `pg_stat_replication_slots` and
//! `quire_slots`.

use datafusion::common::ScalarValue;
use quire_client::{StorageClient, View};
use quire_node::cluster::ClusterRequest;
use quire_node::open_sessions::State;
use quire_types::{Slot, StreamPosition};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::monitoring::usage::zeros;
use crate::pg_catalog::rows::{Row, figure, int, oid, text, truth};
use crate::pg_catalog::server::{activity, may_read_all_stats, moment};
use crate::postgres::oids::database_oid;
use crate::transaction::scope::ScopeCell;
use crate::transaction::slots::active_slots;

/// Returns the rows of one of the views. Slots are outside of transactions, so the rows are those of a new snapshot.
pub(crate) async fn rows(name: &str, client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let view = client.snapshot().await.map_err(client_error)?;
    let active = if view.stream.slots.is_empty() { vec![] } else { active_slots(client).await? };
    let holder = |slot: &Slot| active.iter().find(|(id, _)| *id == slot.id).map(|(_, pid)| *pid);
    let slots: Vec<(&Slot, Option<i32>)> = view.stream.slots.values().map(|slot| (&**slot, holder(slot))).collect();
    if name == "pg_stat_replication" {
        return Ok(if active.is_empty() { vec![] } else { senders(cell, &slots).await });
    }
    let shows_detail = may_read_all_stats(cell, &cell.catalog());
    let mut rows: Vec<Row> = slots.iter().map(|(slot, pid)| slot_row(&view, slot, *pid, shows_detail)).collect();
    if name == "pg_stat_replication_slots" {
        rows.iter_mut().for_each(|row| row.extend(zeros(name)));
    }
    Ok(rows)
}

/// Builds a slot's row, with the columns of all views that list slots. The detail of a loss may name a table of another database.
fn slot_row(view: &View, slot: &Slot, pid: Option<i32>, shows_detail: bool) -> Row {
    let is_valid = slot.loss.is_none();
    let state = match (is_valid, pid) {
        (false, _) => "lost",
        (true, Some(_)) => "active",
        (true, None) => "inactive",
    };
    let reason = slot.loss.as_ref().map(|loss| if loss.is_removed { "wal_removed" } else { "rows_removed" });
    let lag = view.stream.position.0.saturating_sub(slot.confirmed.0);
    Row::from([
        ("slot_name", text(&slot.name)),
        ("plugin", text(slot.plugin.name())),
        ("slot_type", text("logical")),
        ("datoid", oid(database_oid(slot.database))),
        ("database", ScalarValue::Utf8(view.catalog.databases.get(&slot.database).map(|database| database.name.clone()))),
        ("temporary", truth(slot.is_temporary)),
        ("active", truth(pid.is_some())),
        ("active_pid", ScalarValue::Int64(pid.map(i64::from))),
        // Consumers take a position for gone unless it is after this one.
        ("restart_lsn", ScalarValue::Utf8(is_valid.then(|| StreamPosition(slot.confirmed.0 - StreamPosition::STEP / 2).to_string()))),
        ("confirmed_flush_lsn", text(slot.confirmed.to_string())),
        ("wal_status", text(if is_valid { "reserved" } else { "lost" })),
        ("two_phase", truth(false)),
        ("conflicting", truth(slot.loss.as_ref().is_some_and(|loss| !loss.is_removed))),
        ("invalidation_reason", ScalarValue::Utf8(reason.map(String::from))),
        ("failover", truth(slot.has_failover)),
        ("synced", truth(false)),
        ("lag_bytes", if is_valid { figure(lag) } else { ScalarValue::Int64(None) }),
        ("behind_since", moment(view.stream.is_behind(slot).then_some(slot.restart_at.0 as i64))),
        ("state", text(state)),
        ("detail", ScalarValue::Utf8(slot.loss.as_ref().filter(|_| shows_detail).map(|loss| loss.detail.clone()))),
    ])
}

/// Returns the rows of `pg_stat_replication`: the sessions, of all nodes, that hold a slot and run START_REPLICATION.
async fn senders(cell: &ScopeCell, slots: &[(&Slot, Option<i32>)]) -> Vec<Row> {
    const COMMAND: &str = "START_REPLICATION";
    let shows_progress = may_read_all_stats(cell, &cell.catalog());
    let mut rows = vec![];
    for session in cell.ask_all(ClusterRequest::Sessions(None)).await.sessions {
        let command = session.text.trim_start().get(..COMMAND.len()).unwrap_or_default();
        let is_sending = session.state == State::Active.name() && command.eq_ignore_ascii_case(COMMAND);
        let held = slots.iter().filter(|(_, pid)| is_sending && *pid == Some(session.pid));
        // The session may also own temporary slots that it does not read.
        let Some((slot, _)) = held.max_by_key(|(slot, _)| (session.text.contains(&slot.name), slot.name.len())) else { continue };
        for mut row in activity(cell, vec![session]) {
            row = row.only(&["pid", "usesysid", "usename", "application_name", "client_addr", "client_port", "backend_start"]);
            if shows_progress {
                row.extend(Row::from([("state", text("streaming")), ("sync_priority", int(0)), ("sync_state", text("async"))]));
                ["write_lsn", "flush_lsn", "replay_lsn"].into_iter().for_each(|name| row.insert(name, text(slot.confirmed.to_string())));
            }
            rows.push(row);
        }
    }
    rows
}
