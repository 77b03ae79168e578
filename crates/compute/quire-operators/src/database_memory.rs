//! The memory that the queries of each database hold on a node, and its limit `quire.memory_limit`.
//!
//! A database's pool passes each reservation on to the node's pool. Operators that spill size themselves by the limit that it reports.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use datafusion::common::{Result, resources_err};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::repartition::RepartitionExec;
use parking_lot::Mutex;
use quire_types::{DatabaseId, MEMORY_LIMIT_SETTING};

const NO_LIMIT: usize = usize::MAX;

/// The memory of each database that has a session or a task on this node.
pub struct DatabaseMemories {
    node: Arc<dyn MemoryPool>,
    by_id: Mutex<HashMap<DatabaseId, Weak<DatabaseMemory>>>,
}

impl DatabaseMemories {
    pub fn new(node: Arc<dyn MemoryPool>) -> DatabaseMemories {
        DatabaseMemories { node, by_id: Mutex::default() }
    }

    /// Returns a database's pool. A new one has no limit.
    pub fn of(&self, database: DatabaseId) -> Arc<DatabaseMemory> {
        let mut by_id = self.by_id.lock();
        if let Some(memory) = by_id.get(&database).and_then(Weak::upgrade) {
            return memory;
        }
        let memory = Arc::new(DatabaseMemory { database, node: self.node.clone(), used: 0.into(), limit: NO_LIMIT.into() });
        by_id.retain(|_, memory| memory.strong_count() > 0);
        by_id.insert(database, Arc::downgrade(&memory));
        memory
    }
}

/// A database's part of the node's pool. It counts without a limit too, so that a new limit finds the right sum.
#[derive(Debug)]
pub struct DatabaseMemory {
    pub database: DatabaseId,
    node: Arc<dyn MemoryPool>,
    used: AtomicUsize,
    limit: AtomicUsize,
}

impl DatabaseMemory {
    /// Sets or removes the limit. Each statement calls this, so it writes only a value that differs.
    pub fn set_limit(&self, bytes: Option<u64>) {
        let limit = bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(NO_LIMIT);
        if self.limit.load(Ordering::Relaxed) != limit {
            self.limit.store(limit, Ordering::Relaxed);
        }
    }

    pub fn limit(&self) -> Option<usize> {
        let limit = self.limit.load(Ordering::Relaxed);
        (limit != NO_LIMIT).then_some(limit)
    }

    /// Returns a copy of the node's runtime that takes its memory from this pool.
    pub fn runtime(self: &Arc<Self>, node: &RuntimeEnv) -> RuntimeEnv {
        RuntimeEnv { memory_pool: self.clone(), ..node.clone() }
    }
}

impl fmt::Display for DatabaseMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.node, f)
    }
}

impl MemoryPool for DatabaseMemory {
    fn name(&self) -> &str {
        self.node.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.node.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.node.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.used.fetch_add(additional, Ordering::Relaxed);
        self.node.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.used.fetch_sub(shrink, Ordering::Relaxed);
        self.node.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let consumer = reservation.consumer();
        let limit = self.limit.load(Ordering::Relaxed);
        // An exchange would take all memory, and never yield it to an operator that cannot spill.
        let is_exchange = consumer.can_spill() && consumer.name().starts_with(RepartitionExec::static_name());
        let bytes_max = if is_exchange { limit / 2 } else { limit };
        let within = |used: usize| used.checked_add(additional).filter(|sum| *sum <= bytes_max);
        if self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, within).is_err() {
            return resources_err!("{} would exceed the database's {} ({}kB)", consumer.name(), MEMORY_LIMIT_SETTING, limit / 1024);
        }
        self.node.try_grow(reservation, additional).inspect_err(|_| {
            self.used.fetch_sub(additional, Ordering::Relaxed);
        })
    }

    /// Operators take the limit less this for the free memory, so it follows the fuller of the database and the node.
    fn reserved(&self) -> usize {
        let Some(limit) = self.limit() else { return self.node.reserved() };
        let used = self.used.load(Ordering::Relaxed);
        let MemoryLimit::Finite(node_limit) = self.node.memory_limit() else { return used };
        let node_free = node_limit.saturating_sub(self.node.reserved());
        used.max(limit.min(node_limit).saturating_sub(node_free))
    }

    fn memory_limit(&self) -> MemoryLimit {
        match (self.limit(), self.node.memory_limit()) {
            (Some(own), MemoryLimit::Finite(node)) => MemoryLimit::Finite(own.min(node)),
            (Some(own), _) => MemoryLimit::Finite(own),
            (None, node) => node,
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;
    use crate::errors::datafusion_error;

    fn node_of(bytes: usize) -> DatabaseMemories {
        DatabaseMemories::new(Arc::new(GreedyMemoryPool::new(bytes)))
    }

    fn reservation(memories: &DatabaseMemories, database: u32) -> MemoryReservation {
        let pool: Arc<dyn MemoryPool> = memories.of(DatabaseId(database));
        MemoryConsumer::new("test").register(&pool)
    }

    #[test]
    fn a_limit_binds_only_its_database() {
        let memories = node_of(1000);
        let limited = memories.of(DatabaseId(1));
        limited.set_limit(Some(100));
        let own = reservation(&memories, 1);
        assert!(own.try_grow(60).is_ok());
        let error = datafusion_error(reservation(&memories, 1).try_grow(41).expect_err("it exceeds the limit"));
        assert_eq!(error.code, "53200");
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains("superuser")));
        let other = reservation(&memories, 2);
        assert!(other.try_grow(500).is_ok());
        assert_eq!([limited.reserved(), memories.node.reserved()], [60, 560]);
        assert!(matches!(limited.memory_limit(), MemoryLimit::Finite(100)));
    }

    #[test]
    fn a_denial_by_the_node_takes_nothing_from_the_database() {
        let memories = node_of(1000);
        let limited = memories.of(DatabaseId(1));
        limited.set_limit(Some(100));
        let other = reservation(&memories, 2);
        other.grow(970);
        assert_eq!(limited.reserved(), 70, "only 30 bytes are free");
        assert!(reservation(&memories, 1).try_grow(50).is_err());
        drop(other);
        assert_eq!(limited.reserved(), 0);
    }

    #[test]
    fn a_new_limit_finds_what_is_held_already() {
        let memories = node_of(1000);
        let held = reservation(&memories, 1);
        held.grow(80);
        memories.of(DatabaseId(1)).set_limit(Some(100));
        assert!(held.try_grow(21).is_err());
        assert!(held.try_grow(20).is_ok());
        memories.of(DatabaseId(1)).set_limit(None);
        assert!(held.try_grow(500).is_ok());
    }
}
