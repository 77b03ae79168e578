//! One memory limit for the page cache and for queries: decoded pages get the memory that queries do not use.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::common::{Result, resources_err};
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::repartition::RepartitionExec;
use parking_lot::Mutex;
use quire_cache::PageCache;
use quire_operators::tally::{CACHED, HELD};

/// The page cache always keeps 1/`PAGES_MIN` of the memory limit, because a scan needs room to read ahead.
const PAGES_MIN: usize = 16;
/// The page cache is resized in steps of 1/`STEP` of the memory limit.
const STEP: usize = 64;
/// Once half of the memory limit is in use, rows buffered in an exchange may take 1/`EXCHANGED_MAX` of the limit, and spill beyond that.
/// Otherwise they would take all free memory, and never yield it to an operator that cannot spill.
const EXCHANGED_MAX: usize = 8;

/// A memory pool that shrinks the page cache when queries reserve memory, and grows the cache again when they release it.
pub(crate) struct Budget {
    queries: FairSpillPool,
    /// The tallies of statements and transactions. They are kept out of `queries`, which would deny memory because of them.
    held: AtomicUsize,
    /// The tallies of caches.
    cached: AtomicUsize,
    cache: PageCache,
    limit: usize,
    /// The bytes that one partition of an exchange may buffer once half of the memory limit is in use.
    exchanged_max: usize,
    /// The maximum size of the page cache, in bytes.
    pages_max: usize,
    /// The current capacity of the page cache, in bytes.
    pages: Mutex<usize>,
}

impl Budget {
    /// Creates a pool of `limit` bytes for queries and the page cache together. `cache` gets up to `pages_max` bytes when queries leave
    /// that much.
    pub(crate) fn new(limit: usize, pages_max: usize, partitions: usize, cache: PageCache) -> Budget {
        let pages_max = pages_max.min(limit);
        let queries = FairSpillPool::new(limit - pages_max.min(limit / PAGES_MIN));
        let exchanged_max = limit / EXCHANGED_MAX / partitions.max(1);
        let budget = Budget { queries, held: 0.into(), cached: 0.into(), cache, limit, exchanged_max, pages_max, pages: Mutex::new(0) };
        budget.fit();
        budget
    }

    /// Resizes the page cache to the memory that queries leave, in whole steps. The first step is always left to queries: a resize starts a
    /// thread for each shard and waits for them, which must not happen twice for every small query.
    fn fit(&self) {
        let step = (self.limit / STEP).max(1);
        let left = self.limit.saturating_sub(self.queries.reserved().max(1)) / step * step;
        // Tallies are rounded apart, so that they do not use up the first step.
        let tallied = (self.held.load(Ordering::Relaxed) + self.cached.load(Ordering::Relaxed)) / step * step;
        let room = left.saturating_sub(tallied).clamp(self.pages_max.min(self.limit / PAGES_MIN), self.pages_max);
        let mut pages = self.pages.lock();
        if *pages != room {
            self.cache.resize_memory(room);
            *pages = room;
        }
    }

    /// Returns the sum and the gauge of the tallies that a reservation belongs to, or `None` if it is no tally's.
    fn tallies_of(&self, reservation: &MemoryReservation) -> Option<(&AtomicUsize, metrics::Gauge)> {
        match reservation.consumer().name() {
            HELD => Some((&self.held, metrics::gauge!("quire_sql_held_bytes"))),
            CACHED => Some((&self.cached, metrics::gauge!("quire_sql_cached_bytes"))),
            _ => None,
        }
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").field("limit", &self.limit).field("pages", &self.pages).field("queries", &self.queries).finish()
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "budget of {} bytes, {} of them for pages", self.limit, self.pages.lock())
    }
}

impl MemoryPool for Budget {
    fn name(&self) -> &str {
        "budget"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.queries.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.queries.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        if let Some((sum, gauge)) = self.tallies_of(reservation) {
            sum.fetch_add(additional, Ordering::Relaxed);
            gauge.increment(additional as f64);
        } else {
            self.queries.grow(reservation, additional);
        }
        self.fit();
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        if let Some((sum, gauge)) = self.tallies_of(reservation) {
            sum.fetch_sub(shrink, Ordering::Relaxed);
            gauge.decrement(shrink as f64);
        } else {
            self.queries.shrink(reservation, shrink);
        }
        self.fit();
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let consumer = reservation.consumer();
        if reservation.size() + additional > self.exchanged_max
            && consumer.can_spill()
            && consumer.name().starts_with(RepartitionExec::static_name())
            && self.reserved() + additional > self.limit / 2
        {
            return resources_err!("no room for more rows in {}", consumer.name());
        }
        self.queries.try_grow(reservation, additional)?;
        self.fit();
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.queries.reserved() + self.held.load(Ordering::Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.queries.memory_limit()
    }
}

#[cfg(test)]
mod tests;
