//! The blocks of sequence values that a compute node has reserved and not yet handed out.

use std::collections::{HashMap, VecDeque};

use quire_types::{Catalog, SequenceDef, SequencePosition, TableId};

/// The number of values in a node's first block of a sequence. Each further block, which costs one log entry, is twice as large.
const BLOCK_FIRST: u64 = 32;
/// The maximum number of values in a block of a sequence. It bounds the values lost when a node stops, and sets how seldom a busy node
/// needs a log entry.
const BLOCK_MAX: u64 = 4096;
/// By how many the cached sequence blocks may outnumber the sequences before the blocks of dropped sequences are evicted.
const DROPPED_MAX: usize = 1024;

/// Identifies a sequence uniquely, also against a dropped sequence that had the same id.
pub(crate) type Identity = (TableId, u32);

pub(super) fn identity(sequence: &SequenceDef) -> Identity {
    (sequence.id, (sequence.epoch >> u32::BITS) as u32)
}

#[derive(Default)]
pub(crate) struct Blocks(HashMap<Identity, Block>);

/// The values of one sequence that this node has reserved.
struct Block {
    epoch: u64,
    increment: i64,
    /// The reserved ranges of sequence values, as (first value, count).
    runs: VecDeque<(i64, u64)>,
    /// The number of sequence values to reserve next time.
    next_size: u64,
}

impl Block {
    fn left(&self) -> u64 {
        self.runs.iter().map(|(_, count)| count).sum()
    }

    fn pop(&mut self) -> Option<i64> {
        let (first, count) = self.runs.front_mut()?;
        let value = *first;
        *count -= 1;
        if *count == 0 {
            self.runs.pop_front();
        } else {
            *first += self.increment;
        }
        Some(value)
    }
}

impl Blocks {
    /// Takes the next `count` reserved values of a sequence, whose definition the statement sees as `seen`. Returns `None` if too few are
    /// left.
    pub(super) fn next(&mut self, seen: &SequenceDef, count: u64) -> Option<Vec<i64>> {
        let block = self.0.get_mut(&identity(seen))?;
        if block.epoch < seen.epoch {
            self.forget(seen);
            return None;
        }
        if block.left() < count {
            return None;
        }
        (0..count).map(|_| block.pop()).collect()
    }

    fn of_epoch(&self, sequence: &SequenceDef) -> Option<&Block> {
        self.0.get(&identity(sequence)).filter(|block| block.epoch == sequence.epoch)
    }

    /// Returns the size of a sequence's next block, and the number of reserved values left.
    pub(super) fn next_size(&self, sequence: &SequenceDef) -> (u64, u64) {
        self.of_epoch(sequence).map_or((BLOCK_FIRST, 0), |block| (block.next_size, block.left()))
    }

    /// Adds a newly reserved range of values for a sequence, and sets the next block's size to twice `size`.
    pub(super) fn keep(&mut self, sequence: &SequenceDef, run: (i64, u64), size: u64) {
        let fresh = || Block { epoch: sequence.epoch, increment: sequence.increment, runs: VecDeque::new(), next_size: BLOCK_FIRST };
        let block = self.0.entry(identity(sequence)).or_insert_with(fresh);
        if block.epoch < sequence.epoch {
            *block = fresh();
        }
        // A block of an epoch that has passed meanwhile is a gap.
        if block.epoch == sequence.epoch {
            block.runs.push_back(run);
            block.next_size = (size * 2).min(BLOCK_MAX);
        }
    }

    /// Returns the position of the last value that this node handed out, if the node holds the sequence's latest reserved values.
    pub(super) fn last_issued(&self, sequence: &SequenceDef) -> Option<SequencePosition> {
        let block = self.of_epoch(sequence)?;
        // Other nodes may have given out values between two runs.
        let (first, count) = block.runs.back()?;
        let end = i128::from(*first) + i128::from(block.increment) * i128::from(count.saturating_sub(1));
        if end != i128::from(sequence.position.last) {
            return None;
        }
        match first.checked_sub(block.increment).filter(|last| *last >= sequence.min && *last <= sequence.max) {
            Some(last) => Some(SequencePosition { last, called: true }),
            None => Some(SequencePosition { last: *first, called: false }),
        }
    }

    pub(super) fn forget(&mut self, sequence: &SequenceDef) {
        self.0.remove(&identity(sequence));
    }

    /// Evicts the blocks of sequences that are no longer in the latest catalog, once there are many.
    pub(super) fn forget_dropped(&mut self, latest: &Catalog) {
        if self.0.len() > latest.sequences.len() + DROPPED_MAX {
            self.0.retain(|own, _| latest.sequences.get(&own.0).is_some_and(|sequence| identity(sequence) == *own));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quire_syntax::statements::sequence_options::SequenceOptions;
    use quire_types::{Catalog, SchemaId, SequenceDef, SqlType};

    use super::{Blocks, DROPPED_MAX};
    use crate::names::sequence_definitions;

    fn created() -> SequenceDef {
        sequence_definitions::create(&SequenceOptions::default(), SchemaId(1), "s".into(), SqlType::Int8).expect("it fits")
    }

    #[test]
    fn a_sequence_with_the_id_of_a_dropped_one_has_its_own_values() {
        let (mut blocks, old) = (Blocks::default(), created());
        blocks.keep(&old, (100, 32), 32);
        let new = SequenceDef { id: old.id, ..created() };
        assert_eq!(blocks.next(&new, 1), None);
        blocks.keep(&new, (1, 32), 32);
        assert_eq!(blocks.next(&new, 2), Some(vec![1, 2]));
    }

    #[test]
    fn blocks_of_dropped_sequences_go() {
        let (mut blocks, mut catalog, kept) = (Blocks::default(), Catalog::default(), created());
        catalog.sequences.insert(kept.id, Arc::new(kept.clone()));
        blocks.keep(&kept, (1, 32), 32);
        (0..=DROPPED_MAX).for_each(|_| blocks.keep(&created(), (1, 32), 32));
        blocks.forget_dropped(&catalog);
        assert_eq!((blocks.0.len(), blocks.next(&kept, 1)), (1, Some(vec![1])));
    }
}
