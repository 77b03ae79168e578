//! Protects consumers that confirm a message's position plus its length from the commits of feature level 10, which have no room for that
//! sum. Consumers have stored the positions of these commits, so the positions stay, and the sender recognizes the sums instead.

use std::collections::BTreeMap;

use quire_types::StreamPosition;

use crate::chunk::Chunk;

/// The most sums that a sender remembers, in some megabytes. A consumer that is further behind confirms nothing with a sum.
const SUMS_MAX: usize = 1 << 17;
/// The length of the message Commit.
const COMMIT_BYTES: u64 = 26;

/// A message whose position plus its length lies beyond its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overrun {
    pub(crate) position: StreamPosition,
    pub(crate) sum: StreamPosition,
}

/// Whether a consumer can have this position without adding the length of a change: the stream has sent it, or the one before it, or it
/// follows a Commit.
pub(crate) fn is_plain(position: StreamPosition) -> bool {
    position.0 % (StreamPosition::STEP / 2) <= 1 || position.0 % StreamPosition::STEP == COMMIT_BYTES
}

/// The overruns that a sender has sent, and that its consumer has not passed yet.
#[derive(Debug, Default)]
pub struct Overruns {
    /// The position of the earliest message with each sum.
    by_sum: BTreeMap<StreamPosition, StreamPosition>,
    /// The highest sum that had to be forgotten.
    forgotten: Option<StreamPosition>,
}

impl Overruns {
    pub fn note_sent(&mut self, chunk: &Chunk) {
        for overrun in chunk.overruns.iter().filter(|overrun| !is_plain(overrun.sum)) {
            self.by_sum.entry(overrun.sum).or_insert(overrun.position);
            if self.by_sum.len() > SUMS_MAX {
                self.forgotten = self.forgotten.max(self.by_sum.pop_first().map(|(sum, _)| sum));
            }
        }
    }

    /// Returns the position that a consumer has reached for certain when it reports `flushed`, or `None` if that is unknown.
    pub fn reached(&self, flushed: StreamPosition) -> Option<StreamPosition> {
        if !is_plain(flushed) && Some(flushed) <= self.forgotten {
            return None;
        }
        Some(self.by_sum.get(&flushed).copied().unwrap_or(flushed))
    }

    /// Forgets the sums before a confirmed position, since they can confirm nothing more.
    pub fn forget_before(&mut self, confirmed: StreamPosition) {
        self.by_sum = self.by_sum.split_off(&confirmed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(messages: impl Iterator<Item = (u64, u64)>) -> Overruns {
        let overrun = |(position, length)| Overrun { position: StreamPosition(position), sum: StreamPosition(position + length) };
        let mut overruns = Overruns::default();
        overruns.note_sent(&Chunk { overruns: messages.map(overrun).collect(), ..Chunk::default() });
        overruns
    }

    #[test]
    fn a_sum_means_its_earliest_message_unless_the_stream_has_that_position_too() {
        let overruns = sent([(64, 1000), (256, 808), (448, 1024)].into_iter());
        for (flushed, reached) in [(1064, 64), (1472, 1472), (410, 410)] {
            assert_eq!(overruns.reached(StreamPosition(flushed)), Some(StreamPosition(reached)));
        }
    }

    #[test]
    fn a_forgotten_sum_confirms_nothing() {
        let overruns = sent((1..=SUMS_MAX as u64 + 1).map(|step| (64 * step, 1000)));
        assert_eq!(overruns.by_sum.len(), SUMS_MAX);
        assert_eq!(overruns.reached(StreamPosition(1064)), None);
        assert_eq!(overruns.reached(StreamPosition(1128)), Some(StreamPosition(128)));
    }
}
