//! Adds the cost of each statement to the node's counters, statement statistics and profiles, and to its database's usage.

use std::sync::atomic::Ordering;

use quire_node::open_sessions;
use quire_node::profiles::{Profile, SLOW_MILLISECONDS};
use quire_node::statement_totals::Total;
use quire_node::statistics::session_counts::DatabaseCounter;
use quire_node::statistics::spills::count_spills;
use quire_node::usage::Usage;
use quire_node::work::Work;

use crate::SqlError;
use crate::session::connection::Session;
use crate::session::explain::profile::explained;
use crate::session::transactions::transaction_block::Block;

impl Session {
    /// Returns the counter of the session's database, with which a connection counts how it ends.
    pub fn database_counter(&self) -> DatabaseCounter {
        self.listed.counts.database.clone()
    }

    /// Returns the cost of the last statement, and adds that cost to the node's statistics. `outcome` is the statement's row count or
    /// error. Call this after the rows have been sent, because a plan counts while it runs.
    pub fn take_work(&mut self, seconds: f64, outcome: Result<u64, &SqlError>) -> Work {
        let (mut running, costs) = (std::mem::take(&mut self.statement.work), std::mem::take(&mut *self.listed.costs.lock()));
        running.plan = costs.plan.or(running.plan).map(|plan| quire_distributed::shown_plan(&plan));
        let (work, node) = (running.figures(), &self.statement.engine.open_sessions);
        if self.listed.is_monitor {
            return work;
        }
        let bytes_read = work.bytes_memory + work.bytes_disk + work.bytes_remote;
        let usage = Usage { statements: 1, microseconds: (seconds * 1e6) as u64, bytes_read, bytes_written: 0 };
        node.meter.count(&self.listed, self.statement.cell.database(), usage);
        if matches!(self.block, Block::None) {
            self.listed.counts.count_lone_statement(outcome.is_ok());
        }
        running.plan.iter().for_each(|plan| count_spills(plan, seconds, &self.listed.counts.database));
        node.counters.statements.fetch_add(1, Ordering::Relaxed);
        node.counters.microseconds.fetch_add((seconds * 1e6) as u64, Ordering::Relaxed);
        node.statements.note_statement((seconds * 1e6) as u64);
        if outcome.is_err() {
            node.counters.errors.fetch_add(1, Ordering::Relaxed);
        }
        if !std::mem::take(&mut self.is_lightweight) {
            node.counters.last_work.store(self.statement.cell.moments.statement() + (seconds * 1e6) as i64, Ordering::Relaxed);
        }
        // A statement that failed before it ran has no shape.
        let shape = self.shape.as_ref().filter(|_| outcome.is_ok() || running.has_run);
        let (Some(shape), Ok(identity)) = (shape, self.statement.cell.identity()) else { return work };
        let (database, role) = (self.statement.cell.database(), identity.current);
        let (milliseconds, queued_milliseconds) = (seconds * 1e3, costs.queued.as_secs_f64() * 1e3);
        node.statements.add((database, role), shape, |total: &mut Total| {
            total.queued += queued_milliseconds;
            match outcome {
                Ok(rows) => total.add(milliseconds, rows, &work),
                Err(error) => total.add_failure(error.code),
            }
        });
        if let Some(plan) = running.plan.as_ref().filter(|_| milliseconds >= SLOW_MILLISECONDS) {
            let profile = Profile {
                node: node.node.clone(),
                pid: self.listed.pid,
                database,
                role,
                shape_id: shape.id,
                text: shape.text.to_string(),
                ended: open_sessions::now(),
                milliseconds,
                queued_milliseconds,
                rows: outcome.unwrap_or(0),
                sqlstate: outcome.err().map(|error| error.code.to_string()),
                peak_bytes: Some(costs.peak_bytes as u64).filter(|bytes| *bytes > 0),
                bytes_memory: work.bytes_memory,
                bytes_disk: work.bytes_disk,
                bytes_remote: work.bytes_remote,
                ..Profile::default()
            };
            node.profiles.add(profile, plan, explained);
        }
        work
    }
}
