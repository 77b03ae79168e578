//! Finds which of a write's new rows is the next version of which deleted row. The log records only that rows were deleted and added.
//!
//! A write's rows are numbered in the order in which they are sent: the deleted rows of earlier commits (*old* rows), then the new ones.
//! A new row is *dead* if the same transaction deleted it again. An old row without a successor is sent as DELETE. A new row is sent as
//! UPDATE if it has a predecessor, and otherwise as INSERT; a dead row without a successor is followed by its DELETE at once.
//!
//! A subscriber checks its unique indexes row by row. So a pair is *split* into DELETE and INSERT if a row that is sent between the two
//! takes a unique value of the first.

/// The link of a row that has no partner.
const NONE: u32 = u32::MAX;
/// The link of a row whose pair was split.
const SPLIT: u32 = u32::MAX - 1;
/// The most rows of one write.
pub(crate) const ROWS_MAX: u64 = SPLIT as u64;

/// What a pass over the rows with equal values in some columns decides. The passes must come in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    /// The columns are the key by which rows are paired.
    Pair,
    /// The columns are another unique key.
    Unique,
    /// The columns are that key, and all that the table's unique expressions and exclusion constraints read.
    Computed,
}

/// A row's number with a hash of its values: 96 bits of the hash, then the number. So sorted entries have equal values next to each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry(u128);

impl Entry {
    pub(crate) fn new(hash: u128, row: usize) -> Entry {
        Entry(hash << 32 | row as u128)
    }

    fn hash(self) -> u128 {
        self.0 >> 32
    }

    fn row(self) -> usize {
        self.0 as u32 as usize
    }
}

/// A row's link to its previous or its next version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    None,
    /// The row has such a version, but the two are sent as DELETE and INSERT.
    Split,
    To(usize),
}

/// The links between the rows of one write.
#[derive(Default)]
pub(crate) struct Pairing {
    old: usize,
    /// For each row, whether the write deletes it.
    is_deleted: Vec<bool>,
    successors: Vec<u32>,
    /// The predecessor of each new row.
    predecessors: Vec<u32>,
    /// For each row, whether its successor has the same values in the columns of [`Pass::Computed`]. Empty before that pass.
    is_unchanged: Vec<bool>,
}

impl Pairing {
    /// The most memory for each row.
    pub(crate) const ROW_BYTES: usize = 10;

    /// Begins a write, with no links. `are_dead` has an item for each new row.
    pub(crate) fn begin(&mut self, old: usize, are_dead: impl Iterator<Item = bool>) {
        self.old = old;
        self.is_deleted.clear();
        self.is_deleted.extend(std::iter::repeat_n(true, old).chain(are_dead));
        for (links, rows) in [(&mut self.successors, self.is_deleted.len()), (&mut self.predecessors, self.is_deleted.len() - old)] {
            links.clear();
            links.resize(rows, NONE);
        }
        self.is_unchanged.clear();
    }

    /// Links all rows in their order, for a write that has only updated one row.
    pub(crate) fn link_all(&mut self) {
        (1..self.is_deleted.len()).for_each(|row| self.link(row - 1, row));
    }

    /// Runs a pass over some rows, or a part of it. A part must have all rows with one hash or none of them.
    pub(crate) fn run(&mut self, pass: Pass, entries: &mut [Entry]) {
        entries.sort_unstable();
        if pass == Pass::Computed {
            self.is_unchanged.resize(self.is_deleted.len(), false);
        }
        for alike in entries.chunk_by(|a, b| a.hash() == b.hash()).filter(|alike| alike.len() > 1) {
            // The first new row with these values after the current one.
            let mut next = None;
            for row in alike.iter().rev().map(|entry| entry.row()) {
                match (pass, next) {
                    (Pass::Pair, Some(next)) => self.link(row, next),
                    (Pass::Unique, Some(next)) if matches!(self.successor(row), Link::To(successor) if next < successor) => self.split(row),
                    (Pass::Computed, Some(next)) => self.is_unchanged[row] = self.successor(row) == Link::To(next),
                    _ => {}
                }
                next = if row >= self.old { Some(row) } else { next };
            }
        }
    }

    /// Ends [`Pass::Computed`]. The values of expressions are unknown here, so every pair that could be in conflict is split.
    pub(crate) fn split_uncertain(&mut self) {
        // The values of such dead rows live on in a row that the writer has checked.
        let is_calm = (self.old..self.is_deleted.len()).all(|row| !self.is_deleted[row] || self.is_unchanged[row]);
        for row in 0..self.is_deleted.len() {
            let has_rows_between = matches!(self.successor(row), Link::To(successor) if successor > self.old.max(row + 1));
            if has_rows_between && !(is_calm && self.is_unchanged[row]) {
                self.split(row);
            }
        }
    }

    pub(crate) fn is_deleted(&self, row: usize) -> bool {
        self.is_deleted[row]
    }

    pub(crate) fn successor(&self, row: usize) -> Link {
        link_of(self.successors[row])
    }

    /// Returns the link of a new row to its previous version.
    pub(crate) fn predecessor(&self, row: usize) -> Link {
        link_of(self.predecessors[row - self.old])
    }

