//! The last entries of Raft's log, in memory: each is read right after it was appended, once for each follower and once to be applied.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::entry::RaftEntry;
use openraft::type_config::alias::EntryOf;

use super::Group;

/// The maximum number of Raft entries cached in memory: as many as a follower lags behind when the majority does not need it.
const ENTRIES_MAX: usize = super::spare_followers::ENTRIES_MAX;
/// The maximum bytes of cached Raft entries: twice as many as the leader admits of large commits at once.
const BYTES_MAX: usize = 8 << 20;

/// An in-memory cache of the last consecutive entries of the Raft log.
#[derive(Default)]
pub(super) struct LogTail {
    /// Each entry with its encoded size.
    entries: VecDeque<(EntryOf<Group>, usize)>,
    bytes: usize,
}

impl LogTail {
    /// Caches a newly appended entry whose encoded size is `bytes`.
    pub(super) fn push(&mut self, entry: EntryOf<Group>, bytes: usize) {
        if self.entries.back().is_some_and(|(last, _)| last.index() + 1 != entry.index()) {
            self.clear();
        }
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;
        while self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            self.bytes -= self.entries.pop_front().map_or(0, |(_, bytes)| bytes);
        }
    }

    /// Empties the cache of recent Raft entries, after the log was truncated or purged.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    /// Returns the entries in an index range, if all of them are cached.
    pub(super) fn get(&self, indexes: Range<u64>) -> Option<Vec<EntryOf<Group>>> {
        let first = self.entries.front()?.0.index();
        let (from, to) = (indexes.start.checked_sub(first)?, indexes.end.checked_sub(first)?);
        let is_cached = from <= to && to <= self.entries.len() as u64;
        is_cached.then(|| self.entries.range(from as usize..to as usize).map(|(entry, _)| entry.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use openraft::testing::log_id;

    use super::*;

    #[test]
    fn it_gives_all_of_a_range_or_nothing() {
        let mut tail = LogTail::default();
        let push = |tail: &mut LogTail, index, bytes| tail.push(EntryOf::<Group>::new_blank(log_id::<Group>(1, 1, index)), bytes);
        let got = |tail: &LogTail, range| tail.get(range).map(|entries| entries.iter().map(RaftEntry::index).collect::<Vec<_>>());
        (1..=200).for_each(|index| push(&mut tail, index, 10));
        assert_eq!(got(&tail, 198..201), Some(vec![198, 199, 200]));
        assert_eq!(got(&tail, 73..74), Some(vec![73]));
        assert_eq!((got(&tail, 72..74), got(&tail, 200..202)), (None, None));
        push(&mut tail, 201, BYTES_MAX + 1);
        push(&mut tail, 202, 10);
        assert_eq!((got(&tail, 201..203), got(&tail, 202..203)), (None, Some(vec![202])));
        push(&mut tail, 203, BYTES_MAX - 10);
        assert_eq!(got(&tail, 202..204), Some(vec![202, 203]));
        push(&mut tail, 204, 10);
        assert_eq!((got(&tail, 202..205), got(&tail, 203..205)), (None, Some(vec![203, 204])));
        push(&mut tail, 300, 10);
        assert_eq!((got(&tail, 202..204), got(&tail, 300..301)), (None, Some(vec![300])), "after a snapshot");
    }
}
