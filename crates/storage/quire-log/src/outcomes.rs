//! The outcomes of the latest transactions, so that a commit that is sent again gets its first answer.

use std::collections::{BTreeMap, VecDeque};

use quire_types::{Lsn, Outcome, TxnId};

/// The number of transaction outcomes retained. A client retries for at most 30 seconds, so below about 20,000 commits a second no retry is
/// too old for them.
const OUTCOMES_MAX: usize = 750_000;
/// The number of transaction outcomes in one packed block. Outcomes are evicted a block at a time, so one range deletion covers many
/// commits.
const BLOCK_LEN: usize = OUTCOMES_MAX / 10;

/// The outcomes of recent transactions by id, numbered in log order. Takes 18 MB when full, plus up to 8 MB for the newest block.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Outcomes {
    /// The sequence number of the oldest retained transaction outcome.
    first: u64,
    /// Packed blocks of [`BLOCK_LEN`] outcomes each, oldest first.
    blocks: VecDeque<Block>,
    /// The outcomes not yet packed into a block, each with its position in log order among them.
    newest: BTreeMap<TxnId, (u32, Outcome)>,
}

#[derive(Clone, Debug, PartialEq)]
struct Block {
    /// The commit outcomes of the block's transactions, sorted by transaction id.
    entries: Box<[Entry]>,
    /// The LSN of the block's first commit.
    base: Lsn,
    /// The transaction outcomes that do not fit the compact entry format, by position in the block: mainly those of transactions that did
    /// not commit.
    others: BTreeMap<u32, Outcome>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Entry {
    /// The transaction id as two halves, because the alignment of a `u128` would add a third to the entry's size.
    txn_id: [u64; 2],
    place: u32,
    /// The commit's LSN, as an offset from the first LSN in the block of transaction outcomes that stores this entry.
    lsn_offset: u32,
}

impl Outcomes {
    /// Creates an empty outcome store whose next outcome gets the number `first`.
    pub(crate) fn starting_at(first: u64) -> Outcomes {
        Outcomes { first, ..Outcomes::default() }
    }

    /// Returns the sequence number that the next transaction outcome gets.
    pub(crate) fn next_number(&self) -> u64 {
        self.first + (self.blocks.len() * BLOCK_LEN + self.newest.len()) as u64
    }

    /// Returns an LSN such that every outcome decided after it is retained. The oldest block counts as forgotten, because it may be evicted
    /// while a commit is on its way into the log.
    pub(crate) fn complete_since(&self) -> Lsn {
        if self.next_number() + (BLOCK_LEN as u64) <= OUTCOMES_MAX as u64 {
            return Lsn(0);
        }
        // A block without a commit has no LSN.
        self.blocks.iter().skip(1).map(|block| block.base).find(|base| *base > Lsn(0)).unwrap_or(Lsn(u64::MAX))
    }

    pub(crate) fn get(&self, txn_id: TxnId) -> Option<Outcome> {
        match self.newest.get(&txn_id) {
            Some((_, outcome)) => Some(outcome.clone()),
            None => self.blocks.iter().find_map(|block| block.get(txn_id)),
        }
    }

    /// Records the outcome of a new transaction. If this evicts older outcomes, returns the smallest number still retained.
    pub(crate) fn remember(&mut self, txn_id: TxnId, outcome: Outcome) -> Option<u64> {
        self.newest.insert(txn_id, (self.newest.len() as u32, outcome));
        if self.newest.len() == BLOCK_LEN {
            self.blocks.push_back(Block::pack(std::mem::take(&mut self.newest)));
        }
        if self.next_number() - self.first <= OUTCOMES_MAX as u64 {
            return None;
        }
        self.blocks.pop_front();
        self.first += BLOCK_LEN as u64;
        Some(self.first)
    }

    /// Iterates over all retained transaction outcomes with their sequence numbers, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, TxnId, Outcome)> {
        let number = |block: usize, place: u32| self.first + (block * BLOCK_LEN) as u64 + u64::from(place);
        let packed = self.blocks.iter().enumerate().flat_map(move |(index, block)| {
            block.entries.iter().map(move |entry| (number(index, entry.place), joined(entry.txn_id), block.outcome(entry)))
        });
        let newest =
            self.newest.iter().map(move |(txn_id, (place, outcome))| (number(self.blocks.len(), *place), *txn_id, outcome.clone()));
        packed.chain(newest)
    }
}

impl Block {
    fn pack(outcomes: BTreeMap<TxnId, (u32, Outcome)>) -> Block {
        let base = outcomes.values().filter_map(|(_, outcome)| outcome.committed()).min().unwrap_or_default();
        let mut others = BTreeMap::new();
        let entry = |(txn_id, (place, outcome)): (TxnId, (u32, Outcome))| {
            let lsn_offset = outcome.committed().and_then(|lsn| u32::try_from(lsn.0 - base.0).ok());
            if lsn_offset.is_none() {
                others.insert(place, outcome);
            }
            Entry { txn_id: halves(txn_id), place, lsn_offset: lsn_offset.unwrap_or_default() }
        };
        let entries = outcomes.into_iter().map(entry).collect();
        Block { entries, base, others }
    }

    fn get(&self, txn_id: TxnId) -> Option<Outcome> {
        let found = self.entries.binary_search_by_key(&halves(txn_id), |entry| entry.txn_id).ok()?;
        Some(self.outcome(&self.entries[found]))
    }

    fn outcome(&self, entry: &Entry) -> Outcome {
        self.others.get(&entry.place).cloned().unwrap_or(Outcome::Committed(Lsn(self.base.0 + u64::from(entry.lsn_offset))))
    }
}

fn halves(txn_id: TxnId) -> [u64; 2] {
    [(txn_id.0 >> 64) as u64, txn_id.0 as u64]
}

fn joined([high, low]: [u64; 2]) -> TxnId {
    TxnId(u128::from(high) << 64 | u128::from(low))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn_id(number: u64) -> TxnId {
        TxnId(u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
    }

    fn outcome(number: u64) -> Outcome {
        match number % 1000 {
            0 => Outcome::Refused(number.to_string()),
            1 => Outcome::Committed(Lsn(number + (1 << 40))),
            _ => Outcome::Committed(Lsn(number)),
        }
    }

    #[test]
    fn the_latest_outcomes_are_kept_in_24_bytes_each() {
        assert_eq!(size_of::<Entry>(), 24);
        let (mut outcomes, end) = (Outcomes::default(), OUTCOMES_MAX as u64 + 10);
        let trimmed: Vec<_> = (0..end).filter_map(|n| Some((n, outcomes.remember(txn_id(n), outcome(n))?))).collect();
        assert_eq!(trimmed, [(750_000, 75_000)], "as replicas of every version forget");
        assert_eq!(outcomes.next_number(), end);
        assert_eq!((Outcomes::default().complete_since(), outcomes.complete_since()), (Lsn(0), Lsn(150_002)));
        for n in (74_000..77_000).chain(end - 2000..end + 1) {
            assert_eq!(outcomes.get(txn_id(n)), (75_000..end).contains(&n).then(|| outcome(n)), "{n}");
        }
        assert_eq!(outcomes.iter().filter(|(n, id, told)| *id == txn_id(*n) && *told == outcome(*n)).count() as u64, end - 75_000);
    }
}
