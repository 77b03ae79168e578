//! Memory that the connections of the port share.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A number of bytes, handed out in whole units. Less than a unit is free, so large users never keep a small one out.
#[derive(Clone)]
pub(super) struct Budget {
    units: Arc<Semaphore>,
    unit_bytes: usize,
}

/// A part of a [`Budget`], which returns to it when dropped.
pub(super) struct Share {
    budget: Budget,
    units: Vec<OwnedSemaphorePermit>,
}

impl Budget {
    pub(super) fn new(bytes: usize, unit_bytes: usize) -> Budget {
        Budget { units: Arc::new(Semaphore::new(bytes / unit_bytes)), unit_bytes }
    }

    pub(super) fn empty_share(&self) -> Share {
        Share { budget: self.clone(), units: vec![] }
    }
}

impl Share {
    /// Grows the share until it covers `bytes`. Returns false if the budget is used up.
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        while (self.units.len() + 1) * self.budget.unit_bytes <= bytes {
            let Ok(unit) = self.budget.units.clone().try_acquire_owned() else { return false };
            self.units.push(unit);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::Budget;

    #[test]
    fn a_small_share_always_fits_and_a_dropped_one_returns() {
        let budget = Budget::new(40, 10);
        let mut large = budget.empty_share();
        assert!(large.grow_to(49));
        assert!(!large.grow_to(50));
        let mut small = budget.empty_share();
        assert!(small.grow_to(9));
        assert!(!small.grow_to(10));
        drop(large);
        assert!(small.grow_to(49));
    }
}
