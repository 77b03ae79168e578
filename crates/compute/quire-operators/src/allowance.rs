//! How much memory an operator that can spill may hold.
//!
//! An operator may hold twice as much as remains free. So the first takes at most two thirds of the pool, the next two thirds of the rest,
//! and operators that grow together get equal shares. Memory remains for what cannot spill. A small amount is always granted, because an
//! operator needs some memory in order to spill.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result, resources_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};

/// The most that an operator holds, as a multiple of the memory that remains free.
const HELD_PER_FREE: usize = 2;
/// An operator always gets the pool's size divided by this number.
const GRANTED_ONE_IN: usize = 64;

/// Creates the reservation of one partition of an operator that spills when it is denied memory. The operator's allowance is divided among
/// its `partitions`.
pub(crate) fn allowance(name: &str, context: &TaskContext, partitions: usize) -> MemoryReservation {
    allowance_in(name, context.memory_pool(), partitions)
}

/// Creates a reservation like [`allowance`], for a consumer that has no task context.
pub(crate) fn allowance_in(name: &str, pool: &Arc<dyn MemoryPool>, partitions: usize) -> MemoryReservation {
    let pool: Arc<dyn MemoryPool> = Arc::new(Allowance { pool: pool.clone(), partitions });
    // DataFusion's pool would limit a consumer that can spill to an equal share, however little the others need.
    MemoryConsumer::new(name).register(&pool)
}

/// Whether an error is a pool's denial of memory.
pub(crate) fn is_denial(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(_))
}

#[derive(Debug)]
struct Allowance {
    pool: Arc<dyn MemoryPool>,
    partitions: usize,
}

impl fmt::Display for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.pool, f)
    }
}

impl MemoryPool for Allowance {
    fn name(&self) -> &str {
        self.pool.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.pool.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.pool.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.pool.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.pool.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let MemoryLimit::Finite(limit) = self.pool.memory_limit() else { return self.pool.try_grow(reservation, additional) };
        let held = reservation.size().saturating_add(additional).saturating_mul(self.partitions);
        if held <= limit / GRANTED_ONE_IN {
            self.pool.grow(reservation, additional);
            return Ok(());
        }
        let free = limit.saturating_sub(self.pool.reserved().saturating_add(additional));
        if held > free.saturating_mul(HELD_PER_FREE) {
            return resources_err!("{} would leave too little memory to other operators", reservation.consumer().name());
        }
        self.pool.try_grow(reservation, additional)
    }

    fn reserved(&self) -> usize {
        self.pool.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.pool.memory_limit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sort::tests::context;

    #[test]
    fn each_operator_leaves_a_third_and_the_last_gets_its_minimum() {
        let context = context(64, 6400);
        let filled = |partitions| {
            let memory = allowance("test", &context, partitions);
            while memory.try_grow(1).is_ok() {}
            memory
        };
        assert_eq!(filled(2).size(), 3200);
        let all: Vec<MemoryReservation> = (0..6).map(|_| filled(1)).collect();
        assert_eq!(all.iter().map(MemoryReservation::size).collect::<Vec<_>>(), [4266, 1422, 474, 158, 100, 100]);
    }
}