    fn link(&mut self, row: usize, next: usize) {
        if self.is_deleted[row] && self.predecessors[next - self.old] == NONE {
            (self.successors[row], self.predecessors[next - self.old]) = (next as u32, row as u32);
        }
    }

    fn split(&mut self, row: usize) {
        let next = std::mem::replace(&mut self.successors[row], SPLIT);
        self.predecessors[next as usize - self.old] = SPLIT;
    }
}

fn link_of(stored: u32) -> Link {
    match stored {
        NONE => Link::None,
        SPLIT => Link::Split,
        row => Link::To(row as usize),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// A row of a test table: its primary key, and its value of another unique key.
    type Row = (u8, u8);

    /// Pairs the rows, and returns the messages. `second` is the pass that guards the other unique key.
    fn messages(old: &[Row], new: &[(Row, bool)], second: Pass) -> Vec<(char, Row)> {
        let rows: Vec<Row> = old.iter().copied().chain(new.iter().map(|(row, _)| *row)).collect();
        let mut pairing = Pairing::default();
        pairing.begin(old.len(), new.iter().map(|(_, is_dead)| *is_dead));
        for pass in [Pass::Pair, second] {
            let hash = |(key, other): Row| match pass {
                Pass::Pair => u128::from(key),
                Pass::Unique => u128::from(other),
                Pass::Computed => u128::from(key) << 8 | u128::from(other),
            };
            pairing.run(pass, &mut rows.iter().enumerate().map(|(at, row)| Entry::new(hash(*row), at)).collect::<Vec<_>>());
        }
        if second == Pass::Computed {
            pairing.split_uncertain();
        }
        let mut sent = vec![];
        for (at, row) in rows.iter().enumerate() {
            if at >= old.len() {
                sent.push((if matches!(pairing.predecessor(at), Link::To(_)) { 'U' } else { 'I' }, *row));
            }
            if pairing.is_deleted(at) && !matches!(pairing.successor(at), Link::To(_)) {
                sent.push(('D', *row));
            }
        }
        sent
    }

    fn kinds(old: &[Row], new: &[(Row, bool)], second: Pass) -> String {
        messages(old, new, second).into_iter().map(|(kind, _)| kind).collect()
    }

    #[test]
    fn only_pairs_in_conflict_are_split() {
        let live = |rows: &[Row]| rows.iter().map(|row| (*row, false)).collect::<Vec<_>>();
        assert_eq!(kinds(&[(1, 1), (2, 2)], &live(&[(1, 3), (2, 4)]), Pass::Unique), "UU");
        assert_eq!(kinds(&[(1, 1), (2, 2)], &live(&[(1, 2), (2, 1)]), Pass::Unique), "DUI", "swapped values");
        assert_eq!(kinds(&[(1, 1), (2, 2)], &live(&[(1, 1), (2, 2)]), Pass::Computed), "UU");
        assert_eq!(kinds(&[], &[((1, 1), true)], Pass::Unique), "ID", "an outbox event");
        assert_eq!(kinds(&[(1, 1)], &[((1, 2), true), ((1, 3), false)], Pass::Computed), "UU", "two updates of one row");
    }

    proptest! {
        /// Each statement replaces some rows by others, and is skipped unless both keys are unique at its end.
        #[test]
        fn a_subscriber_that_checks_each_row_ends_with_the_table(
            statements in prop::collection::vec((prop::collection::vec(0..5u8, 0..4), prop::collection::vec((0..5u8, 0..5u8), 0..4)), 0..12),
            is_computed: bool,
        ) {
            let before: Vec<Row> = (0..3).map(|key| (key, key)).collect();
            let (mut old, mut new) = (vec![], Vec::<(Row, bool)>::new());
            let mut table: BTreeMap<u8, (u8, Option<usize>)> = before.iter().map(|(key, other)| (*key, (*other, None))).collect();
            for (deleted, added) in statements {
                let left = table.iter().filter(|(key, _)| !deleted.contains(key)).map(|(key, (other, _))| (*key, *other));
                let after: Vec<Row> = left.chain(added.iter().copied()).collect();
                if after.iter().enumerate().any(|(at, a)| after[..at].iter().any(|b| a.0 == b.0 || a.1 == b.1)) {
                    continue;
                }
                for key in deleted {
                    match table.remove(&key) {
                        Some((_, Some(at))) => new[at].1 = true,
                        Some((other, None)) => old.push((key, other)),
                        None => {}
                    }
                }
                for row in added {
                    table.insert(row.0, (row.1, Some(new.len())));
                    new.push((row, false));
                }
            }
            let mut subscriber: BTreeMap<u8, u8> = before.into_iter().collect();
            for (kind, (key, other)) in messages(&old, &new, if is_computed { Pass::Computed } else { Pass::Unique }) {
                prop_assert_eq!(subscriber.remove(&key).is_some(), kind != 'I');
                if kind != 'D' {
                    prop_assert!(subscriber.values().all(|taken| *taken != other));
                    subscriber.insert(key, other);
                }
            }
            prop_assert_eq!(subscriber, table.into_iter().map(|(key, (other, _))| (key, other)).collect::<BTreeMap<_, _>>());
        }
    }
}
