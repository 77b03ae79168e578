//! How long a request waits for more commits. What a request costs, in storage nodes' time more than in its own, hardly depends on how many
//! it carries.
//!
//! So where many clients commit, it waits for as many as came last time, as long as that took. And where the last request took longer than
//! one can, some processor has more work than time: then it waits for those too that came meanwhile, as long as that request was held up.

use std::time::Duration;

/// A request that carried fewer is no sign of many clients: the next one does not wait (`commit_siblings` of Postgres).
const SIBLINGS_MIN: usize = 4;
/// Nor does it wait longer for as many as the last one carried (`commit_delay`).
const DELAY_MAX: Duration = Duration::from_millis(2);
/// Or for more.
const BUSY_DELAY_MAX: Duration = Duration::from_millis(5);

/// What is known of the requests so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    /// Commits that the last one carried.
    carried: usize,
    /// These, and those that waited when it was answered.
    known: usize,
    took: Duration,
    quickest: Option<Duration>,
}

impl Pace {
    /// When one more has been answered.
    pub(crate) fn after(self, carried: usize, took: Duration, waiting: usize) -> Pace {
        Pace { carried, known: carried + waiting, took, quickest: Some(self.quickest.map_or(took, |quickest| quickest.min(took))) }
    }

    /// How long after the last answer the next request goes, if so many commits wait.
    pub(crate) fn delay(&self, waiting: usize) -> Duration {
        if self.carried < SIBLINGS_MIN || waiting >= self.known {
            return Duration::ZERO;
        }
        let held_up = self.took.saturating_sub(self.quickest.unwrap_or(self.took)).min(BUSY_DELAY_MAX);
        if waiting < self.carried { held_up.max(self.took.min(DELAY_MAX)) } else { held_up }
    }

    /// Whether the delay is another with so many than with one less.
    pub(crate) fn waits_for(&self, waiting: usize) -> bool {
        waiting == self.carried || waiting == self.known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_request_waits_for_as_many_as_the_last_one_carried() {
        let first = |carried, took| Pace::default().after(carried, took, 3);
        assert_eq!(Pace::default().delay(1), Duration::ZERO);
        assert_eq!(first(SIBLINGS_MIN - 1, MS).delay(1), Duration::ZERO, "few clients");
        assert_eq!(first(20, MS).delay(5), MS);
        assert_eq!(first(20, MS * 100).delay(5), DELAY_MAX, "storage is far away");
        assert_eq!(first(20, MS).delay(20), Duration::ZERO, "they are here");
    }

    #[test]
    fn one_that_was_held_up_makes_the_next_wait_for_more() {
        let busy = |carried, took| Pace::default().after(1, MS, 0).after(carried, took, 8);
        assert_eq!(busy(10, MS * 4).delay(8), MS * 3);
        assert_eq!(busy(10, MS * 4).delay(17), MS * 3);
        assert_eq!(busy(10, MS * 4).delay(18), Duration::ZERO, "all that are known are here");
        assert_eq!(busy(10, MS * 100).delay(10), BUSY_DELAY_MAX);
        assert_eq!(busy(SIBLINGS_MIN - 1, MS * 4).delay(8), Duration::ZERO, "few clients");
        assert_eq!((1..30).filter(|waiting| busy(10, MS * 4).waits_for(*waiting)).collect::<Vec<_>>(), [10, 18]);
    }
}
